//! The controllers, one per custom resource type. Each reads the current state, compares it with the spec,
//! corrects the differences and reports the result.
//!
//! `declared` is the generic controller for objects in a broker: `vhost`, `exchange`, `queue`, `policy` and
//! `user`. It uses these modules:
//!
//! - `declared_object`, `bindings`, `permissions`: make the broker match the spec.
//! - `differences`: compares an object with its spec.
//! - `ownership`: marks the objects that the operator created.
//! - `saved_bindings`: preserves bindings while their queue or exchange is recreated.
//! - `finalizers`: deletes an object in the broker before its resource is deleted.
//!
//! `broker_cluster` manages a broker's Kubernetes objects. It uses these modules:
//!
//! - `broker_objects`, `apply`: write the objects.
//! - `members`: grows, shrinks, restarts and repairs a cluster of several brokers.
//! - `pods`, `missing`: explain why a pod is not running.
//! - `configuration`, `refused_configuration`: track and roll back the broker's configuration.
//! - `service_accounts`: fetches the keys that verify service account tokens.
//! - `preflight`: tests a changed pod before the running pod is replaced.
//!
//! `live`, `watched` and `resync` read resources, and `reports` writes their status.

mod apply;
mod bindings;
mod broker_cluster;
mod broker_objects;
mod configuration;
mod declared;
mod declared_object;
mod differences;
mod exchange;
#[cfg(test)]
pub mod fake_kubernetes;
mod finalizers;
mod live;
mod members;
mod missing;
mod ownership;
mod permissions;
pub mod pods;
mod policy;
mod preflight;
mod queue;
mod refused_configuration;
mod reports;
mod resync;
mod saved_bindings;
mod service_accounts;
mod user;
mod vhost;
mod watched;

use crate::brokers::Brokers;
use crate::context::Context;
use crate::crd::{Exchange, Policy, Queue, User, Vhost};
use crate::metrics::Metrics;
pub use finalizers::remove_finalizer_from;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use kube::Client;
use std::sync::Arc;

/// Stops the controllers. They finish their current work and begin nothing new.
pub type Stop = Shared<BoxFuture<'static, ()>>;

/// Runs all controllers until they are stopped.
pub async fn run(
    client: Client,
    watches: Client,
    metrics: Metrics,
    broker_image: Option<String>,
    stop: Stop,
) {
    let (clusters, cluster_stream) = watched::clusters(&watches);
    let (secrets, secret_stream) = watched::secrets(&watches);
    let context = Arc::new(Context {
        brokers: Brokers::new(client.clone()),
        client,
        watches,
        clusters: clusters.clone(),
        secrets,
        metrics,
        broker_image,
    });
    // These lists are read first, so that nobody takes a cluster or a Secret for deleted that was only not
    // listed yet.
    let users = declared::controller::<User>(&context, &stop).watches_stream(secret_stream, user::of_secret);
    futures::join!(
        broker_cluster::run(clusters, cluster_stream, Arc::clone(&context), stop.clone()),
        declared::run::<Vhost>(declared::controller(&context, &stop), &context),
        declared::run::<Exchange>(declared::controller(&context, &stop), &context),
        declared::run::<Queue>(declared::controller(&context, &stop), &context),
        declared::run::<Policy>(declared::controller(&context, &stop), &context),
        declared::run::<User>(users, &context),
        stop.map(drop),
    );
}
