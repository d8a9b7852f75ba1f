//! The memory budget of the process. See docs/decisions/0045-memory-budget.md.
//!
//! *Message memory* is what queues and a few other holders report, once per batch. Above one threshold, queues leave
//! what they can to the journal. Above the other, publishers are blocked; the timer task announces that, so that
//! notifications are ordered. Data in transit gets shares of the limit instead, and waits for them.
//!
//! - `budget`: all fractions of the limit
//! - `holders`: the accounts
//! - `permits`: admits what no consumer can free
//! - `bridges`: the share of bridges
//! - `process`: the real memory of the process

mod bridges;
pub mod budget;
mod holders;
mod permits;
mod process;

pub use bridges::{BridgeBuffers, BridgeWindow};
pub(crate) use holders::{Account as MemoryAccount, Charge, Holder};
pub use process::{MemoryLevel, MemoryProbe};

use crate::model::Settings;
use crate::runtime::PausedReaders;
use fairlead_kernel::queue::{LARGE_MESSAGE, RunRule};
use parking_lot::Mutex;
use process::ProcessGauge;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// The reason given to clients, as RabbitMQ words it.
pub const LOW_ON_MEMORY: &str = "low on memory";

/// The accounts and the thresholds, in bytes.
#[derive(Debug, Default)]
pub struct Memory {
    /// Message memory.
    used: AtomicI64,
    accounts: [MemoryAccount; Holder::ALL.len()],
    admitted_transactions: AtomicU64,
    process: ProcessGauge,
    /// The publishers that wait for memory. The timer task wakes them to check again. Rank: leaf.
    paused: Mutex<PausedReaders>,
    bridges: bridges::BridgeBudget,
    limit: AtomicU64,
    page_out_above: AtomicU64,
    /// What the queues of this broker take whether or not they have messages.
    queue_overhead: MemoryAccount,
    /// An estimate of the part of message memory that deduplication ids take.
    ids: MemoryAccount,
    /// The same for the outbound lists of queues.
    letters: MemoryAccount,
    /// The part of message memory that delayed messages take.
    delays: MemoryAccount,
    /// The least message memory since dead letters found it above the threshold. 0 if it is not above.
    before_letters: AtomicU64,
    shares_consumers: AtomicBool,
    stop_above: AtomicU64,
    arriving_most: AtomicU64,
    /// Whether publishers were stopped only just now.
    settling: AtomicBool,
    /// Bytes of messages that a queue may hold in memory.
    queue: u64,
}

/// Bytes of messages that a queue may hold when memory is short.
const QUEUE_LEAST: u64 = 64 * 1024;

impl Memory {
    /// Create a gauge with the marks of these settings.
    #[must_use]
    pub fn new(settings: &Settings) -> Memory {
        let memory = Memory { queue: settings.queue_memory, ..Memory::default() };
        memory.set_marks(settings);
        memory
    }

    /// The bytes that the whole process may use.
    #[inline]
    pub(crate) fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn account(&self, holder: Holder) -> &MemoryAccount {
        &self.accounts[holder as usize]
    }

    /// The memory of the local transactions that can still commit.
    pub(crate) fn admitted_transactions(&self) -> &AtomicU64 {
        &self.admitted_transactions
    }

    /// The bytes of a share of the limit.
    #[inline]
    pub(crate) fn share(&self, share: budget::Share) -> u64 {
        share.of(self.limit())
    }

    /// The bytes that queues and replicas hold.
    pub(crate) fn in_queues(&self) -> u64 {
        let others = Holder::ALL.into_iter().filter(|holder| holder.is_message_memory());
        self.used().saturating_sub(others.map(|holder| self.account(holder).bytes()).sum())
    }

    #[inline]
    pub(crate) fn process(&self) -> &ProcessGauge {
        &self.process
    }

    pub(crate) fn paused(&self) -> &Mutex<PausedReaders> {
        &self.paused
    }

    /// Samples the process if these bytes make that due. Returns whether the level has changed.
    #[inline]
    pub(super) fn note_intake(&self, bytes: u64) -> bool {
        ProcessGauge::is_due_after(bytes) && self.sample()
    }

    /// See [`ProcessGauge::sample`]. Thousands of queues make caches shrink earlier, because their small allocations keep
    /// the allocator from returning memory quickly.
    pub(crate) fn sample(&self) -> bool {
        let for_queues = self.queue_overhead.bytes().min(self.share(budget::QUEUE_OVERHEAD));
        self.process.sample(self.account(Holder::Deliveries).bytes() + for_queues)
    }

    pub(crate) fn queue_overhead(&self) -> &MemoryAccount {
        &self.queue_overhead
    }

    #[inline]
    pub(crate) fn letters(&self) -> &MemoryAccount {
        &self.letters
    }

    pub(crate) fn ids(&self) -> &MemoryAccount {
        &self.ids
    }

    #[inline]
    pub(crate) fn delays(&self) -> &MemoryAccount {
        &self.delays
    }

    /// The most bytes of one message that the process has room for.
    #[inline]
    pub(crate) fn largest_read(&self) -> u64 {
        match self.process.level() {
            MemoryLevel::Ample => u64::MAX,
            _ => self.share(budget::CEILING).saturating_sub(self.process.bytes()).max(LARGE_MESSAGE.into()),
        }
    }

    /// Whether dead letters have to wait, because their targets keep them in memory and no alarm blocks them. Letters that
    /// only replace their originals continue, because they may be the way out of an alarm.
    #[inline]
    pub(crate) fn holds_back_letters(&self) -> bool {
        // Only sending frees the memory of the letters that wait.
        let used = self.used().saturating_sub(self.letters.bytes());
        let (mark, before) = (self.stop_above(), self.before_letters.load(Ordering::Relaxed));
        let least = match before {
            _ if used <= mark => 0,
            0 => used,
            before => before.min(used),
        };
        if least != before {
            self.before_letters.store(least, Ordering::Relaxed);
        }
        // The accounts count a body once for each queue that shares it, so the process may have far less.
        let is_real = || !self.process.is_measured() || self.process.bytes() > mark + mark / 8;
        least > 0 && ((used > least + mark / 8 && is_real()) || self.process.level() >= MemoryLevel::Critical)
    }

    /// The bytes of deliveries in transit above which large messages wait.
    #[inline]
    pub(crate) fn delivery_share(&self) -> u64 {
        self.for_deliveries(self.share(if self.shares_consumers() {
            budget::NODE_DELIVERIES
        } else {
            budget::DELIVERIES
        }))
    }

    /// The most deliveries of all queues that are not settled.
    #[inline]
    pub(crate) fn max_unsettled(&self) -> u64 {
        self.for_unsettled(self.share(if self.shares_consumers() {
            budget::NODE_UNSETTLED
        } else {
            budget::UNSETTLED
        }))
    }

    #[inline]
    fn shares_consumers(&self) -> bool {
        self.shares_consumers.load(Ordering::Relaxed)
    }

    /// Whether this node has to spare the nodes of its consumers. It cannot wait until its own memory is nearly full,
    /// because a consumer's node holds what all nodes have sent, and probably has as little room. With thousands of queues,
    /// the smallest transfer windows alone would fill that node.
    #[inline]
    pub(crate) fn spares_other_nodes(&self) -> bool {
        self.shares_consumers() && (self.process.level() > MemoryLevel::Ample || self.has_many_queues())
    }

    #[inline]
    fn has_many_queues(&self) -> bool {
        self.queue_overhead.bytes() > self.share(budget::QUEUE_OVERHEAD)
    }

    /// What a bound on unsettled deliveries allows now. With thousands of queues, all of them can be in transit at once.
    #[inline]
    pub(crate) fn for_unsettled(&self, bound: u64) -> u64 {
        if self.shares_consumers() && self.has_many_queues() { bound / 8 } else { self.for_deliveries(bound) }
    }

    /// What a bound on deliveries allows now.
    #[inline]
    pub(crate) fn for_deliveries(&self, bound: u64) -> u64 {
        if self.spares_other_nodes() { bound / 4 } else { bound }
    }

    /// Above this much message memory, queues leave what they can to the journal.
    #[inline]
    pub(crate) fn evict_above(&self) -> u64 {
        let mark = self.page_out_above.load(Ordering::Relaxed);
        if self.process.level() == MemoryLevel::Ample { mark } else { mark / 4 }
    }

    /// Whether queues are being evicted, or soon will be.
    #[inline]
    pub(crate) fn is_short(&self) -> bool {
        self.used() > self.evict_above() / 4 * 3
    }

    /// When the delayed entries of a queue leave memory.
    #[inline]
    pub(crate) fn run_rule(&self) -> RunRule {
        RunRule {
            budget: usize::try_from(self.queue).unwrap_or(usize::MAX),
            is_short: self.are_delays_short(),
        }
    }

    /// Bytes of messages that a queue may hold in memory now, if they are also on disk.
    #[inline]
    #[must_use]
    pub fn queue_budget(&self) -> usize {
        let short = self.used() > self.evict_above() || self.process.level() > MemoryLevel::Ample;
        let budget = if short { self.queue.min(QUEUE_LEAST) } else { self.queue };
        usize::try_from(budget).unwrap_or(usize::MAX)
    }

    /// Bytes that messages take.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed).try_into().unwrap_or(0)
    }

    /// The mark above which publishers are stopped.
    #[must_use]
    pub fn stop_above(&self) -> u64 {
        self.stop_above.load(Ordering::Relaxed)
    }

    /// The most bytes of messages that may be arriving at a time.
    pub(crate) fn arriving_most(&self) -> u64 {
        self.arriving_most.load(Ordering::Relaxed)
    }

    /// Take the marks of new settings.
    pub fn set_marks(&self, settings: &Settings) {
        self.limit.store(settings.memory_limit, Ordering::Relaxed);
        self.process.set_marks(settings.memory_limit, settings.memory_stop_above);
        self.page_out_above.store(settings.memory_page_out_above, Ordering::Relaxed);
        self.shares_consumers.store(settings.shares_consumers, Ordering::Relaxed);
        self.stop_above.store(settings.memory_stop_above, Ordering::Relaxed);
        self.arriving_most.store(settings.arriving_bytes, Ordering::Relaxed);
    }

    /// Count `difference` bytes more, or less if it is negative.
    #[inline]
    pub fn change(&self, difference: i64) {
        if difference != 0 {
            self.used.fetch_add(difference, Ordering::Relaxed);
        }
    }

    /// Whether publishers are to be stopped, if `stopped` says whether they are. They go on only well below
    /// the mark, so that they are not stopped and started for every message.
    #[must_use]
    pub fn alarm(&self, stopped: bool) -> bool {
        let mark = self.stop_above();
        let room = match (stopped, self.settling.load(Ordering::Relaxed)) {
            (false, _) => 0,
            (true, false) => mark / 16,
            (true, true) => mark - mark / 8,
        };
        self.used() > mark - room && self.used().saturating_sub(self.exempt_from_alarm()) > mark - room
    }

    /// Consumers must be able to end an alarm. They cannot free incomplete messages, and an eighth of the threshold is
    /// always left for what they can free.
    fn exempt_from_alarm(&self) -> u64 {
        self.account(Holder::Arriving).bytes()
            + self.lasting_messages().saturating_sub(self.stop_above() / 8 * 7)
    }

    /// Whether half of the memory is free.
    pub(crate) fn has_much_room(&self) -> bool {
        self.used() <= self.stop_above() / 2
    }

    /// Note whether publishers were stopped only just now. Fast publishers fill a small memory again within
    /// milliseconds. So at first they wait until it is nearly empty, which keeps consumers busy, or until this
    /// time is over.
    pub(crate) fn set_settling(&self, settling: bool) {
        self.settling.store(settling, Ordering::Relaxed);
    }
}

/// The bytes that are counted for a message outside a queue, in addition to its head and body.
pub(crate) const OVERHEAD: u64 = 128;
/// The bytes that are counted for each queue that a message is on its way to, in a transaction or in a group's entry.
pub(crate) const COPY_OVERHEAD: u64 = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_queues_make_caches_shrink_earlier_up_to_a_bound() {
        for (process, overhead, level) in
            [(500, 0, MemoryLevel::Ample), (500, 100, MemoryLevel::Tight), (470, 900, MemoryLevel::Ample)]
        {
            let memory =
                Memory::new(&Settings { memory_limit: 1000, memory_stop_above: 500, ..Settings::default() });
            memory.process.set_probe(Box::new(move || Some(process)));
            memory.queue_overhead().change(overhead);
            memory.sample();
            assert_eq!(memory.process.level(), level);
        }
    }

    #[test]
    fn only_a_node_delivers_less_while_its_memory_is_tight() {
        let memory_limit = 1 << 20;
        for (shares_consumers, process, bounds) in [
            (false, 650 << 10, (128 << 10, 1024)),
            (true, 0, (64 << 10, 256)),
            (true, 650 << 10, (16 << 10, 64)),
        ] {
            let settings =
                Settings { memory_limit, memory_stop_above: 1, shares_consumers, ..Settings::default() };
            let memory = Memory::new(&settings);
            memory.process.set_probe(Box::new(move || Some(process)));
            memory.sample();
            assert_eq!((memory.delivery_share(), memory.max_unsettled()), bounds);
        }
    }

    #[test]
    fn dead_letters_wait_when_memory_keeps_growing_above_the_threshold() {
        let memory = Memory::new(&Settings { memory_stop_above: 800, ..Settings::default() });
        for (used, waits) in [
            (800, false),
            (2000, false),
            (1000, false),
            (1100, false),
            (1101, true),
            (1100, false),
            (0, false),
            (3000, false),
        ] {
            memory.change(used - memory.used().cast_signed());
            assert_eq!(memory.holds_back_letters(), waits, "at {used}");
        }
    }

    #[test]
    fn the_alarm_ends_well_below_the_mark() {
        let memory = Memory::new(&Settings { memory_stop_above: 1600, ..Settings::default() });
        memory.change(1600);
        assert!(!memory.alarm(false));
        memory.change(1);
        assert!(memory.alarm(false));
        memory.change(-100);
        assert!(memory.alarm(true) && !memory.alarm(false));
        memory.change(-1);
        assert!(!memory.alarm(true));
        memory.set_settling(true);
        assert!(memory.alarm(true) && !memory.alarm(false));
        memory.change(-1299);
        assert!(memory.alarm(true));
        memory.change(-1);
        assert!(!memory.alarm(true));
    }
}
