//! The client side of AMQP 0-9-1 for a bridge. Messages use one channel. Declarations use another one, because a
//! failed declaration closes its channel.

use super::socket::{Decoded, Session, check_size, malformed};
use crate::pump::end::{Depth, Event, Failure, Request, Room};
use bytes::Bytes;
use fairlead_amqp_0_9_1::codec::frame::{self, CONTENT_HEAD_SIZE, ENVELOPE_SIZE, encode_method};
use fairlead_amqp_0_9_1::codec::{Payload, TableWriter, Value, properties};
use fairlead_amqp_0_9_1::spec::{
    BasicProperties, CLASS_BASIC, Method, basic, channel, confirm, connection, exchange, queue,
};
use fairlead_amqp_0_9_1::translate::{exchange_type_of, table_of};
use fairlead_kernel::{ConnectionId, Message, Origin};
use std::collections::VecDeque;
use std::sync::Arc;

const MESSAGES: u16 = 1;
const DECLARATIONS: u16 = 2;
/// The most memory that is reserved for a body before it arrives, in bytes.
const MAX_RESERVED: u64 = 1 << 20;

/// A delivered or returned message whose content is arriving.
struct Arriving {
    /// The delivery tag. A returned message has none.
    tag: Option<u64>,
    exchange: Box<str>,
    routing_key: Box<str>,
    /// The properties and the size of the body, once the content header has arrived.
    header: Option<(Bytes, u64)>,
    body: Vec<u8>,
}

pub(super) struct Amqp091 {
    frame_max: u32,
    max_message_size: u64,
    arriving: Option<Arriving>,
    consumer_tag: String,
    unsettled: VecDeque<u64>,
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
        let (consumer_tag, unsettled) = Default::default();
        let (arriving, blocked) = (None, None);
        (
            Amqp091 {
                frame_max,
                max_message_size,
                arriving,
                consumer_tag,
                unsettled,
                confirms: false,
                blocked,
                is_closing: false,
            },
            out,
        )
    }

    fn method(
        &mut self,
        number: u16,
        method: Method<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Event>, Failure> {
        let mut begin = |tag, exchange: &str, routing_key: &str| {
            let arriving = Arriving {
                tag,
                exchange: exchange.into(),
                routing_key: routing_key.into(),
                header: None,
                body: Vec::new(),
            };
            self.arriving.replace(arriving).map_or(Ok(None), |_| Err(malformed(())))
        };
        let confirmed =
            |to, multiple, accepted| Event::Confirmed { from: if multiple { 0 } else { to }, to, accepted };
        Ok(Some(match method {
            Method::BasicDeliver(it) => return begin(Some(it.delivery_tag), it.exchange, it.routing_key),
            Method::BasicReturn(it) => return begin(None, it.exchange, it.routing_key),
            Method::BasicAck(it) => confirmed(it.delivery_tag, it.multiple, true),
            Method::BasicNack(it) => confirmed(it.delivery_tag, it.multiple, false),
            Method::QueueDeclareOk(it) => Event::Reply(Ok(Depth {
                messages: it.message_count.into(),
                consumers: it.consumer_count.into(),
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
                Event::Reply(Err(Failure::of_peer(it.reply_code, it.reply_text)))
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
        match (payload, &arriving.header) {
            (Payload::Header { body_size, properties, .. }, None) => {
                check_size(body_size, self.max_message_size)?;
                arriving.header = Some((Bytes::copy_from_slice(properties), body_size));
                arriving.body.reserve_exact(body_size.min(MAX_RESERVED) as usize);
            }
            (Payload::Body(part), Some((_, size))) if (arriving.body.len() + part.len()) as u64 <= *size => {
                arriving.body.extend_from_slice(part);
            }
            _ => return Err(malformed(())),
        }
        let is_complete =
            |it: &mut Arriving| it.header.as_ref().is_some_and(|(_, size)| *size == it.body.len() as u64);
        let Some(Arriving { tag, exchange, routing_key, header: Some((head, _)), body }) =
            self.arriving.take_if(is_complete)
        else {
            return Ok(None);
        };
        let scanned = properties::scan(&head).ok();
        let message = Arc::new(Message {
            origin: Origin::Amqp091,
            persistent: scanned.is_none_or(|it| it.delivery_mode == Some(2)),
            publisher: ConnectionId(0),
            exchange,
            routing_key,
            head: if scanned.is_some() { head } else { wrapped(&head) },
            body: vec![body.into()],
            overlay: None,
        });
        let Some(tag) = tag else { return Ok(Some(Event::Returned(message))) };
        self.unsettled.push_back(tag);
        room.take(&message);
        Ok(Some(if scanned.is_some() { Event::Delivery(message) } else { Event::Malformed(message) }))
    }
}

/// Properties that hold undecodable ones in a header. RabbitMQ, for example, allows deeper nesting than this broker.
fn wrapped(malformed: &[u8]) -> Bytes {
    let (mut headers, mut head) = (TableWriter::new(), Vec::new());
    headers.put("x-bridge-properties", Value::Bytes(malformed));
    BasicProperties { headers: Some(headers.as_table()), delivery_mode: Some(2), ..Default::default() }
        .encode(&mut head);
    head.into()
}

impl Session for Amqp091 {
    fn request(&mut self, request: Request, out: &mut Vec<u8>) {
        match &request {
            Request::InspectQueue(queue) => {
                encode_method(
                    out,
                    DECLARATIONS,
                    &queue::Declare { queue, passive: true, ..Default::default() },
                );
            }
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
                let (prefetch_count, table) = ((*window).try_into().unwrap_or(u16::MAX), table_of(arguments));
                encode_method(out, MESSAGES, &basic::Qos { prefetch_count, ..Default::default() });
                let consume = basic::Consume {
                    queue,
                    consumer_tag: tag,
                    arguments: table.as_table(),
                    ..Default::default()
                };
                encode_method(out, MESSAGES, &consume);
                self.consumer_tag.clone_from(tag);
            }
            Request::Cancel => encode_method(
                out,
                MESSAGES,
                &basic::Cancel { consumer_tag: &self.consumer_tag, no_wait: false },
            ),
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

    fn accept(&mut self, count: usize, out: &mut Vec<u8>) {
        if let Some(delivery_tag) = self.unsettled.drain(..count).next_back() {
            encode_method(out, MESSAGES, &basic::Ack { delivery_tag, multiple: true });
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
        while let Some((frame, length)) =
            frame::decode(&input[consumed..], self.frame_max).map_err(malformed)?
        {
            let event = match frame.payload {
                Payload::Method(payload) => match Method::decode(payload).map_err(malformed)? {
                    Method::BasicDeliver(_) if room.is_full() => {
                        return Ok(Decoded { consumed, is_stalled: true });
                    }
                    Method::BasicDeliver(_) | Method::BasicReturn(_) if self.is_closing => None,
                    method => self.method(frame.channel, method, out)?,
                },
                Payload::Header { .. } | Payload::Body(_) if !self.is_closing => {
                    self.content(frame.payload, room)?
                }
                _ => None,
            };
            events.extend(event);
            consumed += length;
        }
        Ok(Decoded { consumed, is_stalled: false })
    }

    fn blocked(&self) -> Option<String> {
        self.blocked.clone()
    }
}
