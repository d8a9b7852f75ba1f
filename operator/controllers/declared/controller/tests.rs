//! Tests the generic controller with a Queue, against a fake API server and a fake broker.

use super::*;
use crate::controllers::fake_kubernetes::{self, SharedServer, change, merge, nothing};
use crate::crd::Queue;
use crate::kubernetes::as_watched;
use crate::names::FINALIZER;
use axum::Router;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use kube::runtime::reflector;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

const QUEUE: &str = "/apis/fairlead.dev/v1alpha1/namespaces/shop/queues/orders";
const CLUSTER: &str = "/apis/fairlead.dev/v1alpha1/namespaces/shop/brokerclusters/broker";
const IN_BROKER: &str = "/api/queues/%2F/orders";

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
    let queue = server.objects.get(IN_BROKER).cloned();
    match (method, queue) {
        (Method::GET, queue) if uri.path() == "/api/queues" => {
            (StatusCode::OK, json!(queue.into_iter().collect::<Vec<_>>()).to_string())
        }
        (Method::GET, Some(queue)) => (StatusCode::OK, queue.to_string()),
        (Method::PUT, None) => {
            let mut queue = json!({ "name": "orders", "vhost": "/" });
            merge(&mut queue, serde_json::from_str(&body).unwrap());
            server.objects.insert(IN_BROKER.into(), queue);
            (StatusCode::CREATED, String::new())
        }
        (Method::DELETE, Some(queue))
            if uri.query().is_some_and(|query| query.contains("if-empty=true")) && queue["messages"] == 2 =>
        {
            (StatusCode::BAD_REQUEST, json!({ "reason": "it has 2 messages" }).to_string())
        }
        (Method::DELETE, Some(_)) => {
            server.objects.remove(IN_BROKER);
            (StatusCode::NO_CONTENT, String::new())
        }
        // It accepts no bindings, because it is about to stop.
        (Method::POST, _) => (StatusCode::SERVICE_UNAVAILABLE, String::new()),
        _ => nothing(),
    }
}

/// The queue `orders`, and everything that is needed to check it.
struct Fixture {
    controller_context: Arc<ControllerContext<Queue>>,
    kubernetes: SharedServer,
    broker: SharedServer,
    serving: JoinHandle<()>,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Fixture {
    async fn new(spec: Value) -> Fixture {
        let (server, in_broker) = (SharedServer::default(), SharedServer::default());
        let queue = json!({
            "apiVersion": "fairlead.dev/v1alpha1",
            "kind": "Queue",
            "metadata": { "name": "orders", "namespace": "shop", "uid": "1", "generation": 1 },
            "spec": spec,
        });
        let cluster = json!({ "metadata": { "name": "broker", "namespace": "shop" }, "spec": {} });
        server.lock().unwrap().objects = [(QUEUE.into(), queue), (CLUSTER.into(), cluster)].into();
        let router = Router::new().fallback(broker).with_state(Arc::clone(&in_broker));
        let (context, serving) = fake_kubernetes::context(&server, router).await;
        let controller_context = Arc::new(ControllerContext {
            context: Arc::new(context),
            objects: reflector::store().0,
            turns: Turns::default(),
            deferrals: Arc::default(),
        });
        Fixture { controller_context, kubernetes: server, broker: in_broker, serving }
    }

    fn queue(&self) -> Value {
        self.kubernetes.lock().unwrap().objects[QUEUE].clone()
    }

    fn condition(&self, type_: &str) -> (String, String) {
        let conditions = self.queue()["status"]["conditions"].clone();
        let found = conditions.as_array().unwrap().iter().find(|it| it["type"] == type_).unwrap().clone();
        let text = |field: &str| found[field].as_str().unwrap().to_owned();
        (text("status"), text("message"))
    }

    /// Checks the queue with this cached version, and returns the changes that this made in Kubernetes and
    /// the broker.
    async fn reconcile(&self, cached: &Value) -> Vec<String> {
        let cached = serde_json::from_value(cached.clone()).unwrap();
        reconcile(Arc::new(cached), Arc::clone(&self.controller_context)).await.unwrap();
        let writes = |server: &SharedServer| std::mem::take(&mut server.lock().unwrap().writes);
        [writes(&self.kubernetes), writes(&self.broker)].concat()
    }
}

const EVENT: &str = "POST /apis/events.k8s.io/v1/namespaces/shop/events";

#[tokio::test]
async fn a_queue_is_created_once_even_if_the_cache_is_stale() {
    let fixture = Fixture::new(json!({ "clusterRef": { "name": "broker" } })).await;
    let cached = fixture.queue();
    let (object, status) = (format!("PATCH {QUEUE}"), format!("PATCH {QUEUE}/status"));
    assert_eq!(fixture.reconcile(&cached).await, [&*object, &*status, EVENT, &*format!("PUT {IN_BROKER}")]);
    assert_eq!(fixture.condition("Ready").0, "True");
    assert_eq!(fixture.reconcile(&cached).await, [""; 0]);
    assert_eq!(fixture.queue()["status"]["created"], true);
}

#[tokio::test]
async fn a_queue_that_does_not_fit_its_kind_is_reported_once() {
    let fixture = Fixture::new(json!({ "clusterRef": { "name": "broker" }, "durable": "perhaps" })).await;
    assert_eq!(fixture.reconcile(&fixture.queue()).await, [&*format!("PATCH {QUEUE}/status"), EVENT]);
    let (degraded, message) = fixture.condition("Degraded");
    assert!(
        degraded == "True" && message.contains("spec.durable") && message.contains("perhaps"),
        "{message}"
    );
    assert_eq!(fixture.reconcile(&fixture.queue()).await, [""; 0]);
}

#[tokio::test]
async fn a_deleted_queue_stays_while_it_has_messages_and_its_cluster_exists() {
    let fixture = Fixture::new(json!({ "clusterRef": { "name": "broker" } })).await;
    fixture.reconcile(&fixture.queue()).await;
    change(&fixture.broker, IN_BROKER, json!({ "messages": 2 }));
    let deleted = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } });
    change(&fixture.kubernetes, QUEUE, deleted);
    fixture.reconcile(&fixture.queue()).await;
    let (degraded, message) = fixture.condition("Degraded");
    assert!(degraded == "True" && message.contains("it has 2 messages"), "{message}");
    assert_eq!(fixture.queue()["metadata"]["finalizers"], json!([FINALIZER]));

    fixture.kubernetes.lock().unwrap().objects.remove(CLUSTER);
    assert_eq!(fixture.reconcile(&fixture.queue()).await, [format!("PATCH {QUEUE}")]);
    assert_eq!(fixture.queue()["metadata"]["finalizers"], json!([]));
    assert!(fixture.broker.lock().unwrap().objects.contains_key(IN_BROKER));
}

#[tokio::test]
async fn a_queue_deleted_by_hand_is_created_again_with_an_event() {
    let fixture = Fixture::new(json!({ "clusterRef": { "name": "broker" } })).await;
    fixture.reconcile(&fixture.queue()).await;
    fixture.broker.lock().unwrap().objects.clear();
    assert_eq!(fixture.reconcile(&fixture.queue()).await, [EVENT, &*format!("PUT {IN_BROKER}")]);
}

#[tokio::test]
async fn created_objects_are_recorded_even_if_the_broker_stops_midway() {
    let bindings = json!([{ "source": "stocks" }]);
    let fixture = Fixture::new(json!({ "clusterRef": { "name": "broker" }, "bindings": bindings })).await;
    let refused = Health::from(&Error::Refused("no room for another queue".into()));
    let conditions = status::conditions(&[], &refused, 1, Timestamp::now());
    change(&fixture.kubernetes, QUEUE, json!({ "status": { "conditions": conditions } }));
    fixture.reconcile(&fixture.queue()).await;
    assert_eq!(fixture.queue()["status"]["created"], true);
    assert_eq!(fixture.condition("Ready").0, "False");
}

#[tokio::test]
async fn a_queue_beyond_the_memory_budget_changes_nothing_in_the_broker() {
    let fixture = Fixture::new(json!({ "clusterRef": { "name": "broker" } })).await;
    let watched = |queue: &Value| as_watched(&fixture.controller_context.context.budget, queue);
    fixture.reconcile(&watched(&fixture.queue())).await;
    let spec = json!({ "arguments": { "a": "x".repeat(700_000) }, "updatePolicy": "Recreate", "deletionPolicy": "Delete" });
    change(&fixture.kubernetes, QUEUE, json!({ "spec": spec }));
    let mut neighbour = fixture.queue();
    neighbour["metadata"]["name"] = json!("neighbour");
    watched(&neighbour);

    assert_eq!(
        fixture.reconcile(&watched(&fixture.queue())).await,
        [&*format!("PATCH {QUEUE}/status"), EVENT]
    );
    assert!(fixture.condition("Degraded").1.contains("more than 1 MiB of the operator's memory"));
    assert_eq!(fixture.queue()["status"]["created"], true);
    assert_eq!(fixture.reconcile(&watched(&fixture.queue())).await, [""; 0]);

    change(
        &fixture.kubernetes,
        QUEUE,
        json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } }),
    );
    assert_eq!(fixture.reconcile(&watched(&fixture.queue())).await, [format!("PATCH {QUEUE}")]);
    assert!(fixture.broker.lock().unwrap().objects.contains_key(IN_BROKER));
}

#[tokio::test]
async fn a_refused_queue_is_applied_in_full_when_the_budget_has_room() {
    let spec = json!({ "clusterRef": { "name": "broker" }, "arguments": { "a": "x".repeat(700_000) } });
    let fixture = Fixture::new(spec).await;
    let watched = |queue: &Value| as_watched(&fixture.controller_context.context.budget, queue);
    let mut neighbour = fixture.queue();
    neighbour["metadata"]["name"] = json!("neighbour");
    watched(&neighbour);
    fixture.reconcile(&watched(&fixture.queue())).await;
    let cached = watched(&fixture.queue());
    assert!(fixture.broker.lock().unwrap().objects.is_empty());

    neighbour["spec"]["arguments"] = json!({});
    watched(&neighbour);
    fixture.reconcile(&cached).await;
    assert_eq!(fixture.condition("Ready").0, "True");
    assert!(
        fixture.broker.lock().unwrap().objects[IN_BROKER]["arguments"]
            == fixture.queue()["spec"]["arguments"]
    );
}
