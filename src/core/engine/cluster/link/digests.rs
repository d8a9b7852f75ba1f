//! Finds nodes whose configuration files differ in their users or policies.
//!
//! These sections apply only on their own node, so a difference makes a login or a queue depend on the node.
//! Each node sends a digest of each section over its links.

use super::nodes::Nodes;
use super::peer::Peer;
use crate::cluster::wire::{Digests, Record};
use crate::model::{Settings, encode_named};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sections of the configuration that nodes compare.
pub const COMPARED_SECTIONS: [&str; 2] = ["users", "policies"];

/// Passwords are left out: a digest would allow guessing them, and equal passwords may have different hashes.
fn digests_of(settings: &Settings) -> Digests {
    let (users, access) = (&settings.authentication.users, &settings.access);
    let tags = users.iter().flat_map(|(name, user)| user.tags.iter().map(move |tag| (name, tag)));
    let permissions = access.permissions.values().flatten();
    let permissions = permissions.map(|it| [&it.user, &it.vhost, &it.configure, &it.write, &it.read]);
    let users = (
        settings.authentication.built_in_guest,
        [unordered(users.keys()), unordered(tags), unordered(access.permissions.keys())],
        [unordered(permissions), unordered(&access.topics), unordered(&access.limits)],
    );
    let hosts = settings.virtual_hosts.iter();
    let policies = hosts.flat_map(|host| host.policies.iter().map(|policy| (&host.name, policy)));
    Digests([unordered([users]), unordered(policies)])
}

/// A checksum that does not depend on the order of the items.
fn unordered(items: impl IntoIterator<Item: Serialize>) -> u32 {
    let mut encoded: Vec<_> = items.into_iter().map(|item| encode_named(&item)).collect();
    encoded.sort_unstable();
    encoded.iter().fold(0, |checksum, item| crc32c::crc32c_append(checksum, item))
}

/// The digests that have crossed one link.
#[derive(Debug, Default)]
pub(crate) struct LinkDigests {
    sent: Option<Digests>,
    pub(crate) received: Option<Digests>,
}

/// Rank: above a link's digests.
#[derive(Default)]
pub(crate) struct Comparison(Mutex<State>);

#[derive(Default)]
struct State {
    /// This node's digests, with the settings that they were computed from.
    own: Option<(Arc<Settings>, Digests)>,
    /// The sections that differ, for each linked node that has sent its digests.
    differences: BTreeMap<Arc<str>, Vec<&'static str>>,
}

impl Comparison {
    /// Sends this node's digests over the links that lack them, and logs changes of the differences.
    pub(crate) fn exchange(&self, nodes: &Nodes, settings: &Arc<Settings>) {
        let mut state = self.0.lock();
        state.own.take_if(|(known, _)| !Arc::ptr_eq(known, settings));
        let own = state.own.get_or_insert_with(|| (Arc::clone(settings), digests_of(settings))).1;
        let peers = nodes.node_peers();
        let found: BTreeMap<_, _> =
            peers.filter_map(|peer| Some((peer.name(), compare(peer, own)?))).collect();
        for (node, sections) in &found {
            if state.differences.get(node).map_or(&[][..], Vec::as_slice) == sections {
                continue;
            }
            if sections.is_empty() {
                tracing::info!("node {node} has the same configured users and policies as this node again");
            } else {
                tracing::warn!(
                    "node {node} has other configured {} than this node; give all nodes the same values",
                    sections.join(" and ")
                );
            }
        }
        state.differences = found;
    }

    /// The sections in which a linked node differs from this one.
    pub(crate) fn differences(&self, node: &str) -> Vec<&'static str> {
        self.0.lock().differences.get(node).cloned().unwrap_or_default()
    }
}

fn compare(peer: &Peer, own: Digests) -> Option<Vec<&'static str>> {
    let mut link = peer.digests.lock();
    if link.sent.replace(own) != Some(own) {
        peer.send(Record::Digests(own));
    }
    let pairs = own.0.into_iter().zip(link.received?.0);
    Some(
        COMPARED_SECTIONS
            .into_iter()
            .zip(pairs)
            .filter(|(_, (own, other))| own != other)
            .map(|it| it.0)
            .collect(),
    )
}
