//! Expands the volumes of a BrokerCluster, and notices when a single broker has lost its volume or its data.

use super::findings::Findings;
use super::volume_growth::{self, sizes};
use super::{claims, restore};
use crate::broker_client::{BrokerClient, ReadResult};
use crate::context::Context;
use crate::controllers::common::apply::patch_named;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::config_map::sha256;
use crate::resources::{quantity, stateful_set};
use crate::status::Health;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

const CANNOT_GROW: &str = "VolumeCannotGrow";
const VOLUME_LOST: &str = "VolumeLost";

/// Compares the volume claims with the spec and with the previous status.
///
/// # Errors
/// When the API server does not answer.
pub async fn reconcile(
    context: &Context,
    cluster: &BrokerCluster,
    pods: &[Pod],
    is_cluster: bool,
    findings: &mut Findings,
) -> Result<(), Error> {
    let client = &context.client;
    let claims = claims::list(client, cluster).await?;
    let first = claims.get(&0).filter(|claim| !restore::is_unfinished(claim));
    // A single broker's volume has the only copy of its data until a cluster has adopted it.
    if (!is_cluster || findings.status.volume_id.is_some())
        && let Some(volume) = first.and_then(|claim| claim.spec.as_ref()?.volume_name.as_deref())
    {
        check_volume(cluster, volume, findings);
    }
    if is_cluster && findings.status.cluster_id.is_some() && !findings.has_reported(VOLUME_LOST) {
        // The members of a cluster recognize their volumes themselves.
        (findings.status.volume_id, findings.status.data_id) = (None, None);
    }
    // A cluster becomes a single broker only if its volumes are gone.
    if let Some(lost) = findings.status.cluster_id.clone().filter(|_| !is_cluster)
        && require_consent(cluster, &lost, "other data", findings)
    {
        findings.status.cluster_id = None;
    }
    let mut grown = None;
    if let Some(claim) = claims.values().next().filter(|_| cluster.spec.storage.auto_grow.is_some()) {
        match findings.tolerate(allows_expansion(client, class_of(claim)).await)? {
            Some(true) => grown = volume_growth::grown_size(context, cluster, pods, &claims, findings).await,
            Some(false) => findings.warn(format!(
                "spec.storage.autoGrow has no effect, because StorageClass '{}' does not allow expansion",
                class_of(claim)
            )),
            None => {}
        }
    }
    for claim in claims.values().filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
        let outcome = resize(client, cluster, claim, grown.as_deref(), findings).await;
        findings.tolerate(outcome)?;
    }
    Ok(())
}

fn check_volume(cluster: &BrokerCluster, volume: &str, findings: &mut Findings) {
    let id = &sha256(volume)[..16];
    if let Some(known) = findings.status.volume_id.clone().filter(|known| known != id) {
        if !require_consent(cluster, &known, "another volume", findings) {
            return;
        }
        // One entry accepts the loss of both the volume and its data.
        findings.status.data_id = None;
    }
    findings.status.volume_id = Some(id.into());
}

/// Notices that a single broker has other data on the same volume, as after the replacement of a local disk.
pub async fn check_data(cluster: &BrokerCluster, broker: &BrokerClient, findings: &mut Findings) {
    if findings.has_reported(VOLUME_LOST) {
        return;
    }
    let Ok(ReadResult::Found(source)) = broker.get::<Value>("/api/journal/exports").await else { return };
    // A restore changes only the rest of the id, so restoring a backup onto the volume ends the report.
    let Some(id) = source["data_id"].as_str().and_then(|id| id.get(..16)) else { return };
    let lost = findings.status.data_id.clone().filter(|known| known != id);
    if lost.is_none_or(|lost| require_consent(cluster, &lost, "other data", findings)) {
        findings.status.data_id = Some(id.into());
    }
}

/// Returns whether the spec accepts the loss of the volume or the data with this id, and reports the loss otherwise.
fn require_consent(cluster: &BrokerCluster, lost: &str, found: &str, findings: &mut Findings) -> bool {
    let pod = stateful_set::pod_name(&cluster.name_any(), 0);
    let entry = format!("{pod}/{lost}");
    let is_accepted = cluster.spec.accept_data_loss.contains(&entry);
    if !is_accepted {
        findings.report(Health::degraded(
            VOLUME_LOST,
            format!("pod '{pod}' has {found} than before, without the earlier messages: restore a backup, or add \"{entry}\" to spec.acceptDataLoss"),
        ));
    }
    is_accepted
}

fn class_of(claim: &PersistentVolumeClaim) -> &str {
    claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref()).unwrap_or_default()
}

/// Expands a claim to the `grown` size, or else to that of the spec.
async fn resize(
    client: &Client,
    cluster: &BrokerCluster,
    claim: &PersistentVolumeClaim,
    grown: Option<&str>,
    findings: &mut Findings,
) -> Result<(), Error> {
    let Some((requested, actual)) = sizes(claim) else { return Ok(()) };
    let (name, wanted) = (claim.name_any(), grown.unwrap_or(&cluster.spec.storage.size.0));
    let source = if grown.is_some() { "spec.storage.autoGrow asks for" } else { "spec.storage.size is" };
    let is_less = |one, other| quantity::value(one) < quantity::value(other);
    let state = format!("PersistentVolumeClaim '{name}' has {actual}, and {source} {wanted}");
    if !is_less(actual, wanted) {
        if is_less(wanted, requested) {
            findings.warn(format!("{state}: a volume cannot shrink"));
        }
        return Ok(());
    }
    if is_less(requested, wanted) {
        let class = class_of(claim);
        if !allows_expansion(client, class).await? {
            let message = format!(
                "{state}, but StorageClass '{class}' does not allow expansion: set its allowVolumeExpansion if its driver supports that, or set the size back"
            );
            return Err(Error::Pod { reason: CANNOT_GROW.into(), message });
        }
        let change = json!({ "spec": { "resources": { "requests": { "storage": wanted } } } });
        patch_named::<PersistentVolumeClaim>(client, cluster, &name, change).await?;
    }
    let mut conditions = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if let Some(failure) = conditions.find(|it| it.type_.ends_with("ResizeError") && it.status == "True") {
        let message = format!(
            "{state}, but the expansion has failed: {}",
            failure.message.as_deref().unwrap_or_default()
        );
        return Err(Error::Pod { reason: CANNOT_GROW.into(), message });
    }
    // The file system grows only when a pod mounts it.
    if cluster.spec.replicas > 0 {
        findings
            .report(Health::progressing("GrowingVolume", format!("{state}: waiting for the storage driver")));
    }
    Ok(())
}

async fn allows_expansion(client: &Client, class: &str) -> Result<bool, Error> {
    if class.is_empty() {
        return Ok(false);
    }
    let class = Api::<StorageClass>::all(client.clone()).get_opt(class).await?;
    Ok(class.and_then(|class| class.allow_volume_expansion) == Some(true))
}
