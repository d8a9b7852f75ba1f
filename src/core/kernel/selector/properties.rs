//! The names that selectors use for a message's properties.
//!
//! Headers have their own names. Other properties have the names of JMS (JMS 1.1, 3.8.1.1) or, as in Apache
//! qpidd, those of AMQP 1.0 with the prefix `amqp.`.

use super::{Operand, Properties};
use crate::ids::Time;
use crate::message::{HeadReaders, MessageView};
use crate::properties::{CommonProperties, Field, GROUP_ID, GROUP_SEQUENCE, SUBJECT};
use crate::value::Value;
use std::borrow::Cow;

/// The prefix of properties that are not headers.
const FIELD: &str = "amqp.";
/// The prefix of identifiers in JMS.
const ID: &str = "ID:";
/// The header for `JMSType` in AMQP 0-10. On a topic, that JMS client also sends the topic's name as the subject.
const JMS_TYPE: &str = "x-jms-type";
/// Headers where clients of Qpid put a message's subject or its type.
const SUBJECTS: [&str; 2] = [SUBJECT, JMS_TYPE];
/// The priority of a message that has none. See JMS 1.1, 3.4.10.
const USUAL_PRIORITY: i64 = 4;
const MILLISECOND: u64 = 1_000_000;
/// Bytes of a head that can be read in the time of one comparison, roughly.
const BYTES_A_COMPARISON: usize = 16;

/// A message in a queue, with what its properties depend on.
#[derive(Clone, Copy, Debug)]
pub struct MessageProperties<'a> {
    /// The message.
    pub message: MessageView<'a>,
    /// The readers of all heads.
    pub readers: &'a HeadReaders,
    /// Whether the message may have been delivered before.
    pub redelivered: bool,
    /// When the message expires; `Time(0)` is never.
    pub expires: Time,
}

impl MessageProperties<'_> {
    fn common(&self) -> CommonProperties {
        self.readers.of(self.message.origin).common(self.message.head)
    }

    fn header(&self, name: &str) -> Option<Operand<'static>> {
        self.readers.of(self.message.origin).header(self.message.head, name).and_then(operand)
    }

    fn subject(&self) -> Option<Operand<'static>> {
        let header = SUBJECTS.iter().find_map(|name| self.header(name));
        header.or_else(|| self.common().kind.map(|kind| Operand::Text(kind.into())))
    }

    fn message_id(&self) -> Option<String> {
        self.common().message_id.and_then(|id| String::from_utf8(id).ok())
    }
}

impl Properties for MessageProperties<'_> {
    fn field(&self, field: Field<'_>) -> Option<Value> {
        let value = self.readers.of(self.message.origin).field(self.message.head, field);
        value.or_else(|| (field == Field::Priority).then_some(Value::Int64(USUAL_PRIORITY)))
    }

    fn effort(&self) -> usize {
        1 + self.message.head.len() / BYTES_A_COMPARISON
    }

    fn property(&self, name: &str) -> Option<Operand<'_>> {
        let text = |text: String| Some(Operand::Text(Cow::Owned(text)));
        let bytes =
            |bytes: Option<Vec<u8>>| bytes.and_then(|bytes| String::from_utf8(bytes).ok()).and_then(text);
        match name {
            "JMSDeliveryMode" | "amqp.delivery_mode" => {
                let mode = if self.message.persistent { "PERSISTENT" } else { "NON_PERSISTENT" };
                Some(Operand::Text(Cow::Borrowed(mode)))
            }
            "amqp.durable" => Some(Operand::Boolean(self.message.persistent)),
            "JMSPriority" | "amqp.priority" => {
                Some(Operand::Exact(self.common().priority.map_or(USUAL_PRIORITY, i64::from)))
            }
            "JMSRedelivered" | "amqp.redelivered" => Some(Operand::Boolean(self.redelivered)),
            "JMSMessageID" => {
                let id = self.message_id()?;
                text(if id.starts_with(ID) { id } else { format!("{ID}{id}") })
            }
            "amqp.message_id" => self.message_id().and_then(text),
            "JMSCorrelationID" | "amqp.correlation_id" => bytes(self.common().correlation_id),
            "JMSType" | "amqp.jms_type" => self.header(JMS_TYPE).or_else(|| self.subject()),
            "amqp.subject" => self.subject(),
            "JMSTimestamp" | "amqp.creation_time" => {
                let common = self.common();
                common
                    .timestamp_milliseconds
                    .or(common.timestamp)
                    .and_then(|time| i64::try_from(time).ok())
                    .map(Operand::Exact)
            }
            "JMSExpiration" | "amqp.absolute_expiry_time" => {
                i64::try_from(self.expires.0 / MILLISECOND).ok().map(Operand::Exact)
            }
            "JMSReplyTo" | "amqp.reply_to" => {
                let (exchange, key) = self.common().reply_to?;
                text(address(&exchange, &key))
            }
            "JMSDestination" | "amqp.to" => text(address(self.message.exchange, self.message.routing_key)),
            "amqp.group_id" => self.header(GROUP_ID),
            "amqp.group_sequence" => self.header(GROUP_SEQUENCE),
            "JMSXUserID" => self.header(name).or_else(|| bytes(self.common().user_id)),
            field if field.starts_with(FIELD) => None,
            header => self.header(header),
        }
    }
}

/// The address of an exchange and a key, as clients of Qpid write it.
fn address(exchange: &str, key: &str) -> String {
    match (exchange, key) {
        ("", key) => key.to_owned(),
        (exchange, "") => exchange.to_owned(),
        (exchange, key) => format!("{exchange}/{key}"),
    }
}

pub(crate) fn operand(value: Value) -> Option<Operand<'static>> {
    Some(match value {
        Value::Boolean(boolean) => Operand::Boolean(boolean),
        Value::Float32(number) => Operand::Approximate(number.into()),
        Value::Float64(number) => Operand::Approximate(number),
        Value::Decimal { scale, mantissa } => {
            Operand::Approximate(f64::from(mantissa) / 10_f64.powi(scale.into()))
        }
        Value::Timestamp(time) => Operand::Exact(i64::try_from(time).ok()?),
        Value::UInt64(number) if i64::try_from(number).is_err() => Operand::Approximate(number as f64),
        Value::Text(text) => Operand::Text(text.into()),
        // JMS clients that use 0-10 may send text without its encoding.
        Value::Bytes(bytes) => Operand::Text(String::from_utf8(bytes).ok()?.into()),
        Value::Int8(_)
        | Value::UInt8(_)
        | Value::Int16(_)
        | Value::UInt16(_)
        | Value::Int32(_)
        | Value::UInt32(_)
        | Value::Int64(_)
        | Value::UInt64(_) => Operand::Exact(value.as_integer()?),
        Value::Void | Value::List(_) | Value::Map(_) => return None,
    })
}
