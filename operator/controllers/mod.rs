//! The controllers, one for each kind. Each reads the current state, compares it with the spec, changes what
//! differs, and reports.
//!
//! - `declared`: what all kinds have in common that exist in a broker: `vhost`, `exchange`, `queue`, `policy`
//!   and `user`. `declared_object` and `bindings` make them match their specs, and `differences` compares
//!   them. `ownership` marks what they have created, `permissions` has a user's rights, and `saved_bindings` keeps
//!   bindings while their queue or exchange is created again.
//! - `broker_cluster`: a broker's objects in Kubernetes. `apply` writes them, `pods` and `missing` explain
//!   why a pod does not run, and `configuration` and `refused_configuration` follow its configuration.
//!   `service_accounts` finds the keys that it checks their tokens with, and `preflight` checks a new pod before
//!   a working one is stopped.
//! - `finalizers`: deletes objects in the broker before they are deleted in Kubernetes.
//! - `live`, `watched`, `resync`: reading objects. `reports`: writing their status.

mod apply;
mod bindings;
mod broker_cluster;
mod configuration;
mod declared;
mod declared_object;
mod differences;
mod exchange;
#[cfg(test)]
pub mod fake_kubernetes;
mod finalizers;
mod live;
mod missing;
mod ownership;
mod permissions;
mod pods;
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
