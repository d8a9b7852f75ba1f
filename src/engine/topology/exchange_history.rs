//! Exchange histories: the number of messages published to an exchange, and the last message.
//!
//! Publishes to such exchanges are deferred while a batch is routed. The virtual host's histories are then
//! locked, and each deferred publish is routed with the newest topology, numbered and stored. The lock is
//! held until all of them are enqueued, so that queues receive them in sequence order. A new binding also
//! takes the lock, and sends the last message to its queues unless the binding already existed when that
//! message was routed. Other batches pay only for checking an empty list.
//!
//! A history is dropped with its exchange and is not persistent: after a restart, numbering starts at 1. In a
//! cluster, the sequencer node holds all histories (`cluster::exchange_home`).

use crate::broker::Broker;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::Scratch;
use crate::session::Connection;
use crate::session::publish::batch::Batch;
use crate::topology::virtual_host::VirtualHost;
use crate::transaction::OVERHEAD;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::{HeaderValue, Message};
use fairlead_kernel::settings::ExchangeSettings;
use fairlead_kernel::topology::{ExchangeRecord, Topology};
use fairlead_kernel::{Refusal, Time};
use parking_lot::Mutex;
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
            let (expires, priority) = (entry.expires, entry.priority);
            self.last = Some(LastMessage { message: Arc::clone(&message), expires, priority, version });
        }
        message
    }
}

impl ExchangeHistories {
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

impl Connection {
    /// Place the publishes that were put off, and enqueue the batch before others can do the same.
    #[inline]
    pub(crate) fn enqueue_in_order<R>(
        &mut self,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
        enqueue: impl FnOnce(&mut Connection, &mut Batch<'_, '_>, &mut Scratch) -> R,
    ) -> R {
        if batch.postponed.is_empty() {
            return enqueue(self, batch, scratch);
        }
        let Some(host) = self.host.clone() else { return enqueue(self, batch, scratch) };
        let mut histories = host.histories.0.lock();
        self.place_postponed(&host, &mut histories, batch, scratch);
        enqueue(self, batch, scratch)
    }

    #[cold]
    fn place_postponed(
        &mut self,
        host: &VirtualHost,
        histories: &mut BTreeMap<Arc<str>, ExchangeHistory>,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) {
        batch.topology = arc_swap::Guard::into_inner(host.topology());
        batch.queues = arc_swap::Guard::into_inner(self.broker.queues().load());
        let postponed = std::mem::take(&mut batch.postponed);
        // A commit's batch has only transacted publishes, and others put none of these off.
        let commits = batch.publishes[postponed[0] as usize].transacted;
        if let (Some(home), Some(client)) = (self.broker.exchange_home(), self.client.clone()) {
            return match commits {
                true => batch.refuse_all(&Refusal::SeveralNodes),
                false => client.relay_publishes(self, (home, host), &postponed, batch, scratch),
            };
        }
        let relayed = self.is_forwarded() && !commits;
        for index in postponed {
            let publish = batch.publishes[index as usize];
            let cells = match self.find_living_queues(&publish, batch, scratch) {
                Ok(found) if !(relayed && publish.mandatory && found.cells.is_empty()) => found.cells,
                Err(refusal) if !relayed => {
                    batch.refuse(index as usize, refusal);
                    continue;
                }
                // The map has changed on the message's way here. Only a confirm can tell its publisher.
                Ok(_) | Err(_) => {
                    scratch.batch.refused.push(index);
                    continue;
                }
            };
            if let Some(exchange) = batch.topology.exchange(publish.message.exchange) {
                let history = histories
                    .entry(Arc::clone(exchange.name()))
                    .or_insert_with(|| ExchangeHistory::new(exchange));
                let before = history.bytes();
                if !history.belongs_to(exchange) {
                    *history = ExchangeHistory::new(exchange);
                }
                let message = history.take(&batch.entry(index), batch.topology.version());
                self.broker.runtime().memory_changed(history.bytes() - before);
                batch.replace_message(index, message);
            }
            if relayed {
                // Its publisher's node has counted it.
                for cell in &cells {
                    let group = scratch.batch.group(cell);
                    scratch.batch.place(group, index as usize);
                }
            } else {
                self.place_in_queues(index as usize, &cells, batch, scratch);
            }
        }
        // Each queue is to get them in the order in which they came.
        scratch.batch.placements.sort_by_key(|placement| placement.publish);
    }
}

impl Broker {
    /// Give an exchange's last message to the queues that a new binding connects, if the exchange keeps it.
    pub(crate) fn send_last_message(
        &self,
        host: &VirtualHost,
        source: &str,
        before: &Topology,
        after: &Topology,
    ) {
        let Some(exchange) = after.exchange(source).filter(|it| it.settings().extensions.keeps_last) else {
            return;
        };
        let now = self.clock().now();
        Scratch::with(|scratch| {
            let histories = host.histories.0.lock();
            let history = histories.get(source).filter(|history| history.belongs_to(exchange));
            if let Some(last) = history.and_then(|history| history.last.as_ref())
                && last.version < after.version()
            {
                let LastMessage { ref message, expires, priority, .. } = *last;
                let entry = || NewEntry { message: Message::view(message), expires, priority };
                let cells = self.newly_reached(source, message, (before, after), scratch);
                self.queues().remote().forward_last_message(&cells, &entry(), now);
                for cell in cells {
                    cell.enter(self.queues(), scratch, now, |q| {
                        // A queue that has gone again needs nothing.
                        let _ = q.queue.publish(&mut [entry()], &mut q.turn);
                    });
                }
            }
            drop(histories);
            self.queues().follow_up(scratch, now);
        });
    }

    /// The queues that a message reaches after a change, and did not reach before.
    fn newly_reached(
        &self,
        source: &str,
        message: &Message,
        (before, after): (&Topology, &Topology),
        scratch: &mut Scratch,
    ) -> Vec<Arc<QueueCell>> {
        let extra = self.readers().of(message.origin).extra_keys(&message.head, true);
        let mut reached =
            |topology| self.queues().queues_reached_internally(topology, source, message, &extra, scratch);
        let (known, mut now) = (reached(before), reached(after));
        now.retain(|cell| !known.iter().any(|other| Arc::ptr_eq(other, cell)));
        now
    }
}
