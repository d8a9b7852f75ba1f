//! A client connection's implementation of the session component's interface.

use super::{Client, reply_by_outbox};
use crate::cluster::wire::ToGuest;
use crate::queue::{BatchScratch, Owner, QueueCell, Scratch};
use crate::runtime::outbox::Outbox;
use crate::session::{Batch, Caller, Connection, Dispatcher, Requester, SessionTable};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal, SessionId, Time};
use std::sync::Arc;
use std::task::{Context, Poll};
impl Dispatcher for Client {
    fn for_outbox(&self, outbox: &Arc<Outbox>) -> Arc<dyn Dispatcher> {
        Client::new(&self.context, outbox, None)
    }

    fn admit(&self, connection: ConnectionId) -> Result<(), Refusal> {
        self.cluster.admit(connection)
    }

    fn execute(
        &self,
        connection: &mut Connection,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        self.submit(connection, session, (request, false), now)
    }

    fn resume(&self, connection: &mut Connection, now: Time) {
        self.close_if_queue_has_moved(connection);
        self.remove_lost_visits(connection);
        self.visits.send_queued_requests(connection.id());
        let mut previous = None;
        loop {
            let Some((asked, wait, outcome)) = self.state.lock().take_finished(previous) else { break };
            let session = *previous.insert(asked.session);
            let may_end_transaction =
                matches!(asked.request, Request::Commit { .. } | Request::Branch { .. });
            reply_by_outbox(connection, |connection| self.go_on(connection, asked, wait, outcome, now));
            if may_end_transaction
                && !self.is_waiting(session)
                && !self.state.lock().branches.contains_key(&session)
            {
                self.handle.end_transaction(session);
            }
            loop {
                let Some(request) = self.state.lock().next_request(session) else { break };
                reply_by_outbox(connection, |connection| self.submit(connection, session, request, now));
            }
        }
        self.consumers.resume(&self.visits, &|session| self.is_waiting(session), connection, now);
    }

    fn end(&self, connection: &mut Connection, unsettled: &[Unsettled], end: SessionEnd, now: Time) -> bool {
        let mut state = self.state.lock();
        // A guest of a group has to requeue its deliveries now, because a later leader on this node may give
        // them to others. Its source repeats the requests that have no answer.
        if connection.caller().role().group().is_some() {
            state.waiting.clear();
            state.behind.clear();
        }
        // A flush is answered only when the client reads.
        let is_flush = |request: &Request| matches!(request, Request::Flush { .. });
        state.behind.values_mut().for_each(|requests| requests.retain(|(request, _)| !is_flush(request)));
        let flushes = state.waiting.values().filter(|(asked, _)| is_flush(&asked.request));
        let flushes: Vec<_> = flushes.map(|(asked, _)| self.mailbox(asked)).collect();
        drop(state);
        flushes.iter().for_each(|mailbox| self.visits.abandon_request(mailbox));
        self.resume(connection, now);
        if !self.state.lock().waiting.is_empty() {
            self.context.ending.lock().push((connection.take_over(), unsettled.to_vec(), end));
            connection.caller().services().runtime().janitor().wake();
            return false;
        }
        self.end_visits(connection.caller(), end);
        if !connection.caller().role().is_forwarded() {
            let exclusive = self.cluster.exclusive.lock().remove(&connection.id()).unwrap_or_default();
            let cells = exclusive
                .into_iter()
                .filter_map(|id| connection.caller().services().queues().get(id))
                .collect();
            connection.declarations().set_exclusive(cells);
        }
        true
    }

    fn forward(&self, sessions: &mut SessionTable, batch: &mut Batch<'_, '_>, lists: &mut BatchScratch) {
        self.publishing.forward_publishes(sessions, batch, lists);
    }

    fn relay(
        &self,
        sessions: &mut SessionTable,
        indexes: &[u32],
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> bool {
        let Some((sequencer, host)) = self.cluster.nodes().exchange_home().zip(batch.caller.host()) else {
            return false;
        };
        // Transacted publishes are routed only in their commit, which has no others.
        if batch.publishes[indexes[0] as usize].transacted {
            batch.refuse_all(&Refusal::SeveralNodes);
        } else {
            self.publishing.relay_publishes(sessions, (sequencer, host), indexes, batch, scratch);
        }
        true
    }

    fn retain_existing(&self, cells: &mut Vec<Arc<QueueCell>>) {
        let nodes = self.cluster.nodes();
        cells.retain(|cell| !nodes.has_gone(cell));
    }

    fn check_transaction(&self, publishes: usize, lists: &BatchScratch) -> Result<(), Refusal> {
        let nodes = self.cluster.nodes();
        if lists.groups.iter().any(|group| !group.cell.is_local() && !nodes.has_gone(&group.cell)) {
            return Err(Refusal::SeveralNodes);
        }
        if publishes > 0 && nodes.is_cut_off() { Err(Unavailable::Majority.into()) } else { Ok(()) }
    }

    fn publish_in_branch(
        &self,
        requester: &mut Requester<'_>,
        publish: &Publish<'_>,
    ) -> Result<bool, Refusal> {
        let (session, publishes) = (publish.session, std::slice::from_ref(publish));
        if requester.sessions.branch_of(session).is_some_and(|branch| !branch.takes_work()) {
            return Ok(false);
        }
        let Some(node) =
            self.place_branch(requester, session, |caller| self.reached_by(caller, publishes))?
        else {
            return Ok(false);
        };
        self.send_transacted(requester, node, session, publishes).map(|()| true)
    }

    fn grant(&self, connection: ConnectionId, owner: Owner, consumer: ConsumerId, bytes: u64) {
        self.visits.tell(connection, owner.place, ToGuest::Credit(consumer, bytes));
    }

    fn report_read_gets(&self, connection: ConnectionId) {
        for place in self.handle.take_large_gets() {
            self.visits.tell(connection, place, ToGuest::Credit(ConsumerId(0), 0));
        }
    }

    fn has_published(&self) -> bool {
        !self.publishing.used.lock().is_empty()
    }

    fn poll_room(&self, connection: ConnectionId, obeys_alarms: bool, context: &mut Context<'_>) -> Poll<()> {
        let mut used = self.publishing.used.lock();
        // During an alarm, the commits may wait for settlements that this connection has yet to send.
        if self.publishing.copies.lock().poll_room(context).is_pending() && !used.is_empty() {
            used.values().for_each(|peer| peer.wake_at_change(connection, context.waker()));
            if used.values().all(|peer| peer.alarm().is_none()) {
                return Poll::Pending;
            }
        }
        used.retain(|_, peer| !peer.has_room(connection, true, context.waker()));
        used.values().for_each(|peer| peer.report_alarm_to(connection, self.handle.outbox()));
        // An adapter with absolute credit stops its publishers itself during an alarm, and goes on reading settlements.
        let may_read = used
            .values()
            .all(|peer| (obeys_alarms || self.consumers.has_absolute_credit()) && peer.alarm().is_some());
        if may_read && self.visits.have_room(connection, context.waker()) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    fn begin_leaving(&self, connection: ConnectionId) {
        self.consumers.clear();
        self.visits.begin_leaving(connection);
    }

    fn drop_consumers(&self, caller: &Caller) {
        self.end_visits(caller, SessionEnd::InOrder);
    }
}
