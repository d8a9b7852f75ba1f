//! Tests the leader election against a fake API server, with a paused clock.

use super::*;
use axum::Router;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use futures::future::{join, pending};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// An API server with a lease for each namespace.
type Server = Arc<Mutex<BTreeMap<String, Option<Lease>>>>;

/// A candidate, and whether its connection is cut.
fn candidate(server: &Server, identity: &str) -> (Candidate, Arc<AtomicBool>) {
    installed(server, identity, "fairlead", "")
}

fn installed(server: &Server, identity: &str, namespace: &str, scope: &str) -> (Candidate, Arc<AtomicBool>) {
    let cut = Arc::new(AtomicBool::new(false));
    let state = (Arc::clone(server), Arc::clone(&cut));
    let client = Client::new(Router::new().fallback(answer).with_state(state), namespace);
    (Candidate::new(client, identity.into(), scope.parse().unwrap()), cut)
}

async fn answer(
    State((server, cut)): State<(Server, Arc<AtomicBool>)>,
    method: Method,
    uri: Uri,
    body: String,
) -> (StatusCode, String) {
    if cut.load(Ordering::Relaxed) {
        pending().await
    }
    if uri.path().ends_with("/clusterrolebindings") {
        let binding = |namespace: &str, annotations: Value| {
            json!({
                "metadata": { "annotations": annotations },
                "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "operator" },
                "subjects": [{ "kind": "ServiceAccount", "name": "operator", "namespace": namespace }],
            })
        };
        // Without the annotation, the first one stands for all namespaces.
        let items = [binding("one", json!({})), binding("three", json!({ SCOPE: "c" }))];
        return (StatusCode::OK, json!({ "metadata": {}, "items": items }).to_string());
    }
    let mut leases = server.lock().unwrap();
    let Some(namespace) = uri.path().split('/').nth(5) else {
        let items: Vec<_> = leases.values().flatten().collect();
        return (StatusCode::OK, json!({ "metadata": {}, "items": items }).to_string());
    };
    let there = leases.entry(namespace.into()).or_default();
    let version = there.as_ref().and_then(|lease| lease.metadata.resource_version.clone());
    if method != Method::GET {
        let mut lease: Lease = serde_json::from_str(&body).unwrap();
        if lease.metadata.resource_version != version {
            let conflict =
                json!({ "kind": "Status", "status": "Failure", "reason": "Conflict", "code": 409 });
            return (StatusCode::CONFLICT, conflict.to_string());
        }
        let next = version.map_or(1, |version| version.parse::<u64>().unwrap() + 1);
        lease.metadata.resource_version = Some(next.to_string());
        lease.metadata.namespace = Some(namespace.into());
        *there = Some(lease);
    }
    match &*there {
        Some(lease) => (StatusCode::OK, serde_json::to_string(lease).unwrap()),
        None => {
            let nothing: Value =
                json!({ "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404 });
            (StatusCode::NOT_FOUND, nothing.to_string())
        }
    }
}

/// The time when a future is ready.
async fn at<T>(what: impl Future<Output = T>) -> Instant {
    what.await;
    Instant::now()
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_api_server_stops_before_another_leads() {
    let server = Server::default();
    let ((one, cut), (other, _)) = (candidate(&server, "one"), candidate(&server, "other"));
    let won_at = one.wait_until_leading().await;
    let is_cut_at = Instant::now();
    cut.store(true, Ordering::Relaxed);
    let (stops, leads) = join(at(one.keep_renewing(won_at)), at(other.wait_until_leading())).await;
    assert!(stops < leads, "{:?} before", stops - leads);
    assert!(leads - is_cut_at < Duration::from_secs(20), "{:?}", leads - is_cut_at);
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_the_lease_after_two_requests_have_timed_out() {
    let (leader, cut) = candidate(&Server::default(), "leader");
    let won_at = leader.wait_until_leading().await;
    cut.store(true, Ordering::Relaxed);
    let recover = async {
        tokio::time::sleep(Duration::from_millis(7500)).await;
        cut.store(false, Ordering::Relaxed);
    };
    let minute = tokio::time::timeout(Duration::from_secs(60), join(leader.keep_renewing(won_at), recover));
    assert!(minute.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn one_of_two_candidates_holds_the_lease_until_it_releases_it() {
    let server = Server::default();
    let ((one, _), (other, _)) = (candidate(&server, "one"), candidate(&server, "other"));
    let won_at = one.wait_until_leading().await;
    let minute = tokio::time::timeout(
        Duration::from_secs(60),
        join(one.keep_renewing(won_at), other.wait_until_leading()),
    );
    assert!(minute.await.is_err());
    one.release().await.unwrap();
    let given_back_at = Instant::now();
    assert!(at(other.wait_until_leading()).await - given_back_at <= RETRY_PERIOD);
}

#[tokio::test(start_paused = true)]
async fn a_release_begins_when_the_leader_has_stopped() {
    let server = Server::default();
    let ((leader, _), (release, _)) = (candidate(&server, "leader"), candidate(&server, "release"));
    let won_at = leader.wait_until_leading().await;
    let (stops, begins) = join(at(leader.keep_renewing(won_at)), at(release.take_by_force(None))).await;
    assert!(stops < begins);
}

#[tokio::test(start_paused = true)]
async fn a_second_installation_leads_only_in_other_namespaces_or_after_the_first_has_stopped() {
    let server = Server::default();
    let (first, cut) = installed(&server, "first", "one", "a,b");
    let (second, _) = installed(&server, "second", "two", "b");
    let (separate, _) = installed(&server, "separate", "three", "c");
    let won_at = first.wait_until_leading().await;
    assert_eq!(at(separate.wait_until_leading()).await, won_at);
    let cut_later = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        cut.store(true, Ordering::Relaxed);
    };
    let (stops, leads, ()) =
        futures::join!(at(first.keep_renewing(won_at)), at(second.wait_until_leading()), cut_later);
    assert!(won_at + Duration::from_secs(60) < stops && stops < leads);
}

#[tokio::test(start_paused = true)]
async fn a_lease_counts_only_in_a_namespace_whose_operator_may_manage_the_same_resources() {
    let server = Server::default();
    for namespace in ["shop", "three"] {
        let forged = json!({
            "metadata": { "name": NAME, "namespace": namespace, "resourceVersion": "1" },
            "spec": {
                "holderIdentity": "x", "leaseDurationSeconds": 2_000_000_000,
                "renewTime": "2099-01-01T00:00:00.000000Z",
            },
        });
        server.lock().unwrap().insert(namespace.into(), Some(serde_json::from_value(forged).unwrap()));
    }
    let (operator, _) = installed(&server, "operator", "one", "a");
    let begun = Instant::now();
    assert_eq!(at(operator.wait_until_leading()).await, begun);
}

fn lease(identity: Option<&str>, seconds: i32) -> Lease {
    let spec = LeaseSpec {
        holder_identity: identity.map(Into::into),
        lease_duration_seconds: Some(seconds),
        ..LeaseSpec::default()
    };
    Lease { spec: Some(spec), ..Lease::default() }
}

#[test]
fn a_lease_is_free_when_it_is_released_or_not_renewed() {
    let after = |identity, seconds| holder(&lease(identity, 12), "a", Duration::from_secs(seconds));
    assert_eq!(after(None, 0), Holder::Nobody);
    assert_eq!(after(Some(""), 0), Holder::Nobody);
    assert_eq!(after(Some("a"), 99), Holder::Us);
    assert_eq!(after(Some("b"), 12), Holder::Other("b".into()));
    assert_eq!(after(Some("b"), 13), Holder::Nobody);
    assert_eq!(holder(&lease(Some("b"), i32::MAX), "a", Duration::from_secs(61)), Holder::Nobody);
}

#[test]
fn a_leader_gives_up_before_another_may_lead() {
    assert!(RENEW_DEADLINE + RETRY_PERIOD <= LEASE_DURATION);
}
