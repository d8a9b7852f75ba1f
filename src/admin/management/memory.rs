//! The memory of this process and its holders, for `/api/memory` and the metrics.

use crate::AppState;
use crate::answers::Answer;
use crate::api::pages::{One, Paging};
use crate::metrics::MetricsError;
use crate::model::broker::MemoryBudget;
use axum::extract::State;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Opts};

/// Measures the process, and adds the holders that the engine does not count.
fn measure(state: &AppState) -> MemoryBudget {
    let mut report = state.broker.memory().report();
    report.holders.push(("http", state.request_memory.reserved_bytes()));
    report.holders.push(("other", report.unaccounted()));
    MemoryBudget {
        limit: report.limit,
        process: report.process,
        holders: report.holders.into_iter().collect(),
    }
}

/// Shows the memory of this node.
pub(crate) async fn show(State(state): State<AppState>, paging: Paging) -> Answer<One<MemoryBudget>> {
    paging.one(|_| measure(&state))
}

/// The metrics of the limit, the process and the holders.
pub(crate) fn families(state: &AppState) -> Result<Vec<MetricFamily>, MetricsError> {
    let memory = measure(state);
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let limit = IntGauge::new("fairlead_memory_limit_bytes", "Memory that the process may use.")?;
    limit.set(signed(memory.limit));
    let process = IntGauge::new("fairlead_process_memory_bytes", "Anonymous memory of the process.")?;
    process.set(signed(memory.process));
    let options = Opts::new("fairlead_memory_holder_bytes", "Memory of the process by holder.");
    let holders = IntGaugeVec::new(options, &["holder"])?;
    for (name, bytes) in memory.holders {
        holders.with_label_values(&[name]).set(signed(bytes));
    }
    Ok([limit.collect(), process.collect(), holders.collect()].concat())
}
