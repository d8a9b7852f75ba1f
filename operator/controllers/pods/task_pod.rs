//! Runs a pod that does one task for a BrokerCluster. Kubernetes restarts its container until the task succeeds.

use crate::controllers::common::apply::{kind, remove};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::config_map::sha256;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, PostParams};
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

/// The annotation with the hash of the pod and of its input.
const TASK: &str = "fairlead.dev/checked";

/// Returns the pod for this task, or `None` while it is being created. A pod with another spec or another `input`
/// is replaced.
///
/// # Errors
/// When the API server refuses.
pub async fn run(
    client: &Client,
    cluster: &BrokerCluster,
    mut wanted: Value,
    input: &str,
) -> Result<Option<Pod>, Error> {
    let hash = sha256(&format!("{wanted}{input}"));
    wanted["metadata"]["annotations"][TASK] = json!(hash);
    let wanted: Pod = serde_json::from_value(wanted).map_err(|error| Error::Unreadable(error.to_string()))?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let is_ours = |pod: &Pod| {
        pod.owner_references().iter().any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
    };
    let Some(pod) = pods.get_opt(&wanted.name_any()).await?.filter(is_ours) else {
        pods.create(&PostParams::default(), &wanted).await?;
        return Ok(None);
    };
    let is_evicted = pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Failed");
    if pod.annotations().get(TASK) != Some(&hash) || is_evicted {
        remove(client, cluster, &kind::<Pod>(), &pod.name_any()).await?;
        return Ok(None);
    }
    Ok(Some(pod))
}
