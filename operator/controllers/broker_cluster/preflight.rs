//! Runs a check pod before a running broker is restarted. The check verifies that the image can be pulled,
//! that the pod can be scheduled, and that the broker accepts its configuration and certificate.

use super::capacity;
use crate::controllers::common::apply::{apply, kind, remove};
use crate::controllers::pods::{self, missing, task_pod};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::check_pod;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::{Client, ResourceExt};
use serde_json::Value;

/// With this annotation set to `true` on a BrokerCluster, its pod is replaced without a check.
const SKIP: &str = "fairlead.dev/skip-check";

/// Starts or follows the check of a StatefulSet that replaces `existing`, with this configuration and certificate.
///
/// # Errors
/// [`Error::Waiting`] while the check runs, or why it has failed.
pub async fn check(
    client: &Client,
    cluster: &BrokerCluster,
    (set, existing): (&Value, &Value),
    broker_yaml: &str,
    certificate: &[u8],
) -> Result<(), Error> {
    if cluster.annotations().get(SKIP).is_some_and(|skip| skip == "true") {
        return Ok(());
    }
    let name = check_pod::name(&cluster.name_any());
    let waiting =
        Error::Waiting(format!("pod '{name}' is checking the change before the broker is restarted"));
    apply(client, cluster, &kind::<ConfigMap>(), check_pod::check_config_map(cluster, broker_yaml)).await?;
    let input = format!("{broker_yaml}{certificate:?}");
    let Some(pod) = task_pod::run(client, cluster, check_pod::check_pod(cluster, set), &input).await? else {
        return Err(waiting);
    };
    // Admission may add sidecars that end with the pod's task, so only those of the template are watched.
    let has_working_sidecars =
        set["spec"]["template"]["spec"]["containers"][1].is_null() || pods::are_sidecars_stable(&pod);
    if pods::result(&pod).is_some() && has_working_sidecars {
        // This comes last, because the check pod may have made an autoscaler start the first node of a new pool.
        return capacity::check(client, cluster, set, existing).await;
    }
    if let Some((code, words)) = pods::container(&pod).and_then(pods::last_failure) {
        return Err(Error::Configuration(format!(
            "the broker was not restarted, because check pod '{name}' exited with code {code}: {words}"
        )));
    }
    Err(match missing::problem(client, &pod).await? {
        Some(Error::Pod { reason, message }) => {
            Error::Pod { reason, message: format!("the broker was not restarted: {message}") }
        }
        _ => waiting,
    })
}

/// Deletes the check pod and its ConfigMap, if they exist.
pub async fn clean_up(client: &Client, cluster: &BrokerCluster) -> Result<(), Error> {
    let name = check_pod::name(&cluster.name_any());
    remove(client, cluster, &kind::<Pod>(), &name).await?;
    remove(client, cluster, &kind::<ConfigMap>(), &name).await
}
