//! Message properties that every protocol knows. They are used to translate a message from one protocol to
//! another.
//!
//! When an adapter delivers a message of another protocol, the reader of that protocol gives
//! [`CommonProperties`], and the adapter encodes them. A property that the adapter's protocol does not know
//! is left out, or becomes a header: see docs/clients/translation.md.

use crate::value::Value;

/// The header that represents the `subject` of AMQP 1.0.
pub const SUBJECT: &str = "qpid.subject";
/// The header that represents the `group-id` of AMQP 1.0.
pub const GROUP_ID: &str = "JMSXGroupID";
/// The header that represents the `group-sequence` of AMQP 1.0.
pub const GROUP_SEQUENCE: &str = "JMSXGroupSeq";
/// The annotation with the JMS interface of a message. Only the JMS clients of AMQP 1.0 set it.
pub const JMS_INTERFACE: &str = "x-opt-jms-msg-type";
/// The prefix of a UUID that was converted to text.
pub const UUID_PREFIX: &str = "urn:uuid:";
/// The header for an AMQP 1.0 message id that is not a short string.
pub const LONG_MESSAGE_ID: &str = "x-message-id";
/// The header for an AMQP 1.0 correlation id that is not a short string.
pub const LONG_CORRELATION_ID: &str = "x-correlation-id";
/// The header with the routing key of `amq.topic` at which the publisher expects a response, as MQTT clients do.
pub const REPLY_TO_TOPIC: &str = "x-reply-to-topic";
/// The header that marks a message which an MQTT client has published to be retained.
pub const MQTT_RETAIN: &str = "x-mqtt-retain";
/// The prefix with which [`HeadReader::header`](crate::HeadReader::header) reads the property `message_id`,
/// `correlation_id` or `timestamp` instead of a header.
pub const PROPERTY_PREFIX: &str = "\0property ";
/// The message id under [`PROPERTY_PREFIX`].
pub const MESSAGE_ID: &str = "\0property message_id";
/// The [`CommonProperties::kind`] of a message whose body is [`BodyKind::Sections`].
pub const SECTIONS_KIND: &str = "amqp-1.0";
/// The size in bytes of the largest map or list body that is converted for another protocol. A decoded value can
/// take 32 times as much memory as its encoding.
pub const MAX_STRUCTURED_BODY: usize = 1 << 20;

/// The fields of AMQP 1.0's properties section, as SQL filters name them.
pub const PROPERTY_FIELDS: [&str; 13] = [
    "message_id",
    "user_id",
    "to",
    "subject",
    "reply_to",
    "correlation_id",
    "content_type",
    "content_encoding",
    "absolute_expiry_time",
    "creation_time",
    "group_id",
    "group_sequence",
    "reply_to_group_id",
];

/// A field of a message that AMQP 1.0's filters can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field<'a> {
    /// The priority.
    Priority,
    /// One of [`PROPERTY_FIELDS`].
    Property(&'a str),
    /// An application property, which the other protocols call a header.
    Application(&'a str),
}

/// What the bytes of a stored body are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// The application's payload.
    Bytes,
    /// The message has no body, not even an empty one.
    Missing,
    /// Encoded body sections of AMQP 1.0.
    Sections,
}

/// Properties that all protocols have.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CommonProperties {
    /// MIME type of the body.
    pub content_type: Option<String>,
    /// MIME encoding of the body.
    pub content_encoding: Option<String>,
    /// The request that this message answers.
    pub correlation_id: Option<Vec<u8>>,
    /// Where to send answers: exchange and routing key.
    pub reply_to: Option<(String, String)>,
    /// The publisher's id for the message.
    pub message_id: Option<Vec<u8>>,
    /// The same id, if the publisher gave it the type UUID.
    pub message_uuid: Option<[u8; 16]>,
    /// The user who published the message.
    pub user_id: Option<Vec<u8>>,
    /// The application that published the message.
    pub app_id: Option<Vec<u8>>,
    /// The application's name for this kind of message.
    pub kind: Option<String>,
    /// When the message was made, in seconds since the Unix epoch.
    pub timestamp: Option<u64>,
    /// The same time in milliseconds, if the protocol has that precision.
    pub timestamp_milliseconds: Option<u64>,
    /// The priority that the publisher gave.
    pub priority: Option<u8>,
    /// The time to live that the publisher gave, in milliseconds.
    pub time_to_live: Option<u64>,
    /// The application's headers in order.
    pub headers: Vec<(String, Value)>,
}

impl CommonProperties {
    /// The value that one of [`PROPERTY_FIELDS`] has when the message is delivered over AMQP 1.0.
    #[must_use]
    pub fn into_field(self, name: &str) -> Option<Value> {
        let header =
            |name: &str| self.headers.iter().find(|(other, _)| other == name).map(|(_, it)| it.clone());
        match name {
            "message_id" => self.message_id.map(Value::text_or_bytes),
            "user_id" => self.user_id.map(Value::Bytes),
            "subject" => header(SUBJECT),
            "reply_to" => self.reply_to.map(|(_, key)| Value::Text(key)),
            "correlation_id" => self.correlation_id.map(Value::text_or_bytes),
            "content_type" => self.content_type.map(Value::Text),
            "content_encoding" => self.content_encoding.map(Value::Text),
            "creation_time" => self
                .timestamp_milliseconds
                .or(self.timestamp.map(|it| it.saturating_mul(1000)))
                .map(Value::UInt64),
            "group_id" => header(GROUP_ID),
            "group_sequence" => header(GROUP_SEQUENCE),
            _ => None,
        }
    }
}

/// Formats a UUID. RFC 9562, clause 4.
#[must_use]
pub fn hyphenated(id: [u8; 16]) -> String {
    let digits = format!("{:032x}", u128::from_be_bytes(id));
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

/// Parses a UUID. Returns `None` unless [`hyphenated`] restores exactly this text.
#[must_use]
pub fn parse_uuid(text: &[u8]) -> Option<[u8; 16]> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.len() == 36)?;
    let id = u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes();
    (hyphenated(id) == text).then_some(id)
}
