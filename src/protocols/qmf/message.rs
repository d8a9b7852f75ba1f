//! Requests and responses, independent of the AMQP version that carries them.

use super::encode::{MapWriter, map_body};
use fairlead_amqp_0_10::codec::{Composite, Map};
use fairlead_amqp_0_10::spec::message::{DeliveryProperties, MessageProperties};
use fairlead_amqp_0_10::translate::{put_header_struct, shown_message, to_map};
use fairlead_kernel::message::{HeadReaders, Message};
use fairlead_kernel::{Body, ConnectionId, MessageView, Origin, Value};
use std::sync::Arc;

/// The largest request body that is read, in bytes.
const BODY_MAX: usize = 1 << 20;

/// The content type of a map.
pub const MAP: &str = "amqp/map";
/// The content type of a list.
pub const LIST: &str = "amqp/list";

/// The address of an answer, and the request that it belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplyTo {
    /// The exchange to publish the answer to.
    pub exchange: String,
    /// The routing key of the answer.
    pub key: String,
    /// The correlation id of the request, which the answer repeats.
    pub correlation_id: Option<Vec<u8>>,
}

/// A request to the agent.
#[derive(Debug)]
pub struct Request {
    /// The connection that sent it.
    pub from: ConnectionId,
    /// The address of the answer. Without one, there is no answer.
    pub reply_to: Option<ReplyTo>,
    /// The header `qmf.opcode`; empty in QMF version 1.
    pub opcode: String,
    /// The body; `None` if it is too long.
    pub body: Option<Vec<u8>>,
}

/// Why a body cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadBody {
    /// The body is too long.
    #[error("the request body is too large, expected at most {BODY_MAX} bytes")]
    TooLong,
    /// The body is not a map.
    #[error("the body is not an amqp/map")]
    NoMap,
}

impl Request {
    /// Reads the request in a message.
    pub fn of(message: &Message, readers: &HeadReaders) -> Request {
        let common = readers.of(message.origin).common(&message.head);
        let correlation_id = common.correlation_id;
        let reply_to = common.reply_to.map(|(exchange, key)| ReplyTo { exchange, key, correlation_id });
        let opcode = common.headers.iter().find(|(name, _)| name == "qmf.opcode");
        let opcode = opcode.and_then(|(_, value)| value.as_bytes()).unwrap_or_default();
        // A map of AMQP 1.0 is converted in the same way as for a consumer.
        let (origin, body) = (message.origin, Body::Segments(&message.body));
        let (_, converted) =
            shown_message(&MessageView { origin, head: &message.head, body, ..MessageView::EMPTY }, readers);
        Request {
            from: message.publisher,
            reply_to,
            opcode: String::from_utf8_lossy(opcode).into_owned(),
            body: (body.len() <= BODY_MAX)
                .then(|| converted.map_or_else(|| message.body.concat(), Vec::from)),
        }
    }

    /// Reads the body as a map.
    ///
    /// # Errors
    /// The body is not a map, or was too long.
    pub fn map(&self) -> Result<Fields, BadBody> {
        let body = self.body.as_ref().ok_or(BadBody::TooLong)?;
        let content = body.get(4..).ok_or(BadBody::NoMap)?;
        to_map(Map::from_content(content)).map(Fields).map_err(|_| BadBody::NoMap)
    }
}

/// The entries of a map.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fields(pub Vec<(String, Value)>);

impl Fields {
    /// The value with this name.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(found, _)| found == name).map(|(_, value)| value)
    }

    /// The text with this name. Bytes count as text if they are valid UTF-8.
    pub fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.get(name)?.as_bytes()?).ok()
    }

    /// The number with this name. A text or a boolean counts too.
    pub fn number(&self, name: &str) -> Option<u64> {
        let value = self.get(name)?;
        match value {
            Value::Boolean(flag) => Some(u64::from(*flag)),
            Value::UInt64(number) => Some(*number),
            other => match other.as_integer() {
                Some(number) => u64::try_from(number).ok(),
                None => std::str::from_utf8(other.as_bytes()?).ok()?.trim().parse().ok(),
            },
        }
    }

    /// Whether the value with this name is true, a number other than 0, or the text `true`.
    pub fn flag(&self, name: &str) -> bool {
        match self.get(name) {
            Some(Value::Boolean(flag)) => *flag,
            Some(value) => match value.as_bytes() {
                Some(text) if text.eq_ignore_ascii_case(b"true") => true,
                _ => self.number(name).is_some_and(|number| number != 0),
            },
            None => false,
        }
    }

    /// The nested map with this name; an empty one if it is missing.
    pub fn map(&self, name: &str) -> Fields {
        match self.get(name) {
            Some(Value::Map(entries)) => Fields(entries.clone()),
            _ => Fields::default(),
        }
    }
}

/// A message that the agent publishes.
#[derive(Debug, Default)]
pub struct Outgoing<'a> {
    /// The exchange to publish to.
    pub exchange: &'a str,
    /// The routing key.
    pub key: &'a str,
    /// The correlation id of the request that this answers.
    pub correlation_id: Option<&'a [u8]>,
    /// The header `qmf.opcode`. Empty for QMF version 1, which has no headers.
    pub opcode: &'a str,
    /// The name of the agent.
    pub agent: &'a str,
    /// The header `method`: `response` or `indication`.
    pub method: &'a str,
    /// The header `qmf.content`, if the message has one.
    pub content: Option<&'static str>,
    /// Whether more parts of the answer follow.
    pub partial: bool,
    /// The content type of the body.
    pub content_type: &'a str,
    /// The body.
    pub body: Vec<u8>,
}

impl Outgoing<'_> {
    /// Encodes the message.
    pub fn into_message(self) -> Arc<Message> {
        let headers = map_body(|map| self.put_headers(map));
        let properties = MessageProperties {
            content_length: Some(self.body.len() as u64),
            correlation_id: self.correlation_id,
            content_type: Some(self.content_type),
            app_id: (!self.opcode.is_empty()).then_some(&b"qmf2"[..]),
            // The first four bytes are the map's size, which does not belong to its content.
            application_headers: headers.get(4..).map(Map::from_content),
            ..MessageProperties::default()
        };
        let delivery = DeliveryProperties { routing_key: Some(self.key), ..DeliveryProperties::default() };
        let mut head = Vec::new();
        put_header_struct(&mut head, DeliveryProperties::CODE, |out| delivery.encode(out));
        put_header_struct(&mut head, MessageProperties::CODE, |out| properties.encode(out));
        Arc::new(Message {
            origin: Origin::Amqp010,
            persistent: false,
            publisher: ConnectionId(0),
            exchange: self.exchange.into(),
            routing_key: self.key.into(),
            head: head.into(),
            body: vec![self.body.into()],
            overlay: None,
        })
    }

    fn put_headers(&self, map: &mut MapWriter<'_>) {
        map.text("qmf.agent", self.agent);
        if self.opcode.is_empty() {
            return;
        }
        map.text("x-amqp-0-10.app-id", "qmf2");
        map.text("qmf.opcode", self.opcode);
        map.text("method", self.method);
        if let Some(content) = self.content {
            map.text("qmf.content", content);
        }
        if self.partial {
            map.value("partial", &Value::Void);
        }
    }
}
