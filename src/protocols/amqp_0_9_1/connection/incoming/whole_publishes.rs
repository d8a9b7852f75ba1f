//! The fast path for publishes that are completely contained in the read buffer.
//!
//! ```text
//! | method frame: basic.publish | header frame | body frame | next publish ...
//! ```
//!
//! The general path ([`Connection::handle_frame`]) handles the same bytes frame by frame, with the same
//! result and about four times the instructions. It handles all unusual input, including protocol errors.

use super::batch::{Batch, HeadFacts};
use crate::channel::{Mode, State};
use crate::connection::{Connection, Phase};
use crate::spec::{CLASS_BASIC, FRAME_BODY, FRAME_END, FRAME_HEADER, FRAME_METHOD, basic};
use crate::translate::inspect;
use fairlead_kernel::ids::{Origin, SessionId, Time};
use fairlead_kernel::message::{Body, MessageView};
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::Publish;

/// The size of a content header before the properties: class, weight, body size.
const CONTENT_HEAD: usize = 12;

impl Connection {
    /// Takes up to `most` publishes that follow each other at the start of `bytes`, each in its method frame,
    /// header frame and (if it has a body) one body frame. Returns how many bytes that were.
    /// [`handle_frame`](Self::handle_frame) handles the rest, even if nothing was taken.
    pub(crate) fn handle_whole_publishes<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Batch<'a>,
        most: usize,
    ) -> usize {
        // The general way handles the first publish of a connection, and publishes while publishers are
        // blocked.
        let plain = matches!(self.phase, Phase::Open) && self.flow.publishes && self.flow.blocked.is_none();
        if !plain || batch.partial.is_some() {
            return 0;
        }
        let mut rest = bytes;
        // A repeated method frame yields the same slices, by which the engine routes a run of publishes at once.
        let mut known = PublishPrefix::default();
        let end = batch.complete.len().saturating_add(most);
        while batch.complete.len() < end {
            let behind = match rest.strip_prefix(known.bytes) {
                Some(behind) if !known.bytes.is_empty() => behind,
                _ => {
                    let Some((prefix, behind)) = PublishPrefix::find(rest, self.frame_max) else { break };
                    known = prefix;
                    behind
                }
            };
            let Some(content) = Content::find(behind, &known, self.frame_max) else { break };
            let Some(publish) = self.accept(&content, &known, now) else { break };
            batch.complete.push(publish);
            rest = content.rest;
        }
        let taken = bytes.len() - rest.len();
        if taken > 0 {
            self.timers.received(now);
        }
        taken
    }

    /// Returns the publish, if nothing about it or its channel is special.
    #[inline]
    fn accept<'a>(
        &mut self,
        content: &Content<'a>,
        prefix: &PublishPrefix<'a>,
        now: Time,
    ) -> Option<Publish<'a>> {
        let method = &prefix.method;
        let facts = if content.properties == [0, 0] {
            HeadFacts::default()
        } else {
            inspect(content.properties, now).ok().filter(|found| !found.direct_reply)?.facts
        };
        if method.immediate || content.body.len() as u64 > self.config.message_size_max {
            return None;
        }
        let channel = self.channels.get_mut(prefix.channel)?;
        if channel.state != State::Open || channel.content.is_some() {
            return None;
        }
        let (confirm, transacted) = match &mut channel.mode {
            Mode::Plain => (None, false),
            Mode::Confirm(confirms) => (Some(confirms.next()), false),
            Mode::Transaction(_) => (None, true),
        };
        Some(Publish {
            session: SessionId(prefix.channel),
            message: MessageView {
                origin: Origin::Amqp091,
                persistent: facts.persistent,
                publisher: self.peer.connection,
                exchange: method.exchange,
                routing_key: method.routing_key,
                head: content.properties,
                body: Body::Slice(content.body),
                overlay: None,
                shared: None,
            },
            time_to_live: facts.time_to_live,
            priority: facts.priority,
            mandatory: method.mandatory,
            transacted,
            extra_keys: facts.extra_keys,
            due: facts.due,
            independent: false,
            source: Source::Client,
            user_id: facts.user_id,
            confirm,
        })
    }
}

/// The method frame of a publish, which publishers usually repeat.
#[derive(Default)]
struct PublishPrefix<'a> {
    /// The whole frame.
    bytes: &'a [u8],
    channel: u16,
    method: basic::Publish<'a>,
}

impl<'a> PublishPrefix<'a> {
    /// Finds a method frame at the start of `bytes`. Returns it with the bytes that follow.
    fn find(bytes: &'a [u8], frame_max: u32) -> Option<(PublishPrefix<'a>, &'a [u8])> {
        let &[_, c0, c1, ..] = bytes else { return None };
        let (payload, rest) = take_frame(bytes, FRAME_METHOD, [c0, c1], frame_max)?;
        let (id, method) = payload.split_first_chunk::<4>()?;
        if u32::from_be_bytes(*id) != basic::Publish::ID {
            return None;
        }
        let method = basic::Publish::decode(method).ok()?;
        let bytes = &bytes[..bytes.len() - rest.len()];
        Some((PublishPrefix { bytes, channel: u16::from_be_bytes([c0, c1]), method }, rest))
    }
}

/// The header and body of a publish.
struct Content<'a> {
    properties: &'a [u8],
    body: &'a [u8],
    /// The bytes that follow.
    rest: &'a [u8],
}

impl<'a> Content<'a> {
    /// Finds header and body at the start of `bytes`, which follow the method frame.
    #[inline]
    fn find(bytes: &'a [u8], prefix: &PublishPrefix<'_>, frame_max: u32) -> Option<Content<'a>> {
        let channel = prefix.channel.to_be_bytes();
        let (payload, rest) = take_frame(bytes, FRAME_HEADER, channel, frame_max)?;
        let (&[c0, c1, _, _, size @ ..], properties) = payload.split_first_chunk::<CONTENT_HEAD>()?;
        if u16::from_be_bytes([c0, c1]) != CLASS_BASIC {
            return None;
        }
        let size = u64::from_be_bytes(size);
        let (body, rest) =
            if size == 0 { (&[][..], rest) } else { take_frame(rest, FRAME_BODY, channel, frame_max)? };
        (body.len() as u64 == size).then_some(Content { properties, body, rest })
    }
}

/// The payload of a frame with this type and channel, and the bytes that follow. `None` if the frame is
/// another one, incomplete or broken.
#[inline]
fn take_frame(bytes: &[u8], frame_type: u8, channel: [u8; 2], frame_max: u32) -> Option<(&[u8], &[u8])> {
    let (&[found_type, c0, c1, size @ ..], rest) = bytes.split_first_chunk::<7>()?;
    let size = u32::from_be_bytes(size);
    if found_type != frame_type || [c0, c1] != channel || size > frame_max {
        return None;
    }
    let (payload, rest) = rest.split_at_checked(size as usize)?;
    let (&end, rest) = rest.split_first()?;
    (end == FRAME_END).then_some((payload, rest))
}
