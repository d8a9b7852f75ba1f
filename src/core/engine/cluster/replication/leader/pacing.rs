//! Decides when a leader proposes its open entry. Every entry costs a sync on three nodes, so changes share entries
//! where that delays nobody for long.

use crate::cluster::settings::NodeSettings;
use crate::store::group::{OpenEntry, Waiters};
use fairlead_cluster_api::replication::Boxed;
use std::task::{Context, Waker};
use std::time::Duration;

/// The bytes that the open entry needs to be proposed, by the number of entries that are proposed and not applied. Full
/// entries need only a place in this list.
const LEAST_BYTES: [usize; 4] = [0, 32 << 10, usize::MAX, usize::MAX];
/// An entry that nobody waits for is proposed after one or two of these periods.
const LINGER: Duration = Duration::from_millis(5);

/// `None` if no further entry may be proposed.
pub(super) fn least_bytes(in_flight: u64, settings: &NodeSettings) -> Option<usize> {
    if in_flight == 1 && settings.overlaps_small_entries {
        return Some(0);
    }
    LEAST_BYTES.get(usize::try_from(in_flight).ok()?).copied()
}

/// A timer, and the number of the entry for which it was started. It is not restarted for each entry, because most entries
/// are proposed long before it expires.
#[derive(Default)]
pub(super) struct LingerTimer(Option<(Boxed<()>, u64)>);

impl LingerTimer {
    /// Lets the open entry be proposed if it has lingered for a whole period.
    pub(super) fn poll(&mut self, entry: &OpenEntry, waker: &Waker, sleep: impl Fn(Duration) -> Boxed<()>) {
        while let Some(number) = entry.unawaited() {
            let (timer, started_for) = self.0.get_or_insert_with(|| (sleep(LINGER), number));
            if timer.as_mut().poll(&mut Context::from_waker(waker)).is_pending() {
                return;
            }
            if *started_for == number {
                entry.mark_for(Waiters::Publishers);
            }
            self.0 = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::group::{Header, Item};
    use fairlead_cluster_api::RunId;
    use std::cell::RefCell;
    use tokio::sync::oneshot;

    #[test]
    fn an_entry_without_waiters_is_proposed_with_the_next_waiter_or_after_a_whole_period() {
        let (entry, timers) = (OpenEntry::new(Waker::noop().clone()), RefCell::new(Vec::new()));
        let sleep = |_| {
            let (timer, expiry) = oneshot::channel::<()>();
            timers.borrow_mut().push(timer);
            Box::pin(async { _ = expiry.await }) as Boxed<()>
        };
        let mut linger = LingerTimer::default();
        let mut proposes = || {
            linger.poll(&entry, Waker::noop(), sleep);
            entry.take(Header::default, 0).is_some()
        };
        let progress = Item::Progress { source: RunId::NONE, last: 1, acknowledged: 0 };
        entry.add(&progress);
        assert!(!proposes());
        entry.mark_for(Waiters::Publishers);
        assert!(proposes());

        entry.add(&progress);
        assert!(!proposes());
        assert_eq!(timers.take().len(), 1);
        assert!(!proposes(), "the timer belonged to the previous entry");
        assert_eq!(timers.take().len(), 1);
        assert!(proposes());
        assert_eq!(entry.barrier(), 0, "no delivery had to wait");
    }
}
