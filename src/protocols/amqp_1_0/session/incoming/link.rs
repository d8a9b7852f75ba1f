//! A link on which a client sends: its credit, and the outcomes of its messages.

use super::{Transfers, control};
use crate::codec::Composite;
use crate::context::Context;
use crate::error::Fault;
use crate::nodes::{Route, RouteKind};
use crate::session::Action;
use crate::session::window::Window;
use crate::spec::{Accepted, Attach, Flow, Rejected, Released, Source, Transfer};
use crate::spec::{amqp_error, receiver_settle_mode, role, sender_settle_mode};
use fairlead_kernel::ConsumerId;
use fairlead_kernel::queue::OriginId;
use std::sync::Arc;

/// The most messages of a link that are unconfirmed or may still be sent. The credit is renewed at half of it.
const CREDIT: u32 = 10_000;

/// Where a link's messages go.
pub(in crate::session) enum Sink {
    Route(Arc<Route>),
    /// Each message has its own address.
    Relay,
    Coordinator,
    /// The management node, which responds on the link with this name.
    Management(Box<str>),
}

/// What has become of a message.
pub(crate) enum PublishResult {
    Taken,
    /// A queue is full or unavailable, or the disk has no room.
    NotTaken,
    Refused(Fault),
    /// The coordinator has declared a transaction, with this encoded outcome.
    Declared(Vec<u8>),
    /// The client has aborted the transfer, or resumes one that the broker does not know.
    Ignored,
}

impl From<Option<Fault>> for PublishResult {
    fn from(failure: Option<Fault>) -> PublishResult {
        failure.map_or(PublishResult::Taken, PublishResult::Refused)
    }
}

/// A message of which some frames have arrived.
pub(super) struct Assembly {
    pub(super) transfer: Transfers,
    pub(super) format: u32,
    pub(super) is_resumed: bool,
    pub(super) origin_id: Option<OriginId>,
    pub(super) bytes: Vec<u8>,
}

pub(in crate::session) struct IncomingLink {
    pub(super) id: ConsumerId,
    pub(super) handle: u32,
    pub(super) sink: Sink,
    pub(super) assembly: Option<Box<Assembly>>,
    /// What the client may still send. Withdrawing credit leaves this unchanged, because messages may be on their way.
    pub(super) credit: u32,
    pub(super) unconfirmed: u32,
    delivery_count: u32,
    is_presettled: bool,
    settles_second: bool,
    understands_rejected: bool,
}

impl IncomingLink {
    pub(in crate::session) fn new(
        id: ConsumerId,
        attach: &Attach<'_>,
        source: Option<Source<'_>>,
        sink: Sink,
    ) -> IncomingLink {
        let outcomes = source.unwrap_or_default().outcomes.to_vec();
        IncomingLink {
            id,
            handle: attach.handle,
            sink,
            assembly: None,
            credit: 0,
            unconfirmed: 0,
            delivery_count: attach.initial_delivery_count.unwrap_or(0),
            is_presettled: attach.snd_settle_mode == sender_settle_mode::SETTLED,
            settles_second: attach.rcv_settle_mode == receiver_settle_mode::SECOND,
            understands_rejected: outcomes.is_empty() || outcomes.contains(&"amqp:rejected:list"),
        }
    }

    /// Whether the messages go to queues. Other links keep their credit in an alarm, so that consumers can commit.
    pub(super) fn publishes(&self) -> bool {
        matches!(self.sink, Sink::Route(_) | Sink::Relay)
    }

    pub(super) fn max_message_size(&self, cx: &Context) -> u64 {
        if self.publishes() { cx.config.max_message_size } else { control::MAX_SIZE }
    }

    /// Describes a message by its first frame. Returns `None` if that has no delivery id.
    #[inline]
    pub(super) fn describe(&self, channel: u16, transfer: &Transfer<'_>) -> Option<Transfers> {
        Some(Transfers {
            channel,
            handle: self.handle,
            link: self.id,
            first: transfer.delivery_id?,
            count: 1,
            is_settled: transfer.settled.unwrap_or(self.is_presettled),
            settles_second: self.settles_second
                && transfer.rcv_settle_mode != Some(receiver_settle_mode::FIRST),
            transaction: None,
            route: RouteKind::Exchange,
            is_unroutable: false,
        })
    }

    /// Counts complete messages against the credit.
    #[inline]
    pub(super) fn count_messages(&mut self, count: u32) {
        self.credit = self.credit.saturating_sub(count);
        self.unconfirmed += count;
        self.delivery_count = self.delivery_count.wrapping_add(count);
    }

    pub(super) fn handle_flow(&mut self, flow: &Flow<'_>, window: &mut Window, cx: &mut Context) {
        // The broker never drains, so the client's delivery count has nothing new.
        if flow.echo {
            self.announce_credit(window, cx);
        }
    }

    fn is_blocked(&self, cx: &Context) -> bool {
        cx.blocked_bytes.is_some() && self.publishes()
    }

    pub(super) fn announce_credit(&mut self, window: &mut Window, cx: &mut Context) {
        let credit = if self.is_blocked(cx) { 0 } else { CREDIT.saturating_sub(self.unconfirmed) };
        self.credit = self.credit.max(credit);
        let (handle, delivery_count) = (Some(self.handle), Some(self.delivery_count));
        window.send_flow(Flow { handle, delivery_count, link_credit: Some(credit), ..Flow::default() }, cx);
    }

    /// Tells the client what has become of its messages, and renews its credit.
    pub(super) fn conclude(
        &mut self,
        transfers: &Transfers,
        result: &PublishResult,
        window: &mut Window,
        cx: &mut Context,
    ) {
        match (result, transfers.is_unroutable.then_some(transfers.route)) {
            (PublishResult::Ignored, _) => {}
            // A topic without subscribers is no failure, and JMS clients throw an exception on `released`.
            (PublishResult::Taken, None | Some(RouteKind::Topic)) => {
                send_outcome(transfers, &Accepted {}.to_bytes(), cx)
            }
            (PublishResult::Declared(outcome), _) => send_outcome(transfers, outcome, cx),
            (PublishResult::Taken, Some(RouteKind::Exchange)) => {
                send_outcome(transfers, &Released {}.to_bytes(), cx)
            }
            (PublishResult::Taken, Some(RouteKind::Queue))
                if transfers.transaction.is_some() || matches!(self.sink, Sink::Relay) =>
            {
                self.refuse(transfers, &Fault::new(amqp_error::NOT_FOUND, "the queue was deleted"), cx);
            }
            (PublishResult::Taken, Some(RouteKind::Queue)) => {
                send_outcome(transfers, &Released {}.to_bytes(), cx);
                let fault = Fault::new(amqp_error::RESOURCE_DELETED, "the queue was deleted");
                cx.schedule(transfers.channel, Action::FailLink(self.handle, fault));
            }
            (PublishResult::NotTaken, _) if transfers.is_settled && transfers.transaction.is_none() => {}
            (PublishResult::NotTaken, _) => self.refuse(
                transfers,
                &Fault::limit("a queue is full or unavailable, or the disk has no room"),
                cx,
            ),
            (PublishResult::Refused(fault), _) => self.refuse(transfers, fault, cx),
        }
        self.unconfirmed -= transfers.count;
        if self.credit + self.unconfirmed <= CREDIT / 2 && !self.is_blocked(cx) {
            self.announce_credit(window, cx);
        }
    }

    fn refuse(&self, transfers: &Transfers, fault: &Fault, cx: &mut Context) {
        cx.transactions.fail(transfers.transaction, fault);
        if transfers.is_settled || !self.understands_rejected {
            return cx.schedule(transfers.channel, Action::FailLink(self.handle, fault.clone()));
        }
        let transaction = transfers.transaction.filter(|id| cx.transactions.get(*id).is_ok());
        send_outcome(
            &Transfers { transaction, ..*transfers },
            &Rejected { error: Some(fault.as_error()) }.to_bytes(),
            cx,
        );
        // RabbitMQ's clients close the publisher of a deleted exchange only if its link ends.
        let has_exchange = matches!(&self.sink, Sink::Route(route) if route.kind == RouteKind::Exchange);
        if has_exchange && fault.condition == amqp_error::NOT_FOUND && transfers.transaction.is_none() {
            cx.schedule(transfers.channel, Action::FailLink(self.handle, fault.clone()));
        }
    }
}

fn send_outcome(transfers: &Transfers, outcome: &[u8], cx: &mut Context) {
    if transfers.is_settled {
        return;
    }
    let state = transfers.transaction.map(|id| id.state(Some(outcome)));
    let ids = (transfers.first, transfers.first.wrapping_add(transfers.count - 1));
    cx.frames.disposition(
        transfers.channel,
        role::RECEIVER,
        ids,
        !transfers.settles_second,
        state.as_deref().unwrap_or(outcome),
    );
}
