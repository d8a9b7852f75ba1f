//! Keeps the age of each queue's oldest ready message up to date, and carries it over a change of leader or a restart.
//!
//! A queue's [`Arrivals`] reach its proxies with its statistics, and a new leader continues with those of its proxy.

use super::Reports;
use crate::model::{decode, encode_compact};
use crate::queue::{Arrivals, Mark, QueueCell};
use crate::services::Services;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::sync::atomic::Ordering;

/// Queues whose messages are younger than this many seconds are not saved, so that a broker without a backlog writes nothing.
const SAVED_FROM: u32 = 10;

/// For each queue: its id, a checksum of its name, and its [`Arrivals::summary`].
type Saved = Vec<(u64, u32, Vec<u64>)>;

fn seconds(services: &Services) -> u32 {
    services.clock().now().since(Time(0)).as_secs() as u32
}

fn name_checksum(cell: &QueueCell) -> u32 {
    crc32c::crc32c(cell.name.as_bytes())
}

/// Publishes the age of a registered queue, if this node runs it. This briefly locks a queue that has changed.
pub(super) fn sample(services: &Services, registered: &QueueCell, has_changed: bool) {
    let led = if registered.is_local() { None } else { services.queues().led().get(registered.id()) };
    let cell = led.as_deref().unwrap_or(registered);
    let is_new = cell.figures.arrivals.lock().is_none();
    // A new leader may have the same statistics as the previous one.
    if cell.is_local() && (has_changed || is_new) {
        let inherited = if is_new { registered.figures.arrivals.lock().clone() } else { None };
        update(services, cell, inherited.as_ref());
    }
}

fn update(services: &Services, cell: &QueueCell, inherited: Option<&Arrivals>) {
    let seconds = seconds(services);
    // The statistics of a node without steps are not passed on to proxies.
    services.queues().note_step(services.clock().now());
    cell.with_log(|queue, _| {
        let mut guard = cell.figures.arrivals.lock();
        let arrivals = guard.get_or_insert_default();
        if let Some(inherited) = inherited {
            arrivals.merge(inherited);
        }
        let new = Mark { next: queue.state().next_applied_sequence(), seconds };
        let oldest = queue.contents().oldest_sequence().unwrap_or(new.next);
        let since = arrivals.update(new, oldest, queue.contents_mut().oldest_ready_sequence());
        cell.figures.publish_oldest_ready(since.unwrap_or(0));
    });
}

/// The time by which the oldest ready message had arrived, in milliseconds since 1970.
pub(super) fn oldest_ready_since(registered: &QueueCell, led: Option<&QueueCell>) -> Option<u64> {
    let is_ready = led.unwrap_or(registered).figures.ready.load(Ordering::Relaxed) > 0;
    let sampled = led.filter(|it| is_ready && it.figures.arrivals.lock().is_some()).unwrap_or(registered);
    let seconds = sampled.figures.oldest_ready.load(Ordering::Relaxed);
    (is_ready && seconds > 0).then(|| u64::from(seconds) * 1000)
}

impl Reports {
    /// What [`Reports::restore_ages`] needs after a restart. It is empty if no queue has a backlog.
    #[must_use]
    pub fn save_ages(&self) -> Vec<u8> {
        let latest = seconds(&self.services).saturating_sub(SAVED_FROM);
        let of_queue = |cell: &QueueCell| {
            let guard = cell.figures.arrivals.lock();
            let arrivals = guard.as_ref()?;
            arrivals.time_of(Sequence(0)).filter(|first| *first <= latest)?;
            let summary = arrivals.summary(cell.figures.oldest_ready.load(Ordering::Relaxed));
            Some((cell.id().0, name_checksum(cell), summary))
        };
        let saved: Saved = self.services.queues().load().values().filter_map(|it| of_queue(it)).collect();
        if saved.is_empty() {
            return Vec::new();
        }
        let mut bytes = encode_compact(&saved);
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// Gives recovered messages their ages. Bytes that are damaged or incomplete are ignored.
    pub fn restore_ages(&self, bytes: &[u8]) {
        let intact =
            bytes.split_last_chunk::<4>().filter(|(data, sum)| crc32c::crc32c(data).to_le_bytes() == **sum);
        let saved: Saved = intact.and_then(|(data, _)| decode(data).ok()).unwrap_or_default();
        for (id, name, summary) in saved {
            let arrivals = Arrivals::from_summary(&summary);
            match self.services.queues().serving(QueueId(id)).filter(|cell| name_checksum(cell) == name) {
                Some(cell) if cell.is_local() => update(&self.services, &cell, Some(&arrivals)),
                Some(proxy) => {
                    proxy.figures.arrivals.lock().get_or_insert(arrivals);
                }
                None => {}
            }
        }
    }
}
