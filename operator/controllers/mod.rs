//! The controllers, one per custom resource type. Each reads the current state, compares it with the spec,
//! corrects the differences and reports the result.
//!
//! Each module uses only those that precede it in this list:
//!
//! - `common`: watches resources, and writes their objects, status and finalizers.
//! - `pods`: explains why a pod is not running, and runs short-lived pods.
//! - `objects`: reads and changes the objects in a broker.
//! - `tenants`: confines the resources of tenants, and reports their quotas.
//! - `declared`: the generic controller for resources that declare an object in a broker.
//! - `kinds`: what that controller does for a Vhost, an Exchange, a Queue, a Policy, a User and a Bridge.
//! - `backup`: the controller that runs the Jobs of a Backup.
//! - `broker_cluster`: the controller that manages a broker's Kubernetes objects.
//! - `census`: derives metrics from the status of all resources.

mod backup;
mod broker_cluster;
mod census;
mod common;
mod declared;
#[cfg(test)]
pub mod fake_kubernetes;
mod kinds;
mod objects;
mod pods;
mod tenants;

use crate::brokers::Brokers;
use crate::context::Context;
use crate::crd::{Backup, Bridge, BrokerCluster, Exchange, Policy, Queue, User, Vhost};
use crate::kubernetes::budget::Budget;
use crate::metrics::Metrics;
use crate::options::Options;
pub use common::Stop;
pub use common::finalizers::remove_finalizer_from;
use common::watched;
use declared::controller;
use declared::deferral::Deferrals;
use futures::FutureExt;
use kinds::{bridge, user};
use kube::Client;
use std::sync::Arc;

/// Runs all controllers until they are stopped.
pub async fn run(
    client: Client,
    watches: Client,
    budget: Arc<Budget>,
    metrics: Metrics,
    options: Options,
    stop: Stop,
) {
    let (clusters, cluster_stream) = watched::objects::<BrokerCluster>(&watches, &options.scope, &budget);
    let (secrets, secret_stream) = watched::secrets(&watches, &options.scope);
    let context = Arc::new(Context {
        brokers: Brokers::new(client.clone()),
        client,
        watches,
        budget,
        clusters: clusters.clone(),
        secrets,
        metrics,
        options,
    });
    let vhosts = controller::create::<Vhost>(&context, &stop);
    let exchanges = controller::create::<Exchange>(&context, &stop);
    let queues = controller::create::<Queue>(&context, &stop);
    let policies = controller::create::<Policy>(&context, &stop);
    let (user_secrets, bridge_secrets) = watched::duplicate(secret_stream);
    let users = controller::create::<User>(&context, &stop).watches_stream(user_secrets, user::of_secret);
    let bridges = controller::create::<Bridge>(&context, &stop);
    let all_bridges = bridges.store();
    let bridges =
        bridges.watches_stream(bridge_secrets, move |secret| bridge::of_secret(&all_bridges, &secret));
    let (backups, backup_stream) =
        watched::objects::<Backup>(&context.watches, &context.options.scope, &context.budget);
    let counts = vec![
        census::clusters(clusters.clone()),
        census::backups(backups.clone()),
        census::declared(vhosts.store(), &clusters),
        census::declared(exchanges.store(), &clusters),
        census::declared(queues.store(), &clusters),
        census::declared(policies.store(), &clusters),
        census::declared(users.store(), &clusters),
        census::declared(bridges.store(), &clusters),
    ];
    let deferrals =
        Arc::new(Deferrals::default().with(exchanges.store()).with(queues.store()).with(policies.store()));
    futures::join!(
        broker_cluster::run(clusters, cluster_stream, Arc::clone(&context), stop.clone()),
        backup::run(backups, backup_stream, Arc::clone(&context), stop.clone()),
        controller::run(vhosts, &context, &deferrals),
        controller::run(exchanges, &context, &deferrals),
        controller::run(queues, &context, &deferrals),
        controller::run(policies, &context, &deferrals),
        controller::run(users, &context, &deferrals),
        controller::run(bridges, &context, &deferrals),
        futures::future::select(Box::pin(census::run(&context.metrics, counts)), stop.clone()).map(drop),
    );
}
