//! Messages as the client holds them, and their header segment.

use super::{CommandNumber, Error};
use fairlead_amqp_0_10::codec::writer::put_vbin32;
use fairlead_amqp_0_10::codec::{Composite, DecodeError, Map, Reader, Value as Field};
use fairlead_amqp_0_10::spec::message::{
    self, AcceptMode, AcquireMode, DeliveryMode, DeliveryPriority, DeliveryProperties, MessageProperties,
};
use fairlead_amqp_0_10::translate::{map_content, to_map, to_value};
use fairlead_kernel::Value;

/// Where answers go.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplyTo {
    /// The exchange; empty is the default one.
    pub exchange: String,
    /// The routing key.
    pub routing_key: String,
}

/// A message. What is `None` is not sent, or did not come. Spec: structs `delivery-properties`, `message-properties`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Message {
    /// The content.
    pub body: Vec<u8>,
    /// Delivery: the routing key.
    pub routing_key: Option<String>,
    /// Delivery: the exchange that it came by; brokers write it.
    pub exchange: Option<String>,
    /// Delivery: 0 to 9.
    pub priority: Option<u8>,
    /// Delivery: persistent or not.
    pub durable: Option<bool>,
    /// Delivery: time to live in milliseconds.
    pub ttl: Option<u64>,
    /// Delivery: seconds since the Unix epoch; brokers write it.
    pub timestamp: Option<u64>,
    /// Delivery: it may have been delivered before; brokers write it.
    pub redelivered: bool,
    /// Delivery: a message that no queue takes is dropped and is no fault.
    pub discard_unroutable: bool,
    /// A UUID.
    pub message_id: Option<[u8; 16]>,
    /// Which question this answers.
    pub correlation_id: Option<Vec<u8>>,
    /// Where answers go.
    pub reply_to: Option<ReplyTo>,
    /// MIME type of the body.
    pub content_type: Option<String>,
    /// Encoding of the body.
    pub content_encoding: Option<String>,
    /// Who sent it.
    pub user_id: Option<Vec<u8>>,
    /// Which application sent it.
    pub app_id: Option<Vec<u8>>,
    /// The application's headers.
    pub headers: Option<Vec<(String, Value)>>,
}

/// A message that came.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// Its number, to accept, release or complete it by.
    pub number: CommandNumber,
    /// The subscription that it came by.
    pub destination: String,
    /// It is to be accepted, released or rejected.
    pub explicit: bool,
    /// It was browsed: others may have it.
    pub browsed: bool,
    /// The message.
    pub message: Message,
}

impl Message {
    /// The application header of that name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&Value> {
        self.headers.as_ref()?.iter().find(|(found, _)| found == name).map(|(_, value)| value)
    }

    /// Has this map for its content, as `amqp/map`.
    pub fn set_map(&mut self, entries: &[(String, Value)]) {
        self.body.clear();
        put_vbin32(&mut self.body, &map_content(entries));
        self.content_type = Some("amqp/map".to_owned());
    }

    /// The content, if its type says that it is a map or a list.
    ///
    /// # Errors
    /// It cannot be read as what it is to be.
    pub fn structured(&self) -> Result<Option<Value>, DecodeError> {
        let mut reader = Reader::new(&self.body);
        Ok(match self.content_type.as_deref() {
            Some("amqp/map") => Some(to_value(Field::Map(reader.map()?))?),
            Some("amqp/list") => Some(to_value(Field::read(0xa9, &mut reader)?)?),
            _ => None,
        })
    }

    /// The payload of the header segment.
    pub(super) fn put_header(&self, out: &mut Vec<u8>) {
        let delivery = DeliveryProperties {
            discard_unroutable: self.discard_unroutable,
            redelivered: self.redelivered,
            priority: self.priority.map(DeliveryPriority),
            delivery_mode: self
                .durable
                .map(|durable| if durable { DeliveryMode::PERSISTENT } else { DeliveryMode::NON_PERSISTENT }),
            ttl: self.ttl,
            routing_key: self.routing_key.as_deref(),
            ..DeliveryProperties::default()
        };
        delivery.put(out);
        let headers = self.headers.as_ref().map(|headers| map_content(headers));
        let message = MessageProperties {
            content_length: Some(self.body.len() as u64),
            message_id: self.message_id,
            correlation_id: self.correlation_id.as_deref(),
            reply_to: self.reply_to.as_ref().map(|reply_to| message::ReplyTo {
                exchange: Some(&reply_to.exchange),
                routing_key: Some(&reply_to.routing_key),
            }),
            content_type: self.content_type.as_deref(),
            content_encoding: self.content_encoding.as_deref(),
            user_id: self.user_id.as_deref(),
            app_id: self.app_id.as_deref(),
            application_headers: headers.as_deref().map(Map::from_content),
        };
        message.put(out);
    }

    fn take_delivery_properties(&mut self, found: &DeliveryProperties<'_>) {
        self.routing_key = found.routing_key.map(str::to_owned);
        self.exchange = found.exchange.map(str::to_owned);
        self.priority = found.priority.map(|priority| priority.0);
        self.durable = found.delivery_mode.map(|mode| mode == DeliveryMode::PERSISTENT);
        self.ttl = found.ttl;
        self.timestamp = found.timestamp;
        self.redelivered = found.redelivered;
        self.discard_unroutable = found.discard_unroutable;
    }

    fn take_message_properties(&mut self, found: &MessageProperties<'_>) -> Result<(), Error> {
        self.message_id = found.message_id;
        self.correlation_id = found.correlation_id.map(<[u8]>::to_vec);
        self.reply_to = found.reply_to.map(|reply_to| ReplyTo {
            exchange: reply_to.exchange.unwrap_or_default().to_owned(),
            routing_key: reply_to.routing_key.unwrap_or_default().to_owned(),
        });
        self.content_type = found.content_type.map(str::to_owned);
        self.content_encoding = found.content_encoding.map(str::to_owned);
        self.user_id = found.user_id.map(<[u8]>::to_vec);
        self.app_id = found.app_id.map(<[u8]>::to_vec);
        self.headers = found.application_headers.map(to_map).transpose()?;
        Ok(())
    }

    /// A message from its header segment and its body.
    fn decode(header: &[u8], body: Vec<u8>) -> Result<Message, Error> {
        let mut message = Message { body, ..Message::default() };
        let mut reader = Reader::new(header);
        while !reader.is_empty() {
            let found = reader.struct32()?;
            match found.code {
                <DeliveryProperties<'_> as Composite>::CODE => {
                    message.take_delivery_properties(&DeliveryProperties::decode(found.fields)?);
                }
                <MessageProperties<'_> as Composite>::CODE => {
                    message.take_message_properties(&MessageProperties::decode(found.fields)?)?;
                }
                // Structs of others are passed over. Spec: class message, "struct types of the header segment".
                _ => {}
            }
        }
        Ok(message)
    }
}

impl Delivery {
    pub(super) fn decode(
        number: u64,
        arguments: &[u8],
        header: &[u8],
        body: Vec<u8>,
    ) -> Result<Delivery, Error> {
        let transfer = message::Transfer::decode(arguments)?;
        Ok(Delivery {
            number: CommandNumber(number),
            destination: transfer.destination.unwrap_or_default().to_owned(),
            // Spec: an absent accept-mode of a transfer is none.
            explicit: transfer.accept_mode == Some(AcceptMode::EXPLICIT),
            browsed: transfer.acquire_mode == Some(AcquireMode::NOT_ACQUIRED),
            message: Message::decode(header, body)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_comes_back_as_it_was_sent() {
        let message = Message {
            body: b"body".to_vec(),
            routing_key: Some("key".to_owned()),
            priority: Some(7),
            durable: Some(true),
            ttl: Some(1000),
            redelivered: true,
            message_id: Some([7; 16]),
            correlation_id: Some(vec![0, 255]),
            reply_to: Some(ReplyTo { exchange: "amq.direct".to_owned(), routing_key: "back".to_owned() }),
            content_type: Some("text/plain".to_owned()),
            user_id: Some(b"guest".to_vec()),
            app_id: Some(b"qmf2".to_vec()),
            headers: Some(vec![("a".to_owned(), Value::Int64(-1)), ("b".to_owned(), Value::Void)]),
            ..Message::default()
        };
        let mut header = Vec::new();
        message.put_header(&mut header);
        // A struct of somebody else's.
        header.extend_from_slice(&[0, 0, 0, 4, 0x77, 1, 0, 0]);
        assert_eq!(Message::decode(&header, b"body".to_vec()).unwrap(), message);
        assert!(Message::decode(&header[..header.len() - 1], Vec::new()).is_err());
    }
}
