//! The way between a group's leader and a source.

use crate::cluster::link::nodes::Nodes;
use crate::cluster::link::peer::Peer;
use crate::cluster::wire::Record;
use crate::cluster::wire::group::GroupMessage;
use crate::model::Place;
use fairlead_cluster_api::replication::GroupId;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum Route {
    /// Both are in this process.
    Here,
    Link(Arc<Peer>),
}

impl Route {
    /// The name of the node at the other end.
    pub(crate) fn node_name(&self, nodes: &Nodes) -> Option<Arc<str>> {
        let Route::Link(peer) = self else { return Some(nodes.name_of(nodes.own?)) };
        if let Place::Node(node) = peer.place { Some(nodes.name_of(node)) } else { None }
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self, Route::Link(peer) if peer.is_closed())
    }
}

/// Sends a message with records over the link to another node.
pub(crate) fn send(peer: &Peer, group: GroupId, message: GroupMessage, records: &[u8]) {
    peer.write(|writer| {
        writer.records(records);
        Record::Group(group, message)
    });
}
