//! Exchange histories: the number of messages published to an exchange, and the last message.
//!
//! Publishes to such exchanges are deferred while a batch is routed. The virtual host's histories are then
//! locked, and each deferred publish is routed with the newest topology, numbered and stored. The lock is
//! held until all of them are enqueued, so that queues receive them in sequence order. A new binding also
//! takes the lock, and sends the last message to its queues unless the binding already existed when that
//! message was routed. Other batches pay only for checking an empty list.
//!
//! A history is dropped with its exchange and is not persistent: after a restart, numbering starts at 1. In a
//! cluster, the sequencer node holds all histories.

use crate::runtime::OVERHEAD;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::Time;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::{HeaderValue, Message};
use fairlead_kernel::settings::ExchangeSettings;
use fairlead_kernel::topology::ExchangeRecord;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Histories of a virtual host's exchanges. Rank: between topology writer and queue.
#[derive(Debug, Default)]
pub(crate) struct ExchangeHistories(Mutex<BTreeMap<Arc<str>, ExchangeHistory>>);

#[derive(Debug)]
struct ExchangeHistory {
    /// The exchange's settings. They tell it from a later exchange of the same name.
    settings: Arc<ExchangeSettings>,
    count: u64,
    last: Option<LastMessage>,
}

/// The last message that an exchange remembers.
#[derive(Debug)]
struct LastMessage {
    message: Arc<Message>,
    expires: Time,
    due: Time,
    priority: u8,
    /// The version of the topology that routed it.
    version: u64,
}

impl LastMessage {
    /// Bytes that the message takes in memory.
    fn bytes(&self) -> i64 {
        let body: usize = self.message.body.iter().map(bytes::Bytes::len).sum();
        (body + self.message.head.len()) as i64 + OVERHEAD as i64
    }
}

impl ExchangeHistory {
    fn new(exchange: &ExchangeRecord) -> ExchangeHistory {
        ExchangeHistory { settings: Arc::clone(exchange.settings()), count: 0, last: None }
    }

    fn belongs_to(&self, exchange: &ExchangeRecord) -> bool {
        Arc::ptr_eq(&self.settings, exchange.settings())
    }

    fn bytes(&self) -> i64 {
        self.last.as_ref().map_or(0, LastMessage::bytes)
    }

    /// Count and remember a message. Returns the message for its queues.
    fn take(&mut self, entry: &NewEntry<'_>, version: u64) -> Arc<Message> {
        self.count += 1;
        let extensions = &self.settings.extensions;
        let message = match &extensions.sequence_header {
            Some(header) => entry.message.with_header(header, HeaderValue::Number(self.count)),
            None => entry.message.to_shared(),
        };
        if extensions.keeps_last {
            let NewEntry { expires, due, priority, .. } = *entry;
            let mut kept = Arc::clone(&message);
            // A queue that is bound again must get the message again.
            if let Some(overlay) = message.overlay.as_ref().filter(|overlay| overlay.origin_id.is_some()) {
                Arc::make_mut(&mut kept).overlay = overlay.without_origin().map(Box::new);
            }
            self.last = Some(LastMessage { message: kept, expires, due, priority, version });
        }
        message
    }
}

impl ExchangeHistories {
    pub(crate) fn lock(&self) -> LockedHistories<'_> {
        LockedHistories(self.0.lock())
    }

    /// Forgets all histories. Returns the bytes that were freed.
    pub(super) fn clear(&self) -> i64 {
        std::mem::take(&mut *self.0.lock()).values().map(ExchangeHistory::bytes).sum()
    }

    /// Forgets the histories of exchanges that the virtual host no longer has. Returns the bytes that were freed.
    pub(super) fn prune(&self, host: &VirtualHost) -> i64 {
        let mut histories = self.0.lock();
        let (topology, mut freed) = (host.topology(), 0);
        histories.retain(|name, history| {
            let stays = topology.exchange(name).is_some_and(|exchange| history.belongs_to(exchange));
            freed += if stays { 0 } else { history.bytes() };
            stays
        });
        freed
    }
}

/// The histories of a virtual host, locked until this is dropped.
pub(crate) struct LockedHistories<'a>(MutexGuard<'a, BTreeMap<Arc<str>, ExchangeHistory>>);

impl LockedHistories<'_> {
    /// Numbers and retains a message that the topology with `version` has routed. Returns the message for its
    /// queues, and the change in memory usage.
    pub(crate) fn record(
        &mut self,
        exchange: &ExchangeRecord,
        entry: &NewEntry<'_>,
        version: u64,
    ) -> (Arc<Message>, i64) {
        let history =
            self.0.entry(Arc::clone(exchange.name())).or_insert_with(|| ExchangeHistory::new(exchange));
        let before = history.bytes();
        if !history.belongs_to(exchange) {
            *history = ExchangeHistory::new(exchange);
        }
        let message = history.take(entry, version);
        (message, history.bytes() - before)
    }

    /// An exchange's last message, if a topology older than `version` has routed it.
    pub(crate) fn last_before(
        &self,
        exchange: &ExchangeRecord,
        version: u64,
    ) -> Option<(&Message, NewEntry<'_>)> {
        let history = self.0.get(exchange.name()).filter(|history| history.belongs_to(exchange))?;
        let LastMessage { message, expires, due, priority, .. } =
            history.last.as_ref().filter(|last| last.version < version)?;
        Some((
            message,
            NewEntry { message: Message::view(message), expires: *expires, due: *due, priority: *priority },
        ))
    }
}
