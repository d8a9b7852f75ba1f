//! The client side of AMQP 0-10 for a bridge, with one session.
//!
//! The protocol has no mandatory flag, and qpidd drops what it cannot route. A batch of transfers to a queue is
//! therefore followed by a passive declaration of that queue, and counts as confirmed only when that has succeeded.

use super::socket::{Decoded, Session, malformed};
use super::unreadable;
use crate::pump::end::{Cause, Depth, Event, Failure, Request, Room};
use bytes::Bytes;
use fairlead_amqp_0_10::codec::frame::{self, FIRST_FRAME, FIRST_SEGMENT, LAST_FRAME, LAST_SEGMENT, Segment};
use fairlead_amqp_0_10::codec::{Composite, Frame, Map, Reader, SegmentKind, SequenceSetBuffer, extend};
use fairlead_amqp_0_10::spec::message::{AcceptMode, AcquireMode, CreditUnit, FlowMode};
use fairlead_amqp_0_10::spec::{Command, Control, connection, exchange, execution, message, queue, session};
use fairlead_amqp_0_10::translate::{kind_name, map_content, received_message};
use fairlead_kernel::{Body, Message, MessageView};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

const CHANNEL: u16 = 1;
/// The most bytes of a command or a control, and of a header segment.
const MAX_SEGMENT: usize = 1 << 20;

/// The segments of a command or a control.
#[derive(Default)]
struct Assembly {
    command: Vec<u8>,
    header: Vec<u8>,
    body: Vec<u8>,
    /// The event for a message whose remaining frames are skipped.
    held: Option<Event>,
}

/// The numbers of our commands, and which of them the broker has completed.
#[derive(Default)]
struct Sent {
    /// All commands below this number are complete.
    floor: u64,
    completed: VecDeque<bool>,
}

/// A request that awaits the completion of its last command.
struct Pending {
    command: u64,
    /// What a query was about, for its error.
    subject: String,
    result: Option<Result<Depth, Failure>>,
}

pub(super) struct Amqp010 {
    frame_max: u16,
    max_message_size: u64,
    /// The queue that all transfers go to, if they do.
    target_queue: Option<String>,
    sent: Sent,
    pending: Option<Pending>,
    /// The command number of each unconfirmed transfer, and the number of publishes before the first of them.
    transfers: VecDeque<u64>,
    confirmed: u64,
    /// The command number that ends each unconfirmed batch.
    batches: VecDeque<u64>,
    has_open_batch: bool,
    controls: Assembly,
    commands: Assembly,
    /// The number of the broker's next command, and of the first one that was not reported as complete.
    next_received: u64,
    reported: u64,
    unsettled: VecDeque<u64>,
    /// The name of the subscription, and whether it gets credit.
    destination: Option<String>,
    is_flowing: bool,
    /// The window that is granted once the subscription has stopped.
    next_window: Option<u32>,
    /// How many of the oldest unsettled deliveries belong to an earlier window, and so return no credit.
    uncredited: usize,
    has_held: bool,
}

impl Amqp010 {
    /// Returns the session with its first frames. `name` must be unique.
    pub(super) fn begin(
        name: &str,
        frame_max: u16,
        max_message_size: u64,
        target_queue: Option<String>,
    ) -> (Amqp010, Vec<u8>) {
        let mut out = Vec::new();
        frame::put_control(
            &mut out,
            CHANNEL,
            frame_max,
            &session::Attach { name: Some(name.as_bytes()), force: false },
        );
        frame::put_control(
            &mut out,
            CHANNEL,
            frame_max,
            &session::CommandPoint { command_id: Some(0), command_offset: Some(0) },
        );
        let session = Amqp010 {
            frame_max,
            max_message_size,
            target_queue,
            sent: Sent::default(),
            pending: None,
            transfers: VecDeque::new(),
            confirmed: 0,
            batches: VecDeque::new(),
            has_open_batch: false,
            controls: Assembly::default(),
            commands: Assembly::default(),
            next_received: 0,
            reported: 0,
            unsettled: VecDeque::new(),
            destination: None,
            is_flowing: false,
            next_window: None,
            uncredited: 0,
            has_held: false,
        };
        (session, out)
    }

    /// Sends the command segment, and returns the command's number.
    fn put(&mut self, command: &impl Composite, (flags, sync): (u8, bool), out: &mut Vec<u8>) -> u64 {
        let segment = Segment { kind: SegmentKind::Command, channel: CHANNEL, flags };
        frame::put_built_segment(out, segment, self.frame_max, |out| {
            frame::put_command_payload(out, sync, command)
        });
        self.sent.completed.push_back(false);
        self.sent.floor + self.sent.completed.len() as u64 - 1
    }

    fn send(&mut self, command: &impl Composite, out: &mut Vec<u8>) {
        self.put(command, (FIRST_SEGMENT | LAST_SEGMENT, false), out);
    }

    /// Asks for a completion once all commands so far are complete, and returns the number to wait for.
    fn sync(&mut self, out: &mut Vec<u8>) -> u64 {
        self.put(&execution::Sync, (FIRST_SEGMENT | LAST_SEGMENT, true), out)
    }

    fn grant(&mut self, unit: CreditUnit, value: u32, out: &mut Vec<u8>) {
        let destination = self.destination.clone();
        self.send(
            &message::Flow { destination: destination.as_deref(), unit: Some(unit), value: Some(value) },
            out,
        );
    }

    fn open_window(&mut self, window: u32, out: &mut Vec<u8>) {
        self.grant(CreditUnit::BYTE, u32::MAX, out);
        self.grant(CreditUnit::MESSAGE, window, out);
        (self.is_flowing, self.uncredited) = (true, self.unsettled.len());
    }

    fn close_window(&mut self, next_window: Option<u32>, out: &mut Vec<u8>) {
        let destination = self.destination.clone();
        self.send(&message::Stop { destination: destination.as_deref() }, out);
        (self.is_flowing, self.next_window) = (false, next_window);
    }

    fn end_subscription(&mut self, out: &mut Vec<u8>) {
        if let Some(destination) = self.destination.take() {
            self.send(&message::Cancel { destination: Some(&destination) }, out);
        }
    }

    fn subscribe(&mut self, queue: &str, tag: &str, out: &mut Vec<u8>) {
        if self.destination.is_some() {
            return;
        }
        let (destination, accept_mode) = (Some(tag), Some(AcceptMode::EXPLICIT));
        let acquire_mode = Some(AcquireMode::PRE_ACQUIRED);
        self.send(
            &message::Subscribe {
                queue: Some(queue),
                destination,
                accept_mode,
                acquire_mode,
                ..Default::default()
            },
            out,
        );
        self.send(&message::SetFlowMode { destination, flow_mode: Some(FlowMode::CREDIT) }, out);
        self.destination = Some(tag.to_owned());
    }

    /// Reports the broker's commands as complete. In credit mode, that neither settles them nor gives credit.
    fn report_completed(&mut self, out: &mut Vec<u8>) {
        let mut set = SequenceSetBuffer::default();
        if self.reported < self.next_received {
            set.push(self.reported as u32, (self.next_received - 1) as u32);
        }
        self.reported = self.next_received;
        frame::put_control(
            out,
            CHANNEL,
            self.frame_max,
            &session::Completed { commands: Some(set.as_set()), timely_reply: false },
        );
    }

    /// Confirms the transfers whose command numbers are below `end`.
    fn confirm_below(&mut self, end: u64, events: &mut Vec<Event>) {
        let count = self.transfers.partition_point(|number| *number < end);
        if count > 0 {
            self.transfers.drain(..count);
            self.confirmed += count as u64;
            events.push(Event::Confirmed { from: 0, to: self.confirmed, accepted: true });
        }
    }

    fn completed(&mut self, completed: &session::Completed<'_>, events: &mut Vec<Event>) {
        let Sent { floor, completed: flags } = &mut self.sent;
        let end = *floor + flags.len() as u64;
        for (first, last) in completed.commands.unwrap_or_default().ranges() {
            let first = extend(end, first).unwrap_or(0).max(*floor);
            let last = extend(end, last).map_or(0, |last| last + 1).min(end);
            (first..last).for_each(|number| flags[(number - *floor) as usize] = true);
        }
        while flags.pop_front_if(|is_complete| *is_complete).is_some() {
            *floor += 1;
        }
        let floor = *floor;
        while let Some(batch_end) = self.batches.pop_front_if(|end| *end < floor) {
            self.confirm_below(batch_end, events);
        }
        if let Some(pending) = self.pending.take_if(|pending| pending.command < floor) {
            events.push(Event::Reply(pending.result.unwrap_or(Ok(Depth::default()))));
        }
    }

    fn control(&mut self, payload: &[u8], events: &mut Vec<Event>, out: &mut Vec<u8>) -> Result<(), Failure> {
        let mut reader = Reader::new(payload);
        match Control::decode(reader.uint16().map_err(malformed)?, reader.rest()).map_err(malformed)? {
            Control::SessionCompleted(it) => {
                self.completed(&it, events);
                if it.timely_reply {
                    frame::put_control(
                        out,
                        CHANNEL,
                        self.frame_max,
                        &session::KnownCompleted { commands: it.commands },
                    );
                }
            }
            Control::SessionCommandPoint(it) => {
                self.next_received = it.command_id.unwrap_or_default().into();
                self.reported = self.next_received;
            }
            Control::SessionFlush(it) if it.completed => self.report_completed(out),
            Control::ConnectionClose(it) => {
                return Err(Failure::of_peer(
                    it.reply_code.unwrap_or_default().0,
                    it.reply_text.unwrap_or_default(),
                ));
            }
            Control::ConnectionCloseOk(_) | Control::SessionDetach(_) | Control::SessionDetached(_) => {
                return Err(Failure::other("the broker ended the session"));
            }
            // The other controls serve sessions that are resumed, which this one never is.
            _ => {}
        }
        Ok(())
    }

    fn take(&mut self, transfer: Assembly, room: &mut Room) -> Event {
        if let Some(held) = transfer.held {
            self.has_held = true;
            return held;
        }
        self.unsettled.push_back(self.next_received - 1);
        let (head, body) = (Bytes::from(transfer.header), [Bytes::from(transfer.body)]);
        let Ok(message) = received_message(head.clone(), body.to_vec()) else {
            let (head, body) = (&unreadable::wrapped(&head), Body::Segments(&body));
            let wrapped = MessageView { head, body, ..MessageView::EMPTY }.to_shared();
            room.take(&wrapped);
            return Event::Malformed(wrapped, unreadable::PROPERTIES);
        };
        room.take(&message);
        Event::Delivery(Arc::new(message))
    }

    fn command(&mut self, whole: Assembly, room: &mut Room, events: &mut Vec<Event>) -> Result<(), Failure> {
        let (code, _, arguments) = frame::split_command(&whole.command).map_err(malformed)?;
        self.next_received += 1;
        match Command::decode(code, arguments).map_err(malformed)? {
            Command::MessageTransfer(_) => events.push(self.take(whole, room)),
            Command::ExecutionResult(it) => {
                let (value, pending) =
                    (it.value.unwrap_or_default(), self.pending.as_mut().ok_or_else(|| malformed(()))?);
                let found = query_result(value.code, value.fields)?;
                let missing = || Failure { cause: Cause::NotFound, text: format!("no {}", pending.subject) };
                pending.result = Some(found.ok_or_else(missing));
            }
            Command::ExecutionException(it) => {
                let failure =
                    Failure::of_peer(it.error_code.unwrap_or_default().0, it.description.unwrap_or_default());
                // The target exists, for example as a full queue, so the transfers that are complete were stored.
                if failure.cause != Cause::NotFound {
                    let failed = it.command_id.and_then(|number| extend(self.sent.floor, number));
                    self.confirm_below(self.sent.floor.min(failed.unwrap_or(u64::MAX)), events);
                }
                // Every exception ends the session, so no caller may go on as it does after a refused inspection.
                return Err(if self.pending.is_some() { Failure::other(failure.text) } else { failure });
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds a frame to its assembly, and returns that if it is complete.
    fn assemble(&mut self, frame: &Frame<'_>) -> Result<Option<Assembly>, Failure> {
        let assembly =
            if frame.kind == SegmentKind::Control { &mut self.controls } else { &mut self.commands };
        let segment = match frame.kind {
            SegmentKind::Control | SegmentKind::Command => &mut assembly.command,
            SegmentKind::Header => &mut assembly.header,
            SegmentKind::Body => &mut assembly.body,
        };
        let (length, limit) = (segment.len() + frame.payload.len(), self.max_message_size);
        match frame.kind {
            _ if assembly.held.is_some() => {}
            SegmentKind::Body if length as u64 > limit => assembly.held = Some(unreadable::large_body(limit)),
            SegmentKind::Header if length > MAX_SEGMENT => {
                assembly.held = Some(unreadable::large_head(MAX_SEGMENT))
            }
            SegmentKind::Control | SegmentKind::Command if length > MAX_SEGMENT => return Err(malformed(())),
            _ => segment.extend_from_slice(frame.payload),
        }
        Ok(frame.has(LAST_SEGMENT | LAST_FRAME).then(|| std::mem::take(assembly)))
    }
}

/// `None` if the queue or exchange does not exist.
fn query_result(code: u16, fields: &[u8]) -> Result<Option<Depth>, Failure> {
    if code == exchange::ExchangeQueryResult::CODE {
        let found = exchange::ExchangeQueryResult::decode(fields).map_err(malformed)?;
        return Ok((!found.not_found).then(Depth::default));
    }
    let found = queue::QueueQueryResult::decode(fields).map_err(malformed)?;
    let [messages, consumers] =
        [found.message_count, found.subscriber_count].map(|it| it.unwrap_or(0).into());
    Ok(found.queue.filter(|name| !name.is_empty()).map(|_| Depth { messages, consumers }))
}

impl Session for Amqp010 {
    fn request(&mut self, request: Request, out: &mut Vec<u8>) {
        let mut subject = String::new();
        match &request {
            Request::InspectQueue(name) => {
                subject = format!("queue '{name}'");
                self.send(&queue::Query { queue: Some(name) }, out);
            }
            Request::InspectExchange(name) => {
                subject = format!("exchange '{name}'");
                self.send(&exchange::Query { name: Some(name) }, out);
            }
            Request::DeclareQueue(name, arguments) => {
                let auto_delete = arguments.iter().any(|(name, _)| name == "qpid.auto_delete_timeout");
                let content = map_content(arguments);
                let arguments = Some(Map::from_content(&content));
                self.send(
                    &queue::Declare {
                        queue: Some(name),
                        durable: true,
                        auto_delete,
                        arguments,
                        ..Default::default()
                    },
                    out,
                );
            }
            Request::DeleteQueue(name) => {
                self.send(&queue::Delete { queue: Some(name), ..Default::default() }, out)
            }
            Request::DeclareExchange(name, kind) => {
                let (exchange, type_) = (Some(&**name), Some(kind_name(*kind)));
                self.send(&exchange::Declare { exchange, type_, durable: true, ..Default::default() }, out);
            }
            Request::Bind(queue, binding) | Request::Unbind(queue, binding) => {
                let (queue, exchange, binding_key) =
                    (Some(&**queue), Some(&*binding.exchange), Some(&*binding.key));
                if matches!(request, Request::Bind(..)) {
                    let content = map_content(&binding.arguments);
                    self.send(
                        &exchange::Bind {
                            queue,
                            exchange,
                            binding_key,
                            arguments: Some(Map::from_content(&content)),
                        },
                        out,
                    );
                } else {
                    self.send(&exchange::Unbind { queue, exchange, binding_key }, out);
                }
            }
            Request::Consume { queue, tag, window, .. } => {
                self.subscribe(queue, tag, out);
                self.open_window(*window, out);
            }
            Request::Resize(window) => self.close_window(Some(*window), out),
            Request::Cancel => self.close_window(None, out),
        }
        self.pending = Some(Pending { command: self.sync(out), subject, result: None });
    }

    fn publish(&mut self, message: &Arc<Message>, out: &mut Vec<u8>) -> Result<(), String> {
        let (accept_mode, acquire_mode) = (Some(AcceptMode::NONE), Some(AcquireMode::PRE_ACQUIRED));
        let transfer = message::Transfer { destination: Some(&message.exchange), accept_mode, acquire_mode };
        let number = self.put(&transfer, (FIRST_SEGMENT, false), out);
        let segment = |kind, flags| Segment { kind, channel: CHANNEL, flags };
        frame::put_segment(out, segment(SegmentKind::Header, 0), self.frame_max, &message.head);
        let body = match &message.body[..] {
            [only] => only.clone(),
            parts => Bytes::from(parts.concat()),
        };
        frame::put_segment(out, segment(SegmentKind::Body, LAST_SEGMENT), self.frame_max, &body);
        self.transfers.push_back(number);
        self.has_open_batch = true;
        Ok(())
    }

    fn end_batch(&mut self, out: &mut Vec<u8>) {
        if !std::mem::take(&mut self.has_open_batch) {
            return;
        }
        if let Some(name) = self.target_queue.clone() {
            self.send(&queue::Declare { queue: Some(&name), passive: true, ..Default::default() }, out);
        }
        let end = self.sync(out);
        self.batches.push_back(end);
    }

    fn accept(&mut self, positions: Range<usize>, out: &mut Vec<u8>) {
        let (numbers, mut set): (Vec<_>, _) =
            (self.unsettled.drain(positions).collect(), SequenceSetBuffer::default());
        for range in numbers.chunk_by(|one, next| one + 1 == *next) {
            set.push(range[0] as u32, range[range.len() - 1] as u32);
        }
        self.send(&message::Accept { transfers: Some(set.as_set()) }, out);
        let count = numbers.len();
        let credit = count.saturating_sub(self.uncredited);
        self.uncredited -= count - credit;
        if self.is_flowing && credit > 0 {
            self.grant(CreditUnit::MESSAGE, credit as u32, out);
        }
    }

    fn heartbeat(&mut self, out: &mut Vec<u8>) {
        frame::put_control(out, 0, self.frame_max, &connection::Heartbeat);
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        let close =
            connection::Close { reply_code: Some(connection::CloseCode::NORMAL), ..Default::default() };
        frame::put_control(out, 0, self.frame_max, &close);
    }

    fn decode(
        &mut self,
        input: &[u8],
        room: &mut Room,
        events: &mut Vec<Event>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Failure> {
        let mut decoded = Decoded { consumed: 0, is_stalled: false };
        while let Some((frame, length)) =
            frame::decode(&input[decoded.consumed..], self.frame_max).map_err(malformed)?
        {
            let begins_command = frame.kind == SegmentKind::Command && frame.has(FIRST_FRAME);
            decoded.is_stalled = begins_command
                && room.is_full()
                && frame.payload.starts_with(&message::Transfer::CODE.to_be_bytes());
            if decoded.is_stalled {
                break;
            }
            decoded.consumed += length;
            match self.assemble(&frame)? {
                Some(whole) if frame.kind == SegmentKind::Control => {
                    self.control(&whole.command, events, out)?
                }
                Some(whole) => self.command(whole, room, events)?,
                None => {}
            }
        }
        if self.reported < self.next_received {
            self.report_completed(out);
        }
        if let Some(window) = self.next_window.take_if(|_| self.pending.is_none()) {
            self.open_window(window, out);
        }
        // The subscription ends only after its deliveries are settled, because a broker may release them with it.
        if !self.is_flowing && self.pending.is_none() && self.unsettled.is_empty() && !self.has_held {
            self.end_subscription(out);
        }
        Ok(decoded)
    }
}
