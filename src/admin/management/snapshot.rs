//! `/api/journal/snapshot`: copies the data directory. Only one snapshot runs at a time.
//!
//! A snapshot can take longer than an HTTP connection may last, so one request starts it and later requests poll its state.

use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Body, Fields, FromFields};
use crate::openapi::{Operation, Output};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The state of the last snapshot of the data directory, or of the last backup of the cluster.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "Snapshot")]
pub(crate) struct Progress {
    state: Stage,
    #[serde(skip_serializing_if = "Option::is_none")]
    folder: Option<PathBuf>,
    /// The journal position up to which a finished snapshot is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<u64>,
    /// The bytes that the nodes have copied for a cluster's backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    copied_bytes: Option<u64>,
    /// The bytes that the nodes have to copy for a cluster's backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    total_bytes: Option<u64>,
    /// How long a finished snapshot took.
    #[serde(skip_serializing_if = "Option::is_none")]
    seconds: Option<f64>,
    /// Why the snapshot failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Stage {
    #[default]
    None,
    Running,
    Done,
    Failed,
}

/// The destination of a snapshot.
#[derive(JsonSchema)]
pub(crate) struct NewSnapshot {
    /// An absolute path on the broker's machine.
    pub(crate) folder: PathBuf,
}

impl FromFields for NewSnapshot {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let folder = PathBuf::from(fields.needed_text("folder")?);
        if !folder.is_absolute() {
            return Err(Fault::Body(format!("folder is {folder:?}, expected an absolute path")));
        }
        Ok(NewSnapshot { folder })
    }
}

/// Status 202 with the state of a snapshot that has started.
pub(crate) struct Started(pub(crate) Progress);

impl IntoResponse for Started {
    fn into_response(self) -> Response {
        (StatusCode::ACCEPTED, Json(self.0)).into_response()
    }
}

impl Output for Started {
    fn describe(operation: &mut Operation<'_>) {
        operation.json_response::<Progress>(StatusCode::ACCEPTED);
    }
}

/// The last snapshot, shared by all requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshots(Arc<Mutex<Progress>>);

impl Snapshots {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self) -> Progress {
        self.lock().clone()
    }

    /// Marks a snapshot as running, unless another one is.
    pub(crate) fn begin(&self, folder: &Path) -> Result<(), Fault> {
        let mut progress = self.lock();
        if let Progress { state: Stage::Running, folder: Some(other), .. } = &*progress {
            return Err(Fault::SnapshotRunning(other.clone()));
        }
        *progress =
            Progress { state: Stage::Running, folder: Some(folder.to_path_buf()), ..Progress::default() };
        Ok(())
    }

    pub(crate) fn note_bytes(&self, copied: u64, total: u64) {
        let mut progress = self.lock();
        (progress.copied_bytes, progress.total_bytes) = (Some(copied), Some(total));
    }

    pub(crate) fn finish(&self, position: Option<u64>, seconds: f64) {
        let mut progress = self.lock();
        (progress.state, progress.position, progress.seconds) = (Stage::Done, position, Some(seconds));
    }

    pub(crate) fn fail(&self, reason: String) {
        let mut progress = self.lock();
        (progress.state, progress.reason) = (Stage::Failed, Some(reason));
    }
}

/// Shows the state of the last snapshot.
pub(crate) async fn progress(State(state): State<AppState>) -> Json<Progress> {
    Json(state.snapshots.get())
}

/// Starts a snapshot. The body's `folder` is a path on the broker's machine.
pub(crate) async fn begin(
    State(state): State<AppState>,
    By(by): By,
    body: Body<NewSnapshot>,
) -> Answer<Started> {
    let NewSnapshot { folder } = body.parse()?;
    state.snapshots.begin(&folder)?;
    let (peer, user, name) = (by.peer, &*by.user, folder.to_string_lossy().into_owned());
    tracing::info!(target: "audit", audit = "change", %peer, user, folder = name, "snapshot started");
    let running = state.snapshots.get();
    tokio::task::spawn_blocking(move || make(&state, &folder));
    Ok(Started(running))
}

/// Makes a snapshot, and logs the outcome. The client chose the folder's name, so it is logged as a text
/// field like any other.
fn make(state: &AppState, folder: &Path) {
    let began = Instant::now();
    let name = folder.to_string_lossy().into_owned();
    match state.broker.operations().snapshot(folder) {
        Ok(snapshot) => {
            let seconds = began.elapsed().as_secs_f64();
            tracing::info!(folder = name, position = snapshot.position, seconds, "snapshot completed");
            state.snapshots.finish(Some(snapshot.position), seconds);
        }
        Err(error) => {
            let error = error.to_string();
            tracing::warn!(folder = name, error, "snapshot failed");
            state.snapshots.fail(error);
        }
    }
}
