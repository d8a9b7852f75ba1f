//! Data that all controllers share.

use crate::brokers::Brokers;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::status;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Client, Resource, ResourceExt};
use std::sync::Arc;
use std::time::Duration;

/// How long a cluster has had no ready pod before its resources report that. A restart takes less, and should not cause
/// two writes for each queue.
const DOWN_AFTER: Duration = Duration::from_secs(30);

/// An object, or the reason why it does not fit its kind. One that cannot be read does not stop the others.
pub type Guarded<K> = DeserializeGuard<K>;

/// Data that all controllers share.
pub struct Context {
    /// The client for requests to the API server.
    pub client: Client,
    /// The client for watches.
    pub watches: Client,
    /// The brokers of all clusters.
    pub brokers: Brokers,
    /// All clusters.
    pub clusters: Store<Guarded<BrokerCluster>>,
    /// The versions of all Secrets with the label of a cluster, without their content.
    pub secrets: Store<PartialObjectMeta<Secret>>,
    /// The operator's metrics.
    pub metrics: Metrics,
    /// The operator's settings.
    pub options: Options,
}

impl Context {
    /// Whether the cache shows that this cluster exists and accepts resources from the namespace `from`.
    pub fn knows_cluster(&self, namespace: &str, name: &str, from: &str) -> bool {
        let cluster = self.clusters.get(&ObjectRef::new(name).within(namespace));
        cluster.is_some_and(|cluster| cluster.meta().deletion_timestamp.is_none() && accepts(&cluster, from))
    }

    /// Whether a cluster has had no ready pod for longer than a restart takes.
    pub fn is_down(&self, namespace: &str, name: &str) -> bool {
        let cluster = self.clusters.get(&ObjectRef::new(name).within(namespace));
        let status = cluster.as_ref().and_then(|cluster| cluster.0.as_ref().ok()?.status.as_ref());
        status.is_some_and(|status| {
            status.ready_replicas == 0
                && status::not_ready_for(&status.conditions, Timestamp::now()) >= DOWN_AFTER
        })
    }

    /// Returns why a resource in the namespace `from` cannot use this cluster, or `None` if it can.
    ///
    /// # Errors
    /// The API server does not answer. It is asked before anybody assumes that a cluster is gone.
    pub async fn refusal(
        &self,
        namespace: &str,
        name: &str,
        from: &str,
    ) -> Result<Option<Error>, kube::Error> {
        if self.knows_cluster(namespace, name, from) {
            return Ok(None);
        }
        if !self.options.scope.contains(namespace) {
            return Ok(Some(Error::NotAllowed(format!(
                "the operator does not manage the namespace '{namespace}'"
            ))));
        }
        let clusters: kube::Api<Guarded<BrokerCluster>> =
            kube::Api::namespaced(self.client.clone(), namespace);
        let found =
            clusters.get_opt(name).await?.filter(|cluster| cluster.meta().deletion_timestamp.is_none());
        Ok(match found {
            Some(cluster) if accepts(&cluster, from) => None,
            Some(_) => Some(Error::NotAllowed(format!(
                "BrokerCluster '{name}' in namespace '{namespace}' does not list '{from}' in spec.allowedNamespaces"
            ))),
            None => {
                self.brokers.forget(namespace, name).await;
                let place = if namespace == from {
                    "this namespace".into()
                } else {
                    format!("namespace '{namespace}'")
                };
                Some(Error::Missing(format!("BrokerCluster '{name}' does not exist in {place}")))
            }
        })
    }

    /// The version of a Secret that has the label of a cluster.
    pub fn secret_version(&self, namespace: &str, name: &str) -> Option<String> {
        let secret: Option<Arc<_>> = self.secrets.get(&ObjectRef::new(name).within(namespace));
        secret.and_then(|secret| secret.resource_version())
    }
}

fn accepts(cluster: &Guarded<BrokerCluster>, from: &str) -> bool {
    cluster.meta().namespace.as_deref() == Some(from)
        || cluster.0.as_ref().is_ok_and(|cluster| cluster.spec.allows_namespace(from))
}
