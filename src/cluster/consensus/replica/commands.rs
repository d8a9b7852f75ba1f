//! Carries out the engine's requests to a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::{Replica, ReplicaId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::impls::ProgressResponder;
use openraft::raft::{AppendEntriesRequest, ClientWriteResult};
use openraft::{LogIdOptionExt, RaftMetrics};
use tokio::sync::{mpsc, oneshot};

use super::convert::ToRaft;
use super::instance::Instance;
use super::{answer, election};
use crate::raft::membership;
use crate::raft::types::{Data, Entry, Membership, Payload, Types, Vote, log_id, members_of};
use crate::{Boxed, Scope, unless};

/// How long a leadership transfer waits for its target to catch up.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);
/// How long a purge waits for openraft to record its snapshot.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(1);
/// `remove_lost` skips this many terms, because another survivor may have entries of a term that this one has not seen.
const SKIPPED_TERMS: u64 = 1024;

pub enum Command {
    Propose(Bytes),
    Campaign,
    Transfer(u64),
    ChangeMembership { voters: BTreeSet<u64>, replicas: BTreeSet<u64> },
    RemoveLost(BTreeSet<u64>),
    Purge(u64),
    Reached(NodeId),
}

/// The engine's handle of a replica. It does not keep the host alive, which usually owns the handle.
pub struct Handle {
    scope: Arc<Scope>,
    commands: mpsc::UnboundedSender<Command>,
    instance: Weak<OnceLock<Arc<Instance>>>,
}

impl Handle {
    pub fn new(
        scope: Arc<Scope>,
        commands: mpsc::UnboundedSender<Command>,
        instance: Weak<OnceLock<Arc<Instance>>>,
    ) -> Self {
        Self { scope, commands, instance }
    }

    /// Returns `None` while the replica starts, and after it has stopped.
    pub fn instance(&self) -> Option<Arc<Instance>> {
        self.instance.upgrade()?.get().filter(|_| !self.scope.is_stopped()).cloned()
    }

    pub fn send(&self, command: Command) {
        // A replica that has stopped ignores commands.
        drop(self.commands.send(command));
    }
}

impl Replica for Handle {
    fn propose(&self, data: Bytes) {
        self.send(Command::Propose(data));
    }

    fn sleep(&self, time: Duration) -> Boxed<()> {
        self.scope.runtime.sleep(time)
    }

    fn campaign(&self) {
        self.send(Command::Campaign);
    }

    fn transfer_leadership(&self, to: ReplicaId) {
        self.send(Command::Transfer(to.0));
    }

    fn change_membership(&self, voters: BTreeSet<ReplicaId>, replicas: BTreeSet<ReplicaId>) {
        self.send(Command::ChangeMembership {
            voters: voters.to_raft(),
            replicas: (&replicas | &voters).to_raft(),
        });
    }

    fn remove_lost(&self, lost: BTreeSet<ReplicaId>) {
        self.send(Command::RemoveLost(lost.to_raft()));
    }

    fn purge(&self, through: u64) {
        self.send(Command::Purge(through));
    }

    fn matched(&self) -> BTreeMap<ReplicaId, u64> {
        let read = |metrics: &RaftMetrics<Types>| {
            let progress = metrics.replication.iter().flatten();
            progress.filter_map(|(id, matched)| Some((ReplicaId(*id), matched.as_ref()?.index))).collect()
        };
        self.instance().map(|instance| instance.metrics(read)).unwrap_or_default()
    }

    fn stop(&self) {
        self.scope.stop();
    }
}

/// The commands that have begun and not finished. The engine repeats its requests, so a request is ignored while
/// another one of its kind is in progress.
#[derive(Default)]
struct InProgress {
    proposals: FuturesUnordered<oneshot::Receiver<ClientWriteResult<Types>>>,
    transfer: Option<Boxed<()>>,
    membership: Option<Boxed<()>>,
    removal: Option<Boxed<()>>,
}

pub async fn run(instance: Arc<Instance>, mut commands: mpsc::UnboundedReceiver<Command>) {
    let (local, raft, mut running) = (&instance.local, &instance.raft, InProgress::default());
    loop {
        let next = poll_fn(|context| {
            for slot in [&mut running.transfer, &mut running.membership, &mut running.removal] {
                slot.take_if(|work| work.as_mut().poll(context).is_ready());
            }
            while let Poll::Ready(Some(outcome)) = running.proposals.poll_next_unpin(context) {
                if !matches!(outcome, Ok(Ok(_))) && !local.scope.is_stopped() {
                    local.host.proposal_failed();
                }
            }
            commands.poll_recv(context)
        });
        let Some(command) = next.await else { return };
        // The calls of openraft fail only if it has stopped, which `view::report` handles.
        match command {
            Command::Propose(bytes) => {
                let (responder, outcome) = ProgressResponder::complete_only();
                running.proposals.push(outcome);
                drop(raft.write(Data { bytes }).responder(responder).await);
            }
            Command::Campaign => election::campaign(&instance).await,
            Command::Transfer(to) => {
                running.transfer.get_or_insert_with(|| Box::pin(transfer(Arc::clone(&instance), to)));
            }
            Command::ChangeMembership { voters, replicas } => {
                let change = || Box::pin(change_membership(Arc::clone(&instance), voters, replicas)) as _;
                running.membership.get_or_insert_with(change);
            }
            Command::RemoveLost(lost) => {
                running.removal.get_or_insert_with(|| Box::pin(remove_lost(Arc::clone(&instance), lost)));
            }
            Command::Purge(through) => {
                if local.state.lock().purge_through < Some(through) {
                    local.change(|state| state.purge_through = Some(through));
                }
            }
            Command::Reached(node) => reached(&instance, node).await,
        }
    }
}

async fn reached(instance: &Instance, node: NodeId) {
    let Instance { local, raft, .. } = instance;
    let replicas = local.state.lock().view.membership.replicas.clone();
    if let Some(replica) = replicas.into_iter().find(|replica| local.host.node_of(*replica) == Some(node)) {
        local.change(|state| state.reconnections += 1);
        drop(raft.trigger().reset_backoff([replica.0]).await);
        drop(raft.trigger().heartbeat().await);
    }
}

/// openraft cannot cancel a transfer, and refuses proposals from its start. A transfer therefore only starts when its
/// target is reachable and has caught up.
async fn transfer(instance: Arc<Instance>, to: u64) {
    let Instance { local, raft, .. } = &*instance;
    // The metrics lag behind the proposals that the engine has made just before.
    let Ok(last) = raft.with_raft_state(|state| state.log_ids.last().copied()).await else { return };
    let (term, may_transfer) = instance.metrics(|metrics| {
        let is_voter = metrics.membership_config.voter_ids().any(|voter| voter == to);
        (metrics.current_term, metrics.state.is_leader() && is_voter && to != local.id())
    });
    let has_caught_up = |metrics: &RaftMetrics<Types>| {
        let matched = metrics.replication.as_ref().and_then(|progress| progress.get(&to));
        metrics.current_term == term && matched.is_some_and(|matched| *matched >= last)
    };
    if may_transfer
        && instance.reaches(CATCH_UP_WITHIN, has_caught_up).await
        && super::network::responds(local, to, Vote::new_committed(term, local.id())).await
        && instance.metrics(has_caught_up)
    {
        local.change(|state| state.transferred_term = Some(term));
        drop(raft.trigger().transfer_leader(to).await);
    }
}

async fn change_membership(instance: Arc<Instance>, voters: BTreeSet<u64>, replicas: BTreeSet<u64>) {
    let (term, from) =
        instance.metrics(|metrics| (metrics.current_term, members_of(&metrics.membership_config)));
    if voters.is_empty() || (from.nodes == replicas && from.voters == std::slice::from_ref(&voters)) {
        return;
    }
    let change = membership::step(&instance.raft, &from, voters, &replicas);
    unless(change, instance.local.until(|state| state.view.term > term)).await;
}

/// Appends the new membership as if a lost replica had sent it as the leader of a new term.
async fn remove_lost(instance: Arc<Instance>, lost: BTreeSet<u64>) {
    let Instance { local, .. } = &*instance;
    let (term, members) =
        instance.metrics(|metrics| (metrics.current_term, members_of(&metrics.membership_config)));
    let Some(sender) = lost.intersection(&members.nodes).next().copied() else { return };
    // A group with a leader has a majority, and its committed entries must not be overwritten.
    if lost.contains(&local.id()) || local.state.lock().view.leader.is_some() {
        return;
    }
    let mut voters = &members.voters.into_iter().flatten().collect::<BTreeSet<u64>>() - &lost;
    voters.insert(local.id());
    let payload = Payload::Membership(Membership::new_with_defaults(vec![voters], &members.nodes - &lost));
    let (term, prev_log_id) = (term + SKIPPED_TERMS, local.host.stored().last.map(ToRaft::to_raft));
    let entries = vec![Entry { log_id: log_id(term, prev_log_id.next_index()), payload }];
    let vote = Vote::new_committed(term, sender);
    let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
    if let Some(reply) = answer::submit(&instance, request) {
        reply.await;
    }
}

/// Purges the log as far as the engine allows. openraft only purges entries that are in a snapshot, so each purge is
/// preceded by a snapshot that consists of nothing but the id of the last purged entry.
pub async fn purge(instance: Arc<Instance>) {
    let Instance { local, raft, .. } = &*instance;
    loop {
        local.until(|state| state.purge_through.is_some()).await;
        let wanted = local.state.lock().purge_through.take();
        let Some(index) = wanted.min(local.host.stored().applied.last.map(|id| id.index)) else { continue };
        if index < local.first_retained.load(Ordering::Acquire) {
            continue;
        }
        let Some(last) = local.host.entries(index..index + 1, 1).pop().map(|entry| entry.id.to_raft()) else {
            continue;
        };
        local.change(|state| state.snapshot = state.snapshot.max(Some(last)));
        drop(raft.trigger().snapshot().await);
        if instance.reaches(SNAPSHOT_WITHIN, |metrics| metrics.snapshot >= Some(last)).await {
            drop(raft.trigger().purge_log(index).await);
            local.first_retained.store(index + 1, Ordering::Release);
            local.purging.notify_waiters();
        }
    }
}
