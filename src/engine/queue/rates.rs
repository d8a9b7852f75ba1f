//! The history of a queue's statistics. It is stored with the queue, so it needs no index and is dropped with
//! the queue.

use crate::management::samples::QueueHistory;
use parking_lot::Mutex;

/// Only sampling and reports take this lock. Rank: leaf.
pub(crate) type Samples = Mutex<QueueHistory>;
