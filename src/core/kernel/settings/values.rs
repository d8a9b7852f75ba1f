//! The types of settings, and the parser of their values. Each protocol words an [`InvalidValue`] in its own way.

use super::EXPIRY_MAX;
use crate::delivery_limits::Rate;
use crate::stream::{EXPECTED_AGE, format_age, parse_age};
use crate::value::Value;

/// The longest name in bytes. Names are short strings in AMQP 0-9-1.
const LONGEST_NAME: usize = 255;
/// The longest list of [`Values::Names`].
const MOST_NAMES: usize = 8;

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    /// An integer from the first to the second. If the first is -1, that value means that there is no limit.
    Number(i64, i64, Unit),
    /// A [`Rate`].
    Rate,
    /// An age such as `7D`.
    Age,
    /// Any string.
    Text,
    /// A string of at most 255 bytes.
    Name,
    /// A name, or a list of up to eight names.
    Names,
    /// True or false.
    Flag,
    /// One of these words.
    Word(&'static [&'static str]),
}

/// What a number counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A number of messages.
    Messages,
    /// A size.
    Bytes,
    /// A duration.
    Milliseconds,
    /// Another unit, with its label in the console.
    Other(&'static str),
}

/// Where a value comes from, which decides how strictly it is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// A new queue argument.
    Argument,
    /// A new policy. As in RabbitMQ, its times have no upper limit.
    Policy,
    /// A stored queue or policy, which may never have been checked. A number that is too large is clamped.
    Stored,
}

/// Why a setting does not accept a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidValue {
    /// The value has the wrong type.
    Type,
    /// This number is outside the range.
    Range(i64),
    /// The value is an unknown word, is too long, or is malformed.
    Content,
}

/// A valid value. Rates, ages, flags and the indexes of words are numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Parsed {
    Number(u64),
    Text(String),
    Names(Vec<String>),
}

fn highest(most: i64, source: ValueSource) -> i64 {
    if most == EXPIRY_MAX && source != ValueSource::Argument { i64::MAX } else { most }
}

impl Values {
    /// Parses a value. Returns `None` for the number -1, which means that there is no limit.
    pub(super) fn parse(self, value: &Value, source: ValueSource) -> Result<Option<Parsed>, InvalidValue> {
        use InvalidValue::{Content, Range, Type};
        let is_stored = source == ValueSource::Stored;
        let text = |value: &Value| value.as_string().ok_or(Type);
        let name =
            |value| Some(text(value)?).filter(|it| is_stored || it.len() <= LONGEST_NAME).ok_or(Content);
        Ok(Some(match (self, value) {
            (Values::Number(least, most, _), _) => {
                let (number, most) = (value.as_integer().ok_or(Type)?, highest(most, source));
                if number < least || (number > most && !is_stored) {
                    return Err(Range(number));
                }
                return Ok(u64::try_from(number.min(most)).ok().map(Parsed::Number));
            }
            (Values::Rate, _) => Parsed::Number(Rate::of(value).ok_or(Content)?.0),
            (Values::Age, _) => Parsed::Number(text(value).and(parse_age(value).ok_or(Content))?),
            (Values::Text, _) => Parsed::Text(text(value)?),
            (Values::Name, _) => Parsed::Text(name(value)?),
            (Values::Names, Value::List(names)) if (1..=MOST_NAMES).contains(&names.len()) => {
                Parsed::Names(names.iter().map(name).collect::<Result<_, _>>()?)
            }
            (Values::Names, _) => Parsed::Names(vec![name(value)?]),
            (Values::Flag, Value::Boolean(flag)) => Parsed::Number((*flag).into()),
            (Values::Flag, _) => return Err(Type),
            (Values::Word(words), _) => {
                let given = text(value)?;
                Parsed::Number(words.iter().position(|word| *word == given).ok_or(Content)? as u64)
            }
        }))
    }

    /// Parses a stored value. An invalid one has no effect.
    pub(super) fn read(self, value: &Value) -> Option<Parsed> {
        self.parse(&self.coerce(value), ValueSource::Stored).ok()?
    }

    /// Converts the loose types of AMQP 0-10 and HTTP clients: strings for numbers and flags, and bytes for strings.
    #[must_use]
    pub fn coerce(self, value: &Value) -> Value {
        let word = || value.parse::<String>()?.to_ascii_lowercase().parse().ok();
        let converted = match (self, value) {
            (Values::Number(..), _) => value.parse().map(Value::Int64),
            (Values::Flag, _) => value.as_count().map(|number| number != 0).or_else(word).map(Value::Boolean),
            (Values::Names, Value::List(names)) => {
                Some(Value::List(names.iter().map(|it| Values::Name.coerce(it)).collect()))
            }
            _ => value.as_bytes().map(|bytes| Value::text_or_bytes(bytes.to_vec())),
        };
        converted.unwrap_or_else(|| value.clone())
    }

    /// The value as a user would write it.
    pub(super) fn format(self, parsed: Parsed) -> Value {
        match (self, parsed) {
            (Values::Rate, Parsed::Number(rate)) => Value::Float64(Rate(rate).per_second()),
            (Values::Age, Parsed::Number(age)) => Value::Text(format_age(age)),
            (Values::Flag, Parsed::Number(flag)) => Value::Boolean(flag != 0),
            (Values::Word(words), Parsed::Number(index)) => Value::Text(words[index as usize].to_owned()),
            (_, Parsed::Number(number)) => Value::UInt64(number),
            (_, Parsed::Text(text)) => Value::Text(text),
            (_, Parsed::Names(names)) if names.len() == 1 => Value::Text(names.concat()),
            (_, Parsed::Names(names)) => Value::List(names.into_iter().map(Value::Text).collect()),
        }
    }

    /// Describes the valid values, for error messages.
    #[must_use]
    pub fn expected(self, source: ValueSource) -> String {
        match self {
            Values::Number(least, most, _) => {
                format!("a whole number from {least} to {}", highest(most, source))
            }
            Values::Rate => Rate::EXPECTED.to_owned(),
            Values::Age => EXPECTED_AGE.to_owned(),
            Values::Text => "a string".to_owned(),
            Values::Name => format!("a string of at most {LONGEST_NAME} bytes"),
            Values::Names => {
                format!("a name of at most {LONGEST_NAME} bytes, or a list of 1 to {MOST_NAMES} names")
            }
            Values::Flag => "true or false".to_owned(),
            Values::Word(words) => format!("one of {}", words.join(", ")),
        }
    }
}
