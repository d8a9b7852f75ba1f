//! The BrokerCluster controller. It writes the Kubernetes objects, then checks the broker's pod and
//! configuration. It leaves a cluster of several brokers to `members`.

use super::apply::{find, kind};
use super::broker_objects::{self, Files};
use super::configuration::{self, ConfigurationState};
use super::members::{self, conditions};
use super::pods::{self, PodState};
use super::watched::{self, Changes};
use super::{Stop, live, missing, refused_configuration, reports};
use crate::brokers::Broker;
use crate::context::{Context, Guarded};
use crate::crd::{BrokerCluster, BrokerClusterStatus, Endpoints};
use crate::error::{Error, backoff};
use crate::resources::{AMQP_PORT, AMQPS_PORT, HTTP_PORT, HTTPS_PORT, client_service, labels, stateful_set};
use crate::status::{self, Fact, Health};
use futures::StreamExt;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, DynamicObject, ListParams};
use kube::core::PartialObjectMeta;
use kube::runtime::controller::{self, Action};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, watcher};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// How many clusters are handled at the same time.
const CONCURRENCY: u16 = 4;
/// How often a cluster is checked for changes that only the broker knows. Changes of its objects are noticed
/// at once.
const CHECK_EVERY: Duration = Duration::from_secs(60);
/// The same for a cluster of several brokers, whose quorum can change while all its pods stay ready.
const CHECK_CLUSTER_EVERY: Duration = Duration::from_secs(15);

/// Runs the controller until it is stopped.
pub async fn run(
    clusters: Store<Guarded<BrokerCluster>>,
    changes: Changes<Guarded<BrokerCluster>>,
    context: Arc<Context>,
    stop: Stop,
) {
    let client = &context.watches;
    let ours = || watcher::Config::default().labels(labels::MANAGED);
    Controller::for_stream(changes, clusters)
        .with_config(controller::Config::default().concurrency(CONCURRENCY))
        .owns(Api::<PartialObjectMeta<StatefulSet>>::all(client.clone()), ours())
        .owns(Api::<PartialObjectMeta<Service>>::all(client.clone()), ours())
        .owns(Api::<PartialObjectMeta<ConfigMap>>::all(client.clone()), ours())
        .owns(Api::<PartialObjectMeta<Secret>>::all(client.clone()), ours().labels(labels::CLUSTER))
        .watches(Api::<PartialObjectMeta<Pod>>::all(client.clone()), ours(), of_instance)
        .watches(Api::<PartialObjectMeta<PersistentVolumeClaim>>::all(client.clone()), ours(), of_instance)
        .graceful_shutdown_on(stop)
        .run(reconcile, error_policy, context)
        .for_each(async |outcome| watched::log_error("BrokerCluster", outcome))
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
    context.metrics.reconciled("BrokerCluster");
    let Some(found) = live::read(&context.client, &cluster).await? else { return Ok(Action::await_change()) };
    if found.metadata.deletion_timestamp.is_some() {
        context.brokers.forget(&cluster.namespace().unwrap_or_default(), &cluster.name_any()).await;
        return Ok(Action::await_change());
    }
    let before: BrokerClusterStatus = found.status();
    let mut findings = Findings { status: before.clone(), ..Findings::default() };
    let outcome = match &found.object {
        Ok(cluster) => apply_spec(&context, cluster, &mut findings).await,
        Err(error) => Err(Error::Unreadable(error.to_string())),
    };
    let health = match outcome {
        Ok(health) => health,
        // If the API server does not answer, the state is assumed to be as before.
        Err(error @ Error::Kubernetes(_)) => return Err(error),
        Err(error) => Health::from(&error),
    };
    let health = Health { ready: findings.serves, ..health };
    let Findings { mut status, serves, quorum, has_update_failed } = findings;
    let (generation, now) = (found.metadata.generation.unwrap_or_default(), Timestamp::now());
    let is_cluster = quorum.is_some();
    status.observed_generation = generation;
    status.conditions = status::conditions(&before.conditions, &health, generation, now);
    if let Ok(BrokerCluster { spec, .. }) = &found.object {
        let facts = [
            conditions::all_replicas_ready(&status, spec.replicas),
            quorum.unwrap_or_else(|| conditions::single_quorum(serves || status.ready_replicas > 0)),
            conditions::upgrade_paused(spec.upgrade_paused, has_update_failed, &health),
        ];
        status.conditions.extend(facts.map(|fact| fact.condition(&before.conditions, generation, now)));
    }
    if status != before {
        reports::write_status(&context, &*cluster, &status).await?;
    }
    if !status::matches(&before.conditions, &health) {
        reports::report_change(&context, &*cluster, &health).await;
    }
    let in_progress = status::progressing_for(&status.conditions, now);
    Ok(Action::requeue(match (is_cluster, health.progressing) {
        // An operation of a cluster has many steps, and only the brokers know when each one has ended.
        (true, true) => backoff(in_progress / 60),
        (true, false) => CHECK_CLUSTER_EVERY,
        (false, true) => backoff(in_progress),
        (false, false) => CHECK_EVERY,
    }))
}

/// What a reconciliation has found out, even if it then fails.
#[derive(Default)]
pub(super) struct Findings {
    /// The new status, without its conditions.
    pub status: BrokerClusterStatus,
    /// Whether clients are served. This is reported whatever else is wrong.
    pub serves: bool,
    /// The condition `QuorumHealthy`, for a cluster of several brokers.
    pub quorum: Option<Fact>,
    /// Whether a rolling update has stopped at a pod that cannot start.
    pub has_update_failed: bool,
}

/// Writes all objects of a cluster, and returns the state of its brokers.
async fn apply_spec(
    context: &Context,
    cluster: &BrokerCluster,
    findings: &mut Findings,
) -> Result<Health, Error> {
    let (client, name) = (&context.client, cluster.name_any());
    let set = find(client, cluster, &kind::<StatefulSet>(), &name).await?;
    let image = image(cluster, set.as_ref(), context.broker_image.as_deref())?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let pods = pods.list(&ListParams::default().labels(&labels::selector(&name))).await?.items;
    let count = |pods: usize| i32::try_from(pods).unwrap_or(i32::MAX);
    findings.status.replicas = count(pods.len());
    findings.status.ready_replicas = count(pods.iter().filter(|pod| pods::serves(pod)).count());
    findings.status.selector = Some(labels::selector(&name));
    findings.status.endpoints = Some(endpoints(cluster));
    let set = json!(set);
    if members::is_cluster(client, cluster, &set, &pods).await? {
        members::reconcile(context, cluster, &image, (set, &pods), findings).await
    } else {
        reconcile_single(context, cluster, &image, (set, &pods), findings).await
    }
}

async fn reconcile_single(
    context: &Context,
    cluster: &BrokerCluster,
    image: &str,
    (set, pods): (Value, &[Pod]),
    Findings { status, serves, .. }: &mut Findings,
) -> Result<Health, Error> {
    let (client, name) = (&context.client, cluster.name_any());
    // The user may have withdrawn the growth to a cluster.
    members::remove_network_policy(client, cluster).await?;
    let wanted = stateful_set::stateful_set(cluster, image);
    let files = broker_objects::write(context, cluster, wanted, status, (set, pods)).await;
    let set = json!(find(client, cluster, &kind::<StatefulSet>(), &name).await?);
    let image = stateful_set::image(&set).unwrap_or(image);
    status.image = Some(image.to_owned());
    if cluster.spec.replicas == 0 {
        return files.map(|_| Health::stopped(pods.len()));
    }
    match pods::find_state(pods, &set, image) {
        PodState::Ready(pod) => {
            *serves = true;
            let files = files?;
            // Somebody who waits for Ready after a change expects the new pod.
            *serves = !(files.is_held && matches!(files.fault, Some(Error::Waiting(_))));
            // The old pod may refuse a configuration that is right for the new one, so it is not asked.
            if !files.is_held && stateful_set::tls_secret(pod) != cluster.spec.tls_secret() {
                *serves = false;
                return Err(Error::Waiting(format!(
                    "pod '{}' is being replaced to apply spec.tls",
                    pod.name_any()
                )));
            }
            check_configuration(context, cluster, pod, files, status).await
        }
        PodState::Not(error) => {
            // The next pod will have another address.
            context.brokers.forget(&cluster.namespace().unwrap_or_default(), &name).await;
            let files = files?;
            if let Some(fault) = files.fault.filter(|_| files.is_held) {
                return Err(fault);
            }
            refused_configuration::put_back_after_crash(client, cluster, pods, status).await?;
            Err(missing::find_cause(client, cluster, error).await?)
        }
    }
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

fn endpoints(cluster: &BrokerCluster) -> Endpoints {
    let host = client_service::host(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    let at = |port: u16| format!("{host}:{port}");
    let with_tls = |port| cluster.spec.tls.is_some().then(|| at(port));
    Endpoints {
        amqp: at(AMQP_PORT),
        http: at(HTTP_PORT),
        amqps: with_tls(AMQPS_PORT),
        https: with_tls(HTTPS_PORT),
    }
}

/// Checks which configuration the broker has, and lets kubelet bring it the new one.
async fn check_configuration(
    context: &Context,
    cluster: &BrokerCluster,
    pod: &Pod,
    wanted: Files,
    status: &mut BrokerClusterStatus,
) -> Result<Health, Error> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let broker = match context.brokers.get(&namespace, &name).await {
        // Its queues have searched for it just now, when the pod had no address yet.
        Err(Error::Waiting(_)) => {
            context.brokers.forget(&namespace, &name).await;
            context.brokers.get(&namespace, &name).await?
        }
        Ok(broker) if broker.tls != wanted.tls => {
            configuration::request_refresh(&context.client, pod).await?;
            context.brokers.forget(&namespace, &name).await;
            context.brokers.get(&namespace, &name).await?
        }
        found => found?,
    };
    match compare(cluster, &broker, &wanted, status).await {
        Ok(ConfigurationState::UpToDate) => {
            if let Some(fault) = wanted.fault {
                return Err(fault);
            }
            Ok(configuration::ready("the broker is ready", status))
        }
        Ok(ConfigurationState::Refused(reason)) => {
            refused_configuration::put_back(&context.client, cluster, status.image.as_deref(), &reason)
                .await?;
            Err(Error::Configuration(reason))
        }
        Ok(ConfigurationState::Outdated) => {
            configuration::request_refresh(&context.client, pod).await?;
            Err(Error::Waiting("waiting for the broker to load the new configuration".into()))
        }
        Err(error) => {
            // A new password or certificate in a Secret is a new configuration too.
            if matches!(error, Error::Login(_)) || wanted.tls.is_some() {
                configuration::request_refresh(&context.client, pod).await?;
            }
            context.brokers.forget(&namespace, &name).await;
            Err(error)
        }
    }
}

async fn compare(
    cluster: &BrokerCluster,
    broker: &Broker,
    wanted: &Files,
    status: &mut BrokerClusterStatus,
) -> Result<ConfigurationState, Error> {
    configuration::record_version(&broker.client, status).await?;
    let Some(found) = configuration::read(&broker.client).await? else {
        return Ok(ConfigurationState::UpToDate);
    };
    let in_force = configuration::compare_files(&found, &wanted.files);
    let matches_spec = in_force == ConfigurationState::UpToDate && wanted.fault.is_none();
    configuration::record(cluster, &found, matches_spec, status);
    Ok(in_force)
}

#[cfg(test)]
mod tests;
