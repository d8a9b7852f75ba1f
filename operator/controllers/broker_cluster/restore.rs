//! Fills the first volume of a new BrokerCluster from a backup, before its StatefulSet exists. The result is the
//! data directory of a single broker, which a cluster adopts.
//!
//! The progress is an annotation of the volume claim, so it survives the operator and the BrokerCluster.

use super::claims;
use super::findings::Findings;
use crate::broker_client::{BrokerClient, ReadResult};
use crate::controllers::backup::outcome::{self, Success};
use crate::controllers::common::apply::{kind, patch_named, remove};
use crate::controllers::pods::{missing, task_pod};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::events::{self, EventType};
use crate::resources::{backup_pod, quantity, stateful_set};
use crate::status::Health;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Api, PostParams};
use kube::{Client, ResourceExt};
use serde::Deserialize;
use serde_json::json;

/// The reason of the conditions while a backup is restored.
pub const RESTORING: &str = "Restoring";

/// The annotation of a claim with the name of the restored backup. It is empty until the restore is complete.
const RESTORED: &str = "fairlead.dev/restored-backup";
/// The annotation with the UID of the BrokerCluster that has completed the restore.
const RESTORED_BY: &str = "fairlead.dev/restored-by";
/// The most bridges that a warning names.
const NAMED_BRIDGES: usize = 10;

#[derive(Deserialize)]
struct ListedBridge {
    vhost: String,
    name: String,
    #[serde(default)]
    paused_by_restore: bool,
}

/// Takes the next step of a restore, and returns its state. Returns `None` if the brokers may start.
///
/// # Errors
/// Why the restore cannot run.
pub async fn reconcile(
    client: &Client,
    cluster: &BrokerCluster,
    image: &str,
    findings: &mut Findings,
) -> Result<Option<Health>, Error> {
    let name = cluster.name_any();
    let (claim, pod) = (stateful_set::claim_name(&name, 0), backup_pod::restore_name(&name));
    let claims = claims::list(client, cluster).await?;
    let first = claims.get(&0).map(ResourceExt::annotations);
    let restored = first
        .filter(|it| it.get(RESTORED_BY) == cluster.metadata.uid.as_ref())
        .and_then(|it| it.get(RESTORED));
    let is_unfinished = claims.get(&0).is_some_and(is_unfinished);
    let is_deleted = claims.get(&0).is_some_and(|claim| claim.metadata.deletion_timestamp.is_some());
    let restore =
        cluster.spec.restore.as_ref().filter(|_| !is_deleted && (claims.is_empty() || is_unfinished));
    let Some(restore) = restore else {
        remove(client, cluster, &kind::<Pod>(), &pod).await?;
        findings.status.restored_backup = restored.cloned();
        if is_deleted && (is_unfinished || cluster.spec.restore.is_some()) {
            return Err(Error::Waiting(format!("PersistentVolumeClaim '{claim}' is being deleted")));
        }
        let message = format!(
            "PersistentVolumeClaim '{claim}' has an unfinished restore, but spec.restore is not set: delete the claim to start empty"
        );
        return Ok(is_unfinished.then(|| Health::degraded("RestoreUnfinished", message)));
    };
    quantity::check(cluster)?;
    if claims.is_empty() {
        create_claim(client, cluster, &claim).await?;
    }
    let running = Health::progressing(
        RESTORING,
        format!("pod '{pod}' is restoring the backup; its log shows the progress"),
    );
    let Some(pod) =
        task_pod::run(client, cluster, backup_pod::restore_pod(cluster, restore, image), "").await?
    else {
        return Ok(Some(running));
    };
    if let Some(success) = Success::of(&pod) {
        let change =
            json!({ "metadata": { "annotations": { RESTORED: success.name, RESTORED_BY: cluster.uid() } } });
        patch_named::<PersistentVolumeClaim>(client, cluster, &claim, change).await?;
        if let Some(warning) = &success.warning {
            events::publish(client, cluster, EventType::Warning, "Suspicious", warning).await;
        }
        return Ok(Some(running));
    }
    if let Some(failure) = outcome::failure(&pod) {
        return Ok(Some(failure));
    }
    match missing::problem(client, &pod).await? {
        Some(problem) => Err(missing::find_cause(client, cluster, problem).await?),
        None => Ok(Some(running)),
    }
}

/// Whether a claim still waits for its backup.
pub fn is_unfinished(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().get(RESTORED).is_some_and(String::is_empty)
}

/// Warns if a cluster has ignored `spec.restore`, because it has found volumes with data.
pub fn warn_if_skipped(cluster: &BrokerCluster, findings: &mut Findings) {
    if cluster.spec.restore.is_some() && findings.status.restored_backup.is_none() {
        findings.warn("spec.restore was not applied, because this BrokerCluster has the volumes of an earlier one: use another name to restore the backup".into());
    }
}

/// Warns about the bridges that a restore has paused. Other steps report a broker that does not respond.
pub async fn warn_about_bridges(cluster: &BrokerCluster, broker: &BrokerClient, findings: &mut Findings) {
    if cluster.spec.restore.is_none() && findings.status.restored_backup.is_none() {
        return;
    }
    let listed = broker.get::<Vec<ListedBridge>>("/api/bridges?columns=vhost,name,paused_by_restore").await;
    let Ok(ReadResult::Found(mut bridges)) = listed else { return };
    bridges.retain(|bridge| bridge.paused_by_restore);
    if bridges.is_empty() {
        return;
    }
    let names = bridges.iter().take(NAMED_BRIDGES).map(|it| format!("{:?} in {:?}", it.name, it.vhost));
    findings.warn(format!(
        "the restore has paused bridges, so that they take no messages from the original broker: apply their Bridge resources, or run `fairlead ctl bridges resume`; {} paused, including {}",
        bridges.len(),
        Vec::from_iter(names).join(", ")
    ));
}

async fn create_claim(client: &Client, cluster: &BrokerCluster, name: &str) -> Result<(), Error> {
    let mut claim = stateful_set::claim(cluster);
    claim["metadata"]["name"] = json!(name);
    claim["metadata"]["annotations"][RESTORED] = json!("");
    let claim = serde_json::from_value(claim).map_err(|error| Error::Unreadable(error.to_string()))?;
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    claims.create(&PostParams::default(), &claim).await?;
    Ok(())
}
