//! The commands that list objects, with the output of qpid-config.

use super::super::display::{Format, table};
use super::super::objects::{self, Objects, is_true};
use super::super::python::{self, Texts};
use super::super::{ToolError, print_line};
use super::shown;
use fairlead_client::amqp_0_10::qmf::{Object, Values};
use fairlead_kernel::Value;
use std::io;

/// Arguments that have options of their own. Lists show them as these options.
const SPECIAL: [&str; 17] = [
    "qpid.file_count",
    "qpid.file_size",
    "qpid.efp_partition_num",
    "qpid.efp_pool_file_size",
    "qpid.max_size",
    "qpid.max_count",
    "qpid.policy_type",
    "qpid.last_value_queue_key",
    "qpid.msg_sequence",
    "qpid.ive",
    "qpid.flow_stop_count",
    "qpid.flow_resume_count",
    "qpid.flow_stop_size",
    "qpid.flow_resume_size",
    "qpid.group_header_key",
    "qpid.shared_msg_group",
    "qpid.replicate",
];

/// The options for lists.
pub struct List {
    pub recursive: bool,
    pub ignore_default: bool,
}

/// Prints the number of exchanges and queues.
pub async fn summary(objects: &mut Objects) -> Result<(), ToolError> {
    let exchanges = objects.all("exchange").await?;
    let queues = objects.all("queue").await?;
    let mut kinds: Vec<(String, usize)> = Vec::new();
    for exchange in &exchanges {
        let kind = objects::text(exchange, "type");
        match kinds.iter_mut().find(|(found, _)| *found == kind) {
            Some((_, count)) => *count += 1,
            None => kinds.push((kind, 1)),
        }
    }
    let durable = queues.iter().filter(|queue| is_true(&objects::value(queue, "durable"))).count();
    let mut lines = vec![format!("Total Exchanges: {}", exchanges.len())];
    let keys: Vec<&str> = kinds.iter().map(|(kind, _)| &**kind).collect();
    lines.extend(python::order(&keys).into_iter().map(|at| format!("{:>15}: {}", kinds[at].0, kinds[at].1)));
    lines.push(String::new());
    lines.push(format!("   Total Queues: {}", queues.len()));
    lines.push(format!("        durable: {durable}"));
    lines.push(format!("    non-durable: {}", queues.len() - durable));
    Ok(print(lines)?)
}

/// Prints the objects of a class as a table.
pub async fn class(objects: &mut Objects, class: &str, properties: &[String]) -> Result<(), ToolError> {
    let found = objects.all(&class.to_lowercase()).await?;
    let mut attributes: Vec<&str> = Vec::new();
    for object in &found {
        let keys: Vec<&str> = object.values.iter().map(|(name, _)| &**name).collect();
        for at in python::order(&keys) {
            match keys[at] {
                known if attributes.contains(&known) => {}
                "name" => attributes.insert(0, "name"),
                other => attributes.push(other),
            }
        }
    }
    let (known, unknown): (Vec<&str>, Vec<&str>) =
        properties.iter().map(String::as_str).partition(|name| attributes.contains(name));
    let columns = match class {
        _ if !properties.is_empty() => known,
        "exchange" => vec!["name", "type", "durable"],
        "queue" => vec!["name", "durable", "autoDelete"],
        _ => attributes.into_iter().take(6).collect(),
    };
    print(unknown.iter().map(|name| format!("Warning: No such property '{name}' for type '{class}'")))?;
    let rows: Vec<Vec<Value>> = found
        .iter()
        .map(|object| {
            let missing = || Value::Text("n/a".to_owned());
            columns.iter().map(|name| object.get(name).map_or_else(missing, objects::referred)).collect()
        })
        .collect();
    let columns: Vec<(&str, Format)> = columns.into_iter().map(|name| (name, Format::Plain)).collect();
    Ok(print(table(&format!("Objects of type '{class}'"), &columns, &rows))?)
}

impl List {
    /// Lists exchanges. Returns false if none was found.
    pub async fn exchanges(&self, objects: &mut Objects, filter: &str) -> Result<bool, ToolError> {
        let mut exchanges = objects.all("exchange").await?;
        exchanges.retain(|exchange| objects::text(exchange, "name").contains(filter));
        if self.recursive {
            let bindings = objects.all("binding").await?;
            let queues = objects.all("queue").await?;
            exchanges.retain(|exchange| !self.is_ignored(exchange));
            print(exchanges.iter().flat_map(|exchange| {
                let (name, kind) = (objects::text(exchange, "name"), objects::text(exchange, "type"));
                bound(
                    &bindings,
                    ("exchangeRef", &name),
                    ("queueRef", &queues),
                    format!("Exchange '{name}' ({kind})"),
                )
            }))?;
            return Ok(true);
        }
        if exchanges.is_empty() {
            return Ok(false);
        }
        let width = width(&exchanges, "Exchange Name");
        print([format!("Type      {:<width$}  Attributes", "Exchange Name"), rule(width + 10)])?;
        exchanges.retain(|exchange| !self.is_ignored(exchange));
        print(exchanges.iter().map(|exchange| exchange_line(exchange, width)))?;
        Ok(true)
    }

    /// Lists queues. Returns false if none was found.
    pub async fn queues(&self, objects: &mut Objects, filter: &str) -> Result<bool, ToolError> {
        let mut queues = objects.all("queue").await?;
        queues.retain(|queue| objects::text(queue, "name").contains(filter));
        if self.recursive {
            let mut bindings = objects.all("binding").await?;
            let exchanges = objects.all("exchange").await?;
            bindings
                .retain(|binding| !self.ignore_default || !objects::text(binding, "exchangeRef").is_empty());
            print(queues.iter().flat_map(|queue| {
                let name = objects::text(queue, "name");
                bound(&bindings, ("queueRef", &name), ("exchangeRef", &exchanges), format!("Queue '{name}'"))
            }))?;
            return Ok(true);
        }
        if queues.is_empty() {
            return Ok(false);
        }
        let width = width(&queues, "Queue Name");
        print([format!("{:<width$}  Attributes", "Queue Name"), rule(width)])?;
        print(queues.iter().map(|queue| queue_line(queue, width)))?;
        Ok(true)
    }

    fn is_ignored(&self, exchange: &Object) -> bool {
        self.ignore_default && objects::text(exchange, "name").is_empty()
    }
}

/// Prints a head line, and a line for each binding of this object. The other end is named if it is among the
/// objects.
fn bound(
    bindings: &[Object],
    (end, name): (&str, &str),
    (other_end, others): (&str, &[Object]),
    head: String,
) -> Vec<String> {
    let mut lines = vec![head];
    for binding in bindings.iter().filter(|binding| objects::text(binding, end) == name) {
        let other = objects::text(binding, other_end);
        let is_there = others.iter().any(|object| objects::text(object, "name") == other);
        let other = match (is_there, &*other) {
            (false, _) => "<unknown>",
            (true, "") if other_end == "exchangeRef" => "''",
            (true, other) => other,
        };
        let key = shown(&objects::value(binding, "bindingKey"));
        let arguments = objects::value(binding, "arguments");
        lines.push(if is_true(&arguments) {
            let arguments = python::repr(&arguments, Texts::Unicode);
            format!("    bind [{key}] => {other} {arguments}")
        } else {
            format!("    bind [{key}] => {other}")
        });
    }
    lines
}

fn exchange_line(exchange: &Object, width: usize) -> String {
    let arguments = objects::arguments(exchange);
    let (name, kind) = (objects::text(exchange, "name"), objects::text(exchange, "type"));
    let mut line = format!("{kind:<10}{name:<width$} ");
    let mut attribute = |text: &str| {
        line.push(' ');
        line.push_str(text);
    };
    if is_true(&objects::value(exchange, "durable")) {
        attribute("--durable");
    }
    if let Some(level) = find(&arguments, "qpid.replicate") {
        attribute(&format!("--replicate={}", shown(level)));
    }
    for (name, option) in [("qpid.msg_sequence", "--sequence"), ("qpid.ive", "--ive")] {
        if find(&arguments, name).is_some_and(is_true) {
            attribute(option);
        }
    }
    let alternate = objects::value(exchange, "altExchange");
    if is_true(&alternate) {
        attribute(&format!("--alternate-exchange={}", shown(&alternate)));
    }
    line
}

fn queue_line(queue: &Object, width: usize) -> String {
    let arguments = objects::arguments(queue);
    let name = objects::text(queue, "name");
    let mut line = format!("{name:<width$} ");
    let mut attribute = |text: &str| {
        line.push(' ');
        line.push_str(text);
    };
    let is = |name: &str| is_true(&objects::value(queue, name));
    let option = |attribute: &mut dyn FnMut(&str), name: &str, option: &str| {
        if let Some(value) = find(&arguments, name) {
            attribute(&format!("--{option}={}", shown(value)));
        }
    };
    if is("durable") {
        attribute("--durable");
    }
    option(&mut attribute, "qpid.replicate", "replicate");
    if is("autoDelete") {
        attribute("auto-del");
    }
    if is("exclusive") {
        attribute("excl");
    }
    option(&mut attribute, "qpid.file_size", "file-size");
    option(&mut attribute, "qpid.file_count", "file-count");
    option(&mut attribute, "qpid.efp_partition_num", "efp-partition-num");
    option(&mut attribute, "qpid.efp_pool_file_size", "efp-pool-file-size");
    option(&mut attribute, "qpid.max_size", "max-queue-size");
    option(&mut attribute, "qpid.max_count", "max-queue-count");
    if let Some(policy) = find(&arguments, "qpid.policy_type") {
        attribute(&format!("--limit-policy={}", shown(policy).replace('_', "-")));
    }
    option(&mut attribute, "qpid.last_value_queue_key", "lvq-key");
    let alternate = objects::value(queue, "altExchange");
    if is_true(&alternate) {
        attribute(&format!("--alternate-exchange={}", shown(&alternate)));
    }
    option(&mut attribute, "qpid.flow_stop_size", "flow-stop-size");
    option(&mut attribute, "qpid.flow_resume_size", "flow-resume-size");
    option(&mut attribute, "qpid.flow_stop_count", "flow-stop-count");
    option(&mut attribute, "qpid.flow_resume_count", "flow-resume-count");
    option(&mut attribute, "qpid.group_header_key", "group-header");
    if find(&arguments, "qpid.shared_msg_group").and_then(Value::as_integer) == Some(1) {
        attribute("--shared-groups");
    }
    let others: Vec<String> = arguments
        .iter()
        .filter(|(name, _)| !SPECIAL.contains(&&**name))
        .map(|(name, value)| format!("--argument {name}={}", shown(value)))
        .collect();
    attribute(&others.join(" "));
    line
}

fn find<'a>(arguments: &'a Values, name: &str) -> Option<&'a Value> {
    arguments.iter().find(|(found, _)| found == name).map(|(_, value)| value)
}

fn width(objects: &[Object], caption: &str) -> usize {
    let names = objects.iter().map(|object| objects::text(object, "name").chars().count());
    names.chain([caption.len()]).max().unwrap_or(0)
}

fn rule(width: usize) -> String {
    "=====".repeat(width / 5 + 5)
}

fn print(lines: impl IntoIterator<Item = String>) -> io::Result<()> {
    lines.into_iter().try_for_each(|line| print_line(line.as_bytes()))
}
