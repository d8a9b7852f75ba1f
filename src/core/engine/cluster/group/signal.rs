//! Schedules the steps of a group's task.

use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

/// Wakes the task. Rank: leaf.
#[derive(Default)]
pub(super) struct Signal(Mutex<TaskState>);

#[derive(Default)]
enum TaskState {
    #[default]
    Woken,
    Running,
    Sleeping(Waker),
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let before = std::mem::take(&mut *self.0.lock());
        if let TaskState::Sleeping(task) = before {
            task.wake();
        }
    }
}

impl Signal {
    /// Takes a step after each wake-up, and never returns.
    pub(super) async fn run(&self, step: impl Fn()) {
        loop {
            // Most steps wake their own task, so a second one follows at once.
            for _ in 0..2 {
                let before = std::mem::replace(&mut *self.0.lock(), TaskState::Running);
                if let TaskState::Woken = before {
                    step();
                }
            }
            poll_fn(|context| self.poll_woken(context)).await;
            // The runtime prefers the task that was woken last, so each connection would get a log entry of its own.
            tokio::task::yield_now().await;
        }
    }

    fn poll_woken(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if let TaskState::Woken = *state {
            return Poll::Ready(());
        }
        *state = TaskState::Sleeping(context.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::pin::pin;

    #[test]
    fn the_wake_ups_of_one_round_share_a_step_and_those_during_a_step_are_kept() {
        let (signal, steps, wakes_itself) = (Arc::<Signal>::default(), Cell::new(0), Cell::new(false));
        let mut task = pin!(signal.run(|| {
            steps.update(|count| count + 1);
            if wakes_itself.get() {
                signal.wake_by_ref();
            }
        }));
        let mut round = || {
            assert!(task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            steps.take()
        };
        assert_eq!([round(), round()], [1, 0]);
        signal.wake_by_ref();
        assert_eq!(round(), 0);
        signal.wake_by_ref();
        assert_eq!([round(), round(), round()], [1, 0, 0]);

        wakes_itself.set(true);
        signal.wake_by_ref();
        assert_eq!([round(), round(), round()], [0, 2, 2]);
    }
}
