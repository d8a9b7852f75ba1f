//! Reads the arguments of queue.declare. Numbers and flags may be given as text, as with Apache qpidd.

use crate::error::Fault;
use fairlead_kernel::Value;
use fairlead_kernel::settings::{QueueSettings, SETTINGS, ValueSource, Values};

/// The arguments as the client sent them.
pub(super) struct Arguments(pub(super) Vec<(String, Value)>);

impl Arguments {
    fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value)
    }

    /// Stores the arguments that AMQP 0-9-1 has too. 0 and an empty text count as not given, as in Apache qpidd.
    pub(super) fn store_common(&self, settings: &mut QueueSettings) -> Result<(), Fault> {
        for setting in SETTINGS {
            let Some((name, given)) = setting.name_0_10.and_then(|name| Some((name, self.get(name)?))) else {
                continue;
            };
            let value = match (setting.values, given) {
                (Values::Number(..), _) => self.number(name)?.filter(|it| *it > 0).map(Value::UInt64),
                (Values::Flag, _) => Some(Value::Boolean(self.flag(name)?)),
                (Values::Rate, _) | (Values::Names, Value::List(_)) => Some(setting.values.coerce(given)),
                _ => self.text(name).filter(|text| !text.is_empty()).map(Value::Text),
            };
            if value.is_some_and(|value| setting.store(&value, settings).is_err()) {
                let expected = setting.values.expected(ValueSource::Argument);
                return Err(Fault::invalid(format!("{name} is invalid, expected {expected}")));
            }
        }
        Ok(())
    }

    /// Whether any of these arguments is given.
    pub(super) fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.get(name).is_some())
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        let bytes = self.get(name)?.as_bytes()?;
        Some(String::from_utf8_lossy(bytes).into_owned())
    }

    /// Reads a number, which may be a text.
    ///
    /// # Errors
    /// The value is not a number, not whole, or below 0.
    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Fault> {
        self.get(name).map(|value| number(name, value)).transpose()
    }

    /// Reads the first of these arguments that is given, as a number.
    pub(super) fn number_of(&self, names: &[&str]) -> Result<Option<u64>, Fault> {
        names.iter().find_map(|name| self.number(name).transpose()).transpose()
    }

    /// Reads all arguments with this prefix. The rest of their names and their values are numbers.
    pub(super) fn numbered(&self, prefix: &str) -> Result<Vec<(u64, u64)>, Fault> {
        let mut found = Vec::new();
        for (name, value) in &self.0 {
            if let Some(rest) = name.strip_prefix(prefix) {
                let wrong = || Fault::invalid(format!("{name}: expected a whole number after {prefix}"));
                found.push((rest.parse().map_err(|_| wrong())?, number(name, value)?));
            }
        }
        Ok(found)
    }

    /// Reads a boolean, which may be a text or a number.
    ///
    /// # Errors
    /// The value is nothing of that.
    pub(super) fn flag(&self, name: &str) -> Result<bool, Fault> {
        match self.get(name) {
            None | Some(Value::Void) => Ok(false),
            Some(Value::Boolean(flag)) => Ok(*flag),
            Some(value) => match value.as_bytes() {
                Some(text) if text.eq_ignore_ascii_case(b"true") => Ok(true),
                Some(text) if text.eq_ignore_ascii_case(b"false") => Ok(false),
                _ => Ok(number(name, value)? != 0),
            },
        }
    }
}

fn number(name: &str, value: &Value) -> Result<u64, Fault> {
    let number = match value {
        Value::UInt64(number) => Some(*number),
        other => other.as_count(),
    };
    number.ok_or_else(|| {
        let found = match (value.as_integer(), value.as_bytes()) {
            (Some(number), _) => number.to_string(),
            (None, Some(text)) => format!("the string \"{}\"", text.escape_ascii()),
            (None, None) => format!("{value:?}"),
        };
        Fault::invalid(format!("{name} is {found}, expected a non-negative integer"))
    })
}
