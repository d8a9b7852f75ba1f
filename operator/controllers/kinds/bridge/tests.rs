//! Tests the reconciliation of a Bridge, against a fake API server and a fake broker.

use super::*;
use crate::context::Context;
use crate::controllers::declared::controller::reconcile;
use crate::controllers::declared::controller_context::ControllerContext;
use crate::controllers::declared::turns::Turns;
use crate::controllers::fake_kubernetes::{self, SharedServer, change, merge, nothing};
use axum::Router;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kube::runtime::{reflector, watcher};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;
use tokio::task::JoinHandle;

const BRIDGE: &str = "/apis/fairlead.dev/v1alpha1/namespaces/shop/bridges/orders";
const CLUSTER: &str = "/apis/fairlead.dev/v1alpha1/namespaces/shop/brokerclusters/broker";
const SECRET: &str = "/api/v1/namespaces/shop/secrets/old";
const IN_BROKER: &str = "/api/bridges/%2F/orders";
const PUT: &str = "PUT /api/bridges/%2F/orders";
const PAUSE: &str = "POST /api/bridges/%2F/orders/pause";
const RESUME: &str = "POST /api/bridges/%2F/orders/resume";
const PASSWORD: &str = "marker-password";
const NO_WRITES: [&str; 0] = [];

/// A broker that stores the unmasked definition, and masks it in responses.
async fn broker(
    State(server): State<SharedServer>,
    method: Method,
    uri: Uri,
    body: String,
) -> (StatusCode, String) {
    let mut server = server.lock().unwrap();
    if let Some(response) = fake_kubernetes::mark_or_preview(&mut server, &method, &uri, &body) {
        return (StatusCode::OK, response);
    } else if uri.path() == "/api/owners" {
        return nothing();
    }
    if method != Method::GET {
        server.writes.push(format!("{method} {uri}"));
    }
    let run_state = |paused| json!({ "paused": paused, "state": if paused { "paused" } else { "running" } });
    let masked = |bridge: &Value| bridge.to_string().replace(PASSWORD, "****");
    match (method, server.objects.get_mut(IN_BROKER)) {
        (Method::GET, Some(bridge)) if uri.path() == "/api/bridges" => {
            return (StatusCode::OK, format!("[{}]", masked(bridge)));
        }
        (Method::GET, Some(bridge)) => return (StatusCode::OK, masked(bridge)),
        (Method::PUT, Some(bridge)) => bridge["definition"] = serde_json::from_str(&body).unwrap(),
        (Method::PUT, None) => {
            let mut bridge = json!({ "vhost": "/", "name": "orders", "origin": "api" });
            bridge["definition"] = serde_json::from_str(&body).unwrap();
            merge(&mut bridge, run_state(uri.query() == Some("paused=true")));
            server.objects.insert(IN_BROKER.into(), bridge);
            return (StatusCode::CREATED, String::new());
        }
        (Method::POST, Some(bridge)) => merge(bridge, run_state(uri.path().ends_with("/pause"))),
        (Method::DELETE, Some(_)) => drop(server.objects.remove(IN_BROKER)),
        _ => return nothing(),
    }
    (StatusCode::NO_CONTENT, String::new())
}

/// A cache with one object.
fn store<K: kube::Resource<DynamicType = ()> + Clone + DeserializeOwned>(object: Value) -> Store<K> {
    let (store, mut writer) = reflector::store();
    writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(object).unwrap()));
    store
}

/// The Bridge `orders`, which pulls from a remote that its BrokerCluster allows.
struct Fixture {
    kubernetes: SharedServer,
    broker: SharedServer,
}

impl Fixture {
    /// `patch` is merged into the spec.
    fn new(patch: Value) -> Fixture {
        let remote = json!({ "urls": ["amqp://old:5672/shop"], "credentials": { "secretName": "old" } });
        let mut bridge = json!({
            "apiVersion": "fairlead.dev/v1alpha1",
            "kind": "Bridge",
            "metadata": { "name": "orders", "namespace": "shop", "uid": "1", "generation": 1 },
            "spec": {
                "clusterRef": { "name": "broker" },
                "from": { "remote": remote, "queue": "orders" },
                "to": { "queue": "orders" },
            },
        });
        merge(&mut bridge["spec"], patch);
        let cluster = json!({ "metadata": { "name": "broker", "namespace": "shop" }, "spec": {} });
        let secret = json!({ "metadata": { "name": "old", "namespace": "shop" } });
        let fixture = Fixture { kubernetes: SharedServer::default(), broker: SharedServer::default() };
        fixture.kubernetes.lock().unwrap().objects =
            [(BRIDGE.into(), bridge), (CLUSTER.into(), cluster), (SECRET.into(), secret)].into();
        fixture.set_hosts(&["old:5672"], &["old:5672"]);
        fixture.set_secret("1", &[("username", "mover"), ("password", PASSWORD)]);
        fixture
    }

    fn set_hosts(&self, in_spec: &[&str], loaded: &[&str]) {
        let patch = json!({
            "spec": { "bridges": { "allowedHosts": in_spec } },
            "status": { "configuration": { "sha256": "", "allowedBridgeHosts": loaded } },
        });
        change(&self.kubernetes, CLUSTER, patch);
    }

    fn set_secret(&self, version: &str, values: &[(&str, &str)]) {
        let mut patch = json!({ "metadata": { "resourceVersion": version } });
        for (key, value) in values {
            patch["data"][key] = json!(BASE64_STANDARD.encode(value));
        }
        change(&self.kubernetes, SECRET, patch);
    }

    fn set_spec(&self, patch: Value) {
        let generation = self.object(BRIDGE)["metadata"]["generation"].as_i64().unwrap() + 1;
        change(&self.kubernetes, BRIDGE, json!({ "metadata": { "generation": generation }, "spec": patch }));
    }

    fn add_foreign_bridge(&self, origin: &str) {
        let bridge =
            json!({ "vhost": "/", "name": "orders", "origin": origin, "paused": false, "state": "idle" });
        self.broker.lock().unwrap().objects.insert(IN_BROKER.into(), bridge);
    }

    fn delete(&self) {
        change(
            &self.kubernetes,
            BRIDGE,
            json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } }),
        );
    }

    fn object(&self, path: &str) -> Value {
        self.kubernetes.lock().unwrap().objects.get(path).cloned().unwrap_or(json!({ "metadata": {} }))
    }

    fn definition(&self) -> Value {
        self.broker.lock().unwrap().objects[IN_BROKER]["definition"].clone()
    }

    /// The condition `Ready`, as "STATUS REASON: MESSAGE".
    fn ready(&self) -> String {
        let bridge = self.object(BRIDGE);
        let text = |field: &str| bridge["status"]["conditions"][0][field].as_str().unwrap();
        format!("{} {}: {}", text("status"), text("reason"), text("message"))
    }

    async fn context(&self) -> (Context, JoinHandle<()>) {
        let router = Router::new().fallback(broker).with_state(Arc::clone(&self.broker));
        let (mut context, serving) = fake_kubernetes::context(&self.kubernetes, router).await;
        context.clusters = store(self.object(CLUSTER));
        if self.kubernetes.lock().unwrap().objects.contains_key(SECRET) {
            context.secrets = store(self.object(SECRET));
        }
        (context, serving)
    }

    /// Reconciles the Bridge with current caches, and returns the writes to the broker.
    async fn reconcile(&self) -> Vec<String> {
        let (context, serving) = self.context().await;
        let controller_context = ControllerContext::<Bridge> {
            deferrals: Arc::default(),
            context: Arc::new(context),
            objects: reflector::store().0,
            turns: Turns::default(),
        };
        let cached = serde_json::from_value(self.object(BRIDGE)).unwrap();
        reconcile(Arc::new(cached), Arc::new(controller_context)).await.unwrap();
        serving.abort();
        for (path, object) in &self.kubernetes.lock().unwrap().objects {
            let reported = if path == BRIDGE { &object["status"] } else { object };
            assert!(!reported.to_string().contains(PASSWORD), "{path} has the password");
        }
        std::mem::take(&mut self.broker.lock().unwrap().writes)
    }
}

#[tokio::test]
async fn a_bridge_is_applied_once_and_again_when_its_secret_changes() {
    let fixture = Fixture::new(json!({}));
    assert_eq!(fixture.reconcile().await, [PUT]);
    let remote = json!({ "urls": ["amqp://old:5672/shop"], "user": "mover", "password": PASSWORD });
    let expected = json!({ "from": { "remote": remote, "queue": "orders" }, "to": { "queue": "orders" } });
    assert_eq!(fixture.definition(), expected);
    assert_eq!(fixture.ready(), "True Ready: the bridge is running");
    assert_eq!(fixture.reconcile().await, NO_WRITES);

    fixture.set_secret("2", &[("password", "new")]);
    assert_eq!(fixture.reconcile().await, [PUT]);
    assert_eq!(fixture.definition()["from"]["remote"]["password"], "new");
    assert_eq!(fixture.reconcile().await, NO_WRITES);

    change(&fixture.broker, IN_BROKER, json!({ "definition": { "prefetch": 1 } }));
    assert_eq!(fixture.reconcile().await, [PUT]);
}

#[tokio::test]
async fn every_field_reaches_the_broker_under_its_http_name() {
    let fixture = Fixture::new(json!({
        "from": {
            "remote": null, "queue": null, "vhost": "a", "exchange": "prices", "keys": ["#"],
            "buffer": { "maxBytes": 0, "expiresMs": 1, "messageTtlMs": 2, "queueType": "quorum" },
        },
        "to": {
            "queue": null, "exchange": "", "key": "k",
            "remote": {
                "urls": ["amqps://old"], "protocol": "0-10", "serverName": "mq", "heartbeatSeconds": 5,
                "credentials": { "secretName": "old", "userKey": "u", "passwordKey": "p" },
                "caSecretName": "old", "certificateSecretName": "old",
            },
        },
        "when": "always", "maxHops": 2, "prefetch": 3, "consumerPriority": -1,
        "trustUserId": true, "skipBridgedQueues": false, "keepRoutingKey": true, "waitForRoom": false,
    }));
    fixture.set_secret("1", &[("u", "U"), ("p", "P"), ("ca.crt", "CA"), ("tls.crt", "C"), ("tls.key", "K")]);
    fixture.reconcile().await;
    let expected = json!({
        "from": {
            "vhost": "a", "exchange": "prices", "keys": ["#"],
            "buffer": { "max_bytes": 0, "expires_ms": 1, "message_ttl_ms": 2, "queue_type": "quorum" },
        },
        "to": {
            "exchange": "", "key": "k",
            "remote": {
                "urls": ["amqps://old"], "protocol": "0-10", "server_name": "mq", "heartbeat_seconds": 5,
                "user": "U", "password": "P", "ca_pem": "CA", "certificate_pem": "C", "key_pem": "K",
            },
        },
        "when": "always", "max_hops": 2, "prefetch": 3, "consumer_priority": -1,
        "trust_user_id": true, "skip_bridged_queues": false, "keep_routing_key": true, "wait_for_room": false,
    });
    assert_eq!(fixture.definition(), expected);
    assert_eq!(fixture.reconcile().await, NO_WRITES);

    let queue = json!({ "queue": "q", "declare": true, "arguments": { "x-max-length": 1 } });
    let fixture =
        Fixture::new(json!({ "from": { "queue": null, "exchange": "e", "follow": true }, "to": queue }));
    fixture.reconcile().await;
    assert_eq!(fixture.definition()["from"]["keys"], "follow");
    assert_eq!(fixture.definition()["to"], queue);
}

#[tokio::test]
async fn a_remote_is_used_only_while_the_broker_has_a_list_of_hosts() {
    let fixture = Fixture::new(json!({}));
    for starts in [PUT, RESUME] {
        fixture.set_hosts(&[], &[]);
        assert_eq!(fixture.reconcile().await, NO_WRITES);
        let ready = fixture.ready();
        assert!(
            ready.starts_with("False NotAllowed") && ready.contains("spec.bridges.allowedHosts"),
            "{ready}"
        );

        fixture.set_hosts(&["old:5672"], &[]);
        assert_eq!(fixture.reconcile().await, NO_WRITES);
        assert!(
            fixture.ready().starts_with("False Waiting: waiting for BrokerCluster"),
            "{}",
            fixture.ready()
        );

        fixture.set_hosts(&["old:5672"], &["old:5672"]);
        assert_eq!(fixture.reconcile().await, [starts]);
        assert_eq!(fixture.ready(), "True Ready: the bridge is running");

        fixture.set_hosts(&["old:5672", "other:5672"], &[]);
        assert_eq!(fixture.reconcile().await, NO_WRITES);
        assert_eq!(fixture.ready(), "True Ready: the bridge is running");

        fixture.set_hosts(&[], &["old:5672"]);
        assert_eq!(fixture.reconcile().await, [PAUSE]);
    }
}

#[tokio::test]
async fn a_local_bridge_needs_no_list_of_hosts() {
    let fixture = Fixture::new(json!({ "from": { "remote": null, "vhost": "other" } }));
    fixture.set_hosts(&[], &[]);
    assert_eq!(fixture.reconcile().await, [PUT]);
    assert_eq!(fixture.ready(), "True Ready: the bridge is running");
}

#[tokio::test]
async fn the_spec_pauses_and_resumes_a_bridge_even_without_its_secret() {
    let fixture = Fixture::new(json!({ "paused": true }));
    assert_eq!(fixture.reconcile().await, [format!("{PUT}?paused=true")]);
    assert_eq!(fixture.ready(), "True Ready: the bridge is paused");
    fixture.set_spec(json!({ "paused": false, "prefetch": 1 }));
    assert_eq!(fixture.reconcile().await, [PUT, RESUME]);

    fixture.kubernetes.lock().unwrap().objects.remove(SECRET);
    fixture.set_spec(json!({ "paused": true }));
    assert_eq!(fixture.reconcile().await, [PAUSE]);
    assert_eq!(
        fixture.ready(),
        "False Missing: Secret 'old' (spec.from.remote.credentials) does not exist, or lacks the label \
         fairlead.dev/cluster=broker"
    );
}

#[tokio::test]
async fn ready_follows_the_state_and_the_error_in_the_broker() {
    let fixture = Fixture::new(json!({}));
    fixture.reconcile().await;
    for (state, error, expected) in [
        ("idle", None, "True Ready: the bridge is idle"),
        ("retrying", Some("login refused"), "False Retrying: the bridge is retrying: login refused"),
        ("starting", None, "False Waiting: the bridge is starting"),
        ("blocked", Some("queue is full"), "False Blocked: the bridge is blocked: queue is full"),
        ("finished", None, "True Ready: the bridge is finished"),
    ] {
        change(&fixture.broker, IN_BROKER, json!({ "state": state, "error": error }));
        let writes = fixture.reconcile().await;
        assert_eq!(writes.len(), usize::from(state == "retrying"), "{state}: {writes:?}");
        assert_eq!(fixture.ready(), expected);
        assert_eq!(fixture.object(BRIDGE)["status"]["bridge"]["state"], state);
    }
}

#[tokio::test]
async fn an_invalid_url_or_a_missing_key_is_named_without_its_value() {
    let urls = ["amqp://u:PASSWORD@old", "amqp://old?password=PASSWORD", "u:PASSWORD", "amqp:///PASSWORD"];
    for url in urls.map(|url| url.replace("PASSWORD", PASSWORD)) {
        let fixture = Fixture::new(json!({ "from": { "remote": { "urls": ["amqp://old", url] } } }));
        assert_eq!(fixture.reconcile().await, NO_WRITES);
        assert!(fixture.ready().starts_with("False InvalidSpec: spec.from.remote.urls[1] is invalid"));
    }
    let fixture = Fixture::new(json!({ "from": { "remote": { "caSecretName": "old" } } }));
    assert_eq!(fixture.reconcile().await, NO_WRITES);
    assert!(fixture.ready().ends_with("(spec.from.remote.caSecretName) has no text in the key 'ca.crt'"));
}

#[tokio::test]
async fn a_foreign_bridge_is_changed_only_by_adoption_and_never_deleted() {
    for (origin, policy) in [("file", "Adopt"), ("api", "Fail")] {
        let fixture = Fixture::new(json!({ "adoptionPolicy": policy, "paused": true }));
        fixture.add_foreign_bridge(origin);
        assert_eq!(fixture.reconcile().await, NO_WRITES);
        assert!(fixture.ready().starts_with("False AlreadyExists"), "{}", fixture.ready());
    }
    let fixture = Fixture::new(json!({}));
    fixture.add_foreign_bridge("api");
    for (hosts, writes) in [(&[][..], &[][..]), (&["old:5672"][..], &[PUT][..]), (&[][..], &[PAUSE][..])] {
        fixture.set_hosts(hosts, hosts);
        assert_eq!(fixture.reconcile().await, writes);
    }
    fixture.delete();
    assert_eq!(fixture.reconcile().await, NO_WRITES);
}

#[tokio::test]
async fn a_deleted_resource_deletes_its_bridge_unless_a_file_has_replaced_it() {
    for (origin, deletions) in [("api", vec![format!("DELETE {IN_BROKER}?confirm=t")]), ("file", vec![])] {
        let fixture = Fixture::new(json!({}));
        fixture.reconcile().await;
        change(&fixture.broker, IN_BROKER, json!({ "origin": origin }));
        fixture.delete();
        assert_eq!(fixture.reconcile().await, deletions);
        assert_eq!(fixture.object(BRIDGE)["metadata"]["finalizers"], json!([]));
    }
}

#[test]
fn a_secret_wakes_only_the_bridges_that_use_it() {
    let bridges = store(Fixture::new(json!({})).object(BRIDGE));
    let woken = |namespace: &str, name: &str| {
        let secret = json!({ "metadata": { "name": name, "namespace": namespace } });
        of_secret(&bridges, &serde_json::from_value(secret).unwrap()).len()
    };
    assert_eq!([woken("shop", "old"), woken("shop", "other"), woken("bank", "old")], [1, 0, 0]);
}
