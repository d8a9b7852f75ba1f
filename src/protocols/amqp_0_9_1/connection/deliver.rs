//! Encodes messages for the peer: deliveries, answers to basic.get, and returned messages.
//!
//! A delivery is written straight into the connection's output: method, header, body. Long bodies are shared
//! there and not copied.

use crate::channel::State;
use crate::codec::frame::{
    CONTENT_HEAD_SIZE, ENVELOPE_SIZE, body_head, encode_body, encode_header, encode_method,
};
use crate::connection::Connection;
use crate::connection::replies::OnReply;
use crate::connection::timers::watch_acknowledgements;
use crate::spec::{CLASS_BASIC, FRAME_END, FRAME_METHOD, ReplyCode, basic};
use crate::translate::{
    fitting_head, is_annotated, needs_rewriting, translated_head, with_stream_offset, without_largest_headers,
};
use bytes::Bytes;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConsumerId, Origin, SessionId, Time};
use fairlead_kernel::message::{Body, Message, MessageView};
use fairlead_kernel::output::{Output, SHARE_FROM};
use fairlead_kernel::session::{Delivery, Outcome, Request, Unsettled, UnsettledDeliveries};
use std::borrow::Cow;
use std::sync::Arc;

/// The most bytes in the three frames of a small message that are neither names nor content.
const FRAMES: usize = 64;
/// The bytes that shrunken properties leave free in their frame for headers such as the delivery count.
const ADDED_HEADER_BYTES: usize = 256;
/// The frame size of clients that do not ask for a smaller one.
const USUAL_FRAME_MAX: u32 = 131_072;

impl Connection {
    /// See [`Adapter::deliver`].
    #[inline]
    pub(crate) fn encode_delivery(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        if delivery.message.origin != Origin::Amqp091
            || is_annotated(&delivery.message)
            || delivery.sequence.stream_offset().is_some()
            || delivery.message.head.len() + ADDED_HEADER_BYTES > self.frame_max as usize
        {
            return self.deliver_foreign(delivery, now, output);
        }
        self.deliver_native(delivery, now, output);
    }

    /// Encodes a message whose stored properties do not suffice: it comes from a stream, or another protocol has published or
    /// annotated it.
    #[cold]
    fn deliver_foreign(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        let is_native = delivery.message.origin == Origin::Amqp091 && !is_annotated(&delivery.message);
        let mut head = if is_native {
            Cow::Borrowed(delivery.message.head)
        } else {
            translated_head(&delivery.message, &self.config.readers).into()
        };
        if let Some(offset) = delivery.sequence.stream_offset() {
            head = with_stream_offset(&head, offset).into();
        }
        if let Some(max_bytes) = self.shrinking_target(&head, delivery) {
            head = without_largest_headers(&head, max_bytes).into();
        }
        let message = MessageView { origin: Origin::Amqp091, head: &head, ..delivery.message };
        self.deliver_native(&Delivery { message, ..*delivery }, now, output);
    }

    /// The size in bytes to which the properties must shrink. `None` if they are delivered whole.
    fn shrinking_target(&self, head: &[u8], delivery: &Delivery<'_>) -> Option<usize> {
        let may_shrink = match delivery.message.origin {
            // Some clients, such as pika, accept a longer frame than agreed, and their applications may need the
            // header. Only a client that has a small frame size is assumed to enforce it.
            Origin::Amqp091 | Origin::Amqp010 => self.frame_max < USUAL_FRAME_MAX,
            Origin::Amqp100 => true,
        };
        let available = payload_max(self.frame_max) - CONTENT_HEAD_SIZE;
        let max_bytes = available - ADDED_HEADER_BYTES;
        let (overlay, count) = (delivery.message.overlay, visible_delivery_count(delivery));
        (may_shrink
            && head.len() > max_bytes
            && fitting_head(head, overlay, count, available).len() > available)
            .then_some(max_bytes)
    }

    fn deliver_native(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.timers.set_now(now);
        self.timers.sent();
        self.transmit(output);
        let SessionId(number) = delivery.session;
        let Some(channel) = self.channels.get_mut(number).filter(|channel| channel.state == State::Open)
        else {
            return self.return_to_queue(delivery);
        };
        let consumer_tag = match delivery.consumer.map(|consumer| channel.consumers.tag(consumer)) {
            Some(None) => return self.return_to_queue(delivery),
            Some(tag) => tag,
            None => None,
        };
        if delivery.acknowledge {
            watch_acknowledgements(&mut self.timers, self.config.acknowledgement_timeout);
        }
        let tag = next_tag(&mut channel.unsettled, delivery, now);
        let count = visible_delivery_count(delivery);
        let message = &delivery.message;
        match (consumer_tag, message.body) {
            (Some(consumer_tag), Body::Slice(body))
                if body.len() <= payload_max(self.frame_max)
                    && !needs_rewriting(message.head, message.overlay, count.is_some()) =>
            {
                output.inline(|out| {
                    put_deliver(out, number, consumer_tag, tag, delivery);
                    put_small_content(out, number, message.head, body);
                });
            }
            (Some(consumer_tag), _) => {
                output.inline(|out| put_deliver(out, number, consumer_tag, tag, delivery));
                put_content(output, number, self.frame_max, message, count);
            }
            (None, _) => {
                self.put_get_ok(number, tag, delivery, output);
                put_content(output, number, self.frame_max, message, count);
            }
        }
    }

    #[cold]
    fn return_to_queue(&mut self, delivery: &Delivery<'_>) {
        if delivery.consumer.is_none() {
            self.take_get_reply(delivery.session);
        }
        if delivery.acknowledge {
            let deliveries = vec![Unsettled {
                queue: delivery.queue,
                sequence: delivery.sequence,
                consumer: delivery.consumer,
            }];
            let outcome = Outcome::Released { delivered: false };
            self.request(delivery.session, Request::Settle { outcome, deliveries });
            // This request must not wait for the end of a batch, because there is no batch now.
            self.urgent += 1;
        }
        self.close_if_sessions_ended();
    }

    /// Removes the pending basic.get that a delivery without a consumer answers.
    fn take_get_reply(&mut self, session: SessionId) {
        let answered = self.take_pending_reply(session, |on_reply| matches!(on_reply, OnReply::Got));
        debug_assert!(answered.is_some(), "unexpected delivery: no basic.get is pending");
    }

    fn put_get_ok(&mut self, number: u16, tag: u64, delivery: &Delivery<'_>, output: &mut Output) {
        self.take_get_reply(delivery.session);
        let method = basic::GetOk {
            delivery_tag: tag,
            redelivered: delivery.redelivered,
            exchange: delivery.message.exchange,
            routing_key: delivery.message.routing_key,
            message_count: u32::try_from(delivery.remaining).unwrap_or(u32::MAX),
        };
        output.inline(|out| encode_method(out, number, &method));
    }

    /// Returns a mandatory message that reached no queue.
    pub(crate) fn returned(&mut self, session: SessionId, message: &Arc<Message>) {
        let SessionId(number) = session;
        if self.channels.get_mut(number).is_none_or(|channel| channel.state != State::Open) {
            return;
        }
        let view = Message::view(message);
        let method = basic::Return {
            reply_code: ReplyCode::NoRoute.code(),
            reply_text: ReplyCode::NoRoute.name(),
            exchange: view.exchange,
            routing_key: view.routing_key,
        };
        self.send(number, &method);
        put_content(&mut self.replies, number, self.frame_max, &view, None);
    }

    /// Returns the next consumer id of this connection.
    pub(crate) fn next_consumer(&mut self) -> ConsumerId {
        self.last_consumer = self.last_consumer.wrapping_add(1);
        ConsumerId(self.last_consumer)
    }
}

/// Returns the tag of the next delivery.
#[inline(always)]
fn next_tag(unsettled: &mut UnsettledDeliveries, delivery: &Delivery<'_>, now: Time) -> u64 {
    if delivery.acknowledge {
        let Delivery { queue, sequence, consumer, .. } = *delivery;
        unsettled.push(Unsettled { queue, sequence, consumer }, now)
    } else {
        unsettled.push_settled()
    }
}

/// The number of failed deliveries, if the client is to see it.
#[inline]
fn visible_delivery_count(delivery: &Delivery<'_>) -> Option<u16> {
    (delivery.tell_delivery_count && delivery.delivery_count > 0).then_some(delivery.delivery_count)
}

/// Encodes basic.deliver without the overhead of the general encoder.
#[inline]
fn put_deliver(out: &mut Vec<u8>, channel: u16, consumer_tag: &str, tag: u64, delivery: &Delivery<'_>) {
    let message = &delivery.message;
    let (exchange, key) = (message.exchange.as_bytes(), message.routing_key.as_bytes());
    // Names and keys were short strings when they came in, with at most 255 bytes, so nothing is cut here.
    let size = 4 + 1 + consumer_tag.len() + 9 + 1 + exchange.len() + 1 + key.len();
    let [c0, c1] = channel.to_be_bytes();
    let [s0, s1, s2, s3] = (size as u32).to_be_bytes();
    let tag_length = consumer_tag.len() as u8;
    // A long body is shared instead of copied.
    out.reserve(size + message.head.len() + message.body.len().min(SHARE_FROM) + FRAMES);
    out.extend_from_slice(&[FRAME_METHOD, c0, c1, s0, s1, s2, s3, 0, 60, 0, 60, tag_length]);
    out.extend_from_slice(consumer_tag.as_bytes());
    let [t0, t1, t2, t3, t4, t5, t6, t7] = tag.to_be_bytes();
    let redelivered = u8::from(delivery.redelivered);
    out.extend_from_slice(&[t0, t1, t2, t3, t4, t5, t6, t7, redelivered, exchange.len() as u8]);
    out.extend_from_slice(exchange);
    out.push(key.len() as u8);
    out.extend_from_slice(key);
    out.push(FRAME_END);
}

/// Encodes the content header and the only body frame of a small message, unchanged.
#[inline]
fn put_small_content(out: &mut Vec<u8>, channel: u16, head: &[u8], body: &[u8]) {
    encode_header(out, channel, CLASS_BASIC, body.len() as u64, head);
    if !body.is_empty() {
        encode_body(out, channel, body);
    }
}

/// The largest payload of a frame, in bytes.
fn payload_max(frame_max: u32) -> usize {
    frame_max as usize - ENVELOPE_SIZE
}

/// Encodes the content header and the body frames.
#[inline]
fn put_content(
    output: &mut Output,
    channel: u16,
    frame_max: u32,
    message: &MessageView<'_>,
    count: Option<u16>,
) {
    let body_size = message.body.len();
    let payload_max = payload_max(frame_max);
    let rewritten = needs_rewriting(message.head, message.overlay, count.is_some())
        .then(|| fitting_head(message.head, message.overlay, count, payload_max - CONTENT_HEAD_SIZE));
    let head = rewritten.as_deref().unwrap_or(message.head);
    output.inline(|out| {
        encode_header(out, channel, CLASS_BASIC, body_size as u64, head);
        if let Body::Slice(body) = message.body {
            for piece in body.chunks(payload_max) {
                encode_body(out, channel, piece);
            }
        }
    });
    if let Body::Segments(segments) = message.body {
        put_segments(output, channel, payload_max, body_size, segments);
    }
}

/// Encodes a body that lies in several segments, in frames of the largest size.
fn put_segments(output: &mut Output, channel: u16, payload_max: usize, body_size: usize, segments: &[Bytes]) {
    let mut remaining = body_size;
    // The bytes that are still missing in the current frame.
    let mut room = 0;
    for segment in segments {
        let mut at = 0;
        while at < segment.len() {
            if room == 0 {
                room = remaining.min(payload_max);
                remaining -= room;
                output.inline(|out| out.extend_from_slice(&body_head(channel, room as u32)));
            }
            let length = room.min(segment.len() - at);
            output.share(&segment.slice(at..at + length));
            at += length;
            room -= length;
            if room == 0 {
                output.inline(|out| out.push(FRAME_END));
            }
        }
    }
}
