//! Keeps a control connection to each peer, and sends requests.

use crate::problem::{Problem, ProblemCode};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot};

use super::Failure;
use super::conversation::{self, Conversation, MAX_REQUESTS, Outgoing};
use super::handshake::{self, Hello, Purpose};
use super::messages::{Reply, Request};
use crate::state::{Peer, Shared, State};
use crate::{NodeId, RunId, Stream, newer_data, rollback};

pub const MIN_PAUSE: Duration = Duration::from_millis(5);
pub const MAX_PAUSE: Duration = Duration::from_millis(500);
/// A longer request gets a connection of its own, so that no heartbeat waits behind it.
const MAX_SHORT_REQUEST: usize = 64 << 10;

/// Wait before the next attempt, but only briefly if the peer has called.
pub async fn pause(shared: &Shared, time: Duration, redial: &Notify) {
    shared.runtime.sleep(MIN_PAUSE).await;
    shared.runtime.within(time.saturating_sub(MIN_PAUSE), redial.notified()).await;
}

pub fn dial_new_peers(shared: &Arc<Shared>, state: &mut State) {
    for (node, peer) in state.peers.iter_mut().filter(|(_, peer)| !peer.dialled) {
        peer.dialled = true;
        shared.scope.spawn(keep_connected(Arc::clone(shared), *node, Arc::clone(&peer.redial)));
    }
}

pub async fn connect(
    shared: &Shared,
    node: NodeId,
    purpose: Purpose,
) -> Result<(Box<dyn Stream>, Hello), Failure> {
    let found = shared.lock().peers.get(&node).map(|peer| (shared.route(&peer.contact), peer.process.number));
    let ((contact, process), began) = (found.ok_or(Failure::Silent)?, shared.runtime.now());
    // A node that replaces another one knows its predecessor until it has applied the removal, and would dial itself.
    if contact.name == shared.options.name {
        return Err(Failure::Gone(handshake::other_disk(&contact.name)));
    }
    let connected = handshake::dial(shared, &contact, Some(node), purpose).await;
    if matches!(purpose, Purpose::Link | Purpose::Log)
        && let Some(peer) = shared.lock().peers.get_mut(&node).filter(|it| it.process.number == process)
    {
        note_attempt(peer, began, connected.as_ref().err());
    }
    connected
}

/// Notes the outcome of dialling a connection for messages.
fn note_attempt(peer: &mut Peer, began: Duration, failure: Option<&Failure>) {
    let since = peer.process.dial_problem.take().map_or(began, |(since, _)| since);
    // A peer without a control connection has a problem that is known already.
    if let Some(failure) = failure.filter(|_| peer.problem.is_none()) {
        // The log connection is dialled until that succeeds, which a link is not.
        peer.process.log_connection = None;
        peer.process.dial_problem = Some((since, Problem::no_new_connection(failure)));
    }
}

async fn keep_connected(shared: Arc<Shared>, node: NodeId, redial: Arc<Notify>) {
    let mut wait = MIN_PAUSE;
    loop {
        // A refusal says nothing about a run that begins after the attempt.
        let run = shared.lock().roster.members.get(&node).map_or(RunId::NONE, |member| member.run);
        let began = shared.runtime.now();
        let (failure, was_connected) = match connect(&shared, node, Purpose::Control).await {
            Ok((stream, hello)) => (talk(&shared, stream, &hello).await, true),
            Err(failure) => (failure, false),
        };
        let noted = shared.change(|state| {
            // A node that has not joined is the only old copy, and cannot join.
            if state.run.is_some() && failure.to_string() == rollback::old_copy(&shared.options.name) {
                newer_data::note(state, node);
            }
            let peer = state.peers.get_mut(&node)?;
            // A peer that still calls is alive, and is dialled at the wrong address.
            if matches!(failure, Failure::Gone(_)) && peer.process.calls == 0 {
                peer.refused_run = peer.refused_run.max(run);
                peer.process.heard = None;
            }
            let problem = Problem::new(&failure, &shared.options.name, &peer.contact.name);
            let again = peer.problem.is_some();
            // An old copy exits, and that remains the reason for its absence.
            let is_absent = matches!(problem.code, ProblemCode::NotRunning | ProblemCode::Unreachable);
            if !is_absent || peer.problem.as_ref().is_none_or(|it| it.code != ProblemCode::OldCopy) {
                peer.problem = Some(problem);
            }
            let is_trouble = matches!(failure, Failure::Rejected(_)) || (again && wait == MAX_PAUSE);
            Some((shared.route(&peer.contact), is_trouble))
        });
        let Some((contact, is_trouble)) = noted else { return };
        if is_trouble {
            shared.warn(format!("cannot reach node {contact}: {failure}"));
        }
        wait = match (was_connected, shared.runtime.now() >= began + MAX_PAUSE) {
            (true, true) => MIN_PAUSE,
            (false, true) => MAX_PAUSE,
            (_, false) => (wait * 2).min(MAX_PAUSE),
        };
        pause(&shared, wait, &redial).await;
    }
}

async fn talk(shared: &Arc<Shared>, stream: Box<dyn Stream>, hello: &Hello) -> Failure {
    let (sender, queue) = mpsc::channel(MAX_REQUESTS);
    shared.change(|state| {
        if let Some(peer) = state.peers.get_mut(&hello.id).filter(|peer| peer.process.number == hello.process)
        {
            (peer.process.connection, peer.process.told, peer.problem) = (Some(sender), None, None);
        }
    });
    if let Some(group) = shared.group.get() {
        shared.runtime.within(MAX_PAUSE, group.reached(hello.id.0)).await;
    }
    Conversation::new(shared, stream, hello, Some(queue)).run().await
}

/// Ask a peer. There is no reply without a connection, or when it breaks.
pub async fn call(shared: &Arc<Shared>, node: NodeId, request: Request) -> Option<Reply> {
    let connection = shared.lock().connection(node).cloned()?;
    if matches!(&request, Request::Raft(bytes) | Request::Propose(bytes) if bytes.len() > MAX_SHORT_REQUEST) {
        drop(connection);
        let (stream, hello) = connect(shared, node, Purpose::Bulk).await.ok()?;
        return conversation::call_once(shared, stream, &hello, request).await;
    }
    call_on(connection, request).await
}

/// Sends a short request on a control connection. There is no reply if the connection breaks.
pub async fn call_on(connection: mpsc::Sender<Outgoing>, request: Request) -> Option<Reply> {
    let (sender, reply) = oneshot::channel();
    connection.send(Outgoing::Request(request, sender)).await.ok()?;
    drop(connection);
    reply.await.ok()
}
