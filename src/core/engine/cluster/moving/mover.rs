//! The owner node's task, which moves one batch of its queues at a time.
//!
//! The queues of a batch close together, because every closing briefly holds back the dead letters and the commits of
//! the whole cluster. A queue that fails leaves its batch, and is tried again later.

use super::copy::QueueCopy;
use super::requests::request_own_moves;
use super::{Moving, check_flushed};
use crate::cluster::context::Node;
use crate::cluster::link::peer::Peer;
use crate::cluster::map::moves::MoveChange;
use crate::cluster::map::{Change, Proposal};
use crate::cluster::wire::calls::Call;
use crate::model::{Place, group_of};
use crate::queue::QueueCell;
use crate::runtime::MemoryLevel;
use fairlead_journal::Space;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;

/// The most queues in a batch.
const BATCH: usize = 64;
/// The bytes of messages that a node sends before it waits for their commit.
const ROUND_BYTES: u64 = 4 << 20;
/// A shipment counts as at least this many bytes, which bounds the calls of a round.
const SHIPMENT_BYTES: u64 = 16 << 10;
/// How often a batch tries to close before it is given up.
const CLOSINGS: usize = 3;
/// Milliseconds for which consumers may settle their deliveries, and for which open transactions may end.
const GRACE: u64 = 1000;
/// Milliseconds for which a batch waits before it tries to close again.
const REST: u64 = 100;
/// Milliseconds between two searches for queues to move.
const SEARCH_EVERY: u64 = 250;
/// Milliseconds between two reports of progress.
const REPORT_EVERY: u64 = 1000;
/// The first and the longest delay before a failed move is tried again, in milliseconds.
const RETRY_AFTER: (u64, u64) = (1000, 300_000);
/// Milliseconds after which a shortage of memory or disk discards the incomplete copies, which no consumer could free.
const SHORTAGE_LASTS: u64 = 10_000;

/// When the next batch begins.
#[derive(Default)]
pub(super) struct Schedule {
    is_running: bool,
    next_search: Time,
    /// Whether the moves of all queues from before an adoption are requested.
    has_requested_adopted: bool,
    /// The queues whose moves have failed, each with its last delay and the time of its next attempt.
    retries: BTreeMap<QueueId, (u64, Time)>,
}

/// Starts a batch if queues of this node wait for their moves. Returns whether a batch is running.
pub(super) fn start_if_due(node: &Node, moving: &Arc<Moving>, now: Time) -> bool {
    let Node { services, cluster } = node;
    let (with_adopted, mut retries) = {
        let mut schedule = moving.schedule.lock();
        if schedule.is_running || now < schedule.next_search {
            return schedule.is_running;
        }
        schedule.next_search = now.after_milliseconds(SEARCH_EVERY);
        (!schedule.has_requested_adopted, schedule.retries.clone())
    };
    // The end of startup resumes all queues, even one that a move has paused.
    if !cluster.has_joined() || services.queues().has_paused() || !cluster.nodes().has_majority() {
        return false;
    }
    let has_adopted = request_own_moves(cluster, with_adopted);
    let sources: Vec<_> = {
        let map = cluster.map.lock();
        let requested = &map.moves().requested;
        retries.retain(|queue, _| requested.contains_key(queue));
        let is_due =
            |id: &&QueueId| cluster.is_local(**id) && retries.get(id).is_none_or(|(_, at)| *at <= now);
        requested.keys().filter(is_due).filter_map(|id| services.queues().get(*id)).take(BATCH).collect()
    };
    let is_running = !sources.is_empty();
    let mut schedule = moving.schedule.lock();
    (schedule.is_running, schedule.has_requested_adopted, schedule.retries) =
        (is_running, !has_adopted, retries);
    drop(schedule);
    if is_running {
        let mover = Mover {
            node: node.clone(),
            moving: Arc::clone(moving),
            copies: Vec::new(),
            is_paused: false,
            report_at: now,
        };
        cluster.tasks.spawn(Box::pin(mover.run(sources)));
    }
    is_running
}

struct Mover {
    node: Node,
    moving: Arc<Moving>,
    copies: Vec<QueueCopy>,
    /// Whether the queues of `copies` deliver nothing.
    is_paused: bool,
    report_at: Time,
}

impl Mover {
    async fn run(mut self, sources: Vec<Arc<QueueCell>>) {
        self.begin(sources).await;
        for _ in 0..CLOSINGS {
            self.catch_up().await;
            if self.copies.is_empty() {
                break;
            }
            self.pause().await;
            self.close().await;
            self.resume();
            // The work that has waited gets its turn before the next attempt.
            self.rest().await;
        }
        self.fail_if("the nodes have not held back its publishers in time", |_| true).await;
        let next_search = self.now().after_milliseconds(SEARCH_EVERY);
        let mut schedule = self.moving.schedule.lock();
        (schedule.is_running, schedule.next_search) = (false, next_search);
    }

    fn now(&self) -> Time {
        self.node.services.clock().now()
    }

    fn ids(&self) -> Vec<QueueId> {
        self.copies.iter().map(|copy| copy.source.id()).collect()
    }

    async fn tick(&self) {
        self.moving.tick.notified().await;
    }

    async fn rest(&self) {
        let until = self.now().after_milliseconds(REST);
        while self.now() < until && !self.copies.is_empty() {
            self.tick().await;
        }
    }

    /// Copies until the copies are complete, and the queues may close.
    async fn catch_up(&mut self) {
        let mut had_room = self.now();
        loop {
            let is_complete = self.send_round(false).await;
            if is_complete {
                if self.may_close() {
                    return;
                }
                self.rest().await;
            }
            if is_complete || !self.lacks_room() {
                had_room = self.now();
            } else if had_room.after_milliseconds(SHORTAGE_LASTS) <= self.now() {
                self.free_room().await;
            }
        }
    }

    /// Discards the copies that take space. An early attempt would block the publishers again.
    async fn free_room(&mut self) {
        let started: Vec<_> =
            self.copies.iter().filter(|it| it.copied > 0).map(|it| it.source.id()).collect();
        let longest = started.iter().map(|id| (*id, (RETRY_AFTER.1, self.now())));
        self.moving.schedule.lock().retries.extend(longest);
        self.fail_if("a node has no disk space or memory for its copy", |source| {
            started.contains(&source.id())
        })
        .await;
    }

    /// Returns when this node has applied a step, or never will. The queues that are not moving then leave the batch.
    async fn commit(&mut self, change: MoveChange) {
        self.node.cluster.proposals.propose(&Proposal::of_fact(Change::Move(change)), None);
        // A link delivers later calls only when the other node has applied the step too.
        let last = self.node.cluster.proposals.last();
        while self.node.cluster.proposals.is_pending(last) {
            self.tick().await;
        }
        self.drop_ended();
    }

    fn drop_ended(&mut self) {
        let map = self.node.cluster.map.lock();
        let has_ended = |copy: &mut QueueCopy| {
            map.moves().active.get(&copy.source.id()).is_none_or(|active| active.target != copy.target)
        };
        let ended: Vec<_> = self.copies.extract_if(.., has_ended).collect();
        drop(map);
        for QueueCopy { source, copied, .. } in &ended {
            if self.moving.has_moved(source.id()) {
                let (vhost, queue) = (&**source.host.name(), &*source.name);
                tracing::info!(
                    vhost,
                    queue,
                    copied,
                    "the queue has moved into a group, and is now replicated"
                );
            } else if self.is_paused {
                self.resume_queue(source);
            }
        }
    }

    async fn begin(&mut self, sources: Vec<Arc<QueueCell>>) {
        let Some((run, targets)) = self.node.cluster.placer().ids_for_copies(sources.len()) else { return };
        self.copies = sources.into_iter().zip(targets).map(|(cell, id)| QueueCopy::begin(cell, id)).collect();
        let ids = self.copies.iter().map(|copy| (copy.source.id(), copy.target)).collect();
        self.commit(MoveChange::Begin(run, ids)).await;
    }

    /// Discards the copies of the selected queues.
    async fn fail_if(&mut self, problem: &str, selects: impl Fn(&QueueCell) -> bool) {
        for id in self.ids() {
            let copy = self.copies.iter().find(|copy| copy.source.id() == id && selects(&copy.source));
            let Some(QueueCopy { source, .. }) = copy else { continue };
            let (vhost, queue) = (&**source.host.name(), &*source.name);
            tracing::warn!(vhost, queue, "cannot move the queue now, and will try again: {problem}");
            {
                let mut schedule = self.moving.schedule.lock();
                let delay =
                    schedule.retries.get(&id).map_or(RETRY_AFTER.0, |(last, _)| RETRY_AFTER.1.min(2 * last));
                schedule.retries.insert(id, (delay, self.now().after_milliseconds(delay)));
            }
            self.commit(MoveChange::Fail(id, problem.to_owned())).await;
        }
    }

    /// Whether a node is short of memory or disk space for one of the copies. This node's own memory alarm does not count,
    /// because a node that leaves must be able to move its queues despite it.
    fn lacks_room(&self) -> bool {
        let (nodes, runtime) = (self.node.cluster.nodes(), self.node.services.runtime());
        let mut groups =
            self.copies.iter().filter_map(|copy| nodes.peers.get(&Place::Group(group_of(copy.target)?)));
        groups.any(|group| group.alarm().is_some())
            || runtime.pressure().disk() != Space::Enough
            || runtime.memory().process().level() >= MemoryLevel::High
    }

    /// Sends each queue's changes and some of its entries, and waits for their commit, or for a tick if there is nothing
    /// to send. Returns whether the copies were complete when they were read.
    async fn send_round(&mut self, is_last: bool) -> bool {
        self.drop_ended();
        let (Node { services, cluster }, now) = (self.node.clone(), self.now());
        let (Some(store), nodes) = (services.store(), cluster.nodes().clone()) else { return true };
        let mut budget = if self.lacks_room() { 0 } else { ROUND_BYTES };
        let (mut is_complete, mut calls, mut failures) = (true, Vec::new(), Vec::new());
        // The first queue may take the whole budget, so the queues take turns.
        let first = usize::from(!self.copies.is_empty());
        self.copies.rotate_left(first);
        for copy in &mut self.copies {
            let id = copy.source.id();
            let Some(group) = group_of(copy.target).and_then(|group| nodes.peers.get(&Place::Group(group)))
            else {
                failures.push((id, "its group is unknown".to_owned()));
                continue;
            };
            // A shipment ends with its page, which may be short.
            loop {
                let shipment = match copy.next_shipment(store, budget, is_last) {
                    Ok(shipment) => shipment,
                    Err(problem) => break failures.push((id, problem)),
                };
                budget = budget.saturating_sub(shipment.bytes().max(SHIPMENT_BYTES));
                let (has_all, has_messages) = (shipment.is_complete, shipment.has_messages());
                calls.extend(shipment.send(group, now).map(|call| (id, call)));
                if has_all || !has_messages || budget == 0 {
                    is_complete &= has_all;
                    break;
                }
            }
        }
        if calls.is_empty() {
            self.tick().await;
        }
        for (id, call) in calls {
            failures.extend(call.await.err().map(|refusal| (id, problem_of(&refusal))));
        }
        for (id, problem) in failures {
            self.drop_ended();
            self.fail_if(&problem, |source| source.id() == id).await;
        }
        if !self.is_paused && self.report_at.after_milliseconds(REPORT_EVERY) <= now {
            self.report_at = now;
            cluster.try_propose(Change::Move(MoveChange::Copied(
                self.copies.iter().map(|it| (it.source.id(), it.copied)).collect(),
            )));
        }
        is_complete
    }

    /// The links to the other running nodes, or `None` if one is missing.
    fn links(&self) -> Option<Vec<Arc<Peer>>> {
        let (map, nodes) = (self.node.cluster.map.lock(), self.node.cluster.nodes());
        let others = map.living_nodes().filter(|node| Some(*node) != nodes.own);
        others.map(|node| nodes.peers.get(&Place::Node(node)).cloned()).collect()
    }

    /// Whether a closing would be short, and would not prolong that of another node.
    fn may_close(&self) -> bool {
        self.copies.is_empty()
            || (self.links().is_some() && self.node.services.queues().closing().enter().is_empty())
    }

    /// Stops the deliveries, and lets the consumers settle what they have, so that few messages are delivered twice.
    async fn pause(&mut self) {
        self.is_paused = true;
        self.copies.iter().for_each(|copy| copy.source.with_log(|queue, _| queue.set_frozen(true)));
        let until = self.now().after_milliseconds(GRACE);
        while self.now() < until
            && !self.copies.iter().all(|it| it.source.with_log(|queue, _| queue.is_at_rest()))
        {
            self.send_round(false).await;
        }
    }

    fn resume(&mut self) {
        self.is_paused = false;
        self.copies.iter().for_each(|copy| self.resume_queue(&copy.source));
    }

    fn resume_queue(&self, source: &Arc<QueueCell>) {
        self.node.services.queues().step(source, self.now(), |q| {
            q.queue.set_frozen(false);
            // A queue that was deleted meanwhile has nothing to do.
            let _ = q.queue.tick(&mut q.turn);
        });
    }

    /// Whether the queues are still closing. Any node reopens them if that takes too long.
    fn is_closing(&self) -> bool {
        let map = self.node.cluster.map.lock();
        let is_closing = |id| map.moves().active.get(&id).is_some_and(|active| active.is_closing);
        self.ids().into_iter().any(is_closing)
    }

    /// Closes the queues, completes their copies, and switches. The queues that stay in the batch have reopened.
    async fn close(&mut self) {
        self.commit(MoveChange::Close(self.ids())).await;
        while !self.is_flushed().await {
            if !self.is_closing() {
                return;
            }
            self.tick().await;
        }
        let services = Arc::clone(&self.node.services);
        let has_transaction = |source: &QueueCell| {
            source.with_log(|queue, _| queue.state().open_transactions().next().is_some())
                || services.coordinator().has_accepted_from(source.id())
        };
        let until = self.now().after_milliseconds(GRACE);
        while self.now() < until && self.copies.iter().any(|copy| has_transaction(&copy.source)) {
            self.tick().await;
        }
        self.fail_if("a transaction that uses it is open or prepared", has_transaction).await;
        while self.is_closing() {
            if self.send_round(true).await {
                return self.commit(MoveChange::Switch(self.ids())).await;
            }
        }
    }

    /// Whether all nodes hold their work for the queues back, and their earlier work has arrived.
    async fn is_flushed(&mut self) -> bool {
        self.drop_ended();
        let Node { services, cluster } = &self.node;
        // The queues have closed in one step, so one of them stands for all.
        let (Some(queue), Some(links)) = (self.ids().pop(), self.links()) else { return false };
        // Each answer follows the earlier records on its link.
        let calls: Vec<_> = links.iter().map(|link| link.call(Call::Flush(queue))).collect();
        let mut all_answers = std::pin::pin!(async {
            for call in calls {
                call.await?;
            }
            check_flushed(cluster, services, queue)
        });
        while self.is_closing() {
            let mut tick = std::pin::pin!(self.tick());
            let answer = std::future::poll_fn(|context| match all_answers.as_mut().poll(context) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending => tick.as_mut().poll(context).map(|()| None),
            });
            if let Some(result) = answer.await {
                return result.is_ok();
            }
        }
        false
    }
}

fn problem_of(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Unavailable(Unavailable::Moving) => "its group has lost the copy".to_owned(),
        Refusal::Unavailable(Unavailable::Leader) => "its group has no leader".to_owned(),
        other => other.to_string(),
    }
}
