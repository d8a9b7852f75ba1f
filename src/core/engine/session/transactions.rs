//! Ends a session's transactions, and executes its requests about branches of distributed transactions.

use crate::queue::{Scratch, recycle};
use crate::runtime::counters::Counter;

use crate::session::consume::settle::{Settler, count_consumed};
use crate::session::consume::subscriptions::Subscriptions;
use crate::session::publish::Publishing;
use crate::session::publish::batch::Batch;
use crate::session::publish::routing::route_again;
use crate::session::requests::Answer;
use crate::store::with_recorded_position;
use crate::transaction::{
    EndingTransaction, FAILED, PreparedParts, QueueSettlements, SettlementsByQueue, outcome_after,
};
use fairlead_kernel::branch::{BranchFault, BranchStep, Xid};
use fairlead_kernel::queue::Volume;
use fairlead_kernel::session::{Event, Outcome, Publish, Reply, Unsettled};
use fairlead_kernel::{Refusal, SessionId, Time};

/// Executes the transaction requests of one connection.
pub(crate) struct Transacting<'a> {
    pub(super) publishing: Publishing<'a>,
    pub(super) subscriptions: &'a Subscriptions,
}

impl Transacting<'_> {
    fn settler(&mut self) -> Settler<'_> {
        Settler::new(self.publishing.caller, self.publishing.sessions, self.subscriptions)
    }

    /// Commits a session's transaction completely or not at all. Returned messages are sent before the reply.
    pub(super) fn commit(
        &mut self,
        session: SessionId,
        mut settlements: Vec<(Outcome, Vec<Unsettled>)>,
        now: Time,
    ) -> Result<(), Refusal> {
        let (caller, services) = (self.publishing.caller, self.publishing.caller.services());
        let publishes = self.publishing.sessions.open(session).transaction.take(services.runtime());
        let settled = settlements.iter().map(|(_, deliveries)| count_consumed(deliveries)).sum();
        let (by_queue, number) =
            (self.settler().by_queue(&mut settlements), services.queues().next_transaction());
        let work = EndingTransaction { number, publishes: &publishes, settlements: by_queue, prepared: None };
        let mut returned = Vec::new();
        let result = self.end(session, work, &mut returned, now);
        match &result {
            Ok(parts) => {
                services.coordinator().count_committed(parts);
                for (outcome, deliveries) in &settlements {
                    services.counters().add(Counter::for_outcome(*outcome), deliveries.len() as u64);
                }
                returned.into_iter().for_each(|event| caller.send_later(event));
                self.publishing.sessions.open(session).count_commit();
            }
            Err(refusal) => {
                // The refusal closes the session, and its adapter no longer has these deliveries.
                let mut deliveries: Vec<_> =
                    settlements.into_iter().flat_map(|(_, deliveries)| deliveries).collect();
                self.settler().settle_all(outcome_after(refusal), &mut deliveries, now);
            }
        }
        self.settler().return_window_places(session, settled, now);
        result.map(drop)
    }

    /// Drops the publishes of a session's transaction.
    pub(super) fn roll_back(&mut self, session: SessionId) -> Reply {
        let session = self.publishing.sessions.open(session);
        session.transaction.take(self.publishing.caller.services.runtime());
        session.transactions.rolled_back += 1;
        Reply::Done
    }

    /// Passes each queue its part, and then commits in all queues or in none. The parts of a prepared branch
    /// stay with the queues. `events` receives returned messages and the first refusal.
    fn end(
        &mut self,
        session: SessionId,
        work: EndingTransaction<'_>,
        events: &mut Vec<Event>,
        now: Time,
    ) -> Result<PreparedParts, Refusal> {
        let (caller, coordinator) = (self.publishing.caller, self.publishing.caller.services.coordinator());
        let publishes: Vec<Publish<'_>> =
            work.publishes.iter().map(|publish| publish.as_publish(session)).collect();
        let Some(mut batch) = Batch::new(caller, &publishes, now, events) else {
            return Ok(PreparedParts::default());
        };
        if !publishes.is_empty()
            && let Err(refusal) = caller.check_room(self.publishing.quota, &publishes, now)
        {
            batch.refuse_all(&refusal);
        }
        Scratch::with(|scratch| {
            let messages = self.publishing.place_batch(&mut batch, true, scratch);
            let bytes = publishes.iter().map(|publish| publish.message.body.len() as u64).sum();
            let mut parts = PreparedParts::new(&work, Volume { messages, bytes });
            let histories = self.publishing.place_postponed(&mut batch, scratch);
            let _claim = self.publishing.check_fan_out(&mut batch, &scratch.batch);
            let (result, recorded) =
                with_recorded_position(|| self.prepare(&mut parts, &mut batch, work.settlements, scratch));
            match (&result, work.prepared) {
                (Ok(()), Some(branch)) => coordinator.record_prepared(branch),
                (Ok(()), None) => coordinator.commit(&parts, recorded.is_some(), scratch, now),
                (Err(_), _) => coordinator.withdraw_parts(&parts, scratch, now),
            }
            drop(histories);
            scratch.batch.clear();
            if let (Ok(()), Some(effects)) = (&result, &batch.side_effects) {
                effects.apply(&caller.services, scratch);
            }
            caller.services.queues().follow_up(scratch, now);
            result.map(|()| parts)
        })
    }

    fn prepare(
        &self,
        parts: &mut PreparedParts,
        batch: &mut Batch<'_, '_>,
        mut settlements: SettlementsByQueue,
        scratch: &mut Scratch,
    ) -> Result<(), Refusal> {
        let (coordinator, now) = (self.publishing.caller.services.coordinator(), batch.now);
        // An exchange may have been deleted since the publish.
        batch.first_refusal()?;
        self.publishing.dispatcher.check_transaction(batch.publishes.len(), &scratch.batch)?;
        scratch.batch.order();
        let mut from = 0;
        for group in 0..scratch.batch.groups.len() {
            let (cell, to, mut entries) = batch.group_entries(&mut scratch.batch, group, from);
            let of_queue = settlements.remove(&cell.id()).map(|(_, of_queue)| of_queue).unwrap_or_default();
            let exists = coordinator.prepare_part(parts, &cell, (&mut entries, of_queue), scratch, now);
            let lists = &mut scratch.batch;
            lists.entries = recycle(entries);
            if !exists? {
                lists.missed.extend_from_slice(&lists.ordered[from..to]);
            }
            from = to;
        }
        for (cell, of_queue) in settlements.into_values() {
            coordinator.prepare_part(parts, &cell, (&mut [], of_queue), scratch, now)?;
        }
        if scratch.batch.missed.is_empty() {
            return Ok(());
        }
        let rerouted = route_again(batch, scratch);
        batch.first_refusal()?;
        if rerouted.iter().flat_map(|(_, cells)| cells).any(|cell| !cell.is_local()) {
            return Err(Refusal::SeveralNodes);
        }
        for (index, cells) in rerouted {
            let mut is_routed = false;
            for cell in cells {
                is_routed |= coordinator.prepare_part(
                    parts,
                    &cell,
                    (&mut [batch.entry(index)], QueueSettlements::new()),
                    scratch,
                    now,
                )?;
            }
            if !is_routed {
                batch.unroutable(index as usize);
            }
        }
        Ok(())
    }

    /// Executes one step of the distributed transaction protocol.
    pub(crate) fn branch_step(
        &mut self,
        session: SessionId,
        xid: &Xid,
        step: BranchStep,
        now: Time,
    ) -> Answer {
        let caller = self.publishing.caller;
        let (coordinator, member) = (caller.services.coordinator(), (caller.id, session));
        let known = || {
            let branch = coordinator.branch(caller.opened_host()?, xid)?;
            if caller.asker().may_use(branch.owner.as_ref()) {
                return Ok(branch);
            }
            Err(caller.refused(Refusal::Forbidden(format!("access to branch {xid} of another user"))))
        };
        let sessions = &mut *self.publishing.sessions;
        let standing = match step {
            BranchStep::Start { join } => {
                let branches = &mut sessions.open(session).branches;
                branches.check_free()?;
                match join {
                    true => branches.join(known()?, member)?,
                    false => branches.start(
                        coordinator,
                        (caller.opened_host()?, xid),
                        (member, caller.user.clone()),
                        now,
                    )?,
                }
            }
            BranchStep::Resume => sessions.open(session).branches.resume(xid, member)?,
            BranchStep::Suspend => sessions.open(session).branches.suspend(xid, member)?,
            BranchStep::End { fail } => {
                sessions.open(session).branches.end(coordinator, xid, member, fail, now)?
            }
            // Returned messages are dropped, because their publisher may have disconnected.
            BranchStep::Prepare => coordinator
                .prepare_branch(&known()?, now, |work| self.end(session, work, &mut Vec::new(), now))?,
            BranchStep::Commit { one_phase: true } => {
                coordinator.commit_in_one_phase(&known()?, now, |work| {
                    self.end(session, work, &mut Vec::new(), now)
                })?
            }
            BranchStep::Commit { one_phase: false } => coordinator.commit_prepared(&known()?, now)?,
            BranchStep::RollBack => coordinator.roll_back_branch(&known()?, FAILED, now)?,
            // The broker makes no heuristic decisions, so there is never one to forget.
            BranchStep::Forget => return known().and(Err(BranchFault::NotHeuristic.into())),
            BranchStep::GetTimeout => return Ok(Reply::BranchTimeout(known()?.timeout())),
            BranchStep::SetTimeout { seconds } => {
                known()?.set_timeout(coordinator, seconds, now)?;
                return Ok(Reply::Done);
            }
        };
        Ok(Reply::Branch(standing))
    }
}
