//! How every controller reads and writes Kubernetes objects.
//!
//! - `watched`, `merged_watches`: watch and cache resources.
//! - `live`: reads a resource without the cache.
//! - `apply`: writes the objects that a resource owns.
//! - `reports`: writes a resource's status, and publishes its changes.
//! - `finalizers`: adds and removes the operator's finalizer.

pub mod apply;
pub mod finalizers;
pub mod live;
mod merged_watches;
pub mod reports;
pub mod watched;

use futures::future::{BoxFuture, Shared};
use k8s_openapi::NamespaceResourceScope;
use kube::Resource;
use kube::runtime::watcher;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// Stops the controllers. They finish their current work and begin nothing new.
pub type Stop = Shared<BoxFuture<'static, ()>>;

/// A namespaced kind that can be watched and cached.
pub trait Watched:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Watched for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// A stream of objects that were created or changed.
pub type Changes<K> = futures::stream::BoxStream<'static, Result<K, watcher::Error>>;
