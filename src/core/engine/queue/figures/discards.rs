//! Enters the discards of queues into the account, and compares the account with the queues' other statistics.

use crate::queue::{QueueCell, Queues, is_other_half};
use crate::runtime::counters::Counter;
use crate::runtime::{DiscardSite, Runtime};
use fairlead_kernel::effect::Effects;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::settings::{Overflow, Reservation};

/// What has become of the messages in the queues of a single broker, apart from discards. Each value has its own
/// source, and they agree only while no other thread uses the broker.
#[derive(Clone, Copy, Debug)]
pub struct Balance {
    /// Messages that queues have recovered or accepted.
    pub accepted: u64,
    /// Messages that queues hold in any state.
    pub held: u64,
    /// Messages that consumers have removed.
    pub consumed: u64,
    /// Dead letters that had a target, and moved messages.
    pub passed_on: u64,
}

impl QueueCell {
    /// Whether the queue's messages are only copies for an observer.
    pub(crate) fn only_observes(&self) -> bool {
        self.host.topology().only_observes(self.id())
    }

    /// Enters messages into the account under this queue's name.
    pub(crate) fn count_discarded(&self, runtime: &Runtime, reason: DiscardReason, messages: u64) {
        if messages > 0 {
            let reason = if self.only_observes() { DiscardReason::ObserverCopy } else { reason };
            self.host.count_discarded(runtime, (DiscardSite::Queue, &self.name), reason, messages);
        }
    }

    /// Counts what a step has discarded, unless nothing is lost by it. The queue must not be locked.
    #[inline(never)]
    pub(in crate::queue) fn count_discards_of_step(&self, runtime: &Runtime, effects: &mut Effects) {
        for (reason, messages) in effects.discarded.drain(..) {
            let is_exempt = match reason {
                // The state of a protocol has a new value.
                DiscardReason::Replaced => {
                    self.host.topology().queue(&self.name).is_some_and(|it| it.settings().has_shared_state())
                }
                DiscardReason::QueueDeleted => {
                    self.host.topology().queue(&self.name).is_some_and(|it| is_other_half(it.id(), self.id()))
                }
                // A damaged leader resigns, and the other replicas keep the message.
                DiscardReason::Unreadable => {
                    self.with_log(|_, log| log.open_entry().is_some_and(|it| it.is_damaged()))
                }
                // Such a queue holds a will, which is purged once it is published or withdrawn.
                DiscardReason::Purged => self.host.topology().queue(&self.name).is_some_and(|it| {
                    it.settings().reservation == Some(Reservation::State) && it.settings().alternate.is_some()
                }),
                _ => false,
            };
            if !is_exempt {
                self.count_discarded(runtime, reason, messages);
            }
        }
    }

    /// Counts the entries that the last publish has refused and not dead-lettered, if `is_silent` holds for their
    /// indexes. The publisher of any other entry is notified, and remains responsible for it.
    #[cold]
    pub(crate) fn count_refused(
        &self,
        runtime: &Runtime,
        effects: &Effects,
        is_silent: impl Fn(usize) -> bool,
    ) {
        let lost = effects.refused.iter().filter(|at| is_silent(**at as usize)).count();
        if lost > 0 && !self.dead_letters_refusals() {
            self.count_discarded(runtime, DiscardReason::Refused, lost as u64);
        }
    }

    /// Whether the messages that the queue's length limit refuses become its dead letters.
    pub(crate) fn dead_letters_refusals(&self) -> bool {
        self.host.topology().queue(&self.name).map(|it| it.effective_limits()).is_some_and(|limits| {
            limits.overflow == Some(Overflow::RejectDeadLetter) && limits.dead_letter_exchange.is_some()
        })
    }
}

impl Queues {
    pub(crate) fn balance(&self) -> Balance {
        let queues = self.load();
        let traffic = self.deleted_queue_traffic.total_traffic(&queues).queues;
        let consumed: u64 = queues.values().map(|cell| cell.with_log(|queue, _| queue.consumed())).sum();
        Balance {
            accepted: traffic.entered.messages,
            held: traffic.depth.messages,
            consumed: consumed + self.deleted_queue_traffic.consumed(),
            passed_on: self.runtime.counters().get(Counter::DeadLettered) + traffic.moved,
        }
    }
}
