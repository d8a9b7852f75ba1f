//! An AMQP 0-9-1 client. Unless it is a worker, it consumes on a channel of its own.

use super::protocol::{Codec, Command, Details, Event, HEARTBEAT_SECONDS, Properties, SELECTOR};
use crate::model::{KEY_HEADER, Message, Outcome, PADDING_HEADER};
use crate::plan::{Harm, Profile, Publishing, Queue, Start, User};
use crate::report::{Checked, violation};
use fairlead_amqp_0_9_1::codec::protocol_header::PROTOCOL_HEADER;
use fairlead_amqp_0_9_1::codec::{Payload, TableWriter, frame};
use fairlead_amqp_0_9_1::spec::{
    BasicProperties, Method, basic, channel, confirm, connection, exchange, queue, tx,
};
use frame::encode_method;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Debug;

const PUBLISHING: u16 = 1;
const CONSUMING: u16 = 2;
const FRAME_MAX: u32 = 131_072;
const FRAME_OVERHEAD: usize = 8;
const BASIC_CLASS: u16 = 60;
const OFFSET: &str = "x-stream-offset";

pub struct Amqp091 {
    profile: Profile,
    consuming: u16,
    /// The consumer for which it has last sent basic.get.
    polling: usize,
    last_confirm: u64,
    /// The numbers of messages by their delivery tags.
    unconfirmed: BTreeMap<u64, usize>,
    /// The channels that are still being opened, and the event that follows the last one.
    opening: (u16, Option<Event>),
    /// The event whose body is arriving, with the size of that body once it is known.
    content: Option<(Event, Option<u64>)>,
}

fn malformed<T>(what: impl Debug) -> Checked<T> {
    violation("content: an AMQP 0-9-1 client cannot decode what it receives", format_args!("{what:?}"))
}

fn declare(queue: &Queue, output: &mut Vec<u8>) {
    let mut arguments = TableWriter::new();
    for (name, value) in &queue.arguments {
        match value {
            Value::Bool(flag) => arguments.put_bool(name, *flag),
            Value::String(text) => arguments.put_str(name, text),
            number => arguments.put_i64(name, number.as_i64().unwrap_or_default()),
        };
    }
    let (auto_delete, queue, arguments) = (queue.is_auto_delete, &*queue.name, arguments.as_table());
    encode_method(
        output,
        PUBLISHING,
        &queue::Declare { queue, durable: true, auto_delete, arguments, ..Default::default() },
    );
}

/// Writes what a worker copies when it publishes a message that has once expired in this queue.
fn put_death(queue: &str, entry: &mut TableWriter) {
    entry.put_str("queue", queue).put_str("reason", "expired").put_i64("count", 1).put_timestamp("time", 1);
    entry.put_str("exchange", "amq.direct").put_array("routing-keys", |keys| _ = keys.push_str("earlier"));
}

fn tamper(Queue { name: queue, pattern, .. }: &Queue, harm: Harm, output: &mut Vec<u8>) {
    let (exchange, routing_key) = ("amq.topic", pattern.as_deref().unwrap_or_default());
    match harm {
        Harm::Delete => encode_method(output, CONSUMING, &queue::Delete { queue, ..Default::default() }),
        Harm::Empty => encode_method(output, CONSUMING, &basic::Get { queue, no_ack: true }),
        Harm::Unbind => encode_method(
            output,
            CONSUMING,
            &queue::Unbind { queue, exchange, routing_key, ..Default::default() },
        ),
    }
}

fn listen(subscriptions: u64, output: &mut Vec<u8>) {
    for _ in 0..subscriptions {
        encode_method(output, CONSUMING, &queue::Declare { exclusive: true, ..Default::default() });
        encode_method(
            output,
            CONSUMING,
            &queue::Bind { exchange: "amq.topic", routing_key: "#", ..Default::default() },
        );
        encode_method(output, CONSUMING, &basic::Consume { no_ack: true, ..Default::default() });
    }
}

fn publish(message: &Message, (exchange, routing_key): (&str, &str), body: &[u8], output: &mut Vec<u8>) {
    let (mut headers, mut properties) = (TableWriter::new(), Vec::new());
    for (name, value) in message.headers() {
        match name {
            "x-death" => headers.put_array(name, |deaths| _ = deaths.push_table(|it| put_death(&value, it))),
            _ => headers.put_str(name, &value),
        };
    }
    if message.delay > 0 {
        headers.put_i64(message.delay_header(), message.delay.cast_signed());
    }
    let (headers, delivery_mode) = (Some(headers.as_table()), Some(1 + u8::from(message.is_persistent)));
    let expiration = message.time_to_live.map(|time| time.to_string());
    BasicProperties {
        headers,
        delivery_mode,
        user_id: message.user_id.as_deref().map(str::as_bytes),
        priority: (message.priority > 0).then_some(message.priority),
        expiration: expiration.as_deref().map(str::as_bytes),
        ..Default::default()
    }
    .encode(&mut properties);
    encode_method(
        output,
        PUBLISHING,
        &basic::Publish { exchange, routing_key, mandatory: true, ..Default::default() },
    );
    frame::encode_header(output, PUBLISHING, BASIC_CLASS, body.len() as u64, &properties);
    body.chunks(FRAME_MAX as usize - FRAME_OVERHEAD)
        .for_each(|part| frame::encode_body(output, PUBLISHING, part));
}

fn read_details(properties: &BasicProperties<'_>, details: &mut Details) {
    let headers = properties.headers.unwrap_or_default();
    let text = |name| headers.get(name)?.as_str();
    details.offset = headers.get(OFFSET).and_then(|it| it.as_integer()?.try_into().ok());
    details.properties = Some(Properties {
        key: text(KEY_HEADER).map(str::to_owned),
        padding: text(PADDING_HEADER).map_or(0, str::len) as u64,
        priority: properties.priority.unwrap_or(0),
    });
}

fn consume(
    (channel, consumer): (u16, usize),
    queue: &str,
    (prefetch_count, acknowledges): (u16, bool),
    arguments: &TableWriter,
    output: &mut Vec<u8>,
) {
    let (consumer_tag, no_ack, arguments) = (&*consumer.to_string(), !acknowledges, arguments.as_table());
    encode_method(output, channel, &basic::Qos { prefetch_count, ..Default::default() });
    encode_method(
        output,
        channel,
        &basic::Consume { queue, consumer_tag, no_ack, arguments, ..Default::default() },
    );
}

fn reader_arguments(start: Start) -> TableWriter {
    let mut arguments = TableWriter::new();
    arguments.put_str(OFFSET, if start == Start::StoredOrNext { "next" } else { "first" });
    if start != Start::First {
        arguments.put_str("x-stream-consumer-name", "reader");
    }
    arguments
}

impl Amqp091 {
    pub fn new(profile: Profile) -> Amqp091 {
        Amqp091 {
            profile,
            consuming: CONSUMING,
            polling: 0,
            last_confirm: 0,
            unconfirmed: BTreeMap::new(),
            opening: (0, None),
            content: None,
        }
    }

    fn log_in(&self, output: &mut Vec<u8>) {
        let mut properties = TableWriter::new();
        properties.put_table("capabilities", |table| {
            for name in ["connection.blocked", "consumer_cancel_notify", "authentication_failure_close"] {
                table.put_bool(name, true);
            }
        });
        let response = format!("\0{}\0{}", self.profile.user.name(), User::PASSWORD);
        let (client_properties, response) = (properties.as_table(), response.as_bytes());
        let login = connection::StartOk { client_properties, mechanism: "PLAIN", response, locale: "en_US" };
        encode_method(output, 0, &login);
    }

    fn open_channels(&mut self, first: u16, count: u16, then: Event, output: &mut Vec<u8>) {
        (first..first + count).for_each(|channel| encode_method(output, channel, &channel::Open));
        self.opening = (count, Some(then));
    }

    fn confirm(&mut self, tag: u64, multiple: bool, is_accepted: bool) -> Checked<Event> {
        let confirmed = self.unconfirmed.extract_if(if multiple { 0 } else { tag }..=tag, |_, _| true);
        let numbers: Vec<usize> = confirmed.map(|(_, number)| number).collect();
        if numbers.is_empty() {
            malformed(("a confirm of nothing", tag))
        } else {
            Ok(Event::Confirmed { numbers, is_accepted })
        }
    }

    fn settle(&self, delivery_tag: u64, outcome: Outcome, output: &mut Vec<u8>) {
        let (channel, multiple, requeue) = (self.consuming, false, outcome == Outcome::Requeued);
        if outcome == Outcome::Consumed {
            encode_method(output, channel, &basic::Ack { delivery_tag, multiple });
        } else if self.profile.is_unusual {
            encode_method(output, channel, &basic::Nack { delivery_tag, multiple, requeue });
        } else {
            encode_method(output, channel, &basic::Reject { delivery_tag, requeue });
        }
    }

    fn begin_delivery(&mut self, consumer: usize, tag: u64, is_flagged: bool, key: &str) {
        let (tag, details) = (tag.to_string(), Details { key: Some(key.to_owned()), ..Details::default() });
        self.content =
            Some((Event::Delivered { consumer, tag, is_flagged, details, body: Vec::new() }, None));
    }

    fn on_method(
        &mut self,
        channel: u16,
        method: Method<'_>,
        output: &mut Vec<u8>,
    ) -> Checked<Option<Event>> {
        let consumer = |tag: &str| tag.parse().or_else(malformed);
        match method {
            Method::ConnectionStart(_) => self.log_in(output),
            Method::ConnectionTune(connection::Tune { channel_max, .. }) => {
                let heartbeat = if self.profile.has_heartbeats { HEARTBEAT_SECONDS } else { 0 };
                encode_method(
                    output,
                    0,
                    &connection::TuneOk { channel_max, frame_max: FRAME_MAX, heartbeat },
                );
                encode_method(output, 0, &connection::Open { virtual_host: "/" });
            }
            Method::ConnectionOpenOk(_) => {
                self.open_channels(PUBLISHING, 2, Event::Opened, output);
                match self.profile.publishing {
                    Publishing::Plain => {}
                    Publishing::Confirms | Publishing::ExactlyOnce => {
                        encode_method(output, PUBLISHING, &confirm::Select { nowait: false })
                    }
                    Publishing::Transactions => encode_method(output, PUBLISHING, &tx::Select),
                }
            }
            Method::ChannelOpenOk(_) if self.opening.0 > 0 => {
                self.opening.0 -= 1;
                return Ok(self.opening.1.take_if(|_| self.opening.0 == 0));
            }
            Method::ConfirmSelectOk(_) | Method::TxSelectOk(_) | Method::BasicQosOk(_) => {}
            Method::BasicDeliver(it) if channel == self.consuming => {
                self.begin_delivery(
                    consumer(it.consumer_tag)?,
                    it.delivery_tag,
                    it.redelivered,
                    it.routing_key,
                );
            }
            Method::BasicGetOk(it) => {
                self.begin_delivery(self.polling, it.delivery_tag, it.redelivered, it.routing_key);
                return Ok(Some(Event::Done(0)));
            }
            Method::BasicReturn(_) => self.content = Some((Event::Returned(Vec::new()), None)),
            other => {
                return Ok(Some(match other {
                    Method::QueueDeclareOk(it) => Event::Done(it.message_count),
                    Method::QueuePurgeOk(_)
                    | Method::ExchangeDeclareOk(_)
                    | Method::BasicConsumeOk(_)
                    | Method::BasicCancelOk(_)
                    | Method::BasicGetEmpty(_)
                    | Method::ConnectionCloseOk(_)
                    | Method::TxCommitOk(_)
                    | Method::TxRollbackOk(_) => Event::Done(0),
                    Method::BasicAck(it) => self.confirm(it.delivery_tag, it.multiple, true)?,
                    Method::BasicNack(it) => self.confirm(it.delivery_tag, it.multiple, false)?,
                    Method::BasicCancel(it) => Event::Cancelled { consumer: consumer(it.consumer_tag)? },
                    Method::ConnectionBlocked(_) => Event::Blocked(true),
                    Method::ConnectionUnblocked(_) => Event::Blocked(false),
                    Method::ConnectionClose(connection::Close { reply_code, reply_text, .. })
                    | Method::ChannelClose(channel::Close { reply_code, reply_text, .. }) => {
                        Event::Closed { code: Some(reply_code), text: reply_text.to_owned() }
                    }
                    unexpected => return malformed(unexpected),
                }));
            }
        }
        Ok(None)
    }
}

impl Codec for Amqp091 {
    fn open(&mut self, output: &mut Vec<u8>) {
        output.extend(PROTOCOL_HEADER);
    }

    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool {
        match command {
            Command::Heartbeat => frame::encode_heartbeat(output),
            Command::Publish { number, message, route, body } => {
                publish(message, route, body, output);
                if self.profile.publishing == Publishing::Confirms {
                    self.last_confirm += 1;
                    self.unconfirmed.insert(self.last_confirm, number);
                }
            }
            Command::Settle { tag, outcome } => self.settle(tag.parse().unwrap_or_default(), outcome, output),
            Command::AcknowledgeAll(tag) => {
                let delivery_tag = tag.parse().unwrap_or_default();
                encode_method(output, self.consuming, &basic::Ack { delivery_tag, multiple: true });
            }
            Command::Close => {
                encode_method(output, 0, &connection::Close { reply_code: 200, ..Default::default() })
            }
            Command::ReadRetained | Command::Prepare => return false,
            Command::Tamper(queue, harm) => tamper(queue, harm, output),
            Command::Listen { subscriptions, .. } => listen(subscriptions, output),
            Command::Declare(queue) => declare(queue, output),
            Command::Count(queue) => {
                let query = queue::Declare { queue, passive: true, ..Default::default() };
                encode_method(output, CONSUMING, &query);
            }
            Command::Purge(queue) => {
                encode_method(output, CONSUMING, &queue::Purge { queue, no_wait: false })
            }
            Command::Consume { consumer, queue, prefetch, acknowledges, is_worker, is_selective } => {
                let mut arguments = TableWriter::new();
                is_selective.then(|| arguments.put_str("x-apache-selector", SELECTOR));
                self.consuming = if is_worker { PUBLISHING } else { CONSUMING };
                consume(
                    (self.consuming, consumer),
                    &queue.name,
                    (prefetch, acknowledges),
                    &arguments,
                    output,
                );
            }
            Command::Get { consumer, queue, acknowledges } => {
                self.polling = consumer;
                encode_method(output, CONSUMING, &basic::Get { queue, no_ack: !acknowledges });
            }
            Command::Cancel(consumer) => {
                let consumer_tag = &*consumer.to_string();
                encode_method(output, CONSUMING, &basic::Cancel { consumer_tag, no_wait: false });
            }
            Command::Read { consumer, queue, start } => {
                consume((CONSUMING, consumer), queue, (100, true), &reader_arguments(start), output);
            }
            Command::Commit => encode_method(output, PUBLISHING, &tx::Commit),
            Command::Rollback => encode_method(output, PUBLISHING, &tx::Rollback),
            Command::RoundTrip => {
                let query = exchange::Declare { exchange: "amq.direct", passive: true, ..Default::default() };
                encode_method(output, PUBLISHING, &query);
            }
            Command::OpenChannels(count) => self.open_channels(CONSUMING + 1, count, Event::Done(0), output),
        }
        true
    }

    fn receive(&mut self, input: &[u8], output: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize> {
        let Some((frame, length)) = frame::decode(input, FRAME_MAX).or_else(malformed)? else { return Ok(0) };
        match (frame.payload, &mut self.content) {
            (Payload::Heartbeat, _) => {}
            (Payload::Method(bytes), None) => {
                events.extend(self.on_method(
                    frame.channel,
                    Method::decode(bytes).or_else(malformed)?,
                    output,
                )?);
            }
            (Payload::Header { body_size, properties, .. }, Some((event, size @ None))) => {
                let properties = BasicProperties::decode(properties).or_else(malformed)?;
                if let Event::Delivered { details, .. } = event {
                    read_details(&properties, details);
                }
                *size = Some(body_size);
            }
            (
                Payload::Body(part),
                Some((Event::Delivered { body, .. } | Event::Returned(body), Some(size))),
            ) => {
                body.extend_from_slice(part);
                if body.len() as u64 >= *size {
                    events.extend(self.content.take().map(|(event, _)| event));
                }
            }
            _ => return malformed(("a frame out of order on channel", frame.channel)),
        }
        Ok(length)
    }
}
