//! Prevents and detects a second cluster at the addresses of an existing one.
//!
//! Empty nodes whose peers are all empty cannot tell a replacement from a first start. However, the members of a cluster
//! keep dialling each other, and the configured peers that are not members. Each handshake names the dialler's cluster.
//! An empty node that such a member reaches does not bootstrap, and a node that has bootstrapped already reports it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::dial::MAX_PAUSE;
use super::handshake::{self, Hello, Purpose};
use crate::log::roster::Contact;
use crate::state::{Shared, State};

/// How long an empty node has to listen until every member that its address has refused has dialled it again.
pub const BOOTSTRAP_DELAY: Duration = MAX_PAUSE.saturating_add(Duration::from_millis(100));
/// A member stops reporting another cluster this long after its last connection.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// A member of another cluster that has the same secret, and keeps connecting to this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherCluster {
    /// The name of that member.
    pub node: String,
    /// Whether that cluster has a member at this node's address, which suggests that this cluster is the second one.
    /// It is false if this node's peers list the caller, which then probably has the wrong data directory.
    pub has_member_here: bool,
    cluster: u64,
    heard: Duration,
}

#[derive(Default)]
pub struct Outsiders {
    last_caller: Option<OtherCluster>,
    /// The configured peers that are not members, and that a task dials.
    dialled: BTreeSet<String>,
}

/// The other cluster that connects to this node. A node without a cluster remembers it, even if it falls silent.
pub fn caller(state: &State) -> Option<&OtherCluster> {
    state.outsiders.last_caller.as_ref().filter(|other| {
        let own = state.charter.as_ref();
        own.is_none_or(|own| own.cluster != other.cluster && state.now < other.heard + REPORTED_FOR)
    })
}

/// Notes a dialler that has proved the secret.
pub fn note_caller(shared: &Shared, state: &mut State, hello: &Hello) {
    let (Some(cluster), name) = (hello.cluster, &hello.contact.name) else { return };
    let is_listed = shared.configured_peers().contains_key(name);
    let is_expected = match &state.charter {
        Some(own) => own.cluster == cluster || state.roster.find(name).is_some(),
        // A bootstrap waits for the answers of all listed peers anyway.
        None => is_listed,
    };
    if is_expected {
        return;
    }
    let has_member_here = (hello.purpose != Purpose::Introduction && !is_listed)
        || caller(state).is_some_and(|earlier| earlier.has_member_here);
    state.outsiders.last_caller =
        Some(OtherCluster { node: name.clone(), has_member_here, cluster, heard: state.now });
}

/// Why a node without a cluster must not bootstrap one, if there is a reason.
pub fn bootstrap_obstacle(state: &State) -> Option<String> {
    let node = &caller(state)?.node;
    Some(format!(
        "{node} belongs to a cluster that has this node's address; add the members of that cluster to cluster.peers"
    ))
}

/// Begins to dial the configured peers that are not members. One of them may be the replacement of a removed node.
pub fn announce_to_absent_peers(shared: &Arc<Shared>, state: &mut State) {
    // Until its incarnation begins, a node may know only the members of the past.
    for name in shared.configured_peers().keys().filter(|_| state.run.is_some()) {
        if state.roster.find(name).is_none() && state.outsiders.dialled.insert(name.clone()) {
            shared.scope.spawn(announce(Arc::clone(shared), name.clone()));
        }
    }
}

async fn announce(shared: Arc<Shared>, name: String) {
    while let Some(contact) = absent_peer(&shared, &name) {
        // The handshake is the whole message. The peer need not be running.
        drop(handshake::dial(&shared, &contact, None, Purpose::Introduction).await);
        shared.runtime.sleep(MAX_PAUSE).await;
    }
    shared.lock().outsiders.dialled.remove(&name);
}

fn absent_peer(shared: &Shared, name: &str) -> Option<Contact> {
    let address = shared.configured_peers().get(name)?.clone();
    let is_member = shared.lock().roster.find(name).is_some();
    (!is_member).then(|| Contact { name: name.to_owned(), address })
}
