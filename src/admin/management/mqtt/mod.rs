//! MQTT sessions, as their queues show them. Every node knows all queues.
//!
//! - `sessions`: `/api/mqtt/sessions`. `absences`: since when they are offline.
//! - `metrics`: the totals by kind and state.

pub(crate) mod absences;
pub(crate) mod metrics;
pub(crate) mod sessions;

use fairlead_engine::report::QueueReport;
use fairlead_kernel::settings::{QueueSettings, RESERVED_EXCHANGES};
use fairlead_mqtt::describe_session;
use schemars::JsonSchema;
use serde::Serialize;

/// The names of a session's queues begin with this: those for its messages, its ledger and its will.
pub(crate) const SESSION_PREFIX: &str = "mqtt-subscription-";

/// Whether a session outlives its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
enum SessionKind {
    Stored,
    Temporary,
}

/// Whether the client of a session is connected to any node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
enum SessionState {
    Connected,
    Offline,
}

fn kind_and_state(queue: &QueueReport) -> (SessionKind, SessionState) {
    match (queue.settings.durable, queue.consumers) {
        // This queue is deleted when its connection ends.
        (false, _) => (SessionKind::Temporary, SessionState::Connected),
        (true, 0) => (SessionKind::Stored, SessionState::Offline),
        (true, _) => (SessionKind::Stored, SessionState::Connected),
    }
}

/// The client id of the session whose messages are in this queue. `None` for any other queue.
fn client_id(queue: &str, settings: &QueueSettings) -> Option<String> {
    describe_session(queue, settings, std::iter::empty()).map(|session| session.client_id)
}

/// Whether the broker has created this queue for one session.
pub(crate) fn belongs_to_session(queue: &QueueReport) -> bool {
    queue.settings.reservation.is_some() && queue.name.starts_with(SESSION_PREFIX)
}

/// Whether the adapter creates the exchange with this name when it needs it.
pub(crate) fn is_internal_exchange(name: &str) -> bool {
    name.starts_with(RESERVED_EXCHANGES)
}
