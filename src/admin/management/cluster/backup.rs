//! `/api/cluster/backup`: has all nodes copy their journals. As for a snapshot, one request starts the backup
//! and later requests to the same node poll its state.

use super::of;
use crate::AppState;
use crate::access::By;
use crate::answers::Answer;
use crate::api::fields::Body;
use crate::snapshot::{NewSnapshot, Progress, Started};
use axum::Json;
use axum::extract::State;
use fairlead_engine::cluster::NodeHandle;
use std::path::PathBuf;
use std::time::Instant;

/// Shows the state of the last backup that this node has started.
pub(crate) async fn progress(State(state): State<AppState>) -> Answer<Json<Progress>> {
    of(&state)?;
    Ok(Json(state.backups.get()))
}

/// Starts a backup. The body's `folder` is a path on every node's machine.
pub(crate) async fn begin(
    State(state): State<AppState>,
    By(by): By,
    body: Body<NewSnapshot>,
) -> Answer<Started> {
    let NewSnapshot { folder } = body.parse()?;
    let engine = of(&state)?.engine.clone();
    state.backups.begin(&folder)?;
    let (peer, user, name) = (by.peer, &*by.user, folder.to_string_lossy().into_owned());
    tracing::info!(target: "audit", audit = "change", %peer, user, folder = name, "backup started");
    let running = state.backups.get();
    tokio::spawn(make(state, engine, folder));
    Ok(Started(running))
}

async fn make(state: AppState, engine: NodeHandle, folder: PathBuf) {
    let (began, name) = (Instant::now(), folder.to_string_lossy().into_owned());
    let result = engine.back_up(&name, |it| state.backups.note_bytes(it.copied_bytes, it.total_bytes));
    match result.await {
        Ok(()) => {
            let seconds = began.elapsed().as_secs_f64();
            tracing::info!(folder = name, seconds, "backup completed");
            state.backups.finish(None, seconds);
        }
        Err(error) => {
            let error = error.to_string();
            tracing::warn!(folder = name, error, "backup failed");
            state.backups.fail(error);
        }
    }
}
