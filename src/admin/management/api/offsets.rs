//! `/api/queues/{vhost}/{name}/offsets`: lists the positions of a stream's consumers, and changes stored offsets.

use super::fields::{Body, Fields, FromFields};
use crate::AppState;
use crate::access::Caller;
use crate::answers::{Answer, Fault};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_engine::administration::{self, Thing};
use fairlead_engine::streams::StreamRequest;
use fairlead_kernel::Time;
use fairlead_kernel::queue::ReaderReport;
use fairlead_kernel::stream::MAX_OFFSET;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use tracing::info;

/// The offsets that a stream has, and the positions of its consumers.
#[derive(Serialize, JsonSchema)]
pub(crate) struct StreamOffsets {
    /// The offset of the oldest message. It equals `next_offset` if the stream is empty.
    first_offset: u64,
    /// The offset that the next message gets.
    next_offset: u64,
    /// The stored offsets by name, and then the consumers that have none.
    readers: Vec<StreamReader>,
}

/// A stored offset, or a consumer without one.
#[derive(Serialize, JsonSchema)]
pub(crate) struct StreamReader {
    /// The name of the stored offset, or else the consumer's tag.
    name: Arc<str>,
    /// Whether the stream stores this offset.
    stored: bool,
    /// The first offset that is not processed, or not delivered if the offset is not stored.
    offset: u64,
    /// The number of offsets from there on that the stream has.
    lag: u64,
    /// How long the first of those messages has waited. This is an estimate for messages on disk.
    lag_seconds: u64,
    /// The number of attached consumers.
    consumers: u32,
    /// The number of offsets that retention removed before these consumers got to them.
    skipped: u64,
    /// The offset of the first message that the consumer has requeued. The stored offset cannot pass it.
    held_at: Option<u64>,
}

/// The seconds for which the next message of a reader has waited.
pub(crate) fn lag_seconds(reader: &ReaderReport, now: Time) -> u64 {
    reader.waiting_since.map_or(0, |since| now.since(since).as_secs())
}

/// The position at which the next consumer of a name continues.
#[derive(JsonSchema)]
pub(crate) struct NewOffset {
    /// The first offset that the consumer gets.
    offset: i64,
}

impl FromFields for NewOffset {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let offset = fields.integer("offset", 0, MAX_OFFSET.cast_signed())?;
        Ok(NewOffset {
            offset: offset.ok_or_else(|| Fault::Body("offset is missing, expected an integer".to_owned()))?,
        })
    }
}

fn check_queue(state: &AppState, vhost: &str, name: &str) -> Result<(), Fault> {
    super::check_vhost(state, vhost)?;
    let missing = || Fault::NoQueue { vhost: vhost.to_owned(), name: name.to_owned() };
    state.source.queue(vhost, name).map(drop).ok_or_else(missing)
}

/// Lists the stored offsets and the consumers of a stream, with their lag.
pub(crate) async fn list(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer<Json<StreamOffsets>> {
    check_queue(&state, &vhost, &name)?;
    let report = state.broker.operations().stream_report(&vhost, &name).await?;
    let now = state.broker.clock().now();
    let show = |reader: &ReaderReport, stored| StreamReader {
        name: Arc::clone(&reader.name),
        stored,
        offset: reader.offset,
        lag: reader.lag,
        lag_seconds: lag_seconds(reader, now),
        consumers: reader.consumers,
        skipped: reader.skipped,
        held_at: reader.held_at,
    };
    let stored = report.stored.iter().map(|reader| show(reader, true));
    Ok(Json(StreamOffsets {
        first_offset: report.extent.first_offset,
        next_offset: report.extent.next_offset,
        readers: stored.chain(report.unnamed.iter().map(|reader| show(reader, false))).collect(),
    }))
}

/// Sets the stored offset of a name that has no consumers. This needs the read permission, as consuming does.
pub(crate) async fn put(
    State(state): State<AppState>,
    caller: Caller,
    Path(path): Path<(String, String, String)>,
    body: Body<NewOffset>,
) -> Answer<NoContent> {
    change(state, &caller, path, Some(body.parse()?.offset.unsigned_abs())).await
}

/// Deletes the stored offset of a name that has no consumers.
pub(crate) async fn delete(
    State(state): State<AppState>,
    caller: Caller,
    Path(path): Path<(String, String, String)>,
) -> Answer<NoContent> {
    change(state, &caller, path, None).await
}

async fn change(
    state: AppState,
    caller: &Caller,
    (vhost, queue, consumer): (String, String, String),
    offset: Option<u64>,
) -> Answer<NoContent> {
    let by = caller.permit_reading(&state, &vhost, &queue)?;
    check_queue(&state, &vhost, &queue)?;
    // The audit line must be written even if the client disconnects meanwhile.
    let work = tokio::spawn(async move {
        let request = StreamRequest::SetOffset(consumer.clone(), offset);
        let existed = state.broker.operations().ask_stream(&vhost, &queue, request).await? > 0;
        if offset.is_none() && !existed {
            return Err(administration::Fault::NotFound { what: Thing::StoredOffset, name: consumer }.into());
        }
        let (peer, user) = (by.peer, &*by.user);
        info!(target: "audit", audit = "change", %peer, user, vhost, queue, consumer, offset, "stored offset changed over HTTP");
        Ok(NoContent)
    });
    work.await.map_err(|_| Fault::Ending)?
}
