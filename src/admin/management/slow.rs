//! Runs a future that may compute or block for a long time between its waits, such as a change that hashes a password and
//! then waits for the cluster.

use crate::answers::Fault;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Polls the future on blocking threads, and holds no thread while it waits. It finishes even if the caller goes away.
pub(crate) async fn spawn_slow<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> Result<T, Fault> {
    let (mut future, woken) = (Box::pin(future), Arc::<Woken>::default());
    let task = tokio::spawn(async move {
        loop {
            let waker = Waker::from(Arc::clone(&woken));
            let poll = move || (future.as_mut().poll(&mut Context::from_waker(&waker)), future);
            match spawn_blocking(poll).await.ok()? {
                (Poll::Ready(result), _) => return Some(result),
                (Poll::Pending, pending) => future = pending,
            }
            woken.0.notified().await;
        }
    });
    task.await.ok().flatten().ok_or(Fault::Ending)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[test]
    fn a_waiting_future_leaves_the_only_blocking_thread_to_others() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (sender, receiver) = oneshot::channel();
        let both = futures_lite::future::zip(spawn_slow(receiver), spawn_slow(async { sender.send(7) }));
        assert!(matches!(runtime.block_on(both), (Ok(Ok(7)), Ok(Ok(())))));
    }
}
