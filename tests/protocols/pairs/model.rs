//! Messages and addresses, in the form that the generators, the clients and the rules share.

use std::fmt;

/// The exchange that holds the topics.
pub const TOPICS: &str = "amq.topic";
/// The header that carries a routing key of [`TOPICS`] as a reply address.
pub const REPLY_TO_TOPIC: &str = "x-reply-to-topic";
/// The descriptors of the body sections of AMQP 1.0.
pub const DATA: u8 = 0x75;
pub const AMQP_SEQUENCE: u8 = 0x76;
pub const AMQP_VALUE: u8 = 0x77;

/// A protocol, with the largest frame that an AMQP client receives, the level of MQTT, or the version of STOMP.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Protocol {
    Amqp091(usize),
    Amqp010(usize),
    Amqp100(usize),
    Mqtt(u8),
    Stomp(&'static str),
}

/// Bytes that a failure prints in short.
#[derive(Clone, Default, PartialEq)]
pub struct Octets(pub Vec<u8>);

impl fmt::Debug for Octets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\" ({} bytes)", self.0[..self.0.len().min(48)].escape_ascii(), self.0.len())
    }
}

/// The value of a property or header, or a structured body.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    Long(i64),
    Text(Octets),
    Bytes(Octets),
    List(Vec<Value>),
    Map(Vec<(Value, Value)>),
    /// Only in AMQP 1.0.
    Symbol(Octets),
    /// Only in AMQP 1.0.
    Described(u8, Box<Value>),
    /// Any other type, as its protocol's type code and the bytes that follow the code.
    Raw(u8, Octets),
}

impl Value {
    pub fn text(text: impl AsRef<[u8]>) -> Value {
        Value::Text(Octets(text.as_ref().to_vec()))
    }

    pub fn bytes(bytes: impl AsRef<[u8]>) -> Value {
        Value::Bytes(Octets(bytes.as_ref().to_vec()))
    }

    pub fn symbol(text: impl AsRef<[u8]>) -> Value {
        Value::Symbol(Octets(text.as_ref().to_vec()))
    }

    pub fn raw(code: u8, bytes: impl AsRef<[u8]>) -> Value {
        Value::Raw(code, Octets(bytes.as_ref().to_vec()))
    }

    /// The content of a string, or the encoding of a raw value.
    pub fn octets(&self) -> &[u8] {
        match self {
            Value::Text(it) | Value::Bytes(it) | Value::Symbol(it) | Value::Raw(_, it) => &it.0,
            other => panic!("expected a string, found {other:?}"),
        }
    }

    pub fn string(&self) -> String {
        str::from_utf8(self.octets()).expect("a string is UTF-8").to_owned()
    }

    /// The value of a map for a key that is a string or a symbol.
    pub fn get(&self, name: &str) -> Option<&Value> {
        let Value::Map(entries) = self else { return None };
        let keys = [Value::text(name), Value::symbol(name)];
        entries.iter().find(|(key, _)| keys.contains(key)).map(|(_, value)| value)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    Bytes(Octets),
    /// No body segment in AMQP 0-10.
    Missing,
    /// `amqp/map` or `amqp/list` in AMQP 0-10.
    Structured(Value),
    /// The descriptors and values of body sections of AMQP 1.0. AMQP 0-9-1 sends them with the type `amqp-1.0`.
    Sections(Vec<(u8, Value)>),
}

/// A message without its addresses.
#[derive(Clone, Debug)]
pub struct Content {
    /// By their names in the protocol's specification, except that each protocol has a `correlation-id`.
    pub properties: Vec<(&'static str, Value)>,
    pub headers: Vec<(Value, Value)>,
    pub body: Body,
}

impl Content {
    pub fn property(&self, name: &str) -> Option<&Value> {
        self.properties.iter().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub fn set(&mut self, name: &'static str, value: Value) {
        self.properties.retain(|(found, _)| *found != name);
        self.properties.push((name, value));
    }
}

/// An exchange and a routing key. With the default exchange, the key is the name of a queue.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    pub exchange: String,
    pub key: String,
}

/// A destination or a reply address, as a client writes it.
#[derive(Clone, Debug, PartialEq)]
pub enum Address {
    /// A queue in AMQP 0-9-1, an address in AMQP 1.0, a topic in MQTT, or a destination in STOMP.
    Text(String),
    /// Only in AMQP 0-10.
    Route(Route),
    /// A name that AMQP 1.0 marks as a topic with an annotation or a capability.
    JmsTopic(String),
    /// A routing key of [`TOPICS`]. As a reply address, it is the header [`REPLY_TO_TOPIC`].
    TopicKey(String),
}

/// A message that a client has received and decoded.
#[derive(Debug)]
pub struct Delivery {
    pub correlation_id: Option<Value>,
    pub reply_to: Option<Address>,
    pub body: Body,
    pub deviations: Vec<Deviation>,
}

/// A violation of AMQP 0-9-1 that the manual allows for some publishers. A client panics at any other violation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Deviation {
    /// The frame with the properties is larger than agreed.
    OversizedProperties,
    /// An id is not UTF-8.
    BinaryId,
}
