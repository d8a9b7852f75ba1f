//! Leader election with one Lease in the operator's namespace.
//!
//! Each process uses only its own clock: a lease has expired when the process has seen no change to it for
//! the lease's duration. Clock skew between nodes therefore does not matter, and a leader that cannot renew
//! the lease knows when it must stop.
//!
//! Installations in different namespaces have different Leases. `rivals` keeps them from leading at the same time.

mod rivals;

use crate::error::Error;
use crate::scope::Scope;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, OwnerReference};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, ObjectMeta, PostParams};
use kube::{Client, ResourceExt};
use rivals::Rivals;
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

/// The annotation of a Lease or a ClusterRoleBinding with the namespaces that its operator manages.
const SCOPE: &str = "fairlead.dev/namespaces";
/// The holder of the lease during and after `fairlead-operator release`.
pub const RELEASE_IDENTITY: &str = "release";

/// A replica that wants to lead.
pub struct Candidate {
    client: Client,
    leases: Api<Lease>,
    identity: String,
    scope: Scope,
}

/// The holder of the lease.
#[derive(Debug, PartialEq, Eq)]
enum Holder {
    Nobody,
    Us,
    Other(String),
}

/// The version of a lease that was seen last, and when it was first seen.
struct ObservedLease {
    version: Option<String>,
    at: Instant,
}

impl ObservedLease {
    fn new() -> Self {
        Self { version: None, at: Instant::now() }
    }

    /// Records the current version, and returns how long it has been the same.
    fn unchanged_for(&mut self, lease: &Lease) -> Duration {
        if self.version != lease.metadata.resource_version {
            *self = Self { version: lease.metadata.resource_version.clone(), at: Instant::now() };
        }
        self.at.elapsed()
    }
}

impl Candidate {
    /// Creates a candidate in the namespace that this process runs in.
    pub fn new(client: Client, identity: String, scope: Scope) -> Self {
        Self { leases: Api::default_namespaced(client.clone()), client, identity, scope }
    }

    /// Waits until this replica leads, also while the API server does not answer. Returns the earliest time
    /// at which it may have begun to lead.
    pub async fn wait_until_leading(&self) -> Instant {
        let mut observed = ObservedLease::new();
        let mut rivals = Rivals::new(self.client.clone(), self.scope.clone());
        info!(identity = self.identity, "waiting for the leader lease");
        loop {
            let begun = Instant::now();
            match tokio::time::timeout(REQUEST_TIMEOUT, self.try_lead(&mut observed, &mut rivals)).await {
                Ok(Ok(true)) => return begun,
                Ok(Ok(false)) => {}
                Ok(Err(error)) => warn!(%error, "cannot acquire the leader lease"),
                Err(_) => warn!("cannot acquire the leader lease: the API request timed out"),
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    /// Each candidate writes its own Lease before it reads the others for the last time. Of two that try at the same
    /// time, at least one therefore sees the other and gives up.
    async fn try_lead(&self, observed: &mut ObservedLease, rivals: &mut Rivals) -> Result<bool, kube::Error> {
        if rivals.lead().await? || !self.try_acquire(observed).await? {
            return Ok(false);
        }
        if rivals.lead().await? {
            self.release().await?;
            return Ok(false);
        }
        Ok(true)
    }

    async fn try_acquire(&self, observed: &mut ObservedLease) -> Result<bool, kube::Error> {
        let Some(lease) = self.leases.get_opt(NAME).await? else {
            return self.acquired(
                self.leases.create(&PostParams::default(), &self.renewed(None, LEASE_DURATION)).await,
            );
        };
        match holder(&lease, &self.identity, observed.unchanged_for(&lease)) {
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
        let (mut renewed_at, mut begun) = (won_at, won_at);
        loop {
            // A slow attempt has used up the pause, and the next one needs the remaining time.
            tokio::time::sleep_until(begun + RETRY_PERIOD).await;
            begun = Instant::now();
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

    /// Takes the lease from its holder, and waits until that one has noticed. Then nobody leads for a minute, or
    /// until Kubernetes deletes the Lease together with `owner`.
    pub async fn take_by_force(&self, owner: Option<OwnerReference>) -> Result<(), kube::Error> {
        loop {
            let lease = self.leases.get_opt(NAME).await?;
            let led = lease.as_ref().is_some_and(|lease| holder(lease, "", Duration::ZERO) != Holder::Nobody);
            let mut ours = self.renewed(lease, RELEASE_DURATION);
            ours.metadata.owner_references = owner.clone().map(|owner| vec![owner]);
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
        let mut before = before.unwrap_or_else(|| Lease {
            metadata: ObjectMeta { name: Some(NAME.into()), ..ObjectMeta::default() },
            spec: None,
        });
        before.annotations_mut().insert(SCOPE.into(), self.scope.to_string());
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
    // No operator writes a longer duration.
    if unchanged_for > seconds.map_or(LEASE_DURATION, Duration::from_secs).min(RELEASE_DURATION) {
        return Holder::Nobody;
    }
    Holder::Other(identity.to_owned())
}

#[cfg(test)]
mod tests;
