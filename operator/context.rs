//! Data that all controllers share.

use crate::brokers::Brokers;
use crate::crd::{BrokerCluster, Tenant};
use crate::error::Error;
use crate::kubernetes::budget::Budget;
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

/// What the resources of a namespace may use in a cluster.
pub enum Grant {
    /// The whole broker.
    Everything,
    /// The virtual hosts of this tenant.
    Tenant(Box<Tenant>),
}

/// Data that all controllers share.
pub struct Context {
    /// The client for requests to the API server.
    pub client: Client,
    /// The client for watches.
    pub watches: Client,
    /// The memory that the watched resources of each namespace take.
    pub budget: Arc<Budget>,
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
    /// The grant of the namespace `from`, if the cache shows that this cluster exists and accepts its resources.
    pub fn cached_grant(&self, namespace: &str, name: &str, from: &str) -> Option<Grant> {
        let cluster = self.clusters.get(&ObjectRef::new(name).within(namespace))?;
        grant_in(&cluster, from).filter(|_| cluster.meta().deletion_timestamp.is_none())
    }

    /// Reads something from a cached cluster.
    pub fn read_cluster<T>(
        &self,
        (namespace, name): (&str, &str),
        read: impl FnOnce(&BrokerCluster) -> Option<T>,
    ) -> Option<T> {
        read(self.clusters.get(&ObjectRef::new(name).within(namespace))?.0.as_ref().ok()?)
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

    /// Returns the grant of the namespace `from`, or why its resources cannot use this cluster.
    ///
    /// # Errors
    /// The API server does not answer. It is asked before anybody assumes that a cluster is gone.
    pub async fn grant(
        &self,
        namespace: &str,
        name: &str,
        from: &str,
    ) -> Result<Result<Grant, Error>, kube::Error> {
        if let Some(grant) = self.cached_grant(namespace, name, from) {
            return Ok(Ok(grant));
        }
        if !self.options.scope.contains(namespace) {
            return Ok(Err(Error::NotAllowed(format!(
                "the operator does not manage the namespace '{namespace}'"
            ))));
        }
        let clusters: kube::Api<Guarded<BrokerCluster>> =
            kube::Api::namespaced(self.client.clone(), namespace);
        let found =
            clusters.get_opt(name).await?.filter(|cluster| cluster.meta().deletion_timestamp.is_none());
        Ok(match found {
            Some(cluster) => grant_in(&cluster, from).ok_or_else(|| Error::NotAllowed(format!(
                "BrokerCluster '{name}' in namespace '{namespace}' does not list '{from}' in spec.allowedNamespaces or spec.tenants"
            ))),
            None => {
                self.brokers.forget(namespace, name).await;
                let place = if namespace == from {
                    "this namespace".into()
                } else {
                    format!("namespace '{namespace}'")
                };
                Err(Error::Missing(format!("BrokerCluster '{name}' does not exist in {place}")))
            }
        })
    }

    /// The version of a Secret that has the label of a cluster.
    pub fn secret_version(&self, namespace: &str, name: &str) -> Option<String> {
        let secret: Option<Arc<_>> = self.secrets.get(&ObjectRef::new(name).within(namespace));
        secret.and_then(|secret| secret.resource_version())
    }
}

fn grant_in(cluster: &Guarded<BrokerCluster>, from: &str) -> Option<Grant> {
    if cluster.meta().namespace.as_deref() == Some(from) {
        return Some(Grant::Everything);
    }
    let spec = &cluster.0.as_ref().ok()?.spec;
    let confined = spec.tenant_of(from).map(|tenant| Grant::Tenant(Box::new(tenant.clone())));
    confined.or(spec.allows_namespace(from).then_some(Grant::Everything))
}
