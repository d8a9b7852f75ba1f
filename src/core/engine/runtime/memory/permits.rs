//! Admits what no consumer can free: connections, channels, transactions, delayed messages and deduplication ids.
//!
//! They have one pool, so each is admitted against what the others have left. A request that gets no permit is refused,
//! because its holders could wait for each other for ever.

use super::{Holder, Memory, MemoryLevel, budget};
use fairlead_kernel::queue::DelayAdmission;

impl Memory {
    /// The part of message memory that no consumer can free.
    pub(super) fn lasting_messages(&self) -> u64 {
        self.account(Holder::Transactions).bytes() + self.ids.bytes() + self.delays.bytes()
    }

    /// The most bytes that a holder may have beside the others.
    pub(crate) fn allowed_for(&self, holder: Holder) -> u64 {
        let limit = self.limit();
        // A transaction as large as the threshold needs a little more than that.
        let pool = self.stop_above().max(budget::RESIDENT.of(limit)) / 32 * 33;
        let clients = self.account(Holder::Connections).bytes() + self.account(Holder::Channels).bytes();
        let others = (clients + self.lasting_messages()).saturating_sub(self.account(holder).bytes());
        let left = pool.saturating_sub(others);
        match holder {
            Holder::Connections => left.max(budget::LEAST_CONNECTIONS.of(limit)),
            Holder::Channels => left.clamp(budget::LEAST_OF_HOLDER.of(limit), budget::CHANNELS.of(limit)),
            _ => left.max(budget::LEAST_OF_HOLDER.of(limit)),
        }
    }

    /// Whether a holder may add these bytes. The real memory of the process refuses new connections last.
    pub(crate) fn admits(&self, holder: Holder, bytes: u64) -> bool {
        let refused_from =
            if holder == Holder::Connections { MemoryLevel::Exhausted } else { MemoryLevel::Critical };
        self.process.level() < refused_from
            && self.account(holder).bytes() + bytes <= self.allowed_for(holder)
    }

    #[inline]
    pub(crate) fn has_room_for_ids(&self) -> bool {
        self.ids.bytes() < self.stop_above() / 2
    }

    /// The bytes of delayed messages above which delayed publishes are refused.
    #[inline]
    pub(crate) fn delay_limit(&self) -> u64 {
        self.stop_above() / 4
    }

    /// Whether delayed messages leave memory as far as they can.
    #[inline]
    pub(crate) fn are_delays_short(&self) -> bool {
        self.delays.bytes() > self.delay_limit() / 2
    }

    /// Retries have a reserve, so that a publisher that reaches the limit does not disable every queue's backoff.
    #[inline]
    pub(crate) fn delay_admission(&self) -> DelayAdmission {
        match self.delays.bytes() {
            used if used <= self.delay_limit() => DelayAdmission::All,
            used if used <= 2 * self.delay_limit() => DelayAdmission::RetriesOnly,
            _ => DelayAdmission::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Settings;

    fn memory() -> Memory {
        Memory::new(&Settings { memory_limit: 6400, memory_stop_above: 3200, ..Settings::default() })
    }

    #[test]
    fn each_holder_gets_what_the_others_have_left() {
        let memory = memory();
        assert_eq!(memory.allowed_for(Holder::Transactions), 3300);
        memory.delays.change(800);
        memory.account(Holder::Channels).change(1500);
        assert_eq!(memory.allowed_for(Holder::Transactions), 1000);
        assert!(memory.admits(Holder::Channels, 100) && !memory.admits(Holder::Channels, 101));
        memory.account(Holder::Transactions).change(1000);
        assert!(!memory.admits(Holder::Channels, 1));
        assert!(memory.admits(Holder::Connections, 400) && !memory.admits(Holder::Connections, 401));
    }

    #[test]
    fn consumers_can_end_every_alarm() {
        let memory = memory();
        memory.account(Holder::Transactions).change(3300);
        memory.ids.change(500);
        memory.change(3800);
        assert!(!memory.alarm(false) && !memory.alarm(true));
        memory.change(401);
        assert!(memory.alarm(false));
    }
}
