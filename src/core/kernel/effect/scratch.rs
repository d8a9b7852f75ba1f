//! The working memory of a step, which the caller keeps with its effects.

use crate::command::SequenceRange;
use crate::ids::{Sequence, Time};
use crate::queue::allowance::STEP_LIMIT;
use crate::selector::COMPARISONS_MOST;

/// How much a step may do, and has done, to find out which messages consumers want. It counts work and not
/// time, so that the same steps always end at the same places.
#[derive(Debug)]
pub(crate) struct SearchBudget {
    /// Messages that consumers did not want.
    pub(crate) messages: usize,
    /// Comparisons that selectors made.
    pub(crate) comparisons: usize,
    /// The number of comparisons after which the step ends. They take some milliseconds.
    pub(crate) most: usize,
}

impl Default for SearchBudget {
    fn default() -> Self {
        SearchBudget { messages: 0, comparisons: 0, most: COMPARISONS_MOST }
    }
}

impl SearchBudget {
    /// Begin a part of a step with a full budget. It always suffices for one message, whatever that takes.
    pub(crate) fn begin(&mut self) {
        (self.messages, self.comparisons) = (0, 0);
    }

    /// Whether the rest must wait for another step.
    pub(crate) fn is_spent(&self) -> bool {
        self.messages >= STEP_LIMIT || self.comparisons >= self.most
    }
}

/// Buffers that steps use again, so that a queue needs none of its own.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    /// The budget of this part of the step.
    pub(crate) search_budget: SearchBudget,

    /// Entries to settle as accepted.
    pub(crate) accepted: Vec<SequenceRange>,
    /// Entries to settle as rejected.
    pub(crate) rejected: Vec<SequenceRange>,
    /// Entries to make ready again.
    pub(crate) returned: Vec<SequenceRange>,
    /// Failed deliveries to delay, with their due times.
    pub(crate) retries: Vec<(Time, Sequence)>,
    /// Entries to drop because they have expired.
    pub(crate) expired: Vec<SequenceRange>,
    /// Entries to drop because the queue is over its limit.
    pub(crate) displaced: Vec<SequenceRange>,
    /// Entries to drop because they were delivered too often.
    pub(crate) exhausted: Vec<SequenceRange>,
    /// Entries to drop because newer ones have replaced them.
    pub(crate) replaced: Vec<SequenceRange>,
}
