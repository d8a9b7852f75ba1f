//! The dialect of AMQP 1.0's SQL filters: the names of fields, and the text of a filter on properties.

use super::{Operand, Properties};
use crate::ids::Time;
use crate::properties::{Field, PROPERTY_FIELDS};
use crate::value::Value;
use std::fmt::Write;

/// The name under which the lexer passes `UTC()` on.
pub(super) const NOW: &str = "now";

/// The two syntaxes of a selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// JMS 1.1, section 3.8.1.
    Jms,
    /// The SQL filter of AMQP 1.0, as far as RabbitMQ implements it.
    Sql,
}

/// The name of a field with a one-letter prefix, which the tree stores. Returns what was expected otherwise.
pub(super) fn qualified(name: &str) -> Result<String, &'static str> {
    match name.split_once('.') {
        None => Ok(format!("a.{name}")),
        Some(("a" | "application_properties", key)) if !key.is_empty() => Ok(format!("a.{key}")),
        Some(("p" | "properties", field)) if PROPERTY_FIELDS.contains(&field) => Ok(format!("p.{field}")),
        Some(("p" | "properties", _)) => Err("expected a field of the properties, such as p.subject"),
        Some(("h" | "header", "priority")) => Ok("h.priority".to_owned()),
        Some(("h" | "header", _)) => Err("expected h.priority, the only supported field of the header"),
        Some(_) => Err("expected the prefix p., h. or a., or a name in square brackets"),
    }
}

/// The fields of a message by the names of [`qualified`].
pub(super) struct Fields<'a>(pub(super) &'a dyn Properties);

impl Properties for Fields<'_> {
    fn property(&self, name: &str) -> Option<Operand<'_>> {
        let value = self.0.field(match name.split_at_checked(2)? {
            ("a.", key) => Field::Application(key),
            ("p.", field) => Field::Property(field),
            ("h.", _) => Field::Priority,
            _ => return i64::try_from(self.0.now()?.0 / 1_000_000).ok().map(Operand::Exact),
        });
        match value? {
            Value::Bytes(bytes) => Some(Operand::Binary(bytes.into())),
            other => super::operand(other),
        }
    }

    fn effort(&self) -> usize {
        self.0.effort()
    }

    fn dialect(&self) -> Dialect {
        Dialect::Sql
    }
}

/// The properties of a message at a known time.
pub(super) struct AtTime<'a>(pub(super) &'a dyn Properties, pub(super) Time);

impl Properties for AtTime<'_> {
    fn property(&self, name: &str) -> Option<Operand<'_>> {
        self.0.property(name)
    }

    fn field(&self, field: Field<'_>) -> Option<Value> {
        self.0.field(field)
    }

    fn effort(&self) -> usize {
        self.0.effort()
    }

    fn now(&self) -> Option<Time> {
        Some(self.1)
    }
}

/// The SQL for one entry of a filter on properties. A string that begins with `&p:` or `&s:` matches a prefix or a
/// suffix, and `&&` stands for `&`. `None` if no field can have the value.
#[must_use]
pub fn condition_on(field: Field<'_>, value: &Value) -> Option<String> {
    let name = match field {
        Field::Application(key) => format!("[{}]", key.replace('[', "[[").replace(']', "]]")),
        Field::Property(name) => PROPERTY_FIELDS.contains(&name).then(|| format!("p.{name}"))?,
        Field::Priority => "h.priority".to_owned(),
    };
    let quoted = |text: &str| text.replace('\'', "''");
    let literal = |text: &str| quoted(&text.replace('!', "!!").replace('%', "!%").replace('_', "!_"));
    Some(match value {
        // A null matches every value, and a missing one too.
        Value::Void => "TRUE".to_owned(),
        Value::Text(text) => match (text.strip_prefix("&p:"), text.strip_prefix("&s:")) {
            (Some(prefix), _) => format!("{name} LIKE '{}%' ESCAPE '!'", literal(prefix)),
            (_, Some(suffix)) => format!("{name} LIKE '%{}' ESCAPE '!'", literal(suffix)),
            _ => format!("{name} = '{}'", quoted(if text.starts_with("&&") { &text[1..] } else { text })),
        },
        Value::Bytes(bytes) => bytes.iter().fold(format!("{name} = 0x"), |mut text, byte| {
            // Writing to a string cannot fail.
            let _ = write!(text, "{byte:02X}");
            text
        }),
        other => match super::operand(other.clone())? {
            Operand::Boolean(flag) => format!("{name} = {flag}"),
            Operand::Exact(number) => format!("{name} = {number}"),
            Operand::Approximate(number) if number.is_finite() => format!("{name} = {number:e}"),
            Operand::Approximate(_) | Operand::Text(_) | Operand::Binary(_) => return None,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selector::Selector;

    /// A message whose subject is `order`, with the application properties `n = 5` and `t = 'a%'`.
    struct Sample;

    impl Properties for Sample {
        fn property(&self, _: &str) -> Option<Operand<'_>> {
            None
        }

        fn effort(&self) -> usize {
            1
        }

        fn field(&self, field: Field<'_>) -> Option<Value> {
            match field {
                Field::Application("n") => Some(Value::Int64(5)),
                Field::Application("t") => Some(Value::Text("a%".to_owned())),
                Field::Property("subject") => Some(Value::Text("order".to_owned())),
                _ => None,
            }
        }
    }

    fn truth(filter: &str) -> Option<bool> {
        let selects = |text: &str| Selector::with_filter(None, text).unwrap().selects(&Sample, &mut 0);
        [true, false].into_iter().find(|it| selects(&format!("{}({filter})", if *it { "" } else { "NOT " })))
    }

    #[test]
    fn comparisons_and_arithmetic_follow_rabbitmq() {
        for filter in ["7 / n = 1.4", "7 % n = 2", "n != t", "t < \"b\"", "p.subject LIKE 'o%'", "[n] = a.n"]
        {
            assert_eq!(truth(filter), Some(true), "{filter}");
        }
        for filter in ["n = t", "n < t", "n >= t", "t IN ('a')"] {
            assert_eq!(truth(filter), Some(false), "{filter}");
        }
        for filter in ["n / 0 = 1", "n / 0.0 > 1", "n % 1.5 = 0", "n LIKE '%'", "missing != 1"] {
            assert_eq!(truth(filter), None, "{filter}");
        }
    }

    #[test]
    fn the_value_of_a_property_filter_stays_text() {
        let matches = |text: &str| {
            truth(&condition_on(Field::Application("t"), &Value::Text(text.to_owned())).unwrap()).unwrap()
        };
        assert!(["a%", "&p:a", "&s:%"].into_iter().all(matches));
        assert!(!["&p:%", "&s:_", "' OR 'a' = 'a", "&&p:a"].into_iter().any(matches));
    }
}
