//! Reconciles the pod and the configuration of a BrokerCluster with one broker.

use super::broker_objects::{self, Files};
use super::configuration::{self, ConfigurationState};
use super::findings::Findings;
use super::{diagnosis, members, refused_configuration, restore, volumes};
use crate::brokers::Broker;
use crate::context::Context;
use crate::controllers::common::apply::{find, kind};
use crate::controllers::pods::{self, PodState, missing};
use crate::crd::{BrokerCluster, BrokerClusterStatus};
use crate::error::Error;
use crate::resources::stateful_set;
use crate::status::Health;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Writes the broker's objects, and returns its state. `set` is null if there is no StatefulSet.
///
/// # Errors
/// Why the broker does not match its spec.
pub async fn reconcile(
    context: &Context,
    cluster: &BrokerCluster,
    image: &str,
    (set, pods): (Value, &[Pod]),
    findings: &mut Findings,
) -> Result<Health, Error> {
    let (client, name) = (&context.client, cluster.name_any());
    // The user may have withdrawn the growth to a cluster.
    members::remove_network_policy(client, cluster).await?;
    let wanted = stateful_set::stateful_set(cluster, image);
    let files = broker_objects::write(context, cluster, wanted, findings, (set, pods)).await;
    let Findings { status, serves, .. } = &mut *findings;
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
            check_configuration(context, cluster, pod, files, findings).await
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

/// Checks which configuration the broker has, and lets kubelet bring it the new one.
async fn check_configuration(
    context: &Context,
    cluster: &BrokerCluster,
    pod: &Pod,
    wanted: Files,
    findings: &mut Findings,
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
    let compared = compare(cluster, &broker, &wanted, &mut findings.status).await;
    if compared.is_ok() {
        diagnosis::ask_broker(cluster, &broker, &pod.name_any(), findings).await;
        volumes::check_data(cluster, &broker.client, findings).await;
        restore::warn_about_bridges(cluster, &broker.client, findings).await;
    }
    let status = &findings.status;
    match compared {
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
    let found = configuration::read(&broker.client).await?;
    let in_force = configuration::compare_files(&found, &wanted.files);
    let matches_spec = in_force == ConfigurationState::UpToDate && wanted.fault.is_none();
    configuration::record(cluster, &found, matches_spec, status);
    Ok(in_force)
}
