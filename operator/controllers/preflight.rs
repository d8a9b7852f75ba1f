//! Runs a check pod before a running broker is restarted. The check verifies that the image can be pulled,
//! that the pod can be scheduled, and that the broker accepts its configuration and certificate.

use super::pods;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::{check_pod, config_map};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, PostParams};
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

/// The annotation with the hash of what a pod checks.
const CHECKED: &str = "fairlead.dev/checked";
/// With this annotation set to `true` on a BrokerCluster, its pod is replaced without a check.
const SKIP: &str = "fairlead.dev/skip-check";

fn pods_of(client: &Client, cluster: &BrokerCluster) -> Api<Pod> {
    Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default())
}

/// The cluster's check pod. A pod of that name that belongs to something else is not it.
async fn find(client: &Client, cluster: &BrokerCluster) -> Result<Option<Pod>, Error> {
    let pod = pods_of(client, cluster).get_opt(&check_pod::name(&cluster.name_any())).await?;
    Ok(pod.filter(|pod| {
        pod.owner_references().iter().any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
    }))
}

/// Starts or follows the check of a StatefulSet with this configuration and certificate.
///
/// # Errors
/// [`Error::Waiting`] while the check runs, or why it has failed.
pub async fn check(
    client: &Client,
    cluster: &BrokerCluster,
    (set, image): (&Value, &str),
    broker_yaml: &str,
    certificate: &[u8],
) -> Result<(), Error> {
    if cluster.annotations().get(SKIP).is_some_and(|skip| skip == "true") {
        return Ok(());
    }
    let mut wanted = check_pod::check_pod(cluster, set, broker_yaml);
    let hash = config_map::sha256(&format!("{wanted}{certificate:?}"));
    wanted["metadata"]["annotations"][CHECKED] = json!(hash);
    let name = check_pod::name(&cluster.name_any());
    let waiting =
        Error::Waiting(format!("pod '{name}' is checking the change before the broker is restarted"));
    let Some(pod) = find(client, cluster).await? else {
        let wanted = serde_json::from_value(wanted).map_err(|error| Error::Unreadable(error.to_string()))?;
        pods_of(client, cluster).create(&PostParams::default(), &wanted).await?;
        return Err(waiting);
    };
    let is_evicted = pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Failed");
    if pod.annotations().get(CHECKED) != Some(&hash) || is_evicted {
        clean_up(client, cluster).await?;
        return Err(waiting);
    }
    let container = pods::container(&pod);
    if container
        .and_then(|it| it.state.as_ref()?.terminated.as_ref())
        .is_some_and(|ended| ended.exit_code == 0)
    {
        return Ok(());
    }
    Err(match (container.and_then(pods::last_failure), pods::problem(&pod, image)) {
        (Some((code, words)), _) => Error::Configuration(format!(
            "the broker was not restarted, because check pod '{name}' exited with code {code}: {words}"
        )),
        (None, Some(Error::Pod { reason, message })) => {
            Error::Pod { reason, message: format!("the broker was not restarted: {message}") }
        }
        (None, _) => waiting,
    })
}

/// Deletes the check pod, if there is one.
pub async fn clean_up(client: &Client, cluster: &BrokerCluster) -> Result<(), Error> {
    let Some(pod) = find(client, cluster).await?.filter(|pod| pod.metadata.deletion_timestamp.is_none())
    else {
        return Ok(());
    };
    match pods_of(client, cluster).delete(&pod.name_any(), &DeleteParams::default()).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        deleted => Ok(deleted.map(drop)?),
    }
}
