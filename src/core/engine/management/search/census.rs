//! Counts the messages of a queue at one instant, so that a later action can be limited to them.

use fairlead_kernel::queue::{Cursor, Queue};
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
        Box::new(Census {
            held: queue.contents().held_runs(MAX_HELD_RUNS / 2),
            unacknowledged: queue.unsettled().messages,
            delayed: queue.state().delayed_or_proposed(),
            leaving: queue.leaving().messages,
            arrivals: queue.waiting_arrivals(),
            total: queue.state().deletable(),
        })
    }
}
