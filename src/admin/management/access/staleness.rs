//! Keeps a node with outdated users from authorising a change of the cluster metadata.
//!
//! A paused or partitioned node may not know that a user was deleted. If it accepted that user's request, the change
//! would be committed as soon as the node is back. Such a request needs a majority anyway, so it waits before its login
//! is checked.

use crate::AppState;
use crate::answers::Fault;
use axum::http::request::Parts;
use fairlead_engine::cluster::REQUEST_TIMEOUT;
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Unavailable;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A lease ends by the clock and has no event, so it is checked at this interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Whether operators need a request during an outage, and it works without a majority.
fn works_without_majority(request: &Parts) -> bool {
    let segments: Vec<_> = request.uri.path().split('/').skip(2).collect();
    let changes_metadata = matches!(
        segments[..],
        ["cluster", "drain" | "remove" | "resume" | "replicate"] | ["queues", _, _, "pause" | "resume"]
    );
    let is_exempt = matches!(
        segments[..],
        ["session" | "cluster" | "connections" | "journal" | "branches", ..]
            | ["queues" | "exchanges", _, _, _, ..]
    );
    request.method.is_safe() || (is_exempt && !changes_metadata)
}

/// Waits until this node knows every answered change, if the request needs a majority.
pub(super) async fn await_current_users(state: &AppState, request: &Parts) -> Result<(), Fault> {
    // A node that has not joined refuses changes by itself.
    let is_stale = || state.broker.hosting().is_cut_off() && state.broker.has_joined();
    if !is_stale() || works_without_majority(request) {
        return Ok(());
    }
    let caught_up = async {
        while is_stale() {
            sleep(CHECK_INTERVAL).await;
        }
    };
    timeout(REQUEST_TIMEOUT, caught_up).await.map_err(|_| Refusal::from(Unavailable::Majority).into())
}
