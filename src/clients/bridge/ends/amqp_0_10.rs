//! The client side of AMQP 0-10 for a bridge, with one session.
//!
//! The protocol has no mandatory flag, and qpidd drops what it cannot route. A batch of transfers to a queue is
//! therefore followed by a passive declaration of that queue, and counts as confirmed only when that has succeeded.

use super::socket::{Decoded, Session, malformed};
use super::unreadable;
use crate::pump::end::{Cause, Depth, Event, Failure, Request, Room};
use crate::route::Arguments;
use bytes::Bytes;
use fairlead_amqp_0_10::codec::frame::{self, FIRST_FRAME};
use fairlead_amqp_0_10::codec::{Composite, Map, SegmentKind};
use fairlead_amqp_0_10::spec::message::{AcceptMode, AcquireMode, CreditUnit, FlowMode};
use fairlead_amqp_0_10::spec::{connection, exchange, execution, message, queue};
use fairlead_amqp_0_10::translate::{kind_name, map_content, received_message, to_value};
use fairlead_client::amqp_0_10::{self as client, CommandNumber, Content, Limits, SessionEnd, SessionState};
use fairlead_kernel::{Body, Message, MessageView};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

const CHANNEL: u16 = 1;
/// The most bytes of a command or a control, and of a header segment.
const MAX_SEGMENT: usize = 1 << 20;

/// A request that awaits the completion of its last command.
struct Pending {
    command: CommandNumber,
    /// What a query was about, for its error.
    subject: String,
    result: Option<Result<Depth, Failure>>,
}

#[derive(Default)]
pub(super) struct Amqp010 {
    session: SessionState,
    frame_max: u16,
    max_message_size: u64,
    /// The queue that all transfers go to, if they do.
    target_queue: Option<String>,
    pending: Option<Pending>,
    /// The command number of each unconfirmed transfer, and the number of publishes before the first of them.
    transfers: VecDeque<CommandNumber>,
    confirmed: u64,
    /// The command number that ends each unconfirmed batch.
    batches: VecDeque<CommandNumber>,
    has_open_batch: bool,
    unsettled: VecDeque<CommandNumber>,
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
        let (mut out, body) = (Vec::new(), max_message_size.try_into().unwrap_or(usize::MAX));
        let limits = Limits { command: MAX_SEGMENT, header: MAX_SEGMENT, body, skips_content: true };
        let session = SessionState::begin(name.as_bytes(), CHANNEL, frame_max, limits, &mut out);
        (Amqp010 { session, frame_max, max_message_size, target_queue, ..Amqp010::default() }, out)
    }

    fn send(&mut self, command: &impl Composite, out: &mut Vec<u8>) {
        self.session.send(command, false, out);
    }

    /// Asks for a completion once all commands so far are complete, and returns the number to wait for.
    fn sync(&mut self, out: &mut Vec<u8>) -> CommandNumber {
        self.session.send(&execution::Sync, true, out)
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

    fn subscribe(&mut self, queue: &str, tag: &str, arguments: &Arguments, out: &mut Vec<u8>) {
        if self.destination.is_some() {
            return;
        }
        let (destination, accept_mode) = (Some(tag), Some(AcceptMode::EXPLICIT));
        let acquire_mode = Some(AcquireMode::PRE_ACQUIRED);
        let content = map_content(arguments);
        self.send(
            &message::Subscribe {
                queue: Some(queue),
                destination,
                accept_mode,
                acquire_mode,
                arguments: (!arguments.is_empty()).then(|| Map::from_content(&content)),
                ..Default::default()
            },
            out,
        );
        self.send(&message::SetFlowMode { destination, flow_mode: Some(FlowMode::CREDIT) }, out);
        self.destination = Some(tag.to_owned());
    }

    /// Confirms the transfers whose command numbers are below `end`.
    fn confirm_below(&mut self, end: CommandNumber, events: &mut Vec<Event>) {
        let count = self.transfers.partition_point(|number| *number < end);
        if count > 0 {
            self.transfers.drain(..count);
            self.confirmed += count as u64;
            events.push(Event::Confirmed { from: 0, to: self.confirmed, accepted: true });
        }
    }

    fn completed(&mut self, events: &mut Vec<Event>) {
        let floor = self.session.first_incomplete();
        while let Some(batch_end) = self.batches.pop_front_if(|end| *end < floor) {
            self.confirm_below(batch_end, events);
        }
        if let Some(pending) = self.pending.take_if(|pending| pending.command < floor) {
            events.push(Event::Reply(pending.result.unwrap_or(Ok(Depth::default()))));
        }
    }

    fn take(&mut self, number: CommandNumber, transfer: Content, room: &mut Room) -> Event {
        self.has_held |= transfer.skipped.is_some();
        match transfer.skipped {
            Some(SegmentKind::Header) => return unreadable::large_head(MAX_SEGMENT),
            Some(_) => return unreadable::large_body(self.max_message_size),
            None => self.unsettled.push_back(number),
        }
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

    fn ended(&mut self, end: SessionEnd, failed: Option<CommandNumber>, events: &mut Vec<Event>) -> Failure {
        let SessionEnd::Exception { code, text, .. } = end else {
            return Failure::other("the broker ended the session");
        };
        let (failure, floor) = (Failure::of_peer(code, &text), self.session.first_incomplete());
        // The target exists, for example as a full queue, so the transfers that are complete were stored.
        if failure.cause != Cause::NotFound {
            self.confirm_below(failed.map_or(floor, |failed| failed.min(floor)), events);
        }
        // Every exception ends the session, so no caller may go on as it does after a refused inspection.
        if self.pending.is_some() { Failure::other(failure.text) } else { failure }
    }

    fn answered(&mut self, answer: &client::Answer) -> Result<(), Failure> {
        let pending = self.pending.as_mut().ok_or_else(|| malformed(()))?;
        let missing = || Failure { cause: Cause::NotFound, text: format!("no {}", pending.subject) };
        pending.result = Some(query_result(answer.code, &answer.fields)?.ok_or_else(missing));
        Ok(())
    }
}

fn connection_failure(error: client::Error) -> Failure {
    match error {
        client::Error::Closed { code, text } => Failure::of_peer(code, &text),
        _ => malformed(error),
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
    let kind = found.arguments.and_then(|it| to_value(it.get("x-queue-type")?).ok());
    let is_stream = kind.is_some_and(|it| matches!(it.as_bytes(), Some(b"stream")));
    Ok(found.queue.filter(|name| !name.is_empty()).map(|_| Depth { messages, consumers, is_stream }))
}

impl Session for Amqp010 {
    fn request(&mut self, request: Request, out: &mut Vec<u8>) {
        let mut subject = String::new();
        match &request {
            Request::InspectQueue(name) | Request::InspectKind(name) => {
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
            Request::Consume { queue, tag, window, arguments, .. } => {
                self.subscribe(queue, tag, arguments, out);
                self.open_window(*window, out);
            }
            Request::Resize(window) => self.close_window(Some(*window), out),
            Request::Cancel => self.close_window(None, out),
        }
        self.pending = Some(Pending { command: self.sync(out), subject, result: None });
    }

    fn publish(&mut self, message: &Arc<Message>, out: &mut Vec<u8>) -> Result<(), String> {
        let number = self.session.transfer_parts(&message.exchange, &message.head, &message.body, out);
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
        let numbers: Vec<_> = self.unsettled.drain(positions).collect();
        self.send(&message::Accept { transfers: Some(client::set_of(&numbers).as_set()) }, out);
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
            // The control may be a flush, whose reply would otherwise omit the deliveries and repeat the other commands.
            if frame.kind == SegmentKind::Control {
                self.session.complete_all(out);
            }
            match self.session.receive(&frame, out).map_err(connection_failure)? {
                Some(client::Event::Transfer(number, arguments, content)) => {
                    message::Transfer::decode(arguments).map_err(malformed)?;
                    events.push(self.take(number, content, room));
                }
                Some(client::Event::Completed) => self.completed(events),
                Some(client::Event::Result(_, answer)) => self.answered(&answer)?,
                Some(client::Event::Ended(end, failed)) => return Err(self.ended(end, failed, events)),
                Some(client::Event::Unhandled(_)) | None => {}
            }
        }
        // In credit mode, a completion neither settles a delivery nor gives credit.
        self.session.complete_all(out);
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
