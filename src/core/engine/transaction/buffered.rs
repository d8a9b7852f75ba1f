//! The publishes of open transactions, and their share of the memory budget.
//!
//! Transactions cannot wait for memory, because each might wait for the others. When no memory is left, the one that
//! asks for more is refused, and stops counting in the same moment. So at least one of them can commit.

use super::WaitingPublish;
use crate::runtime::{Charge, Holder, MemoryAccount, OVERHEAD, Runtime};
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::Publish;
use std::sync::atomic::Ordering;

/// The journal and the queues copy a body below this size, whereas they share a longer one with the transaction.
const COPIED_BELOW: u64 = 16 << 10;
/// The publishes of a session's open local transaction.
#[derive(Debug, Default)]
pub(crate) struct BufferedPublishes {
    publishes: Vec<WaitingPublish>,
    /// The bytes that count against the size limit of a transaction.
    bytes: u64,
    /// See [`memory_for`].
    memory: u64,
    /// Whether the budget has refused a publish, and no longer counts this transaction.
    is_refused: bool,
    /// The same memory in the account of the connection.
    of_owner: Charge,
}

impl BufferedPublishes {
    pub(crate) fn publishes(&self) -> &[WaitingPublish] {
        &self.publishes
    }

    /// Adds a publish, unless that exceeds the size limit of a transaction or the memory that is left for all of them.
    pub(crate) fn push(
        &mut self,
        runtime: &Runtime,
        owner: &MemoryAccount,
        publish: &Publish<'_>,
    ) -> Result<(), Refusal> {
        let (bytes, settings) = (buffered_size(publish), runtime.settings());
        if self.bytes + bytes > settings.transaction_bytes {
            return Err(Refusal::TooMany { bound: Bound::Transaction, limit: settings.transaction_bytes });
        }
        let (memory, limit) = (memory_for(bytes), runtime.transaction_memory());
        if !self.is_refused {
            let admit = |all: u64| Some(if all + memory > limit { all - self.memory } else { all + memory });
            let before = runtime.memory().admitted_transactions().try_update(
                Ordering::Relaxed,
                Ordering::Relaxed,
                admit,
            );
            self.is_refused = before.is_ok_and(|all| all + memory > limit);
        }
        if self.is_refused {
            return Err(Refusal::TooMany { bound: Bound::TransactionMemory, limit });
        }
        (self.bytes, self.memory) = (self.bytes + bytes, self.memory + memory);
        self.of_owner.set(owner, self.memory);
        self.publishes.push(WaitingPublish::from_publish(publish));
        runtime.holder_changed(Holder::Transactions, memory.cast_signed());
        Ok(())
    }

    /// Empties the buffer. The publishes no longer count as memory in use.
    pub(crate) fn take(&mut self, runtime: &Runtime) -> Vec<WaitingPublish> {
        let BufferedPublishes { publishes, memory, is_refused, .. } = std::mem::take(self);
        if !is_refused && memory > 0 {
            runtime.memory().admitted_transactions().fetch_sub(memory, Ordering::Relaxed);
        }
        runtime.holder_changed(Holder::Transactions, -memory.cast_signed());
        publishes
    }
}

pub(super) fn buffered_size(publish: &Publish<'_>) -> u64 {
    publish.message.content_bytes() as u64 + OVERHEAD
}

/// The memory that is counted for a publish of this size. A short one counts for more, because its commit copies it:
/// a transaction of short messages that fills the share, half of the limit, then peaks at about three quarters.
fn memory_for(bytes: u64) -> u64 {
    let own = bytes + 2 * OVERHEAD;
    if bytes < COPIED_BELOW { own / 8 * 11 } else { own }
}
