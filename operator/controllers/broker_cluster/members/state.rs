//! The observed state of a cluster. It contains everything that a decision depends on, so the operator needs no
//! memory of its earlier steps.

use crate::resources::stateful_set;
pub use fairlead_api::cluster::{Cluster as View, ClusterNode as Member};
use std::collections::BTreeMap;

/// A cluster, as Kubernetes and its brokers report it.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// The name of the BrokerCluster.
    pub name: String,
    /// `spec.replicas`.
    pub wanted: usize,
    /// `spec.upgradePaused`.
    pub is_paused: bool,
    /// `spec.acceptDataLoss`.
    pub accepted_losses: Vec<String>,
    /// `status.clusterId`, which is the only trace of a cluster that has lost all its volumes.
    pub known_cluster: Option<String>,
    /// The replicas of the StatefulSet.
    pub size: usize,
    /// Whether Kubernetes has processed the latest change of the StatefulSet.
    pub is_set_current: bool,
    /// The pods by ordinal.
    pub pods: BTreeMap<usize, PodState>,
    /// The volume claims by ordinal.
    pub claims: BTreeMap<usize, Claim>,
}

/// One pod.
#[derive(Clone, Debug, Default)]
pub struct PodState {
    /// The name of its Kubernetes node, once it is scheduled.
    pub host: Option<String>,
    /// Whether Kubernetes has lost contact with that node.
    pub is_host_down: bool,
    pub is_ready: bool,
    pub is_terminating: bool,
    /// Whether it runs a single broker instead of a cluster node.
    pub is_single: bool,
    /// Whether it has an older template than the StatefulSet.
    pub is_outdated: bool,
    /// Whether its broker has started with another zone than the one it is in.
    pub has_wrong_zone: bool,
    /// The reason and the message, if it cannot start.
    pub problem: Option<(String, String)>,
    /// The readiness gate that keeps it from being ready.
    pub closed_gate: Option<String>,
    /// The cluster as its broker sees it, if the broker responds.
    pub view: Option<View>,
}

/// One volume claim.
#[derive(Clone, Copy, Debug, Default)]
pub struct Claim {
    /// Whether it has ever had a volume.
    pub has_volume: bool,
    pub is_terminating: bool,
}

impl State {
    /// The name of a pod, which is also the name of its node in the cluster.
    pub fn pod_name(&self, ordinal: usize) -> String {
        stateful_set::pod_name(&self.name, ordinal)
    }

    /// The views of all pods that belong to a cluster.
    pub fn views(&self) -> impl Iterator<Item = &View> {
        self.pods.values().filter_map(|pod| pod.view.as_ref()).filter(|view| view.cluster.is_some())
    }

    /// The best-informed view: that of the leader, or of another node with a majority.
    pub fn view(&self) -> Option<&View> {
        self.views().max_by_key(|view| {
            (view.is_authoritative(), view.leader.as_ref() == Some(&view.name), view.applied)
        })
    }

    /// The entry that `spec.acceptDataLoss` lacks, if the pods have formed another cluster than the known one.
    pub fn unaccepted_replacement(&self) -> Option<String> {
        let (known, found) = (self.known_cluster.as_ref()?, self.view()?.cluster.as_ref()?);
        Some(format!("{}/{known}", self.name))
            .filter(|entry| known != found && !self.accepted_losses.contains(entry))
    }

    /// The next value of `status.clusterId`. It stays until the user has accepted the loss of that cluster.
    pub fn cluster_id(&self) -> Option<String> {
        let is_settled =
            |view: &&View| view.is_authoritative() && self.views().all(|it| it.cluster == view.cluster);
        match self.view().filter(is_settled) {
            Some(view) if self.unaccepted_replacement().is_none() => view.cluster.clone(),
            _ => self.known_cluster.clone(),
        }
    }

    /// Why a member cannot stop without an outage. Every other pod is asked, because two pods may both reach the
    /// leader but not each other, for example while DNS still has their old addresses.
    pub fn stop_blocker(&self, name: &str) -> Option<String> {
        let mut others = (0..self.size).filter(|ordinal| self.pod_name(*ordinal) != name);
        others.find_map(|ordinal| {
            let Some(view) = self.pods.get(&ordinal).and_then(|pod| pod.view.as_ref()) else {
                return Some(format!("pod '{}' does not respond to the operator", self.pod_name(ordinal)));
            };
            match view.members().find(|member| member.name != name && !member.is_up()) {
                Some(absent) => Some(format!("pod '{}' does not reach pod '{}'", view.name, absent.name)),
                None => view.member(name)?.stop_blocker.clone(),
            }
        })
    }

    /// Why the cluster would not survive the loss of just any one more member.
    pub fn missing_redundancy(&self) -> Option<String> {
        if self.view().is_none_or(|view| view.groups.is_empty()) {
            return Some("the groups of replicated queues do not exist yet".into());
        }
        let mut names = (0..self.size).map(|ordinal| self.pod_name(ordinal));
        names.find_map(|name| Some(format!("pod '{name}' must not stop yet: {}", self.stop_blocker(&name)?)))
    }

    /// The number of pods that serve clients.
    pub fn ready_pods(&self) -> usize {
        self.pods.values().filter(|pod| pod.serves()).count()
    }

    /// The first pod, if it still runs a single broker.
    pub fn single_broker(&self) -> Option<&PodState> {
        self.pods.get(&0).filter(|pod| pod.is_single && !pod.is_terminating)
    }

    /// The number of pods that gives every existing volume its pod.
    pub fn claimed_size(&self) -> usize {
        self.claims.last_key_value().map_or(0, |(ordinal, _)| ordinal + 1)
    }

    /// Whether the user has withdrawn the growth of a single broker, and nothing of it is left to delete.
    pub fn is_single_again(&self) -> bool {
        self.wanted == 1
            && self.single_broker().is_some()
            && (self.size, self.pods.len(), self.claimed_size()) == (1, 1, 1)
    }
}

impl PodState {
    /// Whether the Service sends clients to the pod.
    pub fn serves(&self) -> bool {
        self.is_ready && !self.is_terminating
    }
}

/// The entry of `spec.acceptDataLoss` for a member. The id keeps it from applying to a later volume.
pub fn loss_token(member: &Member) -> String {
    format!("{}/{}", member.name, member.id.as_deref().unwrap_or_default())
}
