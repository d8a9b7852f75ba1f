//! A fake API server for tests. It stores objects by path and records writes. It assumes a single writer,
//! applies no defaults and validates nothing.

use crate::broker_client::BrokerClient;
use crate::brokers::{Broker, Brokers};
use crate::context::Context;
use crate::kubernetes::budget::Budget;
use crate::metrics::Metrics;
use crate::options::Options;
use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kube::Client;
use kube::runtime::reflector;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// The server's objects by path, and the changes so far.
#[derive(Default)]
pub struct Server {
    pub objects: BTreeMap<String, Value>,
    pub writes: Vec<String>,
}

/// A server that tests can look into.
pub type SharedServer = Arc<Mutex<Server>>;

/// Lists that may be empty.
const LISTS: [&str; 5] = ["/events", "/jobs", "/secrets", "/pods", "/persistentvolumeclaims"];

/// Creates a client of this server.
pub fn client(server: &SharedServer) -> Client {
    Client::new(Router::new().fallback(answer).with_state(Arc::clone(server)), "fairlead")
}

/// Creates a context for controllers: this server, and the cluster `broker` in `shop`. `router` answers for
/// its broker until the task is aborted.
pub async fn context(server: &SharedServer, router: Router) -> (Context, JoinHandle<()>) {
    let client = client(server);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = tokio::spawn(async { axum::serve(listener, router).await.unwrap() });
    let brokers = Brokers::new(client.clone());
    brokers.add("shop", "broker", Broker::new(BrokerClient::new(address, "a", "b").unwrap())).await;
    let context = Context {
        watches: client.clone(),
        client,
        budget: Arc::new(Budget::new(1)),
        brokers,
        clusters: reflector::store().0,
        secrets: reflector::store().0,
        metrics: Metrics::new().unwrap(),
        options: Options::default(),
    };
    (context, serving)
}

/// Changes an object of a server.
pub fn change(server: &SharedServer, path: &str, patch: Value) {
    merge(server.lock().unwrap().objects.get_mut(path).unwrap(), patch);
}

/// The answer of Kubernetes and of brokers for something that does not exist.
pub fn nothing() -> (StatusCode, String) {
    let status = json!({ "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404 });
    (StatusCode::NOT_FOUND, status.to_string())
}

const OVERVIEW: &str = r#"{"product_version": "1.0.0"}"#;

/// A broker that only reports its version.
pub fn supported_broker() -> Router {
    Router::new().route("/api/overview", axum::routing::get(OVERVIEW))
}

/// A broker's response to a dry run, with the messages that would be lost, dead-lettered and expired.
pub fn preview(token: Option<&str>, [lost, dead_lettered, expired]: [u64; 3]) -> String {
    let preview = json!({
        "confirm": token, "would_lose": lost, "would_dead_letter": dead_lettered, "would_expire": expired,
        "destructive": false, "lose_dead_lettering": 0, "queues": [], "bridges": [],
    });
    json!({ "preview": preview }).to_string()
}

/// Responds as a broker if the request is for its version, for one ownership mark or for a dry run, which removes no
/// messages. None of them is recorded as a write.
pub fn mark_or_preview(server: &mut Server, method: &Method, uri: &Uri, body: &str) -> Option<String> {
    if uri.query().is_some_and(|query| query.contains("dry_run=true")) {
        return Some(preview(Some("t"), [0; 3]));
    } else if uri.path() == "/api/overview" {
        return Some(OVERVIEW.to_owned());
    }
    let path = uri.path().starts_with("/api/owners/").then(|| uri.to_string())?;
    match *method {
        Method::PUT => drop(server.objects.insert(path.clone(), serde_json::from_str(body).unwrap())),
        Method::DELETE => drop(server.objects.remove(&path)),
        _ => {}
    }
    Some(server.objects.get(&path).unwrap_or(&json!({ "owner": null })).to_string())
}

/// Applies a merge patch to a value.
pub fn merge(there: &mut Value, patch: Value) {
    match (there, patch) {
        (Value::Object(there), Value::Object(patch)) => {
            for (key, value) in patch {
                match value {
                    Value::Null => drop(there.remove(&key)),
                    value => merge(there.entry(key).or_insert(Value::Null), value),
                }
            }
        }
        (there, patch) => *there = patch,
    }
}

async fn answer(
    State(server): State<SharedServer>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let mut server = server.lock().unwrap();
    let (path, is_status) = match uri.path().strip_suffix("/status") {
        Some(path) => (path.to_owned(), true),
        None => (uri.path().to_owned(), false),
    };
    if method == Method::GET {
        return match server.objects.get(&path) {
            Some(there) => (StatusCode::OK, there.to_string()),
            None if LISTS.iter().any(|list| path.ends_with(list)) => {
                (StatusCode::OK, list(&server.objects, &path, uri.query().unwrap_or_default()))
            }
            None => nothing(),
        };
    }
    server.writes.push(format!("{method} {}", uri.path()));
    let mut patch: Value = serde_json::from_str(&body).unwrap();
    encode_secret(&mut patch);
    let path = match method {
        Method::POST => format!("{path}/{}", patch["metadata"]["name"].as_str().unwrap()),
        _ => path,
    };
    let is_applied = headers.get(CONTENT_TYPE).is_some_and(|type_| type_ == "application/apply-patch+yaml");
    let there = server.objects.entry(path).or_insert(Value::Null);
    if is_applied && !is_status {
        // Fields that the only writer does not name any more are removed.
        patch["status"] = there["status"].take();
        *there = patch;
    } else {
        merge(there, patch);
    }
    (StatusCode::OK, there.to_string())
}

/// The objects of a list, or the one that the query names.
fn list(objects: &BTreeMap<String, Value>, path: &str, query: &str) -> String {
    let is_asked = |name: &str| {
        !query.contains("fieldSelector") || query.split('&').any(|it| it.ends_with(&format!("name%3D{name}")))
    };
    let items = objects.iter().filter(|(place, _)| {
        place.strip_prefix(path).and_then(|name| name.strip_prefix('/')).is_some_and(is_asked)
    });
    json!({ "metadata": {}, "items": items.map(|(_, object)| object).collect::<Vec<_>>() }).to_string()
}

/// Encodes the texts of a Secret in base64, as the API server does.
fn encode_secret(object: &mut Value) {
    if let Some(Value::Object(texts)) = object.get_mut("stringData").map(Value::take) {
        for (key, text) in texts {
            object["data"][key] = json!(BASE64_STANDARD.encode(text.as_str().unwrap()));
        }
    }
}
