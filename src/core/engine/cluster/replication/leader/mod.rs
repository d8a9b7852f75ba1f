//! The work of a group's leader during one epoch.
//!
//! A new leader announces itself to all sources and collects their claims. It then flags the messages that
//! may have been delivered but are unclaimed, restores the claims, and serves. Its responses to a source wait
//! until the commands that they depend on are committed, so a client never sees a change that could be
//! rolled back. A source that is silent may still have consumers, so no queue counts as unused until it answers or is down.
//!
//! - `attachment`: the conversation with one source
//! - `deferred`: requests that wait for earlier commands or for the cluster metadata
//! - `output`: the responses that wait for a commit
//! - `pacing`: when the open entry is proposed
//! - `queues`: the queues that the leader runs, which follow the cluster metadata
//! - `restore`: gives the sources' clients their consumers and deliveries back
//! - `transactions`: prepared parts, and the decisions that the group logs

mod attachment;
mod deferred;
mod output;
mod pacing;
mod queues;
mod restore;
mod transactions;

use super::member::Scope;
use super::replica::Cells;
use crate::cluster::group::route::Route;
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::settings::{NODE_TIMEOUT, REQUEST_TIMEOUT};
use crate::cluster::wire::group::ToLeader;
use crate::queue::QueueCell;
use crate::store::group::{Conversation, GroupState, Header, Item, OpenEntry};
use attachment::Attachment;
use bytes::Bytes;
use fairlead_cluster_api::replication::{Replica, ReplicaId};
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::{QueueId, Time};
use pacing::LingerTimer;
use queues::LedQueues;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use transactions::LedTransactions;

/// Milliseconds for which a new leader waits for the claims of the sources.
const CLAIMS_WITHIN: u64 = 1000;
/// Milliseconds for which a leader that hands over waits for its dead letters to arrive.
const DEPARTURES_WITHIN: u64 = 500;

/// What the replica has applied.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    pub(super) state: &'a GroupState,
    pub(super) cells: &'a Cells,
}

pub(super) struct Leadership {
    epoch: u64,
    phase: Phase,
    entry: Arc<OpenEntry>,
    /// The number of the last proposed entry.
    proposed: u64,
    /// When each entry was proposed that is not applied yet.
    proposed_at: VecDeque<Time>,
    linger: LingerTimer,
    queues: LedQueues,
    transactions: LedTransactions,
    attachments: BTreeMap<RunId, Attachment>,
    conversations: u64,
    /// Incarnations that get no further conversation, because they have left or ended.
    gone: BTreeSet<RunId>,
    /// While a node has not sent its claims: the time by which the cluster has declared it down.
    awaits_claims_until: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// This node has not applied all the cluster metadata that earlier leaders have acted on.
    AwaitingMetadata,
    /// Claims are collected until this time.
    Collecting(Time),
    /// The queues stay paused until the entry with this number is applied.
    Restoring(u64),
    Serving,
    /// The queues are paused, and their dead letters have until this time to arrive.
    Pausing(ReplicaId, Time),
    /// The sources' last responses wait for the entry with this number.
    Closing(ReplicaId, u64),
    Closed(ReplicaId),
}

impl Leadership {
    pub(super) fn new(scope: Scope<'_>, epoch: u64) -> Leadership {
        let entry = Arc::new(OpenEntry::new(scope.group.waker().clone()));
        Leadership {
            epoch,
            phase: Phase::AwaitingMetadata,
            queues: LedQueues::new(Arc::clone(&entry)),
            transactions: LedTransactions::new(Arc::clone(&entry)),
            entry,
            proposed: 0,
            linger: LingerTimer::default(),
            proposed_at: VecDeque::new(),
            attachments: BTreeMap::new(),
            conversations: 0,
            gone: BTreeSet::new(),
            awaits_claims_until: None,
        }
    }

    pub(super) fn is_serving(&self) -> bool {
        matches!(self.phase, Phase::Serving | Phase::Pausing(..) | Phase::Closing(..))
    }

    pub(super) fn waiting_branches(&self) -> u64 {
        self.transactions.waiting_branches()
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.entry.is_damaged()
    }

    /// The replica that is to lead next, once the handover is complete.
    pub(super) fn successor(&self) -> Option<ReplicaId> {
        if let Phase::Closed(successor) = self.phase { Some(successor) } else { None }
    }

    pub(super) fn cell(&self, id: QueueId) -> Option<Arc<QueueCell>> {
        self.queues.cell(id).cloned()
    }

    pub(super) fn note_applied(&mut self, id: QueueId) {
        self.queues.note_applied(id);
    }

    /// Takes the replica's queues, once this node has the metadata that they need.
    pub(super) fn begin(&mut self, scope: Scope<'_>, state: &GroupState, cells: &mut Cells) {
        if self.phase == Phase::AwaitingMetadata
            && scope.node.cluster.proposals.basis() >= state.metadata_version
        {
            self.queues.begin(scope, state, cells);
            self.transactions.begin(&state.transactions, &self.queues);
            self.phase = Phase::Collecting(scope.now.after_milliseconds(CLAIMS_WITHIN));
        }
    }

    pub(super) fn tick(&mut self, scope: Scope<'_>, stored: Stored<'_>, plan: &GroupPlan) {
        self.entry.set_only_replica(plan.wanted.len() == 1);
        if self.phase == Phase::AwaitingMetadata {
            return;
        }
        self.follow_links(scope, plan.founders.first().map_or(0, |founder| founder.0));
        if self.phase == Phase::Serving {
            self.transactions.tick(scope, &stored.state.transactions);
            let known = scope.node.cluster.groups.known.load();
            for run in stored
                .state
                .sources
                .keys()
                .filter(|run| known.has_ended(**run) && !self.attachments.contains_key(run))
            {
                if self.gone.insert(*run) {
                    self.entry.add(&Item::Ended(*run));
                }
            }
        }
    }

    /// Keeps one conversation with each source that this node is linked to.
    fn follow_links(&mut self, scope: Scope<'_>, founder: u64) {
        let cluster = &scope.node.cluster;
        let mut routes: BTreeMap<RunId, Route> = scope
            .context
            .links
            .lock()
            .iter()
            .map(|(run, peer)| (*run, Route::Link(Arc::clone(peer))))
            .collect();
        routes.extend(cluster.nodes().run.as_ref().map(|(run, _)| (*run, Route::Here)));
        let lost: Vec<_> = self
            .attachments
            .extract_if(.., |run, it| !routes.get(run).is_some_and(|route| it.uses(route)))
            .collect();
        lost.into_iter().for_each(|(_, attachment)| attachment.detach(scope));
        for (run, route) in routes.into_iter().filter(|(run, _)| !self.gone.contains(run)) {
            self.attachments.entry(run).or_insert_with(|| {
                self.conversations += 1;
                Attachment::announce(
                    scope,
                    &self.entry,
                    (run, route),
                    Conversation { founder, epoch: self.epoch, serial: self.conversations },
                )
            });
        }
    }

    pub(super) fn take(
        &mut self,
        scope: Scope<'_>,
        stored: Stored<'_>,
        (run, conversation): (RunId, Conversation),
        message: ToLeader,
        records: &[u8],
    ) -> Result<(), Unreadable> {
        let Some(attachment) = self.attachments.get_mut(&run).filter(|it| it.conversation() == conversation)
        else {
            return Ok(());
        };
        match message {
            // The source sends these records to the next leader.
            _ if matches!(self.phase, Phase::Closing(..) | Phase::Closed(_)) => {}
            ToLeader::Claims(claims) => attachment.set_claims(*claims),
            ToLeader::Input { first, acknowledged } => {
                // The records may name queues that have just been declared.
                self.queues.follow_metadata(scope, stored.state);
                let applied = (self.phase == Phase::Serving).then_some(stored.state.number);
                let result = attachment.take_input(
                    scope,
                    &mut self.transactions,
                    applied,
                    (first, acknowledged),
                    records,
                );
                attachment.collect_output(scope, &mut self.queues);
                self.entry.close_if_full();
                return result;
            }
            ToLeader::Leaves => attachment.end_conversation(scope),
        }
        Ok(())
    }

    /// Moves through the phases as far as possible, and sends the output whose commands are applied.
    pub(super) fn advance(&mut self, scope: Scope<'_>, stored: Stored<'_>) {
        let applied = stored.state.number;
        let committed = self.proposed_at.len().saturating_sub((self.proposed - applied) as usize);
        for time in self.proposed_at.drain(..committed) {
            scope.context.commit_times.add(scope.now.since(time));
        }
        match self.phase {
            Phase::AwaitingMetadata | Phase::Closed(_) => return,
            Phase::Collecting(until) if until <= scope.now || self.has_all_claims(stored.state) => {
                self.restore(scope, stored.state)
            }
            _ => {}
        }
        if matches!(self.phase, Phase::Restoring(mark) if mark <= applied) {
            self.phase = Phase::Serving;
            self.queues.resume(scope);
            tracing::info!(
                group = scope.group.id().0,
                queues = stored.cells.len(),
                "this node now leads a group of queues"
            );
        }
        if matches!(self.phase, Phase::Serving | Phase::Pausing(..)) {
            self.queues.follow_metadata(scope, stored.state);
            self.queues.serve_applied(scope, stored.state);
        }
        if self.phase == Phase::Serving {
            if self.attachments.values().any(|it| it.claims().is_some()) {
                restore::restore_late(scope, &self.queues, &mut self.attachments);
            }
            if self.awaits_claims_until.is_some_and(|until| until <= scope.now || !self.lacks_claims(scope)) {
                self.awaits_claims_until = None;
                self.queues.know_consumers(scope);
            }
            self.attachments.values_mut().for_each(|it| it.run_deferred(scope, applied));
        }
        self.attachments.values_mut().for_each(|it| it.collect_output(scope, &mut self.queues));
        self.continue_handover(scope, applied);
        self.attachments.values_mut().for_each(|it| it.release_output(scope, stored.state));
    }

    fn has_all_claims(&self, state: &GroupState) -> bool {
        self.attachments.iter().all(|(run, it)| {
            it.claims().is_some() || state.sources.get(run).is_none_or(|source| source.attached.is_none())
        })
    }

    /// Whether a running node has not said which consumers it has. The log cannot tell, because an earlier leader may have
    /// given up on its deliveries.
    fn lacks_claims(&self, scope: Scope<'_>) -> bool {
        let known = scope.node.cluster.groups.known.load();
        known.living.iter().any(|run| self.attachments.get(run).is_none_or(Attachment::is_silent))
    }

    fn restore(&mut self, scope: Scope<'_>, state: &GroupState) {
        if self.lacks_claims(scope) {
            // The leader of the cluster metadata may have needed an election before it began to count.
            let timeout = scope.node.cluster.settings.node_timeout.unwrap_or(NODE_TIMEOUT);
            self.awaits_claims_until = Some(scope.now.after(timeout + REQUEST_TIMEOUT / 2));
            self.queues.await_consumers();
        }
        let mut is_exact = true;
        for (run, attached) in state.sources.iter().filter_map(|(run, source)| Some((*run, source.attached?)))
        {
            let claims = self
                .attachments
                .get(&run)
                .and_then(Attachment::claims)
                .filter(|claims| claims.attachment == Some(attached));
            is_exact &= claims.is_some_and(|claims| claims.completed_epoch == Some(state.previous_epoch));
            let is_claimed = claims.is_some();
            match self.attachments.get_mut(&run).filter(|_| is_claimed) {
                Some(attachment) => attachment.continue_attachment(attached),
                None => self.entry.add(&Item::Detached(run)),
            }
        }
        self.queues.take_over(scope, state, is_exact);
        restore::restore_claims(scope, &self.queues, &mut self.attachments);
        self.phase = Phase::Restoring(self.entry.mark());
    }

    /// Begins a planned handover, after which no message has to be flagged as redelivered.
    pub(super) fn hand_over(&mut self, scope: Scope<'_>, successor: ReplicaId) {
        if self.phase == Phase::Serving {
            self.queues.pause();
            self.phase = Phase::Pausing(successor, scope.now.after_milliseconds(DEPARTURES_WITHIN));
        }
    }

    fn continue_handover(&mut self, scope: Scope<'_>, applied: u64) {
        if let Phase::Pausing(successor, until) = self.phase {
            // The next leader would deliver a rejected message again, even if its dead letter arrives meanwhile.
            if !self.queues.has_departures() || until <= scope.now {
                self.attachments.values_mut().for_each(Attachment::close);
                self.phase = Phase::Closing(successor, self.entry.mark());
            }
        }
        if let Phase::Closing(successor, mark) = self.phase
            && mark <= applied
        {
            self.phase = Phase::Closed(successor);
        }
    }

    pub(super) fn unproposed_bytes(&self) -> u64 {
        self.entry.bytes() as u64
    }

    pub(super) fn next_proposal(
        &mut self,
        scope: Scope<'_>,
        raft: &dyn Replica,
        state: &GroupState,
        retain_from: u64,
    ) -> Option<Bytes> {
        self.linger.poll(&self.entry, scope.group.waker(), |time| raft.sleep(time));
        let least_bytes = pacing::least_bytes(self.proposed - state.number, &scope.node.cluster.settings)?;
        let header = || Header {
            epoch: self.epoch,
            number: self.proposed + 1,
            metadata_version: scope.context.metadata_version.load(Ordering::SeqCst),
            retain_from,
        };
        self.entry.take(header, least_bytes).inspect(|_| {
            self.proposed += 1;
            self.proposed_at.push_back(scope.now);
        })
    }

    /// Ends the epoch. The replica's queues keep only what is applied.
    pub(super) fn resign(self, scope: Scope<'_>, state: &GroupState, cells: &mut Cells) {
        self.entry.end();
        if self.phase != Phase::AwaitingMetadata {
            self.queues.resign(scope, state, cells);
            tracing::info!(group = scope.group.id().0, "this node no longer leads a group of queues");
        }
        self.attachments.into_values().for_each(|attachment| attachment.abandon(scope));
    }
}
