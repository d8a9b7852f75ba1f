//! Reconciles a BrokerCluster with several brokers. Each pass observes the cluster, and takes at most one step.
//!
//! - `observe`, `state`: read the pods, the claims and each broker's view of the cluster.
//! - `plan`: decides the next step, without any input or output.
//! - `execute`: carries the step out.
//! - `objects`: writes the Kubernetes objects that only a cluster has.
//! - `conditions`: describes the replicas in the status.

pub mod conditions;
mod execute;
mod objects;
mod observe;
mod plan;
mod state;

use super::broker_objects::{self, Files};
use super::configuration::{self, ConfigurationState, WantedFile};
use super::findings::Findings;
use super::{claims, diagnosis, refused_configuration, restore};
use crate::context::Context;
use crate::controllers::common::apply::{find, kind};
use crate::crd::{BrokerCluster, BrokerClusterStatus};
use crate::error::Error;
use crate::fields;
use crate::resources::link_tls::Stage;
use crate::resources::{member_pod, members_config_map, stateful_set};
use crate::status::Health;
use execute::Executor;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt};
pub use objects::remove_network_policy;
use observe::{Contacts, Inventory};
use serde_json::{Value, json};
use state::State;
use tracing::info;

/// Whether the pods are, or are to become, the nodes of a cluster. `set` is null if there is no StatefulSet.
///
/// # Errors
/// When the API server does not answer.
pub async fn is_cluster(
    client: &Client,
    cluster: &BrokerCluster,
    set: &Value,
    pods: &[Pod],
) -> Result<bool, Error> {
    if cluster.spec.replicas > 1 {
        Ok(true)
    } else if set.is_null() {
        Ok(claims::list(client, cluster).await?.keys().any(|ordinal| *ordinal > 0))
    } else if member_pod::is_template_of(set) {
        let inventory = Inventory::read(client, cluster, pods).await?;
        Ok(!inventory.state(cluster, set, &Contacts::new()).is_single_again())
    } else {
        Ok(false)
    }
}

/// Writes the objects of a cluster, takes the next step, and returns the state of the cluster.
///
/// # Errors
/// Why the objects cannot be written, or why the step has failed.
pub async fn reconcile(
    context: &Context,
    cluster: &BrokerCluster,
    image: &str,
    (set, pods): (Value, &[Pod]),
    findings: &mut Findings,
) -> Result<Health, Error> {
    let client = &context.client;
    let inventory = Inventory::read(client, cluster, pods).await?;
    // Only a step changes the size. A new StatefulSet therefore begins with the pods that it adopts, if any.
    let size = if set.is_null() { inventory.orphaned_size() } else { stateful_set::size(&set) };
    let is_new = !member_pod::is_template_of(&set) && !pods.iter().any(member_pod::is_member);
    let member_files = objects::write_members(client, cluster, &inventory, size, is_new).await?;
    let mut stages = Stage::of_members(pods);
    stages.extend(member_pod::is_template_of(&set).then(|| Stage::of_set(&set)));
    let stage = Stage::next(cluster.spec.encrypt_links, &stages);
    findings.status.links_encrypted = Some(stages.iter().chain([&stage]).all(|it| *it == Stage::Required));
    let files = async {
        objects::write_protection(client, cluster).await?;
        if stages.iter().chain([&stage]).any(|it| *it != Stage::Plain) {
            objects::write_link_certificate(client, cluster).await?;
        }
        let mut wanted = stateful_set::clustered(cluster, image, size);
        stage.apply_to(&mut wanted, &cluster.name_any());
        broker_objects::write(context, cluster, wanted, findings, (set, pods)).await
    };
    // A wrong spec must not keep the cluster from being repaired.
    let files = match files.await {
        Err(error @ Error::Kubernetes(_)) => return Err(error),
        files => files,
    };
    let set = json!(find(client, cluster, &kind::<StatefulSet>(), &cluster.name_any()).await?);
    findings.status.image = Some(stateful_set::image(&set).unwrap_or(image).to_owned());
    if !member_pod::is_template_of(&set) {
        // More pods from the old template would be independent brokers behind one Service.
        findings.serves = pods.iter().any(fields::serves);
        return Err(files?
            .fault
            .unwrap_or_else(|| Error::Waiting("the StatefulSet does not exist yet".into())));
    }
    let contacts = inventory.contact(context, cluster).await;
    let mut state = inventory.state(cluster, &set, &contacts);
    observe::explain_problems(client, cluster, &mut state).await?;
    describe(&state, findings);
    for (ordinal, contact) in &contacts {
        if let Ok(contact) = contact {
            diagnosis::ask_broker(cluster, &contact.broker, &state.pod_name(*ordinal), findings).await;
        }
    }
    let informed = state.view().and_then(|view| contacts.get(&stateful_set::ordinal(&view.name)?));
    if let Some(Ok(contact)) = informed {
        restore::warn_about_bridges(cluster, &contact.broker.client, findings).await;
    }
    let tls = files.as_ref().ok().map(|files| &files.tls);
    context.brokers.forget_if_stale(cluster, pods, tls).await;

    let plan = plan::plan(&state);
    let executor = Executor { client, cluster, inventory: &inventory, contacts: &contacts, state: &state };
    let configured = match files {
        Ok(files) => check_configuration(&executor, files, &member_files, &mut findings.status).await,
        Err(error) => Err(error),
    };
    if let Some(step) = &plan.step {
        info!(namespace = cluster.namespace(), name = cluster.name_any(), ?step, "changing the cluster");
        executor.execute(step).await?;
    }
    match configured {
        Err(error) if !plan.health.degraded && (plan.health.ready || !error.is_temporary()) => Err(error),
        Ok(()) if plan.health.ready => Ok(configuration::ready(&plan.health.message, &findings.status)),
        Ok(()) | Err(_) => Ok(plan.health),
    }
}

fn describe(state: &State, findings: &mut Findings) {
    let quorum = conditions::cluster_quorum(state);
    // Tools that wait for Ready must not mistake an empty successor for the cluster.
    findings.serves =
        quorum.holds != Some(false) && state.ready_pods() > 0 && state.unaccepted_replacement().is_none();
    findings.quorum = Some(quorum);
    findings.is_redundant = state.missing_redundancy().is_none();
    findings.has_update_failed = conditions::has_update_failed(state);
    if let Some(view) = state.view() {
        findings.status.members = view.members().map(|member| member.name.clone()).collect();
    }
    findings.status.cluster_id = state.cluster_id();
    findings.status.leader = state.view().and_then(|view| view.leader.clone());
}

/// Checks that every running broker has loaded its files, and lets kubelet bring them to the others.
async fn check_configuration(
    seen: &Executor<'_>,
    mut files: Files,
    member_files: &Value,
    status: &mut BrokerClusterStatus,
) -> Result<(), Error> {
    let Executor { client, cluster, inventory, contacts, state } = *seen;
    let pods: Vec<Pod> = inventory.pods.values().cloned().collect();
    refused_configuration::put_back_after_crash(client, cluster, &pods, status).await?;
    let (mut delay, mut loaded) = (None, Vec::new());
    for (ordinal, contact) in contacts {
        let (pod, name) = (&inventory.pods[ordinal], state.pod_name(*ordinal));
        // A pod keeps its broker.yaml while TLS is being enabled or disabled.
        let keeps_file = stateful_set::tls_secret(pod).is_some() != files.tls.is_some();
        let mut wanted = files.files[usize::from(keeps_file)..].to_vec();
        let own = members_config_map::file_name(&name);
        let own_file = member_files[&own].as_str().filter(|_| member_pod::is_member(pod));
        wanted.extend(own_file.map(|file| WantedFile::new(&own, file)));
        let (broker, found) = match contact {
            Ok(observe::Contact { broker, configuration, .. }) => (broker, configuration),
            Err(error) => {
                // A new password or certificate in a Secret is a new configuration too.
                if matches!(error, Error::Login(_)) || files.tls.is_some() && fields::is_ready(pod) {
                    configuration::request_refresh(client, pod).await?;
                }
                delay = Some(format!("pod '{name}' cannot be checked: {error}"));
                continue;
            }
        };
        match configuration::compare_files(found, &wanted) {
            ConfigurationState::UpToDate if keeps_file => {}
            ConfigurationState::UpToDate => loaded.push((broker, found)),
            // An old pod may refuse a configuration that is right for its replacement.
            ConfigurationState::Refused(_) if state.pods[ordinal].is_outdated => {}
            ConfigurationState::Refused(reason) => {
                refused_configuration::put_back(client, cluster, status.image.as_deref(), &reason).await?;
                return Err(Error::Configuration(reason));
            }
            ConfigurationState::Outdated => {
                configuration::request_refresh(client, pod).await?;
                delay = Some(format!("waiting for pod '{name}' to load the new configuration"));
            }
        }
    }
    // The pod that has run the longest has the most keys that wait for a restart.
    let oldest = loaded.into_iter().max_by_key(|(_, found)| found.waiting_for_restart.len());
    if let Some((broker, found)) = oldest.filter(|_| delay.is_none()) {
        configuration::record_version(&broker.client, status).await?;
        configuration::record(cluster, found, files.fault.is_none(), status);
    }
    files.fault.take().or(delay.map(Error::Waiting)).map_or(Ok(()), Err)
}
