//! A circuit breaker for unresponsive brokers. Requests to such a broker fail immediately, so that they do
//! not occupy the workers that other brokers need. One task probes the broker until it responds again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The probing ends when nobody has wanted the broker for so long, as after its pod has gone.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);

/// Whether the broker at one address is silent.
#[derive(Default)]
pub struct Silence(Mutex<Option<Silent>>);

struct Silent {
    reason: String,
    last_wanted: Instant,
}

impl Silence {
    fn state(&self) -> MutexGuard<'_, Option<Silent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The error of the last request, while the broker is silent.
    pub fn reason(&self) -> Option<String> {
        let mut state = self.state();
        let silent = state.as_mut()?;
        silent.last_wanted = Instant::now();
        Some(silent.reason.clone())
    }

    /// Records a timeout. `is_silent` makes one request, and returns whether that has timed out too.
    pub fn begin<F: Future<Output = bool> + Send>(
        self: &Arc<Self>,
        reason: String,
        is_silent: impl Fn() -> F + Send + 'static,
    ) {
        if self.state().replace(Silent { reason, last_wanted: Instant::now() }).is_some() {
            return;
        }
        let silence = Arc::clone(self);
        tokio::spawn(async move {
            let is_wanted =
                || silence.state().as_ref().is_some_and(|it| it.last_wanted.elapsed() < GIVE_UP_AFTER);
            while is_silent().await && is_wanted() {}
            *silence.state() = None;
        });
    }
}
