//! `fairlead ctl queues`: queues and their messages.

use super::topology::Declaration;
use super::{Call, Confirmation, Filter, Kind, Named, Removal, object, standard_input};
use crate::api::{CtlError, segment};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

/// The largest body that fits into a request to publish.
const PAYLOAD_BYTES: u64 = 8 << 20;
const MESSAGE_COLUMNS: [&str; 6] =
    ["exchange", "routing_key", "redelivered", "properties", "payload_encoding", "payload"];

#[derive(Debug, Subcommand)]
pub enum Queues {
    /// List queues
    List(Filter),
    /// Show one queue
    Show(Named),
    /// Declare a queue, by default a durable one
    Declare(Declaration),
    /// Delete a queue with its messages
    Delete {
        #[command(flatten)]
        queue: Named,
        /// Delete the queue only if it has no ready messages
        #[arg(long)]
        if_empty: bool,
        /// Delete the queue only if it has no consumers
        #[arg(long)]
        if_unused: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Drop the ready and delayed messages of a queue
    Purge(Removal),
    /// Publish a message to a queue; the exit code is 3 if there is no such queue
    Publish {
        #[command(flatten)]
        queue: Named,
        #[command(flatten)]
        message: Message,
    },
    /// Get messages, and requeue them as redelivered
    Get {
        #[command(flatten)]
        shown: Shown,
        /// Remove the messages instead of requeueing them
        #[arg(long, conflicts_with = "reject")]
        ack: bool,
        /// Dead-letter or drop the messages instead of requeueing them
        #[arg(long)]
        reject: bool,
    },
    /// Show messages without removing them
    Browse {
        #[command(flatten)]
        shown: Shown,
        /// Only messages that match this selector, such as "region = 'eu'"
        #[arg(long)]
        selector: Option<String>,
    },
    /// Move messages to another queue; the exit code is 3 if the move stops early
    Move {
        #[command(flatten)]
        from: Selection,
        /// The destination queue
        destination: String,
    },
    /// Move dead letters back to their original queues; the exit code is 3 if the move stops early
    Retry(Selection),
}

impl Queues {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Queues::List(filter) => call.list(Kind::Queues, filter),
            Queues::Show(queue) => Ok(call.items(Kind::Queues, &call.api.get(&queue.path(Kind::Queues))?)),
            Queues::Declare(it) => {
                call.put(&it.named.path(Kind::Queues), &it.body(), &it.named.words("queue"))
            }
            Queues::Delete { queue, if_empty, if_unused, confirmation } => {
                let path = format!("{}?if-empty={if_empty}&if-unused={if_unused}", queue.path(Kind::Queues));
                confirmation.delete(call, &path, &queue.words("queue"))
            }
            Queues::Purge(it) => call.purge(&it.named.vhost, &it.named.name, &it.confirmation),
            Queues::Publish { queue, message } => {
                let exchange = Named { name: "amq.default".to_owned(), vhost: queue.vhost.clone() };
                message.publish(call, &exchange, &queue.name)
            }
            Queues::Get { shown, ack, reject } => {
                let mode = match (ack, reject) {
                    (true, _) => "ack_requeue_false",
                    (_, true) => "reject_requeue_false",
                    _ => "ack_requeue_true",
                };
                shown.show(call, "get", json!({ "ackmode": mode }))
            }
            Queues::Browse { shown, selector } => shown.show(call, "browse", json!({ "selector": selector })),
            Queues::Move { from, destination } => {
                from.transfer(call, "move", json!({ "destination": destination }))
            }
            Queues::Retry(from) => from.transfer(call, "retry", json!({})),
        }
    }
}

/// A message to publish.
#[derive(Args, Debug)]
pub struct Message {
    /// The body [default: standard input]
    payload: Option<String>,
    /// Message properties, such as '{"headers": {"region": "eu"}}'; the message is persistent unless
    /// delivery_mode is 1
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = object)]
    properties: Value,
}

impl Message {
    pub(super) fn publish(&self, call: &Call<'_>, exchange: &Named, key: &str) -> Result<String, CtlError> {
        let payload = match &self.payload {
            Some(text) => BASE64.encode(text),
            None => BASE64.encode(standard_input(PAYLOAD_BYTES)?),
        };
        let mut properties = self.properties.clone();
        if properties["delivery_mode"].is_null() {
            properties["delivery_mode"] = 2.into();
        }
        let body = json!({
            "routing_key": key, "properties": properties, "payload": payload, "payload_encoding": "base64",
        });
        let answer = call.api.post(&format!("{}/publish", exchange.path(Kind::Exchanges)), &body)?;
        if answer["routed"] == true {
            return Ok(call.done(&answer, "published"));
        }
        Err(CtlError::Unmet {
            output: call.done(&answer, "dropped"),
            reason: format!("the routing key {key:?} matches no queue"),
        })
    }
}

/// The messages to show.
#[derive(Args, Debug)]
pub struct Shown {
    #[command(flatten)]
    queue: Named,
    /// Maximum number of messages
    #[arg(long, default_value_t = 1)]
    count: u64,
    /// Truncate each body to this length
    #[arg(long, value_name = "BYTES")]
    truncate: Option<u64>,
}

impl Shown {
    fn show(&self, call: &Call<'_>, verb: &str, mut body: Value) -> Result<String, CtlError> {
        (body["count"], body["truncate"]) = (json!(self.count), json!(self.truncate));
        let messages = call.api.post(&format!("{}/{verb}", self.queue.path(Kind::Queues)), &body)?;
        Ok(call.table(&MESSAGE_COLUMNS, &messages))
    }
}

/// The messages to move.
#[derive(Args, Debug)]
pub struct Selection {
    #[command(flatten)]
    queue: Named,
    /// Maximum number of messages [default: all that are ready]
    #[arg(long)]
    count: Option<u64>,
    /// Only messages that match this selector, such as "region = 'eu'"
    #[arg(long)]
    selector: Option<String>,
    /// Keep each message's exchange and routing key; a dead letter gets those with which it failed [default: the
    /// destination's name becomes the key]
    #[arg(long)]
    keep_routing_key: bool,
}

impl Selection {
    fn transfer(&self, call: &Call<'_>, verb: &str, mut body: Value) -> Result<String, CtlError> {
        (body["count"], body["selector"]) = (json!(self.count), json!(self.selector));
        // An older broker refuses the field, even if it is false.
        if self.keep_routing_key {
            body["keep_routing_key"] = json!(true);
        }
        let answer = call.api.post(&format!("{}/{verb}", self.queue.path(Kind::Queues)), &body)?;
        let (moved, from) = (call.messages(&answer["moved"])?, self.queue.words("queue"));
        let output =
            call.done(&answer, &format!("moved {moved} from {from}, and skipped {}", answer["skipped"]));
        match answer["stopped"].as_str() {
            Some(reason) => Err(CtlError::Unmet { output, reason: reason.replace(char::is_control, "?") }),
            None => Ok(output),
        }
    }
}

impl Call<'_> {
    /// Drops the ready messages of a queue.
    pub fn purge(&self, vhost: &str, queue: &str, confirmation: &Confirmation) -> Result<String, CtlError> {
        let path = format!("queues/{}/{}/contents", segment(vhost), segment(queue));
        let answer = self.api.delete(&confirmation.path(&path))?;
        if confirmation.dry_run {
            return self.preview(&answer);
        }
        let messages = self.messages(&answer["messages"])?;
        Ok(self.done(&answer, &format!("purged {messages} from queue {queue:?} in virtual host {vhost:?}")))
    }

    fn messages(&self, number: &Value) -> Result<String, CtlError> {
        match number.as_u64() {
            Some(1) => Ok("1 message".to_owned()),
            Some(messages) => Ok(format!("{messages} messages")),
            None => Err(self.api.unexpected("a number of messages was expected")),
        }
    }
}
