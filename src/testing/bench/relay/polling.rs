//! Keeps the relay awake after a reply, so that the next call need not wake its core.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Longer than the generator needs between two calls, also for a new connection.
const TIME: Duration = Duration::from_micros(200);

thread_local! {
    /// Until when a task polls, if one does.
    static UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

pub fn stay_awake() {
    if UNTIL.replace(Some(Instant::now() + TIME)).is_none() {
        tokio::task::spawn_local(async {
            while Some(Instant::now()) < UNTIL.get() {
                tokio::task::yield_now().await;
            }
            UNTIL.set(None);
        });
    }
}
