//! Routes: each route of the HTTP API answers an administrator in a form that can be decoded, shows the user of another
//! virtual host none of the plan's queues, and changes nothing for a user without the right to do so.

use crate::actions::escape;
use crate::http::text;
use crate::plan::User;
use crate::report::{Checked, record};
use crate::world::World;
use serde_json::{Value, json};

/// The beginnings of the routes that any user with a tag may call.
const OWN: [&str; 2] = ["/api/session", "/api/connections/username/"];
/// The ends of the routes that need only the permission to read.
const READING: [&str; 9] = [
    "/browse",
    "/body",
    "/summary",
    "/get",
    "/discard",
    "/contents",
    "/keys",
    "/offsets/{consumer}",
    "/check",
];

/// The methods and the paths of the product's OpenAPI document.
fn routes() -> Vec<(String, String)> {
    let document = fairlead_management::openapi_document();
    let paths = document["paths"].as_object().into_iter().flatten();
    let methods = |(path, methods): (&String, &Value)| {
        Vec::from_iter(
            methods.as_object().into_iter().flatten().map(|(it, _)| (it.to_uppercase(), path.clone())),
        )
    };
    paths.flat_map(methods).filter(|(_, path)| path != "/api/openapi.json").collect()
}

/// A path whose parameters name things that exist, where the plan has any.
fn fill(path: &str, (number, queue): (usize, &str)) -> String {
    let segments =
        path.split('/').map(|segment| match (segment, path.split('/').nth(2).unwrap_or_default()) {
            ("{vhost}", _) | ("{name}", "vhosts") => "%2F".to_owned(),
            ("{name}", "queues") | ("{destination}", _) => escape(queue),
            ("{name}", "exchanges") | ("{source}", _) => "amq.topic".to_owned(),
            ("{name}", "users" | "user-limits" | "topic-permissions") | ("{user}", _) => {
                User::Writer.name().to_owned()
            }
            ("{kind}", _) => "q".to_owned(),
            ("{limit}", _) => "max-connections".to_owned(),
            ("{component}", _) => "shovel".to_owned(),
            _ if segment.starts_with('{') => number.to_string(),
            _ => segment.to_owned(),
        });
    segments.collect::<Vec<_>>().join("/")
}

/// A body with the fields that most routes require.
fn body(queue: &str) -> String {
    let permissions = [("configure", ".*"), ("write", ".*"), ("read", ".*"), ("exchange", "amq.topic")];
    let mut body = Value::from_iter(permissions);
    let more = json!({
        "count": 1, "ackmode": "ack_requeue_false", "routing_key": queue, "payload": "forbidden", "properties": {},
        "type": "fanout", "pattern": ".*", "definition": {"max-length": 0}, "value": 0, "password": "other",
        "tags": "administrator", "name": "n0", "arguments": {"x-max-length": 0},
    });
    more.as_object().into_iter().flatten().for_each(|(name, value)| body[name] = value.clone());
    body.to_string()
}

fn check_reading(world: &mut World, node: usize, (route, path): (&str, &str)) -> Checked {
    let request = format!("GET {path}");
    // It declares a queue, and publishes.
    if route.starts_with("/api/aliveness-test") {
        return Ok(());
    }
    let (status, body) = world.http_as(User::Administrator, node, &request, "")?;
    let is_json = route.starts_with("/api/") && !route.ends_with("/data");
    if matches!(status, 0 | 401 | 403 | 500) || (is_json && serde_json::from_slice::<Value>(&body).is_err()) {
        record(
            "content: a route fails to answer an administrator",
            format_args!("{request}: {status} {}", text(&body)),
        );
    }
    // The metrics are open to every client.
    for user in [User::Neighbour, User::Stranger].into_iter().filter(|_| is_json) {
        let (status, body) = world.http_as(user, node, &request, "")?;
        let body = String::from_utf8_lossy(&body);
        if status == 200 && world.plan.queues.iter().any(|it| body.contains(&json!(it.name).to_string())) {
            record("access: a route shows a queue of another virtual host", &request);
        }
    }
    Ok(())
}

pub fn check(world: &mut World, node: usize, queue: usize) -> Checked {
    if world.is_rabbitmq
        || world.fault.is_some()
        || world.forgotten.is_some()
        || world.model.has_neglected_requests
    {
        return Ok(());
    }
    let name = world.plan.queues[queue].name.clone();
    for (method, route) in routes() {
        let path = fill(&route, (queue, &name));
        if method == "GET" {
            check_reading(world, node, (&route, &path))?;
            continue;
        }
        let may_read = READING.iter().any(|it| route.ends_with(it));
        let users = [User::Neighbour, User::Stranger, if may_read { User::Writer } else { User::Reader }];
        for user in users.into_iter().filter(|_| !OWN.iter().any(|it| route.starts_with(it))) {
            // Most routes ignore unknown fields, and the others need none.
            for body in [body(&name), "{}".to_owned()] {
                let (status, _) = world.http_as(user, node, &format!("{method} {path}"), &body)?;
                if !(400..500).contains(&status) && status != 503 {
                    record(
                        "access: a route accepts a user without the right",
                        format_args!("{method} {path}: {status} for {user:?}"),
                    );
                }
            }
        }
    }
    Ok(())
}
