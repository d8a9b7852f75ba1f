//! The fast path for transfers that are completely contained in the read buffer.
//!
//! ```text
//! | command frame: message.transfer | header frame | body frame | next transfer ...
//! ```
//!
//! The general path ([`Connection::handle_frame`]) handles the same bytes frame by frame, with the same
//! result and about three times the instructions. It handles all unusual input, including protocol errors.

use super::batch::Batch;
use super::transfer::user_of;
use crate::codec::SegmentKind;
use crate::codec::frame::{FIRST_FRAME, FIRST_SEGMENT, HEADER_SIZE, LAST_FRAME, LAST_SEGMENT, split_command};
use crate::connection::closing::code_of;
use crate::connection::{Connection, Phase};
use crate::session::{Session, State};
use crate::spec::message::{AcceptMode, Transfer};
use crate::translate::{HeadFacts, inspect};
use fairlead_kernel::ids::{ConnectionId, Origin, SessionId, Time};
use fairlead_kernel::message::{Body, MessageView};
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::Publish;

/// The flags of a segment with one frame.
const WHOLE_SEGMENT: u8 = FIRST_FRAME | LAST_FRAME;

impl Connection {
    /// Takes up to `most` transfers that follow each other at the start of `bytes`, each with a command, a
    /// header and a body of one frame. Returns how many bytes that were. [`handle_frame`](Self::handle_frame)
    /// handles the rest, even if nothing was taken.
    pub(crate) fn handle_whole_transfers<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Batch<'a>,
        most: usize,
    ) -> usize {
        // The general way handles transfers while publishers are blocked, and transfers that get a time
        // stamp.
        let elsewhere = self.flow.blocked || self.stamp.is_some() || batch.partial.is_some();
        if !matches!(self.phase, Phase::Open) || elsewhere {
            return 0;
        }
        let (check_user_id, opened) = (self.config.check_user_id, self.opened.as_deref());
        let mut rest = bytes;
        // Most publishers repeat everything before the body. The same bytes are decoded only once.
        let mut known = PublishPrefix::default();
        let mut session: Option<&mut Session> = None;
        for _ in 0..most {
            let behind = match rest.strip_prefix(known.bytes) {
                Some(behind) if !known.bytes.is_empty() => behind,
                _ => {
                    let Some((prefix, behind)) = known.next(rest, self.frame_max) else { break };
                    if prefix.channel != known.channel {
                        session = None;
                    }
                    known = prefix;
                    behind
                }
            };
            let flags = WHOLE_SEGMENT | LAST_SEGMENT;
            let found = take_frame(behind, (flags, SegmentKind::Body), known.channel, self.frame_max);
            let Some((body, behind)) = found else { break };
            if session.is_none() {
                session = self.sessions.get_mut(&known.channel).and_then(ready);
            }
            let Some(session) = &mut session else { break };
            let number = session.completed.next();
            let transacted = session.takes_transfer(number, known.accepted);
            batch.complete.push(Publish {
                transacted,
                confirm: (!transacted).then_some(number),
                user_id: known.facts.user_id.filter(|_| check_user_id).map(|id| user_of(id, opened)),
                ..known.publish(body, session.publisher)
            });
            rest = behind;
        }
        let taken = bytes.len() - rest.len();
        if taken > 0 {
            self.timers.received(now);
        }
        taken
    }
}

/// The session, if it accepts transfers in the usual way.
fn ready(session: &mut Session) -> Option<&mut Session> {
    let plain = session.assembly.is_idle() && !session.completed.next_is_repeated();
    (session.state == State::Attached && plain).then_some(session)
}

/// Everything before the body of a transfer, which publishers usually repeat.
#[derive(Clone, Copy, Default)]
struct PublishPrefix<'a> {
    /// The frames of command and header.
    bytes: &'a [u8],
    /// The frame of the command.
    command: &'a [u8],
    channel: u16,
    exchange: &'a str,
    /// Whether the publisher wants it accepted.
    accepted: bool,
    /// The header segment.
    header: &'a [u8],
    facts: HeadFacts<'a>,
}

impl<'a> PublishPrefix<'a> {
    /// Decodes the next prefix at the start of `bytes`. Returns it with the bytes that follow. If its command
    /// equals this one's, only the header is decoded.
    fn next(&self, bytes: &'a [u8], frame_max: u16) -> Option<(PublishPrefix<'a>, &'a [u8])> {
        let mut prefix = match bytes.strip_prefix(self.command) {
            Some(_) if !self.command.is_empty() => *self,
            _ => PublishPrefix::command(bytes, frame_max)?,
        };
        let behind = bytes.get(prefix.command.len()..)?;
        let segment = (WHOLE_SEGMENT, SegmentKind::Header);
        let (header, rest) = take_frame(behind, segment, prefix.channel, frame_max)?;
        prefix.header = header;
        // The general way handles delayed messages.
        prefix.facts = inspect(header).ok().filter(|facts| !facts.has_delay)?;
        prefix.bytes = bytes.get(..bytes.len() - rest.len())?;
        Some((prefix, rest))
    }

    /// The publish with this prefix and `body`.
    #[inline]
    fn publish(&self, body: &'a [u8], publisher: ConnectionId) -> Publish<'a> {
        Publish {
            session: SessionId(self.channel),
            message: MessageView {
                origin: Origin::Amqp010,
                persistent: self.facts.persistent,
                publisher,
                exchange: self.exchange,
                routing_key: self.facts.routing_key,
                head: self.header,
                body: Body::Slice(body),
                overlay: None,
                shared: None,
            },
            time_to_live: self.facts.time_to_live,
            priority: self.facts.priority,
            mandatory: false,
            transacted: false,
            extra_keys: false,
            due: None,
            independent: false,
            source: Source::Client,
            user_id: None,
            confirm: None,
        }
    }

    fn command(bytes: &'a [u8], frame_max: u16) -> Option<PublishPrefix<'a>> {
        let channel = u16::from_be_bytes(*bytes.get(6..)?.first_chunk()?);
        let segment = (FIRST_SEGMENT | WHOLE_SEGMENT, SegmentKind::Command);
        let (payload, rest) = take_frame(bytes, segment, channel, frame_max)?;
        if code_of(payload) != Transfer::CODE {
            return None;
        }
        let (_, _, arguments) = split_command(payload).ok()?;
        let transfer = Transfer::decode(arguments).ok()?;
        Some(PublishPrefix {
            command: &bytes[..bytes.len() - rest.len()],
            channel,
            exchange: transfer.destination.unwrap_or_default(),
            accepted: transfer.accept_mode == Some(AcceptMode::EXPLICIT),
            ..PublishPrefix::default()
        })
    }
}

/// The payload of a frame with these flags, this kind and channel, and the bytes that follow. `None` if the
/// frame is another one, incomplete or broken.
#[inline]
fn take_frame(
    bytes: &[u8],
    (flags, kind): (u8, SegmentKind),
    channel: u16,
    frame_max: u16,
) -> Option<(&[u8], &[u8])> {
    let &[found_flags, found_kind, l0, l1, _, track, c0, c1, ..] = bytes.first_chunk::<HEADER_SIZE>()?;
    let length = u16::from_be_bytes([l0, l1]);
    let fits = found_flags == flags
        && found_kind == kind as u8
        && u16::from_be_bytes([c0, c1]) == channel
        && track & 0xf0 == 0
        && length <= frame_max;
    if !fits {
        return None;
    }
    let (frame, rest) = bytes.split_at_checked(length.into())?;
    Some((frame.get(HEADER_SIZE..)?, rest))
}
