//! The BrokerCluster controller. It runs the steps that all BrokerClusters share and reports the result. It leaves
//! the pods to `single_broker` or to `members`.
//!
//! - `single_broker`: checks the pod and the configuration of one broker.
//! - `members`: grows, shrinks, restarts and repairs a cluster of several brokers.
//! - `broker_objects`, `services`: write the Kubernetes objects.
//! - `configuration`, `refused_configuration`: track and roll back the broker's configuration.
//! - `service_accounts`: fetches the keys that verify service account tokens.
//! - `preflight`, `capacity`: test a changed pod before it replaces a running one.
//! - `claims`, `volumes`, `volume_growth`: find and expand the volumes.
//! - `restore`: restores a backup.
//! - `tenants`, `withdrawal`: provide the virtual hosts of tenants, and end the access that they no longer have.
//! - `availability`: distinguishes an outage from a first start.
//! - `diagnosis`, `findings`: find and collect problems that do not stop a broker.

pub mod availability;
mod broker_objects;
mod capacity;
mod claims;
mod configuration;
mod diagnosis;
mod findings;
mod members;
mod preflight;
mod refused_configuration;
mod restore;
mod service_accounts;
mod services;
mod single_broker;
mod tenants;
mod volume_growth;
mod volumes;
mod withdrawal;

use crate::context::{Context, Guarded};
use crate::controllers::common::apply::{find, kind};
use crate::controllers::common::{Changes, Stop, live, reports, watched};
use crate::controllers::pods::{self, missing};
use crate::controllers::tenants::quotas;
use crate::crd::{BrokerCluster, BrokerClusterStatus};
use crate::error::{Error, backoff};
use crate::events::{self, EventType};
use crate::fields;
use crate::resources::labels;
use crate::status::{self, Health, Rollout};
use availability::Observation;
use findings::Findings;
use futures::StreamExt;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, DynamicObject, ListParams};
use kube::runtime::controller::{self, Action};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, watcher};
use members::conditions;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// How many clusters are handled at the same time.
const CONCURRENCY: u16 = 8;
/// How often a cluster is checked for changes that only the brokers know, such as alarms.
/// Changes of its objects are noticed
/// at once.
const CHECK_EVERY: Duration = Duration::from_secs(15);

/// With this annotation set to `true`, the operator writes only the status of a BrokerCluster.
const PAUSE: &str = "fairlead.dev/pause-reconciliation";
/// The reason of the conditions during such a pause.
const PAUSED: &str = "ReconciliationPaused";

/// Runs the controller until it is stopped.
pub async fn run(
    clusters: Store<Guarded<BrokerCluster>>,
    changes: Changes<Guarded<BrokerCluster>>,
    context: Arc<Context>,
    stop: Stop,
) {
    let ours = watcher::Config::default().labels(labels::MANAGED);
    Controller::for_stream(changes, clusters)
        .with_config(controller::Config::default().concurrency(CONCURRENCY))
        .owns_stream(watched::metadata::<StatefulSet>(&context, &ours))
        .owns_stream(watched::metadata::<Service>(&context, &ours))
        .owns_stream(watched::metadata::<ConfigMap>(&context, &ours))
        .owns_stream(watched::metadata::<Secret>(&context, &ours.clone().labels(labels::CLUSTER)))
        .watches_stream(watched::metadata::<Pod>(&context, &ours), of_instance)
        .watches_stream(watched::metadata::<PersistentVolumeClaim>(&context, &ours), of_instance)
        .graceful_shutdown_on(stop)
        .run(reconcile, error_policy, context)
        .for_each(async |_| ())
        .await;
}

fn of_instance<K: ResourceExt>(object: K) -> Option<ObjectRef<Guarded<BrokerCluster>>> {
    let cluster = object.labels().get("app.kubernetes.io/instance")?;
    Some(ObjectRef::new(cluster).within(&object.namespace()?))
}

fn error_policy(cluster: Arc<Guarded<BrokerCluster>>, error: &Error, context: Arc<Context>) -> Action {
    context.metrics.failed("BrokerCluster");
    warn!(%error, kind = "BrokerCluster", namespace = cluster.namespace(), name = cluster.name_any(), "reconciliation failed");
    Action::requeue(Duration::from_secs(5))
}

async fn reconcile(cluster: Arc<Guarded<BrokerCluster>>, context: Arc<Context>) -> Result<Action, Error> {
    let _timer = context.metrics.reconciled("BrokerCluster");
    let Some(found) = live::read(&context, &cluster).await? else { return Ok(Action::await_change()) };
    if found.metadata.deletion_timestamp.is_some() {
        context.brokers.forget(&cluster.namespace().unwrap_or_default(), &cluster.name_any()).await;
        return Ok(Action::await_change());
    }
    let before: BrokerClusterStatus = found.status();
    let mut findings = Findings::new(&before);
    let outcome = match &found.object {
        Ok(cluster) => apply_spec(&context, cluster, &mut findings).await,
        Err(error) => Err(Error::Unreadable(error.to_string())),
    };
    let main = match outcome {
        Ok(health) => health,
        // If the API server does not answer, the state is assumed to be as before.
        Err(error @ Error::Kubernetes(_)) => return Err(error),
        Err(error) => Health::from(&error),
    };
    let (is_changing, health) = (main.progressing, findings.health(main.clone()));
    let Findings { mut status, serves, lacks_service, quorum, has_update_failed, .. } = findings;
    let (generation, now) = (found.metadata.generation.unwrap_or_default(), Timestamp::now());
    let is_cluster = quorum.is_some();
    status.observed_generation = generation;
    status.conditions = status::conditions(&before.conditions, &health, generation, now);
    // A paused operator has not applied a changed spec either.
    if is_changing || health.reason == PAUSED {
        let through_outages = is_changing && found.object.as_ref().is_ok_and(|it| it.spec.replicas > 1);
        status::hold_ready_generation(&mut status.conditions, &before.conditions, through_outages);
    }
    if let Ok(BrokerCluster { spec, .. }) = &found.object {
        let quorum = match quorum {
            Some(quorum) => quorum,
            None if spec.replicas > 1 => conditions::unobserved_quorum(),
            None => conditions::single_quorum(serves || status.ready_replicas > 0),
        };
        let seen = Observation {
            wanted_pods: spec.replicas,
            ready_pods: status.ready_replicas,
            lacks_service,
            quorum: &quorum,
            health: &main,
        };
        let available = availability::condition(&before, &seen, now);
        let facts = [
            conditions::all_replicas_ready(&status, spec.replicas),
            quorum,
            conditions::upgrade_paused(spec.upgrade_paused, has_update_failed, &health),
            available,
        ];
        status.conditions.extend(facts.map(|fact| fact.condition(&before.conditions, generation, now)));
    }
    let reached = quotas::describe(&status, |_| true);
    quotas::set_condition(&mut status.conditions, &before.conditions, reached, generation);
    report(&context, &cluster, &before, &status, &health).await?;
    let in_progress = status::progressing_for(&status.conditions, now);
    Ok(Action::requeue(match (is_cluster && is_changing, health.progressing) {
        // An operation of a cluster has many steps, and only the brokers know when each one has ended.
        (true, _) => backoff(in_progress / 60),
        (false, true) => backoff(in_progress).min(CHECK_EVERY),
        (false, false) => CHECK_EVERY,
    }))
}

/// Writes the status if it has changed, and publishes events for what is new.
async fn report(
    context: &Context,
    cluster: &Guarded<BrokerCluster>,
    before: &BrokerClusterStatus,
    status: &BrokerClusterStatus,
    health: &Health,
) -> Result<(), Error> {
    if status != before {
        reports::write_status(context, cluster, status).await?;
    }
    if !status::matches(&before.conditions, health) {
        reports::report_change(context, cluster, health).await;
    }
    for warning in status.warnings.iter().filter(|warning| !before.warnings.contains(warning)) {
        events::publish(&context.client, cluster, EventType::Warning, "Suspicious", warning).await;
    }
    Ok(())
}

/// Writes all objects of a cluster, and returns the state of its brokers.
async fn apply_spec(
    context: &Context,
    cluster: &BrokerCluster,
    findings: &mut Findings,
) -> Result<Health, Error> {
    let (client, name) = (&context.client, cluster.name_any());
    configuration::clear_replaced_hosts(cluster, &mut findings.status);
    let set = find(client, cluster, &kind::<StatefulSet>(), &name).await?;
    let image = image(cluster, set.as_ref(), context.options.broker_image.as_deref())?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let pods = pods.list(&ListParams::default().labels(&labels::selector(&name))).await?.items;
    let count = |pods: usize| i32::try_from(pods).unwrap_or(i32::MAX);
    findings.status.replicas = count(pods.len());
    findings.status.ready_replicas = count(pods.iter().filter(|pod| fields::serves(pod)).count());
    findings.status.selector = Some(labels::selector(&name));
    let kills =
        findings.status.last_memory_kill.take().into_iter().chain(pods.iter().flat_map(pods::memory_kills));
    findings.status.last_memory_kill = kills.max_by_key(|kill| kill.at.0);
    if let Some(health) = pause(cluster) {
        findings.serves = findings.status.ready_replicas > 0;
        return Ok(health);
    }
    // This comes first, so that no other problem can keep a former tenant connected.
    tenants::reconcile(context, cluster, &pods, findings).await?;
    let existing = json!(set);
    let is_cluster = members::is_cluster(client, cluster, &existing, &pods).await?;
    services::write(context, cluster, &pods, findings).await?;
    volumes::reconcile(context, cluster, &pods, is_cluster, findings).await?;
    if set.is_none()
        && let Some(health) = restore::reconcile(client, cluster, &image, findings).await?
    {
        return Ok(health);
    }
    restore::warn_if_skipped(cluster, findings);
    diagnosis::check_memory(cluster, &pods, findings);
    if set.is_some() {
        let checked = diagnosis::check_template(client, cluster, &existing, findings).await;
        findings.tolerate(checked)?;
    }
    let outcome = if is_cluster {
        members::reconcile(context, cluster, &image, (existing, &pods), findings).await
    } else {
        findings.status.links_encrypted = None;
        single_broker::reconcile(context, cluster, &image, (existing, &pods), findings).await
    };
    services::write_budget(client, cluster, is_cluster, findings).await?;
    match (outcome.as_ref().map_or_else(Error::reason, |health| &health.reason), set) {
        ("Waiting", Some(set)) => missing::find_stall(client, &set, &pods).await?.map_or(outcome, Ok),
        // The volume or the node of a pod may still be provisioned, which must not fail a deployment.
        ("Unschedulable", _) if pods.iter().any(|pod| pods::host_name(pod).is_none()) => {
            Ok(Health { rollout: Rollout::Pending, ..outcome.unwrap_or_else(|error| Health::from(&error)) })
        }
        _ => outcome,
    }
}

/// The state of a cluster whose reconciliation is paused. A misspelt value pauses it too, because a repair may rely on it.
fn pause(cluster: &BrokerCluster) -> Option<Health> {
    let value = cluster.annotations().get(PAUSE).filter(|value| *value != "false")?;
    let message = format!(
        "the annotation {PAUSE} is {value:?}, so the operator neither checks nor repairs the brokers: remove it to continue"
    );
    let generation = cluster.metadata.generation.unwrap_or_default();
    let is_applied =
        cluster.status.as_ref().is_some_and(|it| status::is_rolled_out(&it.conditions, generation));
    let rollout = if is_applied { Rollout::Complete } else { Rollout::Pending };
    Some(Health { reason: PAUSED.into(), rollout, ..Health::paused(message) })
}

/// The image: the one in the spec; otherwise the one that runs already, so that no upgrade of the operator
/// changes it; otherwise the default.
fn image(
    cluster: &BrokerCluster,
    set: Option<&DynamicObject>,
    default: Option<&str>,
) -> Result<String, Error> {
    let runs = set.and_then(|set| set.data["spec"]["template"]["spec"]["containers"][0]["image"].as_str());
    let known = cluster.status.as_ref().and_then(|status| status.image.as_deref());
    let given = cluster.spec.image.as_deref();
    let image = [given, runs, known, default].into_iter().flatten().find(|image| !image.is_empty());
    image.map(ToOwned::to_owned).ok_or_else(|| Error::Invalid {
        field: "spec.image".into(),
        value: "not set".into(),
        expected: "an image, because the operator was started without --broker-image".into(),
    })
}

#[cfg(test)]
mod tests;
