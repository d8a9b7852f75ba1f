//! Operators' requests about nodes: draining them, moving their replicas away, and balancing the leaders.

use crate::cluster::context::Node;
use crate::cluster::map::layout::{Duty, Layout, LayoutChange, REPLICAS, Traits};
use crate::cluster::map::{Change, Map, Proposal};
use fairlead_cluster_api::NodeId;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::CloseReason;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What this node knows about a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberReport {
    /// The node's name.
    pub name: Arc<str>,
    /// What the node's configuration has set.
    pub traits: Traits,
    /// What an operator has set.
    pub duty: Duty,
    /// The sections in which the node's configuration differs from this node's.
    pub differences: Vec<&'static str>,
}

/// Why a request about a node was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum DutyError {
    /// No member has this name.
    #[error("the cluster has no node {0:?}, expected one of {1:?}")]
    UnknownNode(String, Vec<Arc<str>>),
    /// All other nodes are down or drained.
    #[error("{0} is the last node that serves clients; start or resume another node first")]
    LastServing(String),
    /// Groups would have fewer than three replicas.
    #[error(
        "without {0}, replicated queues would have only two replicas and survive no failure; add a node first, or add --shrink"
    )]
    NeedsShrink(String),
    /// The remaining node could not commit the removal.
    #[error(
        "a single node would remain, which is no majority; stop {0} and run `fairlead ctl cluster forget {0} --lost`"
    )]
    LastPeer(String),
    /// The change may still take effect.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

pub(super) fn change_of_duty(map: &Map, name: &str, duty: Duty) -> Result<LayoutChange, DutyError> {
    let (layout, names) = (&map.head.layout, &map.head.names);
    let node = names.iter().find(|(_, known)| ***known == *name).map(|(node, _)| *node);
    let node =
        node.ok_or_else(|| DutyError::UnknownNode(name.to_owned(), names.values().cloned().collect()))?;
    let others = |condition: &dyn Fn(NodeId) -> bool| {
        names.keys().filter(|other| **other != node && condition(**other)).count()
    };
    let is_living = |node| map.living_nodes().any(|it| it == node);
    let (serving, staying) = (
        others(&|it| layout.duty(it) == Duty::Serving && is_living(it)),
        others(&|it| !layout.is_leaving(it)),
    );
    match duty {
        Duty::Drained | Duty::Leaving { .. } if serving == 0 => Err(DutyError::LastServing(name.to_owned())),
        Duty::Leaving { .. } if staying < 2 => Err(DutyError::LastPeer(name.to_owned())),
        Duty::Leaving { shrink: false } if staying < REPLICAS && layout.has_groups() => {
            Err(DutyError::NeedsShrink(name.to_owned()))
        }
        // A leaving node is drained already, and its removal must go on.
        Duty::Drained if layout.is_leaving(node) => Ok(LayoutChange::Duty(node, layout.duty(node))),
        Duty::Serving | Duty::Drained | Duty::Leaving { .. } => Ok(LayoutChange::Duty(node, duty)),
    }
}

/// Returns when every node has applied the change.
pub(super) async fn change_layout(
    node: &Node,
    decide: impl Fn(&Map) -> Result<LayoutChange, DutyError> + Sync,
) -> Result<(), DutyError> {
    if !node.cluster.has_joined() {
        return Err(Unavailable::NotJoined.into());
    }
    node.agree(|| {
        let map = node.cluster.map.lock();
        let change = decide(&map)?;
        // The moves that a removal causes could outdate the proposals of a repeated command until its timeout.
        let is_repeated =
            matches!(change, LayoutChange::Duty(node, duty) if map.head.layout.duty(node) == duty);
        Ok(((), (!is_repeated).then(|| Proposal::new(map.head.version, Change::Layout(change)))))
    })
    .await
}

/// Closes this node's connections when it is drained.
pub(super) fn follow_duty(node: &Node, layout: &Layout) {
    let is_drained = node.cluster.nodes().own.is_some_and(|own| layout.duty(own) != Duty::Serving);
    match (node.cluster.is_drained.swap(is_drained, Ordering::SeqCst), is_drained) {
        (false, true) => {
            tracing::warn!("this node is drained: it refuses clients until `fairlead ctl cluster resume`");
            // This kind of close makes the client libraries of both protocols reconnect.
            let reason = CloseReason::NodeLost(Unavailable::Drained.to_string());
            node.services.connections().close_open(&reason);
        }
        (true, false) => tracing::info!("this node is no longer drained"),
        (false, false) | (true, true) => {}
    }
}
