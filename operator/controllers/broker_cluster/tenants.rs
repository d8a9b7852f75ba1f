//! Provides the virtual hosts and limits of a BrokerCluster's tenants.

use super::findings::Findings;
use super::{volume_growth, withdrawal};
use crate::broker_client::path;
use crate::brokers::Broker;
use crate::context::Context;
use crate::controllers::objects::differences::compare_queue_type;
use crate::controllers::objects::limits::Limits;
use crate::controllers::tenants::quotas;
use crate::crd::{BrokerCluster, Tenant};
use crate::error::Error;
use crate::resources::quantity;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::json;

/// Makes the broker match `spec.tenants`.
///
/// # Errors
/// When the API server does not answer.
pub async fn reconcile(
    context: &Context,
    cluster: &BrokerCluster,
    pods: &[Pod],
    findings: &mut Findings,
) -> Result<(), Error> {
    let (namespace, name, tenants) =
        (cluster.namespace().unwrap_or_default(), cluster.name_any(), &cluster.spec.tenants);
    warn(cluster, findings);
    findings.status.reached_quotas.clear();
    if findings.status.ready_replicas == 0 {
        return Ok(());
    }
    // A request to a pod that has gone would delay every later step by its timeout.
    context.brokers.forget_if_stale(cluster, pods, None).await;
    let outcome = async {
        let broker = context.brokers.get(&namespace, &name).await?;
        withdrawal::reconcile(&broker, &cluster.spec, findings).await?;
        for tenant in tenants {
            findings.tolerate(provide(&broker, tenant).await)?;
        }
        Ok(())
    }
    .await;
    // Without tenants, only the other steps report a broker that does not respond. The next check tries again.
    if !tenants.is_empty() {
        context.brokers.forget_after(&namespace, &name, &outcome).await;
        findings.tolerate(outcome)?;
        // Each pod counts its own connections.
        for (_, broker) in context.brokers.serving(&name, pods).await {
            quotas::collect(&broker, tenants, &mut findings.status).await;
        }
    }
    Ok(())
}

async fn provide(broker: &Broker, tenant: &Tenant) -> Result<(), Error> {
    for vhost in &tenant.vhosts {
        let path = path(&["api", "vhosts", vhost]);
        let found = broker.lists.vhosts.find(&broker.client, &path, |it| it.name == *vhost).await?;
        if !found.is_some_and(|found| compare_queue_type(&found, tenant.default_queue_type).list().is_empty())
        {
            broker.client.put(&path, &json!({ "default_queue_type": tenant.default_queue_type })).await?;
        }
        let limits = Limits::of_vhost(vhost, tenant.limits.as_ref());
        if !limits.are_up_to_date(broker, true).await? {
            limits.apply(&broker.client, &mut true).await?;
        }
    }
    Ok(())
}

/// Warns of settings with which one tenant can affect the others.
fn warn(cluster: &BrokerCluster, findings: &mut Findings) {
    let (spec, mut total) = (&cluster.spec, 0_u64);
    if spec.tenants.is_empty() {
        return;
    }
    for (index, tenant) in spec.tenants.iter().enumerate() {
        let limits = tenant.limits.clone().unwrap_or_default();
        let missing = [
            limits.max_bytes.is_none().then_some("maxBytes"),
            limits.max_queues.is_none().then_some("maxQueues"),
            limits.clients.max_connections.is_none().then_some("maxConnections"),
        ];
        let missing = Vec::from_iter(missing.into_iter().flatten()).join(", ");
        if !missing.is_empty() {
            findings.warn(format!(
                "spec.tenants[{index}].limits lacks {missing}, so this tenant can cause an alarm that blocks all publishers"
            ));
        }
        let size = limits.max_bytes.map_or(0, |size| quantity::bytes(&size.0));
        total = total.saturating_add(size.saturating_mul(tenant.vhosts.len() as u64));
    }
    // The journal compacts a segment only when half of it is unused. The rest is its own space and the alarm's threshold.
    let volume = quantity::bytes(&spec.storage.size.0).max(volume_growth::max_size(cluster));
    let needed = total.saturating_mul(2).saturating_add((volume / 8).min(1 << 30) + (256 << 20));
    if total > 0 && needed > volume {
        findings.warn(format!(
            "the quotas in spec.tenants can need {}Mi, but a volume has at most {}Mi, so the disk alarm can block all tenants: enlarge spec.storage, or lower limits.maxBytes",
            needed >> 20,
            volume >> 20
        ));
    }
    if spec.tenant_of(&cluster.namespace().unwrap_or_default()).is_some() {
        findings.warn(
            "spec.tenants lists the BrokerCluster's own namespace, which always controls the whole broker"
                .into(),
        );
    }
    if spec.config.get("authentication").is_some_and(|it| it["required"] == false)
        || spec.config.get("management").is_some_and(|it| it["anonymous_reads"] == true)
    {
        findings.warn("spec.config allows access without a login, so the tenants are not confined".into());
    }
}
