//! The holders of memory, and the accounts in which their bytes are counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// What memory is used for, apart from queues and the journal, which count their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// Messages that have not been received completely.
    Arriving,
    /// The publishes of open transactions.
    Transactions,
    /// The last messages of exchanges.
    ExchangeHistories,
    /// Commands that AMQP 0-10 sessions keep for their resumption.
    SessionReplay,
    /// Dead letters and other messages that wait for their target queues.
    Departures,
    /// Messages on their way from the journal to a consumer's socket, or to a dead-letter queue.
    Deliveries,
    /// Publishes that another node or a replica group has not taken yet.
    Forwarding,
    /// The entries of replica groups' logs.
    Replication,
    /// Messages that bridges have taken, or are receiving.
    Bridges,
    /// Client connections, with their first few channels, links and consumers.
    Connections,
    /// Their further channels, links and consumers.
    Channels,
    /// The read buffers that they keep between two reads.
    ReadBuffers,
    /// The kernel's buffers of their sockets, beyond the smallest size. These are outside the process.
    Sockets,
}

impl Holder {
    pub(crate) const ALL: [Holder; 13] = [
        Holder::Arriving,
        Holder::Transactions,
        Holder::ExchangeHistories,
        Holder::SessionReplay,
        Holder::Departures,
        Holder::Deliveries,
        Holder::Forwarding,
        Holder::Replication,
        Holder::Bridges,
        Holder::Connections,
        Holder::Channels,
        Holder::ReadBuffers,
        Holder::Sockets,
    ];

    /// The name in the HTTP API and in metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Holder::Arriving => "arriving",
            Holder::Transactions => "transactions",
            Holder::ExchangeHistories => "exchange_histories",
            Holder::SessionReplay => "session_replay",
            Holder::Departures => "departures",
            Holder::Deliveries => "deliveries",
            Holder::Forwarding => "forwarding",
            Holder::Replication => "replication",
            Holder::Bridges => "bridges",
            Holder::Connections => "connections",
            Holder::Channels => "channels",
            Holder::ReadBuffers => "read_buffers",
            Holder::Sockets => "sockets",
        }
    }

    /// Whether these bytes are message memory, which the thresholds in the settings apply to. The other holders are
    /// bounded by shares of the limit.
    pub(crate) fn is_message_memory(self) -> bool {
        matches!(
            self,
            Holder::Arriving
                | Holder::Transactions
                | Holder::ExchangeHistories
                | Holder::SessionReplay
                | Holder::Departures
        )
    }
}

/// The bytes of one holder.
#[derive(Clone, Debug, Default)]
pub(crate) struct Account(Arc<AtomicI64>);

impl Account {
    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed).try_into().unwrap_or(0)
    }

    #[inline]
    pub(crate) fn change(&self, difference: i64) {
        self.0.fetch_add(difference, Ordering::Relaxed);
    }
}

/// Bytes that are counted in an account until the charge is dropped.
#[derive(Debug, Default)]
pub(crate) struct Charge {
    account: Option<Account>,
    bytes: u64,
}

/// Charges are rounded down to a multiple of this, so that small messages do not make threads contend for an account.
const GRANULE: u64 = 8 << 10;
const LARGE_OUTPUT: u64 = 1 << 20;

impl Charge {
    pub(crate) fn new(account: &Account, bytes: u64) -> Charge {
        let mut charge = Charge::default();
        charge.set(account, bytes);
        charge
    }

    /// Counts these bytes instead of the previous ones. The account must always be the same.
    #[inline]
    pub(crate) fn set(&mut self, account: &Account, bytes: u64) {
        self.set_exactly(account, bytes - bytes % GRANULE);
    }

    /// Like [`Charge::set`], for bytes that seldom change.
    #[inline]
    pub(crate) fn set_exactly(&mut self, account: &Account, bytes: u64) {
        if bytes != self.bytes {
            let difference = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
            self.account.get_or_insert_with(|| account.clone()).change(difference.cast_signed());
        }
    }

    /// Like [`Charge::set`], for a buffer that is being written. A large one is freed only after its last byte.
    #[inline]
    pub(crate) fn set_for_output(&mut self, account: &Account, unwritten: u64) {
        if unwritten == 0 || self.bytes < LARGE_OUTPUT.max(unwritten) {
            self.set(account, unwritten);
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        if let (Some(account), 1..) = (&self.account, self.bytes) {
            account.change(-std::mem::take(&mut self.bytes).cast_signed());
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_counts_until_it_is_dropped() {
        let account = Account::default();
        let mut first = Charge::new(&account, 3 * GRANULE + 1);
        let second = Charge::new(&account, GRANULE);
        assert_eq!(account.bytes(), 4 * GRANULE);
        first.set(&account, GRANULE - 1);
        assert_eq!(account.bytes(), GRANULE);
        drop((first, second));
        assert_eq!(account.bytes(), 0);
    }
}
