//! The wire format of a link. A frame is a sequence of records.
//!
//! A record consists of the lengths of its two parts (64 and 32 bits, little-endian), its messages, and a
//! [`Record`] in MessagePack. Messages have their own encoding, which is read without copying. Times are sent
//! as remaining durations, because the clocks of nodes differ. Due times are absolute, so that a publish
//! that is sent again after a failover keeps its time.

pub(super) mod actions;
pub(super) mod calls;
mod forms;
pub(super) mod frames;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
#[cfg(test)]
mod golden;
pub(super) mod group;
pub(super) mod held;
pub(super) mod statistics;
pub(super) mod step;

use crate::model::{decode, write_compact, write_named};
use crate::queue::{QueueCell, TotalTraffic};
use crate::runtime::events::Actor;
use crate::session::{Answer, RoutedTargets};
use bytes::{BufMut, Bytes, BytesMut};
use calls::Call;
use fairlead_cluster_api::Unreadable;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::effect::{Run, Slot};
use fairlead_kernel::message::{Body, Message, Overlay};
use fairlead_kernel::queue::Source;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::{Delivery, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{
    ConnectionId, ConsumerId, MessageView, Origin, QueueId, Refusal, Sequence, SessionId, Time,
};
use forms::{AnswerForm, CallResult, CallResultForm, RefusalForm, RequestForm};
use group::{GroupMessage, ToLeader, ToSource};
use serde::{Deserialize, Serialize};
use statistics::Statistics;
use std::sync::Arc;

/// What one node tells another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    /// Put the record's publishes into these queues.
    Publish(RoutedTargets),
    /// The publishes with these numbers are safe in their queues, or were refused.
    Confirmed {
        from: u64,
        to: u64,
        accepted: bool,
    },
    /// The receiver may send this many more bytes of publishes.
    Room(u64),
    /// A client of the sender needs a guest. `restricted` says that it does not have all rights.
    Open {
        connection: ConnectionId,
        host: Arc<str>,
        actor: Option<Actor>,
        restricted: bool,
    },
    ToGuest(ConnectionId, ToGuest),
    FromGuest(ConnectionId, FromGuest),
    /// The figures of the sender's queues that have changed, and the traffic of its deleted queues.
    Figures(Vec<(QueueId, Statistics)>, Box<TotalTraffic>),
    /// An operator's request, with its number.
    Call(u64, Call),
    Return(u64, #[serde(with = "CallResultForm")] CallResult),
    /// Route the record's publishes in that virtual host. The receiver is the home of their exchanges.
    Relay(Arc<str>),
    /// Answer with a `Pong`, behind all that earlier records and changes of the map have made the receiver send.
    Ping,
    Pong,
    /// The sender's resource alarm has begun, changed or ended.
    Alarm(Option<Alarm>),
    /// The addresses at which clients can reach the sender.
    Addresses(Vec<String>),
    /// Traffic between a group's leader and one of its sources.
    Group(GroupId, GroupMessage),
    /// The digests of the sender's configuration.
    Digests(Digests),
    /// Whether the sender's disk hangs.
    DiskStalled(bool),
    /// A queue has dropped the publish with this number as a duplicate. Its confirm follows.
    Duplicate(u64),
    /// Whether the sender's disk has only its reserve left.
    DiskFull(bool),
    /// The sender has refused a publish without confirms of this session. Cluster format 17.
    Refused(ConnectionId, SessionId, Shortage),
    /// Why the sender has refused the publish with this number. Its nack follows. Cluster format 17.
    Shortage(u64, Shortage),
    /// Sent regularly while the sender's disk is full. Cluster format 17.
    DiskCredit(DiskCredit),
}

/// The bytes that letters may still take of a full disk.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DiskCredit {
    /// For letters with one target.
    pub(crate) moves: u64,
    /// For letters that consumers wait for.
    pub(crate) drains: u64,
}

/// What a node lacks when it refuses a publish, with the limit in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Shortage {
    Disk(u64),
    DelayMemory(u64),
}

impl Shortage {
    pub(crate) fn from_refusal(refusal: &Refusal) -> Option<Shortage> {
        match *refusal {
            Refusal::TooMany { bound: Bound::Disk, limit } => Some(Shortage::Disk(limit)),
            Refusal::TooMany { bound: Bound::DelayMemory, limit } => Some(Shortage::DelayMemory(limit)),
            _ => None,
        }
    }

    pub(crate) fn refusal(self) -> Refusal {
        match self {
            Shortage::Disk(limit) => Refusal::TooMany { bound: Bound::Disk, limit },
            Shortage::DelayMemory(limit) => Refusal::TooMany { bound: Bound::DelayMemory, limit },
        }
    }
}

/// Deliveries of one queue that have reached the node of a client that does not acknowledge.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) session: SessionId,
    pub(crate) queue: QueueId,
    pub(crate) sequences: Vec<Sequence>,
}

impl Receipt {
    /// The deliveries name no consumer, because they have taken none of its credit for settlements.
    pub(crate) fn deliveries(&self) -> Vec<Unsettled> {
        let delivery =
            |sequence: &Sequence| Unsettled { queue: self.queue, sequence: *sequence, consumer: None };
        self.sequences.iter().map(delivery).collect()
    }
}

/// The resource that a node is short of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Alarm {
    Memory,
    Disk,
}

/// A checksum for each of the compared sections of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digests(pub(crate) [u32; 2]);

impl Record {
    /// Whether every message needs such a record. Field names would be most of its cost, so it has none, and a new field
    /// must come last.
    fn is_frequent(&self) -> bool {
        matches!(
            self,
            Record::Publish(_)
                | Record::Confirmed { .. }
                | Record::FromGuest(_, FromGuest::Deliveries(_) | FromGuest::DeliveriesForReceipt(_))
                | Record::ToGuest(_, ToGuest::Receipt(_))
                | Record::ToGuest(_, ToGuest::Request { request: Request::Settle { .. }, .. })
                | Record::Group(
                    _,
                    GroupMessage::ToLeader(_, ToLeader::Input { .. })
                        | GroupMessage::ToSource(_, ToSource::Output(_))
                )
        )
    }

    /// The record of one message for these queues.
    pub(crate) fn publish_one(cells: &[Arc<QueueCell>]) -> Record {
        Record::Publish(cells.iter().map(|cell| (cell.id(), std::iter::once(0..1).collect())).collect())
    }
}

/// What a client's node tells its guest.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ToGuest {
    /// Carry out a request. A queue that does not exist may be created only with `create`.
    Request {
        session: SessionId,
        #[serde(with = "RequestForm")]
        request: Request,
        create: bool,
    },
    /// Add the record's publishes to the session's transaction.
    Transacted(SessionId),
    /// Go on with a branch that the session has begun on its own node. With a timeout the branch is new
    /// there; without one, another session has brought it.
    Branch(SessionId, Xid, Option<u32>),
    /// The client has taken this many bytes of a consumer's deliveries. 0 says that they have gone to the disk of its
    /// node, or that it has taken the large answers to its Gets.
    Credit(ConsumerId, u64),
    /// The connection is about to end.
    Leave,
    End(SessionEnd),
    /// The response to [`FromGuest::DeliveriesForReceipt`]. Cluster format 17.
    Receipt(Receipt),
}

/// What a guest tells its client's node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FromGuest {
    Reply(SessionId, #[serde(with = "AnswerForm")] Answer),
    /// The request's queue is not on this node any more.
    Again,
    /// The slot of the consumer that the next reply is about.
    Attached(Slot),
    /// The record's messages are these deliveries.
    Deliveries(Run),
    /// The record's publish has found no queue.
    Returned(SessionId),
    Cancelled(SessionId, ConsumerId),
    /// The guest has ended for this reason.
    Failed(#[serde(with = "RefusalForm")] Refusal),
    /// A consumer's drain is complete.
    Drained(SessionId, ConsumerId),
    /// Like `Deliveries`, for a client that does not acknowledge. The messages stay in their queue until the client's node
    /// has sent a receipt, so that a failure of this node or of the link does not lose them. Cluster format 17.
    DeliveriesForReceipt(Run),
}

/// Append a record. `write` writes its messages. Returns their bytes.
pub(crate) fn write_record<'m>(out: &mut BytesMut, write: impl FnOnce(&mut Writer<'_, 'm>) -> Record) -> u64 {
    let start = out.len();
    out.put_bytes(0, 12);
    let record = write(&mut Writer { out, last: None });
    let middle = out.len();
    if record.is_frequent() {
        write_compact(&mut out.writer(), &record);
    } else {
        write_named(&mut out.writer(), &record);
    }
    let (messages, rest) = ((middle - start - 12) as u64, (out.len() - middle) as u32);
    out[start..start + 8].copy_from_slice(&messages.to_le_bytes());
    out[start + 8..start + 12].copy_from_slice(&rest.to_le_bytes());
    messages
}

/// Milliseconds until an expiry; `None` if there is none.
pub(crate) fn time_left(expires: Time, now: Time) -> Option<u64> {
    (expires.0 != 0).then(|| expires.0.saturating_sub(now.0).div_ceil(1_000_000))
}

/// Stands for a number that is not there.
const NONE: u64 = u64::MAX;

/// The flag of a publish whose head has extra routing keys.
const EXTRA_KEYS: u8 = 1;
/// The flag of a publish whose due time follows.
const DELAYED: u8 = 2;
/// The flag of a message that another queue has passed on.
const TRANSFER: u8 = 4;
/// A message that is due. A full queue refuses it, unless it is also a [`TRANSFER`] or its node has format 16.
const RELEASED: u8 = 8;
/// The flag of a publish whose session follows. Cluster format 17.
const SESSION: u8 = 16;

/// Writes the messages of a record.
pub(crate) struct Writer<'o, 'm> {
    out: &'o mut BytesMut,
    /// The last message that was written with its names. The next ones mostly have the same.
    last: Option<MessageView<'m>>,
}

impl<'m> Writer<'_, 'm> {
    pub(crate) fn publish(&mut self, publish: &Publish<'m>) {
        self.publish_with(publish, false);
    }

    /// With `names_session`, the receiver can answer with [`Record::Refused`].
    pub(crate) fn publish_with(&mut self, publish: &Publish<'m>, names_session: bool) {
        self.out.put_u64_le(publish.time_to_live.unwrap_or(NONE));
        self.out.put_u64_le(publish.confirm.unwrap_or(NONE));
        let flags = if publish.extra_keys { EXTRA_KEYS } else { 0 }
            | publish.due.map_or(0, |_| DELAYED)
            | if names_session { SESSION } else { 0 }
            | match publish.source {
                Source::Client | Source::StreamCopy => 0,
                Source::Transfer | Source::KeptTransfer => TRANSFER,
                Source::ReleasedDelay => TRANSFER | RELEASED,
                Source::Due => RELEASED,
            };
        self.out.put_slice(&[publish.priority, publish.mandatory.into(), flags]);
        if let Some(due) = publish.due {
            self.out.put_u64_le(due.0);
        }
        if names_session {
            self.out.put_u16_le(publish.session.0);
        }
        self.message(&publish.message);
    }

    pub(crate) fn delivery(&mut self, delivery: &Delivery<'m>, now: Time) {
        self.out.put_u64_le(time_left(delivery.expires, now).unwrap_or(NONE));
        self.out.put_u64_le(delivery.sequence.0);
        self.out.put_u16_le(delivery.delivery_count);
        self.out.put_u8(delivery.redelivered.into());
        self.message(&delivery.message);
    }

    pub(crate) fn message(&mut self, message: &MessageView<'m>) {
        let label =
            |it: &MessageView<'m>| (it.origin, it.persistent, it.publisher, it.exchange, it.routing_key);
        let alike = self.last.as_ref().is_some_and(|last| label(last) == label(message));
        self.out.put_slice(&[alike.into(), message.overlay.is_some().into()]);
        if !alike {
            self.out.put_slice(&[message.origin as u8, message.persistent.into()]);
            self.out.put_u64_le(message.publisher.0);
            self.bytes(message.exchange.as_bytes());
            self.bytes(message.routing_key.as_bytes());
            self.last = Some(*message);
        }
        self.bytes(message.head);
        self.out.put_u64_le(message.body.len() as u64);
        match message.body {
            Body::Slice(slice) => self.out.put_slice(slice),
            Body::Segments(segments) => {
                self.reserve(message.body.len());
                segments.iter().for_each(|segment| self.out.put_slice(segment));
            }
        }
        if let Some(overlay) = message.overlay {
            let mut bytes = Vec::new();
            write_named(&mut bytes, overlay);
            self.bytes(&bytes);
        }
    }

    /// Writes the records of another link as they are.
    pub(crate) fn records(&mut self, records: &[u8]) {
        self.reserve(records.len());
        self.out.put_slice(records);
    }

    /// Writes the publishes of a transaction.
    pub(crate) fn publishes(&mut self, publishes: &[Publish<'m>]) {
        self.reserve(publishes.iter().map(|it| it.message.content_bytes() + BESIDE_CONTENT).sum());
        publishes.iter().for_each(|publish| self.publish(publish));
    }

    /// Growing step by step, or for what follows, could double a large buffer.
    fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes + AFTER_BODY);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.out.put_u64_le(bytes.len() as u64);
        self.out.put_slice(bytes);
    }
}

/// The room for an overlay and the record after a body, in bytes.
const AFTER_BODY: usize = 1 << 10;
/// The usual bytes of a publish beside its head and its body.
const BESIDE_CONTENT: usize = 128;

/// A shorter body is copied out of its frame, because the frame's buffer may be one that links reuse.
const SHARED_BODY: usize = 1 << 20;

/// Reads the records of a frame, or the messages of a record.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) rest: &'a [u8],
    /// The buffer that contains `rest`, if a message may keep it.
    frame: Option<&'a Bytes>,
    last: MessageView<'a>,
}

/// A message that was read.
pub(crate) struct Read<'a> {
    view: MessageView<'a>,
    /// The same message, if it has an overlay, which cannot be borrowed, or if it shares the frame.
    owned: Option<Arc<Message>>,
}

impl Read<'_> {
    pub(crate) fn view(&self) -> MessageView<'_> {
        self.owned.as_ref().map_or(self.view, Message::view)
    }
}

#[cold]
pub(crate) fn unreadable(what: impl std::fmt::Display) -> Unreadable {
    Unreadable(format!("invalid link record: {what}"))
}

impl<'a> Reader<'a> {
    pub(crate) fn new(rest: &'a [u8]) -> Reader<'a> {
        Reader { rest, frame: None, last: MessageView::EMPTY }
    }

    /// A large body that fills nearly all of this frame shares its buffer.
    pub(crate) fn sharing(frame: &'a Bytes) -> Reader<'a> {
        Reader { frame: Some(frame), ..Reader::new(frame) }
    }

    pub(crate) fn record(&mut self) -> Result<(Record, Reader<'a>), Unreadable> {
        let (messages, record) = (self.number()?, u32::from_le_bytes(self.array()?));
        let messages = Reader { frame: self.frame, ..Reader::new(self.take(messages)?) };
        Ok((decode(self.take(record.into())?).map_err(unreadable)?, messages))
    }

    /// Read all that is left as publishes, and give them to `take`. `session` is for those that name none.
    pub(crate) fn publishes<R>(
        mut self,
        session: SessionId,
        transacted: bool,
        take: impl FnOnce(&[Publish<'_>]) -> R,
    ) -> Result<R, Unreadable> {
        let (mut publishes, mut owned) = (Vec::with_capacity((self.rest.len() / 512).min(512)), Vec::new());
        while !self.rest.is_empty() {
            let (time_to_live, confirm) = (self.optional()?, self.optional()?);
            let [priority, mandatory, flags] = self.array()?;
            let due = if flags & DELAYED == 0 { None } else { Some(Time(self.number()?)) };
            let session =
                if flags & SESSION == 0 { session } else { SessionId(u16::from_le_bytes(self.array()?)) };
            let (mandatory, extra_keys, read) = (mandatory != 0, flags & EXTRA_KEYS != 0, self.message()?);
            owned.extend(read.owned.map(|message| (publishes.len(), message)));
            let (message, user_id) = (read.view, None);
            publishes.push(Publish {
                session,
                message,
                time_to_live,
                priority,
                mandatory,
                transacted,
                extra_keys,
                due,
                independent: false,
                source: match flags & (TRANSFER | RELEASED) {
                    0 => Source::Client,
                    // A transfer is mandatory if its sender handles a refusal.
                    TRANSFER if mandatory => Source::KeptTransfer,
                    TRANSFER => Source::Transfer,
                    RELEASED => Source::Due,
                    _ => Source::ReleasedDelay,
                },
                user_id,
                confirm,
            });
        }
        owned.iter().for_each(|(index, message)| publishes[*index].message = Message::view(message));
        Ok(take(&publishes))
    }

    /// Read a delivery of that run, and give it to `take`.
    pub(crate) fn delivery(
        &mut self,
        run: &Run,
        now: Time,
        take: impl FnOnce(&Delivery<'_>),
    ) -> Result<(), Unreadable> {
        let expires = self.optional()?.map_or(Time(0), |left| now.after_milliseconds(left));
        let (sequence, delivery_count) = (Sequence(self.number()?), u16::from_le_bytes(self.array()?));
        let (redelivered, read) = (self.array()? != [0], self.message()?);
        let message = read.view();
        take(&Delivery { expires, sequence, delivery_count, redelivered, message, ..run.delivery() });
        Ok(())
    }

    #[inline]
    pub(crate) fn message(&mut self) -> Result<Read<'a>, Unreadable> {
        let [alike, has_overlay] = self.array()?.map(|flag| flag != 0);
        if !alike {
            let [origin, persistent] = self.array()?;
            self.last.origin = Origin::from_byte(origin).ok_or_else(|| unreadable("unknown protocol"))?;
            self.last.persistent = persistent != 0;
            self.last.publisher = ConnectionId(self.number()?);
            let exchange = self.bytes()?;
            if exchange != self.last.exchange.as_bytes() {
                self.last.exchange = str::from_utf8(exchange).map_err(unreadable)?;
            }
            self.last.routing_key = str::from_utf8(self.bytes()?).map_err(unreadable)?;
        }
        let (head, body) = (self.bytes()?, self.bytes()?);
        let view = MessageView { head, body: Body::Slice(body), ..self.last };
        let frame = self.frame.filter(|frame| body.len() >= SHARED_BODY.max(frame.len() / 8 * 7));
        if !has_overlay && frame.is_none() {
            return Ok(Read { view, owned: None });
        }
        let overlay: Option<Overlay> =
            if has_overlay { Some(decode(self.bytes()?).map_err(unreadable)?) } else { None };
        let segments = frame.map(|frame| [frame.slice_ref(body)]);
        let body = segments.as_ref().map_or(view.body, |segments| Body::Segments(segments));
        Ok(Read { view, owned: Some(MessageView { body, overlay: overlay.as_ref(), ..view }.to_shared()) })
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8], Unreadable> {
        self.rest
            .split_off(..usize::try_from(length).unwrap_or(usize::MAX))
            .ok_or_else(|| unreadable("it is truncated"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Unreadable> {
        self.take(N as u64)?.try_into().map_err(unreadable)
    }

    fn number(&mut self) -> Result<u64, Unreadable> {
        self.array().map(u64::from_le_bytes)
    }

    fn optional(&mut self) -> Result<Option<u64>, Unreadable> {
        Ok(Some(self.number()?).filter(|number| *number != NONE))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = self.number()?;
        self.take(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::message::HeaderValue;

    fn read(frame: &[u8]) -> Result<Vec<Arc<Message>>, Unreadable> {
        let (_, mut messages) = Reader::new(frame).record()?;
        (0..3).map(|_| Ok(messages.message()?.view().to_shared())).collect()
    }

    #[test]
    fn only_a_large_body_that_fills_its_frame_keeps_the_buffer() {
        for (length, count, is_shared) in
            [(SHARED_BODY, 1, true), (SHARED_BODY, 2, false), (SHARED_BODY - 1, 1, false)]
        {
            let (body, mut frame) = (vec![7; length], BytesMut::new());
            let sent = MessageView { body: Body::Slice(&body), ..MessageView::EMPTY };
            write_record(&mut frame, |writer| {
                (0..count).for_each(|_| writer.message(&sent));
                Record::Room(1)
            });
            let frame = frame.freeze();
            let read = Reader::sharing(&frame).record().unwrap().1.message().unwrap().view().to_shared();
            assert!(read == sent.to_shared());
            assert_eq!(frame.is_unique(), !is_shared);
        }
    }

    #[test]
    fn messages_come_back_whole_and_damaged_frames_do_no_harm() {
        let first =
            MessageView { exchange: "x", head: b"head", body: Body::Slice(b"body"), ..MessageView::EMPTY };
        let other = MessageView { routing_key: "k", persistent: true, origin: Origin::Amqp010, ..first };
        let sent = [first.to_shared(), first.with_header("n", HeaderValue::Number(7)), other.to_shared()];
        let mut frame = BytesMut::new();
        write_record(&mut frame, |writer| {
            sent.iter().for_each(|message| writer.message(&Message::view(message)));
            Record::Room(1)
        });
        assert_eq!(read(&frame).unwrap(), sent);
        for at in 0..frame.len() {
            assert!(read(&frame[..at]).is_err());
            let mut damaged = frame.clone();
            damaged[at] ^= 0xff;
            assert!(read(&damaged).is_err() || at >= 12, "a wrong length is noticed");
        }
    }
}
