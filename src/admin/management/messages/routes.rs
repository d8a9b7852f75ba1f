//! The routes that access messages. They use POST, so that a link or a page of another site cannot trigger them.

use super::{deliver, edit, inspect, publish, read, route, transfer};
use crate::access::Guard::{Administer, Manage};
use crate::openapi::Routes;
use axum::http::StatusCode;

pub(crate) fn add(routes: &mut Routes) {
    routes.post(Manage, &["/api/exchanges/{vhost}/{name}/publish"], publish::publish, "Publish a message");
    routes
        .post(Administer, &["/api/mqtt/retained/{vhost}"], publish::retain, "Set a retained MQTT message")
        .may_fail_with(StatusCode::CONFLICT);
    routes.post(
        Manage,
        &["/api/exchanges/{vhost}/{name}/route"],
        route::route,
        "List the queues that a message would reach",
    );
    add_for_queues(routes);
}

fn add_for_queues(routes: &mut Routes) {
    routes.post(Manage, &["/api/queues/{vhost}/{name}/get"], read::get, "Get messages as a consumer does");
    routes
        .post(
            Manage,
            &["/api/queues/{vhost}/{name}/browse"],
            read::browse,
            "Read messages without affecting them",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Manage,
            &["/api/queues/{vhost}/{name}/move"],
            transfer::move_to,
            "Move messages to another queue",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Manage,
            &["/api/queues/{vhost}/{name}/retry"],
            transfer::retry,
            "Return dead letters to the queues that dead-lettered them",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(Manage, &["/api/queues/{vhost}/{name}/discard"], transfer::discard, "Delete selected messages")
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Manage,
            &["/api/queues/{vhost}/{name}/deliver"],
            deliver::deliver,
            "Make delayed messages ready now",
        )
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(Manage, &["/api/queues/{vhost}/{name}/edit"], edit::edit, "Replace a message by an edited copy")
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(Manage, &["/api/queues/{vhost}/{name}/body"], inspect::body, "Download the body of a message")
        .may_fail_with(StatusCode::CONFLICT);
    routes
        .post(
            Manage,
            &["/api/queues/{vhost}/{name}/summary"],
            inspect::summary,
            "Count messages by their latest death",
        )
        .may_fail_with(StatusCode::CONFLICT);
}
