//! What faults allow, by docs/operating/data.md and cluster-guarantees.md.

use super::{Connection, Delivery, Model, Status, TOLERANCE};
use crate::os;
use std::collections::BTreeSet;

impl Model {
    /// Whether no process has crashed, and no leader has had a reason to change.
    pub fn is_undisturbed(&self) -> bool {
        !self.has_crashed && !self.has_failed_over && self.doubted_node.is_none()
    }

    pub fn begin_fault(&mut self) {
        self.has_failed_over |= self.is_cluster;
        self.faults.push(os::now()..u64::MAX);
    }

    pub fn end_fault(&mut self) {
        self.doubted_node = None;
        self.faults.last_mut().into_iter().for_each(|fault| fault.end = os::now());
    }

    /// Notes that the connections of a node may end.
    pub fn doubt_node(&mut self, node: usize) {
        self.doubted_node = Some(node);
        self.connections.iter_mut().filter(|it| it.profile.node == node).for_each(Connection::doubt);
    }

    /// Notes that the deliveries of a node's clients return without having failed.
    pub fn spare_node(&mut self, node: usize) {
        self.connections.iter_mut().filter(|it| it.profile.node == node).for_each(Connection::spare);
    }

    /// Whether the broker has certainly stored the settlement of a delivery. It does not read from a blocked publisher.
    pub fn is_heard(&self, delivery: &Delivery) -> bool {
        let (connection, end) = (&self.connections[delivery.connection], delivery.settled_at + TOLERANCE);
        !connection.has_published
            && connection.doubted_at.unwrap_or_else(os::now) > end
            && self.faults.iter().all(|fault| fault.start > end || fault.end < delivery.at)
    }

    /// Whether the clients of a working node notice no more than a pause of a queue.
    pub fn fails_over(&self, queue: usize) -> bool {
        let queue = &self.queues[queue].queue;
        self.is_cluster && !self.has_stopped_groups && !queue.is_local() && !queue.is_auto_delete
    }

    /// Whether only this node stores a queue, or one for its dead letters.
    pub fn depends_on(&self, queue: usize, node: usize) -> bool {
        let is_there = |it: usize| self.queues[it].queue.is_local() && self.queues[it].queue.node == node;
        !self.is_cluster || self.chain(queue).any(is_there)
    }

    /// Notes that a node has lost what was only in its memory. That includes the writes since this time.
    pub fn crash(&mut self, node: usize, unwritten_since: u64) {
        self.has_crashed |= !self.is_cluster;
        let is_hit: Vec<_> = (0..self.queues.len()).map(|queue| self.depends_on(queue, node)).collect();
        // The queues for dead letters are classic ones.
        let stores_all = |queue: usize| {
            let state = &self.queues[queue];
            state.is_stream()
                || (state.had("x-queue-type", "quorum") && self.dead_letter_queue(queue).is_none())
        };
        let stores_all: Vec<_> = (0..self.queues.len()).map(stores_all).collect();
        self.excuse("transient", |_, message, queue| {
            is_hit[queue] && !message.is_persistent && (!stores_all[queue] || message.delay > 0)
        });
        self.excuse("not confirmed before a crash", |_, message, queue| {
            is_hit[queue] && message.status == Status::Unopposed && message.answered_at >= unwritten_since
        });
    }

    /// Notes that the local queues of a dead node are deleted with it, or lose what they had when it died.
    pub fn forget(&mut self, node: usize, redeclares: bool) {
        let is_hit: Vec<_> = (0..self.queues.len()).map(|queue| self.depends_on(queue, node)).collect();
        let died_at = self.faults.last().map_or(0, |fault| fault.start);
        self.excuse("lost with its node", |_, message, queue| is_hit[queue] && message.sent_at <= died_at);
        for state in self.queues.iter_mut().filter(|it| it.queue.is_local() && it.queue.node == node) {
            state.may_be_gone |= !redeclares;
            (state.paused_since, state.is_moving) = (None, true);
        }
    }

    /// The messages that a backup need not contain if it begins now, and the number of the next one.
    pub fn unconfirmed(&self) -> (BTreeSet<usize>, usize) {
        let all = 0..self.messages.len();
        (
            all.filter(|number| self.messages[*number].status != Status::Confirmed).collect(),
            self.messages.len(),
        )
    }

    pub fn restore(&mut self, (unconfirmed, next): &(BTreeSet<usize>, usize)) {
        self.is_restored = true;
        self.excuse("newer than the backup", |number, _, _| number >= *next || unconfirmed.contains(&number));
    }
}
