//! The statistics of a queue as of its last step, readable without a lock.
//!
//! The holder of the queue's lock publishes them. Each value is a separate atomic, so two values that are
//! read together may come from different steps.

pub(crate) mod arrivals;
pub(crate) mod discards;
pub(crate) mod traffic;

use crate::queue::QueueCell;
use crate::runtime::QueueHistory;
use arrivals::Arrivals;
use fairlead_kernel::Time;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::queue::{Counters, Queue, SeldomCounters, StreamExtent, Volume};
use fairlead_kernel::settings::Role;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};

const ALL_SERVED: u64 = u64::MAX;
const NONE_SERVED: u64 = u64::MAX - 1;

/// A queue's counts and sizes as of its last step.
#[derive(Debug, Default)]
pub(crate) struct Figures {
    pub(crate) ready: AtomicU64,
    pub(crate) ready_bytes: AtomicU64,
    pub(crate) unstored_bytes: AtomicU64,
    pub(crate) unsettled: AtomicU64,
    pub(crate) unsettled_bytes: AtomicU64,
    pub(crate) consumers: AtomicU64,
    /// See [`Queue::standby_consumers`]. Other nodes do not receive this value.
    pub(crate) standby_consumers: AtomicU32,
    /// The time by which the oldest ready message had arrived, in seconds since 1970, or 0. The sampler sets it.
    pub(crate) oldest_ready: AtomicU32,
    /// `None` until the sampler has seen messages in the queue. Rank: leaf.
    pub(crate) arrivals: Mutex<Option<Arrivals>>,
    /// Looked up on first use.
    role: OnceLock<Role>,
    pub(crate) memory: AtomicU64,
    pub(crate) published: AtomicU64,
    pub(crate) delivered: AtomicU64,
    /// Of them those to consumers that acknowledge.
    pub(crate) to_acknowledge: AtomicU64,
    pub(crate) accepted: AtomicU64,
    pub(crate) redelivered: AtomicU64,
    pub(crate) returned: AtomicU64,
    /// Everything in the queue, including messages on their way out.
    pub(crate) depth: Depth,
    /// What a start has found, less what it has counted as published since. Added to what entered, it gives
    /// all messages that ever were in the queue.
    pub(crate) recovered: Depth,
    pub(crate) entered_bytes: AtomicU64,
    /// Allocated when the first of these counters is not 0.
    rare: OnceLock<Box<RareCounters>>,
    /// Which consumers are served: [`ALL_SERVED`], [`NONE_SERVED`], or the slot index of the only one.
    pub(crate) served: AtomicU64,
    /// How often the figures were published.
    version: AtomicU64,
    /// Only sampling and reports take this lock. Rank: leaf.
    pub(crate) samples: Mutex<QueueHistory>,
}

/// A number of messages, and their bytes.
#[derive(Debug, Default)]
pub(crate) struct Depth {
    pub(crate) messages: AtomicU64,
    pub(crate) bytes: AtomicU64,
}

impl Depth {
    fn set(&self, volume: Volume) {
        self.messages.store(volume.messages, Ordering::Relaxed);
        self.bytes.store(volume.bytes, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> Volume {
        let (messages, bytes) = (self.messages.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed));
        Volume { messages, bytes }
    }
}

/// Counters of what few queues do. They are published only where it has happened.
#[derive(Debug, Default)]
pub(crate) struct RareCounters {
    pub(crate) unconsumed: UnconsumedCounters,
    pub(crate) replaced: AtomicU64,
    pub(crate) moved: AtomicU64,
    pub(crate) browsed: AtomicU64,
    pub(crate) acquired: AtomicU64,
    pub(crate) transacted_in: Depth,
    pub(crate) transacted_out: Depth,
    pub(crate) prepared_bytes: AtomicU64,
    pub(crate) expiring: AtomicU64,
    pub(crate) delayed: AtomicU64,
    /// The earliest due time in milliseconds since 1970, or 0.
    pub(crate) next_due: AtomicU64,
    /// The bytes that the node's delay budget has counted for this queue. Other nodes do not receive this value.
    pub(crate) delayed_memory: AtomicU64,
    pub(crate) forgotten_ids: AtomicU64,
    pub(crate) duplicates: AtomicU64,
    pub(crate) duplicates_of_held: AtomicU64,
    pub(crate) timed_out: AtomicU64,
    pub(crate) ignored_acknowledgements: AtomicU64,
    pub(crate) stream: StreamFigures,
}

/// The fields of a [`StreamExtent`].
#[derive(Debug, Default)]
pub(crate) struct StreamFigures {
    pub(crate) first_offset: AtomicU64,
    pub(crate) next_offset: AtomicU64,
    /// 0 if the stream is empty.
    pub(crate) oldest: AtomicU64,
    pub(crate) skipped: AtomicU64,
    /// The slot indexes of the consumers that stand by for another one of their name, in order. Rank: leaf.
    pub(crate) standbys: Mutex<Vec<u64>>,
}

impl StreamFigures {
    #[cold]
    fn set_standbys(&self, queue: &Queue) {
        let mut slots = Vec::from_iter(queue.waiting_slots().map(|slot| slot.index() as u64));
        slots.sort_unstable();
        *self.standbys.lock() = slots;
    }

    fn set(&self, extent: StreamExtent) {
        self.first_offset.store(extent.first_offset, Ordering::Relaxed);
        self.next_offset.store(extent.next_offset, Ordering::Relaxed);
        self.oldest.store(extent.oldest.unwrap_or_default().0, Ordering::Relaxed);
        self.skipped.store(extent.skipped, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> StreamExtent {
        let [first_offset, next_offset, oldest, skipped] =
            [&self.first_offset, &self.next_offset, &self.oldest, &self.skipped]
                .map(|it| it.load(Ordering::Relaxed));
        StreamExtent { first_offset, next_offset, oldest: (oldest != 0).then_some(Time(oldest)), skipped }
    }
}

impl RareCounters {
    #[cold]
    fn publish(&self, counters: &SeldomCounters) {
        self.replaced.store(counters.replaced, Ordering::Relaxed);
        self.forgotten_ids.store(counters.forgotten_ids, Ordering::Relaxed);
        self.duplicates.store(counters.duplicates, Ordering::Relaxed);
        self.duplicates_of_held.store(counters.duplicates_of_held, Ordering::Relaxed);
        self.timed_out.store(counters.timed_out, Ordering::Relaxed);
        self.ignored_acknowledgements.store(counters.ignored_acknowledgements, Ordering::Relaxed);
        self.moved.store(counters.moved, Ordering::Relaxed);
        self.browsed.store(counters.browsed, Ordering::Relaxed);
        self.acquired.store(counters.acquired, Ordering::Relaxed);
        self.transacted_in.set(counters.transacted_in);
        self.transacted_out.set(counters.transacted_out);
    }
}

/// Counters of messages that left the queue, or were kept out, without being consumed.
#[derive(Debug, Default)]
pub(crate) struct UnconsumedCounters {
    pub(crate) rejected: AtomicU64,
    pub(crate) purged: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) expired: AtomicU64,
    pub(crate) displaced: AtomicU64,
    pub(crate) exhausted: AtomicU64,
    pub(crate) dead_lettered: AtomicU64,
}

impl UnconsumedCounters {
    fn any_in(counters: &Counters) -> bool {
        let Counters { rejected, purged, refused, expired, displaced, exhausted, dead_lettered, .. } =
            counters;
        (rejected | purged | refused | expired | displaced | exhausted | dead_lettered) != 0
    }

    fn publish(&self, counters: &Counters) {
        let set = |figure: &AtomicU64, value: u64| figure.store(value, Ordering::Relaxed);
        set(&self.rejected, counters.rejected);
        set(&self.purged, counters.purged);
        set(&self.refused, counters.refused);
        set(&self.expired, counters.expired);
        set(&self.displaced, counters.displaced);
        set(&self.exhausted, counters.exhausted);
        set(&self.dead_lettered, counters.dead_lettered);
    }
}

impl Figures {
    pub(crate) fn of_empty_queue() -> Figures {
        Figures { served: ALL_SERVED.into(), ..Figures::default() }
    }

    /// The rare counters, for reading only: queues that have none share one value.
    pub(crate) fn rare(&self) -> &RareCounters {
        static ZERO: LazyLock<RareCounters> = LazyLock::new(RareCounters::default);
        match self.rare.get() {
            Some(rare) => rare,
            None => &ZERO,
        }
    }

    pub(crate) fn has_rare(&self) -> bool {
        self.rare.get().is_some()
    }

    /// Allocates the rare counters if necessary.
    pub(crate) fn rare_for_update(&self) -> &RareCounters {
        self.rare.get_or_init(Box::default)
    }

    /// Publish the queue's figures. Returns how many redeliveries are new.
    pub(crate) fn publish(&self, queue: &Queue, memory: i64) -> u64 {
        let (ready, unsettled, counters) = (queue.ready(), queue.unsettled(), queue.counters());
        let set = |figure: &AtomicU64, value: u64| figure.store(value, Ordering::Relaxed);
        set(&self.ready, ready.messages);
        set(&self.ready_bytes, ready.bytes);
        set(&self.unstored_bytes, queue.contents().unstored_bytes());
        set(&self.unsettled, unsettled.messages);
        set(&self.unsettled_bytes, unsettled.bytes);
        self.standby_consumers.store(queue.standby_consumers(), Ordering::Relaxed);
        set(&self.memory, memory.unsigned_abs());
        set(&self.published, counters.published);
        let got = counters.got + counters.got_no_ack;
        set(&self.delivered, counters.delivered + counters.delivered_no_ack + got);
        set(&self.to_acknowledge, counters.delivered);
        set(&self.accepted, counters.accepted);
        set(&self.returned, counters.returned);
        self.depth.set(queue.depth());
        set(&self.entered_bytes, queue.contents().entered_bytes());
        let (delayed, expiring) = (queue.delayed().messages, queue.contents().expiring());
        let prepared = queue.state().prepared_bytes();
        if UnconsumedCounters::any_in(counters) || self.has_rare() || delayed + expiring + prepared > 0 {
            let rare = self.rare_for_update();
            rare.unconsumed.publish(counters);
            set(&rare.prepared_bytes, prepared);
            set(&rare.expiring, expiring);
            set(&rare.delayed, delayed);
            set(&rare.next_due, queue.contents().next_due().map_or(0, |due| due.0 / 1_000_000));
        }
        if let Some(rare) = queue.seldom_counters() {
            self.rare_for_update().publish(rare);
        }
        if let Some(extent) = queue.stream_extent() {
            let stream = &self.rare_for_update().stream;
            stream.set(extent);
            if self.consumers.load(Ordering::Relaxed) != queue.consumers() as u64 {
                stream.set_standbys(queue);
            }
        }
        set(&self.consumers, queue.consumers() as u64);
        let redelivered_before = self.redelivered.load(Ordering::Relaxed);
        set(&self.redelivered, counters.redelivered);
        let served = queue.single_active();
        set(
            &self.served,
            served.map_or(ALL_SERVED, |one| one.map_or(NONE_SERVED, |slot| slot.index() as u64)),
        );
        self.version.store(self.version.load(Ordering::Relaxed) + 1, Ordering::Release);
        // A former leader's cell has a placeholder, whose counters start from zero.
        counters.redelivered.saturating_sub(redelivered_before)
    }

    /// Call this under the queue's lock.
    pub(crate) fn publish_memory(&self, memory: i64) {
        self.memory.store(memory.unsigned_abs(), Ordering::Relaxed);
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Call this under the queue's lock, which also protects the version.
    pub(crate) fn publish_oldest_ready(&self, seconds: u32) {
        self.oldest_ready.store(seconds, Ordering::Relaxed);
        // The arrivals may have changed even if the time has not.
        self.version.fetch_add(1, Ordering::Release);
    }

    /// A number that changes with the figures.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Note that a start has found the queue's present contents.
    pub(crate) fn note_recovered(&self, queue: &Queue) {
        let (depth, published) = (queue.depth(), queue.counters().published);
        self.recovered.set(Volume {
            messages: depth.messages.wrapping_sub(published),
            bytes: depth.bytes.wrapping_sub(queue.contents().entered_bytes()),
        });
    }

    /// All messages that ever were in the queue, as far as this process knows.
    pub(crate) fn total_entered(&self) -> Volume {
        let recovered = self.recovered.get();
        Volume {
            messages: recovered.messages.wrapping_add(self.published.load(Ordering::Relaxed)),
            bytes: recovered.bytes.wrapping_add(self.entered_bytes.load(Ordering::Relaxed)),
        }
    }

    /// False for a queue with a single active consumer.
    pub(crate) fn serves_all(&self) -> bool {
        self.served.load(Ordering::Relaxed) == ALL_SERVED
    }

    /// Whether the consumer in that slot is served.
    pub(crate) fn serves(&self, slot: Slot) -> bool {
        let (served, index) = (self.served.load(Ordering::Relaxed), slot.index() as u64);
        let stands_by =
            self.rare.get().is_some_and(|it| it.stream.standbys.lock().binary_search(&index).is_ok());
        (served == ALL_SERVED || served == index) && !stands_by
    }
}

impl QueueCell {
    /// See [`Role::has_backlog`].
    pub(crate) fn has_backlog(&self) -> bool {
        let role = self.figures.role.get().or_else(|| {
            let topology = self.host.topology();
            let record = topology.queue(&self.name).filter(|it| it.id() == self.id())?;
            Some(self.figures.role.get_or_init(|| Role::of(&self.name, record.settings())))
        });
        role.is_none_or(|role| role.has_backlog())
    }
}
