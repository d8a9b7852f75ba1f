//! Shows messages: `get` takes them as a consumer does, and `browse` only looks.

use super::session::{Received, Session};
use super::{Failure, QueueRequest, check_names, properties, selector};
use crate::answers::Fault;
use crate::api::Fields;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::shown_head;
use fairlead_kernel::message::Message;
use fairlead_kernel::session::Outcome;
use serde_json::json;

/// Most messages of an answer.
const MESSAGES: u64 = 10_000;
/// An answer ends with the message that brings it to this many bytes. No payload in it is larger.
const ANSWER_BYTES: usize = 8 << 20;
/// The same for whole bodies. Those that are cut short were in memory all the same.
const READ_BYTES: usize = 64 << 20;

/// What a get does with its messages. To look at one is no failed delivery, or looking could dead-letter it.
const ACK_MODES: [(&str, Outcome); 4] = [
    ("ack_requeue_true", Outcome::Returned),
    ("reject_requeue_true", Outcome::Returned),
    ("ack_requeue_false", Outcome::Accepted),
    ("reject_requeue_false", Outcome::Rejected),
];

/// An answer while it is written.
struct Listing {
    wanted: u64,
    truncate: usize,
    always_base64: bool,
    count: u64,
    /// Bytes of the whole bodies so far.
    read: usize,
    /// The messages so far as JSON, with commas between them.
    text: String,
}

impl Listing {
    fn new(fields: &Fields) -> Result<Listing, Fault> {
        Ok(Listing {
            wanted: fields.integer("count", 0, i64::MAX)?.map_or(1, i64::unsigned_abs).min(MESSAGES),
            truncate: fields.integer("truncate", 0, i64::MAX)?.map_or(usize::MAX, |bytes| bytes as usize),
            always_base64: fields.choice("encoding", &[("auto", false), ("base64", true)])? == Some(true),
            count: 0,
            read: 0,
            text: String::new(),
        })
    }

    /// How many more messages are wanted.
    fn room(&self) -> u64 {
        if self.text.len() < ANSWER_BYTES && self.read < READ_BYTES { self.wanted - self.count } else { 0 }
    }

    fn add(&mut self, session: &Session, received: &Received, remaining: u64) -> Result<(), Fault> {
        let message = Message::view(&received.message);
        let length = message.body.len();
        if length.min(self.truncate) > ANSWER_BYTES {
            return Err(Fault::Body(format!(
                "a message has {length} bytes, expected truncate of {ANSWER_BYTES} at most"
            )));
        }
        let mut body = Vec::new();
        for segment in &received.message.body {
            body.extend_from_slice(&segment[..segment.len().min(self.truncate - body.len())]);
        }
        let (payload, encoding) = match str::from_utf8(&body) {
            Ok(text) if !self.always_base64 => (text.to_owned(), "string"),
            _ => (BASE64.encode(&body), "base64"),
        };
        let head = shown_head(&message, session.broker.readers(), received.delivery_count);
        let shown = json!({
            "exchange": message.exchange,
            "routing_key": message.routing_key,
            "redelivered": received.redelivered,
            "message_count": remaining,
            "properties": properties::decode(&head),
            "payload_bytes": length,
            "payload": payload,
            "payload_encoding": encoding,
        });
        self.text.extend((self.count > 0).then_some(','));
        self.text += &shown.to_string();
        self.count += 1;
        self.read += length;
        Ok(())
    }

    fn answer(self) -> Response {
        ([(CONTENT_TYPE, "application/json")], format!("[{}]", self.text)).into_response()
    }
}

/// Gets messages, and settles them when the answer is complete.
pub(crate) async fn get(request: QueueRequest) -> Result<Response, Failure> {
    let QueueRequest { state, manager, slots, vhost, queue, fields } = request;
    let mut listing = Listing::new(&fields)?;
    let outcome = fields.choice("ackmode", &ACK_MODES)?.ok_or_else(|| {
        Fault::Body(format!(
            "ackmode is missing, expected one of {}",
            ACK_MODES.map(|(name, _)| name).join(", ")
        ))
    })?;
    let _slot = slots.take().await?;
    let mut session = Session::open(&state, &manager, vhost)?;
    while listing.room() > 0
        && let Some(received) = session.get(&queue).await?
    {
        listing.add(&session, &received, received.remaining)?;
    }
    session.settle(outcome, |_| true);
    session.audit(if outcome == Outcome::Returned { "read" } else { "taken" }, &queue, None, listing.count);
    Ok(listing.answer())
}

/// Shows ready messages. They stay ready, and are not marked as redelivered.
pub(crate) async fn browse(request: QueueRequest) -> Result<Response, Failure> {
    let QueueRequest { state, manager, slots, vhost, queue, fields } = request;
    check_names(&fields, &["count", "selector", "encoding", "truncate"])?;
    let (mut listing, selector) = (Listing::new(&fields)?, selector(&fields)?);
    let _slot = slots.take().await?;
    let mut session = Session::open(&state, &manager, vhost)?;
    let ready = session.begin_browsing(&queue, selector).await?;
    loop {
        let batch = session.browse(listing.room()).await?;
        if batch.is_empty() {
            break;
        }
        for received in batch {
            if listing.room() > 0 {
                listing.add(&session, &received, ready)?;
            }
        }
    }
    session.audit("read", &queue, None, listing.count);
    Ok(listing.answer())
}
