//! The queue of messages for the broker's internal connection, such as AMQP 0-10 management requests.
//!
//! The queue is outside the topology. Routing adds it to the targets of a message whose exchange and key
//! address the internal connection, which is its only consumer.

use crate::model::Subject;
use crate::queue::cell::QueueCell;
use crate::runtime::events::Actor;
use crate::topology::VirtualHost;
use fairlead_kernel::ConnectionId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The queue rejects messages above these limits.
pub(crate) const INTERNAL_MESSAGES: u64 = 4096;
pub(crate) const INTERNAL_BYTES: u64 = 16 << 20;

/// Decides whether a message with this exchange and key is for the internal connection.
pub type Addressed = fn(exchange: &str, key: &str) -> bool;

/// A client that has sent a message, and its login.
pub(crate) type Sender = (Actor, Subject);

#[derive(Debug)]
pub(crate) struct InternalQueue {
    cell: Arc<QueueCell>,
    addressed: Addressed,
    /// Two generations of recent senders. A client may have disconnected when its message is read. Rank:
    /// leaf.
    senders: Mutex<[BTreeMap<ConnectionId, Sender>; 2]>,
}

impl InternalQueue {
    pub(crate) fn new(cell: Arc<QueueCell>, addressed: Addressed) -> InternalQueue {
        InternalQueue { cell, addressed, senders: Mutex::default() }
    }

    pub(crate) fn is_addressed(&self, host: &Arc<VirtualHost>, exchange: &str, key: &str) -> bool {
        Arc::ptr_eq(host, &self.cell.host) && (self.addressed)(exchange, key)
    }

    /// Remembers the sender of a message, and returns the queue for it.
    pub(crate) fn accept_from(&self, connection: ConnectionId, sender: Sender) -> Arc<QueueCell> {
        let [senders, earlier] = &mut *self.senders.lock();
        if senders.len() >= INTERNAL_MESSAGES as usize {
            *earlier = std::mem::take(senders);
        }
        senders.insert(connection, sender);
        Arc::clone(&self.cell)
    }

    pub(crate) fn sender(&self, connection: ConnectionId) -> Option<Sender> {
        self.senders.lock().iter().find_map(|senders| senders.get(&connection)).cloned()
    }
}
