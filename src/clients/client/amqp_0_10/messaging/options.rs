//! Validates the options of an address: checks their types, and rejects unknown options.

use super::address::NodeAddressError;
use crate::amqp_0_10::{Binding, Exchange, Queue};
use fairlead_kernel::Value;

type Entries = [(String, Value)];

/// Which way messages go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To the node.
    Sender,
    /// From the node.
    Receiver,
}

/// When something is done: `always`, `sender`, `receiver` or `never`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// Whoever asks.
    Always,
    /// When a sender asks.
    Sender,
    /// When a receiver asks.
    Receiver,
    /// Not at all.
    #[default]
    Never,
}

impl Policy {
    pub(super) fn is_for(self, direction: Direction) -> bool {
        match self {
            Policy::Always => true,
            Policy::Sender => direction == Direction::Sender,
            Policy::Receiver => direction == Direction::Receiver,
            Policy::Never => false,
        }
    }
}

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    /// A queue.
    Queue,
    /// An exchange.
    Topic,
}

impl Node {
    /// As addresses write it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Node::Queue => "queue",
            Node::Topic => "topic",
        }
    }
}

/// What a receiver does to be sure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reliability {
    /// Messages need not be accepted: `unreliable` and `at-most-once`.
    AtMostOnce,
    /// Messages are accepted: `at-least-once` and `exactly-once`.
    AtLeastOnce,
}

/// What `x-declare` has: in place of what would be declared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Declare {
    kind: Option<String>,
    alternate_exchange: Option<String>,
    durable: Option<bool>,
    exclusive: Option<bool>,
    auto_delete: Option<bool>,
    arguments: Vec<(String, Value)>,
}

impl Declare {
    pub fn change_queue(&self, queue: &mut Queue) {
        queue.alternate_exchange = self.alternate_exchange.clone().or(queue.alternate_exchange.take());
        queue.durable = self.durable.unwrap_or(queue.durable);
        queue.exclusive = self.exclusive.unwrap_or(queue.exclusive);
        queue.auto_delete = self.auto_delete.unwrap_or(queue.auto_delete);
        queue.arguments.extend(self.arguments.iter().cloned());
    }

    pub fn change_exchange(&self, exchange: &mut Exchange) {
        exchange.kind = self.kind.clone().unwrap_or(std::mem::take(&mut exchange.kind));
        exchange.alternate_exchange = self.alternate_exchange.clone();
        exchange.durable = self.durable.unwrap_or(exchange.durable);
        exchange.auto_delete = self.auto_delete.unwrap_or(exchange.auto_delete);
        exchange.arguments.extend(self.arguments.iter().cloned());
    }
}

/// An entry of `x-bindings`: what it leaves out is the node, its queue or its subject.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LooseBinding {
    exchange: Option<String>,
    queue: Option<String>,
    key: Option<String>,
    arguments: Vec<(String, Value)>,
}

impl LooseBinding {
    pub fn with(&self, exchange: &str, queue: &str, key: &str) -> Binding {
        let or = |given: &Option<String>, other: &str| given.clone().unwrap_or(other.to_owned());
        Binding {
            exchange: or(&self.exchange, exchange),
            queue: or(&self.queue, queue),
            key: or(&self.key, key),
            arguments: self.arguments.clone(),
        }
    }
}

/// All options.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options {
    pub create: Policy,
    pub delete: Policy,
    pub assert: Policy,
    pub browse: bool,
    pub node: Option<Node>,
    pub node_durable: bool,
    pub node_declare: Declare,
    pub node_bindings: Vec<LooseBinding>,
    pub link_name: Option<String>,
    pub link_durable: bool,
    pub link_declare: Declare,
    pub link_bindings: Vec<LooseBinding>,
    pub reliability: Option<Reliability>,
    pub subscribe_arguments: Vec<(String, Value)>,
    pub subscribe_exclusive: bool,
}

/// Where a fault is.
struct At<'a> {
    within: &'a str,
    name: &'a str,
}

impl At<'_> {
    fn fault(&self, what: impl Into<String>) -> NodeAddressError {
        let dot = if self.within.is_empty() { "" } else { "." };
        let option = format!("{}{dot}{}", self.within, self.name);
        NodeAddressError::Option { option, what: what.into() }
    }

    fn unknown(&self, known: &str) -> NodeAddressError {
        self.fault(format!("illegal key, expected one of {known}"))
    }

    fn text(&self, value: &Value) -> Result<String, NodeAddressError> {
        match value {
            Value::Text(text) => Ok(text.clone()),
            other => Err(self.fault(format!("{other:?} is not a string"))),
        }
    }

    /// `True` may be a text, as Qpid's clients have it.
    fn boolean(&self, value: &Value) -> Result<bool, NodeAddressError> {
        match value {
            Value::Boolean(value) => Ok(*value),
            Value::Text(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Value::Text(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            other => Err(self.fault(format!("{other:?} is not true or false"))),
        }
    }

    fn map<'v>(&self, value: &'v Value) -> Result<&'v Entries, NodeAddressError> {
        match value {
            Value::Map(entries) => Ok(entries),
            other => Err(self.fault(format!("{other:?} is not a map"))),
        }
    }

    fn list<'v>(&self, value: &'v Value) -> Result<&'v [Value], NodeAddressError> {
        match value {
            Value::List(values) => Ok(values),
            other => Err(self.fault(format!("{other:?} is not a list"))),
        }
    }

    /// One of these words.
    fn word<T: Copy>(&self, value: &Value, words: &[(&str, T)]) -> Result<T, NodeAddressError> {
        let text = self.text(value)?;
        let found = words.iter().find(|(word, _)| *word == text).map(|(_, meaning)| *meaning);
        let known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        found.ok_or_else(|| self.fault(format!("`{text}` is not one of {}", known.join(", "))))
    }
}

/// Reads the map of an address.
pub fn read(entries: &Entries, direction: Direction) -> Result<Options, NodeAddressError> {
    const POLICIES: [(&str, Policy); 4] = [
        ("always", Policy::Always),
        ("sender", Policy::Sender),
        ("receiver", Policy::Receiver),
        ("never", Policy::Never),
    ];
    let mut options = Options::default();
    for (name, value) in entries {
        let at = At { within: "", name };
        match &**name {
            "create" => options.create = at.word(value, &POLICIES)?,
            "delete" => options.delete = at.word(value, &POLICIES)?,
            "assert" => options.assert = at.word(value, &POLICIES)?,
            "node" => read_node(&mut options, at.map(value)?)?,
            "link" => read_link(&mut options, at.map(value)?)?,
            "mode" if direction == Direction::Receiver => {
                options.browse = at.word(value, &[("browse", true), ("consume", false)])?;
            }
            _ => return Err(at.unknown("create, delete, assert, node, link, mode (to receive)")),
        }
    }
    Ok(options)
}

fn read_node(options: &mut Options, entries: &Entries) -> Result<(), NodeAddressError> {
    for (name, value) in entries {
        let at = At { within: "node", name };
        match &**name {
            "type" => {
                let words = [("queue", Node::Queue), ("topic", Node::Topic)];
                options.node = Some(at.word(value, &words)?);
            }
            "durable" => options.node_durable = at.boolean(value)?,
            "x-declare" => options.node_declare = read_declare("node.x-declare", at.map(value)?)?,
            "x-bindings" => options.node_bindings = read_bindings("node.x-bindings", at.list(value)?)?,
            _ => return Err(at.unknown("type, durable, x-declare, x-bindings")),
        }
    }
    Ok(())
}

fn read_link(options: &mut Options, entries: &Entries) -> Result<(), NodeAddressError> {
    const RELIABILITIES: [(&str, Reliability); 4] = [
        ("unreliable", Reliability::AtMostOnce),
        ("at-most-once", Reliability::AtMostOnce),
        ("at-least-once", Reliability::AtLeastOnce),
        ("exactly-once", Reliability::AtLeastOnce),
    ];
    for (name, value) in entries {
        let at = At { within: "link", name };
        match &**name {
            "name" => options.link_name = Some(at.text(value)?),
            "durable" => options.link_durable = at.boolean(value)?,
            "reliability" => options.reliability = Some(at.word(value, &RELIABILITIES)?),
            "x-declare" => options.link_declare = read_declare("link.x-declare", at.map(value)?)?,
            "x-bindings" => options.link_bindings = read_bindings("link.x-bindings", at.list(value)?)?,
            "x-subscribe" => read_subscribe(options, at.map(value)?)?,
            "selector" => {
                let selector = ("x-apache-selector".to_owned(), Value::Text(at.text(value)?));
                options.subscribe_arguments.push(selector);
            }
            _ => {
                let known = "name, durable, reliability, selector, x-declare, x-bindings, x-subscribe";
                return Err(at.unknown(known));
            }
        }
    }
    Ok(())
}

fn read_subscribe(options: &mut Options, entries: &Entries) -> Result<(), NodeAddressError> {
    for (name, value) in entries {
        let at = At { within: "link.x-subscribe", name };
        match &**name {
            "exclusive" => options.subscribe_exclusive = at.boolean(value)?,
            "arguments" => options.subscribe_arguments.extend_from_slice(at.map(value)?),
            _ => return Err(at.unknown("exclusive, arguments")),
        }
    }
    Ok(())
}

fn read_declare(within: &str, entries: &Entries) -> Result<Declare, NodeAddressError> {
    let mut declare = Declare::default();
    for (name, value) in entries {
        let at = At { within, name };
        match &*name.replace('_', "-") {
            "type" => declare.kind = Some(at.text(value)?),
            "alternate-exchange" => declare.alternate_exchange = Some(at.text(value)?),
            "durable" => declare.durable = Some(at.boolean(value)?),
            "exclusive" => declare.exclusive = Some(at.boolean(value)?),
            "auto-delete" => declare.auto_delete = Some(at.boolean(value)?),
            "arguments" => declare.arguments = at.map(value)?.to_vec(),
            _ => {
                let known = "type, alternate-exchange, durable, exclusive, auto-delete, arguments";
                return Err(at.unknown(known));
            }
        }
    }
    Ok(declare)
}

fn read_bindings(within: &str, values: &[Value]) -> Result<Vec<LooseBinding>, NodeAddressError> {
    let all = At { within: "", name: within };
    let one = |value| {
        let mut binding = LooseBinding::default();
        for (name, value) in all.map(value)? {
            let at = At { within, name };
            match &**name {
                "exchange" => binding.exchange = Some(at.text(value)?),
                "queue" => binding.queue = Some(at.text(value)?),
                "key" => binding.key = Some(at.text(value)?),
                "arguments" => binding.arguments = at.map(value)?.to_vec(),
                _ => return Err(at.unknown("exchange, queue, key, arguments")),
            }
        }
        Ok(binding)
    };
    values.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::super::NodeAddress;
    use super::*;

    fn of(address: &str, direction: Direction) -> Result<Options, NodeAddressError> {
        address.parse::<NodeAddress>()?.options(direction)
    }

    #[test]
    fn options_are_read() {
        let options = of(
            "q; {create: receiver, mode: browse, node: {type: queue, durable: True, x-declare: \
             {auto-delete: 'True', arguments: {'qpid.max_count': 5}}}, link: {reliability: unreliable, \
             x-bindings: [{exchange: amq.direct, key: k}]}}",
            Direction::Receiver,
        )
        .unwrap();
        assert!(options.create.is_for(Direction::Receiver) && !options.create.is_for(Direction::Sender));
        assert!(options.browse && options.node_durable);
        let mut queue = Queue::default();
        options.node_declare.change_queue(&mut queue);
        assert!(queue.auto_delete && !queue.exclusive);
        assert_eq!(queue.arguments, [("qpid.max_count".to_owned(), Value::Int64(5))]);
        let binding = options.link_bindings[0].with("x", "q", "");
        assert_eq!((&*binding.exchange, &*binding.queue, &*binding.key), ("amq.direct", "q", "k"));
    }

    #[test]
    fn faults_are_named_with_their_option() {
        let check = |address: &str, fault: &str| {
            let error = of(address, Direction::Sender).unwrap_err().to_string();
            assert_eq!(error, format!("error in options: {fault}"));
        };
        check("q; {create: maybe}", "create: `maybe` is not one of always, sender, receiver, never");
        check("q; {node: 1}", "node: Int64(1) is not a map");
        check("q; {node: {durable: 5}}", "node.durable: Int64(5) is not true or false");
        check(
            "q; {node: {x: 5}}",
            "node.x: illegal key, expected one of type, durable, x-declare, x-bindings",
        );
        check(
            "q; {link: {x-bindings: [{k: 1}]}}",
            "link.x-bindings.k: illegal key, expected one of exchange, queue, key, arguments",
        );
        check(
            "q; {mode: browse}",
            "mode: illegal key, expected one of create, delete, assert, node, link, mode (to receive)",
        );
    }
}
