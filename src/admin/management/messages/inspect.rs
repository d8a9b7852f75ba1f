//! Downloads the body of a message, and counts the messages of a queue by their latest death.

use super::filters::Filters;
use super::finder::{Finder, PAGE_TIME};
use super::read::ANSWER_BYTES;
use super::session::Session;
use super::{Failure, QueueRequest, check_names};
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use crate::openapi::{Operation, Output};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fairlead_engine::search::Collect;
use fairlead_kernel::queue::EntryState;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

/// The most groups in one page of a summary.
const MAX_GROUPS: u64 = 1000;

/// The part of a body to download.
#[derive(JsonSchema)]
pub(crate) struct Download {
    /// The id of a message.
    id: String,
    /// Whether the message is delayed, and not ready or unacknowledged.
    #[serde(default)]
    delayed: bool,
    /// The first byte. The response has at most 8 MiB.
    #[schemars(with = "Option<i64>")]
    offset: usize,
}

impl FromFields for Download {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(fields, &["id", "offset", "delayed"])?;
        let offset = fields.integer("offset", 0, i64::MAX)?.unwrap_or(0) as usize;
        Ok(Download { id: fields.needed_text("id")?, offset, delayed: fields.flag("delayed")? })
    }
}

/// Bytes of a message's body.
pub(crate) struct BodyPart(Vec<u8>);

impl IntoResponse for BodyPart {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

impl Output for BodyPart {
    fn describe(operation: &mut Operation<'_>) {
        let schema = json!({ "type": "string", "format": "binary" });
        operation.response(StatusCode::OK, "application/octet-stream", &schema);
    }
}

/// Returns a part of a message's body.
pub(crate) async fn body(request: QueueRequest<Download>) -> Result<BodyPart, Failure> {
    let QueueRequest { state, caller, vhost, queue, body: Download { id, offset, delayed } } = request;
    let mut session = Session::open(&state, &caller, vhost)?;
    let work = async move {
        let among = if delayed { EntryState::Delayed } else { EntryState::Either };
        let collect = Collect::Messages { offset, length: ANSWER_BYTES };
        let mut finder = Finder::open(&session, &queue, (Filters::for_id(id), among), collect, PAGE_TIME)?;
        let found = finder.only_message(&mut session).await?;
        if offset > found.body_bytes {
            let why =
                format!("offset is {offset}, expected at most the body's length of {}", found.body_bytes);
            return Err(Fault::Body(why).into());
        }
        session.audit("read", &queue, None, 1);
        Ok(BodyPart(found.message.body.concat()))
    };
    super::run_in(super::slot_for_answer(&state, &caller).await?, work).await
}

/// The messages to count.
#[derive(JsonSchema)]
pub(crate) struct Summarise {
    #[serde(flatten)]
    filters: Filters,
}

impl FromFields for Summarise {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Summarise { filters: Filters::read_among(fields, &[])? })
    }
}

/// The messages with the same latest death.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DeathGroup {
    /// The queue that dead-lettered them, or null if they are not dead letters.
    died_in: Option<String>,
    reason: Option<&'static str>,
    count: u64,
}

/// The counts for a part of a queue. The client adds up the pages.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MessageSummary {
    /// Ordered by queue.
    groups: Vec<DeathGroup>,
    /// The value of `after` for the next page, or null at the end of the queue.
    next: Option<String>,
    /// The number of messages that were examined.
    scanned: u64,
    /// A filter that excludes the messages that arrive after the first page.
    until: String,
    /// The number of messages that consumers hold. It is omitted if the request has `until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    unacknowledged: Option<u64>,
}

/// Counts messages by the queue and the reason of their latest death.
pub(crate) async fn summary(request: QueueRequest<Summarise>) -> Result<Json<MessageSummary>, Failure> {
    let QueueRequest { state, caller, vhost, queue, body: Summarise { filters } } = request;
    let mut session = Session::open(&state, &caller, vhost)?;
    let work = async move {
        let mut finder =
            Finder::open(&session, &queue, filters.with_any_state()?, Collect::Deaths, PAGE_TIME)?;
        let deaths = finder.find(&mut session, MAX_GROUPS).await?.deaths;
        session.audit("counted", &queue, None, deaths.values().sum());
        let groups = deaths.into_iter().map(|(death, count)| {
            let (died_in, reason) = death.map(|(queue, reason)| (queue.into(), reason.name())).unzip();
            DeathGroup { died_in, reason, count }
        });
        let (next, until) = (finder.next(true), finder.until());
        Ok(Json(MessageSummary {
            groups: groups.collect(),
            next,
            scanned: finder.scanned,
            until,
            unacknowledged: finder.unacknowledged,
        }))
    };
    state.reading_slots.run(work).await
}
