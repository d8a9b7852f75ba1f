//! Remembers the nodes that have committed data which the rest of the cluster lacks, so that they are not removed by mistake.
//!
//! Such a node refuses the others as old copies, or finds its entries missing on a leader and stops. The nodes that learn
//! of either put the verdict into the Raft log. It lasts until the node begins another incarnation, or is removed.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crate::log::roster::Command;
use crate::net::handshake::Purpose;
use crate::net::messages::Request;
use crate::net::{conversation, dial};
use crate::state::{Shared, State};
use crate::{DIVERGED, Fatal, NodeId};

/// The cluster format that has the verdict.
const VERDICTS_FROM: u32 = 17;
/// A node that stops tries for this long to tell the others. It is shorter than a lease.
const TELL_WITHIN: Duration = Duration::from_millis(500);

/// Notes what a peer has said about its data.
pub fn note(state: &mut State, node: NodeId) {
    if let Some((peer, member)) = state.peers.get_mut(&node).zip(state.roster.members.get(&node)) {
        peer.newer_data_in = Some(member.run);
    }
}

/// The verdicts that the log lacks. A node that keeps serving has not found anything missing.
pub fn unlogged(state: &State) -> impl Iterator<Item = Command> {
    let ended = state.roster.members.iter().filter(|(_, member)| !member.running);
    ended
        .filter(|(node, member)| {
            state.roster.format() >= VERDICTS_FROM
                && !state.roster.newer_data.contains(node)
                && state.peers.get(node).is_some_and(|peer| peer.newer_data_in == Some(member.run))
        })
        .map(|(node, member)| Command::HasNewerData { node: *node, run: member.run })
}

pub fn has(state: &State, node: NodeId) -> bool {
    let (peer, member) = (state.peers.get(&node), state.roster.members.get(&node));
    let has_said_so = peer.zip(member).is_some_and(|(peer, member)| peer.newer_data_in == Some(member.run));
    !state.hears(node) && (has_said_so || state.roster.newer_data.contains(&node))
}

async fn tell(shared: &Arc<Shared>, node: NodeId) {
    if let Ok((stream, hello)) = dial::connect(shared, node, Purpose::Introduction).await
        && hello.formats.1 >= VERDICTS_FROM
    {
        conversation::call_once(shared, stream, &hello, Request::HasNewerData).await;
    }
}

/// Lets a node that stops for its newer data tell the others before `fatal` ends its process.
pub fn tell_before(fatal: Fatal, node: Arc<OnceLock<Weak<Shared>>>) -> Fatal {
    Arc::new(move |reason| {
        let Some(shared) = node.get().and_then(Weak::upgrade).filter(|_| reason.contains(DIVERGED)) else {
            return fatal(reason);
        };
        let (fatal, reason) = (Arc::clone(&fatal), reason.to_owned());
        // The node's own tasks have ended.
        Arc::clone(&shared.runtime).spawn(Box::pin(async move {
            let peers = Vec::from_iter(shared.lock().peers.keys().copied());
            let all = futures::future::join_all(peers.into_iter().map(|node| tell(&shared, node)));
            shared.runtime.within(TELL_WITHIN, all).await;
            fatal(&reason);
        }));
    })
}
