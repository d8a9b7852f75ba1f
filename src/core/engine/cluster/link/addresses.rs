//! The addresses at which clients can reach the nodes that serve. Each node sends its own over its links.

use super::nodes::Nodes;
use crate::cluster::wire::Record;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The addresses of each node that has any, in a fixed order.
pub type NodeAddresses = Vec<Vec<String>>;

#[derive(Default)]
pub(crate) struct Addresses {
    /// Rank: leaf.
    own: Mutex<Vec<String>>,
    all: watch::Sender<NodeAddresses>,
}

impl Addresses {
    pub(crate) fn set_own(&self, addresses: Vec<String>) {
        *self.own.lock() = addresses;
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<NodeAddresses> {
        self.all.subscribe()
    }

    /// Sends this node's addresses over the links that lack them, and publishes changes of the list.
    pub(crate) fn exchange(&self, nodes: &Nodes, is_drained: bool) {
        let own = if is_drained { Vec::new() } else { self.own.lock().clone() };
        let mut all = vec![own.clone()];
        for peer in nodes.node_peers() {
            let mut addresses = peer.addresses.lock();
            if addresses.sent != own {
                addresses.sent.clone_from(&own);
                peer.send(Record::Addresses(own.clone()));
            }
            all.push(addresses.received.clone());
        }
        all.retain(|addresses| !addresses.is_empty());
        all.sort();
        self.all.send_if_modified(|known| {
            *known != all && {
                *known = all;
                true
            }
        });
    }
}

/// The addresses that have crossed one link.
#[derive(Debug, Default)]
pub(crate) struct LinkAddresses {
    sent: Vec<String>,
    pub(crate) received: Vec<String>,
}
