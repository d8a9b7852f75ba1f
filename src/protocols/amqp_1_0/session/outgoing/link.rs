//! A link on which a client receives: its credit, drains, and the messages that cannot be sent yet.

use super::frames::{Envelope, Pending, to_settle};
use super::state::State;
use crate::codec::Value;
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::session::Action;
use crate::session::window::Window;
use crate::spec::{Attach, Flow, Source, link_error, sender_settle_mode};
use crate::transactions::TransactionId;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Outcome, Request, Unsettled, UnsettledDeliveries};
use fairlead_kernel::{ConsumerId, Time};
use std::collections::VecDeque;

/// The engine compares counts by serial arithmetic, so a larger credit is passed on in parts.
const MAX_ENGINE_CREDIT: u32 = 1 << 30;

/// Where a link's messages come from.
#[derive(PartialEq, Eq)]
pub(in crate::session) enum Supply {
    Queue,
    /// Direct reply-to, for which the engine keeps no credit.
    Replies,
    /// The responses to requests on the link with this name.
    Management(Box<str>),
}

/// The engine's view of a link's consumer.
#[derive(Default)]
struct Consumer {
    /// The number of deliveries that have come from the engine.
    received: u32,
    /// The number up to which the engine may deliver.
    limit: u32,
    is_draining: bool,
    /// Whether a flow frame has arrived since the drain began.
    is_drain_outdated: bool,
    is_held: bool,
}

pub(in crate::session) struct OutgoingLink {
    pub(super) id: ConsumerId,
    pub(super) handle: u32,
    pub(super) supply: Supply,
    pub(super) has_origin_ids: bool,
    pub(super) default_outcome: Option<Outcome>,
    pub(super) pending: VecDeque<Pending>,
    /// The number of sent deliveries that their queue still holds for this link, also in transactions.
    pub(super) unsettled: u32,
    /// The highest tag that a rollback has left unsettled. Proton releases such deliveries, which must count as a
    /// failure, or a message that always causes a rollback would escape the delivery limit.
    pub(super) last_rolled_back: u64,
    /// The tag of the oldest unsettled delivery at the last check, and the time of the first check that found it.
    pub(super) oldest: (u64, Time),
    /// The tag of the delivery whose timeout ends the link.
    pub(super) overdue: Option<u64>,
    /// The link's own acknowledgement timeout, in milliseconds.
    pub(in crate::session) timeout: Option<u64>,
    /// Whether the link is ending, and sends nothing more.
    pub(super) is_stopped: bool,
    /// Whether the link is in its session's list of links that wait for the window.
    pub(super) is_waiting: bool,
    consumer: Consumer,
    credit: u32,
    delivery_count: u32,
    drain: bool,
    may_presettle: bool,
    max_message_size: usize,
    /// The transaction for which messages are acquired.
    transaction: Option<TransactionId>,
}

impl OutgoingLink {
    pub(in crate::session) fn new(
        id: ConsumerId,
        attach: &Attach<'_>,
        source: Option<Source<'_>>,
        supply: Supply,
    ) -> OutgoingLink {
        let max_message_size =
            attach.max_message_size.filter(|size| *size > 0).and_then(|size| size.try_into().ok());
        OutgoingLink {
            id,
            handle: attach.handle,
            has_origin_ids: attach.desired_capabilities.contains(crate::bridging::CAPABILITY),
            supply,
            default_outcome: source.and_then(|source| State::read(source.default_outcome).ok()?.outcome),
            pending: VecDeque::new(),
            unsettled: 0,
            last_rolled_back: 0,
            oldest: (0, Time(0)),
            overdue: None,
            timeout: None,
            is_stopped: false,
            is_waiting: false,
            consumer: Consumer::default(),
            credit: 0,
            delivery_count: 0,
            drain: false,
            may_presettle: attach.snd_settle_mode != sender_settle_mode::UNSETTLED,
            max_message_size: max_message_size.unwrap_or(usize::MAX),
            transaction: None,
        }
    }

    pub(super) fn has_consumer(&self) -> bool {
        !matches!(self.supply, Supply::Management(_))
    }

    pub(super) fn handle_flow(&mut self, flow: &Flow<'_>, cx: &mut Context) -> Result<(), Fault> {
        self.transaction = match flow
            .properties
            .and_then(|properties| properties.entries().get("txn-id"))
            .map(|id| id.value())
        {
            None | Some(Value::Null) => None,
            Some(Value::Binary(id)) => Some(TransactionId::read(id)),
            Some(_) => return Err(Fault::invalid("expected a binary as the txn-id")),
        };
        self.transaction.map(|id| cx.transactions.get(id)).transpose()?;
        if let Some(credit) = flow.link_credit {
            let in_flight = self.delivery_count.wrapping_sub(flow.delivery_count.unwrap_or(0));
            self.credit = credit.saturating_sub_signed(in_flight.cast_signed());
        }
        self.drain = flow.drain;
        self.consumer.is_drain_outdated = true;
        Ok(())
    }

    pub(super) fn send_flow(&self, window: &mut Window, cx: &mut Context) {
        let (handle, delivery_count, link_credit) =
            (Some(self.handle), Some(self.delivery_count), Some(self.credit));
        window.send_flow(
            Flow { handle, delivery_count, link_credit, drain: self.drain, ..Flow::default() },
            cx,
        );
    }

    /// Sends a delivery as one frame if nothing is in its way. Otherwise it becomes pending, and this returns false.
    #[inline]
    pub(super) fn deliver(
        &mut self,
        delivery: &Delivery<'_>,
        unsettled: &mut UnsettledDeliveries,
        output: &mut Output,
        window: &mut Window,
        cx: &mut Context,
    ) -> bool {
        self.consumer.received = self.consumer.received.wrapping_add(1);
        let is_ready = self.credit > 0
            && window.is_open()
            && self.pending.is_empty()
            && self.transaction.is_none()
            && !self.is_stopped;
        let envelope = self.envelope(delivery.acknowledge, unsettled, window);
        if !is_ready
            || !envelope.write_whole(delivery, cx.frames.max_size.min(self.max_message_size), output, cx)
        {
            self.hold(delivery, window.channel, cx);
            return false;
        }
        window.count_sent();
        self.count_delivery(to_settle(delivery), unsettled, cx);
        self.replenish(window, cx);
        true
    }

    #[cold]
    fn hold(&mut self, delivery: &Delivery<'_>, channel: u16, cx: &mut Context) {
        let pending = Pending::of_delivery(delivery, cx);
        if pending.size > self.max_message_size {
            let text = format!(
                "the next message has {} bytes, and the link's max-message-size is {}",
                pending.size, self.max_message_size
            );
            cx.schedule(
                channel,
                Action::FailLink(self.handle, Fault::new(link_error::MESSAGE_SIZE_EXCEEDED, text)),
            );
            self.is_stopped = true;
        }
        self.pending.push_back(pending);
    }

    #[inline]
    fn envelope(&self, needs_settlement: bool, unsettled: &UnsettledDeliveries, window: &Window) -> Envelope {
        let (id, settled) =
            (super::delivery_id(unsettled.last_tag() + 1), self.may_presettle && !needs_settlement);
        Envelope { channel: window.channel, handle: self.handle, id, settled }
    }

    #[inline]
    fn count_delivery(
        &mut self,
        delivery: Option<Unsettled>,
        unsettled: &mut UnsettledDeliveries,
        cx: &mut Context,
    ) -> u64 {
        self.credit -= 1;
        self.delivery_count = self.delivery_count.wrapping_add(1);
        let Some(delivery) = delivery else { return unsettled.push_settled() };
        self.unsettled += 1;
        super::watch_settlements(cx);
        unsettled.push(delivery, cx.timers.now())
    }

    pub(super) fn is_in_message(&self) -> bool {
        self.pending.front().is_some_and(|pending| pending.started.is_some())
    }

    /// Whether only the session window keeps the link from sending a frame.
    pub(super) fn has_frame(&self) -> bool {
        !self.is_stopped && (self.is_in_message() || (self.credit > 0 && !self.pending.is_empty()))
    }

    /// Sends the first pending message, as far as the window allows.
    pub(super) fn send_pending(
        &mut self,
        unsettled: &mut UnsettledDeliveries,
        window: &mut Window,
        cx: &mut Context,
    ) {
        let Some(mut pending) = self.pending.pop_front() else { return };
        if pending.started.is_none() {
            let envelope = self.envelope(pending.delivery.is_some(), unsettled, window);
            let tag = self.count_delivery(pending.delivery.take(), unsettled, cx);
            match self.transaction.map(|id| cx.transactions.get(id)) {
                Some(Ok(transaction)) => transaction.acquire(window.channel, self.id, tag),
                _ => self.transaction = None,
            }
            pending.started = Some((envelope, self.transaction.map(|id| id.state(None))));
        }
        while window.is_open() {
            pending.write_frame(&mut cx.frames);
            window.count_sent();
            if pending.size == 0 {
                return cx.incomplete_bytes -= pending.charged;
            }
        }
        self.pending.push_front(pending);
    }

    /// Gives the engine more credit if it has used up its share of the link's credit.
    #[inline]
    fn replenish(&mut self, window: &mut Window, cx: &mut Context) {
        if self.consumer.limit.wrapping_sub(self.consumer.received).cast_signed() <= 0 && self.credit > 0 {
            self.update_engine(window, cx);
        }
    }

    /// Tells the engine what the link can take now, and continues a drain.
    pub(super) fn update_engine(&mut self, window: &mut Window, cx: &mut Context) {
        let (session, consumer, hold) = (session_of(window.channel), self.id, !self.pending.is_empty());
        if self.has_consumer() && std::mem::replace(&mut self.consumer.is_held, hold) != hold {
            cx.requests.send(session, Request::HoldOutput { consumer, hold });
        }
        if self.is_stopped || self.consumer.is_draining {
            return;
        }
        let unstarted = (self.pending.len() - usize::from(self.is_in_message())) as u32;
        let wanted = self.credit.min(MAX_ENGINE_CREDIT).saturating_sub(unstarted);
        if self.drain && !self.has_frame() && (wanted == 0 || self.supply != Supply::Queue) {
            self.finish_drain(window, cx);
        }
        let (limit, drain) = (self.consumer.received.wrapping_add(wanted), self.drain && !hold);
        if self.supply == Supply::Queue && (drain || limit != self.consumer.limit) {
            self.consumer = Consumer { limit, is_draining: drain, is_drain_outdated: false, ..self.consumer };
            cx.requests.send(session, Request::SetCredit { consumer, limit, drain });
        }
    }

    pub(super) fn handle_drained(&mut self, window: &mut Window, cx: &mut Context) {
        // If the engine has used all its credit, the queue may have more for the link.
        let is_queue_empty =
            self.consumer.limit != self.consumer.received && !self.consumer.is_drain_outdated;
        (self.consumer.is_draining, self.consumer.limit) = (false, self.consumer.received);
        if self.drain && is_queue_empty && self.pending.is_empty() && !self.is_stopped {
            self.finish_drain(window, cx);
        }
        self.update_engine(window, cx);
    }

    fn finish_drain(&mut self, window: &mut Window, cx: &mut Context) {
        self.delivery_count = self.delivery_count.wrapping_add(std::mem::take(&mut self.credit));
        self.send_flow(window, cx);
        self.drain = false;
    }
}
