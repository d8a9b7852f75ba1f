//! The history of a queue's figures. It is kept with the queue, so that it needs no index and ends with it.

use crate::management::samples::QueueHistory;
use parking_lot::Mutex;

/// Only sampling and reports take this lock. Rank: leaf.
pub(crate) type Samples = Mutex<QueueHistory>;
