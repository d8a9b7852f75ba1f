//! `fairlead ctl queues`: queues and their messages.

use super::messages::{Conditions, Selection, Shown, State, Transfer};
use super::topology::Declaration;
use super::{Call, Confirmation, Filter, Kind, Named, Removal, object, standard_input, warn_about};
use crate::api::{CtlError, Method, segment};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::{Args, Subcommand};
use fairlead_arguments::compatibility::Place;
use serde_json::{Value, json};
use std::io::IsTerminal;

/// The largest body that fits into a request to publish.
const PAYLOAD_BYTES: u64 = 8 << 20;

#[derive(Debug, Subcommand)]
pub enum Queues {
    /// List queues
    List(Filter),
    /// Describe one queue on a terminal; otherwise, print its row of the list
    Show(Named),
    /// Describe one queue: its finding, rates, settings, bindings and consumers
    Describe(Named),
    /// Declare a queue, by default a durable one
    Declare {
        #[command(flatten)]
        declaration: Declaration,
        /// The queue type [default: that of the virtual host]
        #[arg(long = "type", value_name = "TYPE", value_parser = ["classic", "quorum", "stream"])]
        kind: Option<String>,
    },
    /// Change arguments of a queue, which keeps its messages and consumers
    Update {
        #[command(flatten)]
        queue: Named,
        /// The arguments to set; null removes one, and those that are not named stay
        #[arg(long, value_name = "JSON", value_parser = super::object)]
        arguments: serde_json::Value,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Add or change keys of a queue's policy, for this queue only; the queue gets its own policy if it needs one
    SetPolicy {
        #[command(flatten)]
        queue: Named,
        /// A JSON object, such as '{"max-length": 1000}'; null removes a key
        #[arg(value_parser = object)]
        keys: Value,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// List the keys of a fair queue that have the most ready messages
    Keys {
        #[command(flatten)]
        queue: Named,
        /// How many keys to list, up to 100
        #[arg(long, default_value_t = 20)]
        count: u32,
    },
    /// Drop the ready messages of one key of a fair queue
    PurgeKey {
        #[command(flatten)]
        queue: Named,
        /// The key; the empty text stands for messages without the header
        key: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    #[command(flatten)]
    Offsets(super::offsets::Offsets),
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
    /// Stop the deliveries of a queue; it still accepts publishes and acknowledgements
    Pause(Named),
    /// Let a paused queue deliver again
    Resume(Named),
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
        #[command(flatten)]
        conditions: Conditions,
        /// The state of the messages [default: ready]
        #[arg(long)]
        state: Option<State>,
        #[command(flatten)]
        start: Box<super::offsets::Start>,
    },
    /// Move messages to another queue; the exit code is 3 if the move stops early or skips every message
    Move {
        #[command(flatten)]
        from: Transfer,
        /// The destination queue
        destination: String,
    },
    /// Move dead letters back to their original queues; the exit code is 3 if the move stops early or skips every message
    Retry(Transfer),
    /// Count the messages by the queue in which they failed, and the reason
    Summary {
        #[command(flatten)]
        queue: Named,
        #[command(flatten)]
        conditions: Conditions,
        /// The state of the messages [default: ready]
        #[arg(long)]
        state: Option<State>,
    },
    /// Delete selected messages; `purge` deletes all
    #[command(group = clap::ArgGroup::new("selected").required(true).multiple(true)
        .args(["count", "selector", "routing_key", "body_contains", "died_in", "reason", "ids", "state"]))]
    Discard {
        #[command(flatten)]
        selection: Selection,
        /// The state of the messages [default: ready]
        #[arg(long)]
        state: Option<State>,
        /// Do not ask for a confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Make delayed retries ready now; scheduled messages keep waiting unless --include-scheduled or --id selects them
    Deliver {
        #[command(flatten)]
        selection: Selection,
        /// Also deliver the messages that their publishers have scheduled for later
        #[arg(long)]
        include_scheduled: bool,
    },
}

impl Queues {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Queues::List(filter) => call.list(Kind::Queues, filter),
            // Scripts read the row.
            Queues::Show(queue) if !call.json && std::io::stdout().is_terminal() => {
                super::describe::queue(call, queue)
            }
            Queues::Show(queue) => Ok(call.items(Kind::Queues, &call.api.get(&queue.path(Kind::Queues))?)),
            Queues::Describe(queue) => super::describe::queue(call, queue),
            Queues::Declare { declaration, kind } => {
                let (queue, mut body) = (&declaration.named, declaration.body());
                warn_about(
                    Place::QueueArgument,
                    body["arguments"].as_object().into_iter().flatten().map(|(name, _)| &**name),
                );
                if let Some(kind) = kind {
                    body["arguments"]["x-queue-type"] = json!(kind);
                }
                call.put(&queue.path(Kind::Queues), &body, &queue.words("queue"))
            }
            Queues::Delete { queue, if_empty, if_unused, confirmation } => {
                let query = format!("if-empty={if_empty}&if-unused={if_unused}");
                let conditions = (*if_empty || *if_unused).then_some(&*query);
                confirmation.delete_if(call, &queue.path(Kind::Queues), conditions, &queue.words("queue"))
            }
            Queues::Update { queue, arguments, confirmation } => update(call, queue, arguments, confirmation),
            Queues::SetPolicy { queue, keys, confirmation } => {
                super::policies::set_for_queue(call, queue, keys, confirmation)
            }
            Queues::Keys { queue, count } => list_keys(call, queue, *count),
            Queues::PurgeKey { queue, key, confirmation } if confirmation.dry_run => {
                count_key(call, queue, key)
            }
            Queues::PurgeKey { queue, key, confirmation } => purge_key(call, queue, key, confirmation),
            Queues::Pause(queue) => set_paused(call, queue, true),
            Queues::Resume(queue) => set_paused(call, queue, false),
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
                shown.get(call, mode)
            }
            Queues::Browse { shown, conditions, state, start } => {
                shown.browse(call, conditions, *state, start)
            }
            Queues::Offsets(command) => command.run(call),
            Queues::Move { from, destination } => from.run(call, Some(destination)),
            Queues::Retry(from) => from.run(call, None),
            Queues::Summary { queue, conditions, state } => conditions.summarise(call, queue, *state),
            Queues::Discard { selection, state, yes } => selection.discard(call, *state, *yes),
            Queues::Deliver { selection, include_scheduled } => selection.deliver(call, *include_scheduled),
        }
    }
}

fn update(
    call: &Call<'_>,
    queue: &Named,
    arguments: &Value,
    confirmation: &Confirmation,
) -> Result<String, CtlError> {
    let body = json!({ "arguments": arguments });
    let (_, response) = confirmation.send(call, Method::Patch(&body), &queue.path(Kind::Queues), None)?;
    confirmation.report(
        call,
        &response,
        json!({ "updated": true }),
        &format!("updated {}", queue.words("queue")),
    )
}

fn key_path(queue: &Named, key: &str) -> String {
    format!("{}/keys?key={}", queue.path(Kind::Queues), segment(key))
}

fn purge_key(
    call: &Call<'_>,
    queue: &Named,
    key: &str,
    confirmation: &Confirmation,
) -> Result<String, CtlError> {
    let (_, answer) = confirmation.send(call, Method::Delete, &key_path(queue, key), None)?;
    let text = format!("purged {} messages of key {key:?} from {}", answer["messages"], queue.words("queue"));
    Ok(call.done(&answer, &text))
}

/// Says how many messages a purge would drop. That is an upper bound if the list of keys does not name this one.
fn count_key(call: &Call<'_>, queue: &Named, key: &str) -> Result<String, CtlError> {
    let answer = call.api.get(&format!("{}/keys?count=100", queue.path(Kind::Queues)))?;
    let rows = answer["keys"].as_array().map_or(&[][..], Vec::as_slice);
    let is_listed = rows.iter().any(|row| row["exact"] == true && row["key"] == key);
    // Otherwise the key may share a row with others, or be shorter than all that are listed.
    let is_cut = !rows.is_empty() && answer["total"].as_u64() > Some(rows.len() as u64);
    let is_exact = is_listed || !(is_cut || rows.iter().any(|row| row["exact"] == false));
    let preview = call.api.delete(&format!("{}&dry_run=true", key_path(queue, key)))?["preview"].take();
    let messages =
        preview["would_lose"].as_u64().ok_or_else(|| call.api.unexpected("a preview was expected"))?;
    let (at_most, queue) = (if is_exact { "" } else { "at most " }, queue.words("queue"));
    let text = format!("would purge {at_most}{messages} messages of key {key:?} from {queue}");
    let advice =
        preview["confirm"].as_str().map(|token| format!("\nTo purge only these, use --confirm {token}"));
    Ok(call.done(
        &json!({ "messages": messages, "exact": is_exact, "preview": preview }),
        &(text + &advice.unwrap_or_default()),
    ))
}

fn list_keys(call: &Call<'_>, queue: &Named, count: u32) -> Result<String, CtlError> {
    let mut answer = call.api.get(&format!("{}/keys?count={count}", queue.path(Kind::Queues)))?;
    for row in answer["keys"].as_array_mut().into_iter().flatten().filter(|_| !call.json) {
        row["key"] = match row["key"].as_str() {
            None => "(other keys)".into(),
            Some("") => "(no key)".into(),
            Some(key) if key.chars().count() > 60 => format!("{key:.60}...").into(),
            Some(key) => key.into(),
        };
    }
    Ok(call.table(
        &["key", "messages_ready", "message_bytes_ready", "messages_unacknowledged", "oldest_seconds"],
        &answer["keys"],
    ))
}

fn set_paused(call: &Call<'_>, queue: &Named, is_paused: bool) -> Result<String, CtlError> {
    let action = if is_paused { "pause" } else { "resume" };
    call.api.put(&format!("{}/{action}", queue.path(Kind::Queues)), &json!({}))?;
    Ok(call.done(&json!({ "paused": is_paused }), &format!("{action}d {}", queue.words("queue"))))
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
        if answer["duplicate"] == true {
            return Ok(call.done(&answer, "a queue has dropped the message as a duplicate"));
        }
        if answer["routed"] == true {
            return Ok(call.done(&answer, "published"));
        }
        Err(CtlError::Unmet {
            output: call.done(&answer, "dropped"),
            reason: format!("the routing key {key:?} matches no queue"),
        })
    }
}

impl Call<'_> {
    /// Drops the ready messages of a queue.
    pub fn purge(&self, vhost: &str, queue: &str, confirmation: &Confirmation) -> Result<String, CtlError> {
        let path = format!("queues/{}/{}/contents", segment(vhost), segment(queue));
        let (_, answer) = confirmation.send(self, Method::Delete, &path, None)?;
        let messages = self.messages(&answer["messages"])?;
        let sentence = format!("purged {messages} from queue {queue:?} in virtual host {vhost:?}");
        confirmation.report(self, &answer, answer.clone(), &sentence)
    }

    pub(super) fn messages(&self, number: &Value) -> Result<String, CtlError> {
        match number.as_u64() {
            Some(1) => Ok("1 message".to_owned()),
            Some(messages) => Ok(format!("{messages} messages")),
            None => Err(self.api.unexpected("a number of messages was expected")),
        }
    }
}
