//! `/api/journal/exports`: lets `fairlead backup create` read a consistent copy of the data, in short requests.
//!
//! The client chooses a random number, and reserves an export with it on every node. In a cluster, it then asks one
//! node for the cut. Finally it opens the export on every node, reads the files, and deletes the export.
//!
//! - `slot`: the current export and its limits.

mod slot;

use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::model::exports::{ExportFile, export_source};
use crate::openapi::{Operation, Output};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, NoContent, Response};
use fairlead_api::exports::ExportSource;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;
use slot::{Checked, Slot};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

/// The largest response with data, in bytes.
const PART_BYTES: usize = 8 << 20;
/// The number of requests that read the disk at a time.
const READERS: usize = 2;
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The state that all requests about exports share.
#[derive(Clone)]
pub(crate) struct Exports {
    slot: Slot,
    readers: Arc<Semaphore>,
}

impl Default for Exports {
    fn default() -> Exports {
        Exports { slot: Slot::default(), readers: Arc::new(Semaphore::new(READERS)) }
    }
}

/// Shows which brokers a backup must read.
pub(crate) async fn source(State(state): State<AppState>) -> Json<ExportSource> {
    let status = state.options.cluster.as_ref().map(|cluster| cluster.status());
    Json(export_source(&state.options.node, state.broker.data_id(), status))
}

/// Reserves an export. Repeating the request has no effect.
pub(crate) async fn reserve(
    State(state): State<AppState>,
    By(by): By,
    Path(id): Path<u64>,
) -> Answer<NoContent> {
    if state.exports.slot.reserve(id, Instant::now())? {
        tokio::spawn(enforce_limits(state.clone(), id));
        let prepare = move || {
            state.broker.prepare_export(id).inspect_err(|_| {
                state.exports.slot.release(id);
            })
        };
        spawn_blocking(prepare).await.map_err(|_| Fault::Ending)??;
        tracing::info!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, id, "export started");
    }
    Ok(NoContent)
}

async fn enforce_limits(state: AppState, id: u64) {
    loop {
        sleep(CHECK_EVERY).await;
        match state.exports.slot.check(id, Instant::now()) {
            Checked::Running => {}
            Checked::Ended => return,
            Checked::Expired(reason) => {
                state.broker.cancel_export(id);
                return tracing::warn!(id, reason, "export cancelled");
            }
        }
    }
}

/// Restarts the idle timeout of an export.
pub(crate) async fn renew(State(state): State<AppState>, Path(id): Path<u64>) -> Answer<NoContent> {
    state.exports.slot.renew(id, Instant::now())?;
    Ok(NoContent)
}

/// Has all nodes choose the same moment for the export that each has reserved.
pub(crate) async fn cut(State(state): State<AppState>, Path(id): Path<u64>) -> Answer<NoContent> {
    let node = state.broker.node().ok_or(Fault::NoCluster)?;
    state.exports.slot.renew(id, Instant::now())?;
    node.cut_export(id).await?;
    Ok(NoContent)
}

/// Lists the files of an export. The first request fixes their contents.
pub(crate) async fn open(
    State(state): State<AppState>,
    Path(id): Path<u64>,
) -> Answer<Json<Vec<ExportFile>>> {
    let open = move || {
        let export = match state.exports.slot.renew(id, Instant::now())? {
            Some(export) => export,
            None => state.exports.slot.open(id, state.broker.export(id)?, Instant::now())?,
        };
        let files = export.files().into_iter();
        Ok(Json(files.map(|it| ExportFile { path: it.name, length: it.length, size: it.size }).collect()))
    };
    spawn_blocking(open).await.map_err(|_| Fault::Ending)?
}

/// A place in the files of an export.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct Place {
    /// The index of the file in the list of files.
    file: usize,
    /// The offset of the first byte.
    offset: u64,
}

/// Bytes of a file.
pub(crate) struct Part(Vec<u8>);

impl IntoResponse for Part {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

impl Output for Part {
    fn describe(operation: &mut Operation<'_>) {
        let schema = json!({ "type": "string", "format": "binary" });
        operation.response(StatusCode::OK, "application/octet-stream", &schema);
    }
}

/// Reads up to 8 MiB of a file.
pub(crate) async fn read(
    State(state): State<AppState>,
    Path(id): Path<u64>,
    Query(Place { file, offset }): Query<Place>,
) -> Answer<Part> {
    let permit = Arc::clone(&state.exports.readers).acquire_owned().await.map_err(|_| Fault::Ending)?;
    let export = state.exports.slot.renew(id, Instant::now())?;
    let read = move || {
        let _permit = permit;
        export?.read(file, offset, PART_BYTES)
    };
    let missing = || Fault::Address(format!("the export has not listed a file {file} with offset {offset}"));
    let read = spawn_blocking(read).await.map_err(|_| Fault::Ending)?.ok_or_else(missing)?;
    read.map(Part).map_err(|error| Fault::ExportUnreadable(error.to_string()))
}

/// Ends an export, so that its journal segments can be freed.
pub(crate) async fn end(State(state): State<AppState>, Path(id): Path<u64>) -> Answer<NoContent> {
    state.exports.slot.renew(id, Instant::now())?;
    state.broker.cancel_export(id);
    state.exports.slot.release(id);
    tracing::info!(id, "export ended");
    Ok(NoContent)
}
