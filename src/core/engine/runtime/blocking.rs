//! Runs long operations without stalling the other tasks of a thread.
//!
//! A thread serves many connections. During a long operation, another thread takes over its pending tasks.

use std::pin::Pin;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Do long work on this thread, while other threads take over its tasks. Tasks that need a lock held here
/// still wait for it.
pub(crate) fn run_blocking<R>(work: impl FnOnce() -> R) -> R {
    let threads = Handle::try_current().is_ok_and(|at| at.runtime_flavor() == RuntimeFlavor::MultiThread);
    if threads { tokio::task::block_in_place(work) } else { work() }
}

/// The future of an asynchronous method of a trait object.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    /// The task wakes another one, which its own thread would run next, and waits for it.
    #[test]
    fn other_tasks_of_the_thread_go_on_during_long_work() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let work = runtime.spawn(async {
            let (sender, receiver) = mpsc::channel();
            drop(tokio::spawn(async move { sender.send(()) }));
            run_blocking(|| receiver.recv())
        });
        assert_eq!(runtime.block_on(work).unwrap(), Ok(()));
    }

    #[test]
    fn long_work_is_done_at_once_where_there_are_no_other_threads() {
        assert_eq!(run_blocking(|| 7), 7);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        assert_eq!(runtime.block_on(async { run_blocking(|| 7) }), 7);
    }
}
