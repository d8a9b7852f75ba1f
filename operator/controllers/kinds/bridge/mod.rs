//! Reconciles Bridges: applies the definition from `definition`, pauses or resumes the bridge, and reports its state.
//!
//! The operator is an administrator of the broker, and a broker without `bridges.allowed_hosts` lets administrators
//! connect anywhere. The operator therefore starts a bridge with a remote only while the broker has such a list.

mod definition;
#[cfg(test)]
mod tests;

use crate::broker_client::{BrokerClient, FoundBridge, ReadResult, path};
use crate::brokers::Broker;
use crate::context::Guarded;
use crate::controllers::declared::kind::{BrokerAccess, Declared};
use crate::controllers::objects::declared_object::{DeclaredObject, Update};
use crate::controllers::objects::preview::{self, Precondition};
use crate::controllers::tenants::confinement;
use crate::crd::{
    AdoptionPolicy, AppliedBridge, Bridge, BrokerCluster, ClusterRef, DataDeletionPolicy, DeclaredStatus,
    Tenant,
};
use crate::error::Error;
use definition::Definition;
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, ResourceExt};
use serde_json::Value;
use std::borrow::Cow;

/// The origin of the bridges that `/api/bridges` can replace and delete.
const API_ORIGIN: &str = "api";

/// Whether the BrokerCluster lets a bridge connect to its remotes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Remotes {
    /// The bridge has no remote, or the broker enforces the current `spec.bridges.allowedHosts`.
    Allowed,
    /// The broker has not loaded the current list yet.
    Pending,
    /// The list is empty.
    Forbidden,
}

impl Remotes {
    fn in_cluster(cluster: Option<&Guarded<BrokerCluster>>) -> Self {
        // The list of an unreadable BrokerCluster is unknown, which is no reason to pause a bridge.
        let Some(Ok(cluster)) = cluster.map(|cluster| &cluster.0) else { return Self::Pending };
        let loaded = cluster.status.as_ref().and_then(|status| status.configuration.as_ref());
        match cluster.spec.allowed_bridge_hosts() {
            [] => Self::Forbidden,
            hosts if loaded.is_some_and(|loaded| loaded.allowed_bridge_hosts == hosts) => Self::Allowed,
            _ => Self::Pending,
        }
    }
}

/// The bridges that take a value from a Secret.
pub fn of_secret(
    bridges: &Store<Guarded<Bridge>>,
    secret: &PartialObjectMeta<Secret>,
) -> Vec<ObjectRef<Guarded<Bridge>>> {
    let name = secret.name_any();
    let uses = |bridge: &Bridge| {
        bridge.metadata.namespace == secret.metadata.namespace
            && definition::secret_references(&bridge.spec).iter().any(|reference| reference.secret == name)
    };
    let all = bridges.state();
    all.iter().filter(|it| it.0.as_ref().is_ok_and(uses)).map(|it| ObjectRef::from_obj(&**it)).collect()
}

impl Declared for Bridge {
    const HAS_OWN_RIGHTS: bool = true;

    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        (&self.spec.vhost, self.spec.name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default())
    }

    fn confine(&self, tenant: &Tenant) -> Result<Cow<'_, Self>, Error> {
        confinement::check_vhost(tenant, "spec.vhost", &self.spec.vhost)?;
        let mut bridge = self.clone();
        bridge.spec.is_of_tenant = true;
        Ok(Cow::Owned(bridge))
    }

    fn check_references(&self, tenant: &Tenant) -> Result<(), Error> {
        confinement::check_bridge(tenant, &definition::without_secrets(&self.spec))
    }

    fn is_private(&self) -> bool {
        self.spec.is_of_tenant
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy
    }

    fn ready_message(&self, status: &DeclaredStatus) -> String {
        format!("the bridge is {}", status.bridge.as_ref().map_or("ready", |bridge| &bridge.state))
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let BrokerAccess { context, broker, .. } = access;
        let Some(applied) = self.status.as_ref().and_then(|status| status.bridge.as_ref()) else {
            return Ok(false);
        };
        let (namespace, cluster) = self.cluster();
        let cluster = context.clusters.get(&ObjectRef::new(cluster).within(namespace));
        let has_changed = |(name, version): (&String, &String)| {
            context.secret_version(self.own_namespace(), name).as_ref() != Some(version)
        };
        if (has_remote(self) && Remotes::in_cluster(cluster.as_deref()) == Remotes::Forbidden)
            || applied.secret_versions.iter().any(has_changed)
        {
            return Ok(false);
        }
        let is_this = |found: &FoundBridge| (&*found.vhost, &*found.name) == self.name_in_broker();
        let found = broker.lists.bridges.find(&broker.client, &api_path(self), is_this).await?;
        Ok(found.is_some_and(|found| {
            found.state == applied.state && found.paused == self.spec.paused && has_definition(self, &found)
        }))
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        let client = &access.broker.client;
        self.mark().merge(client, &mut status.created).await?;
        let found = read(client, self).await?;
        record_state(found.as_ref(), status);
        if let Some(found) = &found {
            refuse_foreign(self, found, status)?;
        }
        let remotes = read_remotes(access, self).await?;
        // Pausing comes first, so that neither a missing Secret nor an invalid spec can prevent it.
        let must_pause = match remotes {
            Remotes::Forbidden => status.created || status.bridge.is_some(),
            Remotes::Allowed | Remotes::Pending => self.spec.paused,
        };
        let pauses = must_pause && found.as_ref().is_some_and(|found| !found.paused);
        if pauses {
            if remotes != Remotes::Forbidden {
                protect_source(client, self, found.as_ref()).await?;
            }
            client.trigger(&format!("{}/pause", api_path(self))).await?;
        }
        if remotes == Remotes::Forbidden {
            return Err(Error::NotAllowed(format!(
                "the bridge has a remote, but spec.bridges.allowedHosts of BrokerCluster '{}' is empty: add the \
                 remote's HOST:PORT to that list",
                self.spec.cluster_ref.name
            )));
        }
        let definition = definition::read(&access.context.client, self).await?;
        let changed = write(client, self, definition, found.as_ref(), remotes, status).await?;
        let found = read(client, self).await?;
        record_state(found.as_ref(), status);
        check_state(self, found.as_ref())?;
        Ok(changed || pauses)
    }

    async fn remove(&self, broker: &Broker, _: &mut DeclaredStatus, if_empty: bool) -> Result<(), Error> {
        // The broker refuses to delete a bridge of another origin, which would block the finalizer for ever.
        match read(&broker.client, self).await? {
            Some(found) if found.origin == API_ORIGIN => {
                preview::delete(&broker.client, &api_path(self), if_empty.then_some(Precondition::None)).await
            }
            _ => Ok(()),
        }
    }
}

fn api_path(bridge: &Bridge) -> String {
    let (vhost, name) = bridge.name_in_broker();
    path(&["api", "bridges", vhost, name])
}

fn describe(bridge: &Bridge) -> String {
    let (vhost, name) = bridge.name_in_broker();
    format!("bridge '{name}' in virtual host '{vhost}'")
}

fn has_definition(bridge: &Bridge, found: &FoundBridge) -> bool {
    found.definition.parse::<Value>().is_some_and(|there| definition::matches(&bridge.spec, &there))
}

fn has_remote(bridge: &Bridge) -> bool {
    bridge.spec.remotes().next().is_some()
}

async fn read(client: &BrokerClient, bridge: &Bridge) -> Result<Option<FoundBridge>, Error> {
    match client.get(&api_path(bridge)).await? {
        ReadResult::Found(found) => Ok(Some(found)),
        ReadResult::Missing => Ok(None),
        ReadResult::TooLarge => {
            Err(Error::Refused(format!("cannot read {}: the response is too large", describe(bridge))))
        }
    }
}

/// Asks the API server, because the cache may still have a list that was just emptied.
async fn read_remotes(access: &BrokerAccess<'_>, bridge: &Bridge) -> Result<Remotes, Error> {
    if !has_remote(bridge) {
        return Ok(Remotes::Allowed);
    }
    let (namespace, cluster) = bridge.cluster();
    let clusters: Api<Guarded<BrokerCluster>> = Api::namespaced(access.context.client.clone(), namespace);
    Ok(Remotes::in_cluster(clusters.get_opt(cluster).await?.as_ref()))
}

/// Refuses an existing bridge that this resource may not change.
fn refuse_foreign(bridge: &Bridge, found: &FoundBridge, status: &DeclaredStatus) -> Result<(), Error> {
    let cause = if found.origin != API_ORIGIN {
        format!("a bridge with the origin '{}' cannot be adopted", found.origin)
    } else if !status.created && bridge.spec.adoption_policy == AdoptionPolicy::Fail {
        "spec.adoptionPolicy is Fail".into()
    } else {
        return Ok(());
    };
    Err(Error::AlreadyExists(format!("{} already exists in the broker, and {cause}", describe(bridge))))
}

/// Refuses to interrupt a bridge whose source would be deleted with messages, because the bridge is the last consumer of
/// an auto-delete queue. For a local source queue, the preview of the bridge's deletion counts only those messages.
async fn protect_source(
    client: &BrokerClient,
    bridge: &Bridge,
    found: Option<&FoundBridge>,
) -> Result<(), Error> {
    let from = found.and_then(|it| it.definition.parse::<Value>()).map(|mut it| it["from"].take());
    let has_local_queue = from.is_some_and(|it| it["queue"].is_string() && it["remote"].is_null());
    if !has_local_queue || bridge.spec.deletion_policy == DataDeletionPolicy::Delete {
        return Ok(());
    }
    let Some(harm) = preview::harm_of_deletion(client, &api_path(bridge)).await? else { return Ok(()) };
    Err(Error::WouldRemoveMessages(format!(
        "the bridge is the last consumer of an auto-delete queue, so a pause or a change {harm}; add another consumer, \
         or set spec.deletionPolicy to Delete"
    )))
}

/// Creates, replaces or resumes the bridge as needed. Returns whether it had to, although the Secrets are unchanged.
async fn write(
    client: &BrokerClient,
    bridge: &Bridge,
    Definition { body, secret_versions }: Definition,
    found: Option<&FoundBridge>,
    remotes: Remotes,
    status: &mut DeclaredStatus,
) -> Result<bool, Error> {
    let differs = found.is_none_or(|found| !has_definition(bridge, found));
    let has_new_secrets = status.bridge.as_ref().is_none_or(|it| it.secret_versions != secret_versions);
    let resumes = !bridge.spec.paused && found.is_some_and(|found| found.paused);
    if remotes != Remotes::Allowed {
        if !(differs || has_new_secrets || resumes) {
            return Ok(false);
        }
        let cluster = &bridge.spec.cluster_ref.name;
        let message = format!("waiting for BrokerCluster '{cluster}' to load spec.bridges.allowedHosts");
        return Err(Error::BridgePending(message));
    }
    if differs || (has_new_secrets && status.bridge.is_some()) {
        protect_source(client, bridge, found).await?;
    }
    match found {
        None => create(client, bridge, body, status).await?,
        // A broker that was restored from a backup may have an old password, which its masked definition does not
        // show. The broker ignores an identical definition.
        Some(found) if differs || has_new_secrets || found.state == "retrying" => {
            client.put(&api_path(bridge), &body).await?;
        }
        Some(_) => {}
    }
    status.bridge.get_or_insert_with(AppliedBridge::default).secret_versions = secret_versions;
    if resumes {
        client.trigger(&format!("{}/resume", api_path(bridge))).await?;
    }
    Ok(differs || resumes)
}

async fn create(
    client: &BrokerClient,
    bridge: &Bridge,
    body: Value,
    status: &mut DeclaredStatus,
) -> Result<(), Error> {
    let query = if bridge.spec.paused { "?paused=true" } else { "" };
    let object = DeclaredObject {
        what: describe(bridge),
        path: format!("{}{query}", api_path(bridge)),
        body,
        mark: bridge.mark(),
        adoption: bridge.spec.adoption_policy,
        update: Update::InPlace,
    };
    object.make(client, status).await
}

fn record_state(found: Option<&FoundBridge>, status: &mut DeclaredStatus) {
    match (found, &mut status.bridge) {
        (Some(found), Some(applied)) => applied.state.clone_from(&found.state),
        (Some(_), None) => {}
        (None, applied) => *applied = None,
    }
}

/// Returns an error with the state and the broker's last error, unless the bridge is ready.
fn check_state(bridge: &Bridge, found: Option<&FoundBridge>) -> Result<(), Error> {
    let state = found.map_or("starting", |found| &found.state);
    let message = match found.and_then(|found| found.error.as_ref()) {
        Some(error) => format!("the bridge is {state}: {error}"),
        None => format!("the bridge is {state}"),
    };
    match (state, bridge.spec.paused) {
        ("finished", _) | ("running" | "idle", false) | ("paused", true) => Ok(()),
        ("blocked", false) => Err(Error::BridgeFailing { reason: "Blocked", message }),
        ("retrying", false) => Err(Error::BridgeFailing { reason: "Retrying", message }),
        _ => Err(Error::BridgePending(message)),
    }
}
