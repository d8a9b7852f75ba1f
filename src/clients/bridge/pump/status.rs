//! What a bridge reports about itself.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a bridge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum State {
    /// It is opening its connections for the first time.
    #[default]
    Starting,
    /// It forwards messages as they arrive.
    Running,
    /// It waits for a consumer of its target queue.
    Idle,
    /// Its target blocks publishers, or a message has been unconfirmed for 30 s, or the source keeps failing at one message.
    Blocked,
    /// A connection has failed, or the bridge may not run.
    Retrying,
    /// An operator or an import has paused it.
    Paused,
    /// It has moved the messages that were present at its start.
    Finished,
}

impl State {
    /// All states with their names.
    pub const ALL: [(State, &str); 7] = [
        (State::Starting, "starting"),
        (State::Running, "running"),
        (State::Idle, "idle"),
        (State::Blocked, "blocked"),
        (State::Retrying, "retrying"),
        (State::Paused, "paused"),
        (State::Finished, "finished"),
    ];
}

/// The state and the counters of a bridge. The counters begin when the bridge starts on a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "BridgeStatus")]
pub struct Status {
    /// The state.
    pub state: State,
    /// The current problem, if there is one.
    pub error: Option<String>,
    /// When the counters began, in milliseconds since 1970.
    pub started_at: Option<u64>,
    /// The messages that the target has confirmed.
    pub forwarded: u64,
    /// The messages that went to the parking queue.
    pub parked: u64,
    /// The messages that are too large to read, and stay unacknowledged at the source.
    pub held: u64,
    /// The copies that were unroutable or in a loop.
    pub dropped: u64,
    /// The forwarded messages that a local target has dropped as duplicates, counted once per queue.
    pub duplicates: u64,
    /// The forwarded messages that a local target queue has confirmed but not stored, for any reason except `repeated`.
    pub not_stored: u64,
    /// The messages that were forwarded again after a failure, and that a local target queue has stored only once.
    pub repeated: u64,
    /// The offsets that a source stream has left out between two deliveries, or the backlog that was deleted with a source queue.
    pub missed: u64,
    /// The failed connections and connection attempts.
    pub failures: u64,
    /// The messages that were taken from the source and are not confirmed yet.
    pub unconfirmed: u64,
    /// The age of the oldest of those.
    pub oldest_unconfirmed_seconds: f64,
    /// The ready messages in the source or buffer queue, if they are known.
    pub backlog: Option<u64>,
    /// The sum of that backlog and the messages that the bridge had taken when it was measured.
    pub backlog_end: Option<u64>,
    /// The consumers of that queue, including the bridge.
    pub source_consumers: Option<u64>,
    /// The consumers of that queue, without the bridge.
    pub other_consumers: Option<u64>,
}
