//! Registers the queues that recovery has found in the journal.
//!
//! Virtual hosts, policies and the configured objects exist by then. The queues are restored with their
//! effective limits and the messages that they need in memory, and then open transactions are resolved. The
//! queues stay paused until the definitions file is applied too. Otherwise a message that expired during the
//! downtime could leave before its dead-letter exchange or its policy exists.

use crate::queue::{DeleteIf, EmptyingQueue, QueueCell, Scratch, is_other_half};
use crate::runtime::OVERHEAD;
use crate::services::Services;
use crate::store::{BranchesByNumber, RecoveredQueue, RecoveredQueues, Store, TransactionOutcome};
use crate::topology::VirtualHost;
use bytes::Bytes;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::settings::{Limits, QueueSettings};
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bytes that a transaction's part in a queue counts for, as when its branch was worked on.
fn part_bytes(queue: &Queue, transaction: u64) -> u64 {
    let Some((_, part)) = queue.state().open_transactions().find(|(number, _)| *number == transaction) else {
        return 0;
    };
    let messages = part.entries.iter().map(|entry| {
        let body: usize = entry.message.body.iter().map(Bytes::len).sum();
        OVERHEAD + (entry.message.head.len() + body) as u64
    });
    let accepted = part.accepted.iter().map(|range| OVERHEAD * (range.last.0 - range.first.0 + 1));
    messages.chain(accepted).sum()
}

pub(crate) struct Startup<'a>(pub(crate) &'a Services);

impl Startup<'_> {
    /// Registers the recovered queues in the paused state, and ends their transactions.
    pub(crate) fn register_queues(&self, recovered: RecoveredQueues) {
        let RecoveredQueues {
            after_crash,
            mut queues,
            emptying_queues,
            recorded,
            transactions,
            prepared,
            ..
        } = recovered;
        let (Some(store), Some(pager)) = (self.0.store(), self.0.queues().pager()) else { return };
        let now = self.0.clock().now();
        let hosts = self.0.hosts().load().clone();
        let mut equal = crate::store::EqualMessages::default();
        let mut found_queues = Vec::new();
        for host in hosts.values() {
            for record in host.topology().queues() {
                let Some(queue) = queues.remove(&record.id()) else { continue };
                let cell = self.register_recovered(store, queue, record.effective_limits(), host, now);
                let unreadable = pager.load_needed_messages(&cell, &mut equal, now);
                found_queues.push((cell, Arc::clone(record.settings()), unreadable));
            }
        }
        let mut register = |host: Arc<str>, id, settings: &QueueSettings| {
            let queue = queues.remove(&id)?;
            let host = hosts.get(&host).cloned().unwrap_or_else(|| self.0.hosts().new_host(host));
            Some(self.register_recovered(store, queue, &settings.limits, &host, now))
        };
        let deleted: Vec<_> =
            recorded.into_iter().filter_map(|(host, id, settings)| register(host, id, &settings)).collect();
        let mut left = Vec::new();
        for (host, id, settings) in emptying_queues {
            let Some(cell) = register(host, id, &settings) else { continue };
            let queue = EmptyingQueue { cell, settings };
            self.0.queues().emptying_queues().insert(queue.clone());
            left.push(queue);
        }
        self.0.queues().add_paused(
            found_queues
                .iter()
                .map(|(cell, ..)| cell)
                .chain(left.iter().map(|it| &it.cell))
                .chain(&deleted)
                .cloned(),
        );
        self.end_open_transactions(transactions, prepared, after_crash, now);
        for (cell, settings, unreadable) in found_queues {
            pager.continue_without(&cell, &unreadable, now);
            self.begin_auto_delete_delay(&settings, &cell, now);
            let lacks = |name| {
                cell.host.topology().exchange(name).is_none_or(|it| !it.settings().extensions.is_delayed)
            };
            if settings.delayed_exchange().is_some_and(lacks) {
                // The exchange was transient, or a crash has interrupted its deletion. This cannot be refused.
                let _ = self.0.queues().delete_cell(&cell, DeleteIf::ALWAYS, None, now);
            }
        }
        left.iter().for_each(|it| self.0.queues().resume_emptying(&it.cell, &it.settings, now));
        for cell in deleted {
            if cell.host.topology().queue(&cell.name).is_some_and(|it| is_other_half(it.id(), cell.id())) {
                // Its messages have moved, so they must not go to its alternate exchange.
                self.0.queues().delete_outright(&cell, None, now);
                continue;
            }
            tracing::info!(
                vhost = &**cell.host.name(),
                queue = &*cell.name,
                "removing a recovered queue that the cluster has deleted"
            );
            // This cannot be refused: there are no conditions.
            let _ = self.0.queues().delete_cell(&cell, DeleteIf::ALWAYS, None, now);
        }
    }

    /// Register a recovered queue. It takes no step yet.
    fn register_recovered(
        &self,
        store: &Arc<Store>,
        queue: RecoveredQueue,
        limits: &Limits,
        host: &Arc<VirtualHost>,
        now: Time,
    ) -> Arc<QueueCell> {
        let noted = queue.backlog;
        let (mut queue, log) = queue.into_parts(store);
        queue.set_frozen(true);
        store.resume(&mut queue, noted, limits, host.name(), now);
        self.0.queues().add_cell(queue, log, host, now)
    }

    /// Start the delay of an unused auto-delete queue. It begins anew with each start, because nobody knows
    /// how long the queue was unused before.
    fn begin_auto_delete_delay(&self, settings: &QueueSettings, cell: &Arc<QueueCell>, now: Time) {
        let delay = settings.extensions.as_ref().map_or(0, |extensions| extensions.auto_delete_delay);
        if settings.auto_delete && delay > 0 {
            Scratch::with(|scratch| {
                cell.enter(self.0.queues(), scratch, now, |q| {
                    // This cannot fail: nobody can have deleted the queue yet.
                    let _ = q.queue.disown(&mut q.turn);
                });
            });
        }
    }

    /// End transactions whose end has not reached all their queues. Prepared branches go on waiting.
    fn end_open_transactions(
        &self,
        transactions: Vec<(QueueId, u64, TransactionOutcome)>,
        prepared: BranchesByNumber,
        after_crash: bool,
        now: Time,
    ) {
        let mut waiting: BTreeMap<u64, Vec<(Arc<QueueCell>, u64)>> = BTreeMap::new();
        for (queue, transaction, outcome) in transactions {
            let Some(cell) = self.0.queues().get(queue) else { continue };
            Scratch::with(|scratch| {
                cell.enter(self.0.queues(), scratch, now, |q| {
                    // This cannot fail: nobody can have deleted the queue yet.
                    let _ = match outcome {
                        TransactionOutcome::Committed => {
                            q.queue.commit_transaction(transaction, true, &mut q.turn)
                        }
                        TransactionOutcome::RolledBack => {
                            q.queue.roll_back_transaction(transaction, &mut q.turn)
                        }
                        TransactionOutcome::Waits => {
                            let bytes = part_bytes(q.queue, transaction);
                            waiting.entry(transaction).or_default().push((Arc::clone(&cell), bytes));
                            Ok(())
                        }
                    };
                });
                self.0.queues().follow_up(scratch, now);
            });
        }
        for (number, (host, xid, owner)) in prepared {
            let queues = waiting.remove(&number).unwrap_or_default();
            if let Some(host) = self.0.hosts().host(&host) {
                tracing::info!(vhost = &**host.name(), %xid, queues = queues.len(), "prepared branch recovered");
                self.0.coordinator().add_prepared(&host, (xid, owner), number, queues, after_crash);
            }
        }
    }
}
