//! This node's part in one group: always a source, and a replica if the layout places one here. One task
//! drives both.

use super::host::Host;
use super::progress;
use super::progress::Progress;
use super::replica::Replica;
use crate::cluster::REQUEST_TIMEOUT;
use crate::cluster::format::NINTH_FORMAT;
use crate::cluster::group::OnStop;
use crate::cluster::group::source::Source;
use crate::cluster::link::peer::Peer;
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::node::Node;
use crate::cluster::wire::group::{GroupMessage, Route, ToSource, send};
use crate::model::Place;
use crate::queue::QueueCell;
use crate::store::ReplicaVisitor;
use crate::store::group::{Conversation, GroupLog, GroupState, QueueHead, RecoveredGroup};
use fairlead_cluster_api::replication::{Boxed, GroupId, ReplicaId, ReplicaOptions};
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::{QueueId, Time};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// A node that is shutting down does not wait longer for a group without a leader.
const LEAVE_WITHOUT_LEADER: Duration = Duration::from_millis(500);

pub(crate) struct Member {
    id: GroupId,
    /// Takes the records of this node's clients.
    peer: Arc<Peer>,
    /// Rank: above `source`.
    replica: Mutex<Option<Replica>>,
    source: Mutex<Source>,
    /// Rank: leaf.
    declared: Mutex<Declared>,
    /// Rank: leaf.
    progress: Mutex<Progress>,
    signal: Arc<Signal>,
    /// Wakes the task through `signal`.
    waker: Waker,
    is_tick_due: AtomicBool,
    /// Whether the leader waits for a change of the metadata to be known everywhere.
    awaits_metadata: AtomicBool,
    /// Whether this node has stopped leading since it began to shut down.
    has_handed_over: AtomicBool,
}

/// The group's queues according to the cluster metadata.
#[derive(Default)]
pub(crate) struct Declared {
    pub(crate) queues: BTreeMap<QueueId, QueueHead>,
    /// Those of them that are copies of queues that have not moved yet.
    pub(crate) incoming: BTreeSet<QueueId>,
    /// The queues that have come or gone since the leader last looked. `None` unless this node leads.
    pub(crate) changed: Option<BTreeSet<QueueId>>,
}

/// The waker of the member's task, while that sleeps. Rank: leaf.
#[derive(Default)]
struct Signal(Mutex<Option<Waker>>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let waker = self.0.lock().take();
        waker.into_iter().for_each(Waker::wake);
    }
}

/// What the parts of a member work with during one call.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) node: &'a Node,
    pub(crate) member: &'a Member,
    pub(crate) now: Time,
}

impl Member {
    pub(crate) fn new(node: &Node, id: GroupId, recovered: Option<RecoveredGroup>) -> Arc<Member> {
        let (peer, signal) =
            (Arc::new(Peer::new(Place::Group(id), Arc::default())), Arc::<Signal>::default());
        peer.set_format(NINTH_FORMAT);
        let replica = recovered.zip(node.services.store()).map(|(recovered, store)| {
            let (log, state, queues) = recovered.into_parts(store, id);
            Replica::new(&node.services, log, state, queues)
        });
        Arc::new(Member {
            id,
            replica: Mutex::new(replica),
            source: Mutex::new(Source::new(Arc::clone(&peer), node.services.clock().now())),
            peer,
            declared: Mutex::default(),
            progress: Mutex::default(),
            waker: Arc::clone(&signal).into(),
            signal,
            is_tick_due: AtomicBool::new(true),
            awaits_metadata: AtomicBool::new(false),
            has_handed_over: AtomicBool::new(false),
        })
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    pub(crate) fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    pub(crate) fn scope<'a>(&'a self, node: &'a Node) -> Scope<'a> {
        Scope { node, member: self, now: node.services.clock().now() }
    }

    pub(crate) fn declared(&self) -> MutexGuard<'_, Declared> {
        self.declared.lock()
    }

    pub(crate) fn queue_count(&self) -> usize {
        self.declared().queues.len()
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    pub(crate) fn set_declared(&self, queue: QueueId, head: Option<QueueHead>) {
        self.declare(&mut self.declared(), queue, head);
    }

    pub(crate) fn set_incoming(&self, queue: QueueId, head: Option<QueueHead>, is_incoming: bool) {
        let mut declared = self.declared();
        if is_incoming {
            declared.incoming.insert(queue)
        } else {
            declared.incoming.remove(&queue)
        };
        self.declare(&mut declared, queue, head);
    }

    fn declare(&self, declared: &mut Declared, queue: QueueId, head: Option<QueueHead>) {
        match head {
            Some(head) => drop(declared.queues.insert(queue, head)),
            None => drop(declared.queues.remove(&queue)),
        }
        if declared.changed.as_mut().is_some_and(|changed| changed.insert(queue)) {
            self.waker.wake_by_ref();
        }
    }

    pub(crate) fn request_tick(&self) {
        self.is_tick_due.store(true, Ordering::Release);
        self.waker.wake_by_ref();
    }

    pub(crate) fn await_metadata(&self) {
        self.awaits_metadata.store(true, Ordering::SeqCst);
    }

    pub(crate) fn wake_if_awaiting_metadata(&self) {
        if self.awaits_metadata.swap(false, Ordering::SeqCst) {
            self.waker.wake_by_ref();
        }
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.has_handed_over.load(Ordering::Acquire)
    }

    pub(crate) fn has_left(&self, now: Time) -> bool {
        let source = self.source.lock();
        self.has_handed_over()
            && (source.has_left()
                || source.detached_since().is_some_and(|since| now.since(since) >= LEAVE_WITHOUT_LEADER))
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.source.lock().is_committing()
    }

    /// Whether the group has had no leader for longer than a request would wait.
    pub(crate) fn is_down(&self, now: Time) -> bool {
        self.source.lock().detached_since().is_some_and(|since| now.since(since) >= REQUEST_TIMEOUT)
    }

    /// The way to the leader that serves this node's clients.
    pub(crate) fn leader(&self) -> Option<Route> {
        self.source.lock().leader().cloned()
    }

    /// Uses the replica, if this node has one. With `id`, it must be that one.
    pub(crate) fn with_replica<R>(
        &self,
        id: Option<ReplicaId>,
        work: impl FnOnce(&mut Replica) -> R,
    ) -> Option<R> {
        self.replica.lock().as_mut().filter(|replica| id.is_none_or(|id| id == replica.id())).map(work)
    }

    pub(crate) fn visit_replica(&self, visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {
        self.with_replica(None, |replica| replica.visit(visit));
    }

    /// Takes a message from another node.
    pub(crate) fn receive(
        &self,
        node: &Node,
        (run, peer): (RunId, &Arc<Peer>),
        message: GroupMessage,
        records: &[u8],
    ) -> Result<(), Unreadable> {
        match message {
            GroupMessage::ToSource(conversation, message) => {
                self.tell_source(node, (conversation, Route::Link(Arc::clone(peer))), message, records)
            }
            GroupMessage::ToLeader(conversation, message) => self
                .with_replica(None, |replica| {
                    let scope = self.scope(node);
                    replica.take(scope, (run, conversation), message, records)?;
                    replica.advance(scope);
                    Ok(())
                })
                .unwrap_or(Ok(())),
            GroupMessage::Lags(lags) => {
                self.progress.lock().set_lags(lags, node.services.clock().now());
                Ok(())
            }
        }
    }

    pub(crate) fn tell_source(
        &self,
        node: &Node,
        from: (Conversation, Route),
        message: ToSource,
        records: &[u8],
    ) -> Result<(), Unreadable> {
        if self.source.lock().receive(node, from, message, records)? {
            self.waker.wake_by_ref();
        }
        Ok(())
    }

    /// The member's task.
    pub(crate) fn run(self: Arc<Self>, node: Node) -> Boxed<()> {
        let (member, own_node) = (Arc::clone(&self), node.clone());
        // The replica's data stays, because a checkpoint may still follow.
        let guard =
            OnStop(move || _ = member.with_replica(None, |replica| replica.stop(member.scope(&own_node))));
        Box::pin(std::future::poll_fn(move |context| {
            let _ = &guard;
            *self.signal.0.lock() = Some(context.waker().clone());
            self.step(&node);
            Poll::Pending
        }))
    }

    fn step(self: &Arc<Self>, node: &Node) {
        let (scope, groups) = (self.scope(node), &node.cluster.groups);
        let (is_tick, is_leaving) =
            (self.is_tick_due.swap(false, Ordering::AcqRel), groups.is_leaving.load(Ordering::Acquire));
        let plan = is_tick.then(|| groups.known.load().layout.groups.get(&self.id).cloned()).flatten();
        let mut source = self.source.lock();
        // The queues that this node still leads may send dead letters to this group.
        let messages = source.poll(
            node,
            &mut Context::from_waker(&self.waker),
            is_leaving && !groups.is_handing_over(),
            scope.now,
        );
        if let Some(plan) = &plan {
            self.follow_alarms(node, plan);
            source.tick(node, scope.now);
        }
        drop(source);
        let mut own = Vec::new();
        for (route, conversation, message, records) in messages {
            match route {
                Route::Link(peer) => {
                    send(&peer, self.id, GroupMessage::ToLeader(conversation, message), &records)
                }
                Route::Here => own.push((conversation, message, records)),
            }
        }

        let mut slot = self.replica.lock();
        plan.iter().for_each(|plan| self.follow_plan(scope, &mut slot, plan));
        if let Some(replica) = slot.as_mut() {
            let run = node.cluster.nodes.load().run.as_ref().map_or(RunId::NONE, |(run, _)| *run);
            for (conversation, message, records) in own {
                if let Err(error) = replica.take(scope, (run, conversation), message, &records) {
                    tracing::error!(group = self.id.0, %error, "cannot read this node's own records");
                }
            }
            plan.iter().for_each(|plan| replica.tick(scope, plan));
            replica.advance(scope);
        }
        plan.iter().for_each(|plan| progress::publish(scope, &self.progress, slot.as_ref(), plan));
        if is_leaving
            && !slot.as_ref().is_some_and(Replica::has_work_to_hand_over)
            && !self.has_handed_over.swap(true, Ordering::AcqRel)
        {
            groups.tick_all();
        }
    }

    /// Blocks this node's publishers while another replica's node has an alarm. A follower cannot refuse
    /// entries, because it needs the settlements among them.
    fn follow_alarms(&self, node: &Node, plan: &GroupPlan) {
        let nodes = node.cluster.nodes.load();
        self.peer
            .set_alarm(plan.nodes.values().find_map(|node| nodes.peers.get(&Place::Node(*node))?.alarm()));
    }

    /// Creates, starts or removes this node's replica.
    fn follow_plan(self: &Arc<Self>, scope: Scope<'_>, slot: &mut Option<Replica>, plan: &GroupPlan) {
        let Node { services, cluster } = scope.node;
        let (Some(own), Some(store)) = (cluster.nodes.load().own, services.store()) else { return };
        let planned = plan.replica_on(own);
        if let Some(removed) = slot.take_if(|replica| Some(replica.id()) != planned) {
            tracing::info!(
                group = self.id.0,
                replica = removed.id().0,
                "removing a replica that its group no longer has"
            );
            removed.remove(scope);
        }
        let Some(id) = planned else { return };
        let replica = slot.get_or_insert_with(|| {
            let log = GroupLog::create(store, self.id, id);
            Replica::new(&scope.node.services, log, GroupState::default(), Vec::new())
        });
        if let (false, Some(replication)) = (replica.is_started(), cluster.groups.replication()) {
            let host = Arc::new(Host {
                node: scope.node.clone(),
                member: Arc::clone(self),
                replica: id,
                failures: Arc::default(),
            });
            replica.start(
                replication
                    .start(ReplicaOptions { group: self.id, id, founders: plan.founders.clone() }, host),
            );
        }
    }
}
