//! Creating, changing and deleting over the HTTP API.

use super::Port;
use serde_json::{Value, json};

/// Creates an object twice, checks how it is shown, and deletes it twice.
#[track_caller]
fn check_lifecycle(port: &Port, address: &str, given: &Value, found: &Value) {
    let ask = |method: &str, body: &str| port.ask_as_guest(&format!("{method} {address}"), body);
    let body = given.to_string();
    assert_eq!(ask("GET", "").status, 404, "{address}");
    assert_eq!((ask("PUT", &body).status, ask("PUT", &body).status), (201, 204), "{address}");
    let shown = ask("GET", "").json;
    for (name, value) in found.as_object().unwrap() {
        assert_eq!(&shown[name], value, "{address}: {name}");
    }
    assert_eq!((ask("DELETE", "").status, ask("DELETE", "").status), (204, 404), "{address}");
    assert_eq!(ask("GET", "").status, 404, "{address}");
}

#[test]
fn each_kind_of_object_is_created_shown_and_deleted() {
    let port = Port::new(|_, _| {});
    let vhost = json!({ "description": "of tests", "tags": ["a", "b"] });
    check_lifecycle(&port, "/api/vhosts/a%2Fb", &vhost, &vhost);
    let queue = json!({ "durable": true, "auto_delete": "false", "arguments": { "x-max-length": 5 } });
    let found = json!({ "name": "a b", "vhost": "/", "durable": true, "arguments": { "x-max-length": 5 } });
    check_lifecycle(&port, "/api/queues/%2F/a%20b", &queue, &found);
    let exchange = json!({ "type": "x-consistent-hash", "durable": true, "internal": true });
    check_lifecycle(&port, "/api/exchanges/%2F/x", &exchange, &exchange);
    let policy =
        json!({ "pattern": "^q", "apply-to": "queues", "definition": { "max-length": 5 }, "priority": 2 });
    check_lifecycle(&port, "/api/policies/%2F/p", &policy, &policy);
    let user = json!({ "password": "s3cret", "tags": "monitoring,management" });
    check_lifecycle(
        &port,
        "/api/users/%C3%A4nn",
        &user,
        &json!({ "name": "änn", "tags": ["monitoring", "management"] }),
    );
    assert_eq!(port.ask_as_guest("PUT /api/users/ann", &user.to_string()).status, 201);
    let permission = json!({ "configure": "^a", "write": ".*", "read": "" });
    check_lifecycle(&port, "/api/permissions/%2F/ann", &permission, &permission);
}

#[test]
fn a_binding_is_found_where_its_answer_says() {
    let port = Port::new(|_, _| {});
    assert_eq!(port.ask_as_guest("PUT /api/queues/%2F/q", "").status, 201);
    let ends = "/api/bindings/%2F/e/amq.topic/q/q";
    for given in [
        json!({}),
        json!({ "routing_key": "~" }),
        json!({ "routing_key": "a.#" }),
        json!({ "routing_key": "a/b.\u{e9}\r\n" }),
        json!({ "routing_key": "k", "arguments": { "n": 1 } }),
        json!({ "routing_key": "k", "arguments": { "n": 2 } }),
    ] {
        let made = port.ask_as_guest(&format!("POST {ends}"), &given.to_string());
        assert_eq!(made.status, 201, "{made:?}");
        let place = format!("/api/bindings/%2F/e/amq.topic/q/{}", made.headers["location"].to_str().unwrap());
        let found = port.ask_as_guest(&format!("GET {place}"), "").json;
        assert_eq!(found["routing_key"], given["routing_key"].as_str().unwrap_or(""), "{place}");
        assert_eq!(found["arguments"], given.get("arguments").cloned().unwrap_or(json!({})), "{place}");
    }
    let listed =
        |address: &str| port.ask_as_guest(&format!("GET {address}"), "").json.as_array().unwrap().len();
    let lists = [ends, "/api/queues/%2F/q/bindings", "/api/exchanges/%2F/amq.topic/bindings/source"];
    assert_eq!(lists.map(listed), [6; 3]);
    assert_eq!(port.ask_as_guest(&format!("DELETE {ends}/~"), "").status, 204);
    assert_eq!(port.ask_as_guest(&format!("DELETE {ends}/~"), "").status, 404);
    assert_eq!(lists.map(listed), [5; 3]);
    assert_eq!(port.ask_as_guest("POST /api/bindings/%2F/e/amq.topic/e/amq.fanout", "").status, 201);
    assert_eq!(listed("/api/exchanges/%2F/amq.fanout/bindings/destination"), 1);
}

#[test]
fn impossible_changes_are_refused_with_the_reason() {
    let port = Port::new(|_, _| {});
    let queue = "PUT /api/queues/%2F/q";
    assert_eq!(port.ask_as_guest(queue, r#"{"arguments":{"x-max-length":5}}"#).status, 201);
    assert_eq!(port.ask_as_guest("PUT /api/exchanges/%2F/x", "").status, 201);
    assert_eq!(port.ask_as_guest("POST /api/bindings/%2F/e/x/q/q", "").status, 201);
    for (request, body, status, expected) in [
        (
            queue,
            r#"{"arguments":{"x-max-length":6}}"#,
            400,
            "x-max-length 5, but is declared with x-max-length 6",
        ),
        (queue, r#"{"arguments":{"x-max-length":-6}}"#, 400, "x-max-length"),
        (queue, r#"{"durable":7}"#, 400, "durable is 7, expected true or false"),
        (queue, r#"{"exclusive":true}"#, 400, "exclusive is true, expected false"),
        (queue, "{", 400, "the body is not valid JSON"),
        ("PUT /api/queues/nosuch/q", "", 404, "no virtual host 'nosuch'"),
        ("PUT /api/exchanges/%2F/y", r#"{"type":"ring"}"#, 400, "type is \"ring\", expected one of direct"),
        (
            "PUT /api/exchanges/%2F/x",
            r#"{"type":"topic"}"#,
            400,
            "type direct, but is declared with type topic",
        ),
        ("DELETE /api/exchanges/%2F/x?if-unused=true", "", 400, "because it is not unused"),
        ("DELETE /api/queues/%2F/q?if-empty=1", "", 400, "if-empty is \"1\", expected true or false"),
        ("DELETE /api/exchanges/%2F/amq.default", "", 400, ""),
        ("POST /api/bindings/%2F/e/nosuch/q/q", "", 404, "nosuch"),
        ("POST /api/bindings/%2F/e/x/z/q", "", 400, "expected `q` or `e`"),
        ("PUT /api/queues/%2F/%FF", "", 400, "Invalid UTF-8"),
        ("PUT /api/users/ann", r#"{"password":12345}"#, 400, "password is not a string"),
        ("PUT /api/users/ann", r#"{"password_hash":"x"}"#, 400, "password_hash is not"),
        ("PUT /api/users/maker", r#"{"tags":"administrator"}"#, 400, "belongs to the configuration file"),
        ("PUT /api/permissions/%2F/nobody", r#"{"configure":"","write":"","read":""}"#, 404, "nobody"),
        ("PUT /api/permissions/%2F/guest", r#"{"configure":""}"#, 400, "write is missing"),
        ("PUT /api/policies/%2F/p", r#"{"pattern":"(","definition":{"max-length":1}}"#, 400, "pattern"),
    ] {
        let answer = port.ask_as_guest(request, body);
        assert_eq!(answer.status, status, "{request} {body}: {answer:?}");
        assert!(answer.reason().contains(expected), "{request} {body}: {answer:?}");
        assert!(!answer.reason().contains("12345"), "a password stays with whoever has it: {answer:?}");
    }
    let large = format!("{{\"arguments\":{{\"x\":\"{}\"}}}}", "x".repeat(1 << 20));
    assert_eq!(port.ask_as_guest(queue, &large).status, 400);
}

#[test]
fn a_hash_of_rabbitmq_is_kept_and_shown() {
    let port = Port::new(|_, _| {});
    let hash = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR";
    let given =
        json!({ "password_hash": hash, "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": [] });
    assert_eq!(port.ask_as_guest("PUT /api/users/ann", &given.to_string()).status, 201);
    let shown = port.ask_as_guest("GET /api/users/ann", "").json;
    for name in ["password_hash", "hashing_algorithm", "tags"] {
        assert_eq!(shown[name], given[name]);
    }
}
