//! `fairlead spout`: sends messages and prints each, with the options of the example in qpid-python.

use super::python::{self, Entry, Made, Shown, Texts};
use super::words::{self, BrokerArgument};
use super::{ToolError, connect, node, print_line, run};
use clap::Args;
use fairlead_client::amqp_0_10::messaging::{NodeAddress, SUBJECT, Sender};
use fairlead_client::amqp_0_10::{Message, ReplyTo};
use fairlead_kernel::Value;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// The content type of everything except maps.
const TEXT: &str = "text/plain";

/// Replaces Qpid's spout: send messages to an address and print them
#[derive(Args, Debug)]
pub struct Spout {
    #[command(flatten)]
    broker: BrokerArgument,
    /// Number of messages to send; 0 means no limit
    #[arg(short, long, value_name = "COUNT", default_value_t = 1)]
    count: u64,
    /// Send persistent messages
    #[arg(short, long)]
    durable: bool,
    /// Exit after this many seconds
    #[arg(short, long, value_name = "SECONDS", value_parser = words::seconds)]
    timeout: Option<Duration>,
    /// The prefix of the spout-id property; random by default
    #[arg(short = 'I', long)]
    id: Option<String>,
    /// The subject, which overrides the subject of the address
    #[arg(short = 'S', long)]
    subject: Option<String>,
    /// The reply-to address: NAME or NAME/KEY; {node: {type: topic}}
    #[arg(short = 'R', long, value_name = "ADDRESS")]
    reply_to: Option<String>,
    /// A property of each message
    #[arg(short = 'P', long = "property", value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// An entry of the map to send as the content
    #[arg(short = 'M', long = "map", value_name = "KEY=VALUE")]
    entries: Vec<String>,
    /// NAME[/SUBJECT][; {OPTIONS}]
    address: String,
    /// The content; several words are joined
    content: Vec<String>,
}

impl Spout {
    /// Runs the tool.
    pub fn run(self) -> ExitCode {
        run("spout", async move {
            let address = node(&self.address)?;
            let reply_to = self.reply_to.as_deref().map(reply_to).transpose()?;
            let id = match &self.id {
                Some(id) => id.clone(),
                None => random_id()?,
            };
            let content = self.content();
            let mut connection = connect(&self.broker.broker, "spout", None).await?;
            let session = connection.attach_anew().await?;
            let sender = Sender::open(&mut connection, session, &address).await?;
            let start = Instant::now();
            let mut sent = 0;
            while (self.count == 0 || sent < self.count)
                && self.timeout.is_none_or(|timeout| start.elapsed() < timeout)
            {
                let properties = self.properties(&format!("{id}:{sent}"), &address);
                let mut message = to_send(&properties, content.as_ref());
                message.reply_to.clone_from(&reply_to);
                message.durable = self.durable.then_some(true);
                let number = sender.send(&mut connection, &mut message, true).await?;
                connection.wait_for(session, number).await?;
                sent += 1;
                let made = Made {
                    subject: self.subject.as_deref(),
                    reply_to: self.reply_to.as_deref(),
                    durable: self.durable,
                    properties,
                    content_type: self.entries.is_empty().then_some(TEXT),
                    content: content.as_ref(),
                };
                print_line(Shown::made(&made).repr().as_bytes())?;
            }
            sender.close(&mut connection).await?;
            connection.close().await?;
            Ok(ExitCode::SUCCESS)
        })
    }

    /// The content: the words, or the map of the entries.
    fn content(&self) -> Option<Value> {
        let text = (!self.content.is_empty()).then(|| Value::Text(self.content.join(" ")));
        if self.entries.is_empty() {
            return text;
        }
        let text = text.map(|text| ("text".to_owned(), text));
        let entries = self.entries.iter().map(|entry| words::name_and_value(entry));
        Some(Value::Map(distinct(text.into_iter().chain(entries))))
    }

    /// The properties of a message, as the original program would set them.
    fn properties(&self, id: &str, address: &NodeAddress) -> Vec<Entry> {
        let id = ("spout-id".to_owned(), Value::Text(id.to_owned()));
        let given = self.properties.iter().map(|property| words::name_and_value(property));
        let subject = self.subject.clone().or_else(|| address.subject.clone());
        let subject = subject.map(|subject| (SUBJECT.to_owned(), Value::Text(subject)));
        let all = distinct(std::iter::once(id).chain(given).chain(subject));
        all.into_iter().map(|(name, value)| (name, Texts::Bytes, value)).collect()
    }
}

/// Returns each name once, with its last value, at its first position.
fn distinct(entries: impl Iterator<Item = (String, Value)>) -> Vec<(String, Value)> {
    let mut found: Vec<(String, Value)> = Vec::new();
    for (name, value) in entries {
        match found.iter_mut().find(|(other, _)| *other == name) {
            Some((_, other)) => *other = value,
            None => found.push((name, value)),
        }
    }
    found
}

fn to_send(properties: &[Entry], content: Option<&Value>) -> Message {
    let keys: Vec<&str> = properties.iter().map(|(name, ..)| &**name).collect();
    // A Python program that receives them inserts them into its dictionary in this order.
    let headers = python::order(&keys).into_iter().map(|at| {
        let (name, _, value) = &properties[at];
        (name.clone(), value.clone())
    });
    let mut message = Message { headers: Some(headers.collect()), ..Message::default() };
    match content {
        Some(Value::Map(entries)) => message.set_map(entries),
        other => {
            message.body = other.map(python::text).unwrap_or_default();
            message.content_type = Some(TEXT.to_owned());
        }
    }
    message
}

/// Reads a reply address: the name of a queue, or an exchange and a key if the address is a topic.
pub fn reply_to(text: &str) -> Result<ReplyTo, ToolError> {
    let address = node(text)?;
    Ok(if address.is_topic() {
        ReplyTo { exchange: address.name, routing_key: address.subject.unwrap_or_default() }
    } else {
        ReplyTo { exchange: String::new(), routing_key: address.name }
    })
}

fn random_id() -> Result<String, ToolError> {
    Ok(fairlead_client::amqp_0_10::random_uuid()?)
}
