//! Counts the messages of a queue at one instant, so that a later action can be limited to them.

use fairlead_kernel::queue::{self, Cursor, Queue};
use serde::{Deserialize, Serialize};

/// The most runs in [`Census::held`]. Half of them are reserved for the 256 priority levels.
pub const MAX_HELD_RUNS: usize = 512;

/// The messages of a queue that are not ready.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Census {
    /// The first and last positions of the runs of messages that keep their positions if they become ready again.
    pub held: Vec<(Cursor, Cursor)>,
    /// The messages that consumers hold.
    pub unacknowledged: u64,
    /// The messages that wait for their due time.
    pub delayed: u64,
    /// The dead letters that wait for their targets.
    pub leaving: u64,
    /// See [`Queue::waiting_arrivals`].
    pub arrivals: u64,
    /// The messages in any state, including the ready ones.
    pub total: u64,
}

impl Census {
    pub(super) fn take(queue: &Queue) -> Box<Census> {
        let counts = queue.state().census();
        let queue::Census { ready: _, unacknowledged, delayed, leaving, prepared: _ } = counts;
        let (held, arrivals) = (queue.contents().held_runs(MAX_HELD_RUNS / 2), queue.waiting_arrivals());
        Box::new(Census { held, unacknowledged, delayed, leaving, arrivals, total: counts.total() })
    }
}
