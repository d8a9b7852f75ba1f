//! Validates an incoming message, and finds what the engine needs to know about it.

use super::sections::Sections;
use super::values::{elements, to_value};
use super::{DEFAULT_PRIORITY, MILLISECOND, names};
use crate::codec::{DecodeError, Encoded, Map, Reader, Value, code};
use crate::spec::{Header, Properties, descriptor};
use fairlead_kernel::Time;
use fairlead_kernel::delay::{self, InvalidDelay};
use fairlead_kernel::settings::EXPIRY_MAX;
use std::borrow::Cow;
use std::ops::Range;

/// The most bytes in the sections of a message other than its body.
pub const MAX_HEAD_BYTES: usize = 1 << 20;

/// Why a message is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// A section is malformed.
    #[error("malformed message: {0}")]
    Decode(#[from] DecodeError),
    /// The descriptor is not that of a section.
    #[error("the message contains the descriptor {0:#x}; expected a section (0x70 to 0x78)")]
    UnknownSection(u64),
    /// A section other than the body is repeated.
    #[error("the message repeats the section {0:#x}; expected it at most once")]
    RepeatedSection(u64),
    /// The body sections do not form one body.
    #[error(
        "expected a body of one amqp-value, consecutive data sections or consecutive amqp-sequence sections"
    )]
    MixedBody,
    /// See [`MAX_HEAD_BYTES`].
    #[error("the sections other than the body have {0} bytes; expected at most {MAX_HEAD_BYTES}")]
    HeadTooLarge(usize),
    /// A property or annotation, and the value that was expected in it.
    #[error("invalid {0}: expected {1}")]
    Invalid(&'static str, &'static str),
}

/// A valid message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incoming<'a> {
    /// The head to store. It is owned only if the message has a footer or misordered sections.
    pub head: Cow<'a, [u8]>,
    /// The body to store, which is a part of the parsed bytes.
    pub body: &'a [u8],
    /// Whether the message is persistent.
    pub durable: bool,
    /// The priority, or the standard's default.
    pub priority: u8,
    /// The milliseconds until the message expires, counted from its due time if it has one.
    pub time_to_live: Option<u64>,
    /// The future time before which the message must not be delivered.
    pub due: Option<Time>,
    /// Whether the annotation `x-cc` has further routing keys.
    pub extra_keys: bool,
    /// The user that the publisher claims to be.
    pub user_id: Option<&'a str>,
    /// The destination address.
    pub to: Option<&'a str>,
    /// The subject. It can be longer than a routing key may be.
    pub subject: Option<&'a str>,
    /// The annotation `x-opt-jms-dest`: 0 is a queue, 1 a topic, and 2 and 3 are their temporary kinds.
    pub jms_destination: Option<u8>,
}

/// Where the body lies in a message.
struct BodySpan {
    kind: u64,
    sections: Range<usize>,
    /// The offset at which the stored body starts.
    payload: usize,
}

/// Validates a complete message.
#[inline]
pub fn parse(bytes: &[u8], now: Time) -> Result<Incoming<'_>, MessageError> {
    let mut incoming = Incoming { priority: DEFAULT_PRIORITY, ..Incoming::default() };
    let mut reader = Reader::new(bytes);
    let offset = |reader: &Reader<'_>| bytes.len() - reader.rest().len();
    let (mut body, mut expiry) = (None::<BodySpan>, None);
    // One bit for each kind of section, in the standard's order.
    let (mut seen, mut is_ordered) = (0_u16, true);
    while !reader.rest().is_empty() {
        let (start, kind) = (offset(&reader), reader.descriptor()?);
        if !(descriptor::HEADER..=descriptor::FOOTER).contains(&kind) {
            return Err(MessageError::UnknownSection(kind));
        }
        let bit = 1 << (kind - descriptor::HEADER);
        match kind {
            descriptor::DATA..=descriptor::AMQP_VALUE => {
                let (length, end) = (read_body(kind, &mut reader)?, offset(&reader));
                body = Some(match body {
                    None => BodySpan {
                        kind,
                        sections: start..end,
                        payload: length.map_or(start, |length| end - length),
                    },
                    Some(BodySpan { kind: first, sections, .. })
                        if first == kind && kind != descriptor::AMQP_VALUE && sections.end == start =>
                    {
                        BodySpan { kind, sections: sections.start..end, payload: sections.start }
                    }
                    Some(_) => return Err(MessageError::MixedBody),
                });
            }
            _ if seen & bit != 0 => return Err(MessageError::RepeatedSection(kind)),
            descriptor::HEADER => incoming.read_header(&reader.fields()?),
            descriptor::PROPERTIES => expiry = incoming.read_properties(&mut reader)?,
            descriptor::MESSAGE_ANNOTATIONS => incoming.read_annotations(read_map(&mut reader)?, now)?,
            _ => _ = read_map(&mut reader)?,
        }
        is_ordered &= seen < bit << 1 && kind != descriptor::FOOTER;
        seen |= bit;
    }
    let (sections, payload) =
        body.map_or((bytes.len()..bytes.len(), bytes.len()), |body| (body.sections, body.payload));
    if bytes.len() - sections.len() > MAX_HEAD_BYTES {
        return Err(MessageError::HeadTooLarge(bytes.len() - sections.len()));
    }
    incoming.body = &bytes[payload..sections.end];
    incoming.head =
        if is_ordered { bytes[..payload].into() } else { reordered_head(bytes, sections, payload).into() };
    if let Some(expiry) = expiry {
        let start = incoming.due.unwrap_or(now).0 / MILLISECOND;
        let left = u64::try_from(expiry).unwrap_or(0).saturating_sub(start);
        incoming.time_to_live = Some(left.min(incoming.time_to_live.unwrap_or(EXPIRY_MAX.unsigned_abs())));
    }
    Ok(incoming)
}

/// Whether the bytes are valid body sections and nothing else.
pub(super) fn is_body(bytes: &[u8]) -> bool {
    let is_body_section = |section: Encoded<'_>| {
        matches!(section.descriptor(), Some(descriptor::DATA..=descriptor::AMQP_VALUE))
    };
    !bytes.is_empty()
        && crate::codec::List { count: u32::MAX, bytes }.all(is_body_section)
        && parse(bytes, Time(0)).is_ok()
}

#[cold]
fn reordered_head(bytes: &[u8], body: Range<usize>, payload: usize) -> Vec<u8> {
    let others = [&bytes[..body.start], &bytes[body.end..]].concat();
    Sections { body_prefix: &bytes[body.start..payload], ..Sections::split(&others) }.to_head()
}

/// Validates a body section. Returns the length of its payload if that can be stored without the section's prefix.
#[inline]
fn read_body(kind: u64, reader: &mut Reader<'_>) -> Result<Option<usize>, DecodeError> {
    Ok(match (kind, reader.rest().first().copied()) {
        // Proton-J encodes a missing list or binary as null.
        (descriptor::AMQP_SEQUENCE, Some(code::LIST_0 | code::LIST_8 | code::LIST_32 | code::NULL)) => {
            reader.encoded().map(|_| None)?
        }
        (descriptor::AMQP_SEQUENCE, _) => return Err(DecodeError::Expected("a list in an amqp-sequence")),
        (_, Some(code::NULL)) => reader.skip().map(|_| Some(0))?,
        (descriptor::DATA, _) | (_, Some(code::BINARY_8 | code::BINARY_32)) => Some(reader.binary()?.len()),
        (_, Some(code::STRING_8 | code::STRING_32)) => Some(reader.text()?.len()),
        _ => reader.encoded().map(|_| None)?,
    })
}

/// Validates a section that is a map. Proton-J encodes a missing map as null.
fn read_map<'a>(reader: &mut Reader<'a>) -> Result<Map<'a>, DecodeError> {
    if reader.rest().first() == Some(&code::NULL) { reader.skip() } else { reader.map() }
        .map(Encoded::entries)
}

impl<'a> Incoming<'a> {
    #[inline]
    fn read_header(&mut self, header: &Header) {
        self.durable = header.durable == Some(true);
        self.priority = header.priority.unwrap_or(DEFAULT_PRIORITY);
        self.time_to_live = time_to_live(header);
    }

    /// Returns the absolute expiry time. Proton sends 0 and an empty user id for fields that are not set.
    fn read_properties(&mut self, reader: &mut Reader<'a>) -> Result<Option<i64>, MessageError> {
        let properties: Properties<'a> = reader.fields()?;
        let user_id = properties.user_id.filter(|id| !id.is_empty()).map(str::from_utf8).transpose();
        self.user_id = user_id.map_err(|_| MessageError::Invalid("user-id", "a name in UTF-8"))?;
        (self.to, self.subject) = (properties.to, properties.subject);
        Ok(properties.absolute_expiry_time.filter(|time| *time != 0))
    }

    fn read_annotations(&mut self, annotations: Map<'a>, now: Time) -> Result<(), MessageError> {
        let (mut time, mut delay) = (None, None);
        for (key, value) in annotations {
            match key.value().as_text() {
                Some(names::JMS_DESTINATION) => {
                    self.jms_destination = value.value().as_integer().and_then(|kind| kind.try_into().ok())
                }
                Some(names::DELIVERY_TIME) => time = Some(value),
                Some(names::SCHEDULED_TIME) if matches!(value.value(), Value::Timestamp(0..)) => {
                    time = time.or(Some(value))
                }
                Some(names::LONG_TTL) => {
                    self.time_to_live = self.time_to_live.or(long_time_to_live(value.value()))
                }
                Some(names::DELIVERY_DELAY) => delay = Some(value),
                Some(names::EXTRA_KEYS) if is_key_list(value) => self.extra_keys = true,
                Some(names::EXTRA_KEYS) => {
                    return Err(MessageError::Invalid(
                        names::EXTRA_KEYS,
                        "a list of strings of at most 255 bytes",
                    ));
                }
                _ => {}
            }
        }
        if time.is_some() || delay.is_some() {
            self.due = due_time(time, delay, now)?;
        }
        Ok(())
    }
}

/// The value of [`names::LONG_TTL`], if it is valid.
pub(super) fn long_time_to_live(value: Value<'_>) -> Option<u64> {
    let ttl = u64::try_from(value.as_integer()?).ok()?;
    (ttl > u64::from(u32::MAX)).then(|| ttl.min(EXPIRY_MAX.unsigned_abs()))
}

/// The `ttl` in milliseconds. As in JMS and AMQP 0-10, 0 means that the message does not expire.
#[inline]
pub(super) fn time_to_live(header: &Header) -> Option<u64> {
    header.ttl.filter(|ttl| *ttl != 0).map(u64::from)
}

fn is_key_list(value: Encoded<'_>) -> bool {
    matches!(value.value(), Value::List(_) | Value::Array(_))
        && elements(value.value())
            .all(|key| key.as_text().is_some_and(|key| key.len() <= usize::from(u8::MAX)))
}

/// The due time that the annotations of a `modified` outcome ask for.
pub(crate) fn retry_time(annotations: Encoded<'_>, now: Time) -> Result<Option<Time>, MessageError> {
    let value = |name| annotations.entries().get(name);
    due_time(value(names::DELIVERY_TIME), value(names::DELIVERY_DELAY), now)
}

fn due_time(
    time: Option<Encoded<'_>>,
    delay: Option<Encoded<'_>>,
    now: Time,
) -> Result<Option<Time>, MessageError> {
    let header = |name: &str| {
        let value = if name == names::DELIVERY_TIME { time? } else { delay? };
        Some(match value.value() {
            // The kernel's timestamps have whole seconds, which would make the message due too early.
            Value::Timestamp(time) if name == names::DELIVERY_TIME => fairlead_kernel::Value::Int64(time),
            _ => to_value(value).unwrap_or(fairlead_kernel::Value::Void),
        })
    };
    delay::due_time(header, now).map_err(|error| match error {
        InvalidDelay::Type(name) => MessageError::Invalid(name, "an integer number of milliseconds"),
        InvalidDelay::NotANumber(name) => MessageError::Invalid(name, "a number of milliseconds"),
        InvalidDelay::TooFar(name) => MessageError::Invalid(name, "a time at most ten years ahead"),
    })
}
