//! Tracks whether the broker is about to shut down. The binary knows this before the engine does.

use std::sync::atomic::{AtomicBool, Ordering};

/// Set by the process, and read by health probes.
#[derive(Debug, Default)]
pub struct Life {
    leaving: AtomicBool,
}

impl Life {
    /// Records that the broker will stop soon. It serves clients until then.
    pub fn leave(&self) {
        self.leaving.store(true, Ordering::Release);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }
}
