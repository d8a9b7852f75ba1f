//! `fairlead receive`: fetches messages and prints their content, with the options of qpid-receive.

use super::python::{self, Texts};
use super::words::{self, AddressArgument, BrokerArgument};
use super::{ToolError, connect, node, print_line, run};
use clap::Args;
use fairlead_client::amqp_0_10::messaging::{Receiver, SUBJECT, Sender};
use fairlead_client::amqp_0_10::{CommandNumber, Connection, Delivery, Message, Session};
use fairlead_kernel::Value;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Replaces qpid-receive: fetch messages from an address and print their content
#[derive(Args, Debug)]
pub struct Receive {
    #[command(flatten)]
    broker: BrokerArgument,
    #[command(flatten)]
    address: AddressArgument,
    /// Seconds to wait for a message before exiting
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = words::seconds)]
    timeout: Duration,
    /// Wait forever
    #[arg(short, long)]
    forever: bool,
    /// Stop after this many messages; 0 means no limit
    #[arg(
        short,
        long,
        visible_short_alias = 'c',
        visible_alias = "count",
        value_name = "N",
        default_value_t = 0
    )]
    messages: u64,
    /// Skip messages whose sn property was already seen
    #[arg(long)]
    ignore_duplicates: bool,
    /// Fail if there is a gap in the sn property
    #[arg(long)]
    verify_sequence: bool,
    /// Fail if a duplicate is not flagged as redelivered
    #[arg(long, requires = "ignore_duplicates")]
    check_redelivered: bool,
    /// Number of messages to prefetch
    #[arg(long, value_name = "N", default_value_t = 1000)]
    capacity: u32,
    /// Accept every N messages; 0 accepts none until the end
    #[arg(long, value_name = "N", default_value_t = 100)]
    ack_frequency: u64,
    /// Messages per transaction; 0 disables transactions
    #[arg(long, value_name = "N", default_value_t = 0)]
    tx: u64,
    /// Roll back every Nth transaction; 0 means never
    #[arg(long, value_name = "N", default_value_t = 0)]
    rollback_frequency: u64,
    /// Print the content
    #[arg(long, value_name = "yes|no", default_value = "yes", value_parser = words::yes_or_no, action = clap::ArgAction::Set)]
    print_content: bool,
    /// Print the subject, properties and other headers
    #[arg(long, value_name = "yes|no", default_value = "no", value_parser = words::yes_or_no, action = clap::ArgAction::Set)]
    print_headers: bool,
    /// Send a message to this address when ready to receive
    #[arg(long, value_name = "ADDRESS")]
    ready_address: Option<String>,
    /// Maximum messages per second; 0 means no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    receive_rate: u32,
}

/// What the tool has received so far.
#[derive(Default)]
struct Progress {
    count: u64,
    transactions: u64,
    last_sequence: i64,
    /// Deliveries that are not settled yet.
    open: Vec<CommandNumber>,
    /// Links to the addresses of answers.
    answers: BTreeMap<String, Sender>,
}

impl Receive {
    /// Runs the tool.
    pub fn run(self) -> ExitCode {
        run("receive", async move {
            let address = self.address.node()?;
            let mut connection = connect(&self.broker.broker, "receive", None).await?;
            let session = connection.attach_anew().await?;
            if self.tx > 0 {
                connection.select_transactions(session).await?;
            }
            // End-of-stream messages are not counted, so the number of fetched messages is not limited.
            let mut receiver =
                Receiver::open(&mut connection, session, &address, self.capacity, None).await?;
            if let Some(ready) = &self.ready_address {
                let sender = Sender::open(&mut connection, session, &node(ready)?).await?;
                sender.send(&mut connection, &mut Message::default(), false).await?;
                sender.close(&mut connection).await?;
            }
            let mut progress = Progress::default();
            self.fetch_all(&mut connection, session, &mut receiver, &mut progress).await?;
            self.settle(&mut connection, session, &mut progress, true).await?;
            receiver.close(&mut connection).await?;
            connection.close().await?;
            Ok(ExitCode::SUCCESS)
        })
    }

    async fn fetch_all(
        &self,
        connection: &mut Connection,
        session: Session,
        receiver: &mut Receiver,
        progress: &mut Progress,
    ) -> Result<(), ToolError> {
        let patience = if self.forever { None } else { Some(self.timeout) };
        let start = Instant::now();
        while let Some(delivery) = receiver.fetch(connection, patience).await? {
            if delivery.explicit {
                progress.open.push(delivery.number);
            } else {
                connection.complete(session, &[delivery.number]).await?;
            }
            let mut done = false;
            if self.is_new(&delivery, progress)? {
                if delivery.message.body == b"eos" {
                    done = true;
                } else {
                    progress.count += 1;
                    self.print(&delivery.message)?;
                    done = self.messages > 0 && progress.count >= self.messages;
                }
            }
            self.settle(connection, session, progress, false).await?;
            answer(connection, session, delivery.message, &mut progress.answers).await?;
            if done {
                return Ok(());
            }
            if self.receive_rate > 0 {
                let due = Duration::from_secs_f64(progress.count as f64 / f64::from(self.receive_rate));
                sleep_until(start + due).await;
            }
        }
        Ok(())
    }

    /// Whether the message was not received before, according to the property `sn`, which `send` writes.
    fn is_new(&self, delivery: &Delivery, progress: &mut Progress) -> Result<bool, ToolError> {
        if !self.verify_sequence && !self.ignore_duplicates {
            return Ok(true);
        }
        let number = delivery.message.header("sn").and_then(Value::as_integer).unwrap_or_default();
        let (last, duplicate) = (progress.last_sequence, number <= progress.last_sequence);
        if self.verify_sequence && number > last + 1 {
            return Err(ToolError::Found(format!("gap in sequence numbers {last}-{number}")));
        }
        if duplicate && self.check_redelivered && !delivery.message.redelivered {
            let fault = format!("duplicate sequence number {number}, not marked as redelivered");
            return Err(ToolError::Found(fault));
        }
        progress.last_sequence = last.max(number);
        Ok(!(duplicate && self.ignore_duplicates))
    }

    /// Accepts, commits or rolls back, when it is time for that.
    async fn settle(
        &self,
        connection: &mut Connection,
        session: Session,
        progress: &mut Progress,
        last: bool,
    ) -> Result<(), ToolError> {
        let due = |every: u64| last || (every > 0 && progress.count.is_multiple_of(every));
        if self.tx == 0 {
            if due(self.ack_frequency) && !progress.open.is_empty() {
                connection.accept(session, &std::mem::take(&mut progress.open)).await?;
            }
            return Ok(());
        }
        if !due(self.tx) {
            return Ok(());
        }
        progress.transactions += 1;
        let open = std::mem::take(&mut progress.open);
        if self.rollback_frequency > 0 && progress.transactions.is_multiple_of(self.rollback_frequency) {
            if !open.is_empty() {
                connection.release(session, &open, true).await?;
            }
            connection.roll_back(session).await?;
        } else {
            if !open.is_empty() {
                connection.accept(session, &open).await?;
            }
            connection.commit(session).await?;
        }
        Ok(())
    }

    fn print(&self, message: &Message) -> Result<(), ToolError> {
        if self.print_headers {
            for line in headers(message) {
                print_line(line.as_bytes())?;
            }
        }
        if self.print_content {
            match python::content(message) {
                Some(Value::Map(entries)) => print_line(map_text(&entries).as_bytes())?,
                Some(list @ Value::List(_)) => print_line(value_text(&list).as_bytes())?,
                _ => print_line(&message.body)?,
            }
        }
        Ok(())
    }
}

/// Answers a message that has a reply address with the message itself.
async fn answer(
    connection: &mut Connection,
    session: Session,
    mut message: Message,
    answers: &mut BTreeMap<String, Sender>,
) -> Result<(), ToolError> {
    let Some(text) = python::reply_to(&message) else { return Ok(()) };
    if !answers.contains_key(&text) {
        let sender = Sender::open(connection, session, &node(&text)?).await?;
        answers.insert(text.clone(), sender);
    }
    if let Some(sender) = answers.get(&text) {
        message.reply_to = None;
        message.redelivered = false;
        sender.send(connection, &mut message, false).await?;
    }
    Ok(())
}

/// The lines for `--print-headers`, with an empty one at the end.
fn headers(message: &Message) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = |name: &str, value: Option<String>| {
        lines.extend(value.filter(|value| !value.is_empty()).map(|value| format!("{name}: {value}")));
    };
    let lossy = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
    let number = |number: u64| (number > 0).then(|| number.to_string());
    line("Subject", message.header(SUBJECT).map(value_text));
    line("ReplyTo", python::reply_to(message));
    line("CorrelationId", message.correlation_id.as_ref().map(lossy));
    line("UserId", message.user_id.as_ref().map(lossy));
    line("TTL", message.ttl.and_then(number));
    line("Priority", message.priority.and_then(|priority| number(priority.into())));
    line("Durable", (message.durable == Some(true)).then(|| "true".to_owned()));
    line("Redelivered", message.redelivered.then(|| "true".to_owned()));
    let mut properties: Vec<(String, Value)> = message.headers.clone().unwrap_or_default();
    let extra = [
        ("app-id", message.app_id.clone().map(Value::Bytes)),
        ("routing-key", message.routing_key.clone().map(Value::Text)),
        ("timestamp", message.timestamp.map(Value::UInt64)),
    ];
    let extra = extra.into_iter().filter_map(|(name, value)| Some((format!("x-amqp-0-10.{name}"), value?)));
    properties.extend(extra);
    lines.push(format!("Properties: {}", map_text(&properties)));
    lines.push(String::new());
    lines
}

/// Writes a map as the C++ client does: sorted by name, `{a:1, b:2}`.
fn map_text(entries: &[(String, Value)]) -> String {
    let sorted: BTreeMap<&str, &Value> = entries.iter().map(|(name, value)| (&**name, value)).collect();
    let shown: Vec<String> =
        sorted.into_iter().map(|(name, value)| format!("{name}:{}", value_text(value))).collect();
    format!("{{{}}}", shown.join(", "))
}

fn value_text(value: &Value) -> String {
    match value {
        Value::Void => String::new(),
        Value::Text(text) => text.clone(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Map(entries) => map_text(entries),
        Value::List(values) => {
            let values: Vec<String> = values.iter().map(value_text).collect();
            format!("[{}]", values.join(", "))
        }
        other => python::repr(other, Texts::Unicode),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_written_as_qpid_receive_writes_them() {
        let message = Message {
            routing_key: Some("q".to_owned()),
            priority: Some(4),
            durable: Some(true),
            correlation_id: Some(b"c".to_vec()),
            headers: Some(vec![("sn".to_owned(), Value::UInt32(1)), ("a".to_owned(), Value::Boolean(true))]),
            ..Message::default()
        };
        assert_eq!(
            headers(&message),
            [
                "CorrelationId: c",
                "Priority: 4",
                "Durable: true",
                "Properties: {a:True, sn:1, x-amqp-0-10.routing-key:q}",
                ""
            ]
        );
    }
}
