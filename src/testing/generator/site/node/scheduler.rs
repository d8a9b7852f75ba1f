//! The tokio runtime of a simulated process. It runs only when it is told to, and one thread at a time.

use std::io;
use std::sync::{Arc, Barrier};
use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::sync::Notify;

pub struct Scheduler {
    runtime: Runtime,
    idle: Arc<Notify>,
    /// A task that waits here occupies the only blocking thread, so other blocking tasks queue up behind it.
    gate: Arc<Barrier>,
}

impl Scheduler {
    pub fn new() -> io::Result<Scheduler> {
        let idle = Arc::new(Notify::new());
        let parked = Arc::clone(&idle);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .max_blocking_threads(1)
            .on_thread_park(move || parked.notify_waiters())
            .build()?;
        let scheduler = Scheduler { runtime, idle, gate: Arc::new(Barrier::new(2)) };
        scheduler.queue_gate();
        scheduler.gate.wait();
        Ok(scheduler)
    }

    fn queue_gate(&self) {
        let gate = Arc::clone(&self.gate);
        self.runtime.spawn_blocking(move || {
            // The first wait says that all earlier tasks are done, and the second one holds the later ones back.
            gate.wait();
            gate.wait();
        });
    }

    pub fn enter(&self) -> EnterGuard<'_> {
        self.runtime.enter()
    }

    /// Fires the timers that are due, and runs tasks until all of them wait.
    pub fn run_tasks(&self) {
        self.runtime.block_on(async {
            tokio::task::yield_now().await;
            self.idle.notified().await;
        });
    }

    /// Runs the blocking tasks that have queued up. They must not wait for other tasks.
    pub fn run_blocking_tasks(&self) {
        self.queue_gate();
        self.gate.wait();
        self.gate.wait();
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        // Otherwise the last tasks would run beside the shutdown of the runtime.
        self.run_blocking_tasks();
        self.gate.wait();
    }
}
