//! Writes the objects around a BrokerCluster's pods: the Services, the PodMonitor and the PodDisruptionBudget. If
//! one of them fails, the others and the pods are still updated.

use super::findings::Findings;
use crate::context::Context;
use crate::controllers::common::apply::{apply, find, kind, remove};
use crate::crd::{BrokerCluster, Endpoints};
use crate::error::Error;
use crate::resources::{
    AMQP_PORT, AMQPS_PORT, HTTP_PORT, HTTPS_PORT, client_service, disruption_budget, pod_monitor,
    pods_service, stateful_set,
};
use crate::status::{Health, Rollout};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::DynamicObject;
use kube::{Client, ResourceExt};

/// How long a new load balancer may take to get its address before that needs the user's attention.
const ADDRESS_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// Writes the Services, the PodMonitor and the endpoints in the status.
///
/// # Errors
/// The brokers would be unreachable without the Services, or the API server does not answer.
pub async fn write(
    context: &Context,
    cluster: &BrokerCluster,
    pods: &[Pod],
    findings: &mut Findings,
) -> Result<(), Error> {
    let (client, name, service) = (&context.client, cluster.name_any(), kind::<Service>());
    let for_pods = apply(client, cluster, &service, pods_service::pods_service(cluster)).await;
    let written =
        async { apply(client, cluster, &service, client_service::client_service(cluster)?).await }.await;
    let main = match &written {
        Ok(main) => Some(main.clone()),
        Err(_) => find(client, cluster, &service, &name).await?,
    };
    findings.lacks_service = main.is_none();
    for_pods?;
    let Some(main) = main else { return written.map(drop) };
    findings.tolerate(written)?;
    let external = findings.tolerate(write_external(client, cluster).await)?.flatten();
    let addresses: Vec<_> =
        [Some(main), external].iter().flatten().filter_map(|it| address(cluster, it, findings)).collect();
    findings.status.endpoints = Some(endpoints(cluster, pods, addresses.into_iter().next_back()));
    findings.tolerate(write_pod_monitor(context, cluster).await)?;
    Ok(())
}

/// Writes the PodDisruptionBudget, after the pods were observed. `is_cluster` says whether there are several brokers.
///
/// # Errors
/// When the API server does not answer.
pub async fn write_budget(
    client: &Client,
    cluster: &BrokerCluster,
    is_cluster: bool,
    findings: &mut Findings,
) -> Result<(), Error> {
    let wanted = disruption_budget::disruption_budget(cluster, findings.is_redundant);
    let budget = kind::<PodDisruptionBudget>();
    findings.tolerate(if is_cluster || cluster.spec.block_evictions {
        apply(client, cluster, &budget, wanted).await.map(drop)
    } else {
        remove(client, cluster, &budget, &cluster.name_any()).await
    })?;
    Ok(())
}

async fn write_external(client: &Client, cluster: &BrokerCluster) -> Result<Option<DynamicObject>, Error> {
    let (name, service) = (client_service::external_name(&cluster.name_any()), kind::<Service>());
    let Some(wanted) = client_service::external_service(cluster)? else {
        return remove(client, cluster, &service, &name).await.map(|()| None);
    };
    apply(client, cluster, &service, wanted).await.map(Some)
}

/// The AMQP address of a load balancer. One without an address is reported.
fn address(cluster: &BrokerCluster, service: &DynamicObject, findings: &mut Findings) -> Option<String> {
    let (spec, ingress) = (&service.data["spec"], &service.data["status"]["loadBalancer"]["ingress"][0]);
    if spec["type"] != "LoadBalancer" {
        return None;
    }
    let Some(host) = ingress["hostname"].as_str().or(ingress["ip"].as_str()) else {
        let name = service.name_any();
        let message = format!(
            "the load balancer of Service '{name}' has no address yet; `kubectl describe service {name}` shows the cause"
        );
        let is_late = service
            .creation_timestamp()
            .is_some_and(|at| Timestamp::now().duration_since(at.0) > ADDRESS_TIMEOUT);
        let health = if is_late { Health::degraded } else { Health::progressing };
        // Some clouds need minutes, which must not fail a deployment.
        findings.report(Health { rollout: Rollout::Pending, ..health("LoadBalancerPending", message) });
        return None;
    };
    let name = if cluster.spec.tls.is_some() { "amqps" } else { "amqp" };
    let port = &spec["ports"].as_array()?.iter().find(|port| port["name"] == name)?["port"];
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

fn endpoints(cluster: &BrokerCluster, pods: &[Pod], external: Option<String>) -> Endpoints {
    let host = client_service::host(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    let at = |port: u16| format!("{host}:{port}");
    // The Services send these ports only to the pods that have them, so until then one pod may get all clients.
    let is_served = pods.iter().all(|pod| stateful_set::tls_secret(pod).is_some());
    let with_tls = |port| (cluster.spec.tls.is_some() && is_served).then(|| at(port));
    Endpoints {
        amqp: at(AMQP_PORT),
        http: at(HTTP_PORT),
        amqps: with_tls(AMQPS_PORT),
        https: with_tls(HTTPS_PORT),
        external,
    }
}

/// Writes the PodMonitor, if the Prometheus operator is installed.
async fn write_pod_monitor(context: &Context, cluster: &BrokerCluster) -> Result<(), Error> {
    let (client, kind) = (&context.client, pod_monitor::kind());
    match client.list_api_group_resources(&kind.api_version).await {
        Ok(known) if known.resources.iter().any(|resource| resource.kind == kind.kind) => {}
        Ok(_) => return Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    if cluster.spec.monitoring.pod_monitor {
        apply(client, cluster, &kind, pod_monitor::pod_monitor(cluster, &context.options.pod_monitor_labels))
            .await
            .map(drop)
    } else {
        remove(client, cluster, &kind, &cluster.name_any()).await
    }
}
