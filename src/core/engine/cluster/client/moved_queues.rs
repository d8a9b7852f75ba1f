//! What a connection does about a queue that moves into a group.
//!
//! Requests wait while the queue is closing. Deliveries do not move with their queue, so its consumers are
//! disconnected afterwards, and a transaction that acknowledges one of its deliveries fails.

use super::{Asked, Client, Wait};
use crate::cluster::link::mailbox::Outcome;
use crate::cluster::request::queue_of;
use crate::queue::Passage;
use crate::session::{Caller, Connection};
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::BranchStep;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Request, Unsettled};
use std::sync::atomic::Ordering;

/// Whether a request names one of the closing queues, or routes the publishes of a transaction.
pub(super) fn waits_for_move(caller: &Caller, request: &Request, closing: &Passage) -> bool {
    let named =
        caller.host().zip(queue_of(request)).and_then(|(host, name)| Some(host.topology().queue(name)?.id()));
    named.is_some_and(|queue| closing.contains(&queue))
        || matches!(
            request,
            Request::Commit { .. }
                | Request::Branch { step: BranchStep::Prepare | BranchStep::Commit { one_phase: true }, .. }
        )
}

impl Client {
    /// Dispatches a request again after the next change of the map.
    pub(super) fn wait_for_move(&self, connection: &Connection, asked: Asked) -> Option<Event> {
        let proposals = &self.cluster.proposals;
        // This is the last index that the broker shows in full, so the end of the closing has a higher one.
        let index = proposals.shown_index();
        let closing = connection.caller().services().queues().closing().enter();
        if !closing.is_empty() && waits_for_move(connection.caller(), &asked.request, &closing) {
            proposals.wait_behind(index, self.waiter(&asked));
        } else {
            self.mailbox(&asked).put(Outcome::Again);
        }
        self.wait(asked, Wait::Map)
    }

    /// Refuses to settle deliveries in a transaction if the copy of their queue would keep them.
    pub(super) fn check_not_moving(&self, caller: &Caller, deliveries: &[Unsettled]) -> Result<(), Refusal> {
        let closing = caller.services().queues().closing().enter();
        if !deliveries.iter().any(|it| closing.contains(&it.queue) || self.context.moving.has_moved(it.queue))
        {
            return Ok(());
        }
        let refusal = Unavailable::Moving.into();
        self.handle.disconnect(&refusal);
        Err(refusal)
    }

    #[inline]
    pub(super) fn close_if_queue_has_moved(&self, connection: &mut Connection) {
        let moving = &self.context.moving;
        let count = moving.moved_count();
        if self.known_moves.load(Ordering::Relaxed) != count {
            self.known_moves.store(count, Ordering::Relaxed);
            if !connection.caller().role().is_forwarded()
                && connection.subscriptions().queues().any(|it| moving.has_moved(it))
            {
                self.handle.disconnect(&Unavailable::Moving.into());
            }
        }
    }
}
