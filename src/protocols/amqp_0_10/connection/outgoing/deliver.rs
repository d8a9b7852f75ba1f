//! Encodes messages for the peer. A transfer is a command, a header segment and a body.
//!
//! In the header segment, delivery-properties are rewritten (exchange, redelivered), and the other structs
//! are copied. The header of a message that came by another protocol is created here. Everything is written
//! straight into the connection's output.

use super::resumable::body_of;
use crate::codec::SegmentKind;
use crate::codec::frame::{
    FIRST_FRAME, FIRST_SEGMENT, HEADER_SIZE, LAST_FRAME, LAST_SEGMENT, Segment, put_built_segment,
    put_command_payload, put_header, put_segment,
};
use crate::connection::Connection;
use crate::session::{Sent, State};
use crate::spec::message::{self, AcceptMode, AcquireMode};
use crate::translate::{DeliveryDetails, converted_body, is_without_body, put_delivered_header, size_of};
use bytes::Bytes;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{Origin, SessionId, Time};
use fairlead_kernel::message::{Body, HeaderValue, Message, MessageView};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Outcome, Request, Unsettled};
use fairlead_kernel::stream;

impl Connection {
    /// See [`Adapter::deliver`].
    pub(crate) fn encode_delivery(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        match delivery.sequence.stream_offset() {
            None => self.encode_transfer(delivery, now, output),
            Some(offset) => self.encode_with_offset(delivery, offset, now, output),
        }
    }

    #[cold]
    fn encode_with_offset(&mut self, delivery: &Delivery<'_>, offset: u64, now: Time, output: &mut Output) {
        let message = delivery.message.with_header(stream::OFFSET, HeaderValue::Number(offset));
        self.encode_transfer(&Delivery { message: Message::view(&message), ..*delivery }, now, output);
    }

    fn encode_transfer(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.timers.set_now(now);
        self.transmit(output);
        let SessionId(channel) = delivery.session;
        let is_closing = self.is_closing();
        let session = self
            .sessions
            .get_mut(&channel)
            .filter(|session| session.state == State::Attached && (!is_closing || session.replay.is_some()));
        let Some((session, consumer)) = session.zip(delivery.consumer) else {
            return self.return_to_queue(delivery);
        };
        let Some(subscription) = session.subscriptions.of(consumer) else {
            return self.return_to_queue(delivery);
        };
        let message = &delivery.message;
        let size = match message.origin {
            Origin::Amqp010 => size_of(message),
            other => self.readers.of(other).size(message),
        };
        session.outgoing.push(subscription.sends(delivery, size, now));
        let acquire =
            if subscription.acquires { AcquireMode::PRE_ACQUIRED } else { AcquireMode::NOT_ACQUIRED };
        let command = message::Transfer {
            destination: Some(&subscription.destination),
            accept_mode: Some(if subscription.explicit { AcceptMode::EXPLICIT } else { AcceptMode::NONE }),
            acquire_mode: Some(acquire),
        };
        let time_to_live = match delivery.expires {
            // The message expires after the end of all time, so the publisher's value is delivered unchanged.
            Time(u64::MAX) => self.readers.of(message.origin).time_to_live(message.head),
            expires => left(expires, now),
        };
        let converted = converted_body(message, &self.readers);
        let converted = converted.as_ref();
        let body = converted.map_or(message.body, |body| Body::Segments(std::slice::from_ref(&body.bytes)));
        let details = DeliveryDetails { redelivered: delivery.redelivered, time_to_live, converted };
        if session.replay.is_some() {
            let (mut payload, mut header) = (Vec::with_capacity(64), Vec::new());
            put_command_payload(&mut payload, false, &command);
            put_delivered_header(&mut header, message, details, &self.readers);
            let body = body_of(&MessageView { body, ..*message });
            let sent = Sent { command: payload, header: Some(header), body };
            return self.deliver_resumable(channel, sent, output);
        }
        let frame_max = self.frame_max;
        let segment = |kind, flags| Segment { kind, channel, flags };
        let bare = is_without_body(message);
        output.inline(|out| {
            put_built_segment(out, segment(SegmentKind::Command, FIRST_SEGMENT), frame_max, |out| {
                put_command_payload(out, false, &command);
            });
            let last = if bare { LAST_SEGMENT } else { 0 };
            put_built_segment(out, segment(SegmentKind::Header, last), frame_max, |out| {
                put_delivered_header(out, message, details, &self.readers);
            });
            if let (Body::Slice(body), false) = (body, bare) {
                put_segment(out, segment(SegmentKind::Body, LAST_SEGMENT), frame_max, body);
            }
        });
        if let (Body::Segments(segments), false) = (body, bare) {
            put_body(output, segment(SegmentKind::Body, LAST_SEGMENT), frame_max, segments);
        }
    }

    /// Returns a delivery to its queue as if it had not been sent.
    fn return_to_queue(&mut self, delivery: &Delivery<'_>) {
        if delivery.acknowledge {
            let Delivery { queue, sequence, consumer, .. } = *delivery;
            let deliveries = vec![Unsettled { queue, sequence, consumer }];
            let outcome = Outcome::Released { delivered: false };
            self.request(delivery.session, Request::Settle { outcome, deliveries });
        }
    }
}

/// The milliseconds until `expires`, or `None` if it never expires. At least one, because zero would mean no
/// limit.
fn left(expires: Time, now: Time) -> Option<u64> {
    (expires.0 != 0).then(|| u64::try_from(expires.since(now).as_millis()).unwrap_or(u64::MAX).max(1))
}

/// The largest payload of a frame, in bytes.
fn payload_max(frame_max: u16) -> usize {
    usize::from(frame_max) - HEADER_SIZE
}

/// Encodes a body that lies in several pieces, in frames of the largest size. Long pieces are shared and not
/// copied.
pub(crate) fn put_body(output: &mut Output, segment: Segment, frame_max: u16, pieces: &[Bytes]) {
    let mut left = pieces.iter().map(Bytes::len).sum();
    if left == 0 {
        return output.inline(|out| put_segment(out, segment, frame_max, &[]));
    }
    let mut room = 0;
    let mut flags = FIRST_FRAME;
    for piece in pieces {
        put_piece(output, segment, piece, (payload_max(frame_max), &mut room, &mut left, &mut flags));
    }
}

/// Encodes a piece of a body, over as many frames as it needs. `room` is how many bytes are missing in the
/// frame that was begun.
fn put_piece(
    output: &mut Output,
    segment: Segment,
    piece: &Bytes,
    (most, room, left, flags): (usize, &mut usize, &mut usize, &mut u8),
) {
    let mut at = 0;
    while at < piece.len() {
        if *room == 0 {
            *room = (*left).min(most);
            *left -= *room;
            if *left == 0 {
                *flags |= LAST_FRAME;
            }
            let (payload, frame_flags) = (*room, std::mem::take(flags));
            output.inline(|out| put_header(out, segment, frame_flags, payload));
        }
        let length = (*room).min(piece.len() - at);
        output.share(&piece.slice(at..at + length));
        at += length;
        *room -= length;
    }
}
