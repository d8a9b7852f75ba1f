//! `POST /api/cluster/replicate`. The request starts the moves, and `/api/cluster` shows their progress.

use super::of;
use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Body, Fields, FromFields};
use crate::model::cluster::RequestedMoves;
use axum::Json;
use axum::extract::State;
use schemars::JsonSchema;
use tracing::warn;

/// The most moves that the status lists.
pub(super) const LISTED_MOVES: usize = 100;

/// The durable local queues that are to be replicated.
#[derive(JsonSchema)]
pub(crate) struct Replication {
    /// The virtual host. The default is `/` with `queues`, and all virtual hosts without.
    vhost: Option<String>,
    /// The names of the queues. The default is all queues that were not declared with a group size of 1.
    queues: Option<Vec<String>>,
}

impl FromFields for Replication {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let queues = fields.words("queues")?;
        if queues.as_ref().is_some_and(Vec::is_empty) {
            return Err(Fault::Body(
                "queues is empty, expected at least one name; omit it to move all queues".to_owned(),
            ));
        }
        Ok(Replication { vhost: fields.text("vhost")?, queues })
    }
}

/// Starts to move durable local queues into groups.
pub(crate) async fn replicate(
    State(state): State<AppState>,
    By(by): By,
    body: Body<Replication>,
) -> Answer<Json<RequestedMoves>> {
    let Replication { vhost, queues } = body.parse()?;
    let vhost = vhost.as_deref().or(queues.as_ref().map(|_| "/"));
    let queues = of(&state)?.engine.replicate_queues(vhost, &queues.unwrap_or_default()).await?;
    warn!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, vhost, queues, "replication of local queues requested");
    Ok(Json(RequestedMoves { queues }))
}
