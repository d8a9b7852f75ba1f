//! Reads the state of a cluster from Kubernetes and from each of its brokers.

use super::state::{Claim, PodState, State, View};
use crate::broker_client::ReadResult;
use crate::brokers::Broker;
use crate::context::Context;
use crate::controllers::broker_cluster::claims::{self, by_ordinal};
use crate::controllers::broker_cluster::configuration;
use crate::controllers::pods::{self, missing};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::fields;
use crate::resources::{member_pod, stateful_set};
use fairlead_api::configuration::ConfigurationStatus;
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use kube::api::Api;
use kube::{Client, ResourceExt};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a pod may take to respond. A pod on a failed node must not delay the decisions about the others.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The annotation of a claim with the node that the scheduler has chosen for its first pod.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// The Kubernetes objects of a cluster, by ordinal.
pub struct Inventory {
    pub pods: BTreeMap<usize, Pod>,
    pub claims: BTreeMap<usize, PersistentVolumeClaim>,
    /// The Kubernetes node on which each pod runs, or is about to run.
    hosts: BTreeMap<usize, Host>,
}

struct Host {
    zone: Option<String>,
    is_down: bool,
}

/// A broker that has responded.
pub struct Contact {
    pub broker: Arc<Broker>,
    pub configuration: ConfigurationStatus,
    view: Option<View>,
}

/// The brokers of the running pods by ordinal, or why they did not respond.
pub type Contacts = BTreeMap<usize, Result<Contact, Error>>;

fn has_volume(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some())
}

impl Inventory {
    /// Reads the claims and the Kubernetes nodes that belong to these pods.
    pub async fn read(client: &Client, cluster: &BrokerCluster, pods: &[Pod]) -> Result<Self, Error> {
        let pods = by_ordinal(pods.to_vec(), |ordinal| stateful_set::pod_name(&cluster.name_any(), ordinal));
        let claims = claims::list(client, cluster).await?;
        // A new claim names its node while the volume is provisioned, so the zone is known before the pod starts.
        let selected = claims.iter().filter(|(_, claim)| !has_volume(claim));
        let selected =
            selected.filter_map(|(ordinal, it)| Some((*ordinal, it.annotations().get(SELECTED_NODE)?)));
        let scheduled = pods.iter().filter_map(|(ordinal, pod)| Some((*ordinal, pods::host_name(pod)?)));
        let names: BTreeMap<usize, &String> = selected.chain(scheduled).collect();
        let (nodes, mut hosts) = (Api::<Node>::all(client.clone()), BTreeMap::new());
        for (ordinal, name) in names {
            let Some(node) = nodes.get_opt(name).await? else { continue };

            let zone = node.labels().get(member_pod::ZONE_LABEL).filter(|zone| !zone.is_empty()).cloned();
            hosts.insert(ordinal, Host { zone, is_down: pods::is_node_down(&node) });
        }
        Ok(Self { pods, claims, hosts })
    }

    /// Updates the zones of the pods whose Kubernetes node is known. The others probably return to their last zone.
    pub fn update_zones(&self, zones: &mut BTreeMap<usize, String>) {
        for (ordinal, host) in &self.hosts {
            match &host.zone {
                Some(zone) => zones.insert(*ordinal, zone.clone()),
                None => zones.remove(ordinal),
            };
        }
    }

    /// The size of a StatefulSet that was deleted without its pods, or 0. A smaller successor would delete pods.
    pub fn orphaned_size(&self) -> usize {
        let has_orphans = self.pods.values().any(|pod| pod.metadata.deletion_timestamp.is_none());
        let last = self.pods.keys().chain(self.claims.keys()).max();
        last.filter(|_| has_orphans).map_or(0, |ordinal| ordinal + 1)
    }

    fn is_host_down(&self, ordinal: usize) -> bool {
        self.hosts.get(&ordinal).is_some_and(|host| host.is_down)
    }

    /// Asks all running brokers at the same time.
    pub async fn contact(&self, context: &Context, cluster: &BrokerCluster) -> Contacts {
        let running =
            self.pods.iter().filter(|(ordinal, pod)| pods::is_running(pod) && !self.is_host_down(**ordinal));
        let ask = async |ordinal: usize, pod: &Pod| {
            let response = tokio::time::timeout(RESPONSE_TIMEOUT, contact(context, cluster, pod)).await;
            let silent = |_| Err(Error::Waiting(format!("pod '{}' does not respond", pod.name_any())));
            (ordinal, response.unwrap_or_else(silent))
        };
        let mut requests = Vec::new();
        for (ordinal, pod) in running {
            requests.push(ask(*ordinal, pod));
        }
        join_all(requests).await.into_iter().collect()
    }

    /// Combines these objects with the StatefulSet and with the responses of the brokers.
    pub fn state(&self, cluster: &BrokerCluster, set: &Value, contacts: &Contacts) -> State {
        let pod_state = |(ordinal, pod): (&usize, &Pod)| {
            let contact = contacts.get(ordinal).and_then(|contact| contact.as_ref().ok());
            let mut waiting = contact.iter().flat_map(|it| &it.configuration.waiting_for_restart);
            let state = PodState {
                host: pods::host_name(pod).cloned(),
                is_host_down: self.is_host_down(*ordinal),
                is_ready: fields::is_ready(pod),
                is_terminating: pod.metadata.deletion_timestamp.is_some(),
                is_single: !member_pod::is_member(pod),
                is_outdated: pods::is_outdated(pod, set),
                has_wrong_zone: waiting.any(|key| key == "cluster.zone"),
                problem: pods::problem(pod).map(|it| (it.reason().to_owned(), it.to_string())),
                closed_gate: pods::closed_gate(pod),
                view: contact.and_then(|contact| contact.view.clone()),
            };
            (*ordinal, state)
        };
        let claim = |(ordinal, claim): (&usize, &PersistentVolumeClaim)| {
            let is_terminating = claim.metadata.deletion_timestamp.is_some();
            (*ordinal, Claim { has_volume: has_volume(claim), is_terminating })
        };
        State {
            name: cluster.name_any(),
            wanted: usize::try_from(cluster.spec.replicas).unwrap_or_default(),
            is_paused: cluster.spec.upgrade_paused,
            accepted_losses: cluster.spec.accept_data_loss.clone(),
            known_cluster: cluster.status.as_ref().and_then(|status| status.cluster_id.clone()),
            size: stateful_set::size(set),
            is_set_current: set["status"]["observedGeneration"] == set["metadata"]["generation"],
            pods: self.pods.iter().map(pod_state).collect(),
            claims: self.claims.iter().map(claim).collect(),
        }
    }
}

async fn contact(context: &Context, cluster: &BrokerCluster, pod: &Pod) -> Result<Contact, Error> {
    let broker = context.brokers.connect(&cluster.name_any(), pod).await?;
    let view = match broker.client.get("/api/cluster").await? {
        ReadResult::Found(view) => Some(view),
        ReadResult::Missing | ReadResult::TooLarge => None,
    };
    let configuration = configuration::read(&broker.client).await?;
    Ok(Contact { broker, configuration, view })
}

/// Replaces the problems of pods with their causes, such as a missing StorageClass.
pub async fn explain_problems(
    client: &Client,
    cluster: &BrokerCluster,
    state: &mut State,
) -> Result<(), Error> {
    for problem in state.pods.values_mut().filter_map(|pod| pod.problem.as_mut()) {
        let (reason, message) = problem.clone();
        let cause = missing::find_cause(client, cluster, Error::Pod { reason, message }).await?;
        *problem = (cause.reason().to_owned(), cause.to_string());
    }
    Ok(())
}
