//! Addresses by which an administrator makes, reads and deletes one of everything, and the members of their answers.

use super::http::Asked;
use crate::http::Http;

const HOST: &str = "Host: localhost";
/// `guest:guest`, the administrator that there is at first.
const LOGIN: &str = "Authorization: Basic Z3Vlc3Q6Z3Vlc3Q=";

/// What is made, with its body; the address has `VHOST`, `NAME` and others in place of the names in it.
const MADE: [(&str, &str, &str); 25] = [
    ("PUT /api/vhosts/v", "/api/vhosts/VHOST", "{}"),
    ("PUT /api/users/u", "/api/users/NAME", r#"{"password":"secret","tags":"management"}"#),
    (
        "PUT /api/permissions/v/u",
        "/api/permissions/VHOST/USER",
        r#"{"configure":".*","write":".*","read":".*"}"#,
    ),
    (
        "PUT /api/policies/v/p",
        "/api/policies/VHOST/NAME",
        r#"{"pattern":"^q","definition":{"max-length":9}}"#,
    ),
    ("PUT /api/exchanges/v/x", "/api/exchanges/VHOST/NAME", r#"{"type":"topic"}"#),
    ("PUT /api/queues/v/q", "/api/queues/VHOST/NAME", r#"{"durable":true}"#),
    ("POST /api/bindings/v/e/x/q/q", "/api/bindings/VHOST/e/SOURCE/q/QUEUE", r#"{"routing_key":"k"}"#),
    ("POST /api/bindings/v/e/x/e/x", "/api/bindings/VHOST/e/SOURCE/e/EXCHANGE", r#"{"routing_key":"k"}"#),
    (
        "PUT /api/operator-policies/v/p",
        "/api/operator-policies/VHOST/NAME",
        r#"{"pattern":"^q","definition":{"max-length":9}}"#,
    ),
    (
        "PUT /api/parameters/vhost-limits/v/limits",
        "/api/parameters/COMPONENT/VHOST/NAME",
        r#"{"value":{"max-queues":9}}"#,
    ),
    ("PUT /api/global-parameters/g", "/api/global-parameters/NAME", r#"{"value":1}"#),
    ("PUT /api/cluster-name", "/api/cluster-name", r#"{"name":"c"}"#),
    ("PUT /api/queues/v/r", "/api/queues/VHOST/NAME", "{}"),
    ("POST /api/exchanges/v/x/route", "/api/exchanges/VHOST/NAME/route", r#"{"routing_key":"k"}"#),
    (
        "POST /api/exchanges/v/x/publish",
        "/api/exchanges/VHOST/NAME/publish",
        r#"{"routing_key":"k","payload":""}"#,
    ),
    ("POST /api/queues/v/q/browse", "/api/queues/VHOST/NAME/browse", "{}"),
    ("POST /api/queues/v/q/retry", "/api/queues/VHOST/NAME/retry", "{}"),
    ("POST /api/queues/v/q/move", "/api/queues/VHOST/NAME/move", r#"{"destination":"r"}"#),
    ("POST /api/queues/v/r/get", "/api/queues/VHOST/NAME/get", r#"{"ackmode":"ack_requeue_false"}"#),
    (
        "PUT /api/bridges/v/b?paused=true",
        "/api/bridges/VHOST/NAME?paused=true",
        r#"{"from":{"queue":"s"},"to":{"queue":"t"}}"#,
    ),
    ("POST /api/bridges/v/b/resume", "/api/bridges/VHOST/NAME/resume", ""),
    ("POST /api/bridges/v/b/restart", "/api/bridges/VHOST/NAME/restart", ""),
    ("POST /api/bridges/v/b/pause", "/api/bridges/VHOST/NAME/pause", ""),
    (
        "PUT /api/parameters/shovel/v/s",
        "/api/parameters/shovel/VHOST/NAME",
        r#"{"value":{"src-uri":"amqp:///v","src-queue":"none","src-predeclared":true,"dest-uri":"amqp:///v","dest-queue":"r"}}"#,
    ),
    ("POST /api/bridges/v/s/pause", "/api/bridges/VHOST/NAME/pause", ""),
];

/// The requests of the web console, in the form of [`MADE`].
const CONSOLE: [(&str, &str, &str); 16] = [
    ("POST /api/session", "/api/session", r#"{"username":"u","password":"secret"}"#),
    ("GET /api/session", "/api/session", ""),
    ("DELETE /api/session", "/api/session", ""),
    ("GET /api/events", "/api/events", ""),
    ("GET /api/search?q=q", "/api/search?q=TEXT", ""),
    ("GET /api/traffic/v", "/api/traffic/VHOST", ""),
    ("GET /api/discards/v", "/api/discards/VHOST", ""),
    ("DELETE /api/queues/v/q?dry_run=true", "/api/queues/VHOST/NAME?dry_run=true", ""),
    ("DELETE /api/queues/v/q/contents?dry_run=true", "/api/queues/VHOST/NAME/contents?dry_run=true", ""),
    ("GET /api/topology/v", "/api/topology/VHOST", ""),
    (
        "POST /api/permissions/v/u/check",
        "/api/permissions/VHOST/USER/check",
        r#"{"action":"read","name":"q"}"#,
    ),
    (
        "POST /api/policies/v/n/preview",
        "/api/policies/VHOST/NAME/preview",
        r#"{"pattern":"^q","definition":{"max-length":1},"priority":1}"#,
    ),
    (
        "POST /api/operator-policies/v/n/preview",
        "/api/operator-policies/VHOST/NAME/preview",
        r#"{"pattern":"^q","definition":{"max-length":1},"priority":1}"#,
    ),
    ("POST /api/queues/v/q/summary", "/api/queues/VHOST/NAME/summary", "{}"),
    ("POST /api/queues/v/q/deliver", "/api/queues/VHOST/NAME/deliver", "{}"),
    ("POST /api/queues/v/q/discard", "/api/queues/VHOST/NAME/discard", r#"{"count":1}"#),
];

const READ: [(&str, &str); 32] = [
    ("/api/bridges/v/b", "/api/bridges/VHOST/NAME"),
    ("/api/shovels/vhost/v/s", "/api/shovels/vhost/VHOST/NAME"),
    ("/api/operator-policies", "/api/operator-policies"),
    ("/api/parameters", "/api/parameters"),
    ("/api/global-parameters", "/api/global-parameters"),
    ("/api/cluster-name", "/api/cluster-name"),
    ("/api/feature-flags", "/api/feature-flags"),
    ("/api/users/without-permissions", "/api/users/without-permissions"),
    ("/api/health/checks/alarms", "/api/health/checks/alarms"),
    ("/api/whoami", "/api/whoami"),
    ("/api/aliveness-test/v", "/api/aliveness-test/VHOST"),
    ("/api/configuration", "/api/configuration"),
    ("/api/users", "/api/users"),
    ("/api/users/u", "/api/users/NAME"),
    ("/api/users/u/permissions", "/api/users/NAME/permissions"),
    ("/api/permissions", "/api/permissions"),
    ("/api/permissions/v/u", "/api/permissions/VHOST/USER"),
    ("/api/vhosts/v/permissions", "/api/vhosts/VHOST/permissions"),
    ("/api/policies", "/api/policies"),
    ("/api/policies/v", "/api/policies/VHOST"),
    ("/api/policies/v/p", "/api/policies/VHOST/NAME"),
    ("/api/exchanges/v/x", "/api/exchanges/VHOST/NAME"),
    ("/api/exchanges/v/x/bindings/source", "/api/exchanges/VHOST/NAME/bindings/source"),
    ("/api/exchanges/v/x/bindings/destination", "/api/exchanges/VHOST/NAME/bindings/destination"),
    ("/api/queues/v/q/bindings", "/api/queues/VHOST/NAME/bindings"),
    ("/api/bindings/v/e/x/q/q", "/api/bindings/VHOST/e/SOURCE/q/QUEUE"),
    ("/api/bindings/v/e/x/q/q/k", "/api/bindings/VHOST/e/SOURCE/q/QUEUE/PROPERTIES_KEY"),
    ("/api/bindings/v/e/x/e/x", "/api/bindings/VHOST/e/SOURCE/e/EXCHANGE"),
    ("/api/bindings/v/e/x/e/x/k", "/api/bindings/VHOST/e/SOURCE/e/EXCHANGE/PROPERTIES_KEY"),
    ("/api/nowhere", "what-does-not-exist"),
    ("/api/queues/v?page=0", "what-cannot-be"),
    ("/api/queues/%FF", "what-cannot-be"),
];

const DELETED: [(&str, &str); 9] = [
    ("/api/bridges/v/b", "/api/bridges/VHOST/NAME"),
    ("/api/bindings/v/e/x/e/x/k", "/api/bindings/VHOST/e/SOURCE/e/EXCHANGE/PROPERTIES_KEY"),
    ("/api/bindings/v/e/x/q/q/k", "/api/bindings/VHOST/e/SOURCE/q/QUEUE/PROPERTIES_KEY"),
    ("/api/queues/v/q?if-empty=true&if-unused=true", "/api/queues/VHOST/NAME?if-empty=true&if-unused=true"),
    ("/api/exchanges/v/x?if-unused=true", "/api/exchanges/VHOST/NAME?if-unused=true"),
    ("/api/policies/v/p", "/api/policies/VHOST/NAME"),
    ("/api/permissions/v/u", "/api/permissions/VHOST/USER"),
    ("/api/users/u", "/api/users/NAME"),
    ("/api/vhosts/v", "/api/vhosts/VHOST"),
];

/// Makes one of everything, reads it, and deletes it.
pub fn make_read_and_delete(asked: &mut Asked) {
    let mut http = Http::at(asked.url.strip_prefix("http://").unwrap());
    let mut ask = |request: &str, name: &str, body: &str| {
        let answer = http.ask(request, &[HOST, LOGIN], body);
        let (method, _) = request.split_once(' ').unwrap();
        asked.remember(method, name, (200..300).contains(&answer.status), &answer.body);
    };
    for (request, name, body) in MADE.into_iter().chain(CONSOLE) {
        ask(request, name, body);
    }
    for (address, name) in READ {
        ask(&format!("GET {address}"), name, "");
    }
    for (address, name) in DELETED {
        ask(&format!("DELETE {address}"), name, "");
    }
}
