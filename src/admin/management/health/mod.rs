//! The liveness and readiness probes.

pub(crate) mod checks;

use crate::AppState;
use crate::model::health::{Health, Trouble};
use axum::Json;
use axum::extract::State;
use fairlead_engine::report::NotReady;

/// The reason that a stopping broker gives for not being ready.
const DRAINING: &str = "draining";

/// What keeps the broker from serving all clients.
pub(crate) fn not_ready(state: &AppState) -> Vec<NotReady> {
    let mut reasons = state.source.not_ready();
    reasons.extend(state.options.cluster.iter().flat_map(|cluster| cluster.not_ready()));
    reasons
}

/// Answers that the process lives. That it answers at all is the proof.
pub(crate) async fn live() -> Json<Health> {
    Json(Health::ALIVE)
}

/// Answers with status 200 if clients can be served, and names problems that only some clients have. Status
/// 503 means that clients should go elsewhere.
pub(crate) async fn ready(State(state): State<AppState>) -> Health {
    let mut reasons = not_ready(&state);
    if state.options.life.is_leaving() && !reasons.iter().any(|reason| reason.reason == DRAINING) {
        let detail = "the broker is about to shut down, but is still serving clients".to_owned();
        reasons.push(NotReady { keep_away: true, reason: DRAINING, detail });
    }
    let status = if reasons.iter().any(|reason| reason.keep_away) {
        Health::NOT_READY
    } else if reasons.is_empty() {
        "ok"
    } else {
        "degraded"
    };
    let reasons = reasons.into_iter().map(|NotReady { reason, detail, .. }| Trouble { reason, detail });
    Health { status, reasons: Some(reasons.collect()) }
}
