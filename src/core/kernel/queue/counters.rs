//! Counts of what has happened in a queue. They are never logged.

use crate::queue::entries::volume::Volume;

/// What has happened in a queue since it was created, in messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Messages that the queue let in.
    pub published: u64,
    /// Messages refused because of the limit.
    pub refused: u64,
    /// Deliveries to consumers that settle, including redeliveries.
    pub delivered: u64,
    /// Deliveries to consumers that do not settle.
    pub delivered_no_ack: u64,
    /// Deliveries by Get, to be settled.
    pub got: u64,
    /// Deliveries by Get that were settled at once.
    pub got_no_ack: u64,
    /// Deliveries of messages that may have been delivered before.
    pub redelivered: u64,
    /// Deliveries settled as accepted.
    pub accepted: u64,
    /// Deliveries settled as rejected.
    pub rejected: u64,
    /// Deliveries returned by consumers.
    pub returned: u64,
    /// Messages dropped because they expired.
    pub expired: u64,
    /// Messages dropped because the queue was over its limit.
    pub displaced: u64,
    /// Messages dropped after too many deliveries.
    pub exhausted: u64,
    /// Messages given to the dead-letter exchange.
    pub dead_lettered: u64,
    /// Messages that were purged.
    pub purged: u64,
}

/// Counts of what happens in few queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SeldomCounters {
    /// Messages lost because the store could not read them.
    pub unreadable: u64,
    /// Messages dropped because a newer one has the same key.
    pub replaced: u64,
    /// Messages that an operator moved to another queue or exchange.
    pub moved: u64,
    /// Deliveries to browsers.
    pub browsed: u64,
    /// The part of `browsed` that needed no settlement.
    pub browsed_no_ack: u64,
    /// Messages that a browser acquired after it had seen them.
    pub acquired: u64,
    /// Deduplication ids that were forgotten early, because the queue had as many as it may keep.
    pub forgotten_ids: u64,
    /// Publishes that were dropped as duplicates.
    pub duplicates: u64,
    /// The part of `duplicates` whose first copy was unacknowledged and differed from them. They were probably retries.
    pub duplicates_of_held: u64,
    /// Publishes that a bridge has sent again, and that the queue has recognised by their origin ids.
    pub repeats: u64,
    /// Deliveries that exceeded their acknowledgement timeout.
    pub timed_out: u64,
    /// Acknowledgements that came after a timeout, when their message was no longer waiting.
    pub ignored_acknowledgements: u64,
    /// Messages that transactions enqueued.
    pub transacted_in: Volume,
    /// Messages that transactions settled as accepted.
    pub transacted_out: Volume,
}
