//! Leader election with one Lease in the operator's namespace.
//!
//! Each process uses only its own clock: a lease has expired when the process has seen no change to it for
//! the lease's duration. Clock skew between nodes therefore does not matter, and a leader that cannot renew
//! the lease knows when it must stop.

use crate::error::Error;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::{Api, ObjectMeta, PostParams};
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

/// The name of the Lease.
const NAME: &str = "fairlead-operator";
/// How long the lease is valid without being renewed.
const LEASE_DURATION: Duration = Duration::from_secs(12);
/// A leader that could not renew the lease for this long stops, before another one may lead.
const RENEW_DEADLINE: Duration = Duration::from_secs(9);
/// The timeout of a request about the lease. The next request uses another connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between two checks of the lease.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
/// How long nobody leads after `fairlead-operator release`.
const RELEASE_DURATION: Duration = Duration::from_secs(60);

/// A replica that wants to lead.
pub struct Candidate {
    leases: Api<Lease>,
    identity: String,
}

/// The holder of the lease.
#[derive(Debug, PartialEq, Eq)]
enum Holder {
    Nobody,
    Us,
    Other(String),
}

/// The version of the lease that was seen last, and when it was first seen.
struct ObservedLease {
    version: Option<String>,
    at: Instant,
}

impl Candidate {
    /// Creates a candidate in the namespace that this process runs in.
    pub fn new(client: Client, identity: String) -> Self {
        let namespace = client.default_namespace().to_owned();
        Self { leases: Api::namespaced(client, &namespace), identity }
    }

    /// Waits until this replica leads, also while the API server does not answer. Returns the earliest time
    /// at which it may have begun to lead.
    pub async fn wait_until_leading(&self) -> Instant {
        let mut observed = ObservedLease { version: None, at: Instant::now() };
        info!(identity = self.identity, "waiting for the leader lease");
        loop {
            let begun = Instant::now();
            match tokio::time::timeout(REQUEST_TIMEOUT, self.try_acquire(&mut observed)).await {
                Ok(Ok(true)) => return begun,
                Ok(Ok(false)) => {}
                Ok(Err(error)) => warn!(%error, "cannot acquire the leader lease"),
                Err(_) => warn!("cannot acquire the leader lease: the API request timed out"),
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    async fn try_acquire(&self, observed: &mut ObservedLease) -> Result<bool, kube::Error> {
        let Some(lease) = self.leases.get_opt(NAME).await? else {
            return self.acquired(
                self.leases.create(&PostParams::default(), &self.renewed(None, LEASE_DURATION)).await,
            );
        };
        if observed.version != lease.metadata.resource_version {
            *observed =
                ObservedLease { version: lease.metadata.resource_version.clone(), at: Instant::now() };
        }
        match holder(&lease, &self.identity, observed.at.elapsed()) {
            Holder::Other(_) => Ok(false),
            Holder::Nobody | Holder::Us => {
                self.acquired(self.replace(&self.renewed(Some(lease), LEASE_DURATION)).await)
            }
        }
    }

    /// Whether the lease was acquired. That another replica was quicker is no error.
    fn acquired(&self, outcome: Result<Lease, kube::Error>) -> Result<bool, kube::Error> {
        match outcome {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Renews the lease for as long as this replica has it, and returns why that ended.
    pub async fn keep_renewing(&self, won_at: Instant) -> Error {
        let mut renewed_at = won_at;
        loop {
            tokio::time::sleep(RETRY_PERIOD).await;
            let begun = Instant::now();
            let left = RENEW_DEADLINE.saturating_sub(renewed_at.elapsed());
            match tokio::time::timeout(left.min(REQUEST_TIMEOUT), self.renew()).await {
                Ok(Ok(Holder::Us)) => renewed_at = begun,
                Ok(Ok(Holder::Other(other))) => return Error::LeaseLost(format!("{other} now holds it")),
                Ok(Ok(Holder::Nobody)) => return Error::LeaseLost("it was released or has expired".into()),
                Ok(Err(error)) => warn!(%error, "cannot renew the leader lease"),
                Err(_) => warn!("cannot renew the leader lease: the API request timed out"),
            }
            if renewed_at.elapsed() >= RENEW_DEADLINE {
                return Error::LeaseLost("it could not be renewed in time".into());
            }
        }
    }

    async fn renew(&self) -> Result<Holder, kube::Error> {
        let lease = self.leases.get(NAME).await?;
        match holder(&lease, &self.identity, Duration::ZERO) {
            Holder::Us => self.replace(&self.renewed(Some(lease), LEASE_DURATION)).await.map(|_| Holder::Us),
            other => Ok(other),
        }
    }

    /// Releases the lease, so that another replica can lead at once.
    pub async fn release(&self) -> Result<(), kube::Error> {
        let mut lease = self.leases.get(NAME).await?;
        if holder(&lease, &self.identity, Duration::ZERO) != Holder::Us {
            return Ok(());
        }
        if let Some(spec) = &mut lease.spec {
            spec.holder_identity = None;
        }
        self.replace(&lease).await.map(drop)
    }

    /// Takes the lease from its holder, and waits until that one has noticed. Then nobody leads for a minute.
    pub async fn take_by_force(&self) -> Result<(), kube::Error> {
        loop {
            let lease = self.leases.get_opt(NAME).await?;
            let led = lease.as_ref().is_some_and(|lease| holder(lease, "", Duration::ZERO) != Holder::Nobody);
            let ours = self.renewed(lease, RELEASE_DURATION);
            let outcome = match &ours.metadata.resource_version {
                Some(_) => self.replace(&ours).await,
                None => self.leases.create(&PostParams::default(), &ours).await,
            };
            if self.acquired(outcome)? {
                if led {
                    tokio::time::sleep(RETRY_PERIOD * 2).await;
                }
                return Ok(());
            }
        }
    }

    async fn replace(&self, lease: &Lease) -> Result<Lease, kube::Error> {
        self.leases.replace(NAME, &PostParams::default(), lease).await
    }

    /// The renewed lease. It contains the old version, so that two replicas cannot both get it.
    fn renewed(&self, before: Option<Lease>, holds: Duration) -> Lease {
        let now = Some(MicroTime(Timestamp::now()));
        let before = before.unwrap_or_else(|| Lease {
            metadata: ObjectMeta { name: Some(NAME.into()), ..ObjectMeta::default() },
            spec: None,
        });
        let spec = before.spec.unwrap_or_default();
        let ours = spec.holder_identity.as_ref() == Some(&self.identity);
        let changes = spec.lease_transitions.unwrap_or_default();
        Lease {
            metadata: before.metadata,
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: i32::try_from(holds.as_secs()).ok(),
                acquire_time: if ours { spec.acquire_time } else { now.clone() },
                renew_time: now,
                lease_transitions: Some(if ours { changes } else { changes.saturating_add(1) }),
                ..LeaseSpec::default()
            }),
        }
    }
}

/// The holder of a lease that has not changed for `unchanged_for`.
fn holder(lease: &Lease, us: &str, unchanged_for: Duration) -> Holder {
    let spec = lease.spec.as_ref();
    let Some(identity) =
        spec.and_then(|spec| spec.holder_identity.as_deref()).filter(|name| !name.is_empty())
    else {
        return Holder::Nobody;
    };
    if identity == us {
        return Holder::Us;
    }
    let seconds =
        spec.and_then(|spec| spec.lease_duration_seconds).and_then(|seconds| u64::try_from(seconds).ok());
    if unchanged_for > seconds.map_or(LEASE_DURATION, Duration::from_secs) {
        return Holder::Nobody;
    }
    Holder::Other(identity.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::extract::State;
    use axum::http::{Method, StatusCode};
    use futures::future::{join, pending};
    use serde_json::{Value, json};
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, Mutex};

    /// An API server with one lease.
    type Server = Arc<Mutex<Option<Lease>>>;

    /// A candidate, and whether its connection is cut.
    fn candidate(server: &Server, identity: &str) -> (Candidate, Arc<AtomicBool>) {
        let cut = Arc::new(AtomicBool::new(false));
        let state = (Arc::clone(server), Arc::clone(&cut));
        let client = Client::new(Router::new().fallback(answer).with_state(state), "fairlead");
        (Candidate::new(client, identity.into()), cut)
    }

    async fn answer(
        State((server, cut)): State<(Server, Arc<AtomicBool>)>,
        method: Method,
        body: String,
    ) -> (StatusCode, String) {
        if cut.load(Ordering::Relaxed) {
            pending().await
        }
        let mut there = server.lock().unwrap();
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
        let (stops, begins) = join(at(leader.keep_renewing(won_at)), at(release.take_by_force())).await;
        assert!(stops < begins);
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
    }

    #[test]
    fn a_leader_gives_up_before_another_may_lead() {
        assert!(RENEW_DEADLINE + RETRY_PERIOD <= LEASE_DURATION);
    }
}
