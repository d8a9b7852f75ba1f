//! Shows messages: `get` takes them as a consumer does, and `browse` only looks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::session::{Received, Session};
use super::{Failure, QueueRequest, check_names, properties, selector};
use crate::answers::Fault;
use crate::api::Fields;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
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
use serde_json::json;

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

    fn add(&mut self, broker: &Broker, received: &Received, remaining: u64) -> Result<(), Fault> {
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
        let head = shown_head(&message, broker.readers(), received.delivery_count);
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
        listing.add(&session.broker, &received, received.remaining)?;
    }
    session.settle(outcome, |_| true);
    session.audit(if outcome == Outcome::Returned { "read" } else { "taken" }, &queue, None, listing.count);
    Ok(listing.answer())
}

/// Shows ready messages. They stay ready, and are not marked as redelivered.
pub(crate) async fn browse(request: QueueRequest) -> Result<Response, Failure> {
    let QueueRequest { state, manager, slots, vhost, queue, fields } = request;
    check_names(&fields, &["count", "selector", "encoding", "truncate", "paged", "after"])?;
    let (mut listing, selector) = (Listing::new(&fields)?, selector(&fields)?);
    let (is_paged, after) = (fields.flag("paged")?, fields.text("after")?);
    let slot = slots.take().await?;
    let mut session = Session::open(&state, &manager, vhost)?;
    session.connection.permit(&[Right::Read.queue(&queue)])?;
    let Some(mut scan) = Scan::open(&session.connection, &queue, selector.clone())? else {
        if is_paged || after.is_some() {
            return Err(Fault::Body(
                "paged and after need a request to the node that has the queue".to_owned(),
            )
            .into());
        }
        browse_on_other_node(&mut session, &queue, selector, &mut listing).await?;
        session.audit("read", &queue, None, listing.count);
        return Ok(listing.answer());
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
    session.audit("read", &queue, None, listing.count);
    if is_paged {
        let next =
            json!(next.map(|Cursor { level, sequence }| format!("{scope}.{level:x}.{:x}", sequence.0)));
        let page = format!(r#"{{"items":[{}],"next":{next},"scanned":{scanned}}}"#, listing.text);
        return Ok(([(CONTENT_TYPE, "application/json")], page).into_response());
    }
    if next.is_some() && listing.room() > 0 {
        return Err(Failure::Unavailable(format!(
            "the queue was not searched within {} s: use paged and after",
            limit.as_secs()
        )));
    }
    Ok(listing.answer())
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
