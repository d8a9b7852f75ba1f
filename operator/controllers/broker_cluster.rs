//! The BrokerCluster controller. It writes the Kubernetes objects, then checks the broker's pod and
//! configuration.

use super::apply::{apply, apply_over, find, remove};
use super::configuration::{self, ConfigurationState, WantedFile};
use super::pods::{self, PodState};
use super::watched::{self, Changes};
use super::{Stop, live, missing, preflight, refused_configuration, reports, service_accounts};
use crate::broker_client::{Overview, ReadResult};
use crate::brokers::Broker;
use crate::context::{Context, Guarded};
use crate::crd::{BrokerCluster, BrokerClusterStatus, Configuration, Endpoints};
use crate::error::{Error, backoff};
use crate::resources::{
    AMQP_PORT, AMQPS_PORT, HTTP_PORT, HTTPS_PORT, admin_secret, client_service, config_map, labels,
    pod_monitor, pods_service, quantity, stateful_set,
};
use crate::secrets;
use crate::status::{self, Health};
use crate::tls::Certificates;
use futures::StreamExt;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DynamicObject, ListParams};
use kube::core::{ApiResource, PartialObjectMeta};
use kube::runtime::controller::{self, Action};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, watcher};
use kube::{Client, Resource, ResourceExt};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// How many clusters are handled at the same time.
const CONCURRENCY: u16 = 4;
/// How often a cluster is checked for changes that only the broker knows. Changes of its objects are noticed
/// at once.
const CHECK_EVERY: Duration = Duration::from_secs(60);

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
        .watches(Api::<PartialObjectMeta<Pod>>::all(client.clone()), ours(), of_pod)
        .graceful_shutdown_on(stop)
        .run(reconcile, error_policy, context)
        .for_each(async |outcome| watched::log_error("BrokerCluster", outcome))
        .await;
}

fn of_pod(pod: PartialObjectMeta<Pod>) -> Option<ObjectRef<Guarded<BrokerCluster>>> {
    let cluster = pod.labels().get("app.kubernetes.io/instance")?;
    Some(ObjectRef::new(cluster).within(&pod.namespace()?))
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
    let (mut status, mut serves) = (before.clone(), false);
    let outcome = match &found.object {
        Ok(cluster) => apply_spec(&context, cluster, &mut status, &mut serves).await,
        Err(error) => Err(Error::Unreadable(error.to_string())),
    };
    let health = match outcome {
        Ok(health) => health,
        // If the API server does not answer, the state is assumed to be as before.
        Err(error @ Error::Kubernetes(_)) => return Err(error),
        Err(error) => Health { ready: serves, ..Health::from(&error) },
    };
    let generation = found.metadata.generation.unwrap_or_default();
    report(&context, &cluster, generation, &before, status, &health).await
}

/// Writes all objects of a cluster, and returns the state of its broker. A broker that serves clients is
/// reported as such, whatever else is wrong.
async fn apply_spec(
    context: &Context,
    cluster: &BrokerCluster,
    status: &mut BrokerClusterStatus,
    serves: &mut bool,
) -> Result<Health, Error> {
    let (client, name) = (&context.client, cluster.name_any());
    let set = find(client, cluster, &kind::<StatefulSet>(), &name).await?;
    let image = image(cluster, set.as_ref(), context.broker_image.as_deref())?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let pods = pods.list(&ListParams::default().labels(&labels::selector(&name))).await?.items;
    let is_running = |pod: &&Pod| {
        pod.metadata.deletion_timestamp.is_none()
            && pods::container(pod)
                .and_then(|it| it.state.as_ref())
                .is_some_and(|state| state.running.is_some())
    };
    let files = objects(context, cluster, &image, status, (json!(set), pods.iter().find(is_running))).await;
    let set = json!(find(client, cluster, &kind::<StatefulSet>(), &name).await?);
    let image = set["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap_or(&image);
    status.image = Some(image.to_owned());
    status.endpoints = Some(endpoints(cluster));
    match pods::find_state(&pods, &set, image) {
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
            refused_configuration::put_back_after_crash(client, cluster, &pods, status).await?;
            Err(missing::find_cause(client, cluster, error).await?)
        }
    }
}

/// The configuration files for a broker.
struct Files {
    files: [WantedFile; 2],
    /// Why the files do not match the spec. The previous ones stay then.
    fault: Option<Error>,
    /// Whether the pod stays as it is, because its replacement has not passed the check.
    is_held: bool,
    /// What the pod's TLS Secret has now.
    tls: Option<Certificates>,
}

async fn certificates(
    client: &Client,
    cluster: &BrokerCluster,
    secret: Option<&str>,
) -> Result<Option<Certificates>, Error> {
    let Some(secret) = secret else { return Ok(None) };
    Certificates::read(client, &cluster.namespace().unwrap_or_default(), secret).await.map(Some)
}

/// Writes the cluster's objects. `before` has the existing StatefulSet, and its pod if the broker runs.
async fn objects(
    context: &Context,
    cluster: &BrokerCluster,
    image: &str,
    status: &BrokerClusterStatus,
    before: (Value, Option<&Pod>),
) -> Result<Files, Error> {
    let (client, name) = (&context.client, cluster.name_any());
    // First of all, so that a broker that runs is not replaced by one that waits for its Secret.
    let tls = certificates(client, cluster, cluster.spec.tls_secret()).await?;
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let wanted = |password: &str| admin_secret::admin_secret(cluster, password);
    let password = secrets::ensure(&secrets, &admin_secret::name(&name), &name, wanted).await?;
    let users = admin_secret::users_yaml(cluster, &password.text)?;
    let files = |broker_yaml: &str| {
        [WantedFile::new(config_map::FILE, broker_yaml), WantedFile::new(admin_secret::FILE, &users)]
    };
    let there = find(client, cluster, &kind::<ConfigMap>(), &config_map::name(&name)).await?;
    let (broker_yaml, fault) = broker_yaml(client, cluster, image, there.as_ref()).await?;
    apply(client, cluster, &kind::<Service>(), pods_service::pods_service(cluster)).await?;
    apply(client, cluster, &kind::<Service>(), client_service::client_service(cluster)).await?;
    quantity::check(cluster)?;
    let set = stateful_set::stateful_set(cluster, image);
    if let (existing, Some(pod)) = &before
        && stateful_set::replaces_pod(&set, existing)
    {
        let certificate = tls.as_ref().map_or(&[][..], |tls| &tls.own);
        match preflight::check(client, cluster, (&set, image), &broker_yaml, certificate).await {
            Ok(()) => {}
            Err(error @ Error::Kubernetes(_)) => return Err(error),
            Err(fault) => {
                let tls = certificates(client, cluster, stateful_set::tls_secret(pod)).await?;
                return Ok(Files {
                    files: files(file_of(there.as_ref()).unwrap_or_default()),
                    fault: Some(fault),
                    is_held: true,
                    tls,
                });
            }
        }
    }
    if fault.is_none() {
        let in_force = status.configuration.as_ref().map(|known| &*known.sha256);
        let keep =
            |wanted: &mut Value, there: &Value| refused_configuration::keep_before(wanted, there, in_force);
        apply_over(
            client,
            cluster,
            &kind::<ConfigMap>(),
            config_map::config_map(cluster, &broker_yaml),
            keep,
        )
        .await?;
    }
    apply_over(client, cluster, &kind::<StatefulSet>(), set, stateful_set::keep).await?;
    preflight::clean_up(client, cluster).await?;
    monitor(context, cluster).await?;
    Ok(Files { files: files(&broker_yaml), fault, is_held: false, tls })
}

fn file_of(config_map: Option<&DynamicObject>) -> Option<&str> {
    config_map?.data["data"][config_map::FILE].as_str()
}

/// The broker.yaml of the spec. If that is not possible, the file of the existing ConfigMap is returned with the reason.
async fn broker_yaml(
    client: &Client,
    cluster: &BrokerCluster,
    image: &str,
    there: Option<&DynamicObject>,
) -> Result<(String, Option<Error>), Error> {
    let issuer = if cluster.spec.service_account_logins {
        service_accounts::issuer(client).await.map(Some)
    } else {
        Ok(None)
    };
    let wanted = issuer.and_then(|issuer| config_map::broker_yaml(&cluster.spec, issuer)).and_then(|file| {
        match refused_configuration::reason(there, &file, image) {
            Some(reason) => Err(Error::Configuration(reason)),
            None => Ok(file),
        }
    });
    match (wanted, file_of(there)) {
        (Ok(file), _) => Ok((file, None)),
        (Err(fault), Some(file)) if config_map::has_tls(file) == cluster.spec.tls.is_some() => {
            Ok((file.to_owned(), Some(fault)))
        }
        // A new pod would have no file that it can start with.
        (Err(fault), _) => Err(fault),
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

/// Writes the PodMonitor, if the Prometheus operator is installed.
async fn monitor(context: &Context, cluster: &BrokerCluster) -> Result<(), Error> {
    let (client, kind) = (&context.client, pod_monitor::kind());
    match client.list_api_group_resources(&kind.api_version).await {
        Ok(known) if known.resources.iter().any(|resource| resource.kind == kind.kind) => {}
        Ok(_) => return Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    if cluster.spec.monitoring.pod_monitor {
        apply(client, cluster, &kind, pod_monitor::pod_monitor(cluster)).await
    } else {
        remove(client, cluster, &kind, &cluster.name_any()).await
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
            let waiting = status.configuration.as_ref().map(|known| known.waiting_for_restart.join(", "));
            Ok(Health::ready(match waiting.filter(|keys| !keys.is_empty()) {
                Some(keys) => format!("the broker is ready; restart it to apply {keys}"),
                None => "the broker is ready".into(),
            }))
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
    if let ReadResult::Found(overview) = broker.client.get::<Overview>("/api/overview").await? {
        status.version = Some(overview.product_version);
    }
    let Some(found) = configuration::read(&broker.client).await? else {
        return Ok(ConfigurationState::UpToDate);
    };
    let in_force = configuration::compare_files(&found, &wanted.files);
    let is_as_asked = in_force == ConfigurationState::UpToDate && wanted.fault.is_none();
    let before = status.configuration.as_ref().and_then(|known| known.generation);
    status.configuration = Some(Configuration {
        sha256: configuration::broker_yaml(&found).unwrap_or_default(),
        generation: if is_as_asked { cluster.metadata.generation } else { before },
        waiting_for_restart: found.waiting_for_restart,
    });
    Ok(in_force)
}

/// Writes the status of a cluster if it has changed, and returns when to check it again.
async fn report(
    context: &Context,
    cluster: &Guarded<BrokerCluster>,
    generation: i64,
    before: &BrokerClusterStatus,
    mut status: BrokerClusterStatus,
    health: &Health,
) -> Result<Action, Error> {
    let now = Timestamp::now();
    status.observed_generation = generation;
    status.conditions = status::conditions(&before.conditions, health, generation, now);
    if status != *before {
        reports::write_status(context, cluster, &status).await?;
    }
    if !status::matches(&before.conditions, health) {
        reports::report_change(context, cluster, health).await;
    }
    Ok(Action::requeue(if health.progressing {
        backoff(status::progressing_for(&status.conditions, now))
    } else {
        CHECK_EVERY
    }))
}

fn kind<K: Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

#[cfg(test)]
mod tests;
