//! Finds the checkpoints and compactions of nodes in their logs, because no metric counts them.

use crate::target::Target;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Makes a node log its maintenance, and fill a segment within seconds.
pub const CONFIGURATION: &str =
    "logging: {level: 'info,fairlead_engine::store=debug'}\njournal: {segment_size: 32 MiB}\n";

/// A kind of maintenance of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Checkpoint,
    Compaction,
}

impl Task {
    pub const ALL: [Self; 2] = [Self::Checkpoint, Self::Compaction];

    fn is_logged_by(self, line: &str) -> bool {
        match self {
            Self::Checkpoint => line.contains("checkpoint created"),
            Self::Compaction => line.contains("compaction copied") && !line.contains("messages=0"),
        }
    }
}

/// The tasks that nodes have completed, with the times of their log lines.
#[derive(Debug, Default)]
pub struct Activity(Vec<(Instant, Task)>);

impl Activity {
    /// A task is assumed to disturb messages for this long before and after its log line.
    pub const MARGIN: Duration = Duration::from_millis(100);

    /// Adds what `node` has logged since the last read.
    pub fn read_log(&mut self, node: &Target) {
        for (at, line) in node.new_log_lines() {
            self.0.extend(Task::ALL.into_iter().find(|task| task.is_logged_by(&line)).map(|task| (at, task)));
        }
    }

    pub fn count(&self, task: Task, since: Instant) -> usize {
        self.0.iter().filter(|(at, done)| *at >= since && *done == task).count()
    }

    /// Whether a task may have delayed a message that was in flight during this time.
    pub fn is_near(&self, flight: &Range<Instant>) -> bool {
        self.0.iter().any(|(at, _)| flight.start < *at + Self::MARGIN && *at < flight.end + Self::MARGIN)
    }
}
