//! Finds causes that a pending pod's status does not show: a missing StorageClass or image pull Secret, a
//! node that is down, and errors that Kubernetes reports only in events.

use crate::controllers::pods;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::fields;
use crate::resources::{labels, stateful_set};
use crate::status::Health;
use k8s_openapi::api::core::v1::{Event, Node, PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{Api, DynamicObject, ListParams};
use kube::{Client, ResourceExt};

/// How to get another StorageClass: a claim keeps its class, and a new cluster with the same name uses the
/// old claim.
const ANEW: &str = "delete this BrokerCluster and the claim, then recreate the BrokerCluster with a different spec.storage.className";

/// The reasons of events that keep a pod from being created or started.
const BLOCKING: [&str; 4] = ["FailedCreate", "FailedCreatePodSandBox", "FailedMount", "FailedAttachVolume"];
/// Such an event can occur once or twice during a normal start.
const MIN_OCCURRENCES: i32 = 3;
/// Kubernetes retries the creation of a pod at least this often.
const RECENT: SignedDuration = SignedDuration::from_mins(20);

/// Why a pod does not run, according to its status or its events.
///
/// # Errors
/// When the API server does not answer.
pub async fn problem(client: &Client, pod: &Pod) -> Result<Option<Error>, kube::Error> {
    let is_pending = pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Pending");
    match pods::problem(pod) {
        None if is_pending => {
            blocking_event(client, pod, &format!("pod '{}' cannot start", pod.name_any())).await
        }
        problem => Ok(problem),
    }
}

/// The error in the events of a pod, or of an object that creates pods. Its message begins with `what`.
///
/// # Errors
/// When the API server does not answer.
pub async fn blocking_event(
    client: &Client,
    object: &impl ResourceExt,
    what: &str,
) -> Result<Option<Error>, kube::Error> {
    Ok(Warnings::read(client, object, None).await?.blocking(what))
}

/// The recent warning events of one object, oldest first.
pub struct Warnings(Vec<Event>);

impl Warnings {
    /// Lists those that have occurred after `since`.
    ///
    /// # Errors
    /// When the API server does not answer.
    pub async fn read(
        client: &Client,
        object: &impl ResourceExt,
        since: Option<Timestamp>,
    ) -> Result<Self, kube::Error> {
        let events: Api<Event> = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
        let selector = format!("type=Warning,involvedObject.uid={}", object.uid().unwrap_or_default());
        let mut events = events.list(&ListParams::default().fields(&selector)).await?.items;
        let since = since.max(Some(Timestamp::now() - RECENT));
        events.retain(|event| event.last_timestamp.as_ref().map(|at| at.0) > since);
        // The messages of later events differ in ids, and the status should not change with each of them.
        events.sort_by_key(|event| event.first_timestamp.as_ref().map(|at| at.0));
        Ok(Self(events))
    }

    /// The error that keeps the object from creating or starting something. Its message begins with `what`.
    pub fn blocking(&self, what: &str) -> Option<Error> {
        BLOCKING.into_iter().find_map(|reason| {
            let occurrences =
                self.of(reason).map(|event| event.count.unwrap_or(1)).fold(0, i32::saturating_add);
            let message =
                self.of(reason).next().filter(|_| occurrences >= MIN_OCCURRENCES)?.message.as_deref()?;
            Some(Error::Pod { reason: reason.into(), message: format!("{what}: {message}") })
        })
    }

    /// Whether the message of an event with this reason contains `text`.
    pub fn mention(&self, reason: &str, text: &str) -> bool {
        self.of(reason).any(|event| event.message.as_ref().is_some_and(|it| it.contains(text)))
    }

    fn of(&self, reason: &str) -> impl Iterator<Item = &Event> {
        self.0.iter().filter(move |event| event.reason.as_deref() == Some(reason))
    }
}

/// Finds out why a cluster that seems to be starting makes no progress. `set` is its StatefulSet.
///
/// # Errors
/// When the API server does not answer.
pub async fn find_stall(
    client: &Client,
    set: &DynamicObject,
    pods: &[Pod],
) -> Result<Option<Health>, kube::Error> {
    for pod in pods.iter().filter(|pod| !fields::serves(pod)) {
        if let Some(host) = pods::host_name(pod)
            && Api::<Node>::all(client.clone()).get_opt(host).await?.as_ref().is_some_and(pods::is_node_down)
        {
            return Ok(Some(pods::node_down(&pod.name_any(), host)));
        }
        if pod.metadata.deletion_timestamp.is_none()
            && pods::problem(pod).is_none()
            && let Some(error) = problem(client, pod).await?
        {
            return Ok(Some(Health::from(&error)));
        }
    }
    if pods.len() >= stateful_set::size(&set.data) {
        return Ok(None);
    }
    Ok(blocking_event(client, set, "Kubernetes refuses a pod").await?.as_ref().map(Health::from))
}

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
