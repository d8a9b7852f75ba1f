//! Reads encoded message properties for the kernel: once when a message comes in, and whenever a queue or
//! exchange needs a header.

use super::names::REPLY_TO;
use super::values::to_value;
use crate::codec::properties::{Scan, Span, scan};
use crate::codec::{Table, Value as Field};
use crate::connection::incoming::batch::HeadFacts;
use crate::error::Fault;
use crate::spec::BasicProperties;
use fairlead_kernel::delay::{DELIVERY_DELAY, DELIVERY_TIME, due_time};
use fairlead_kernel::message::{HeadEdit, History};
use fairlead_kernel::properties::{CommonProperties, PROPERTY_PREFIX};
use fairlead_kernel::settings::EXPIRY_MAX;
use fairlead_kernel::{HeadReader, Time, Value};

fn property_of(head: &[u8], property: &str) -> Option<Value> {
    let properties = BasicProperties::decode(head).ok()?;
    let bytes = match property {
        "message_id" => properties.message_id,
        "correlation_id" => properties.correlation_id,
        "timestamp" => return properties.timestamp.map(Value::Timestamp),
        _ => None,
    };
    bytes.map(|bytes| to_value(Field::LongString(bytes)))
}

/// Reads the heads of AMQP 0-9-1 messages.
#[derive(Clone, Copy, Debug)]
pub struct Heads;

/// The reader for [`fairlead_kernel::message::HeadReaders`].
pub static HEAD_READER: Heads = Heads;

impl HeadReader for Heads {
    fn text_header<'a>(&self, head: &'a [u8], name: &str) -> Option<&'a [u8]> {
        super::text_header(head, name)
    }

    fn edited(&self, head: &[u8], edit: &HeadEdit) -> Option<Vec<u8>> {
        super::text_headers::edited(head, edit)
    }

    fn with_text_header(&self, head: &[u8], name: &str, text: &str) -> Option<Vec<u8>> {
        super::with_text_header(head, name, text)
    }

    fn header(&self, head: &[u8], name: &str) -> Option<Value> {
        match name.strip_prefix(PROPERTY_PREFIX) {
            Some(property) => property_of(head, property),
            None => headers_of(head)?.get(name).map(to_value),
        }
    }

    fn headers(&self, head: &[u8]) -> Vec<(String, Value)> {
        headers_of(head).map(super::values::to_map).unwrap_or_default()
    }

    fn message_id(&self, head: &[u8]) -> Option<Value> {
        property_of(head, "message_id")
    }

    fn time_to_live(&self, head: &[u8]) -> Option<u64> {
        let found = scan(head).ok()?;
        parse_expiration(found.expiration?.of(head)).ok()
    }

    fn extra_keys(&self, head: &[u8], hidden: bool) -> Vec<String> {
        let Some(headers) = headers_of(head) else { return Vec::new() };
        let mut keys = Vec::new();
        for name in if hidden { &["CC", "BCC"][..] } else { &["CC"][..] } {
            let array = headers.get(name).and_then(|field| field.as_array()).unwrap_or_default();
            keys.extend(array.iter().filter_map(|field| match field {
                Field::LongString(key) => Some(String::from_utf8_lossy(key).into_owned()),
                _ => None,
            }));
        }
        keys
    }

    fn history(&self, head: &[u8]) -> History {
        headers_of(head).map(super::history::history_of).unwrap_or_default()
    }

    fn reply_route(&self, head: &[u8]) -> Option<(String, String)> {
        super::replies::route(BasicProperties::decode(head).ok()?.reply_to?)
    }

    fn common(&self, head: &[u8]) -> CommonProperties {
        super::foreign::common(head)
    }

    fn priority(&self, head: &[u8]) -> u8 {
        scan(head).ok().and_then(|found| found.priority).unwrap_or(0)
    }
}

/// The headers table of properties that were validated when they came in.
pub(super) fn headers_of(head: &[u8]) -> Option<Table<'_>> {
    let found = scan(head).ok()?;
    found.headers.map(|span: Span| Table::from_validated(span.of(head)))
}

/// The result of [`inspect`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inspected<'a> {
    pub(crate) facts: HeadFacts<'a>,
    /// Whether reply-to is the pseudo-queue of direct replies. It has to be replaced by the channel's
    /// address.
    pub(crate) direct_reply: bool,
}

/// Validates the properties of an incoming message, and finds what the engine needs.
#[inline]
pub(crate) fn inspect(properties: &[u8], now: Time) -> Result<Inspected<'_>, Fault> {
    let found = scan(properties)?;
    if found.flags == 0 { Ok(Inspected::default()) } else { inspect_found(properties, &found, now) }
}

#[inline]
fn inspect_found<'a>(properties: &'a [u8], found: &Scan, now: Time) -> Result<Inspected<'a>, Fault> {
    let persistent = match found.delivery_mode {
        // Some clients send 0 for "not set".
        None | Some(0 | 1) => false,
        Some(2) => true,
        // A client that meant "persistent" but sent a wrong value would lose messages at a restart.
        Some(other) => {
            return Err(Fault::precondition(format!("invalid message: {{delivery_mode_unknown,{other}}}")));
        }
    };
    let mut facts = HeadFacts { persistent, priority: found.priority.unwrap_or(0), ..HeadFacts::default() };
    if let Some(span) = found.user_id {
        facts.user_id = Some(user_id(span.of(properties))?);
    }
    if let Some(span) = found.expiration {
        facts.time_to_live = Some(expiration(span.of(properties))?);
    }
    if let Some(headers) = found.headers.map(|span| Table::from_validated(span.of(properties)))
        && headers.names().any(|name| is_extra_keys(name) || is_delay(name))
    {
        inspect_headers(headers, now, &mut facts)?;
    }
    let direct_reply = found.reply_to.is_some_and(|span| span.of(properties) == REPLY_TO.as_bytes());
    Ok(Inspected { facts, direct_reply })
}

fn user_id(bytes: &[u8]) -> Result<&str, Fault> {
    std::str::from_utf8(bytes).map_err(|_| Fault::precondition("user_id property is not UTF-8"))
}

#[inline]
fn is_extra_keys(name: &[u8]) -> bool {
    matches!(name, b"CC" | b"BCC")
}

#[inline]
fn is_delay(name: &[u8]) -> bool {
    name == DELIVERY_TIME.as_bytes() || name == DELIVERY_DELAY.as_bytes()
}

/// Finds the due time, and whether there are CC or BCC headers, which must be arrays.
#[inline(never)]
fn inspect_headers(headers: Table<'_>, now: Time, facts: &mut HeadFacts<'_>) -> Result<(), Fault> {
    let mut has_delay = false;
    for (name, field) in headers {
        has_delay |= is_delay(name.as_bytes());
        if is_extra_keys(name.as_bytes()) {
            facts.extra_keys = true;
            if field.as_array().is_none() {
                return Err(Fault::precondition(format!(
                    "invalid message: {{unacceptable_type_in_header,\"{name}\",{}}}",
                    field.type_name()
                )));
            }
        }
    }
    if has_delay {
        facts.due = due_time(|name| headers.get(name).map(to_value), now)
            .map_err(|error| Fault::precondition(error.to_string()))?;
    }
    Ok(())
}

fn expiration(bytes: &[u8]) -> Result<u64, Fault> {
    parse_expiration(bytes).map_err(|problem| {
        Fault::precondition(format!("invalid expiration '{}': {problem}", String::from_utf8_lossy(bytes)))
    })
}

/// Reads an expiration: a whole number of milliseconds as text. The error is RabbitMQ's term for what is
/// wrong.
fn parse_expiration(bytes: &[u8]) -> Result<u64, String> {
    let signs = usize::from(matches!(bytes.first(), Some(b'+' | b'-')));
    let digits = bytes[signs..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    if digits == 0 {
        return Err("no_integer".to_owned());
    }
    let (number, rest) = bytes.split_at(signs + digits);
    if !rest.is_empty() {
        return Err(format!("{{leftover_string,\"{}\"}}", String::from_utf8_lossy(rest)));
    }
    let text = std::str::from_utf8(number).unwrap_or_default();
    // A number that does not fit into 64 bits is too large in any case.
    match text.parse::<i64>() {
        Ok(number) if number < 0 => Err(format!("{{value_negative,{number}}}")),
        Ok(number) if number <= EXPIRY_MAX => Ok(number.unsigned_abs()),
        Ok(_) | Err(_) => Err(format!("{{value_too_big,{text}}}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_delivery_mode_is_refused() {
        let persistent = |delivery_mode| {
            let mut head = Vec::new();
            BasicProperties { delivery_mode, ..Default::default() }.encode(&mut head);
            inspect(&head, Time(0)).map(|found| found.facts.persistent).map_err(|fault| fault.text)
        };
        assert_eq!(
            [None, Some(0), Some(1), Some(2)].map(persistent),
            [Ok(false), Ok(false), Ok(false), Ok(true)]
        );
        for wrong in [3, 255] {
            let text = format!("invalid message: {{delivery_mode_unknown,{wrong}}}");
            assert_eq!(persistent(Some(wrong)), Err(text));
        }
    }

    #[test]
    fn expirations_are_integers_of_milliseconds_within_limits() {
        let check = |text: &str, expect: Result<u64, &str>| {
            assert_eq!(parse_expiration(text.as_bytes()), expect.map_err(str::to_owned), "{text}");
        };
        check("0", Ok(0));
        check("+60000", Ok(60_000));
        check("315360000000", Ok(315_360_000_000));
        check("315360000001", Err("{value_too_big,315360000001}"));
        check("99999999999999999999", Err("{value_too_big,99999999999999999999}"));
        check("-1", Err("{value_negative,-1}"));
        check("", Err("no_integer"));
        check("abc", Err("no_integer"));
        check("-", Err("no_integer"));
        check("10s", Err("{leftover_string,\"s\"}"));
    }
}
