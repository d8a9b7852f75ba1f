//! Direct reply-to: addresses that live as long as their consumer. Each address is a queue outside the
//! topology.
//!
//! The queue buffers replies for its consumer up to a limit, so a client that does not read its replies
//! cannot exhaust memory.

use crate::queue::cell::QueueCell;
use arc_swap::ArcSwap;
use fairlead_kernel::QueueId;
use parking_lot::Mutex;
use rpds::HashTrieMapSync;
use std::collections::HashMap;
use std::sync::Arc;

/// The beginning of a reply address. The token follows it.
pub const REPLY_PREFIX: &str = "amq.rabbitmq.reply-to.";

/// Most bytes of replies that wait for a client. The oldest are dropped first.
pub(crate) const REPLY_BYTES: u64 = 16 << 20;

/// The existing reply addresses, with their queues.
#[derive(Debug)]
pub(crate) struct ReplyAddresses {
    queues: ArcSwap<HashTrieMapSync<Box<str>, Arc<QueueCell>>>,
    /// The queues by id, for the janitor. Every change is made to both maps. Rank: leaf.
    by_id: Mutex<HashMap<QueueId, Arc<QueueCell>>>,
}

impl Default for ReplyAddresses {
    fn default() -> Self {
        ReplyAddresses { queues: ArcSwap::from_pointee(HashTrieMapSync::new_sync()), by_id: Mutex::default() }
    }
}

impl ReplyAddresses {
    /// The queue behind a routing key, if that is an existing reply address.
    #[inline]
    pub(crate) fn find(&self, key: &str) -> Option<Arc<QueueCell>> {
        let token = key.strip_prefix(REPLY_PREFIX)?;
        self.get(token)
    }

    /// The queue of the address with that token.
    pub(crate) fn get(&self, token: &str) -> Option<Arc<QueueCell>> {
        self.queues.load().get(token).cloned()
    }

    /// The queue with that id.
    pub(crate) fn get_by_id(&self, id: QueueId) -> Option<Arc<QueueCell>> {
        self.by_id.lock().get(&id).cloned()
    }

    pub(crate) fn tokens(&self) -> Vec<Box<str>> {
        self.queues.load().keys().cloned().collect()
    }

    pub(crate) fn insert(&self, token: &str, cell: Arc<QueueCell>) {
        let mut by_id = self.by_id.lock();
        by_id.insert(cell.id(), Arc::clone(&cell));
        let next = self.queues.load().insert(token.into(), cell);
        self.queues.store(Arc::new(next));
    }

    /// Remove an address. The caller deletes its queue.
    pub(crate) fn remove(&self, token: &str) -> Option<Arc<QueueCell>> {
        let mut by_id = self.by_id.lock();
        let before = self.queues.load();
        let cell = before.get(token).cloned()?;
        by_id.remove(&cell.id());
        self.queues.store(Arc::new(before.remove(token)));
        Some(cell)
    }
}
