//! `/api/journal/snapshot`: copies of the data folder, one at a time.
//!
//! One request starts a copy and others ask how far it is, because a copy may take longer than any connection
//! lasts.

use crate::AppState;
use crate::access::{Monitor, Operator};
use crate::answers::{Answer, Fault};
use crate::api::Fields;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The state of the last snapshot.
#[derive(Clone, Debug, Default)]
enum Progress {
    /// No snapshot was made yet.
    #[default]
    Idle,
    Running(PathBuf),
    Done {
        folder: PathBuf,
        position: u64,
        seconds: f64,
    },
    Failed {
        folder: PathBuf,
        reason: String,
    },
}

impl Progress {
    fn to_json(&self) -> Value {
        match self {
            Progress::Idle => json!({ "state": "none" }),
            Progress::Running(folder) => json!({ "state": "running", "folder": folder }),
            Progress::Done { folder, position, seconds } => {
                json!({ "state": "done", "folder": folder, "position": position, "seconds": seconds })
            }
            Progress::Failed { folder, reason } => {
                json!({ "state": "failed", "folder": folder, "reason": reason })
            }
        }
    }
}

/// The last snapshot, shared by all requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshots(Arc<Mutex<Progress>>);

impl Snapshots {
    fn get(&self) -> Progress {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, progress: Progress) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = progress;
    }

    /// Marks a snapshot as running, unless another one is.
    fn begin(&self, folder: &Path) -> Result<(), Fault> {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Progress::Running(other) = &*progress {
            return Err(Fault::SnapshotRunning(other.clone()));
        }
        *progress = Progress::Running(folder.to_path_buf());
        Ok(())
    }
}

/// Shows the state of the last snapshot.
pub(crate) async fn progress(State(state): State<AppState>, _: Monitor) -> Json<Value> {
    Json(state.snapshots.get().to_json())
}

/// Starts a snapshot. The body's `folder` is a path on the broker's machine.
pub(crate) async fn begin(State(state): State<AppState>, Operator(by): Operator, fields: Fields) -> Answer {
    let folder = PathBuf::from(fields.needed_text("folder")?);
    if !folder.is_absolute() {
        return Err(Fault::Body(format!("folder is {folder:?}, expected an absolute path")));
    }
    state.snapshots.begin(&folder)?;
    let (peer, user, name) = (by.peer, &*by.user, folder.to_string_lossy().into_owned());
    tracing::info!(target: "audit", audit = "change", %peer, user, folder = name, "snapshot begun");
    let running = state.snapshots.get().to_json();
    tokio::task::spawn_blocking(move || make(&state, folder));
    Ok((StatusCode::ACCEPTED, Json(running)).into_response())
}

/// Makes a snapshot, and logs the outcome. The client chose the folder's name, so it is logged as a text
/// field like any other.
fn make(state: &AppState, folder: PathBuf) {
    let began = Instant::now();
    let name = folder.to_string_lossy().into_owned();
    let progress = match state.source.snapshot(&folder) {
        Ok(snapshot) => {
            let seconds = began.elapsed().as_secs_f64();
            tracing::info!(folder = name, position = snapshot.position, seconds, "snapshot made");
            Progress::Done { folder, position: snapshot.position, seconds }
        }
        Err(error) => {
            let error = error.to_string();
            tracing::warn!(folder = name, error, "no snapshot could be made");
            Progress::Failed { folder, reason: error }
        }
    };
    state.snapshots.set(progress);
}
