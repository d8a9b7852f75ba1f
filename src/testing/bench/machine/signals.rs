//! Turns SIGINT and SIGTERM into a request to stop, so that started brokers and their files are removed.

use crate::error::Error;
use std::sync::LazyLock;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

static STOP_REQUESTED: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// Starts listening. A second signal ends the process at once, in case the cleanup hangs.
pub fn listen() -> Result<(), Error> {
    let handle = |kind| signal(kind).map_err(Error::system("handle signals"));
    let (mut interrupt, mut terminate) = (handle(SignalKind::interrupt())?, handle(SignalKind::terminate())?);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            if STOP_REQUESTED.send_replace(true) {
                std::process::exit(1);
            }
        }
    });
    Ok(())
}

/// Awaits `work`, unless a signal arrives or has arrived earlier.
pub async fn interruptible<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let mut requested = STOP_REQUESTED.subscribe();
    tokio::select! {
        biased;
        _ = requested.wait_for(|requested| *requested) => Err(Error::Interrupted),
        result = work => result,
    }
}
