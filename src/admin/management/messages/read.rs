//! Reads messages. `get` takes them from the queue as a consumer does, and `browse` leaves the queue unchanged.

use std::time::Duration;

use super::filters::{Filters, encode_id};
use super::finder::{Finder, PAGE_TIME};
use super::properties::Properties;
use super::session::{BATCH_MESSAGES, Received, Session};
use super::{Failure, PayloadEncoding, QueueRequest};
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use crate::model::Serialised;
use crate::openapi::schemas::one_of;
use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::shown_head;
use fairlead_engine::Broker;
use fairlead_engine::search::Collect;
use fairlead_kernel::message::Message;
use fairlead_kernel::session::Outcome;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

/// Most messages of an answer.
const MESSAGES: u64 = 10_000;
/// An answer ends with the message that brings it to this many bytes. No payload in it is larger.
pub(super) const ANSWER_BYTES: usize = 8 << 20;
/// The same for whole bodies. Those that are cut short were in memory all the same.
const READ_BYTES: usize = 64 << 20;

/// How long a browse without pages searches.
const SCAN_TIME: Duration = Duration::from_secs(25);

/// What a get does with its messages. To look at one is no failed delivery, or looking could dead-letter it.
const ACK_MODES: [(&str, Outcome); 4] = [
    ("ack_requeue_true", Outcome::Returned),
    ("reject_requeue_true", Outcome::Returned),
    ("ack_requeue_false", Outcome::Accepted),
    ("reject_requeue_false", Outcome::Rejected),
];

const ENCODINGS: [(&str, bool); 2] = [("auto", false), ("base64", true)];

fn ack_mode_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(ACK_MODES.map(|(name, _)| name))
}

fn encoding_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(ENCODINGS.map(|(name, _)| name))
}

#[derive(JsonSchema)]
struct ListingOptions {
    /// The maximum number of messages. The default is 1.
    #[schemars(with = "Option<i64>")]
    count: u64,
    /// Truncates each payload to this many bytes.
    #[schemars(with = "Option<i64>")]
    truncate: usize,
    /// `auto` only uses base64 for payloads that are not UTF-8.
    #[serde(rename = "encoding", default)]
    #[schemars(schema_with = "encoding_schema")]
    always_base64: Option<bool>,
    /// Return each header as a `TypedValue`.
    #[serde(default)]
    typed: bool,
}

impl FromFields for ListingOptions {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(ListingOptions {
            count: fields.integer("count", 0, i64::MAX)?.map_or(1, i64::unsigned_abs).min(MESSAGES),
            truncate: fields.integer("truncate", 0, i64::MAX)?.map_or(usize::MAX, |bytes| bytes as usize),
            always_base64: fields.choice("encoding", &ENCODINGS)?,
            typed: fields.flag("typed")?,
        })
    }
}

/// How many messages to get, and how to settle them.
#[derive(JsonSchema)]
pub(crate) struct Get {
    #[serde(flatten)]
    options: ListingOptions,
    #[schemars(schema_with = "ack_mode_schema")]
    ackmode: Outcome,
}

impl FromFields for Get {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let missing = || {
            let modes = ACK_MODES.map(|(name, _)| name).join(", ");
            Fault::Body(format!("ackmode is missing, expected one of {modes}"))
        };
        Ok(Get {
            options: ListingOptions::read(fields)?,
            ackmode: fields.choice("ackmode", &ACK_MODES)?.ok_or_else(missing)?,
        })
    }
}

/// The messages to read.
#[derive(JsonSchema)]
pub(crate) struct Browse {
    #[serde(flatten)]
    options: ListingOptions,
    #[serde(flatten)]
    filters: Filters,
    /// Return a page after searching for at most one second.
    #[serde(default)]
    paged: bool,
    /// Only for a stream: begin at this offset.
    offset: Option<i64>,
    /// Only for a stream: begin at the first message that arrived at this time or later, in milliseconds since 1970.
    time: Option<i64>,
}

impl FromFields for Browse {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Browse {
            filters: Filters::read_among(
                fields,
                &["count", "encoding", "truncate", "typed", "paged", "offset", "time"],
            )?,
            options: ListingOptions::read(fields)?,
            paged: fields.flag("paged")?,
            offset: fields.integer("offset", 0, i64::MAX)?,
            time: fields.integer("time", 0, i64::MAX)?,
        })
    }
}

/// A message.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Message")]
pub(crate) struct ShownMessage {
    /// Identifies the message until its queue's node restarts or its leader changes. Only `browse` returns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    exchange: String,
    routing_key: String,
    redelivered: bool,
    /// When a delayed message becomes ready, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<u64>,
    /// The failed deliveries of a delayed message.
    #[serde(skip_serializing_if = "Option::is_none")]
    failures: Option<u16>,
    /// The offset of a stream's message.
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    /// When a stream has received the message, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    arrived_at: Option<u64>,
    /// The number of ready messages in the queue. `get` counts those after this message.
    message_count: u64,
    properties: Properties,
    /// The size of the body before truncation.
    payload_bytes: usize,
    payload: String,
    payload_encoding: PayloadEncoding,
}

type Messages = Vec<Serialised<ShownMessage>>;

/// A part of a queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MessagePage {
    items: Messages,
    /// The value of `after` for the next page, or null at the end of the queue.
    next: Option<String>,
    /// The number of messages that were examined.
    scanned: u64,
    /// A filter that excludes the messages that arrive after this page.
    until: String,
    /// The number of messages that consumers hold. It is omitted if the request has `until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    unacknowledged: Option<u64>,
    /// The number of delayed messages. It is omitted if the request has `until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    delayed: Option<u64>,
}

/// A page if the request has `paged`, and otherwise a list.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub(crate) enum Browsed {
    List(Messages),
    Page(MessagePage),
}

/// The messages of a response, while they are collected.
struct Listing {
    options: ListingOptions,
    messages: Messages,
    /// The size of the messages as JSON.
    json_bytes: usize,
    /// The size of their bodies before truncation.
    body_bytes: usize,
}

impl Listing {
    fn new(options: ListingOptions) -> Listing {
        Listing { options, messages: Vec::new(), json_bytes: 0, body_bytes: 0 }
    }

    fn count(&self) -> u64 {
        self.messages.len() as u64
    }

    /// How many more messages are wanted.
    fn room(&self) -> u64 {
        let has_room = self.json_bytes < ANSWER_BYTES && self.body_bytes < READ_BYTES;
        if has_room { self.options.count - self.count() } else { 0 }
    }

    fn add(&mut self, broker: &Broker, received: &Received, id: Option<String>) -> Result<(), Fault> {
        let message = Message::view(&received.message);
        let length = received.body_bytes;
        if length.min(self.options.truncate) > ANSWER_BYTES {
            return Err(Fault::Body(format!(
                "a message of {length} bytes is too large to return: set truncate to at most {ANSWER_BYTES}"
            )));
        }
        let mut body = Vec::new();
        for segment in &received.message.body {
            body.extend_from_slice(&segment[..segment.len().min(self.options.truncate - body.len())]);
        }
        let (payload, payload_encoding) = match str::from_utf8(&body) {
            Ok(text) if self.options.always_base64 != Some(true) => {
                (text.to_owned(), PayloadEncoding::String)
            }
            _ => (BASE64.encode(&body), PayloadEncoding::Base64),
        };
        let head = shown_head(&message, broker.readers(), received.delivery_count);
        let shown = Serialised::new(&ShownMessage {
            exchange: message.exchange.to_owned(),
            routing_key: message.routing_key.to_owned(),
            redelivered: received.redelivered,
            id,
            due_at: received.delay.map(|(due, _)| due.0 / 1_000_000),
            failures: received.delay.map(|(_, failures)| failures),
            offset: received.arrived.map(|_| received.delivery.sequence.0 - 1),
            arrived_at: received.arrived.map(|time| time.0 / 1_000_000),
            message_count: received.remaining,
            properties: if self.options.typed {
                Properties::decode_typed(&head, &message, broker.readers())
            } else {
                Properties::decode(&head)
            },
            payload_bytes: length,
            payload,
            payload_encoding,
        })?;
        // Messages are separated by commas.
        self.json_bytes += shown.bytes() + usize::from(!self.messages.is_empty());
        self.body_bytes += length;
        self.messages.push(shown);
        Ok(())
    }
}

/// Gets messages, and settles them when the response is complete.
pub(crate) async fn get(request: QueueRequest<Get>) -> Result<Json<Messages>, Failure> {
    let QueueRequest { state, caller, vhost, queue, body: Get { options, ackmode: outcome } } = request;
    let mut listing = Listing::new(options);
    let _slot = super::slot_for_answer(&state, &caller).await?;
    let mut session = Session::open(&state, &caller, vhost)?;
    while listing.room() > 0
        && let Some(received) = session.get(&queue).await?
    {
        listing.add(&session.broker, &received, None)?;
    }
    session.settle(outcome, |_| true);
    session.audit(if outcome == Outcome::Returned { "read" } else { "taken" }, &queue, None, listing.count());
    Ok(Json(listing.messages))
}

/// Shows messages. They keep their state, and are not marked as redelivered.
pub(crate) async fn browse(request: QueueRequest<Browse>) -> Result<Json<Browsed>, Failure> {
    let QueueRequest { state, caller, vhost, queue, body } = request;
    let session = Session::open(&state, &caller, vhost)?;
    super::run_in(super::slot_for_answer(&state, &caller).await?, list(session, queue, body)).await.map(Json)
}

async fn list(mut session: Session, queue: String, request: Browse) -> Result<Browsed, Failure> {
    let Browse { options, filters, paged: is_paged, offset, time: arrived_from } = request;
    let collect = Collect::Messages { offset: 0, length: options.truncate.min(ANSWER_BYTES) };
    let time = if is_paged { PAGE_TIME } else { SCAN_TIME };
    let mut finder = Finder::open(&session, &queue, filters.with_any_state()?, collect, time)?;
    finder.seek(&session, offset, arrived_from)?;
    finder.verify(&mut session).await?;
    let mut listing = Listing::new(options);
    while listing.room() > 0 && !finder.has_ended {
        for received in finder.messages(&mut session, listing.room().min(BATCH_MESSAGES)).await? {
            if listing.room() == 0 {
                received.position.inspect(|position| finder.rewind(*position));
                break;
            }
            let id = finder
                .search
                .epoch
                .zip(received.position)
                .map(|(epoch, position)| encode_id(epoch, position));
            listing.add(&session.broker, &received, id)?;
        }
        if !finder.has_time() {
            break;
        }
    }
    session.audit("read", &queue, None, listing.count());
    if is_paged {
        let (next, until) = (finder.next(false), finder.until());
        return Ok(Browsed::Page(MessagePage {
            items: listing.messages,
            next,
            scanned: finder.scanned,
            until,
            unacknowledged: finder.unacknowledged,
            delayed: finder.delayed,
        }));
    }
    if !finder.has_ended && listing.room() > 0 {
        return Err(Failure::Unavailable(format!(
            "searching the queue took more than {} s: read it in pages with 'paged' and 'after'",
            time.as_secs()
        )));
    }
    Ok(Browsed::List(listing.messages))
}
