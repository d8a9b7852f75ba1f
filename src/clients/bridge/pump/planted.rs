//! Deliberate losses, with which the tests prove that a migration's comparison finds a loss of unknown cause.
//!
//! They need a development build and the variable `PLANT_BRIDGE_LOSSES`. The end of a bridge's name selects one.

use crate::pump::Job;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    /// A message is settled, but neither sent nor counted.
    Swallow,
    /// A message is counted as forwarded, but not sent.
    Pretend,
    /// A message is dropped like a copy in a loop.
    Drop,
    /// All messages go to another queue.
    Misroute,
    /// The target checks the ids of the messages.
    Deduplicate,
}

impl Loss {
    pub(super) fn planted_in(job: &Job) -> Option<Loss> {
        if !cfg!(debug_assertions) || std::env::var_os("PLANT_BRIDGE_LOSSES").is_none() {
            return None;
        }
        match job.key.1.rsplit('.').next()? {
            "swallow" => Some(Loss::Swallow),
            "pretend" => Some(Loss::Pretend),
            "drop" => Some(Loss::Drop),
            "misroute" => Some(Loss::Misroute),
            "deduplicate" => Some(Loss::Deduplicate),
            _ => None,
        }
    }
}
