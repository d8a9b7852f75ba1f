//! Answers the appends, heartbeats, votes and leadership transfers of other replicas.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest};
use tokio::sync::oneshot;

use super::Sender;
use super::convert::ToRaft;
use super::instance::{Instance, LeaderContact, Local};
use super::messages::{Reply, Request};
use super::pipeline::WINDOW_BYTES;
use crate::Boxed;
use crate::raft::divergence;
use crate::raft::types::{Types, Vote, data_length};

/// Limits on the appends that wait for this replica's disk. One leader stays well below them, but every new connection
/// or leader begins with an empty window.
const MAX_WAITING_BYTES: usize = 2 * WINDOW_BYTES;
const MAX_WAITING_REQUESTS: usize = 1024;
/// The sender of a request on the control lane has given up after this time.
const CONTROL_WITHIN: Duration = Duration::from_millis(1500);

/// The appends that openraft has been given and has not answered.
#[derive(Default)]
pub struct Intake {
    requests: usize,
    bytes: usize,
    /// No append is accepted while a snapshot is being installed.
    pub is_installing: bool,
}

/// Begins to answer a request. The work runs in the replica's scope, so that it ends when the replica stops.
pub fn begin(instance: Arc<Instance>, sender: Sender, request: Request, reply_to: oneshot::Sender<Reply>) {
    let scope = Arc::clone(&instance.local.scope);
    match request {
        Request::Append(request) => {
            note_leader(&instance.local, sender, request.vote);
            if let Some(reply) = submit(&instance, request) {
                scope.spawn(async move { drop(reply_to.send(reply.await)) });
            }
        }
        Request::Heartbeat(request) => {
            note_leader(&instance.local, sender, request.vote);
            scope.spawn(heartbeat(instance, request, reply_to));
        }
        request => {
            scope.spawn(async move {
                let reply =
                    instance.local.runtime().within(CONTROL_WITHIN, election(&instance, request)).await;
                drop(reply_to.send(reply.flatten().unwrap_or(Reply::Refused)));
            });
        }
    }
}

async fn election(instance: &Instance, request: Request) -> Option<Reply> {
    let raft = &instance.raft;
    match request {
        Request::Vote(candidacy) => {
            let request = candidacy.into_request(Some(instance.metrics(|metrics| metrics.vote)));
            raft.vote(request).await.ok().map(Reply::Voted)
        }
        // openraft never renews a lease that `give_up_leader` has ended, as happens after every restart. It would let
        // any returning replica depose a working leader.
        Request::PreVote(_) if instance.local.state.lock().view.leader.is_some() => None,
        Request::PreVote(candidacy) => {
            raft.pre_vote(candidacy.into_request(None)).await.ok().map(Reply::Voted)
        }
        Request::Transfer { vote, to, last } => {
            let request = TransferLeaderRequest::new(vote, to, last);
            raft.handle_transfer_leader(request).await.ok()?.ok().map(|()| Reply::Done)
        }
        _ => None,
    }
}

fn note_leader(local: &Local, sender: Sender, vote: Vote) {
    let (term, time) = (vote.leader_id.term, local.runtime().now());
    let mut state = local.state.lock();
    if state.leader_contact.is_some_and(|contact| contact.term > term) {
        return;
    }
    state.leader_contact = Some(LeaderContact { term, sender, time });
    let is_news = state.view.leader.is_none() || state.view.term != term;
    drop(state);
    if is_news {
        local.changed.notify_waiters();
    }
}

/// openraft answers a new leader's heartbeat only when all earlier writes are on disk, so a long entry would cost that
/// leader its lease. This answers as soon as openraft has accepted the leader's vote.
async fn heartbeat(
    instance: Arc<Instance>,
    request: AppendEntriesRequest<Types>,
    reply_to: oneshot::Sender<Reply>,
) {
    let vote = request.vote;
    let Some(mut submitted) = submit(&instance, request) else {
        if instance.metrics(|metrics| metrics.vote == vote) {
            drop(reply_to.send(Reply::Done));
        }
        return;
    };
    // openraft handles this request after the heartbeat, so a conflict has been reported by then.
    let current = instance.raft.with_raft_state(|state| *state.vote_ref());
    let current = instance.local.runtime().within(CONTROL_WITHIN, current).await.and_then(Result::ok);
    if let Some(reply) = (&mut submitted).now_or_never() {
        return drop(reply_to.send(reply));
    }
    drop(reply_to.send(if current == Some(vote) { Reply::Done } else { Reply::Refused }));
    submitted.await;
}

/// The reason to stop the node, if an append contradicts the entries that this replica has applied.
fn find_divergence(instance: &Instance, request: &AppendEntriesRequest<Types>) -> Option<String> {
    let find = |own| divergence::find(own, &request.vote, divergence::named_in(request));
    // The metrics are cheaper than the host's state, but are empty until openraft's task has run.
    if let own @ (_, Some(_)) = instance.metrics(|metrics| (Some(metrics.vote), metrics.last_applied)) {
        find(own)?;
    }
    let stored = instance.local.host.stored();
    find((stored.vote.map(ToRaft::to_raft), stored.applied.last.map(ToRaft::to_raft)))
}

/// Gives an append to openraft before it returns, which keeps the order of the appends. Returns `None` if the replica
/// cannot accept it now. The result must be awaited to its end.
pub fn submit(instance: &Arc<Instance>, request: AppendEntriesRequest<Types>) -> Option<Boxed<Reply>> {
    if let Some(reason) = find_divergence(instance, &request) {
        instance.local.fail(&reason);
        return None;
    }
    let bytes: usize = request.entries.iter().map(data_length).sum();
    let reserved = instance.local.host.reserve(bytes)?;
    let mut intake = instance.intake.lock();
    let is_full = intake.requests >= MAX_WAITING_REQUESTS || (bytes > 0 && intake.bytes >= MAX_WAITING_BYTES);
    if intake.is_installing || is_full {
        return None;
    }
    let appender = Arc::clone(instance);
    let mut reply = instance.local.scope.enter(Box::pin(async move { append(&appender, request).await }));
    // The first poll sends the request, unless tokio's cooperative scheduling makes it yield.
    if let Some(reply) = tokio::task::unconstrained(&mut reply).now_or_never() {
        return Some(Box::pin(async { reply }));
    }
    (intake.requests, intake.bytes) = (intake.requests + 1, intake.bytes + bytes);
    let instance = Arc::clone(instance);
    Some(Box::pin(reply.inspect(move |_| {
        drop(reserved);
        let mut intake = instance.intake.lock();
        (intake.requests, intake.bytes) = (intake.requests - 1, intake.bytes - bytes);
    })))
}

/// Returns `Done` when the leader's vote and the log up to the end of the request are on disk.
pub async fn append(instance: &Instance, request: AppendEntriesRequest<Types>) -> Reply {
    match instance.raft.append_entries(request).await {
        Ok(Ok(_)) => Reply::Done,
        Ok(Err(AppendError::Conflict { .. })) => Reply::Conflict,
        Ok(Err(AppendError::HigherVote(vote))) => Reply::HigherVote(vote),
        Err(_) => Reply::Refused,
    }
}
