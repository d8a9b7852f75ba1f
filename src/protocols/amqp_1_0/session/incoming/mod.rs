//! The links of a session on which the client sends, and the assembly of messages from their frames.

mod batch;
mod control;
mod link;
mod publisher;
mod relay;
mod unconfirmed;

pub use batch::Batch;
pub(crate) use link::PublishResult;
pub(super) use link::{IncomingLink, Sink};
pub(crate) use unconfirmed::{Transfers, Unconfirmed};

use super::window::Window;
use super::{Action, Handled};
use crate::context::Context;
use crate::error::Fault;
use crate::nodes::{Route, RouteKind};
use crate::spec::{Flow, TransactionalState, Transfer, amqp_error, descriptor, link_error};
use crate::transactions::TransactionId;
use bytes::Bytes;
use fairlead_adapter::SessionSummary;
use link::Assembly;
use publisher::{Payload, Publisher, whole_transfer};
use relay::Relay;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What has happened to a complete message.
enum Dispatched {
    /// Its result comes later, or its last frame must be decoded again.
    Pending(Handled),
    Concluded(PublishResult),
}

pub(super) struct Incoming {
    links: BTreeMap<u32, IncomingLink>,
    publisher: Publisher,
}

impl Incoming {
    pub(super) fn new(cx: &Context) -> Incoming {
        Incoming {
            links: BTreeMap::new(),
            publisher: Publisher { relay: Relay::default(), last_confirm: cx.unconfirmed.highest },
        }
    }

    pub(super) fn insert(&mut self, mut link: IncomingLink, window: &mut Window, cx: &mut Context) {
        link.announce_credit(window, cx);
        self.links.insert(link.handle, link);
    }

    pub(super) fn remove(&mut self, handle: u32, cx: &mut Context) {
        if let Some(assembly) = self.links.remove(&handle).and_then(|link| link.assembly) {
            cx.incomplete_bytes -= assembly.bytes.len() as u64;
        }
    }

    /// The fast path. Returns the bytes consumed.
    pub(super) fn whole_transfers<'a>(
        &mut self,
        bytes: &'a [u8],
        max: usize,
        batch: &mut Batch<'a>,
        window: &mut Window,
        cx: &mut Context,
    ) -> usize {
        let Some((first, ..)) = whole_transfer(bytes, window.channel, usize::MAX) else { return 0 };
        let Some(link) = self.links.get_mut(&first.handle) else { return 0 };
        let Some(run) = link.describe(window.channel, &first) else { return 0 };
        let (frames, consumed) = self.publisher.publish_run(link, run, bytes, max, batch, cx);
        window.count_received(frames, cx);
        consumed
    }

    /// Handles any transfer frame. An error ends the connection.
    pub(super) fn handle_transfer<'a>(
        &mut self,
        transfer: &Transfer<'_>,
        payload: &'a [u8],
        batch: &mut Batch<'a>,
        window: &mut Window,
        cx: &mut Context,
    ) -> Result<Handled, Fault> {
        let state =
            transfer.state.filter(|state| state.descriptor() == Some(descriptor::TRANSACTIONAL_STATE));
        let transaction = state
            .map(|state| state.decode::<TransactionalState>())
            .transpose()?
            .map(|state| TransactionId::read(state.txn_id));
        let result = match self.links.get_mut(&transfer.handle) {
            // A commit depends on the verdicts of the publishes before it.
            Some(link) if !link.publishes() && !batch.publishes.is_empty() => return Ok(Handled::Retry),
            Some(link) => Receiving { link, publisher: &mut self.publisher, batch, window }.receive(
                transfer,
                transaction,
                payload,
                cx,
            ),
            // The client may not know yet that the broker has detached the link.
            None => Err(Fault::new(link_error::DETACH_FORCED, "a message was sent on a detached link")),
        };
        // An unused result must not be taken for the address of a later message.
        self.publisher.relay.resolved = None;
        Ok(result.unwrap_or_else(|fault| {
            cx.transactions.fail(transaction, &fault);
            if self.links.contains_key(&transfer.handle) {
                cx.schedule(window.channel, Action::FailLink(transfer.handle, fault));
            }
            Handled::Done
        }))
    }

    pub(super) fn handle_flow(
        &mut self,
        handle: u32,
        flow: &Flow<'_>,
        window: &mut Window,
        cx: &mut Context,
    ) {
        if let Some(link) = self.links.get_mut(&handle) {
            link.handle_flow(flow, window, cx);
        }
    }

    pub(super) fn announce_credit(&mut self, window: &mut Window, cx: &mut Context) {
        self.links
            .values_mut()
            .filter(|link| link.publishes())
            .for_each(|link| link.announce_credit(window, cx));
    }

    pub(super) fn conclude(
        &mut self,
        transfers: &Transfers,
        result: &PublishResult,
        window: &mut Window,
        cx: &mut Context,
    ) {
        match result {
            PublishResult::Taken if transfers.is_unroutable && transfers.route == RouteKind::Queue => {
                self.publisher.relay.forget()
            }
            // This must not depend on whether the link still exists.
            PublishResult::Refused(fault) => cx.transactions.fail(transfers.transaction, fault),
            _ => {}
        }
        if let Some(link) = self.links.get_mut(&transfers.handle).filter(|link| link.id == transfers.link) {
            link.conclude(transfers, result, window, cx);
        }
    }

    pub(super) fn set_resolved(&mut self, route: Result<Arc<Route>, Fault>) {
        self.publisher.relay.resolved = Some(route);
    }

    /// The name of the link on which a management request came.
    pub(super) fn management_name(&self, request: &Transfers) -> Option<&str> {
        if let Sink::Management(name) = &self.links.get(&request.handle)?.sink { Some(name) } else { None }
    }

    pub(super) fn summary(&self) -> SessionSummary {
        SessionSummary {
            unconfirmed: self.links.values().map(|link| u64::from(link.unconfirmed)).sum(),
            confirm: self.links.values().any(IncomingLink::publishes),
            transactional: self.links.values().any(|link| matches!(link.sink, Sink::Coordinator)),
            ..SessionSummary::default()
        }
    }
}

/// Handles one transfer frame of a link.
struct Receiving<'r, 'a> {
    link: &'r mut IncomingLink,
    publisher: &'r mut Publisher,
    batch: &'r mut Batch<'a>,
    window: &'r mut Window,
}

impl<'a> Receiving<'_, 'a> {
    /// An error detaches the link.
    fn receive(
        &mut self,
        frame: &Transfer<'_>,
        transaction: Option<TransactionId>,
        payload: &'a [u8],
        cx: &mut Context,
    ) -> Result<Handled, Fault> {
        self.check(frame, payload.len(), cx)?;
        let mut assembly = self.take_assembly(frame, transaction, cx)?;
        assembly.transfer.is_settled |= frame.settled == Some(true);
        if self.link.publishes() {
            cx.blocked_bytes = cx.blocked_bytes.map(|bytes| bytes + payload.len());
        }
        if frame.more && !frame.aborted {
            assembly.bytes.extend_from_slice(payload);
            self.keep_assembly(assembly, cx);
            return Ok(Handled::Done);
        }
        let dispatched = if frame.aborted || assembly.is_resumed {
            Dispatched::Concluded(PublishResult::Ignored)
        } else if assembly.bytes.is_empty() {
            self.dispatch(&assembly, Payload::InReadBuffer(payload), cx)
        } else {
            assembly.bytes.extend_from_slice(payload);
            let bytes = Bytes::from(std::mem::take(&mut assembly.bytes).into_boxed_slice());
            let dispatched = self.dispatch(&assembly, Payload::Assembled(&bytes), cx);
            if let Dispatched::Pending(Handled::Retry) = dispatched {
                assembly.bytes = bytes.into();
                assembly.bytes.truncate(assembly.bytes.len() - payload.len());
            }
            dispatched
        };
        if let Dispatched::Pending(Handled::Retry) = dispatched {
            self.keep_assembly(assembly, cx);
            return Ok(Handled::Retry);
        }
        self.link.count_messages(1);
        if let Dispatched::Concluded(result) = dispatched {
            self.link.conclude(&assembly.transfer, &result, self.window, cx);
        }
        Ok(Handled::Done)
    }

    fn check(&self, frame: &Transfer<'_>, size: usize, cx: &Context) -> Result<(), Fault> {
        let (link, limit) = (&*self.link, self.link.max_message_size(cx));
        if link.credit == 0 {
            return Err(Fault::new(
                link_error::TRANSFER_LIMIT_EXCEEDED,
                "a message was sent without link credit",
            ));
        }
        if (link.assembly.as_ref().map_or(0, |assembly| assembly.bytes.len()) + size) as u64 > limit {
            return Err(Fault::new(
                link_error::MESSAGE_SIZE_EXCEEDED,
                format_args!("expected a message of at most {limit} bytes"),
            ));
        }
        if let (Some(assembly), Some(id)) = (&link.assembly, frame.delivery_id)
            && id != assembly.transfer.first
        {
            return Err(Fault::invalid(format_args!(
                "expected the rest of delivery {}",
                assembly.transfer.first
            )));
        }
        if frame.more { cx.check_capacity(size) } else { Ok(()) }
    }

    /// Takes the message that this frame continues, or starts one.
    fn take_assembly(
        &mut self,
        frame: &Transfer<'_>,
        transaction: Option<TransactionId>,
        cx: &mut Context,
    ) -> Result<Assembly, Fault> {
        if let Some(mut assembly) = self.link.assembly.take() {
            cx.incomplete_bytes -= assembly.bytes.len() as u64;
            if let Some(Ok(transaction)) = assembly.transfer.transaction.map(|id| cx.transactions.get(id)) {
                transaction.incomplete = transaction.incomplete.saturating_sub(1);
            }
            assembly.transfer.transaction = assembly.transfer.transaction.or(transaction);
            return Ok(*assembly);
        }
        let transfer = self.link.describe(self.window.channel, frame);
        let transfer = transfer
            .ok_or_else(|| Fault::invalid("expected a delivery-id in the first frame of a message"))?;
        Ok(Assembly {
            transfer: Transfers { transaction, ..transfer },
            format: frame.message_format.unwrap_or(0),
            is_resumed: frame.resume,
            origin_id: cx.client.origin_tags.as_mut().and_then(|tags| tags.read(frame.delivery_tag?)),
            bytes: Vec::new(),
        })
    }

    fn keep_assembly(&mut self, assembly: Assembly, cx: &mut Context) {
        cx.incomplete_bytes += assembly.bytes.len() as u64;
        if let Some(Ok(transaction)) = assembly.transfer.transaction.map(|id| cx.transactions.get(id)) {
            transaction.incomplete += 1;
        }
        self.link.assembly = Some(Box::new(assembly));
    }

    fn dispatch(&mut self, assembly: &Assembly, payload: Payload<'a, '_>, cx: &mut Context) -> Dispatched {
        let transfer = assembly.transfer;
        let result = match &self.link.sink {
            _ if assembly.format != 0 => {
                Err(Fault::new(amqp_error::NOT_IMPLEMENTED, "expected the message-format 0"))
            }
            Sink::Route(route) => self.publisher.publish(Some(route), assembly, payload, self.batch, cx),
            Sink::Relay => self.publisher.publish(None, assembly, payload, self.batch, cx),
            Sink::Coordinator => match control::coordinate(payload.bytes(), transfer, cx) {
                Ok(Some(outcome)) => return Dispatched::Concluded(PublishResult::Declared(outcome)),
                other => other.map(|_| Handled::Done),
            },
            Sink::Management(_) => {
                control::manage(payload.bytes(), transfer, cx);
                Ok(Handled::Done)
            }
        };
        result.map_or_else(|fault| Dispatched::Concluded(PublishResult::Refused(fault)), Dispatched::Pending)
    }
}
