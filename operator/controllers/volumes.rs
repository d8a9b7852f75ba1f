//! Expands the volumes of a BrokerCluster, and notices when a single broker has lost its volume.

use super::apply::patch_named;
use super::findings::Findings;
use super::{members, restore};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::config_map::sha256;
use crate::resources::{quantity, stateful_set};
use crate::status::Health;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

const CANNOT_GROW: &str = "VolumeCannotGrow";

/// Compares the volume claims with the spec and with the previous status.
///
/// # Errors
/// When the API server does not answer.
pub async fn reconcile(
    client: &Client,
    cluster: &BrokerCluster,
    is_cluster: bool,
    findings: &mut Findings,
) -> Result<(), Error> {
    let claims = members::claims(client, cluster).await?;
    if is_cluster {
        // The members of a cluster recognize their volumes themselves.
        findings.status.volume_id = None;
    } else if let Some(volume) = claims
        .get(&0)
        .filter(|claim| !restore::is_unfinished(claim))
        .and_then(|claim| claim.spec.as_ref()?.volume_name.as_deref())
    {
        check_identity(cluster, volume, findings);
    }
    for claim in claims.values().filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
        let outcome = resize(client, cluster, claim, findings).await;
        findings.tolerate(outcome)?;
    }
    Ok(())
}

fn check_identity(cluster: &BrokerCluster, volume: &str, findings: &mut Findings) {
    let (id, pod) = (&sha256(volume)[..16], stateful_set::pod_name(&cluster.name_any(), 0));
    let lost =
        findings.status.volume_id.as_ref().filter(|known| *known != id).map(|known| format!("{pod}/{known}"));
    match lost.filter(|entry| !cluster.spec.accept_data_loss.contains(entry)) {
        Some(entry) => findings.report(Health::degraded(
            "VolumeLost",
            format!("pod '{pod}' has another volume than before, without the earlier messages: restore a backup, or add \"{entry}\" to spec.acceptDataLoss"),
        )),
        None => findings.status.volume_id = Some(id.into()),
    }
}

/// The requested and the actual size of a claim that has its volume.
fn sizes(claim: &PersistentVolumeClaim) -> Option<(&str, &str)> {
    let Quantity(requested) = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?;
    let Quantity(actual) = claim.status.as_ref()?.capacity.as_ref()?.get("storage")?;
    Some((requested, actual))
}

async fn resize(
    client: &Client,
    cluster: &BrokerCluster,
    claim: &PersistentVolumeClaim,
    findings: &mut Findings,
) -> Result<(), Error> {
    let Some((requested, actual)) = sizes(claim) else { return Ok(()) };
    let (name, Quantity(wanted)) = (claim.name_any(), &cluster.spec.storage.size);
    let is_less = |one, other| quantity::value(one) < quantity::value(other);
    let state = format!("PersistentVolumeClaim '{name}' has {actual}, and spec.storage.size is {wanted}");
    if !is_less(actual, wanted) {
        if is_less(wanted, requested) {
            findings.warn(format!("{state}: a volume cannot shrink"));
        }
        return Ok(());
    }
    if is_less(requested, wanted) {
        let class =
            claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref()).unwrap_or_default();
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
