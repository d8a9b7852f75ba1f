//! Health probes: whether the process lives, and whether it can serve clients.

pub(crate) mod checks;

use crate::AppState;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use fairlead_engine::report::NotReady;
use serde_json::{Value, json};

/// The reason that a stopping broker gives for not being ready.
const DRAINING: &str = "draining";

/// What keeps the broker from serving all clients.
fn not_ready(state: &AppState) -> Vec<NotReady> {
    let mut reasons = state.source.not_ready();
    reasons.extend(state.options.cluster.iter().flat_map(|cluster| cluster.not_ready()));
    reasons
}

/// Answers that the process lives. That it answers at all is the proof.
pub(crate) async fn live() -> Json<Value> {
    Json(json!({ "status": "ok" }))
}

/// Answers with status 200 if clients can be served, and names problems that only some clients have. Status
/// 503 means that clients should go elsewhere.
pub(crate) async fn ready(State(state): State<AppState>) -> (StatusCode, Json<Value>) {
    let mut reasons = not_ready(&state);
    if state.options.life.is_leaving() && !reasons.iter().any(|reason| reason.reason == DRAINING) {
        let detail = "the broker will stop, and serves until then".to_owned();
        reasons.push(NotReady { keep_away: true, reason: DRAINING, detail });
    }
    let (code, status) = if reasons.iter().any(|reason| reason.keep_away) {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready")
    } else if reasons.is_empty() {
        (StatusCode::OK, "ok")
    } else {
        (StatusCode::OK, "degraded")
    };
    let reasons: Vec<Value> =
        reasons.iter().map(|reason| json!({ "reason": reason.reason, "detail": reason.detail })).collect();
    (code, Json(json!({ "status": status, "reasons": reasons })))
}
