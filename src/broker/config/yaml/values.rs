//! Parsers for values. Each function returns a parser. For a wrong value, its error says what the value is
//! and what was expected.

use super::node::Value;
use super::units;
use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The result of a parser. The error is `WHAT IT IS, expected WHAT`.
pub type Parsed<T> = Result<T, String>;

/// A secret text. Its `Debug` form hides it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Returns the text itself.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// `true` or `false`.
pub fn boolean(value: &Value) -> Parsed<bool> {
    match value {
        Value::Boolean(value) => Ok(*value),
        other => Err(unexpected(other, "true or false")),
    }
}

/// A whole number within `range`.
pub fn integer<T>(range: RangeInclusive<T>) -> impl Fn(&Value) -> Parsed<T>
where
    T: TryFrom<i64> + PartialOrd + Display,
{
    move |value| {
        let number = match value {
            Value::Integer(number) => T::try_from(*number).ok().filter(|number| range.contains(number)),
            _ => None,
        };
        number.ok_or_else(|| {
            unexpected(value, &format!("a whole number from {} to {}", range.start(), range.end()))
        })
    }
}

/// One of these words, by its index.
pub fn word(words: &'static [&'static str]) -> impl Fn(&Value) -> Parsed<usize> {
    let choices: Vec<(&str, usize)> = words.iter().copied().zip(0..).collect();
    move |value| choice(&choices)(value)
}

/// A text of 1 to 255 bytes, which is the form of names in AMQP.
pub fn name(value: &Value) -> Parsed<String> {
    match text(value)? {
        text if (1..=255).contains(&text.len()) => Ok(text),
        text => Err(format!("a string of {} bytes, expected 1 to 255", text.len())),
    }
}

/// A text of at most 255 bytes, which is the form of routing keys.
pub fn key(value: &Value) -> Parsed<String> {
    match text(value)? {
        text if text.len() <= 255 => Ok(text),
        text => Err(format!("a string of {} bytes, expected at most 255", text.len())),
    }
}

/// A secret text that is not empty.
pub fn secret(value: &Value) -> Parsed<Secret> {
    match value {
        Value::Text(text) if text.is_empty() => Err("an empty string, expected a secret".to_owned()),
        Value::Text(text) => Ok(Secret(text.clone())),
        Value::Null => Err(unexpected(value, "a string")),
        // The message does not repeat the value, because it may be a secret.
        other => Err(format!("{}, expected a string: put it in quotes", kind(other))),
    }
}

/// Any text.
pub fn text(value: &Value) -> Parsed<String> {
    match value {
        Value::Text(text) => Ok(text.clone()),
        other @ (Value::Null | Value::List(_) | Value::Map(_)) => Err(unexpected(other, "a string")),
        other => Err(unexpected(other, "a string: put it in quotes")),
    }
}

/// An address with a port.
pub fn address(value: &Value) -> Parsed<SocketAddr> {
    let parsed = match value {
        Value::Text(text) => text.parse().ok(),
        _ => None,
    };
    parsed.ok_or_else(|| unexpected(value, "ADDRESS:PORT, such as 127.0.0.1:5672 or [::]:5672"))
}

/// A number of bytes within `range`.
pub fn size(range: RangeInclusive<u64>) -> impl Fn(&Value) -> Parsed<u64> {
    move |value| {
        let bytes = match value {
            Value::Integer(number) => u64::try_from(*number).ok(),
            Value::Text(text) => units::bytes(text),
            _ => None,
        };
        bytes.filter(|bytes| range.contains(bytes)).ok_or_else(|| {
            let (from, to) = (units::show_bytes(*range.start()), units::show_bytes(*range.end()));
            unexpected(value, &format!("a size from {from} to {to}, such as 128 MiB"))
        })
    }
}

/// A duration within `range`.
pub fn duration(range: RangeInclusive<Duration>) -> impl Fn(&Value) -> Parsed<Duration> {
    move |value| {
        let duration = match value {
            Value::Integer(0) => Some(Duration::ZERO),
            Value::Text(text) => units::duration(text),
            _ => None,
        };
        duration.filter(|duration| range.contains(duration)).ok_or_else(|| {
            let (from, to) = (units::show_duration(*range.start()), units::show_duration(*range.end()));
            unexpected(value, &format!("a duration from {from} to {to}, such as 30 s"))
        })
    }
}

/// One of these words.
pub fn choice<T: Clone>(choices: &[(&'static str, T)]) -> impl Fn(&Value) -> Parsed<T> {
    move |value| {
        let chosen = match value {
            Value::Text(text) => choices.iter().find(|(word, _)| word == text),
            _ => None,
        };
        chosen.map(|(_, choice)| choice.clone()).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            unexpected(value, &format!("one of {}", words.join(", ")))
        })
    }
}

/// `WHAT IT IS, expected WHAT`.
pub fn unexpected(value: &Value, expected: &str) -> String {
    format!("{}, expected {expected}", describe(value))
}

fn describe(value: &Value) -> String {
    match value {
        Value::Boolean(value) => format!("the boolean {value}"),
        Value::Integer(number) => format!("the number {number}"),
        Value::Float(number) => format!("the number {number}"),
        Value::Text(text) => format!("the string {text:?}"),
        other => kind(other).to_owned(),
    }
}

/// The type of a value, without the value.
pub fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "nothing",
        Value::Boolean(_) => "a boolean",
        Value::Integer(_) | Value::Float(_) => "a number",
        Value::Text(_) => "a string",
        Value::List(_) => "a sequence",
        Value::Map(_) => "a mapping",
    }
}

/// Accepts `auto`, and otherwise what `parse` accepts.
pub fn automatic<T>(parse: impl Fn(&Value) -> Parsed<T>) -> impl Fn(&Value) -> Parsed<Option<T>> {
    move |value| match value {
        Value::Text(text) if text == "auto" => Ok(None),
        other => parse(other).map(Some).map_err(|message| format!("{message}, or auto")),
    }
}
