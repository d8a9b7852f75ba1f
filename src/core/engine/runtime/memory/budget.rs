//! All fractions of the memory limit. docs/reference/memory.md explains them.
//!
//! The fixed shares add up to at most 85 % of the limit. Everything else is either a part of one of them, or is borrowed
//! from what the process really has left.

/// A fraction of the memory limit, as its numerator and its denominator.
#[derive(Clone, Copy, Debug)]
pub struct Share(u64, u64);

impl Share {
    /// The bytes that this share has of a limit.
    #[inline]
    #[must_use]
    pub const fn of(self, limit: u64) -> u64 {
        limit / self.1 * self.0
    }
}

// The fixed shares.

/// Messages in queues, and everything that has a permit. `memory.stop_publishers_above` can raise it.
pub const RESIDENT: Share = Share(1, 2);
/// Incomplete messages.
pub const INCOMPLETE: Share = Share(1, 24);
/// Records that wait for the disk, unless `journal.pending` is set.
pub const JOURNAL: Share = Share(1, 16);
/// Deliveries on their way to sockets, and the replay buffers of resumable sessions.
pub const DELIVERIES: Share = Share(1, 8);
/// Messages that bridges have in flight.
pub const BRIDGES: Share = Share(1, 16);
/// The kernel's buffers of client sockets, beyond the smallest size.
pub const SOCKETS: Share = Share(1, 20);
/// The read buffers that busy connections keep between two reads.
pub const READ_BUFFERS: Share = Share(1, 128);

// Parts of the resident share.

/// Connections get permits up to this, whatever the others hold, so that consumers can connect.
pub const LEAST_CONNECTIONS: Share = Share(1, 16);
/// The same for channels, and for transactions.
pub const LEAST_OF_HOLDER: Share = Share(1, 64);
/// Channels, links and consumers beyond the first few of each connection.
pub const CHANNELS: Share = Share(1, 4);
/// The open transactions of a node. Each becomes one entry of a log, which is copied as often as a message is.
pub const NODE_TRANSACTIONS: Share = Share(1, 6);
/// One transaction on a node.
pub const NODE_TRANSACTION: Share = Share(1, 15);
/// The retained MQTT messages of a virtual host, unless `mqtt.retained_bytes` is set.
pub const RETAINED: Share = Share(1, 8);
/// The most that the queues' own allocations make caches shrink earlier.
pub const QUEUE_OVERHEAD: Share = Share(1, 8);

// Parts of other fixed shares.

/// The deliveries of a node. The node of a consumer holds what all nodes have sent to it.
pub const NODE_DELIVERIES: Share = Share(1, 16);
/// The sum of the consumers' transfer windows, beyond the smallest size.
pub const WINDOWS: Share = Share(1, 16);
/// Deliveries and bridges keep this however short memory is, so that queues can drain.
pub const DRAIN_RESERVE: Share = Share(1, 64);
/// Deliveries, above which the output of slow clients goes to disk. It is low, because the nodes of their queues count
/// that output too.
pub const SLOW_CLIENTS: Share = Share(1, 128);
/// Messages that bridges are receiving.
pub const INCOMPLETE_IN_BRIDGES: Share = Share(1, 32);
/// Publishes on their way to other nodes, above which no further large message is read. While memory is tight, this
/// applies to medium-sized ones too.
pub const FORWARDING: Share = Share(1, 32);
/// The credit that a node gives to a link, and the log entries that it counts at a time.
pub const LINK_CREDIT: Share = Share(1, 256);

// The most that may be borrowed.

/// The largest message.
pub const MESSAGE: Share = Share(1, 4);
/// The same on a node, which has copies in its links, and receives from all other nodes at once. A larger message than this
/// waits in line on a single broker too.
pub const NODE_MESSAGE: Share = Share(1, 16);
/// The copies of one message or transaction for all replication groups. Each is in memory three times.
pub const COPIES_FOR_GROUPS: Share = Share(1, 5);
/// Publishes on their way to other nodes, above which all publishers are stopped.
pub const MOST_FORWARDING: Share = Share(1, 6);
/// Incomplete messages, above which the connection with the largest one is closed.
pub const MOST_INCOMPLETE: Share = Share(1, 3);
/// Deliveries beside those that stalled consumers hold.
pub const BESIDE_STALLED: Share = Share(1, 16);
/// Deliveries, above which all but the smallest messages wait. The same limit applies to bridges.
pub const OVERDRAWN: Share = Share(3, 16);
/// Deliveries, above which no large message is added: their share, and the largest message.
pub const MOST_DELIVERIES: Share = Share(3, 8);
/// Deliveries, above which small messages wait too.
pub const ALL_DELIVERIES: Share = Share(1, 2);
/// The bodies of HTTP requests, and what is made of them.
pub const HTTP_REQUESTS: Share = Share(1, 3);
/// HTTP responses that their clients have not read.
pub const HTTP_RESPONSES: Share = Share(1, 8);
/// Log entries for lagging replicas.
pub const LAGGING_REPLICAS: Share = Share(1, 6);
/// The same while publishers are paused.
pub const LEAST_FOR_LAGGING_REPLICAS: Share = Share(1, 24);

// Levels of the process.

/// Publishers are paused from here on, unless `memory.stop_publishers_above` is set higher.
pub const PAUSE: Share = Share(70, 100);
/// The latest pause.
pub const LATEST_PAUSE: Share = Share(88, 100);
/// Caches are evicted this much before the pause.
pub const BEFORE_PAUSE: Share = Share(10, 100);
/// A message is read only if the process stays below this with it.
pub const CEILING: Share = Share(31, 32);
/// Stalled clients are closed during an alarm if they hold this much together.
pub const WORTH_RECLAIMING: Share = Share(1, 16);

// Counts of entries.

/// Unsettled deliveries, which take about a tenth of the limit, or dead letters that wait, which take a quarter.
pub const UNSETTLED: Share = Share(1, 1024);
/// The same on a node, because the node of a consumer keeps several records of each.
pub const NODE_UNSETTLED: Share = Share(1, 4096);
/// The retained topics of a virtual host.
pub const SMALL_ENTRIES: Share = Share(1, 2048);

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 512 << 20;

    #[test]
    fn the_fixed_shares_leave_room_for_the_process_itself() {
        let fixed = [RESIDENT, INCOMPLETE, JOURNAL, DELIVERIES, BRIDGES, SOCKETS, READ_BUFFERS];
        assert!(fixed.iter().map(|share| share.of(LIMIT)).sum::<u64>() <= Share(85, 100).of(LIMIT));
    }

    #[test]
    fn the_largest_message_can_be_read_while_publishers_are_paused() {
        assert!(PAUSE.of(LIMIT) + MESSAGE.of(LIMIT) < CEILING.of(LIMIT));
    }

    #[test]
    fn a_sender_of_the_largest_message_is_not_closed_for_the_others() {
        assert!(INCOMPLETE.of(LIMIT) / 2 * 3 + MESSAGE.of(LIMIT) < MOST_INCOMPLETE.of(LIMIT));
    }
}
