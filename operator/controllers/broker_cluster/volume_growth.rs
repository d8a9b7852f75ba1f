//! Chooses the size of the volumes under `spec.storage.autoGrow`. The claims are the only record of earlier growth, so the
//! operator never writes to the spec.

use super::findings::Findings;
use crate::context::Context;
use crate::crd::BrokerCluster;
use crate::resources::quantity::bytes;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde::Deserialize;
use std::collections::BTreeMap;

/// How long after a change of its claim a broker may still report the free space from before an expansion.
const SETTLES_AFTER: SignedDuration = SignedDuration::from_secs(10);

#[derive(Deserialize)]
struct Disk {
    disk_free: u64,
    disk_free_limit: u64,
}

/// The size in bytes up to which volumes grow by themselves, or 0.
pub fn max_size(cluster: &BrokerCluster) -> u64 {
    cluster.spec.storage.auto_grow.as_ref().map_or(0, |growth| bytes(&growth.max_size.0))
}

/// The requested and the actual size of a claim that has its volume.
pub fn sizes(claim: &PersistentVolumeClaim) -> Option<(&str, &str)> {
    let Quantity(requested) = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?;
    let Quantity(actual) = claim.status.as_ref()?.capacity.as_ref()?.get("storage")?;
    Some((requested, actual))
}

/// The size of all volumes, if that is above `spec.storage.size`. They grow together, because replicas move between them,
/// and the replacement of a lost volume must hold as much as the others.
pub async fn grown_size(
    context: &Context,
    cluster: &BrokerCluster,
    pods: &[Pod],
    claims: &BTreeMap<usize, PersistentVolumeClaim>,
    findings: &mut Findings,
) -> Option<String> {
    let Quantity(limit) = &cluster.spec.storage.auto_grow.as_ref()?.max_size;
    let mut wanted = claims.values().filter_map(sizes).map(|(requested, _)| bytes(requested)).max()?;
    for (ordinal, broker) in context.brokers.serving(&cluster.name_any(), pods).await {
        let Some(size) = claims.get(&ordinal).and_then(settled_size) else { continue };
        // Other steps report a broker that does not respond.
        if let Ok(Some(Disk { disk_free, disk_free_limit })) = broker.client.find("/api/overview").await
            && disk_free.saturating_sub(disk_free_limit) < size / 4
        {
            wanted = wanted.max(size.saturating_mul(2));
        }
    }
    if wanted >= bytes(limit) {
        findings
            .warn(format!("the volumes cannot grow beyond spec.storage.autoGrow.maxSize, which is {limit}"));
    }
    let wanted = wanted.min(bytes(limit));
    (wanted > bytes(&cluster.spec.storage.size.0)).then(|| match wanted.trailing_zeros() {
        30.. => format!("{}Gi", wanted >> 30),
        20.. => format!("{}Mi", wanted >> 20),
        _ => wanted.to_string(),
    })
}

/// The size of a volume, unless it is being expanded or has just been.
fn settled_size(claim: &PersistentVolumeClaim) -> Option<u64> {
    let (requested, actual) = sizes(claim)?;
    let mut changes = claim.managed_fields().iter().filter_map(|it| it.time.as_ref());
    let is_settled = changes.all(|at| Timestamp::now().duration_since(at.0) >= SETTLES_AFTER);
    Some(bytes(actual)).filter(|actual| is_settled && *actual >= bytes(requested))
}
