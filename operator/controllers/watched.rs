//! Watches Kubernetes objects with a minimal cache. Managed fields are dropped. For Secrets, only the
//! metadata is cached, and only if the Secret has Fairlead's label.

use crate::context::Guarded;
use crate::crd::BrokerCluster;
use crate::resources::labels;
use futures::Stream;
use k8s_openapi::api::core::v1::Secret;
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::WatchStreamExt;
use kube::runtime::controller;
use kube::runtime::reflector::{self, Store};
use kube::runtime::watcher::{self, watcher};
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tracing::warn;

/// A stream of objects that were created or changed.
pub type Changes<K> = futures::stream::BoxStream<'static, Result<K, watcher::Error>>;

/// Logs why objects of a kind, or what belongs to them, cannot be watched. The watch is tried again, less and
/// less often.
pub fn log_error<T, E>(kind: &str, outcome: Result<T, controller::Error<E, watcher::Error>>) {
    match outcome {
        Err(controller::Error::QueueError(watcher::Error::InitialListFailed(kube::Error::Api(status))))
            if status.code == 404 =>
        {
            warn!(kind, "the CRD is not installed: install the chart charts/fairlead-crds");
        }
        Err(controller::Error::QueueError(error)) => warn!(kind, %error, "watch failed"),
        _ => {}
    }
}

/// Watches all clusters.
pub fn clusters(client: &Client) -> (Store<Guarded<BrokerCluster>>, Changes<Guarded<BrokerCluster>>) {
    objects(client)
}

/// Watches all objects of a kind.
pub fn objects<K>(client: &Client) -> (Store<Guarded<K>>, Changes<Guarded<K>>)
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    let changes = watcher(Api::<Guarded<K>>::all(client.clone()), watcher::Config::default())
        .default_backoff()
        .modify(|object| object.managed_fields_mut().clear())
        .reflect(writer)
        .applied_objects();
    (store, Box::pin(changes))
}

/// Watches the Secrets with the label of a cluster, including their deletions.
pub fn secrets(
    client: &Client,
) -> (
    Store<PartialObjectMeta<Secret>>,
    impl Stream<Item = Result<PartialObjectMeta<Secret>, watcher::Error>> + Send + 'static,
) {
    let (store, writer) = reflector::store();
    let changes = watcher(Api::all(client.clone()), watcher::Config::default().labels(labels::CLUSTER))
        .default_backoff()
        .modify(|secret: &mut PartialObjectMeta<Secret>| secret.managed_fields_mut().clear())
        .reflect(writer)
        .touched_objects();
    (store, changes)
}
