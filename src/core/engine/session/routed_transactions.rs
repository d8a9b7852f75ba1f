//! The two halves of a transaction whose queues are in several places: the client's connection routes its
//! publishes, and a connection at each place passes the queues their parts.

use crate::queue::{QueueCell, Scratch};
use crate::session::consume::settle::{Settler, count_consumed};
use crate::session::consume::subscriptions::Subscriptions;
use crate::session::publish::batch::Batch;
use crate::session::publish::side_effects::SideEffects;
use crate::session::publish::{Publishing, RoutedTargets};
use crate::transaction::{PreparedParts, QueueSettlements, SettlementsByQueue, WaitingPublish};
use fairlead_kernel::session::{Event, Outcome, Publish, Unsettled};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;

/// The publishes of a transaction, with their queues.
#[derive(Default)]
pub(crate) struct RoutedPublishes {
    pub(crate) publishes: Vec<WaitingPublish>,
    /// Each queue with the ascending indexes of its publishes.
    pub(crate) targets: Vec<(Arc<QueueCell>, Vec<u32>)>,
    /// The returns of the mandatory publishes that have reached no queue.
    pub(crate) returned: Vec<Event>,
    /// What is left to do if the transaction succeeds.
    pub(crate) side_effects: Option<Box<SideEffects>>,
}

/// Does one connection's share of such a transaction.
pub(crate) struct RoutedTransacting<'a> {
    pub(super) publishing: Publishing<'a>,
    pub(super) subscriptions: &'a Subscriptions,
}

impl RoutedTransacting<'_> {
    /// Finds the queues of a transaction's publishes. No queue receives anything.
    pub(crate) fn route(
        &mut self,
        session: SessionId,
        waiting: &[WaitingPublish],
        now: Time,
    ) -> Result<RoutedPublishes, Refusal> {
        let (caller, mut returned) = (self.publishing.caller, Vec::new());
        let publishes: Vec<Publish<'_>> = waiting.iter().map(|publish| publish.as_publish(session)).collect();
        let Some(mut batch) =
            Batch::new(caller, &publishes, now, &mut returned).filter(|_| !waiting.is_empty())
        else {
            return Ok(RoutedPublishes::default());
        };
        caller.check_room(self.publishing.quota, &publishes, now)?;
        let targets = Scratch::with(|scratch| {
            self.publishing.place_batch(&mut batch, true, scratch);
            drop(self.publishing.place_postponed(&mut batch, scratch));
            let _claim = self.publishing.check_fan_out(&mut batch, &scratch.batch);
            scratch.batch.order();
            let mut ordered = scratch.batch.ordered.iter().copied();
            let targets = scratch
                .batch
                .groups
                .iter()
                .map(|group| (Arc::clone(&group.cell), ordered.by_ref().take(group.count as usize).collect()))
                .collect();
            scratch.batch.clear();
            targets
        });
        batch.first_refusal()?;
        let publishes = waiting
            .iter()
            .zip(0..)
            .map(|(it, index)| it.with_message(batch.entry(index).message.to_shared()))
            .collect();
        let side_effects = batch.side_effects.take();
        Ok(RoutedPublishes { publishes, targets, returned, side_effects })
    }

    /// Takes deliveries that a transaction accepts out of their session's window.
    pub(crate) fn take_accepted(
        &mut self,
        session: SessionId,
        deliveries: Vec<Unsettled>,
        now: Time,
    ) -> SettlementsByQueue {
        let mut settler = Settler::new(self.publishing.caller, self.publishing.sessions, self.subscriptions);
        settler.return_window_places(session, count_consumed(&deliveries), now);
        settler.by_queue(&mut [(Outcome::Accepted, deliveries)])
    }

    /// Adds accepted deliveries and routed publishes to `parts`. The indexes in `targets` must be valid. A
    /// missing queue counts as deleted after the commit.
    ///
    /// # Errors
    /// A queue is full. `parts` has all the deliveries even then, so that its rollback requeues them.
    pub(crate) fn prepare(
        &self,
        parts: &mut PreparedParts,
        accepted: SettlementsByQueue,
        (publishes, targets): (&[Publish<'_>], &RoutedTargets),
        now: Time,
    ) -> Result<(), Refusal> {
        let (caller, mut events) = (self.publishing.caller, Vec::new());
        let (coordinator, queues) = (caller.services.coordinator(), caller.services.queues());
        Scratch::with(|scratch| {
            let prepare_all = || {
                for (cell, settlements) in accepted.into_values() {
                    parts.count_settled(&settlements);
                    coordinator.prepare_part(parts, &cell, (&mut [], settlements), scratch, now)?;
                }
                let Some(mut batch) = Batch::new(caller, publishes, now, &mut events) else { return Ok(()) };
                batch.share_routed(targets.len());
                for (id, ranges) in targets {
                    let Some(cell) = caller.registry().get(*id).or_else(|| queues.replies().get_by_id(*id))
                    else {
                        continue;
                    };
                    let mut entries: Vec<_> =
                        ranges.iter().cloned().flatten().map(|index| batch.entry(index)).collect();
                    coordinator.prepare_part(
                        parts,
                        &cell,
                        (&mut entries, QueueSettlements::new()),
                        scratch,
                        now,
                    )?;
                }
                Ok(())
            };
            let result = prepare_all();
            queues.follow_up(scratch, now);
            result
        })
    }
}
