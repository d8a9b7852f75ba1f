//! Paces the polls of `--finish` and `--abandon`, prints what they wait for, and ends them at a timeout or a signal.

use super::unmet;
use crate::api::CtlError;
use crate::escape::{escaped, is_invisible};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) const POLL_EVERY: Duration = Duration::from_millis(500);
/// The least time for moving messages, so that a short `--timeout` cannot end a small move halfway.
const MIN_MOVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most reasons that are printed for one poll.
const MAX_SHOWN: usize = 20;

pub(super) struct Waiter {
    interrupt: Signal,
    terminate: Signal,
    runtime: Runtime,
    began: Instant,
    timeout: Duration,
    shown: Vec<String>,
}

impl Waiter {
    /// From now on, SIGINT and SIGTERM make [`Waiter::pause`] fail instead of ending the process.
    pub(super) fn new(timeout_seconds: u32) -> Result<Waiter, CtlError> {
        let failed = |error: std::io::Error| unmet(format!("cannot handle signals: {error}"));
        let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let listen = |kind| runtime.block_on(async { signal(kind) }).map_err(failed);
        let (interrupt, terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
        let timeout = Duration::from_secs(timeout_seconds.into());
        Ok(Waiter { interrupt, terminate, runtime, began: Instant::now(), timeout, shown: Vec::new() })
    }

    /// Starts the timeout again.
    pub(super) fn begin_move(&mut self) {
        (self.began, self.timeout) = (Instant::now(), self.timeout.max(MIN_MOVE_TIMEOUT));
    }

    /// Prints the new reasons, and sleeps until the next poll. The timeout applies only while there is a reason.
    pub(super) fn pause(&mut self, reasons: &[String]) -> Result<(), CtlError> {
        let reasons = &reasons[..reasons.len().min(MAX_SHOWN)];
        for reason in reasons.iter().filter(|it| !self.shown.contains(it)) {
            eprintln!("waiting: {}", escaped(reason, |it| it.is_control() || is_invisible(it)));
        }
        if let Some(first) = reasons.first() {
            self.shown = reasons.to_vec();
            if self.began.elapsed() >= self.timeout {
                return Err(unmet(format!("not finished after {} s: {first}", self.timeout.as_secs())));
            }
        }
        let is_interrupted = self.runtime.block_on(async {
            tokio::select! {
                _ = self.interrupt.recv() => true,
                _ = self.terminate.recv() => true,
                () = tokio::time::sleep(POLL_EVERY) => false,
            }
        });
        if is_interrupted { Err(unmet("interrupted by a signal".to_owned())) } else { Ok(()) }
    }
}

/// Adds to an error the state in which it leaves the migration.
pub(super) fn leaving(error: CtlError, state: &str) -> CtlError {
    if let CtlError::Unmet { reason, output } = error {
        return CtlError::Unmet { output, reason: format!("{reason}; {state}") };
    }
    eprintln!("{state}");
    error
}
