//! `fairlead send`: sends messages, with the options of qpid-send.

use super::words::{self, AddressArgument, BrokerArgument};
use super::{ToolError, connect, run, spout};
use clap::Args;
use fairlead_client::amqp_0_10::messaging::Sender;
use fairlead_client::amqp_0_10::{Connection, Message, Session};
use fairlead_kernel::Value;
use std::io::BufRead;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep_until};

/// Replaces qpid-send: send messages to an address
#[derive(Args, Debug)]
pub struct Send {
    #[command(flatten)]
    broker: BrokerArgument,
    #[command(flatten)]
    address: AddressArgument,
    /// Number of messages to send; 0 means no limit
    #[arg(
        short,
        long,
        visible_short_alias = 'c',
        visible_alias = "count",
        value_name = "N",
        default_value_t = 1
    )]
    messages: u64,
    /// The reply-to address: NAME or NAME/KEY; {node: {type: topic}}
    #[arg(long, value_name = "ADDRESS")]
    reply_to: Option<String>,
    /// Send this many `eos` messages at the end
    #[arg(long, value_name = "N", default_value_t = 0)]
    send_eos: u64,
    /// Send persistent messages
    #[arg(long, value_name = "yes|no", default_value = "no", value_parser = words::yes_or_no, action = clap::ArgAction::Set)]
    durable: bool,
    /// Time to live, in milliseconds
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 0)]
    ttl: u64,
    /// Priority, 0 to 9
    #[arg(long, default_value_t = 0)]
    priority: u8,
    /// A property of each message
    #[arg(short = 'P', long = "property", value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// Correlation id
    #[arg(long, value_name = "ID")]
    correlation_id: Option<String>,
    /// User id, which must match the authenticated user
    #[arg(long, value_name = "USER")]
    user_id: Option<String>,
    /// The content
    #[arg(long, visible_alias = "content", value_name = "CONTENT", default_value = "")]
    content_string: String,
    /// Generate content of this many bytes
    #[arg(long, value_name = "N", default_value_t = 0)]
    content_size: usize,
    /// An entry of the map to send as the content
    #[arg(short = 'M', long = "content-map", value_name = "NAME=VALUE")]
    entries: Vec<String>,
    /// Send one message per line of standard input
    #[arg(long)]
    content_stdin: bool,
    /// Maximum number of unconfirmed messages in flight
    #[arg(long, value_name = "N", default_value_t = 1000)]
    capacity: usize,
    /// Messages per transaction; 0 disables transactions
    #[arg(long, value_name = "N", default_value_t = 0)]
    tx: u64,
    /// Roll back every Nth transaction; 0 means never
    #[arg(long, value_name = "N", default_value_t = 0)]
    rollback_frequency: u64,
    /// Maximum messages per second; 0 means no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    send_rate: u32,
    /// Add a sequence number in the sn property
    #[arg(long, value_name = "yes|no", default_value = "yes", value_parser = words::yes_or_no, action = clap::ArgAction::Set)]
    sequence: bool,
    /// Add the time, in nanoseconds since the Unix epoch, in the ts property
    #[arg(long, value_name = "yes|no", default_value = "yes", value_parser = words::yes_or_no, action = clap::ArgAction::Set)]
    timestamp: bool,
    /// The property with the name of a message's group
    #[arg(long, value_name = "KEY")]
    group_key: Option<String>,
    /// The prefix of group names
    #[arg(long, value_name = "TEXT", default_value = "GROUP-")]
    group_prefix: String,
    /// Messages per group
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    group_size: u64,
}

impl Send {
    /// Runs the tool.
    pub fn run(self) -> ExitCode {
        run("send", async move {
            let address = self.address.node()?;
            let template = self.template()?;
            let mut connection = connect(&self.broker.broker, "send", None).await?;
            let session = connection.attach_anew().await?;
            if self.tx > 0 {
                connection.select_transactions(session).await?;
            }
            let sender = Sender::open(&mut connection, session, &address).await?;
            let sent = self.send_all(&mut connection, session, &sender, &template).await?;
            for _ in 0..self.send_eos {
                let mut message = Message { body: b"eos".to_vec(), ..template.clone() };
                sender.send(&mut connection, &mut message, false).await?;
            }
            if self.tx > 0 && (self.send_eos > 0 || !sent.is_multiple_of(self.tx)) {
                connection.commit(session).await?;
            }
            sender.close(&mut connection).await?;
            connection.close().await?;
            Ok(ExitCode::SUCCESS)
        })
    }

    /// The parts that all messages have in common.
    fn template(&self) -> Result<Message, ToolError> {
        let body = match self.content_size {
            0 => self.content_string.clone().into_bytes(),
            size => vec![b'X'; size],
        };
        let mut message = Message {
            body,
            durable: self.durable.then_some(true),
            ttl: (self.ttl > 0).then_some(self.ttl),
            priority: (self.priority > 0).then_some(self.priority),
            reply_to: self.reply_to.as_deref().map(spout::reply_to).transpose()?,
            user_id: self.user_id.clone().map(String::into_bytes),
            correlation_id: self.correlation_id.clone().map(String::into_bytes),
            headers: Some(self.properties.iter().map(|property| words::name_and_value(property)).collect()),
            ..Message::default()
        };
        if !self.entries.is_empty() {
            let entries: Vec<_> = self.entries.iter().map(|entry| words::name_and_value(entry)).collect();
            message.set_map(&entries);
        }
        Ok(message)
    }

    async fn send_all(
        &self,
        connection: &mut Connection,
        session: Session,
        sender: &Sender,
        template: &Message,
    ) -> Result<u64, ToolError> {
        let start = Instant::now();
        let (mut sent, mut transactions) = (0, 0u64);
        let capacity = self.capacity.max(1);
        // This is often enough, so that the window is never full of messages whose completion nobody has
        // asked for.
        let ask_every = (capacity as u64 / 4).max(1);
        while self.content_stdin || self.messages == 0 || sent < self.messages {
            let mut message = template.clone();
            if self.content_stdin {
                let Some(line) = next_line()? else { break };
                message.body = line;
            }
            sent += 1;
            self.add_properties(&mut message, sent);
            let ask = sent.is_multiple_of(ask_every);
            sender.send(connection, &mut message, ask).await?;
            connection.wait_until_outstanding(session, capacity).await?;
            if self.tx > 0 && sent.is_multiple_of(self.tx) {
                transactions += 1;
                let back =
                    self.rollback_frequency > 0 && transactions.is_multiple_of(self.rollback_frequency);
                if back { connection.roll_back(session).await? } else { connection.commit(session).await? }
            }
            if self.send_rate > 0 {
                let due = Duration::from_secs_f64(sent as f64 / f64::from(self.send_rate));
                sleep_until(start + due).await;
            }
        }
        Ok(sent)
    }

    fn add_properties(&self, message: &mut Message, number: u64) {
        let headers = message.headers.get_or_insert_default();
        if self.sequence {
            let number = u32::try_from(number).map_or(Value::UInt64(number), Value::UInt32);
            headers.push(("sn".to_owned(), number));
        }
        if let Some(key) = &self.group_key {
            let group = format!("{}{}", self.group_prefix, (number - 1) / self.group_size);
            headers.push((key.clone(), Value::Text(group)));
        }
        if self.timestamp {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            headers.push(("ts".to_owned(), Value::Int64(i64::try_from(now.as_nanos()).unwrap_or(i64::MAX))));
        }
    }
}

/// Reads a line of standard input without its end; `None` at the end of the input.
fn next_line() -> Result<Option<Vec<u8>>, ToolError> {
    let mut line = Vec::new();
    if std::io::stdin().lock().read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    }
    Ok(Some(line))
}
