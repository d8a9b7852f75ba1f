//! The client side of AMQP 0-9-1 for a bridge. Messages use one channel. Declarations use another one, because a
//! failed declaration closes its channel.

use super::content::{Arriving, DELIVER};
use super::socket::{Decoded, Session, malformed};
use crate::pump::end::{Depth, Event, Failure, Request, Room};
use crate::route::Arguments;
use bytes::Bytes;
use fairlead_amqp_0_9_1::codec::Payload;
use fairlead_amqp_0_9_1::codec::frame::{self, CONTENT_HEAD_SIZE, ENVELOPE_SIZE, encode_method};
use fairlead_amqp_0_9_1::spec::{CLASS_BASIC, Method, basic, channel, confirm, connection, exchange, queue};
use fairlead_amqp_0_9_1::translate::{exchange_type_of, table_of};
use fairlead_kernel::{Message, Value, stream};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

const MESSAGES: u16 = 1;
const DECLARATIONS: u16 = 2;
/// The phrase with which the streams of RabbitMQ and Fairlead refuse [`Amqp091::probe`].
const LACKS_PREFETCH: &str = "consumer prefetch count is not set";

/// The state of [`Amqp091::probe`].
#[derive(PartialEq, Eq)]
enum Probe {
    Sent,
    /// The connection must end, so that the consumer's deliveries return to their queue.
    Accepted,
}

/// The fields of the last [`Request::Consume`].
#[derive(Default)]
struct Subscription {
    queue: String,
    tag: String,
    arguments: Arguments,
}

#[derive(Default)]
pub(super) struct Amqp091 {
    frame_max: u32,
    max_message_size: u64,
    arriving: Option<Arriving>,
    subscription: Subscription,
    /// The tag of the current consumer, and the number of consumers so far.
    consumer_tag: String,
    consumers: u64,
    /// Whether the next `basic.consume-ok` is followed by the cancellation of the previous consumer.
    is_resizing: bool,
    /// Whether a delivery is held, which a cumulative acknowledgement would include.
    has_held: bool,
    unsettled: VecDeque<u64>,
    probe: Option<Probe>,
    confirms: bool,
    blocked: Option<String>,
    is_closing: bool,
}

impl Amqp091 {
    /// Returns the session with its first frames.
    pub(super) fn begin(frame_max: u32, max_message_size: u64) -> (Amqp091, Vec<u8>) {
        let mut out = Vec::new();
        [MESSAGES, DECLARATIONS]
            .into_iter()
            .for_each(|number| encode_method(&mut out, number, &channel::Open));
        (Amqp091 { frame_max, max_message_size, ..Amqp091::default() }, out)
    }

    /// Starts a consumer, and returns the tag of the previous one.
    fn consume(&mut self, window: u32, out: &mut Vec<u8>) -> String {
        let Subscription { queue, tag, arguments } = &self.subscription;
        self.consumers += 1;
        // A quorum queue remembers a cancelled consumer by its tag while it has unsettled deliveries.
        let tag = if self.is_resizing || self.has_held {
            format!("{}.{}", &tag[..tag.floor_char_boundary(230)], self.consumers)
        } else {
            tag.clone()
        };
        let (prefetch_count, table) = (window.try_into().unwrap_or(u16::MAX), table_of(arguments));
        encode_method(out, MESSAGES, &basic::Qos { prefetch_count, ..Default::default() });
        let consume =
            basic::Consume { queue, consumer_tag: &tag, arguments: table.as_table(), ..Default::default() };
        encode_method(out, MESSAGES, &consume);
        std::mem::replace(&mut self.consumer_tag, tag)
    }

    /// No method reports the kind of a queue, so this requests a consumer that each kind refuses for another reason. A
    /// stream needs a prefetch count. Other queues refuse the offset, or an exclusive consumer beside the bridge's own.
    fn probe(&mut self, queue: &str, out: &mut Vec<u8>) {
        let table = table_of(&[(stream::OFFSET.to_owned(), Value::Text("next".to_owned()))]);
        let consume =
            basic::Consume { queue, exclusive: true, arguments: table.as_table(), ..Default::default() };
        // The broker may have a default prefetch count.
        encode_method(out, DECLARATIONS, &basic::Qos::default());
        encode_method(out, DECLARATIONS, &consume);
        self.probe = Some(Probe::Sent);
    }

    fn begin_content(&mut self, arriving: Arriving) -> Result<Option<Event>, Failure> {
        if self.is_closing || self.arriving.replace(arriving).is_none() {
            Ok(None)
        } else {
            Err(malformed(()))
        }
    }

    fn method(
        &mut self,
        number: u16,
        method: Method<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Event>, Failure> {
        let confirmed =
            |to, multiple, accepted| Event::Confirmed { from: if multiple { 0 } else { to }, to, accepted };
        Ok(Some(match method {
            Method::BasicReturn(it) => {
                return self.begin_content(Arriving::returned(it.exchange, it.routing_key));
            }
            Method::BasicConsumeOk(_) if number == DECLARATIONS => {
                self.probe = Some(Probe::Accepted);
                Event::Reply(Ok(Depth::default()))
            }
            Method::BasicConsumeOk(_) if std::mem::take(&mut self.is_resizing) => return Ok(None),
            Method::BasicAck(it) => confirmed(it.delivery_tag, it.multiple, true),
            Method::BasicNack(it) => confirmed(it.delivery_tag, it.multiple, false),
            Method::QueueDeclareOk(it) => Event::Reply(Ok(Depth {
                messages: it.message_count.into(),
                consumers: it.consumer_count.into(),
                is_stream: false,
            })),
            Method::QueueDeleteOk(_)
            | Method::QueueBindOk(_)
            | Method::QueueUnbindOk(_)
            | Method::ExchangeDeclareOk(_)
            | Method::BasicConsumeOk(_)
            | Method::BasicCancelOk(_) => Event::Reply(Ok(Depth::default())),
            Method::ChannelClose(it) if number == DECLARATIONS => {
                encode_method(out, number, &channel::CloseOk);
                encode_method(out, number, &channel::Open);
                Event::Reply(match (self.probe.take(), it.reply_code) {
                    (Some(_), 403 | 406) => {
                        Ok(Depth { is_stream: it.reply_text.contains(LACKS_PREFETCH), ..Depth::default() })
                    }
                    _ => Err(Failure::of_peer(it.reply_code, it.reply_text)),
                })
            }
            Method::ChannelClose(it) => return Err(Failure::of_peer(it.reply_code, it.reply_text)),
            Method::ConnectionClose(it) => return Err(Failure::of_peer(it.reply_code, it.reply_text)),
            Method::ConnectionCloseOk(_) => return Err(Failure::other("the connection is closed")),
            Method::BasicCancel(_) => return Err(Failure::other("the queue was deleted or is unavailable")),
            other => {
                match other {
                    Method::ConnectionBlocked(it) => self.blocked = Some(it.reason.to_owned()),
                    Method::ConnectionUnblocked(_) => self.blocked = None,
                    // The remaining replies, such as channel.open-ok, are not awaited.
                    _ => {}
                }
                return Ok(None);
            }
        }))
    }

    fn content(&mut self, payload: Payload<'_>, room: &mut Room) -> Result<Option<Event>, Failure> {
        let arriving = self.arriving.as_mut().ok_or_else(|| malformed(()))?;
        arriving.add(payload, self.frame_max as usize, self.max_message_size)?;
        let Some(whole) = self.arriving.take_if(|it| it.is_complete()) else { return Ok(None) };
        let (tag, event) = (whole.tag, whole.into_event());
        if let Event::Delivery(message) | Event::Malformed(message, _) = &event {
            self.unsettled.extend(tag);
            room.take(message);
        }
        self.has_held |= matches!(event, Event::Held(_));
        Ok(Some(event))
    }
}

fn cancel(consumer_tag: &str, out: &mut Vec<u8>) {
    encode_method(out, MESSAGES, &basic::Cancel { consumer_tag, no_wait: false });
}

impl Session for Amqp091 {
    fn request(&mut self, request: Request, out: &mut Vec<u8>) {
        match &request {
            Request::InspectQueue(queue) => {
                let declare = queue::Declare { queue, passive: true, ..Default::default() };
                encode_method(out, DECLARATIONS, &declare);
            }
            Request::InspectKind(queue) => self.probe(queue, out),
            Request::DeclareQueue(queue, arguments) => {
                let table = table_of(arguments);
                let declare = queue::Declare {
                    queue,
                    durable: true,
                    arguments: table.as_table(),
                    ..Default::default()
                };
                encode_method(out, DECLARATIONS, &declare);
            }
            Request::DeleteQueue(queue) => {
                encode_method(out, DECLARATIONS, &queue::Delete { queue, ..Default::default() })
            }
            Request::InspectExchange(exchange) => {
                let declare =
                    exchange::Declare { exchange, type_: "direct", passive: true, ..Default::default() };
                encode_method(out, DECLARATIONS, &declare);
            }
            Request::DeclareExchange(exchange, kind) => {
                let type_ = exchange_type_of(kind.name());
                encode_method(
                    out,
                    DECLARATIONS,
                    &exchange::Declare { exchange, type_, durable: true, ..Default::default() },
                );
            }
            Request::Bind(queue, binding) | Request::Unbind(queue, binding) => {
                let (exchange, routing_key, table) =
                    (&*binding.exchange, &*binding.key, table_of(&binding.arguments));
                let arguments = table.as_table();
                if matches!(request, Request::Bind(..)) {
                    encode_method(
                        out,
                        DECLARATIONS,
                        &queue::Bind { queue, exchange, routing_key, no_wait: false, arguments },
                    );
                } else {
                    encode_method(
                        out,
                        DECLARATIONS,
                        &queue::Unbind { queue, exchange, routing_key, arguments },
                    );
                }
            }
            Request::Consume { queue, tag, window, arguments, .. } => {
                self.subscription =
                    Subscription { queue: queue.clone(), tag: tag.clone(), arguments: arguments.clone() };
                self.consume(*window, out);
            }
            // A consumer's prefetch count cannot be changed, so a second consumer takes over.
            Request::Resize(window) => {
                self.is_resizing = true;
                cancel(&self.consume(*window, out), out);
            }
            Request::Cancel => cancel(&self.consumer_tag, out),
        }
    }

    fn publish(&mut self, message: &Arc<Message>, out: &mut Vec<u8>) -> Result<(), String> {
        let payload_max = self.frame_max as usize - ENVELOPE_SIZE;
        if CONTENT_HEAD_SIZE + message.head.len() > payload_max {
            return Err(format!(
                "the properties have {} bytes, but the target's frames hold {payload_max}",
                message.head.len()
            ));
        }
        if !std::mem::replace(&mut self.confirms, true) {
            encode_method(out, MESSAGES, &confirm::Select { nowait: true });
        }
        let (exchange, routing_key) = (&*message.exchange, &*message.routing_key);
        encode_method(
            out,
            MESSAGES,
            &basic::Publish { exchange, routing_key, mandatory: true, immediate: false },
        );
        let size: usize = message.body.iter().map(Bytes::len).sum();
        frame::encode_header(out, MESSAGES, CLASS_BASIC, size as u64, &message.head);
        message
            .body
            .iter()
            .flat_map(|it| it.chunks(payload_max))
            .for_each(|part| frame::encode_body(out, MESSAGES, part));
        Ok(())
    }

    fn accept(&mut self, positions: Range<usize>, out: &mut Vec<u8>) {
        let (multiple, count) = (!self.has_held && positions.start == 0, positions.len());
        for delivery_tag in
            self.unsettled.drain(positions).skip(if multiple { count.saturating_sub(1) } else { 0 })
        {
            encode_method(out, MESSAGES, &basic::Ack { delivery_tag, multiple });
        }
    }

    fn heartbeat(&mut self, out: &mut Vec<u8>) {
        frame::encode_heartbeat(out);
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        self.is_closing = true;
        encode_method(
            out,
            0,
            &connection::Close { reply_code: 200, reply_text: "the bridge stops", class_id: 0, method_id: 0 },
        );
    }

    fn decode(
        &mut self,
        input: &[u8],
        room: &mut Room,
        events: &mut Vec<Event>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Failure> {
        let mut consumed = 0;
        // A content header cannot be split, so brokers exceed the agreed frame size for large properties.
        let frame_max = self.frame_max.max(self.max_message_size.try_into().unwrap_or(u32::MAX));
        while let Some((frame, length)) = frame::decode(&input[consumed..], frame_max).map_err(malformed)? {
            let event = match frame.payload {
                Payload::Method(payload) => match payload.strip_prefix(&DELIVER) {
                    Some(_) if room.is_full() => return Ok(Decoded { consumed, is_stalled: true }),
                    Some(arguments) => {
                        self.begin_content(Arriving::delivered(arguments).map_err(malformed)?)?
                    }
                    None => self.method(frame.channel, Method::decode(payload).map_err(malformed)?, out)?,
                },
                Payload::Header { .. } | Payload::Body(_) if !self.is_closing => {
                    self.content(frame.payload, room)?
                }
                _ => None,
            };
            events.extend(event);
            if self.probe == Some(Probe::Accepted) {
                return Err(Failure::other("the test for a stream has started a second consumer"));
            }
            consumed += length;
        }
        Ok(Decoded { consumed, is_stalled: false })
    }

    fn blocked(&self) -> Option<String> {
        self.blocked.clone()
    }
}
