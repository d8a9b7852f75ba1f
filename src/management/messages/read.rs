//! Reads messages. `get` takes them from the queue as a consumer does, and `browse` leaves the queue unchanged.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::properties::Properties;
use super::session::{Received, Session};
use super::{Failure, PayloadEncoding, QueueRequest, check_names, selector};
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use crate::model::Serialised;
use crate::openapi::schemas::one_of;
use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::shown_head;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::{Broker, Scan};
use fairlead_kernel::Sequence;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Cursor;
use fairlead_kernel::selector::Selector;
use fairlead_kernel::session::{Outcome, Unsettled};
use fairlead_kernel::settings::QueueKind;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

/// Most messages of an answer.
const MESSAGES: u64 = 10_000;
/// An answer ends with the message that brings it to this many bytes. No payload in it is larger.
const ANSWER_BYTES: usize = 8 << 20;
/// The same for whole bodies. Those that are cut short were in memory all the same.
const READ_BYTES: usize = 64 << 20;

/// How long a browse searches for one page, and for a whole answer.
const PAGE_TIME: Duration = Duration::from_secs(1);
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
}

impl FromFields for ListingOptions {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(ListingOptions {
            count: fields.integer("count", 0, i64::MAX)?.map_or(1, i64::unsigned_abs).min(MESSAGES),
            truncate: fields.integer("truncate", 0, i64::MAX)?.map_or(usize::MAX, |bytes| bytes as usize),
            always_base64: fields.choice("encoding", &ENCODINGS)?,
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
    /// A JMS message selector.
    #[schemars(with = "Option<String>")]
    selector: Option<Selector>,
    /// Return a page after searching for at most one second.
    #[serde(default)]
    paged: bool,
    /// The value of `next` in the previous page.
    after: Option<String>,
}

impl FromFields for Browse {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(fields, &["count", "selector", "encoding", "truncate", "paged", "after"])?;
        Ok(Browse {
            options: ListingOptions::read(fields)?,
            selector: selector(fields)?,
            paged: fields.flag("paged")?,
            after: fields.text("after")?,
        })
    }
}

/// A message.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Message")]
pub(crate) struct ShownMessage {
    exchange: String,
    routing_key: String,
    redelivered: bool,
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

    fn add(&mut self, broker: &Broker, received: &Received, remaining: u64) -> Result<(), Fault> {
        let message = Message::view(&received.message);
        let length = message.body.len();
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
            message_count: remaining,
            properties: Properties::decode(&head),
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
    let QueueRequest { state, manager, vhost, queue, body: Get { options, ackmode: outcome } } = request;
    let mut listing = Listing::new(options);
    let _slot = state.reading_slots.take().await?;
    let mut session = Session::open(&state, &manager, vhost)?;
    while listing.room() > 0
        && let Some(received) = session.get(&queue).await?
    {
        listing.add(&session.broker, &received, received.remaining)?;
    }
    session.settle(outcome, |_| true);
    session.audit(if outcome == Outcome::Returned { "read" } else { "taken" }, &queue, None, listing.count());
    Ok(Json(listing.messages))
}

/// Shows ready messages. They stay ready, and are not marked as redelivered.
pub(crate) async fn browse(request: QueueRequest<Browse>) -> Result<Json<Browsed>, Failure> {
    let QueueRequest { state, manager, vhost, queue, body } = request;
    let Browse { options, selector, paged: is_paged, after } = body;
    let mut listing = Listing::new(options);
    let slot = state.reading_slots.take().await?;
    let mut session = Session::open(&state, &manager, vhost)?;
    session.connection.caller().permit(&[Right::Read.queue(&queue)])?;
    let Some(mut scan) = Scan::open(&session.connection, &queue, selector.clone())? else {
        if is_paged || after.is_some() {
            return Err(Fault::Body(
                "the fields 'paged' and 'after' are only supported on the node that owns the queue"
                    .to_owned(),
            )
            .into());
        }
        browse_on_other_node(&mut session, &queue, selector, &mut listing).await?;
        session.audit("read", &queue, None, listing.count());
        return Ok(Json(Browsed::List(listing.messages)));
    };
    // Sequences of messages that are not stored begin anew with the process.
    let scope = format!("{:x}.{:x}", session.broker.clock().started().0, scan.queue().0.0);
    if let Some(after) = after {
        scan.seek(parse_cursor(&after, &scope).ok_or(Fault::StaleCursor)?);
    }
    let (broker, limit) = (Arc::clone(&session.broker), if is_paged { PAGE_TIME } else { SCAN_TIME });
    let work = move || {
        let _slot = slot;
        fill(&mut listing, &mut scan, &broker, limit).map(|next| (listing, next, scan.scanned))
    };
    let (listing, next, scanned) = tokio::task::spawn_blocking(work).await.map_err(|_| Fault::Ending)??;
    session.audit("read", &queue, None, listing.count());
    if is_paged {
        let next = next.map(|Cursor { level, sequence }| format!("{scope}.{level:x}.{:x}", sequence.0));
        return Ok(Json(Browsed::Page(MessagePage { items: listing.messages, next, scanned })));
    }
    if next.is_some() && listing.room() > 0 {
        return Err(Failure::Unavailable(format!(
            "searching the queue took more than {} s: read it in pages with 'paged' and 'after'",
            limit.as_secs()
        )));
    }
    Ok(Json(Browsed::List(listing.messages)))
}

fn parse_cursor(text: &str, scope: &str) -> Option<Cursor> {
    let (level, sequence) = text.strip_prefix(scope)?.strip_prefix('.')?.split_once('.')?;
    Some(Cursor {
        level: u8::from_str_radix(level, 16).ok()?,
        sequence: Sequence(u64::from_str_radix(sequence, 16).ok()?),
    })
}

/// Adds messages until the listing is full or the time is over. Returns where to go on, unless the queue has ended.
fn fill(
    listing: &mut Listing,
    scan: &mut Scan,
    broker: &Broker,
    limit: Duration,
) -> Result<Option<Cursor>, Fault> {
    let (began, (queue, kind, ready)) = (Instant::now(), scan.queue());
    while listing.room() > 0 && began.elapsed() < limit {
        let Some(selected) = scan.step() else { return Ok(None) };
        for (seen, message) in selected {
            if listing.room() == 0 {
                return Ok(Some(seen.cursor));
            }
            let received = Received {
                message,
                delivery: Unsettled { queue, sequence: seen.cursor.sequence, consumer: None },
                redelivered: seen.redelivered,
                delivery_count: (kind == QueueKind::Quorum).then_some(seen.delivery_count),
                remaining: ready,
            };
            listing.add(broker, &received, ready)?;
        }
    }
    Ok(Some(scan.cursor))
}

/// A queue of another node is read through a browsing consumer.
async fn browse_on_other_node(
    session: &mut Session,
    queue: &str,
    selector: Option<Selector>,
    listing: &mut Listing,
) -> Result<(), Failure> {
    let ready = session.begin_browsing(queue, selector).await?;
    loop {
        let batch = session.browse(listing.room()).await?;
        if batch.is_empty() {
            return Ok(());
        }
        for received in batch {
            if listing.room() > 0 {
                listing.add(&session.broker, &received, ready)?;
            }
        }
    }
}
