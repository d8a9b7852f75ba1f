//! A forwarded connection (`Guest`), which uses this node's queues on behalf of a client of another node.
//!
//! It has the client's id, sessions and consumers. The client's node has already checked the permissions.
//! Like an adapter, it tracks its deliveries, so it can requeue them if the other node is lost. Its consumers
//! regain credit when the client has taken their deliveries, so the two nodes share one window.

use crate::cluster::client::context::ClientContext;
use crate::cluster::client::forwarded::Forwarded;
use crate::cluster::link::peer::Peer;
use crate::cluster::wire::held::{HeldDeliveries, Removal, is_browsed};
use crate::cluster::wire::{FromGuest, Reader, Record, ToGuest};
use crate::queue::QueueCell;
use crate::runtime::Charge;
use crate::services::Services;
use crate::session::{Caller, Connection, Consumer, Role};
use crate::transaction::{SettlementsByQueue, outcome_after};
use fairlead_cluster_api::Unreadable;
use fairlead_kernel::branch::{BranchFault, BranchStep};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Outcome, Reply, Request, SessionEnd, Unsettled};
use fairlead_kernel::{ConnectionId, ConsumerId, QueueId, Refusal, Sequence, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

pub(crate) struct Guest {
    connection: Connection,
    dispatcher: Forwarded,
    peer: Arc<Peer>,
    waker: Waker,
    held: HeldDeliveries,
    /// Sessions whose transaction lacks a publish, and why. They cannot commit.
    refused: BTreeMap<SessionId, Refusal>,
    /// For a guest of a group: the highest sequence of each queue that it has delivered since it was last asked.
    delivered: Option<BTreeMap<QueueId, Sequence>>,
    /// Large answers to Gets that the client has not taken. `None` once the guest has ended.
    unread_gets: Option<Charge>,
    /// Whether the client's node sends receipts. That begins when the cluster switches to format 17.
    has_receipts: bool,
    /// Whether the client does not acknowledge the answer to its latest Get.
    get_needs_receipt: bool,
    ended: bool,
}

/// Puts a guest in line for sending.
struct Ready(Arc<Peer>, ConnectionId);

impl Wake for Ready {
    fn wake(self: Arc<Self>) {
        self.0.wake_with(|state| state.ready.push_back(self.1));
    }
}

impl Guest {
    pub(crate) fn new(
        services: &Arc<Services>,
        clients: &Arc<ClientContext>,
        peer: &Arc<Peer>,
        (id, host): (ConnectionId, &str),
        role: Role,
    ) -> Guest {
        let delivered = role.group().map(|_| BTreeMap::new());
        let caller = Caller::internal(services, services.hosts().host(host), role, Some(id));
        let (dispatcher, connection) = Forwarded::connect(clients, caller);
        let waker = Waker::from(Arc::new(Ready(Arc::clone(peer), id)));
        Guest {
            connection,
            dispatcher,
            peer: Arc::clone(peer),
            waker,
            held: HeldDeliveries::default(),
            refused: BTreeMap::new(),
            delivered,
            unread_gets: Some(Charge::default()),
            has_receipts: services.runtime().has_format_17(),
            get_needs_receipt: false,
            ended: false,
        }
    }

    pub(crate) fn take(
        &mut self,
        message: ToGuest,
        messages: Reader<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        if self.ended {
            return Ok(());
        }
        match message {
            ToGuest::Request { session, request, create } => {
                self.execute(session, request, create, now);
                // A connection is not woken for what it puts into its own outbox.
                self.send(now);
            }
            ToGuest::Transacted(session) => {
                let held = messages.publishes(session, true, |all| {
                    all.iter().try_for_each(|it| self.connection.publishing().buffer(it))
                })?;
                self.refused.extend(held.err().map(|refusal| (session, refusal)));
            }
            ToGuest::Branch(session, xid, seconds) => {
                let timeout = seconds.map(|seconds| BranchStep::SetTimeout { seconds });
                let mut steps = [BranchStep::Start { join: timeout.is_none() }].into_iter().chain(timeout);
                let begun = steps.try_for_each(|step| {
                    self.connection.transacting().branch_step(session, &xid, step, now).map(drop)
                });
                if self.connection.requester().sessions.branch_of(session).is_none() {
                    let why = begun.err().unwrap_or(BranchFault::NotAssociated.into());
                    // What follows would be done outside the branch.
                    self.tell(FromGuest::Failed(why));
                    self.end(SessionEnd::InOrder, now);
                }
            }
            ToGuest::Credit(consumer, 0) => {
                self.unread_gets.iter_mut().for_each(Charge::clear);
                self.connection
                    .subscriptions()
                    .get_mut(consumer)
                    .into_iter()
                    .for_each(Consumer::note_spilled);
            }
            ToGuest::Credit(consumer, bytes) => {
                let services = self.connection.caller().shared_services();
                if let Some(consumer) = self.connection.subscriptions().get_mut(consumer) {
                    consumer.return_credit(services.queues(), bytes, now);
                }
            }
            ToGuest::Receipt(receipt) => {
                let mut deliveries = receipt.deliveries();
                self.let_go(receipt.session, &mut deliveries);
                self.connection.settler().settle_received(&mut deliveries, now);
            }
            ToGuest::Leave => self.leave(),
            ToGuest::End(end) => self.end(end, now),
        }
        Ok(())
    }

    fn execute(&mut self, session: SessionId, mut request: Request, create: bool, now: Time) {
        if let (Request::Branch { .. }, Some(refusal)) = (&request, self.refused.get(&session)) {
            return self.tell(FromGuest::Reply(session, Err(refusal.clone())));
        }
        let mut subscribes = None;
        match &mut request {
            Request::Subscribe { consumer, .. } => subscribes = Some(*consumer),
            Request::Get { acknowledge, .. } => {
                self.get_needs_receipt =
                    !*acknowledge && self.connection.caller().services().runtime().has_format_17();
                *acknowledge |= self.get_needs_receipt;
            }
            Request::Settle { deliveries, .. } | Request::Modify { deliveries, .. } => {
                _ = self.let_go(session, deliveries)
            }
            Request::KeepDeliveries { deliveries } => return self.held.keep(session, deliveries),
            Request::Commit { settlements } => {
                let mut refusal = self.refused.remove(&session);
                for (_, deliveries) in settlements.iter_mut() {
                    if !self.let_go(session, deliveries) {
                        refusal.get_or_insert(Unavailable::Requeued.into());
                    }
                }
                if let Some(refusal) = refusal {
                    return self.refuse_commit(session, std::mem::take(settlements), refusal, now);
                }
            }
            Request::CloseSession { unsettled, .. } => {
                *unsettled = self.held.take(session..=session);
                self.refused.remove(&session);
            }
            Request::Acquire { deliveries } => return self.acquire(session, deliveries, now),
            stateless_request!()
            | consumer_request!()
            | Request::EnsureQueue { .. }
            | Request::DeleteQueue { .. }
            | Request::SetSessionWindow { .. }
            | Request::Branch { .. } => {}
        }
        self.dispatcher.execute(&mut self.connection, session, request, create, now);
        if let Some(slot) =
            subscribes.and_then(|id| self.connection.subscriptions().get(id).map(Consumer::slot))
        {
            self.tell(FromGuest::Attached(slot));
        }
    }

    /// Rolls a transaction back and requeues its deliveries, so that the session can begin the next one.
    fn refuse_commit(
        &mut self,
        session: SessionId,
        settlements: Vec<(Outcome, Vec<Unsettled>)>,
        refusal: Refusal,
        now: Time,
    ) {
        let deliveries = settlements.into_iter().flat_map(|(_, deliveries)| deliveries).collect();
        for request in [Request::Rollback, Request::Settle { outcome: outcome_after(&refusal), deliveries }] {
            self.connection.execute_locally(session, request, now);
        }
        self.tell(FromGuest::Reply(session, Err(refusal)));
    }

    /// Forgets deliveries that are being settled. Those that were already requeued are taken off the list, because
    /// another consumer may have them now. Returns false if there were any, not counting those of deleted queues.
    fn let_go(&mut self, session: SessionId, deliveries: &mut Vec<Unsettled>) -> bool {
        let (mut removal, mut had_all) = (Removal::new(&mut self.held, session), true);
        deliveries.retain(|it| {
            // Two browsers may have the same message.
            let was_held = removal.remove(it) || is_browsed(it.sequence);
            had_all &= was_held || self.connection.caller().registry().get(it.queue).is_none();
            was_held
        });
        had_all
    }

    /// Gives up deliveries that a transaction accepts. Also returns whether the guest still had them all, not counting those of deleted queues.
    pub(crate) fn take_accepted(
        &mut self,
        session: SessionId,
        mut deliveries: Vec<Unsettled>,
        now: Time,
    ) -> (SettlementsByQueue, bool) {
        let had_all = self.let_go(session, &mut deliveries);
        (self.connection.routed_transacting().take_accepted(session, deliveries, now), had_all)
    }

    fn acquire(&mut self, session: SessionId, deliveries: &[Unsettled], now: Time) {
        let reply = self.connection.consuming().acquire(deliveries, now);
        if let Reply::Acquired { sequences } = &reply {
            for (browsed, sequence) in
                deliveries.iter().zip(sequences).filter_map(|(it, got)| Some((it, (*got)?)))
            {
                self.held.acquire(session, browsed, sequence);
                self.note_delivered(browsed.queue, sequence);
            }
        }
        self.connection.caller().send_later(Event::Reply { session, result: Ok(reply) });
    }

    /// Send all that waits in the outbox. The consumers' windows bound that.
    pub(crate) fn send(&mut self, now: Time) {
        if !self.has_receipts && self.connection.caller().services().runtime().has_format_17() {
            self.has_receipts = true;
            self.connection.subscriptions().require_receipts();
        }
        while !self.ended && self.connection.poll_filled(&mut Context::from_waker(&self.waker)).is_ready() {
            match self.connection.next_event() {
                Some(event) => self.send_event(event),
                None => self.send_deliveries(now),
            }
        }
        if self.dispatcher.take_return() {
            self.tell(FromGuest::Again);
        }
        self.connection.count_encoded();
    }

    fn send_event(&self, event: Event) {
        match event {
            Event::Reply { session, result } => self.tell(FromGuest::Reply(session, result)),
            Event::ConsumerCancelled { session, consumer } => {
                self.tell(FromGuest::Cancelled(session, consumer))
            }
            Event::Drained { session, consumer } => self.tell(FromGuest::Drained(session, consumer)),
            Event::Returned { session, message } => {
                self.peer.write(|writer| {
                    writer.message(&fairlead_kernel::message::Message::view(&message));
                    Record::FromGuest(self.connection.id(), FromGuest::Returned(session))
                });
            }
            // These come from the client's own node.
            Event::Confirmed { .. }
            | Event::PublishRefused { .. }
            | Event::Blocked { .. }
            | Event::Unblocked
            | Event::SettlementTimeout { .. }
            | Event::Verdict { .. }
            | Event::NameLost { .. }
            | Event::Close { .. } => {}
        }
    }

    fn send_deliveries(&mut self, now: Time) {
        let Guest { connection, peer, held, .. } = self;
        let Some(run) = connection.taken_events().next_run() else { return };
        let needs_receipt =
            match run.consumer.map(|id| connection.subscriptions().get(id).map(Consumer::acknowledges)) {
                None => self.get_needs_receipt,
                Some(Some(acknowledges)) => run.acknowledge && !acknowledges,
                Some(None) => {
                    // They were returned to their queue when their session ended.
                    connection.taken_events().walk_run(run, |_| ());
                    return;
                }
            };
        // Like a receipt, the deliveries name no consumer.
        let holder = run.consumer.filter(|_| !needs_receipt);
        if let Some(unread) = self.unread_gets.as_mut().filter(|_| run.is_large_get()) {
            // The answer is copied into a response, and that into a link's frame.
            unread.set(connection.caller().outbox().account(), unread.bytes() + 2 * run.cost);
        }
        let (id, taken_events) = (connection.id(), connection.taken_events());
        let mut highest = None;
        peer.write(|writer| {
            let walked = taken_events.walk_run(run, |delivery| {
                if run.acknowledge {
                    held.insert(
                        run.session,
                        Unsettled { queue: run.queue, sequence: delivery.sequence, consumer: holder },
                    );
                }
                highest = highest.max(Some(delivery.sequence).filter(|sequence| !is_browsed(*sequence)));
                writer.delivery(delivery, now);
            });
            let message = if needs_receipt { FromGuest::DeliveriesForReceipt } else { FromGuest::Deliveries };
            Record::FromGuest(id, message(walked))
        });
        highest.into_iter().for_each(|sequence| self.note_delivered(run.queue, sequence));
    }

    fn note_delivered(&mut self, queue: QueueId, sequence: Sequence) {
        if let Some(delivered) = &mut self.delivered {
            let highest = delivered.entry(queue).or_insert(sequence);
            *highest = sequence.max(*highest);
        }
    }

    /// See `delivered`.
    pub(crate) fn take_delivered(&mut self) -> impl Iterator<Item = (QueueId, Sequence)> + use<> {
        self.delivered.as_mut().map(std::mem::take).into_iter().flatten()
    }

    pub(crate) fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// Takes over deliveries that an earlier leader has made to this client.
    pub(crate) fn reclaim(
        &mut self,
        (session, consumer): (SessionId, Option<ConsumerId>),
        cell: &Arc<QueueCell>,
        deliveries: &[Sequence],
        now: Time,
    ) {
        let refused = self.connection.consuming().reclaim((session, consumer), cell, deliveries, now);
        let unsettled = |sequence: &Sequence| Unsettled { queue: cell.id(), sequence: *sequence, consumer };
        deliveries.iter().map(unsettled).for_each(|delivery| self.held.insert(session, delivery));
        refused.iter().map(unsettled).for_each(|delivery| _ = self.held.remove(session, &delivery));
    }

    pub(crate) fn tell(&self, message: FromGuest) {
        self.peer.send(Record::FromGuest(self.connection.id(), message));
    }

    pub(crate) fn leave(&mut self) {
        self.connection.begin_leaving();
    }

    pub(crate) fn end(&mut self, end: SessionEnd, now: Time) {
        (self.ended, self.unread_gets) = (true, None);
        let held = self.held.take(SessionId(0)..=SessionId(u16::MAX));
        self.connection.end(&held, end, now);
    }
}
