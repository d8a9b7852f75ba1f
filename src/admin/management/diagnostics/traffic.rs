//! Sums over queues. Unlike the rates of the overview, they cover all nodes of a cluster.

use crate::AppState;
use crate::access::Visible;
use crate::answers::Answer;
use crate::api::pages::{One, Paging};
use crate::lists::rates::Figures;
use crate::model::statistics::{MessageStats, QueueTotals};
use axum::extract::State;
use schemars::JsonSchema;
use serde::Serialize;

/// The statistics of queues, added up at the last sample.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Traffic {
    queue_totals: QueueTotals,
    /// `publish` counts a message once for each queue that it has entered.
    message_stats: MessageStats,
}

/// Shows the sums over the queues that the caller may see.
pub(super) async fn show(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<One<Traffic>> {
    let hosts = visible.of(state.source.vhosts(), |vhost| vhost);
    let histories: Vec<_> = hosts.iter().map(|vhost| state.samples.host(vhost).queues).collect();
    paging.one(|sampling| {
        let figures = Figures::sum_of(sampling, &histories);
        Traffic { queue_totals: figures.lengths(), message_stats: figures.message_stats() }
    })
}
