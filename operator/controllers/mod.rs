//! The controllers, one per custom resource type. Each reads the current state, compares it with the spec,
//! corrects the differences and reports the result.
//!
//! `declared` is the generic controller for objects in a broker: `vhost`, `exchange`, `queue`, `policy`,
//! `user` and `bridge`. It uses these modules:
//!
//! - `declared_object`, `bindings`, `permissions`, `topic_permissions`, `limits`: make the broker match the spec.
//! - `differences`: compares an object with its spec.
//! - `preview`: asks the broker whether a change would lose messages.
//! - `deferral`: lets a step that can lose messages wait for the changes that were applied with it.
//! - `ownership`: marks the objects that the operator created.
//! - `saved_bindings`: preserves bindings while their queue or exchange is recreated.
//! - `finalizers`: deletes an object in the broker before its resource is deleted.
//!
//! `broker_cluster` manages a broker's Kubernetes objects. It uses these modules:
//! - `broker_objects`, `services`, `apply`: write the objects.
//! - `single_broker`: checks the pod and the configuration of one broker.
//! - `members`: grows, shrinks, restarts and repairs a cluster of several brokers.
//! - `pods`, `missing`: explain why a pod is not running.
//! - `configuration`, `refused_configuration`: track and roll back the broker's configuration.
//! - `service_accounts`: fetches the keys that verify service account tokens.
//! - `preflight`, `capacity`: test a changed pod before it replaces a running one.
//! - `restore`, `task_pod`: restore a backup, and run short-lived pods.
//! - `availability`: distinguishes an outage from a first start.
//! - `volumes`, `volume_growth`: expand the volumes.
//! - `tenants`: provides the virtual hosts of tenants, and confines their resources.
//! - `diagnosis`, `findings`: find and collect problems that do not stop a broker.
//!
//! `backup` runs the Jobs of a Backup.
//!
//! `live`, `watched`, `merged_watches` and `resync` read resources, and `turns` limits the work for each broker. `reports`
//! writes the status of resources, and `census` derives metrics from it.

mod apply;
mod availability;
mod backup;
mod bindings;
mod bridge;
mod broker_cluster;
mod broker_objects;
mod capacity;
mod census;
mod configuration;
mod declared;
mod declared_object;
mod deferral;
mod diagnosis;
mod differences;
mod exchange;
#[cfg(test)]
pub mod fake_kubernetes;
mod finalizers;
mod findings;
mod limits;
mod live;
mod members;
mod merged_watches;
mod missing;
mod ownership;
mod permissions;
pub mod pods;
mod policy;
mod preflight;
mod preview;
mod queue;
mod refused_configuration;
mod reports;
mod restore;
mod resync;
mod saved_bindings;
mod service_accounts;
mod services;
mod single_broker;
mod task_pod;
mod tenants;
mod topic_permissions;
mod turns;
mod user;
mod vhost;
mod volume_growth;
mod volumes;
mod watched;

use crate::brokers::Brokers;
use crate::context::Context;
use crate::crd::{Backup, Bridge, BrokerCluster, Exchange, Policy, Queue, User, Vhost};
use crate::kubernetes::budget::Budget;
use crate::metrics::Metrics;
use crate::options::Options;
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
    let vhosts = declared::controller::<Vhost>(&context, &stop);
    let exchanges = declared::controller::<Exchange>(&context, &stop);
    let queues = declared::controller::<Queue>(&context, &stop);
    let policies = declared::controller::<Policy>(&context, &stop);
    let (user_secrets, bridge_secrets) = watched::duplicate(secret_stream);
    let users = declared::controller::<User>(&context, &stop).watches_stream(user_secrets, user::of_secret);
    let bridges = declared::controller::<Bridge>(&context, &stop);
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
    let deferrals = Arc::new(
        deferral::Deferrals::default().with(exchanges.store()).with(queues.store()).with(policies.store()),
    );
    futures::join!(
        broker_cluster::run(clusters, cluster_stream, Arc::clone(&context), stop.clone()),
        backup::run(backups, backup_stream, Arc::clone(&context), stop.clone()),
        declared::run(vhosts, &context, &deferrals),
        declared::run(exchanges, &context, &deferrals),
        declared::run(queues, &context, &deferrals),
        declared::run(policies, &context, &deferrals),
        declared::run(users, &context, &deferrals),
        declared::run(bridges, &context, &deferrals),
        futures::future::select(Box::pin(census::run(&context.metrics, counts)), stop.clone()).map(drop),
    );
}
