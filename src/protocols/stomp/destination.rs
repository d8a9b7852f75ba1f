//! The destination header, and the queues that a frame declares. The rules are RabbitMQ's.

use crate::Fault;
use crate::frame::{Head, flag, invalid_header, number};
use base64::Engine;
use fairlead_arguments::declare::{Declared, RESERVED_PREFIX, queue_settings};
use fairlead_kernel::Value;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Setting, Values, deduplication};
use md5::{Digest, Md5};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::borrow::Cow;

const TOPIC_EXCHANGE: &str = "amq.topic";
pub(crate) const TEMPORARY_PREFIX: &str = "/temp-queue/";
pub(crate) const REPLY_PREFIX: &str = "/reply-queue/";
pub(crate) const SUBSCRIPTION_PREFIX: &str = "stomp-subscription-";
const PREFIXES: [&str; 6] =
    ["/queue/", "/topic/", "/exchange/", "/amq/queue/", REPLY_PREFIX, TEMPORARY_PREFIX];
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'+');

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Destination<'a> {
    /// A queue that is declared on first use.
    Queue(Cow<'a, str>),
    ExistingQueue(Cow<'a, str>),
    /// An exchange and a key.
    Exchange(Cow<'a, str>, Cow<'a, str>),
}

impl<'a> Destination<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Destination<'a>, Fault> {
        let invalid = |expected| invalid_header("destination", text, expected);
        let key = |part: &'a str| {
            let decoded = percent_decode_str(part).decode_utf8().ok();
            decoded.filter(|it| it.len() <= 255).ok_or_else(|| invalid("names of at most 255 bytes in UTF-8"))
        };
        let name =
            |part: &'a str| if part.is_empty() { Err(invalid("a name after the prefix")) } else { key(part) };
        let prefix = PREFIXES.into_iter().find(|prefix| text.starts_with(prefix)).unwrap_or_default();
        let rest = &text[prefix.len()..];
        Ok(match prefix {
            "/queue/" => Destination::Queue(name(rest)?),
            "/topic/" => Destination::Exchange(TOPIC_EXCHANGE.into(), name(rest)?),
            "/exchange/" => {
                let (exchange, pattern) = rest.split_once('/').unwrap_or((rest, ""));
                Destination::Exchange(name(exchange)?, key(pattern)?)
            }
            "/amq/queue/" | REPLY_PREFIX => Destination::ExistingQueue(name(rest)?),
            TEMPORARY_PREFIX => return Err(invalid("/temp-queue/ only in the header reply-to")),
            _ if text.starts_with('/') => {
                return Err(invalid(
                    "one that begins with /queue/, /topic/, /exchange/, /amq/queue/ or /reply-queue/",
                ));
            }
            _ => Destination::Queue(name(text)?),
        })
    }

    /// The exchange and the routing key of a message to this destination.
    pub(crate) fn route(&self) -> (&str, &str) {
        match self {
            Destination::Queue(name) | Destination::ExistingQueue(name) => ("", name),
            Destination::Exchange(exchange, key) => (exchange, key),
        }
    }
}

pub(crate) fn put_encoded(out: &mut Vec<u8>, prefix: &str, name: &str) {
    out.extend_from_slice(prefix.as_bytes());
    utf8_percent_encode(name, ENCODED).for_each(|part| out.extend_from_slice(part.as_bytes()));
}

/// Appends the destination of a message that was published with this exchange and key.
pub(crate) fn put_destination(out: &mut Vec<u8>, exchange: &str, key: &str) {
    match exchange {
        "" => put_encoded(out, "/queue/", key),
        TOPIC_EXCHANGE if !key.is_empty() => put_encoded(out, "/topic/", key),
        _ => {
            put_encoded(out, "/exchange/", exchange);
            put_encoded(out, if key.is_empty() { "" } else { "/" }, key);
        }
    }
}

/// The name of a durable subscription's queue. RabbitMQ hashes the Erlang term `{Key, Id}`, and a migration keeps its queues.
pub(crate) fn durable_queue_name(key: &str, id: &str) -> String {
    let mut term = Md5::new_with_prefix([0x83, 0x68, 2]);
    for text in [key, id] {
        let [high, low] = u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes();
        term.update(if text.is_empty() { vec![0x6a] } else { vec![0x6b, high, low] });
        term.update(text);
    }
    format!("{SUBSCRIPTION_PREFIX}{}", base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(term.finalize()))
}

/// What the headers of a frame say about its queue.
#[derive(Debug, Default)]
pub(crate) struct QueueHeaders {
    pub(crate) durable: Option<bool>,
    pub(crate) auto_delete: Option<bool>,
    pub(crate) exclusive: Option<bool>,
    arguments: Vec<(String, Value)>,
}

impl QueueHeaders {
    pub(crate) fn of(head: &Head<'_>) -> Result<QueueHeaders, Fault> {
        // On SEND, `persistent` and the header with the deduplication id describe the message.
        let is_send = head.command == "SEND";
        let mut arguments: Vec<(String, Value)> = Vec::new();
        for (name, text) in
            head.headers.iter().filter(|(name, _)| !is_send || name != deduplication::DEFAULT_HEADER)
        {
            let Some(argument) =
                Setting::of_argument(name).filter(|_| arguments.iter().all(|(known, _)| known != name))
            else {
                continue;
            };
            let value = match argument.values {
                Values::Number(..) => Value::Int64(number(name, text)?),
                Values::Flag => Value::Boolean(flag(name, text)?),
                _ => Value::Text(text.to_string()),
            };
            arguments.push((name.to_string(), value));
        }
        let alias = if is_send { None } else { head.flag("persistent")? };
        Ok(QueueHeaders {
            durable: head.flag("durable")?.or(alias),
            auto_delete: head.flag("auto-delete")?,
            exclusive: head.flag("exclusive")?,
            arguments,
        })
    }

    pub(crate) fn has_type(&self) -> bool {
        self.arguments.iter().any(|(name, _)| name == "x-queue-type")
    }

    /// Whether a subscription to an exchange outlives its connection.
    pub(crate) fn is_durable_subscription(&self) -> bool {
        self.durable == Some(true) && self.auto_delete == Some(false)
    }

    /// The request that declares the queue. Without queue headers it accepts an existing queue as it is.
    pub(crate) fn declaration(
        &self,
        name: &str,
        vhost: &str,
        is_subscription: bool,
    ) -> Result<Request, Fault> {
        if name.is_empty() || name.len() > 255 {
            return Err(invalid_header("x-queue-name", name, "1 to 255 bytes"));
        }
        if name.starts_with(RESERVED_PREFIX) {
            return Ok(Request::DeclareQueue { name: name.to_owned(), settings: None });
        }
        let (durable, auto_delete) =
            (self.durable.unwrap_or(!is_subscription), self.auto_delete.unwrap_or(is_subscription));
        let declared = Declared { name, vhost, durable, auto_delete, arguments: &self.arguments };
        let (name, settings) =
            (name.to_owned(), Box::new(queue_settings(&declared, self.exclusive == Some(true))?));
        let has_headers =
            self.durable.or(self.auto_delete).or(self.exclusive).is_some() || !self.arguments.is_empty();
        Ok(if has_headers {
            Request::DeclareQueue { name, settings: Some(settings) }
        } else {
            Request::EnsureQueue { name, settings }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_durable_subscription_has_the_name_that_rabbitmq_gives_it() {
        assert_eq!(durable_queue_name("y", "2"), "stomp-subscription-sp9IFofIS41H1KBE2ycUhQ");
    }

    #[test]
    fn the_destination_of_a_delivery_has_the_same_route() {
        for route in [("", "a/b:c"), ("amq.topic", "a.%2F\n"), ("amq.topic", ""), ("x/y", ""), ("x", "é/ü")]
        {
            let mut text = Vec::new();
            put_destination(&mut text, route.0, route.1);
            assert_eq!(Destination::parse(str::from_utf8(&text).unwrap()).unwrap().route(), route);
        }
    }
}
