//! What clients have done lately: the counters of each consumer, and the recent publishers of all queues.

use super::Endpoints;
use crate::runtime::{Round, TICK_SECONDS, tick_of};
use fairlead_kernel::session::Outcome;
use fairlead_kernel::{QueueId, Time, Value};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

/// The most publishers that are listed for a queue.
pub const MAX_PUBLISHERS: usize = 8;
const MAX_NOTES: usize = 4096;
/// Milliseconds for which a publisher is recent.
const RECENT: u64 = 600_000;
const MAX_NAME_BYTES: usize = 255;

/// The name that a client has given itself, shortened to 255 bytes.
#[must_use]
pub fn client_name(properties: &[(String, Value)]) -> Option<&str> {
    let text = |key| str::from_utf8(properties.iter().find(|(name, _)| name == key)?.1.as_bytes()?).ok();
    let name = text("connection_name").or_else(|| text("qpid.client_process"))?;
    Some(&name[..name.floor_char_boundary(MAX_NAME_BYTES)])
}

/// The counters of a consumer. Each has one writer, so none needs an atomic addition.
#[derive(Debug, Default)]
pub(crate) struct ConsumerCounters {
    delivered: AtomicU64,
    settled: AtomicU64,
    acknowledged: AtomicU64,
    acknowledged_at: AtomicU64,
    /// The value of `acknowledged` in the round `sampled_tick`. The sampler writes this and the following fields.
    sampled: AtomicU64,
    sampled_tick: AtomicU32,
    per_minute: AtomicU32,
}

/// How a consumer settles its deliveries.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Settlements {
    /// Deliveries that the client has been sent and has not settled.
    pub unacknowledged: u64,
    /// Deliveries that it has accepted.
    pub acknowledged: u64,
    /// Acknowledgements per minute between the last two samples.
    pub per_minute: u32,
    /// The time of the last acknowledgement, in milliseconds since 1970.
    pub last_at: Option<u64>,
}

#[inline]
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Relaxed) + amount, Relaxed);
}

impl ConsumerCounters {
    #[inline]
    pub(crate) fn count_delivered(&self, messages: u64) {
        add(&self.delivered, messages);
    }

    #[inline]
    pub(crate) fn count_settled(&self, outcome: Outcome, messages: u64, now: Time) {
        add(&self.settled, messages);
        if outcome == Outcome::Accepted && messages > 0 {
            add(&self.acknowledged, messages);
            self.acknowledged_at.store(now.0, Relaxed);
        }
    }

    pub(crate) fn delivered(&self) -> u64 {
        self.delivered.load(Relaxed)
    }

    /// Computes the rate. Rounds in which the connection was idle may be skipped.
    pub(crate) fn sample(&self, round: Round) {
        let count = self.acknowledged.load(Relaxed);
        let seconds = round.previous.map_or(1, |previous| round.tick - previous) * TICK_SECONDS;
        let per_minute = count.saturating_sub(self.sampled.swap(count, Relaxed)) * 60 / seconds;
        self.per_minute.store(u32::try_from(per_minute).unwrap_or(u32::MAX), Relaxed);
        self.sampled_tick.store(round.tick as u32, Relaxed);
    }

    /// `holds` is whether the consumer's deliveries stay in their queue until they are settled.
    pub(crate) fn settlements(&self, holds: bool, now: Time) -> Settlements {
        // The round of the current tick may not have run yet.
        let is_current = tick_of(now) <= u64::from(self.sampled_tick.load(Relaxed)) + 1;
        Settlements {
            unacknowledged: if holds {
                self.delivered().saturating_sub(self.settled.load(Relaxed))
            } else {
                0
            },
            acknowledged: self.acknowledged.load(Relaxed),
            per_minute: if is_current { self.per_minute.load(Relaxed) } else { 0 },
            last_at: Some(self.acknowledged_at.load(Relaxed) / 1_000_000).filter(|time| *time > 0),
        }
    }
}

/// Identifies a publisher, even after its connection has closed.
#[derive(Debug)]
pub(crate) struct PublisherName {
    pub(crate) endpoints: Endpoints,
    pub(crate) user: Arc<str>,
    pub(crate) client: Option<String>,
}

/// The latest notes of who has published to which queue, oldest first. All queues share them, so a queue needs no memory of
/// its own. Rank: leaf.
#[derive(Debug, Default)]
pub(crate) struct RecentPublishers(Mutex<VecDeque<(QueueId, Arc<PublisherName>, Time)>>);

impl RecentPublishers {
    #[cold]
    pub(crate) fn note(&self, queue: QueueId, name: &Arc<PublisherName>, now: Time) {
        let mut notes = self.0.lock();
        if notes.len() == MAX_NOTES {
            notes.pop_front();
        }
        notes.push_back((queue, Arc::clone(name), now));
    }

    pub(crate) fn remove_old(&self, now: Time) {
        let mut notes = self.0.lock();
        while notes.pop_front_if(|(.., time)| time.after_milliseconds(RECENT) < now).is_some() {}
        if notes.is_empty() {
            notes.shrink_to_fit();
        }
    }

    /// The publishers of a queue with the times of their last notes, newest first.
    pub(crate) fn of_queue(&self, queue: QueueId) -> Vec<(Arc<PublisherName>, Time)> {
        let mut found: Vec<(Arc<PublisherName>, Time)> = Vec::new();
        for (_, name, time) in self.0.lock().iter().rev().filter(|(id, ..)| *id == queue) {
            let is_known = found.iter().any(|(it, _)| it.endpoints == name.endpoints && it.user == name.user);
            if !is_known && found.len() < MAX_PUBLISHERS {
                found.push((Arc::clone(name), *time));
            }
        }
        found
    }
}
