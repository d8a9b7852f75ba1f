//! How clients configure a stream and its readers: the retention settings, and the arguments of a consumer.

use crate::ids::Time;
use crate::message::{HeadReaders, MessageView};
use crate::settings::{ConsumerSettings, Limits};
use crate::value::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The consumer argument that says where to start, and the header with the offset of a delivery.
pub const OFFSET: &str = "x-stream-offset";
/// The consumer argument that gives the start as milliseconds since 1970.
pub const TIMESTAMP: &str = "x-stream-timestamp";
/// The consumer argument with the wanted values of [`FILTER_VALUE`].
pub const FILTER: &str = "x-stream-filter";
/// The consumer argument that also selects the messages without a [`FILTER_VALUE`].
pub const MATCH_UNFILTERED: &str = "x-stream-match-unfiltered";
/// The message header with which [`FILTER`] is compared.
pub const FILTER_VALUE: &str = "x-stream-filter-value";
/// The consumer argument with the name under which the broker stores the consumer's offset.
pub const CONSUMER_NAME: &str = "x-stream-consumer-name";
/// LavinMQ's consumer argument that stores the offset under the consumer tag.
pub const AUTOMATIC_TRACKING: &str = "x-stream-automatic-offset-tracking";

/// The highest offset that a consumer, an operator or a bridge may name. It leaves the stream as many offsets again.
pub const MAX_OFFSET: u64 = 1 << 51;
/// A stream keeps this many bytes even if its limit is lower, so that readers at its end get every message.
const MIN_BYTES: u64 = 4 << 20;
/// The longest name of a stored offset, in bytes.
pub const MAX_NAME_BYTES: usize = 255;

/// Describes the values that [`parse_age`] accepts.
pub const EXPECTED_AGE: &str = "a positive integer followed by Y, M, D, h, m or s, such as 7D";

/// The milliseconds of an age such as `7D`, or `None` if the value is not one.
#[must_use]
pub fn parse_age(value: &Value) -> Option<u64> {
    let (unit, digits) = value.as_bytes()?.split_last()?;
    let seconds = match unit {
        b'Y' => 365 * 86_400,
        b'M' => 30 * 86_400,
        b'D' => 86_400,
        b'h' => 3_600,
        b'm' => 60,
        b's' => 1,
        _ => return None,
    };
    let digits = str::from_utf8(digits).ok().filter(|it| it.bytes().all(|byte| byte.is_ascii_digit()))?;
    digits.parse::<u64>().ok().filter(|count| *count > 0).map(|count| count.saturating_mul(seconds * 1000))
}

/// The shortest text for which [`parse_age`] returns these milliseconds, in days or a smaller unit.
#[must_use]
pub fn format_age(milliseconds: u64) -> String {
    let seconds = milliseconds / 1000;
    let units = [(86_400, 'D'), (3_600, 'h'), (60, 'm')];
    let (length, unit) =
        units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, 's'));
    format!("{}{unit}", seconds / length)
}

/// What a stream keeps, besides its limit on bytes. `None` is not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Retention {
    /// Messages are removed this many milliseconds after their arrival.
    pub max_age: Option<u64>,
    /// Lowers the number of bytes that a stream keeps even if its limit on bytes is smaller.
    pub segment_bytes: Option<u64>,
}

impl Limits {
    /// The bytes that a stream keeps. `None` if it has no limit on bytes.
    #[must_use]
    pub fn kept_bytes(&self) -> Option<u64> {
        let segment_bytes = self.retention.as_ref().and_then(|retention| retention.segment_bytes);
        Some(self.max_bytes?.max(segment_bytes.unwrap_or(MIN_BYTES).clamp(1, MIN_BYTES)))
    }
}

/// Where a reader starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    First,
    Last,
    Next,
    Offset(u64),
    /// At the first message that arrived at this time or later.
    Time(Time),
    /// At the first message that is at most this many milliseconds old.
    Age(u64),
}

/// The stream arguments of a consumer.
#[derive(Clone, Debug)]
pub(crate) struct ReaderOptions {
    pub(crate) start: Start,
    /// The name of the stored offset.
    pub(crate) name: Option<Arc<str>>,
    /// The consumer's tag, for reports.
    pub(crate) tag: Arc<str>,
    filter: Option<BTreeSet<Vec<u8>>>,
    matches_unfiltered: bool,
}

/// Whether a consumer asks for a stored offset.
#[must_use]
pub fn stores_offset(settings: &ConsumerSettings) -> bool {
    settings.arguments.iter().any(|(name, _)| name == CONSUMER_NAME || name == AUTOMATIC_TRACKING)
}

/// Whether a stream would store the offset of this consumer.
#[must_use]
pub fn has_consumer_name(settings: &ConsumerSettings) -> bool {
    ReaderOptions::of(settings).is_ok_and(|options| options.name.is_some())
}

impl ReaderOptions {
    /// Returns the name of an invalid argument, and what was expected.
    pub(crate) fn of(settings: &ConsumerSettings) -> Result<ReaderOptions, (&'static str, &'static str)> {
        let find = |name: &str| settings.arguments.iter().find(|it| it.0 == name).map(|it| &it.1);
        let flag = |name: &'static str| match find(name) {
            None => Ok(false),
            Some(Value::Boolean(flag)) => Ok(*flag),
            Some(_) => Err((name, "a boolean")),
        };
        if find("x-priority").is_some() {
            return Err(("x-priority", "no priority, because every reader gets every message"));
        }
        let start = match (find(OFFSET), find(TIMESTAMP)) {
            (Some(_), Some(_)) => return Err((TIMESTAMP, "either it or x-stream-offset")),
            (Some(offset), None) => start_of(offset)
                .ok_or((OFFSET, "first, last, next, an integer, a timestamp, or an interval such as 1h"))?,
            (None, Some(time)) => {
                let milliseconds = time.as_integer().ok_or((TIMESTAMP, "milliseconds since 1970"))?;
                Start::Time(Time(0).after_milliseconds(milliseconds.max(0).unsigned_abs()))
            }
            (None, None) if settings.browse => Start::First,
            (None, None) => Start::Next,
        };
        let name = match (find(CONSUMER_NAME), flag(AUTOMATIC_TRACKING)?) {
            (Some(name), _) => {
                Some(name.as_bytes().and_then(|it| str::from_utf8(it).ok()).unwrap_or_default())
            }
            // A tag that the broker has generated never comes back.
            (None, true) if settings.tag.starts_with("amq.ctag-") => {
                return Err((AUTOMATIC_TRACKING, "a consumer tag that the client has chosen"));
            }
            (None, true) => Some(settings.tag.as_str()),
            (None, false) => None,
        };
        if name.is_some_and(|name| name.is_empty() || name.len() > MAX_NAME_BYTES) {
            return Err((CONSUMER_NAME, "a string of 1 to 255 bytes"));
        }
        let filter = find(FILTER)
            .map(|filter| {
                filter_values(filter).ok_or((FILTER, "a string, or an array of one or more strings"))
            })
            .transpose()?;
        Ok(ReaderOptions {
            start,
            name: name.map(Arc::from),
            tag: settings.tag.as_str().into(),
            filter,
            matches_unfiltered: flag(MATCH_UNFILTERED)?,
        })
    }

    /// Whether the filter selects a message.
    pub(crate) fn selects(&self, message: &MessageView<'_>, readers: &HeadReaders) -> bool {
        let Some(wanted) = &self.filter else { return true };
        match readers.of(message.origin).header(message.head, FILTER_VALUE) {
            // RabbitMQ's clients for AMQP 1.0 give an empty value to messages that have none.
            Some(value) if self.matches_unfiltered && value.as_bytes().is_some_and(<[u8]>::is_empty) => true,
            Some(value) => value.as_bytes().is_some_and(|value| wanted.contains(value)),
            None => self.matches_unfiltered,
        }
    }
}

fn start_of(value: &Value) -> Option<Start> {
    Some(match (value, value.as_bytes()) {
        (_, Some(b"first")) => Start::First,
        (_, Some(b"last")) => Start::Last,
        (_, Some(b"next")) => Start::Next,
        (_, Some(_)) => Start::Age(parse_age(value)?),
        (Value::Timestamp(seconds), _) => {
            Start::Time(Time(0).after_milliseconds(seconds.saturating_mul(1000)))
        }
        (Value::UInt64(offset), _) => Start::Offset((*offset).min(MAX_OFFSET)),
        _ => u64::try_from(value.as_integer()?).map_or(Start::First, |it| Start::Offset(it.min(MAX_OFFSET))),
    })
}

fn filter_values(value: &Value) -> Option<BTreeSet<Vec<u8>>> {
    let values = if let Value::List(values) = value { values } else { std::slice::from_ref(value) };
    let values: Option<BTreeSet<_>> = values.iter().map(|it| Some(it.as_bytes()?.to_vec())).collect();
    values.filter(|values| !values.is_empty())
}
