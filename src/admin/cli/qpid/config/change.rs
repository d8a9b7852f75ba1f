//! The commands that create, delete and bind.

use super::super::{ToolError, connect};
use super::{Action, Add, Del, argument};
use clap::{Args, ValueEnum};
use fairlead_client::amqp_0_10::{Binding, Connection, Exchange, Queue, Session};
use fairlead_kernel::Value;

type Arguments = Vec<(String, Value)>;

/// Options for both queues and exchanges.
#[derive(Args, Clone, Debug)]
struct Common {
    /// The exchange for unroutable, rejected or orphaned messages
    #[arg(long, value_name = "EXCHANGE")]
    alternate_exchange: Option<String>,
    /// Keep it across a restart
    #[arg(long)]
    durable: bool,
    /// An additional argument that has no option of its own, such as auto-delete=true
    #[arg(long = "argument", value_name = "NAME=VALUE")]
    arguments: Vec<String>,
    /// Replication in a cluster of qpidd: none, configuration or all
    #[arg(long, value_name = "LEVEL", value_parser = ["none", "configuration", "all"])]
    replicate: Option<String>,
}

/// Action when a limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum LimitPolicy {
    None,
    Reject,
    Ring,
    RingStrict,
}

/// `add queue`
#[derive(Args, Clone, Debug)]
pub struct AddQueue {
    /// The queue's name
    name: String,
    #[command(flatten)]
    common: Common,
    /// Maximum queue size in bytes
    #[arg(long, value_name = "N")]
    max_queue_size: Option<u64>,
    /// Maximum number of messages
    #[arg(long, value_name = "N")]
    max_queue_count: Option<u64>,
    /// The action when a limit is reached
    #[arg(long, value_name = "POLICY")]
    limit_policy: Option<LimitPolicy>,
    /// Keep only the last message for each value of this header
    #[arg(long, value_name = "HEADER")]
    lvq_key: Option<String>,
    /// Stop publishers above this many bytes
    #[arg(long, value_name = "N")]
    flow_stop_size: Option<u64>,
    /// Resume publishers below this many bytes
    #[arg(long, value_name = "N")]
    flow_resume_size: Option<u64>,
    /// Stop publishers above this many messages
    #[arg(long, value_name = "N")]
    flow_stop_count: Option<u64>,
    /// Resume publishers below this many messages
    #[arg(long, value_name = "N")]
    flow_resume_count: Option<u64>,
    /// The header with the name of a message's group
    #[arg(long, value_name = "HEADER")]
    group_header: Option<String>,
    /// Groups are shared among consumers
    #[arg(long)]
    shared_groups: bool,
    /// Number of journal files, for brokers that have a journal per queue
    #[arg(long, value_name = "N")]
    file_count: Option<u64>,
    /// Size of each journal file, in pages
    #[arg(long, value_name = "N")]
    file_size: Option<u64>,
}

/// `add exchange`
#[derive(Args, Clone, Debug)]
pub struct AddExchange {
    /// direct, topic, fanout, headers, or another type that the broker supports
    #[arg(value_name = "TYPE")]
    kind: String,
    /// The exchange's name
    name: String,
    #[command(flatten)]
    common: Common,
    /// Number its messages, in the header qpid.msg_sequence
    #[arg(long)]
    sequence: bool,
    /// New bindings get the last message
    #[arg(long)]
    ive: bool,
}

/// `del queue`
#[derive(Args, Clone, Debug)]
pub struct DelQueue {
    /// The queue's name
    name: String,
    /// Even if it is used or not empty
    #[arg(long)]
    force: bool,
    /// Even if it is not empty
    #[arg(long)]
    force_if_not_empty: bool,
    /// Even if it is used
    #[arg(long)]
    force_if_used: bool,
}

/// A change of the broker's topology.
pub enum Change {
    AddQueue(Queue),
    AddExchange(Exchange),
    DelQueue(DelQueue),
    DelExchange(String),
    Bind(Binding, Vec<String>),
    Unbind(Binding),
}

/// Returns the change that an action makes; `None` if it only reads.
pub fn of(action: &Action) -> Result<Option<Change>, ToolError> {
    let binding = |exchange: &String, queue: &String, key: &String| Binding {
        exchange: exchange.clone(),
        queue: queue.clone(),
        key: key.clone(),
        arguments: Vec::new(),
    };
    Ok(Some(match action {
        Action::Add(Add::Queue(add)) => Change::AddQueue(add.queue()?),
        Action::Add(Add::Exchange(add)) => Change::AddExchange(add.exchange()?),
        Action::Del(Del::Queue(del)) => Change::DelQueue(del.clone()),
        Action::Del(Del::Exchange { name }) => Change::DelExchange(name.clone()),
        Action::Bind { exchange, queue, key, conditions } => {
            Change::Bind(binding(exchange, queue, key), conditions.clone())
        }
        Action::Unbind { exchange, queue, key } => Change::Unbind(binding(exchange, queue, key)),
        Action::Summary
        | Action::Exchanges { .. }
        | Action::Queues { .. }
        | Action::List { .. }
        | Action::Log { .. }
        | Action::Shutdown => return Ok(None),
    }))
}

impl Change {
    /// Connects to the broker, and makes the change.
    pub async fn make(self, broker: &str, patience: Option<u64>) -> Result<(), ToolError> {
        let mut connection = connect(broker, "config", patience).await?;
        let session = connection.attach_anew().await?;
        self.make_in(&mut connection, session).await?;
        Ok(connection.close().await?)
    }

    async fn make_in(self, connection: &mut Connection, session: Session) -> Result<(), ToolError> {
        match self {
            // The broker accepts a declaration of something that exists, but these tools report it.
            Change::AddQueue(queue) => {
                if connection.query_queue(session, &queue.name).await?.is_some() {
                    return Err(ToolError::Found(format!("object already exists: {}", queue.name)));
                }
                connection.declare_queue(session, &queue).await?;
            }
            Change::AddExchange(exchange) => {
                if connection.query_exchange(session, &exchange.name).await?.is_some() {
                    return Err(ToolError::Found(format!("object already exists: {}", exchange.name)));
                }
                connection.declare_exchange(session, &exchange).await?;
            }
            Change::DelQueue(del) => {
                let if_unused = !del.force && !del.force_if_used;
                let if_empty = !del.force && !del.force_if_not_empty;
                connection.delete_queue(session, &del.name, if_unused, if_empty).await?;
            }
            Change::DelExchange(name) => connection.delete_exchange(session, &name, false).await?,
            Change::Bind(mut binding, conditions) => {
                let exchange = connection.query_exchange(session, &binding.exchange).await?;
                if exchange.is_some_and(|exchange| exchange.kind == "headers") {
                    binding.arguments = header_arguments(&conditions)?;
                }
                connection.bind(session, &binding).await?;
            }
            Change::Unbind(binding) => connection.unbind(session, &binding).await?,
        }
        Ok(())
    }
}

/// Reads the arguments of a binding to a headers exchange: `all` or `any`, and `name=value`.
fn header_arguments(conditions: &[String]) -> Result<Arguments, ToolError> {
    let usage = |text: String| {
        ToolError::Usage(format!("{text}; a headers exchange expects all or any, followed by NAME=VALUE"))
    };
    let [kind @ ("all" | "any"), conditions @ ..] =
        &*conditions.iter().map(String::as_str).collect::<Vec<_>>()
    else {
        let given = conditions.first().map_or("nothing".to_owned(), |given| format!("`{given}`"));
        return Err(usage(format!("{given} is neither all nor any")));
    };
    let mut arguments = vec![("x-match".to_owned(), Value::Text((*kind).to_owned()))];
    for condition in conditions {
        // In the help text of qpid-config there are commas between the conditions.
        let condition = condition.trim_matches([',', ' ']);
        if condition.is_empty() {
            continue;
        }
        let (name, value) =
            condition.split_once('=').ok_or_else(|| usage(format!("`{condition}` is not a condition")))?;
        arguments.push((name.to_owned(), Value::Text(value.to_owned())));
    }
    if arguments.len() == 1 {
        return Err(usage("conditions are missing".to_owned()));
    }
    Ok(arguments)
}

/// Removes a flag of the declaration from the arguments, and returns its value; false if it is not given.
fn take_flag(arguments: &mut Arguments, name: &str) -> Result<bool, ToolError> {
    let Some(at) = arguments.iter().position(|(found, _)| found == name) else { return Ok(false) };
    match arguments.remove(at).1 {
        Value::Int64(number) => Ok(number != 0),
        Value::Text(text) if text.eq_ignore_ascii_case("true") => Ok(true),
        Value::Text(text) if text.eq_ignore_ascii_case("false") => Ok(false),
        other => Err(ToolError::Usage(format!("--argument {name}: {other:?} is neither true nor false"))),
    }
}

/// Appends an argument that has a value.
fn put(arguments: &mut Arguments, name: &str, value: Option<Value>) {
    arguments.extend(value.map(|value| (name.to_owned(), value)));
}

fn number(number: Option<u64>) -> Option<Value> {
    number.map(|number| i64::try_from(number).map_or(Value::UInt64(number), Value::Int64))
}

fn text(text: Option<&String>) -> Option<Value> {
    text.cloned().map(Value::Text)
}

/// The part of a declaration that comes from [`Common`].
struct Declared {
    durable: bool,
    auto_delete: bool,
    arguments: Arguments,
}

impl Common {
    fn declared(&self) -> Result<Declared, ToolError> {
        let mut arguments: Arguments = self.arguments.iter().map(|given| argument(given)).collect();
        let durable = take_flag(&mut arguments, "durable")? || self.durable;
        let auto_delete = take_flag(&mut arguments, "auto-delete")?;
        Ok(Declared { durable, auto_delete, arguments })
    }
}

impl AddQueue {
    fn queue(&self) -> Result<Queue, ToolError> {
        let Declared { durable, auto_delete, mut arguments } = self.common.declared()?;
        if durable {
            put(&mut arguments, "qpid.file_count", number(self.file_count));
            put(&mut arguments, "qpid.file_size", number(self.file_size));
        }
        put(&mut arguments, "qpid.max_size", number(self.max_queue_size));
        put(&mut arguments, "qpid.max_count", number(self.max_queue_count));
        let policy = match self.limit_policy {
            Some(LimitPolicy::Reject) => Some("reject"),
            Some(LimitPolicy::Ring) => Some("ring"),
            // As in qpid-config 1.36, the broker's own default applies.
            None | Some(LimitPolicy::None | LimitPolicy::RingStrict) => None,
        };
        put(&mut arguments, "qpid.policy_type", policy.map(|policy| Value::Text(policy.to_owned())));
        put(&mut arguments, "qpid.last_value_queue_key", text(self.lvq_key.as_ref()));
        put(&mut arguments, "qpid.flow_stop_size", number(self.flow_stop_size));
        put(&mut arguments, "qpid.flow_resume_size", number(self.flow_resume_size));
        put(&mut arguments, "qpid.flow_stop_count", number(self.flow_stop_count));
        put(&mut arguments, "qpid.flow_resume_count", number(self.flow_resume_count));
        put(&mut arguments, "qpid.group_header_key", text(self.group_header.as_ref()));
        put(&mut arguments, "qpid.shared_msg_group", self.shared_groups.then_some(Value::Int64(1)));
        put(&mut arguments, "qpid.replicate", text(self.common.replicate.as_ref()));
        Ok(Queue {
            name: self.name.clone(),
            alternate_exchange: self.common.alternate_exchange.clone(),
            durable,
            auto_delete,
            arguments,
            ..Queue::default()
        })
    }
}

impl AddExchange {
    fn exchange(&self) -> Result<Exchange, ToolError> {
        let Declared { durable, auto_delete, mut arguments } = self.common.declared()?;
        put(&mut arguments, "qpid.msg_sequence", self.sequence.then_some(Value::Int64(1)));
        put(&mut arguments, "qpid.ive", self.ive.then_some(Value::Int64(1)));
        put(&mut arguments, "qpid.replicate", text(self.common.replicate.as_ref()));
        Ok(Exchange {
            name: self.name.clone(),
            kind: self.kind.clone(),
            alternate_exchange: self.common.alternate_exchange.clone(),
            durable,
            auto_delete,
            arguments,
            ..Exchange::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_of_a_headers_exchange() {
        let of =
            |words: &str| header_arguments(&words.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
        let text = |name: &str, value: &str| (name.to_owned(), Value::Text(value.to_owned()));
        assert_eq!(of("any a=1 , b=2").unwrap(), [text("x-match", "any"), text("a", "1"), text("b", "2")]);
        let fault = |words: &str| of(words).unwrap_err().to_string();
        assert!(fault("").starts_with("nothing is neither all nor any"));
        assert!(fault("some a=1").starts_with("`some` is neither"));
        assert!(fault("all").starts_with("conditions are missing"));
        assert!(fault("all a").starts_with("`a` is not a condition"));
    }
}
