//! Runs the controllers on threads of their own.
//!
//! A new leader reconciles every resource at once. If the renewal of its lease waited behind that work, a replica with
//! little CPU time would lose the lease and exit, and so would each of its successors.

use crate::error::Error;
use std::{io, thread};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

const THREADS: usize = 2;
/// The usual size for a main thread. The future of all controllers is on this stack.
const STACK_SIZE: usize = 8 << 20;

/// Runs `work` in a separate runtime, and returns when that has ended. Dropping this future does not stop the work.
///
/// # Errors
/// The work has failed or panicked, or its threads cannot be started.
pub async fn run<F: Future<Output = Result<(), Error>>>(
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<(), Error> {
    let failed = |source| Error::System { what: "cannot run the controllers".into(), source };
    let (sender, outcome) = oneshot::channel();
    let run = move || {
        let runtime = Builder::new_multi_thread().worker_threads(THREADS).enable_all().build();
        sender.send(runtime.map_err(failed).and_then(|runtime| runtime.block_on(work()))).ok();
    };
    thread::Builder::new().name("controllers".into()).stack_size(STACK_SIZE).spawn(run).map_err(failed)?;
    outcome.await.map_err(|_| failed(io::Error::other("their thread has panicked")))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::time::Duration;

    #[tokio::test]
    async fn the_caller_continues_while_the_work_blocks_its_thread() {
        let ((begins, begun), (unblock, unblocked)) = (oneshot::channel(), mpsc::channel());
        let work = run(async move || {
            begins.send(()).unwrap();
            unblocked.recv_timeout(Duration::from_secs(60)).unwrap();
            Err(Error::Waiting("its own result".into()))
        });
        let (outcome, ()) = tokio::join!(work, async {
            begun.await.unwrap();
            unblock.send(()).unwrap();
        });
        assert!(matches!(outcome, Err(Error::Waiting(_))), "{outcome:?}");
    }

    #[tokio::test]
    async fn a_panic_is_an_error() {
        let error = run(async || panic!("on purpose")).await.unwrap_err();
        assert!(error.to_string().contains("panicked"), "{error}");
    }
}
