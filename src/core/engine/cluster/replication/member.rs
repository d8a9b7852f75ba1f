//! This node's part in one group: always a source, and a replica if the layout places one here. One task
//! drives both.

use super::host::Host;
use super::progress::Progress;
use super::replica::Replica;
use super::{ReplicaContext, progress};
use crate::cluster::context::Node;
use crate::cluster::context::tasks::OnStop;
use crate::cluster::group::entry::Group;
use crate::cluster::group::route::{Route, send};
use crate::cluster::link::peer::Peer;
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::wire::Reader;
use crate::cluster::wire::group::GroupMessage;
use crate::model::Place;
use crate::queue::QueueCell;
use crate::store::ReplicaVisitor;
use crate::store::group::{GroupLog, GroupState, RecoveredGroup};
use fairlead_cluster_api::replication::{Boxed, ReplicaId, ReplicaOptions};
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Context;
use std::time::Duration;

/// A node that is shutting down does not wait longer for a group without a leader.
const LEAVE_WITHOUT_LEADER: Duration = Duration::from_millis(500);

pub(super) struct Member {
    pub(super) group: Arc<Group>,
    context: Arc<ReplicaContext>,
    /// Rank: above the group's source.
    replica: Mutex<Option<Replica>>,
    /// Rank: leaf.
    progress: Mutex<Progress>,
    /// Whether the leader waits for a change of the metadata to be known everywhere.
    awaits_metadata: AtomicBool,
    /// Whether this node has stopped leading since it began to shut down.
    has_handed_over: AtomicBool,
}

/// What the parts of a member work with during one call.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) node: &'a Node,
    pub(super) member: &'a Member,
    pub(super) group: &'a Group,
    pub(super) context: &'a ReplicaContext,
    pub(super) now: Time,
}

impl Member {
    pub(super) fn new(
        node: &Node,
        context: &Arc<ReplicaContext>,
        group: Arc<Group>,
        recovered: Option<RecoveredGroup>,
    ) -> Arc<Member> {
        context.not_handed_over.fetch_add(1, Ordering::AcqRel);
        let replica = recovered.zip(node.services.store()).map(|(recovered, store)| {
            let (log, state, queues) = recovered.into_parts(store, group.id());
            Replica::new(&node.services, log, state, queues)
        });
        Arc::new(Member {
            group,
            context: Arc::clone(context),
            replica: Mutex::new(replica),
            progress: Mutex::default(),
            awaits_metadata: AtomicBool::new(false),
            has_handed_over: AtomicBool::new(false),
        })
    }

    pub(super) fn scope<'a>(&'a self, node: &'a Node) -> Scope<'a> {
        Scope {
            node,
            member: self,
            group: &self.group,
            context: &self.context,
            now: node.services.clock().now(),
        }
    }

    pub(super) fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    pub(super) fn await_metadata(&self) {
        self.awaits_metadata.store(true, Ordering::SeqCst);
    }

    pub(super) fn wake_if_awaiting_metadata(&self) {
        if self.awaits_metadata.swap(false, Ordering::SeqCst) {
            self.group.waker().wake_by_ref();
        }
    }

    pub(super) fn has_left(&self, now: Time) -> bool {
        let source = self.group.source.lock();
        self.has_handed_over.load(Ordering::Acquire)
            && (source.has_left()
                || source.detached_since().is_some_and(|since| now.since(since) >= LEAVE_WITHOUT_LEADER))
    }

    /// Uses the replica, if this node has one. With `id`, it must be that one.
    pub(super) fn with_replica<R>(
        &self,
        id: Option<ReplicaId>,
        work: impl FnOnce(&mut Replica) -> R,
    ) -> Option<R> {
        self.replica.lock().as_mut().filter(|replica| id.is_none_or(|id| id == replica.id())).map(work)
    }

    pub(super) fn visit_replica(&self, visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {
        self.with_replica(None, |replica| replica.visit(visit));
    }

    /// Takes a message from another node.
    pub(super) fn receive(
        &self,
        node: &Node,
        (run, peer): (RunId, &Arc<Peer>),
        message: GroupMessage,
        records: Reader<'_>,
    ) -> Result<(), Unreadable> {
        match message {
            GroupMessage::ToSource(conversation, message) => self.group.tell_source(
                node.link_scope(),
                (conversation, Route::Link(Arc::clone(peer))),
                message,
                records,
            ),
            GroupMessage::ToLeader(conversation, message) => self
                .with_replica(None, |replica| {
                    let scope = self.scope(node);
                    replica.take(scope, (run, conversation), message, records.rest)?;
                    replica.respond(scope);
                    Ok(())
                })
                .unwrap_or(Ok(())),
            GroupMessage::Lags(lags) => {
                self.progress.lock().set_lags(lags, node.services.clock().now());
                Ok(())
            }
        }
    }

    /// The member's task.
    pub(super) fn run(self: Arc<Self>, node: Node) -> Boxed<()> {
        let (member, own_node) = (Arc::clone(&self), node.clone());
        // The replica's data stays, because a checkpoint may still follow.
        let guard =
            OnStop(move || _ = member.with_replica(None, |replica| replica.stop(member.scope(&own_node))));
        Box::pin(async move {
            let _guard = guard;
            self.group.run_steps(|is_tick| self.step(&node, is_tick)).await;
        })
    }

    fn step(self: &Arc<Self>, node: &Node, is_tick: bool) {
        let (scope, groups) = (self.scope(node), &node.cluster.groups);
        let is_leaving = self.context.is_leaving.load(Ordering::Acquire);
        let plan =
            is_tick.then(|| groups.known.load().layout.groups.get(&self.group.id()).cloned()).flatten();
        let mut source = self.group.source.lock();
        // The queues that this node still leads may send dead letters to this group.
        let messages = source.poll(
            node.link_scope(),
            &mut Context::from_waker(self.group.waker()),
            is_leaving && self.context.not_handed_over.load(Ordering::Acquire) == 0,
            scope.now,
        );
        if let Some(plan) = &plan {
            self.follow_alarms(node, plan);
            source.tick(node.link_scope(), scope.now);
        }
        drop(source);
        let mut own = Vec::new();
        for (route, conversation, message, records) in messages {
            match route {
                Route::Link(peer) => {
                    send(&peer, self.group.id(), GroupMessage::ToLeader(conversation, message), &records)
                }
                Route::Here => own.push((conversation, message, records)),
            }
        }

        let mut slot = self.replica.lock();
        plan.iter().for_each(|plan| self.follow_plan(scope, &mut slot, plan));
        if let Some(replica) = slot.as_mut() {
            let run = node.cluster.nodes().run.as_ref().map_or(RunId::NONE, |(run, _)| *run);
            for (conversation, message, records) in own {
                if let Err(error) = replica.take(scope, (run, conversation), message, &records) {
                    tracing::error!(group = self.group.id().0, %error, "cannot read this node's own records");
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
            self.context.not_handed_over.fetch_sub(1, Ordering::AcqRel);
            groups.tick_all();
        }
    }

    /// Blocks this node's publishers while another replica's node has an alarm. A follower cannot refuse
    /// entries, because it needs the settlements among them.
    fn follow_alarms(&self, node: &Node, plan: &GroupPlan) {
        let nodes = node.cluster.nodes();
        self.group
            .peer()
            .set_alarm(plan.nodes.values().find_map(|node| nodes.peers.get(&Place::Node(*node))?.alarm()));
    }

    /// Creates, starts or removes this node's replica.
    fn follow_plan(self: &Arc<Self>, scope: Scope<'_>, slot: &mut Option<Replica>, plan: &GroupPlan) {
        let Node { services, cluster } = scope.node;
        let (Some(own), Some(store)) = (cluster.nodes().own, services.store()) else { return };
        let planned = plan.replica_on(own);
        if let Some(removed) = slot.take_if(|replica| Some(replica.id()) != planned) {
            tracing::info!(
                group = self.group.id().0,
                replica = removed.id().0,
                "removing a replica that its group no longer has"
            );
            removed.remove(scope);
        }
        let Some(id) = planned else { return };
        let replica = slot.get_or_insert_with(|| {
            let log = GroupLog::create(store, self.group.id(), id);
            Replica::new(&scope.node.services, log, GroupState::default(), Vec::new())
        });
        if let (false, Some(replication)) = (replica.is_started(), cluster.tasks.replication()) {
            let host = Arc::new(Host {
                node: scope.node.clone(),
                member: Arc::clone(self),
                replica: id,
                failures: Arc::default(),
                reserved: Arc::default(),
            });
            replica.start(
                replication.start(
                    ReplicaOptions { group: self.group.id(), id, founders: plan.founders.clone() },
                    host,
                ),
            );
        }
    }
}
