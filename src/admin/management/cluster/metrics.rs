//! The metrics of a node of a cluster.

use super::{Cluster, is_member};
use crate::MetricsError;
use crate::metrics::journal::{counter, gauge, histogram};
use fairlead_cluster::{CommitTimes, NodeState, Status};
use fairlead_engine::cluster::{COMPARED_SECTIONS, GroupReport};
use fairlead_engine::report::Distribution;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, IntGaugeVec, Opts};

const STATES: [(NodeState, &str); 4] = [
    (NodeState::Up, "up"),
    (NodeState::Joining, "joining"),
    (NodeState::Silent, "silent"),
    (NodeState::Down, "down"),
];

impl Cluster {
    pub(crate) fn families(&self) -> Result<Vec<MetricFamily>, MetricsError> {
        let status = self.node.status();
        let CommitTimes { count, seconds, buckets } = status.commit_times;
        let times = Distribution {
            below: CommitTimes::BOUNDS.into_iter().zip(buckets).collect(),
            count,
            sum: seconds,
        };
        let has_leader = status.leader.is_some() && status.has_majority;
        let mut families = vec![
            gauge(
                "cluster_joined",
                "1 while this node has joined its cluster.",
                self.broker.has_joined().into(),
            ),
            gauge(
                "cluster_cut_off",
                "1 while this node is partitioned from the cluster and blocks publishers.",
                status.cut_off.into(),
            ),
            gauge(
                "cluster_drained",
                "1 while an operator has drained this node.",
                self.engine.is_drained().into(),
            ),
            gauge(
                "cluster_has_leader",
                "1 while this node knows a leader and sees a majority.",
                has_leader.into(),
            ),
            gauge(
                "cluster_is_leader",
                "1 while this node is the leader.",
                status.leads_in_term.is_some().into(),
            ),
            gauge("cluster_term", "The Raft term, which increases with each election.", status.term as f64),
            gauge(
                "cluster_applied_index",
                "Index of the last Raft log entry that this node has applied.",
                status.applied as f64,
            ),
            gauge(
                "cluster_pending_changes",
                "Metadata changes proposed by this node that are not committed yet.",
                status.pending_changes as f64,
            ),
            counter(
                "cluster_refused_connections",
                "Connections between nodes that failed the handshake.",
                status.refused_connections as f64,
            ),
            histogram(
                "cluster_commit_seconds",
                "Time from proposing a metadata change to applying it on this node.",
                &times,
            ),
        ];
        let groups = self.engine.groups();
        families.push(gauge(
            "groups_without_leader",
            "Groups of replicated queues whose leader is missing or unreachable from this node.",
            groups.iter().filter(|group| group.leader.is_none()).count() as f64,
        ));
        families.push(histogram(
            "group_commit_seconds",
            "Time from proposing an entry to applying it, in the groups that this node leads.",
            &self.engine.group_commit_seconds(),
        ));
        families.extend([of_nodes(&status)?, of_groups(&groups)?, self.of_configurations()?].concat());
        // Prometheus reports a metric without series as an error.
        families.retain(|family| !family.get_metric().is_empty());
        Ok(families)
    }

    fn of_configurations(&self) -> Result<Vec<MetricFamily>, MetricsError> {
        let members = self.engine.members();
        let help = "Linked nodes whose configured users or policies differ from those of this node.";
        let nodes =
            IntGaugeVec::new(Opts::new("fairlead_cluster_configuration_differs", help), &["section"])?;
        for section in COMPARED_SECTIONS {
            let count = members.iter().filter(|member| member.differences.contains(&section)).count();
            nodes.with_label_values(&[section]).set(count as i64);
        }
        Ok(nodes.collect())
    }
}

fn of_nodes(status: &Status) -> Result<Vec<MetricFamily>, MetricsError> {
    let nodes = IntGaugeVec::new(Opts::new("fairlead_cluster_nodes", "Members by state."), &["state"])?;
    let members = || status.nodes.iter().filter(|node| is_member(node));
    for (state, word) in STATES {
        nodes.with_label_values(&[word]).set(members().filter(|node| node.state == state).count() as i64);
    }
    let bytes =
        Opts::new("fairlead_link_bytes_total", "Bytes of client traffic on the link to another node.");
    let bytes = IntCounterVec::new(bytes, &["direction", "peer"])?;
    for peer in members().filter(|node| node.name != status.name) {
        bytes.with_label_values(&["sent", &peer.name]).inc_by(peer.sent_bytes);
        bytes.with_label_values(&["received", &peer.name]).inc_by(peer.received_bytes);
    }
    Ok([nodes.collect(), bytes.collect()].concat())
}

fn of_groups(groups: &[GroupReport]) -> Result<Vec<MetricFamily>, MetricsError> {
    let leader = Opts::new("fairlead_group_leader", "1 while this node leads a group of replicated queues.");
    let leader = IntGaugeVec::new(leader, &["group"])?;
    let behind = Opts::new("fairlead_group_behind_bytes", "Bytes of the leader's log that a replica lacks.");
    let behind = IntGaugeVec::new(behind, &["group", "replica"])?;
    for group in groups {
        let id = group.id.to_string();
        leader.with_label_values(&[&id]).set(group.leads.into());
        // Only the leader exports the lag, so that each replica has one series in the cluster.
        for replica in group.replicas.iter().filter(|_| group.leads) {
            if let Some(lag) = replica.lag {
                behind.with_label_values(&[&*id, &*replica.node]).set(lag.bytes as i64);
            }
        }
    }
    Ok([leader.collect(), behind.collect()].concat())
}
