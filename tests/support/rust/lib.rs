//! Helpers for the end-to-end tests in Rust. [`Broker`] starts the broker's binary for one test.

mod binary;
mod broker;
mod memory;

use std::time::{Duration, Instant};

pub use binary::{path as binary, profile_folder};
pub use broker::{Broker, StartError};
pub use memory::MEMORY_LIMIT;

/// The limit of one wait. It only ends tests that have failed, so it is far longer than a busy machine needs.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Calls `condition` until it returns a value. Returns `None` after [`TIMEOUT`].
pub fn until<T>(mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let end = Instant::now() + TIMEOUT;
    loop {
        let found = condition();
        if found.is_some() || Instant::now() > end {
            return found;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
