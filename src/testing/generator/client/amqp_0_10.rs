//! An AMQP 0-10 client. Unless it is a worker, it consumes in a session of its own.

use super::protocol::{Codec, Command, Event, HEARTBEAT_SECONDS, KEEPER, LISTENER, SELECTOR};
use crate::model::{Message, Outcome};
use crate::plan::{Harm, Profile, Publishing, Queue, User};
use crate::report::{Checked, violation};
use fairlead_amqp_0_10::codec::frame::{self, put_control};
use fairlead_amqp_0_10::codec::protocol_header::PROTOCOL_HEADER;
use fairlead_amqp_0_10::codec::{self, Composite, Frame, Map, Reader, SequenceSetBuffer};
use fairlead_amqp_0_10::spec::message::{
    self, AcceptMode, AcquireMode, CreditUnit, DeliveryMode, DeliveryProperties,
};
use fairlead_amqp_0_10::spec::{Control, connection, dtx, exchange, execution, queue, tx};
use fairlead_client::amqp_0_10::{self as client, CommandNumber, Limits, SessionState, UNLIMITED};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The positions of the sessions. Each is on the channel after its position.
const PUBLISHING: usize = 0;
const CONSUMING: usize = 1;
const FRAME_MAX: u16 = u16::MAX;
/// The type code of a signed integer of 64 bits.
const INT64: u8 = 0x31;

pub struct Amqp010 {
    profile: Profile,
    /// Makes the names of the sessions unique.
    connection: usize,
    sessions: [SessionState; 2],
    consuming: usize,
    /// The numbers of messages by those of their transfers.
    unconfirmed: BTreeMap<CommandNumber, usize>,
    /// The session and the command whose completion is awaited.
    request: Option<(usize, CommandNumber)>,
    /// The number of distributed transactions that it has begun, and whether the last one is open.
    branches: (u32, bool),
}

fn malformed<T>(what: impl Debug) -> Checked<T> {
    violation("content: an AMQP 0-10 client cannot decode what it receives", format_args!("{what:?}"))
}

fn encode_header(message: &Message, key: &str) -> Vec<u8> {
    let texts = message.headers();
    let headers = codec::map_of(texts.len() + usize::from(message.delay > 0), |out| {
        texts.iter().for_each(|(name, value)| codec::put_text_entry(out, name, value));
        if message.delay > 0 {
            codec::writer::put_str8(out, message.delay_header());
            codec::writer::put_uint8(out, INT64);
            codec::writer::put_uint64(out, message.delay);
        }
    });
    let (mut header, delivery_mode) = (Vec::new(), message.is_persistent.then_some(DeliveryMode::PERSISTENT));
    DeliveryProperties {
        routing_key: Some(key),
        delivery_mode,
        priority: (message.priority > 0).then_some(message::DeliveryPriority(message.priority)),
        ttl: message.time_to_live,
        ..Default::default()
    }
    .put(&mut header);
    let application_headers = Some(Map::from_content(&headers));
    let user_id = message.user_id.as_deref().map(str::as_bytes);
    message::MessageProperties { application_headers, user_id, ..Default::default() }.put(&mut header);
    header
}

fn is_flagged(header: &[u8]) -> Checked<bool> {
    let (mut reader, mut is_flagged) = (Reader::new(header), false);
    while !reader.is_empty() {
        let found = reader.struct32().or_else(malformed)?;
        if found.code == <DeliveryProperties<'_> as Composite>::CODE {
            is_flagged = DeliveryProperties::decode(found.fields).or_else(malformed)?.redelivered;
        } else {
            message::MessageProperties::decode(found.fields).or_else(malformed)?;
        }
    }
    Ok(is_flagged)
}

fn selector(is_selective: bool) -> Vec<u8> {
    codec::map_of(usize::from(is_selective), |out| {
        is_selective.then(|| codec::put_text_entry(out, "x-filter-jms-selector", SELECTOR));
    })
}

fn xid(id: &str) -> Option<dtx::Xid<'_>> {
    Some(dtx::Xid { format: Some(1), global_id: Some(id.as_bytes()), branch_id: Some(b"1") })
}

fn closed(text: String) -> Event {
    Event::Closed { code: None, text }
}

impl Amqp010 {
    pub fn new(profile: Profile, connection: usize) -> Amqp010 {
        Amqp010 {
            profile,
            connection,
            sessions: Default::default(),
            consuming: CONSUMING,
            unconfirmed: BTreeMap::new(),
            request: None,
            branches: (0, false),
        }
    }

    fn ask(&mut self, session: usize, command: &impl Composite, output: &mut Vec<u8>) {
        self.request = Some((session, self.sessions[session].send(command, true, output)));
    }

    fn global_id(&self) -> String {
        format!("{}-{}", self.connection, self.branches.0)
    }

    /// Begins a distributed transaction, if it uses those and has none.
    fn begin_branch(&mut self, output: &mut Vec<u8>) {
        if self.profile.has_branches() && !self.branches.1 {
            self.branches = (self.branches.0 + 1, true);
            let id = self.global_id();
            self.sessions[PUBLISHING].send(
                &dtx::Start { xid: xid(&id), ..Default::default() },
                false,
                output,
            );
        }
    }

    /// Ends its distributed transaction with a prepare, a commit or a rollback. Every second commit has one phase.
    fn end_branch(&mut self, command: &Command<'_>, output: &mut Vec<u8>) {
        self.begin_branch(output);
        self.branches.1 = false;
        let (id, one_phase) = (self.global_id(), self.branches.0.is_multiple_of(2));
        let xid = xid(&id);
        self.sessions[PUBLISHING].send(&dtx::End { xid, ..Default::default() }, false, output);
        match command {
            Command::Prepare => self.ask(PUBLISHING, &dtx::Prepare { xid }, output),
            Command::Rollback => self.ask(PUBLISHING, &dtx::Rollback { xid }, output),
            _ => {
                if !one_phase {
                    self.sessions[PUBLISHING].send(&dtx::Prepare { xid }, false, output);
                }
                self.ask(PUBLISHING, &dtx::Commit { xid, one_phase }, output);
            }
        }
    }

    fn tamper(&mut self, Queue { name, pattern, .. }: &Queue, harm: Harm, output: &mut Vec<u8>) {
        let (queue, exchange, binding_key) = (Some(&**name), Some("amq.topic"), pattern.as_deref());
        match harm {
            Harm::Delete => self.ask(CONSUMING, &queue::Delete { queue, ..Default::default() }, output),
            Harm::Empty => self.ask(CONSUMING, &queue::Purge { queue }, output),
            Harm::Unbind => self.ask(CONSUMING, &exchange::Unbind { queue, exchange, binding_key }, output),
        }
    }

    /// Declares, binds and consumes from an exclusive queue. JMS repeats the selector of a topic in its binding.
    fn listen(&mut self, (prefix, number): (&str, usize), is_selective: bool, output: &mut Vec<u8>) {
        let (name, session) =
            (format!("{prefix}{}.{number}", self.connection), &mut self.sessions[CONSUMING]);
        let (queue, selector) = (Some(&*name), selector(is_selective && prefix != KEEPER));
        session.send(
            &queue::Declare { queue, exclusive: true, auto_delete: true, ..Default::default() },
            false,
            output,
        );
        let arguments = Some(Map::from_content(&selector));
        session.send(
            &exchange::Bind { queue, exchange: Some("amq.topic"), binding_key: Some("#"), arguments },
            false,
            output,
        );
        self.subscribe(number, (&name, true), (0, false, is_selective), output);
    }

    fn on_connection_frame(&mut self, frame: &Frame<'_>, output: &mut Vec<u8>) -> Checked<Option<Event>> {
        let Some((code, fields)) = frame.payload.split_first_chunk() else { return malformed(frame) };
        match Control::decode(u16::from_be_bytes(*code), fields).or_else(malformed)? {
            Control::ConnectionStart(_) => {
                let response = format!("\0{}\0{}", self.profile.user.name(), User::PASSWORD);
                let (mechanism, response) = (Some("PLAIN"), Some(response.as_bytes()));
                put_control(
                    output,
                    0,
                    FRAME_MAX,
                    &connection::StartOk { mechanism, response, ..Default::default() },
                );
            }
            Control::ConnectionTune(_) => {
                let heartbeat = self.profile.has_heartbeats.then_some(HEARTBEAT_SECONDS);
                let tune =
                    connection::TuneOk { channel_max: Some(10), max_frame_size: Some(FRAME_MAX), heartbeat };
                put_control(output, 0, FRAME_MAX, &tune);
                put_control(output, 0, FRAME_MAX, &connection::Open::default());
            }
            Control::ConnectionOpenOk(_) => {
                self.sessions = [1, 2].map(|channel| {
                    let name = format!("{}-{channel}", self.connection);
                    SessionState::begin(name.as_bytes(), channel, FRAME_MAX, Limits::default(), output)
                });
                if self.profile.has_branches() {
                    self.sessions[PUBLISHING].send(&dtx::Select, false, output);
                } else if self.profile.publishing == Publishing::Transactions {
                    self.sessions[PUBLISHING].send(&tx::Select, false, output);
                }
                return Ok(Some(Event::Opened));
            }
            Control::ConnectionHeartbeat(_) => {}
            Control::ConnectionCloseOk(_) => return Ok(Some(Event::Done(0))),
            Control::ConnectionClose(close) => return Ok(Some(closed(format!("{close:?}")))),
            other => return malformed(other),
        }
        Ok(None)
    }

    fn on_session_frame(
        &mut self,
        frame: &Frame<'_>,
        output: &mut Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Checked {
        let Some(session) = self.sessions.get_mut(usize::from(frame.channel) - 1) else {
            return malformed(frame);
        };
        match session.receive(frame, output).or_else(malformed)? {
            None => {}
            Some(client::Event::Transfer(number, arguments, content)) => {
                let destination = message::Transfer::decode(arguments).or_else(malformed)?.destination;
                let consumer = destination.unwrap_or_default().parse().or_else(malformed)?;
                let (tag, is_flagged) = (number.0.to_string(), is_flagged(&content.header)?);
                events.push(Event::Delivered {
                    consumer,
                    tag,
                    is_flagged,
                    details: Default::default(),
                    body: content.body,
                });
            }
            Some(client::Event::Completed) => {
                let complete =
                    self.unconfirmed.extract_if(..self.sessions[PUBLISHING].first_incomplete(), |_, _| true);
                let numbers: Vec<usize> = complete.map(|(_, number)| number).collect();
                events
                    .extend((!numbers.is_empty()).then_some(Event::Confirmed { numbers, is_accepted: true }));
                let answered = self
                    .request
                    .take_if(|(session, number)| *number < self.sessions[*session].first_incomplete());
                events.extend(answered.map(|_| Event::Done(0)));
            }
            Some(client::Event::Result(_, answer))
                if dtx::XaResult::decode(&answer.fields).or_else(malformed)?.status
                    == Some(dtx::XaStatus::XA_OK) => {}
            // This includes the reject of an unroutable message.
            Some(other) => {
                self.request = None;
                events.push(closed(format!("{other:?}")));
            }
        }
        Ok(())
    }

    fn subscribe(
        &mut self,
        consumer: usize,
        (queue, exclusive): (&str, bool),
        (prefetch, acknowledges, is_selective): (u16, bool, bool),
        output: &mut Vec<u8>,
    ) {
        let (name, acquire_mode) = (consumer.to_string(), Some(AcquireMode::PRE_ACQUIRED));
        let (queue, destination) = (Some(queue), Some(&*name));
        let accept_mode = Some(if acknowledges { AcceptMode::EXPLICIT } else { AcceptMode::NONE });
        let selector = selector(is_selective);
        let arguments = Some(Map::from_content(&selector));
        let subscribe = message::Subscribe {
            queue,
            destination,
            accept_mode,
            acquire_mode,
            exclusive,
            arguments,
            ..Default::default()
        };
        self.ask(self.consuming, &subscribe, output);
        let messages = if prefetch == 0 || !acknowledges { UNLIMITED } else { prefetch.into() };
        for (unit, value) in [(CreditUnit::BYTE, UNLIMITED), (CreditUnit::MESSAGE, messages)] {
            let flow = message::Flow { destination, unit: Some(unit), value: Some(value) };
            self.sessions[self.consuming].send(&flow, false, output);
        }
    }
}

impl Codec for Amqp010 {
    fn open(&mut self, output: &mut Vec<u8>) {
        output.extend(PROTOCOL_HEADER);
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => put_control(output, 0, FRAME_MAX, &connection::Heartbeat),
            Command::Publish { number, message, route: (exchange, key), body } => {
                self.begin_branch(output);
                let (header, confirms) =
                    (encode_header(message, key), self.profile.publishing == Publishing::Confirms);
                let transfer =
                    self.sessions[PUBLISHING].transfer(exchange, &header, Some(body), confirms, output);
                self.unconfirmed.extend(confirms.then_some((transfer, number)));
            }
            Command::Settle { tag, outcome } => {
                if self.consuming == PUBLISHING {
                    self.begin_branch(output);
                }
                let (mut set, id) = (SequenceSetBuffer::default(), tag.parse().unwrap_or_default());
                set.push(id, id);
                let (session, transfers) = (&mut self.sessions[self.consuming], Some(set.as_set()));
                match outcome {
                    Outcome::Requeued => {
                        session.send(&message::Release { transfers, set_redelivered: true }, false, output)
                    }
                    Outcome::Rejected => {
                        let code = Some(message::RejectCode::UNSPECIFIED);
                        session.send(&message::Reject { transfers, code, text: None }, false, output)
                    }
                    _ => session.send(&message::Accept { transfers }, false, output),
                };
                session.complete_all(output);
            }
            Command::Consume { consumer, queue, prefetch, acknowledges, is_worker, is_selective } => {
                self.consuming = if is_worker { PUBLISHING } else { CONSUMING };
                self.subscribe(
                    consumer,
                    (&queue.name, false),
                    (prefetch, acknowledges, is_selective),
                    output,
                );
            }
            Command::Tamper(queue, harm) => self.tamper(queue, harm, output),
            Command::Listen { subscriptions, is_selective } => {
                (0..subscriptions as usize).for_each(|it| self.listen((LISTENER, it), is_selective, output));
                if is_selective && subscriptions == 1 {
                    self.listen((KEEPER, 1), true, output);
                }
            }
            Command::Commit | Command::Prepare | Command::Rollback if self.profile.has_branches() => {
                self.end_branch(&command, output)
            }
            Command::Cancel(consumer) => self.ask(
                self.consuming,
                &message::Cancel { destination: Some(&consumer.to_string()) },
                output,
            ),
            Command::Commit => self.ask(PUBLISHING, &tx::Commit, output),
            Command::Rollback => self.ask(PUBLISHING, &tx::Rollback, output),
            Command::RoundTrip => self.ask(PUBLISHING, &execution::Sync, output),
            Command::Close => {
                let close =
                    connection::Close { reply_code: Some(connection::CloseCode::NORMAL), reply_text: None };
                put_control(output, 0, FRAME_MAX, &close);
            }
            _ => return false,
        }
        true
    }

    fn receive(&mut self, input: &[u8], output: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize> {
        if input.starts_with(&PROTOCOL_HEADER) {
            return Ok(PROTOCOL_HEADER.len());
        }
        let Some((frame, length)) = frame::decode(input, FRAME_MAX).or_else(malformed)? else { return Ok(0) };
        if frame.channel == 0 {
            events.extend(self.on_connection_frame(&frame, output)?);
        } else {
            self.on_session_frame(&frame, output, events)?;
        }
        Ok(length)
    }
}
