//! Finds causes that a pending pod's status does not show: a missing StorageClass or image pull Secret.

use super::pods;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::labels;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};

/// How to get another StorageClass: a claim keeps its class, and a new cluster with the same name uses the
/// old claim.
const ANEW: &str = "delete this BrokerCluster and the claim, then recreate the BrokerCluster with a different spec.storage.className";

/// Returns the cause of a pod's error, or the error itself.
///
/// # Errors
/// When the API server does not answer.
pub async fn find_cause(
    client: &Client,
    cluster: &BrokerCluster,
    fault: Error,
) -> Result<Error, kube::Error> {
    let behind = match &fault {
        Error::Waiting(_) => storage_class(client, cluster).await?,
        Error::Pod { reason, .. } if reason == "Unschedulable" => storage_class(client, cluster).await?,
        Error::Pod { reason, .. } if reason.contains("ImagePull") => pull_secret(client, cluster).await?,
        _ => None,
    };
    Ok(behind.unwrap_or(fault))
}

async fn storage_class(client: &Client, cluster: &BrokerCluster) -> Result<Option<Error>, kube::Error> {
    let namespace = cluster.namespace().unwrap_or_default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &namespace);
    let claims =
        claims.list(&ListParams::default().labels(&labels::selector(&cluster.name_any()))).await?.items;
    let Some((claim, class)) = pods::unbound(&claims) else { return Ok(None) };
    let message = match class {
        None => format!(
            "PersistentVolumeClaim '{claim}' has no StorageClass, and Kubernetes has no default: set a default StorageClass, or {ANEW}"
        ),
        Some(class) => {
            let classes: Api<StorageClass> = Api::all(client.clone());
            if classes.get_metadata_opt(class).await?.is_some() {
                return Ok(None);
            }
            format!(
                "StorageClass '{class}' for PersistentVolumeClaim '{claim}' does not exist: create the StorageClass, or {ANEW}"
            )
        }
    };
    Ok(Some(Error::Pod { reason: "StorageClassMissing".into(), message }))
}

async fn pull_secret(client: &Client, cluster: &BrokerCluster) -> Result<Option<Error>, kube::Error> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    for secret in &cluster.spec.image_pull_secrets {
        if secrets.get_metadata_opt(&secret.name).await?.is_none() {
            let message = format!("Secret '{}' (spec.imagePullSecrets) does not exist", secret.name);
            return Ok(Some(Error::Pod { reason: "SecretMissing".into(), message }));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::fake_kubernetes;
    use crate::resources::snapshot;
    use serde_json::json;

    #[tokio::test]
    async fn a_missing_storage_class_is_reported_with_its_claim_and_a_remedy() {
        for (class, expected) in [
            (
                json!("fast"),
                "StorageClass 'fast' for PersistentVolumeClaim 'data-broker-0' does not exist: create the StorageClass",
            ),
            (
                json!(null),
                "PersistentVolumeClaim 'data-broker-0' has no StorageClass, and Kubernetes has no default",
            ),
        ] {
            let server = fake_kubernetes::SharedServer::default();
            let claim =
                json!({ "metadata": { "name": "data-broker-0" }, "spec": { "storageClassName": class } });
            let place = "/api/v1/namespaces/shop/persistentvolumeclaims/data-broker-0";
            server.lock().unwrap().objects.insert(place.into(), claim);
            let cluster = snapshot::cluster(json!({}));
            let waiting = Error::Waiting("pod 'broker-0' is starting".into());
            let error =
                find_cause(&fake_kubernetes::client(&server), &cluster, waiting).await.unwrap().to_string();
            assert!(
                error.starts_with(expected) && error.contains("delete this BrokerCluster and the claim"),
                "{error}"
            );
        }
    }
}
