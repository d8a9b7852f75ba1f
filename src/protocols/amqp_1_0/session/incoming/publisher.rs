//! Turns the complete messages of a session into publishes.

use super::batch::Batch;
use super::link::{Assembly, IncomingLink, Sink};
use super::relay::Relay;
use super::unconfirmed::Transfers;
use crate::codec::{Reader, frame};
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::message::{self, Incoming, MessageError};
use crate::nodes::{MAX_NAME, Route};
use crate::session::Handled;
use crate::spec::{Transfer, amqp_error};
use bytes::Bytes;
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::{OwnedPublish, Publish};
use fairlead_kernel::{Body, Message, MessageView, Origin, Overlay, SessionId};
use std::borrow::Cow;
use std::sync::Arc;

/// The bytes of a complete message.
#[derive(Clone, Copy)]
pub(super) enum Payload<'a, 'b> {
    InReadBuffer(&'a [u8]),
    Assembled(&'b Bytes),
}

impl Payload<'_, '_> {
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Payload::InReadBuffer(bytes) => bytes,
            Payload::Assembled(bytes) => bytes,
        }
    }
}

/// The route, the engine session and the confirm number of a message.
type Placement = (Arc<Route>, SessionId, u64);

pub(super) struct Publisher {
    pub(super) relay: Relay,
    pub(super) last_confirm: u64,
}

impl Publisher {
    /// The fast path: publishes the leading frames that each hold a whole message with a known route, outside a
    /// transaction. It stops at anything unusual. Returns the number of frames, and their bytes.
    pub(super) fn publish_run<'a>(
        &mut self,
        link: &mut IncomingLink,
        mut run: Transfers,
        bytes: &'a [u8],
        max: usize,
        batch: &mut Batch<'a>,
        cx: &mut Context,
    ) -> (u32, usize) {
        let fixed_route = match (&link.sink, &link.assembly, cx.blocked_bytes, &cx.client.origin_tags) {
            (Sink::Route(route), None, None, None) => Some(route),
            (Sink::Relay, None, None, None) => None,
            _ => return (0, 0),
        };
        let (session, max) = (session_of(run.channel), max.min(link.credit as usize) as u32);
        let max_size = u64::from(cx.config.max_frame_size).min(cx.config.max_message_size) as usize;
        let (mut count, mut consumed, mut kind) = (0, 0, None);
        while count < max
            && let Some((transfer, payload, size)) = whole_transfer(&bytes[consumed..], run.channel, max_size)
            && transfer.handle == run.handle
            && link.describe(run.channel, &transfer)
                == Some(Transfers { first: run.first.wrapping_add(count), ..run })
            && let Ok(mut message) = message::parse(payload, cx.timers.now())
            && let Cow::Borrowed(head) = message.head
            && let Some(route) =
                fixed_route.or_else(|| self.relay.cached_route(&mut message, cx.timers.now()))
            && has_valid_key(route, &message)
            && *kind.get_or_insert(route.kind) == route.kind
        {
            batch.set_route(route);
            self.last_confirm += 1;
            batch.publishes.push(to_publish(&message, head, (session, self.last_confirm), false, cx));
            count += 1;
            consumed += size;
        }
        if let Some(kind) = kind {
            (run.count, run.route) = (count, kind);
            cx.unconfirmed.add(session, self.last_confirm, run);
            link.count_messages(count);
        }
        (count, consumed)
    }

    /// Publishes any message. `route` is `None` on an anonymous link.
    pub(super) fn publish<'a>(
        &mut self,
        route: Option<&Arc<Route>>,
        assembly: &Assembly,
        payload: Payload<'a, '_>,
        batch: &mut Batch<'a>,
        cx: &mut Context,
    ) -> Result<Handled, Fault> {
        let transfer = assembly.transfer;
        let transacted = transfer.transaction.is_some();
        // A transaction's messages reach their queues without the check for duplicates.
        let overlay = assembly
            .origin_id
            .filter(|_| !transacted)
            .map(|id| Overlay { origin_id: Some(id), ..Overlay::default() });
        if let Payload::InReadBuffer(bytes) = payload
            && let mut message = parse(bytes, cx)?
            && let Cow::Borrowed(head) = message.head
        {
            let Some((route, session, number)) = self.place(route, transfer, &mut message, cx)? else {
                return Ok(Handled::Retry);
            };
            batch.set_route(&route);
            if let Some(overlay) = overlay {
                batch.overlays.push((batch.publishes.len(), overlay));
            }
            batch.publishes.push(to_publish(&message, head, (session, number), transacted, cx));
            return Ok(Handled::Done);
        }
        let mut message = parse(payload.bytes(), cx)?;
        let Some((route, session, number)) = self.place(route, transfer, &mut message, cx)? else {
            return Ok(Handled::Retry);
        };
        let body = match payload {
            Payload::InReadBuffer(_) => Bytes::copy_from_slice(message.body),
            Payload::Assembled(bytes) => bytes.slice_ref(message.body),
        };
        let mut publish = to_publish(&message, &message.head, (session, number), transacted, cx);
        publish.message.overlay = overlay.as_ref();
        cx.published.push_back(to_owned(&publish, &route, body));
        Ok(Handled::Done)
    }

    /// Finds a message's route and numbers it. Returns `None` if its address has to be resolved first.
    fn place(
        &mut self,
        route: Option<&Arc<Route>>,
        transfer: Transfers,
        message: &mut Incoming<'_>,
        cx: &mut Context,
    ) -> Result<Option<Placement>, Fault> {
        let route =
            if route.is_some() { route.cloned() } else { self.relay.route(message, transfer.channel, cx)? };
        let Some(route) = route else { return Ok(None) };
        if !has_valid_key(&route, message) {
            return Err(Fault::invalid(format_args!(
                "the subject is the routing key; expected at most {MAX_NAME} bytes"
            )));
        }
        let (session, last_confirm) = match transfer.transaction {
            None => (session_of(transfer.channel), &mut self.last_confirm),
            Some(id) => {
                let transaction = cx.transactions.get(id)?;
                route.queue().into_iter().for_each(|queue| transaction.require_queue(queue));
                (transaction.session, &mut transaction.last_confirm)
            }
        };
        *last_confirm += 1;
        cx.unconfirmed.add(session, *last_confirm, Transfers { route: route.kind, ..transfer });
        Ok(Some((route, session, *last_confirm)))
    }
}

/// The frame at the start of `bytes` with its payload and size, if it is a plain transfer of a whole message.
#[inline]
pub(super) fn whole_transfer(
    bytes: &[u8],
    channel: u16,
    max_size: usize,
) -> Option<(Transfer<'_>, &[u8], usize)> {
    let frame = frame::read(bytes, max_size)
        .ok()?
        .filter(|frame| (frame.kind, frame.channel) == (frame::AMQP, channel))?;
    let mut body = Reader::new(frame.body);
    let transfer: Transfer = body.composite().ok()?;
    let is_plain = matches!(
        transfer,
        Transfer {
            message_format: None | Some(0),
            more: false,
            state: None,
            resume: false,
            aborted: false,
            ..
        }
    );
    is_plain.then_some((transfer, body.rest(), frame.size))
}

fn parse<'a>(bytes: &'a [u8], cx: &Context) -> Result<Incoming<'a>, Fault> {
    message::parse(bytes, cx.timers.now()).map_err(|error| match error {
        MessageError::Invalid(..) => Fault::invalid(error),
        MessageError::HeadTooLarge(_) => Fault::limit(error),
        _ => Fault::new(amqp_error::DECODE_ERROR, error),
    })
}

#[inline]
fn has_valid_key(route: &Route, message: &Incoming<'_>) -> bool {
    route.key.is_some() || message.subject.is_none_or(|subject| subject.len() <= MAX_NAME)
}

/// A publish with the subject as its routing key. The route is applied later.
#[inline]
fn to_publish<'a>(
    message: &Incoming<'a>,
    head: &'a [u8],
    (session, number): (SessionId, u64),
    transacted: bool,
    cx: &Context,
) -> Publish<'a> {
    Publish {
        session,
        message: MessageView {
            origin: Origin::Amqp100,
            persistent: message.durable,
            publisher: cx.peer.connection,
            routing_key: message.subject.unwrap_or_default(),
            head,
            body: Body::Slice(message.body),
            ..MessageView::EMPTY
        },
        time_to_live: message.time_to_live,
        priority: message.priority,
        mandatory: false,
        transacted,
        extra_keys: message.extra_keys,
        user_id: message.user_id.filter(|_| cx.config.check_user_id),
        confirm: Some(number),
        due: message.due,
        independent: true,
        source: Source::Client,
    }
}

fn to_owned(publish: &Publish<'_>, route: &Route, body: Bytes) -> OwnedPublish {
    let Publish {
        session,
        time_to_live,
        priority,
        mandatory,
        transacted,
        extra_keys,
        confirm,
        due,
        independent,
        ..
    } = *publish;
    let routing_key = route.key.as_deref().unwrap_or(publish.message.routing_key);
    let message: Arc<Message> = MessageView {
        exchange: &route.exchange,
        routing_key,
        body: Body::Segments(&[body]),
        ..publish.message
    }
    .to_shared();
    let user_id = publish.user_id.map(Box::from);
    OwnedPublish {
        session,
        message,
        time_to_live,
        priority,
        mandatory,
        transacted,
        extra_keys,
        user_id,
        confirm,
        due,
        independent,
    }
}
