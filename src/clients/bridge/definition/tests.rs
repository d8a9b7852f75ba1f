//! Tests of the conversions from each interface to a route.

use super::native::{Definition, Remotes};
use super::secrets::{self, Secrets};
use super::{federation, from_json, shovel};
use crate::route::{Place, Queue, Route, Source, Target, When};
use serde_json::{Value, json};

fn native(json: &Value) -> Result<Route, String> {
    from_json::<Definition>(json)?.route("shop", &Remotes::new())
}

fn with(mut base: Value, more: Value) -> Value {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}

#[test]
fn an_end_without_a_remote_is_in_the_virtual_host_of_the_bridge() {
    let remote = json!({ "urls": ["amqps://a/old", "amqps://b/old"], "user": "u", "password": "p" });
    let route =
        native(&json!({ "from": { "remote": remote, "queue": "q" }, "to": { "queue": "q" } })).unwrap();
    assert_eq!(route.from.to_string(), "amqps://a:5671/old amqps://b:5671/old");
    assert_eq!((route.to, route.when, route.window), (Place::Local("shop".to_owned()), When::Always, 1000));
}

#[test]
fn a_wrong_definition_is_refused_with_the_field() {
    let base = json!({ "from": { "queue": "a" }, "to": { "queue": "b" } });
    for (change, expected) in [
        (json!({ "wen": "once" }), "unknown field `wen`"),
        (json!({ "to": { "queue": "a" } }), "the source is also the target"),
        (
            json!({ "to": { "queue": "b", "exchange": "x" } }),
            "to: expected exactly one of queue and exchange",
        ),
        (json!({ "from": { "exchange": "x" } }), "from: keys is missing"),
        (json!({ "from": { "exchange": "x", "keys": "follow" } }), "expected a named local target exchange"),
        (json!({ "from": { "exchange": "x", "keys": ["#"] }, "when": "once" }), "expected a source queue"),
        (json!({ "from": { "remote": "old", "queue": "a" } }), "not one of the names in bridges.remotes"),
        (json!({ "from": { "remote": { "url": "amqp://h" }, "queue": "a" } }), "unknown field `url`"),
        (
            json!({ "from": { "remote": { "urls": ["amqp://h"], "ca_file": "c" }, "queue": "a" } }),
            "expected amqps://",
        ),
        (
            json!({ "from": { "remote": { "urls": ["amqp://h"], "protocol": "0-8" }, "queue": "a" } }),
            "expected 0-9-1, 0-10 or 1.0",
        ),
        (json!({ "prefetch": 1001 }), "prefetch is 1001, expected 1 to 1000"),
    ] {
        let error = native(&with(base.clone(), change)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_shovel_declares_its_queues_and_refuses_unknown_keys() {
    let base =
        json!({ "src-uri": "amqp://", "src-queue": "a", "dest-uri": ["amqp://h/v"], "ack-mode": "no-ack" });
    let parse = |more| shovel::route(&with(base.clone(), more), ("/", "s"), "me");
    let route = parse(json!({ "delete-after": 7, "src-prefetch-count": 5000 })).unwrap();
    assert_eq!(route.source, Source::Queue(Queue { name: "a".to_owned(), declare: Some(Vec::new()) }));
    assert_eq!(route.target, Target::Exchange { name: None, key: None });
    assert_eq!((route.when, route.count, route.window), (When::Once, Some(7), 1000));
    for (more, expected) in [
        (json!({ "dest-quue": "b" }), "the key 'dest-quue' is not supported"),
        (json!({ "dest-protocol": "mqtt" }), "dest-protocol is \"mqtt\", which is not supported"),
        (json!({ "dest-uri": "https://h/hook" }), "HTTP targets are not supported"),
        (json!({ "dest-publish-properties": { "colour": "red" } }), "the key 'colour' is not supported"),
    ] {
        let error = parse(more).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_set_cannot_redirect_the_password_of_an_upstream() {
    assert!(federation::members(&json!([{ "upstream": "a", "exchange": "x" }])).is_ok());
    assert!(
        federation::members(&json!([{ "upstream": "a", "uri": "amqp://h" }]))
            .unwrap_err()
            .contains("has a uri")
    );
}

#[test]
fn secrets_are_masked_and_put_back() {
    let remote =
        json!({ "urls": ["amqp://u:marker/@x@h", "u:marker@h"], "password": "marker", "key_pem": "marker" });
    let original =
        json!({ "src-uri": "amqp://u:marker@h/v", "from": { "remote": remote, "queue": "a:b@c" } });
    let mut masked = original.clone();
    let found = secrets::extract(&mut masked, &Secrets::new()).unwrap();
    assert!(!masked.to_string().contains("marker"), "{masked}");
    assert_eq!(
        (&masked["src-uri"], &masked["from"]["queue"]),
        (&json!("amqp://u:****@h/v"), &json!("a:b@c"))
    );
    assert_eq!(secrets::reveal(&masked, &found), original);
}

#[test]
fn a_masked_secret_is_kept_only_for_the_same_hosts_and_user() {
    let update = |before: Value, mut after: Value| {
        let stored = secrets::extract(&mut before.clone(), &Secrets::new()).unwrap();
        secrets::extract(&mut after, &stored).is_ok_and(|kept| kept == stored)
    };
    for (uri, is_kept) in
        [("amqp://u:****@h/other", true), ("amqp://v:****@h", false), ("amqp://u:****@h:1", false)]
    {
        assert_eq!(update(json!({ "uri": "amqp://u:p@h/v" }), json!({ "uri": uri })), is_kept, "{uri}");
    }
    let remote = |urls: &[&str], password| json!({ "urls": urls, "user": "u", "password": password });
    assert!(update(remote(&["amqps://h"], "p"), remote(&["amqps://h/v"], "****")));
    assert!(!update(remote(&["amqps://h"], "p"), remote(&["amqp://h"], "****")));
    assert!(!update(remote(&["amqps://h"], "p"), remote(&["amqps://h", "amqps://other"], "****")));
}
