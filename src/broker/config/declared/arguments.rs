//! Reads the arguments of declared queues, exchanges and bindings. Known arguments are validated here, before
//! the adapter interprets them, so that errors name the line and use the terms of the configuration file.

use crate::config::yaml::node::{Node, Value as Yaml};
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{Parsed, boolean, choice, integer, key, text, unexpected, word};
use fairlead_arguments::{Values, is_only_for_streams, queue_argument};
use fairlead_kernel::Value;
use fairlead_kernel::delivery_limits::Rate;
use fairlead_kernel::stream::{EXPECTED_AGE, parse_age};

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
    let arguments = item.free("arguments", |name, value| {
        match of {
            ItemKind::Queue => check_queue(name, value)?,
            ItemKind::Exchange => check_exchange(name, value)?,
            ItemKind::Binding => check_binding(name, value)?,
        }
        to_value(value, DEPTH)
    })?;
    let has = |wanted: &str| arguments.iter().any(|(name, _)| name == wanted);
    if of == ItemKind::Queue && has("x-dead-letter-routing-key") && !has("x-dead-letter-exchange") {
        item.fault(
            "arguments",
            "x-dead-letter-routing-key is set without x-dead-letter-exchange, expected both",
        );
        return None;
    }
    let is_quorum =
        |(name, value): &(String, Value)| name == "x-queue-type" && value.as_bytes() == Some(b"quorum");
    if of == ItemKind::Queue && has("x-delivery-limit") && !arguments.iter().any(is_quorum) {
        let text = "x-delivery-limit requires a quorum queue: set x-queue-type to quorum, \
                    or use a policy with delivery-limit";
        item.fault("arguments", text);
        return None;
    }
    if of == ItemKind::Queue && has("x-last-value-key") && has("x-max-priority") {
        item.fault(
            "arguments",
            "x-last-value-key and x-max-priority are both set, expected only one of them",
        );
        return None;
    }
    Some(arguments)
}

fn check_queue(name: &str, value: &Yaml) -> Parsed<()> {
    match queue_argument(name).map(|argument| argument.values) {
        // The declaration checks these if the queue is a stream.
        _ if is_only_for_streams(name) => Ok(()),
        Some(Values::Age) => age(value).map(drop),
        Some(Values::Number(least, most, _)) => integer(least..=most)(value).map(drop),
        Some(Values::Rate) => rate(value).map(drop),
        Some(Values::Text(_)) => text(value).map(drop),
        Some(Values::Name(_)) => key(value).map(drop),
        Some(Values::Flag(_)) => boolean(value).map(drop),
        Some(Values::Word(words, _)) => word(words)(value).map(drop),
        None => Ok(()),
    }
}

/// A valid delivery rate, as it was given.
pub(super) fn rate(value: &Yaml) -> Parsed<Value> {
    any_value(value).ok().filter(|it| Rate::of(it).is_some()).ok_or_else(|| unexpected(value, Rate::EXPECTED))
}

/// A valid age, as it was given.
pub(super) fn age(value: &Yaml) -> Parsed<Value> {
    any_value(value).ok().filter(|it| parse_age(it).is_some()).ok_or_else(|| unexpected(value, EXPECTED_AGE))
}

fn check_exchange(name: &str, value: &Yaml) -> Parsed<()> {
    match name {
        "alternate-exchange" | "hash-header" | "hash-property" => key(value).map(drop),
        _ => Ok(()),
    }
}

fn check_binding(name: &str, value: &Yaml) -> Parsed<()> {
    match name {
        "x-match" => choice(&[("all", ()), ("any", ()), ("all-with-x", ()), ("any-with-x", ())])(value),
        _ => Ok(()),
    }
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
