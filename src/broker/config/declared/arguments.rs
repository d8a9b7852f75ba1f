//! Reads the arguments of declared queues, exchanges and bindings. Known arguments are validated here, before
//! the adapter interprets them, so that errors name the line and use the terms of the configuration file.

use crate::config::yaml::node::{Node, Value as Yaml};
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{Parsed, choice, key, unexpected};
use fairlead_kernel::Value;
use fairlead_kernel::settings::{QueueKind, QueueSettings, Setting, ValueSource, Values};

/// How deep mappings and sequences may be nested in arguments. The limit for AMQP clients is the same.
const DEPTH: usize = 16;

/// What the arguments belong to, which decides which of them are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ItemKind {
    /// A queue.
    Queue,
    /// An exchange.
    Exchange,
    /// A binding.
    Binding,
}

/// Reads the arguments of an item. `None` if one of them is wrong, which was reported then.
pub(crate) fn read(item: &Section, of: ItemKind) -> Option<Vec<(String, Value)>> {
    item.free("arguments", |name, value| {
        match (of, name) {
            (ItemKind::Queue, _) => check_queue(name, value)?,
            (ItemKind::Exchange, "alternate-exchange" | "hash-header" | "hash-property") => _ = key(value)?,
            (ItemKind::Binding, "x-match") => {
                choice(&[("all", ()), ("any", ()), ("all-with-x", ()), ("any-with-x", ())])(value)?;
            }
            _ => {}
        }
        to_value(value, DEPTH)
    })
}

fn check_queue(name: &str, value: &Yaml) -> Parsed<()> {
    // The declaration checks the arguments for streams, if the queue is one.
    let Some(setting) = Setting::of_argument(name).filter(|it| it.is_checked_in(QueueKind::Classic)) else {
        return Ok(());
    };
    let stored = setting.store(&any_value(value)?, &mut QueueSettings::default());
    stored.map_err(|_| describe_invalid(value, setting.values, ValueSource::Argument))
}

/// The error for a value that a queue setting has refused.
pub(super) fn describe_invalid(value: &Yaml, values: Values, source: ValueSource) -> String {
    let of_text = key(value).err().filter(|_| matches!(values, Values::Text | Values::Name));
    of_text.unwrap_or_else(|| unexpected(value, &values.expected(source)))
}

/// Converts a YAML value to an AMQP value, within the limit on nesting.
pub(super) fn any_value(value: &Yaml) -> Parsed<Value> {
    to_value(value, DEPTH)
}

/// Converts a YAML value to an AMQP value. Whole numbers become 64 bits wide.
fn to_value(value: &Yaml, depth: usize) -> Parsed<Value> {
    if depth == 0 {
        return Err(format!("nested too deep, expected at most {DEPTH} levels"));
    }
    let inner = |node: &Node| to_value(&node.value, depth - 1);
    match value {
        Yaml::Null => Ok(Value::Void),
        Yaml::Boolean(value) => Ok(Value::Boolean(*value)),
        Yaml::Integer(number) => Ok(Value::Int64(*number)),
        Yaml::Float(number) => Ok(Value::Float64(*number)),
        Yaml::Text(text) => Ok(Value::Text(text.clone())),
        Yaml::List(items) => items.iter().map(inner).collect::<Parsed<_>>().map(Value::List),
        Yaml::Map(entries) => {
            let entries = entries.iter().map(|entry| Ok((entry.key.clone(), inner(&entry.node)?)));
            entries.collect::<Parsed<_>>().map(Value::Map)
        }
    }
}
