//! Decides about the last messages of a client that has closed its socket while an alarm blocked it.
//!
//! Its connection cannot wait for the end of the alarm, because such connections would use up the memory and the file
//! descriptors that consumers need. The messages are stored while the broker has room beyond the alarm's threshold.

use crate::runtime::{DiscardSite, MemoryLevel};
use crate::session::Connection;
use crate::session::publish::batch::Batch;
use fairlead_journal::Space;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::{Event, Publish};
use fairlead_kernel::{Refusal, Time};

impl Connection {
    /// Whether the broker can store further messages, although an alarm may block publishers.
    #[must_use]
    pub fn can_store_despite_alarm(&self) -> bool {
        let services = &self.caller.services;
        let (memory, pressure) = (services.runtime().memory(), services.runtime().pressure());
        let lacks_memory = pressure.memory()
            && (memory.process().level() >= MemoryLevel::High || memory.holds_back_letters());
        let lacks_disk =
            pressure.disk() == Space::Full || services.store().is_some_and(|store| store.is_stalled());
        let lacks_cluster = self.remote_alarm().is_some() || services.queues().remote().blocked().is_some();
        !(lacks_memory || lacks_disk || lacks_cluster)
    }

    /// Counts publishes as discarded instead of publishing them. The refusals of transactions are appended to `events`,
    /// and the nacks of the other publishes to `nacks`.
    ///
    /// Returns false, and does nothing, if the publishes only update the state of a protocol, such as a will.
    pub fn discard_publishes(
        &self,
        publishes: &[Publish<'_>],
        now: Time,
        events: &mut Vec<Event>,
        nacks: &mut Vec<Event>,
    ) -> bool {
        let (caller, runtime) = (&self.caller, self.caller.services.runtime());
        let is_state = |publish| caller.stores_only_state(std::slice::from_ref(publish));
        let Some(host) = caller.host().filter(|_| !publishes.iter().all(is_state)) else { return false };
        let Some(mut batch) = Batch::new(caller, publishes, now, events) else { return false };
        for (index, publish) in publishes.iter().enumerate() {
            let Publish { session, confirm, transacted, .. } = *publish;
            let exchange = publish.message.exchange;
            // A name that does not exist must not take a place in the account of discards.
            let exchange = if host.topology().exchange(exchange).is_some() { exchange } else { "" };
            host.count_discarded(runtime, (DiscardSite::Exchange, exchange), DiscardReason::Refused, 1);
            if !transacted {
                nacks.extend(confirm.map(|number| Event::Confirmed {
                    session,
                    from: number,
                    to: number,
                    accepted: false,
                }));
            } else if !batch.comes_after_refusal(index, session) {
                batch.refuse(
                    index,
                    Refusal::TooMany { bound: Bound::Memory, limit: runtime.memory().limit() },
                );
            }
        }
        if let Some(withheld) = runtime.pressure().log_limit().pass(now) {
            tracing::warn!(
                connection = caller.entry.name(),
                messages = publishes.len(),
                withheld,
                "messages are discarded: their publisher closed its socket during an alarm, and there is no room for them"
            );
        }
        true
    }
}
