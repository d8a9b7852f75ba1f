//! This node's copy of a group: its log, its state and its queues, and the leader's work while it leads.

use super::leader::{Leadership, Stored};
use super::member::Scope;
use super::steering::{Course, Steering};
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::wire::group::ToLeader;
use crate::queue::{QueueCell, Scratch};
use crate::services::Services;
use crate::store::group::{
    Conversation, GroupLog, GroupState, Header, QueueCapture, QueueHead, ReplicaQueues, StoredMessages,
};
use crate::store::{Log, ReplicaVisitor};
use fairlead_cluster_api::replication::{Entry, GroupView, OnDisk, Payload, ReplicaId};
use fairlead_cluster_api::{RunId, Unreadable, replication};
use fairlead_journal::Claim;
use fairlead_kernel::QueueId;
use fairlead_kernel::command::Command;
use fairlead_kernel::queue::Queue;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Milliseconds for which a replica does not begin to lead again after a proposal has failed.
const RETRY_AFTER: u64 = 50;
/// A leader's claim is rounded down to a multiple of this, so that small entries do not make threads contend.
const CLAIM_GRANULE: u64 = 64 << 10;

pub(super) type Cells = BTreeMap<QueueId, Arc<QueueCell>>;

pub(super) struct Replica {
    pub(super) log: GroupLog,
    pub(super) state: GroupState,
    /// The queues of `state`. Only a leader takes steps on them.
    cells: Cells,
    pub(super) steering: Steering,
    /// The value in the entry with which this replica has proposed to begin an epoch.
    beginning: Option<u64>,
    leadership: Option<Leadership>,
    /// The bytes of the entries that this replica has proposed, and that Raft has not appended yet.
    proposed_bytes: u64,
    /// Disk space for the messages that this leader has accepted and not yet written.
    claim: Option<Claim>,
}

/// Whether a leader's next entries would stop its journal, and with it every replica of this node. That can happen because
/// dead letters from other nodes are never refused. After a resignation, their sources send them to the next leader.
fn lacks_room(scope: Scope<'_>, leadership: &Leadership) -> bool {
    // The leader's own claim already includes the entries.
    leadership.unproposed_bytes() >= CLAIM_GRANULE
        && scope.node.services.store().is_some_and(|store| store.claim_with_reserve(0).is_none())
}

/// Puts a queue of a replica into a new cell, which is not registered.
pub(super) fn replica_cell(
    services: &Services,
    head: &QueueHead,
    (mut queue, log): (Queue, Log),
) -> Arc<QueueCell> {
    // A queue may outlive its virtual host until its group has deleted it.
    let host = services
        .hosts()
        .host(&head.host)
        .unwrap_or_else(|| services.hosts().new_host(Arc::clone(&head.host)));
    queue.set_frozen(true);
    let cell = Arc::new(QueueCell::new(queue, log, host));
    // This counts the queue's memory.
    Scratch::with(|scratch| cell.enter(services.queues(), scratch, services.clock().now(), |_| ()));
    cell
}

pub(super) fn empty_cell(services: &Services, id: QueueId, head: &QueueHead) -> Arc<QueueCell> {
    let queue = head.empty_queue(id, *services.readers(), services.clock().now());
    let log = services.store().map_or(Log::Memory, |store| Log::new(store, &queue));
    replica_cell(services, head, (queue, log))
}

fn cells_of(services: &Services, state: &GroupState, queues: Vec<(Queue, Log)>) -> Cells {
    queues
        .into_iter()
        .filter_map(|parts| {
            Some((parts.0.id(), replica_cell(services, &state.queues.get(&parts.0.id())?.head, parts)))
        })
        .collect()
}

impl Replica {
    pub(super) fn new(
        services: &Services,
        log: GroupLog,
        state: GroupState,
        queues: Vec<(Queue, Log)>,
    ) -> Replica {
        let cells = cells_of(services, &state, queues);
        if log.is_damaged {
            let replica = log.replica().0;
            tracing::error!(
                replica,
                "a replica of this node is damaged; it is replaced once the others are running"
            );
        }
        Replica {
            steering: Steering::new(log.replica(), log.is_damaged),
            log,
            state,
            cells,
            beginning: None,
            leadership: None,
            proposed_bytes: 0,
            claim: services.store().map(|store| store.claim()),
        }
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.log.replica()
    }

    pub(super) fn is_started(&self) -> bool {
        self.steering.raft().is_some()
    }

    pub(super) fn start(&mut self, raft: Arc<dyn replication::Replica>) {
        self.steering.set_raft(Some(raft));
    }

    pub(super) fn stop(&mut self, scope: Scope<'_>) {
        self.resign(scope);
        self.steering.set_raft(None);
    }

    /// Stops the replica, and deletes its log and its queues.
    pub(super) fn remove(mut self, scope: Scope<'_>) {
        self.steering.raft().inspect(|raft| raft.stop());
        self.stop(scope);
        self.log.remove();
        for (mut queue, mut log) in
            self.cells.values().map(|cell| cell.surrender(scope.node.services.queues()))
        {
            queue.apply(&Command::Delete, &[]);
            log.after_step(&mut queue);
        }
    }

    pub(super) fn visit(&mut self, visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {
        self.log.is_damaged = self.steering.is_damaged();
        visit(&mut self.log, &self.state, &self.cells);
    }

    pub(super) fn capture(&self) -> Vec<QueueCapture> {
        self.cells.values().map(|cell| cell.with_log(|queue, log| QueueCapture::of(queue, log))).collect()
    }

    /// A digest of the applied contents of each queue. Replicas that have applied the same entries have the
    /// same digests.
    pub(super) fn hashes(&self) -> Vec<(QueueId, u64)> {
        self.cells.iter().map(|(id, cell)| (*id, cell.with_log(|queue, _| queue.replica_hash()))).collect()
    }

    /// Replaces the state by a snapshot. That is durable only after a checkpoint.
    pub(super) fn install(&mut self, scope: Scope<'_>, state: GroupState, queues: Vec<(Queue, Log)>) {
        let services = &scope.node.services;
        self.resign(scope);
        self.log.replace_by_snapshot(state.applied.last);
        for cell in std::mem::replace(&mut self.cells, cells_of(services, &state, queues)).into_values() {
            let (queue, log) = cell.surrender(services.queues());
            log.discard(queue);
        }
        self.state = state;
    }

    pub(super) fn append(
        &mut self,
        scope: Scope<'_>,
        entries: Vec<Entry>,
        on_disk: OnDisk,
    ) -> Result<(), String> {
        let before = self.log.memory();
        let position = self.log.append(entries, on_disk)?;
        self.steering.note_write(position);
        let bytes = self.log.memory().saturating_sub(before);
        scope.node.services.runtime().note_intake(bytes);
        self.proposed_bytes = self.proposed_bytes.saturating_sub(bytes);
        self.update_claim();
        Ok(())
    }

    fn update_claim(&mut self) {
        let bytes = self.leadership.as_ref().map_or(0, |it| it.unproposed_bytes() + self.proposed_bytes);
        if let Some(claim) = &mut self.claim {
            claim.set(bytes - bytes % CLAIM_GRANULE);
        }
    }

    pub(super) fn apply(&mut self, scope: Scope<'_>, through: u64) -> Result<(), String> {
        for logged in self.log.take_committed(through) {
            let header =
                if let Payload::Data(data) = &logged.entry.payload { Header::decode(data) } else { None };
            // The leader's queues count on the commands that they have proposed being applied next.
            let ends_epoch = |header: Header| {
                header.epoch == 0 || (header.epoch == self.state.epoch && !self.state.is_next(header))
            };
            if header.is_some_and(ends_epoch) && self.leadership.is_some() {
                self.resign(scope);
            }
            let mut queues = Applying {
                scope,
                cells: &mut self.cells,
                leadership: self.leadership.as_mut(),
                damage: None,
            };
            self.state.apply(&logged, &mut queues)?;
            queues.damage.into_iter().for_each(|reason| self.steering.note_damage(scope, &reason));
            if self
                .beginning
                .take_if(|own| header.is_some_and(|it| (it.epoch, it.number) == (0, *own)))
                .is_some()
            {
                self.leadership = Some(Leadership::new(scope, self.state.epoch));
                scope.group.request_tick();
            }
        }
        self.steering.trim_if_long(scope, &self.log, &self.state);
        self.respond(scope);
        Ok(())
    }

    pub(super) fn set_view(&mut self, scope: Scope<'_>, view: GroupView) {
        if self.steering.set_view(view) {
            self.resign(scope);
        }
        scope.group.request_tick();
    }

    pub(super) fn proposal_failed(&mut self, scope: Scope<'_>) {
        self.resign(scope);
        self.steering.pause_until(scope.now.after_milliseconds(RETRY_AFTER));
    }

    fn resign(&mut self, scope: Scope<'_>) {
        self.beginning = None;
        if let Some(leadership) = self.leadership.take() {
            leadership.resign(scope, &self.state, &mut self.cells);
            self.proposed_bytes = 0;
            self.update_claim();
        }
    }

    /// Takes a source's message. Call [`Replica::respond`] or [`Replica::advance`] afterwards.
    pub(super) fn take(
        &mut self,
        scope: Scope<'_>,
        from: (RunId, Conversation),
        message: ToLeader,
        records: &[u8],
    ) -> Result<(), Unreadable> {
        let stored = Stored { state: &self.state, cells: &self.cells };
        let taken = self
            .leadership
            .as_mut()
            .map_or(Ok(()), |leadership| leadership.take(scope, stored, from, message, records));
        self.update_claim();
        taken
    }

    /// Sends the leader's output. The group's task proposes the next entry, which other clients can join until then.
    pub(super) fn respond(&mut self, scope: Scope<'_>) {
        if let Some(leadership) = &mut self.leadership {
            leadership.advance(scope, Stored { state: &self.state, cells: &self.cells });
            scope.group.waker().wake_by_ref();
        }
    }

    /// Does whatever the leader can do now.
    pub(super) fn advance(&mut self, scope: Scope<'_>) {
        let (Some(leadership), Some(raft)) = (&mut self.leadership, self.steering.raft().cloned()) else {
            return;
        };
        leadership.advance(scope, Stored { state: &self.state, cells: &self.cells });
        if self.steering.has_successor() && lacks_room(scope, leadership) {
            self.steering.note_lack_of_room(scope);
            return self.resign(scope);
        }
        while self.steering.retention.may_propose(scope.now)
            && let Some(data) =
                leadership.next_proposal(scope, &*raft, &self.state, self.steering.retain_from())
        {
            self.steering.retention.note_proposal(data.len(), scope.now);
            self.proposed_bytes += data.len() as u64;
            raft.propose(data);
        }
        let successor = leadership.successor();
        if leadership.is_damaged() {
            self.steering.note_damage(scope, "a message or a page of entries is unreadable");
            self.resign(scope);
        } else if let Some(successor) = successor {
            self.resign(scope);
            self.steering.transfer(scope, successor);
        }
    }

    pub(super) fn tick(&mut self, scope: Scope<'_>, plan: &GroupPlan) {
        let course = self.steering.tick(scope, plan, &self.log, &self.state);
        match (course, &mut self.leadership) {
            (Course::Lead, None) if self.beginning.is_none() => {
                let header = Header {
                    number: *self.beginning.insert(scope.node.services.clock().seed()),
                    ..Header::default()
                };
                self.steering.raft().inspect(|raft| raft.propose(header.into_entry().into()));
            }
            (Course::Lead, Some(leadership)) => {
                leadership.begin(scope, &self.state, &mut self.cells);
                leadership.tick(scope, Stored { state: &self.state, cells: &self.cells }, plan);
            }
            (Course::HandOver(successor), Some(leadership)) if leadership.is_serving() => {
                leadership.hand_over(scope, successor)
            }
            (Course::HandOver(successor), _) => {
                self.resign(scope);
                self.steering.transfer(scope, successor);
            }
            (Course::Abstain, _) => self.resign(scope),
            (Course::Lead | Course::Wait, _) => {}
        }
    }

    /// Whether this replica leads, and another one could take over.
    pub(super) fn has_work_to_hand_over(&self) -> bool {
        self.leadership.is_some() && self.steering.has_successor()
    }

    pub(super) fn leadership(&self) -> Option<&Leadership> {
        self.leadership.as_ref()
    }
}

/// The queues of a running replica while an entry is applied.
struct Applying<'a> {
    scope: Scope<'a>,
    cells: &'a mut Cells,
    leadership: Option<&'a mut Leadership>,
    damage: Option<String>,
}

impl ReplicaQueues for Applying<'_> {
    fn create(&mut self, id: QueueId, head: &mut QueueHead) {
        if let Some(declared) =
            self.scope.group.declared().queues.get(&id).filter(|declared| *declared == head)
        {
            head.clone_from(declared);
        }
        let proposed = self.leadership.as_ref().and_then(|leadership| leadership.cell(id));
        self.cells.insert(id, proposed.unwrap_or_else(|| empty_cell(&self.scope.node.services, id, head)));
    }

    fn apply(&mut self, id: QueueId, command: &Command<'_>, positions: &[u64], stored: &StoredMessages) {
        let Some(cell) = self.cells.get(&id) else { return };
        let applied = Scratch::with(|scratch| {
            cell.enter(self.scope.node.services.queues(), scratch, self.scope.now, |q| {
                q.turn.log.apply_committed(q.queue, command, (positions, stored.parts()))
            })
        });
        self.damage = self.damage.take().or(applied.err());
        if let Command::Delete = command {
            self.cells.remove(&id);
        }
        self.leadership.iter_mut().for_each(|leadership| leadership.note_applied(id));
    }

    fn emptying(&mut self, id: QueueId) {
        self.leadership.iter_mut().for_each(|leadership| leadership.note_applied(id));
    }

    fn release(&mut self, position: u64) {
        self.scope.node.services.store().inspect(|store| store.release(position));
    }
}
