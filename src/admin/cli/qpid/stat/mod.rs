//! `fairlead stat`: shows the objects and statistics of a broker, with the options of qpid-stat.

mod columns;

use super::display::{Column, Format, table};
use super::objects::{self, Objects, is_true};
use super::words::BrokerArgument;
use super::{ToolError, print_line, python, run};
use clap::Args;
use columns::{
    CONNECTION, COUNTS, DEPTHS, EXCHANGE, EXCHANGE_VALUES, QUEUE, QUEUE_VALUES, STATISTICS, SUBSCRIPTION,
};
use fairlead_client::amqp_0_10::qmf::Object;
use fairlead_kernel::Value;
use std::cmp::Ordering;
use std::process::ExitCode;

/// Replaces qpid-stat: show a broker's objects and statistics
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("what").required(true))]
pub struct Stat {
    #[command(flatten)]
    broker: BrokerArgument,
    /// Connection timeout in seconds; 0 waits forever
    #[arg(short, long, value_name = "SECONDS", default_value_t = 10)]
    timeout: u64,
    /// General broker statistics
    #[arg(short, long, group = "what")]
    general: bool,
    /// Connections
    #[arg(short, long, group = "what")]
    connections: bool,
    /// Exchanges
    #[arg(short, long, group = "what")]
    exchanges: bool,
    /// All queues, or the named queue
    #[arg(short, long, group = "what")]
    queues: bool,
    /// Subscriptions
    #[arg(short = 'u', long, group = "what")]
    subscriptions: bool,
    /// The broker's memory
    #[arg(short, long, group = "what")]
    memory: bool,
    /// The access control list
    #[arg(long, group = "what")]
    acl: bool,
    /// Sort by this column
    #[arg(short = 'S', long, value_name = "COLUMN")]
    sort_by: Option<String>,
    /// Sort in increasing instead of decreasing order
    #[arg(short = 'I', long)]
    increasing: bool,
    /// Maximum number of rows to show when sorting
    #[arg(short = 'L', long, value_name = "N", default_value_t = 50)]
    limit: usize,
    /// A queue's name
    queue: Option<String>,
}

type Rows = Vec<Vec<Value>>;

impl Stat {
    /// Runs the tool.
    pub fn run(self) -> ExitCode {
        run("stat", async move {
            let patience = (self.timeout > 0).then_some(self.timeout);
            let mut objects = Objects::open(&self.broker.broker, "stat", patience).await?;
            for line in self.lines(&mut objects).await? {
                print_line(line.as_bytes())?;
            }
            objects.close().await?;
            Ok(ExitCode::SUCCESS)
        })
    }

    async fn lines(&self, objects: &mut Objects) -> Result<Vec<String>, ToolError> {
        if self.general {
            return general(objects).await;
        }
        if self.connections {
            let rows = connections(objects).await?;
            return self.table("Connections", &CONNECTION, rows);
        }
        if self.exchanges {
            let rows = rows(&objects.all("exchange").await?, &EXCHANGE_VALUES);
            return self.table("Exchanges", &EXCHANGE, rows);
        }
        if self.subscriptions {
            let rows = subscriptions(objects).await?;
            return self.table("Subscriptions", &SUBSCRIPTION, rows);
        }
        if self.memory {
            return memory(objects).await;
        }
        if self.acl {
            return acl(objects).await;
        }
        match &self.queue {
            Some(name) => queue(objects, name).await,
            None => {
                let rows = rows(&objects.all("queue").await?, &QUEUE_VALUES);
                self.table("Queues", &QUEUE, rows)
            }
        }
    }

    /// Writes a table, sorted if an option asks for it.
    fn table(&self, title: &str, columns: &[Column], mut rows: Rows) -> Result<Vec<String>, ToolError> {
        if let Some(column) = &self.sort_by {
            let Some(at) = columns.iter().position(|(head, _)| head == column) else {
                let heads: Vec<&str> = columns.iter().map(|(head, _)| *head).collect();
                let fault = format!("no column `{column}`, expected one of {}", heads.join(", "));
                return Err(ToolError::Usage(fault));
            };
            rows.sort_by(|one, other| compare(&one[at], &other[at]));
            if !self.increasing {
                rows.reverse();
            }
            rows.truncate(self.limit.max(1));
        }
        Ok(table(title, columns, &rows))
    }
}

/// Compares values for sorting: missing values come first, then numbers, then texts.
fn compare(one: &Value, other: &Value) -> Ordering {
    match (one.as_integer(), other.as_integer()) {
        (Some(one), Some(other)) => one.cmp(&other),
        (Some(_), None) if *other == Value::Void => Ordering::Greater,
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) if *one == Value::Void => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => python::text(one).cmp(&python::text(other)),
    }
}

fn rows(objects: &[Object], names: &[&str]) -> Rows {
    objects.iter().map(|object| values(object, names)).collect()
}

fn values(object: &Object, names: &[&str]) -> Vec<Value> {
    names.iter().map(|name| objects::value(object, name)).collect()
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn count(count: usize) -> Value {
    Value::UInt64(count as u64)
}

fn nanoseconds(from: u64, to: u64) -> Value {
    Value::Int64(to.wrapping_sub(from).cast_signed())
}

/// Returns the value, or a dash if it is missing.
fn or_dash(object: &Object, name: &str) -> Value {
    let value = objects::value(object, name);
    if is_true(&value) { value } else { text("-") }
}

fn statistics(object: &Object, of_broker: bool) -> Rows {
    let depths = DEPTHS.iter().map(|(name, messages, bytes)| {
        vec![text(name), objects::value(object, messages), objects::value(object, bytes)]
    });
    let counts = COUNTS
        .iter()
        .filter(|(.., broker_only)| of_broker || !broker_only)
        .map(|(name, statistic, _)| vec![text(name), objects::value(object, statistic), Value::Void]);
    depths.chain(counts).collect()
}

async fn general(objects: &mut Objects) -> Result<Vec<String>, ToolError> {
    const SUMMARY: [Column; 6] = [
        ("uptime", Format::Duration),
        ("cluster", Format::Plain),
        ("connections", Format::Commas),
        ("sessions", Format::Commas),
        ("exchanges", Format::Commas),
        ("queues", Format::Commas),
    ];
    let broker = find_broker(objects).await?;
    let cluster = match objects.first("cluster").await? {
        Some(cluster) => {
            let (name, status) = (objects::text(&cluster, "clusterName"), objects::text(&cluster, "status"));
            format!("{name}<{status}>")
        }
        None => "<standalone>".to_owned(),
    };
    let mut row = vec![nanoseconds(broker.created, broker.updated), Value::Text(cluster)];
    for class in ["connection", "session", "exchange", "queue"] {
        row.push(count(objects.all(class).await?.len()));
    }
    let mut lines = table("Broker Summary:", &SUMMARY, &[row]);
    if broker.get("queueCount").is_some() {
        lines.push(String::new());
        lines.extend(table("Aggregate Broker Statistics:", &STATISTICS, &statistics(&broker, true)));
    }
    Ok(lines)
}

async fn find_broker(objects: &mut Objects) -> Result<Object, ToolError> {
    let broker = objects.first("broker").await?;
    broker.ok_or_else(|| ToolError::Found("the management agent returned no broker object".to_owned()))
}

async fn connections(objects: &mut Objects) -> Result<Rows, ToolError> {
    let connections = objects.all("connection").await?;
    let now = find_broker(objects).await?.updated;
    let row = |connection: &Object| {
        vec![
            objects::value(connection, "address"),
            or_dash(connection, "remoteProcessName"),
            objects::value(connection, "remotePid"),
            or_dash(connection, "saslMechanism"),
            or_dash(connection, "authIdentity"),
            nanoseconds(connection.created, now),
            nanoseconds(connection.updated, now),
            objects::value(connection, "msgsFromClient"),
            objects::value(connection, "msgsToClient"),
        ]
    };
    Ok(connections.iter().map(row).collect())
}

async fn subscriptions(objects: &mut Objects) -> Result<Rows, ToolError> {
    let subscriptions = objects.all("subscription").await?;
    let sessions = objects.all("session").await?;
    let connections = objects.all("connection").await?;
    let find = |all: &[Object], property: &str, name: &str| {
        all.iter().find(|object| objects::text(object, property) == name).cloned()
    };
    let row = |subscription: &Object| {
        // Subscriptions whose session has ended meanwhile are left out.
        let session = find(&sessions, "name", &objects::text(subscription, "sessionRef"))?;
        let connection = find(&connections, "address", &objects::text(&session, "connectionRef"))?;
        let mut row = values(subscription, &["name", "queueRef"]);
        row.push(objects::value(&connection, "address"));
        row.push(or_dash(&connection, "remoteProcessName"));
        row.push(objects::value(&connection, "remotePid"));
        row.extend(values(
            subscription,
            &["browsing", "acknowledged", "exclusive", "creditMode", "delivered"],
        ));
        row.push(objects::value(&session, "unackedMessages"));
        Some(row)
    };
    Ok(subscriptions.iter().filter_map(row).collect())
}

async fn queue(objects: &mut Objects, name: &str) -> Result<Vec<String>, ToolError> {
    const PROPERTIES: [Column; 8] = [
        ("Name", Format::Plain),
        ("Durable", Format::YesNo),
        ("AutoDelete", Format::YesNo),
        ("Exclusive", Format::YesNo),
        ("FlowStopped", Format::YesNo),
        ("FlowStoppedCount", Format::Commas),
        ("Consumers", Format::Commas),
        ("Bindings", Format::Commas),
    ];
    const NAMES: [&str; 8] = [
        "name",
        "durable",
        "autoDelete",
        "exclusive",
        "flowStopped",
        "flowStoppedCount",
        "consumerCount",
        "bindingCount",
    ];
    let Some(queue) = objects.named(&format!("org.apache.qpid.broker:queue:{name}")).await? else {
        return Ok(vec![format!("Queue '{name}' not found")]);
    };
    let mut lines = table("Properties:", &PROPERTIES, &[values(&queue, &NAMES)]);
    lines.push(String::new());
    let optional = [("Property", Format::Plain), ("Value", Format::Plain)];
    let rows = [("arguments", "arguments"), ("alt-exchange", "altExchange")]
        .map(|(shown, name)| vec![text(shown), objects::value(&queue, name)]);
    lines.extend(table("Optional Properties:", &optional, &rows));
    lines.push(String::new());
    lines.extend(table("Statistics:", &STATISTICS, &statistics(&queue, false)));
    Ok(lines)
}

async fn memory(objects: &mut Objects) -> Result<Vec<String>, ToolError> {
    let memory = objects.first("memory").await?;
    let values = memory.map(|memory| memory.values).unwrap_or_default();
    let keys: Vec<&str> = values.iter().map(|(name, _)| &**name).collect();
    let rows: Rows = python::order(&keys)
        .into_iter()
        .filter(|at| keys[*at] != "name")
        .map(|at| vec![text(keys[at]), values[at].1.clone()])
        .collect();
    let columns = [("Statistic", Format::Plain), ("Value", Format::Commas)];
    Ok(table("Broker Memory Statistics:", &columns, &rows))
}

async fn acl(objects: &mut Objects) -> Result<Vec<String>, ToolError> {
    let Some(acl) = objects.first("acl").await? else {
        return Ok(vec!["ACL Policy Module is not installed".to_owned()]);
    };
    let columns = [("Statistic", Format::Plain), ("Value", Format::Plain)];
    let flag = |name: &str| text(if is_true(&objects::value(&acl, name)) { "Y" } else { "N" });
    let rows = [
        vec![text("policy-file"), objects::value(&acl, "policyFile")],
        vec![text("enforcing"), flag("enforcingAcl")],
        vec![text("has-transfer-acls"), flag("transferAcl")],
        vec![text("acl-denials"), objects::value(&acl, "aclDenyCount")],
    ];
    Ok(table("ACL Policy Statistics:", &columns, &rows))
}
