//! Tasks, time and random numbers, injected so that a seeded simulation can control them.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::{Duration, SystemTime};

/// A future in a box.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What one node runs on. A node whose tasks are dropped does nothing more, like a process that was killed.
pub trait Runtime: Send + Sync {
    /// Run a task. It is not polled within this call.
    fn spawn(&self, task: Boxed<()>);
    /// The time since some moment. It never goes back, and goes on while the process is stopped.
    fn now(&self) -> Duration;
    /// The time since 1970 by the system clock.
    fn wall_clock(&self) -> Duration;
    /// Wait until [`Runtime::now`] has reached the deadline.
    fn sleep_until(&self, deadline: Duration) -> Boxed<()>;
    /// A random number. Identities and challenges are made of these, so no two processes may get the same ones.
    fn random(&self) -> u64;
}

impl dyn Runtime {
    /// Wait for so long.
    pub fn sleep(&self, time: Duration) -> Boxed<()> {
        self.sleep_until(self.now().saturating_add(time))
    }

    /// The result of the future, if it comes in time.
    pub async fn within<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        unless(future, self.sleep(time)).await
    }
}

/// The result of the future, unless `end` comes first.
pub async fn unless<T>(future: impl Future<Output = T>, end: impl Future) -> Option<T> {
    let (mut future, mut end) = (pin!(future), pin!(end));
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => end.as_mut().poll(context).map(|_| None),
    })
    .await
}

/// The runtime of a real process.
pub struct TokioRuntime {
    handle: tokio::runtime::Handle,
    began: tokio::time::Instant,
}

impl TokioRuntime {
    /// Run tasks on that runtime of tokio.
    #[must_use]
    pub fn new(handle: tokio::runtime::Handle) -> Self {
        Self { handle, began: tokio::time::Instant::now() }
    }
}

impl Runtime for TokioRuntime {
    fn spawn(&self, task: Boxed<()>) {
        self.handle.spawn(task);
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn wall_clock(&self) -> Duration {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn sleep_until(&self, deadline: Duration) -> Boxed<()> {
        // openraft sleeps for a microsecond to batch completed writes. tokio would round that up to a millisecond,
        // which is longer than a whole commit.
        if deadline <= self.now() + Duration::from_micros(1) {
            return Box::pin(std::future::ready(()));
        }
        let _entered = self.handle.enter();
        match self.began.checked_add(deadline) {
            Some(deadline) => Box::pin(tokio::time::sleep_until(deadline)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn random(&self) -> u64 {
        rand::random()
    }
}
