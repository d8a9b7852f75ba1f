//! The links of a session on which the client receives, and their unsettled deliveries.

mod frames;
mod link;
mod revoked;
mod state;
mod timeout;

pub(super) use link::{OutgoingLink, Supply};
pub(super) use state::{FAILED, transaction_of};

use super::Action;
use super::window::Window;
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::spec::{Disposition, Flow, amqp_error, role};
use crate::transactions::{DeliveryWork, Ending, Retired, TransactionId};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Outcome, SessionEnd, Unsettled, UnsettledDeliveries, look_every};
use fairlead_kernel::{ConsumerId, SessionId};
use frames::{Pending, to_settle};
use revoked::RevokedTags;
use state::{State, UNSENT};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// Delivery ids start at 0 and wrap around, whereas tags start at 1 and do not.
#[inline]
fn delivery_id(tag: u64) -> u32 {
    (tag - 1) as u32
}

/// The tags of the latest deliveries with the ids `first..=last`.
fn tags_of(first: u32, last: u32, last_tag: u64) -> RangeInclusive<u64> {
    let next = last_tag.cast_signed() + 1;
    let start = next + i64::from(first.wrapping_sub(delivery_id(last_tag + 1)).cast_signed());
    let end = start + i64::from(last.wrapping_sub(first));
    start.max(1).cast_unsigned()..=end.clamp(0, next - 1).cast_unsigned()
}

/// Starts the periodic check for overdue settlements.
#[inline]
fn watch_settlements(cx: &mut Context) {
    if cx.timers.settlement_check().is_none() {
        cx.timers.set_settlement_check(Some(cx.timers.now().after(look_every(0))), None);
    }
}

/// Returns a delivery whose link has ended.
#[cold]
pub(crate) fn return_unsent(delivery: &Delivery<'_>, cx: &mut Context) {
    cx.requests.settle(delivery.session, UNSENT, to_settle(delivery).into_iter().collect());
}

#[derive(Default)]
pub(super) struct Outgoing {
    links: BTreeMap<ConsumerId, OutgoingLink>,
    unsettled: UnsettledDeliveries,
    revoked: RevokedTags,
    /// The links that wait for the window. They take turns by whole messages, because not all clients accept
    /// interleaved frames.
    waiting: VecDeque<ConsumerId>,
}

impl Outgoing {
    pub(super) fn insert(&mut self, link: OutgoingLink) {
        self.links.insert(link.id, link);
    }

    pub(super) fn handle_of(&self, link: ConsumerId) -> Option<u32> {
        self.links.get(&link).map(|link| link.handle)
    }

    pub(super) fn unsettled(&self) -> &UnsettledDeliveries {
        &self.unsettled
    }

    #[inline]
    pub(super) fn deliver(
        &mut self,
        delivery: &Delivery<'_>,
        output: &mut Output,
        window: &mut Window,
        cx: &mut Context,
    ) {
        let Some(link) = delivery.consumer.and_then(|id| self.links.get_mut(&id)) else {
            return return_unsent(delivery, cx);
        };
        if !link.deliver(delivery, &mut self.unsettled, output, window, cx) {
            self.send_pending(delivery.consumer, window, cx);
        }
    }

    /// Sends a response of the management node.
    pub(super) fn respond(
        &mut self,
        name: &str,
        response: Vec<u8>,
        window: &mut Window,
        cx: &mut Context,
    ) -> Result<(), Fault> {
        let missing = || {
            Fault::new(
                amqp_error::PRECONDITION_FAILED,
                "expected a link from /management with the same name in this session",
            )
        };
        let link = self
            .links
            .values_mut()
            .find(|link| matches!(&link.supply, Supply::Management(paired) if **paired == *name))
            .ok_or_else(missing)?;
        let charged = response.capacity() + size_of::<Pending>();
        cx.check_capacity(charged)?;
        let mut pending = Pending::new([response.into()].into());
        pending.charged = charged as u64;
        cx.incomplete_bytes += pending.charged;
        link.pending.push_back(pending);
        let id = link.id;
        self.send_pending(Some(id), window, cx);
        Ok(())
    }

    /// Sends what the window allows, after a change of the window or of the link `changed`.
    fn send_pending(&mut self, changed: Option<ConsumerId>, window: &mut Window, cx: &mut Context) {
        if let Some(link) =
            changed.and_then(|id| self.links.get_mut(&id)).filter(|link| link.has_frame() && !link.is_waiting)
        {
            link.is_waiting = true;
            self.waiting.push_back(link.id);
        }
        while window.is_open()
            && let Some(id) = self.waiting.pop_front()
        {
            let Some(link) = self.links.get_mut(&id) else { continue };
            if link.has_frame() {
                link.send_pending(&mut self.unsettled, window, cx);
            }
            link.is_waiting = link.has_frame();
            match link.is_waiting {
                true if link.is_in_message() => self.waiting.push_front(id),
                true => self.waiting.push_back(id),
                false => link.update_engine(window, cx),
            }
        }
        if let Some(link) = changed.and_then(|id| self.links.get_mut(&id)) {
            link.update_engine(window, cx);
        }
    }

    pub(super) fn handle_flow(
        &mut self,
        id: Option<ConsumerId>,
        flow: &Flow<'_>,
        window: &mut Window,
        cx: &mut Context,
    ) {
        if let Some(link) = id.and_then(|id| self.links.get_mut(&id)) {
            match link.handle_flow(flow, cx) {
                Err(fault) => cx.schedule(window.channel, Action::FailLink(link.handle, fault)),
                // The end of a drain is the answer. Clients would mistake an earlier one for it.
                Ok(()) if flow.echo && !flow.drain => link.send_flow(window, cx),
                Ok(()) => {}
            }
        }
        self.send_pending(id, window, cx);
    }

    pub(super) fn handle_drained(&mut self, id: ConsumerId, window: &mut Window, cx: &mut Context) {
        if let Some(link) = self.links.get_mut(&id) {
            link.handle_drained(window, cx);
        }
    }

    /// An error ends the session.
    pub(super) fn handle_disposition(
        &mut self,
        disposition: &Disposition<'_>,
        window: &mut Window,
        cx: &mut Context,
    ) -> Result<(), Fault> {
        let (first, last) = (disposition.first, disposition.last.unwrap_or(disposition.first));
        if last.wrapping_sub(first).cast_signed() < 0 {
            return Err(Fault::invalid(format_args!(
                "expected the delivery id {last} to follow {first} within 2^31"
            )));
        }
        let (state, channel) = (State::read(disposition.state)?, window.channel);
        let (tags, is_settled) = (tags_of(first, last, self.unsettled.last_tag()), disposition.settled);
        if let (Some(id), Some(outcome)) = (state.transaction, state.outcome) {
            return self.retire(id, channel, tags, outcome, is_settled, cx);
        }
        if tags.is_empty() || (state.outcome.is_none() && !is_settled) {
            return Ok(());
        }
        if state.outcome.is_none() {
            cx.transactions.mark_settled(channel, tags.clone());
        }
        let (mut modified, due) = (Vec::new(), state.due(cx.timers.now())?);
        self.unsettled.take_range(tags.clone(), |tag, delivery| {
            let link = delivery.consumer.and_then(|id| self.links.get_mut(&id));
            let outcome = match state.outcome.or_else(|| link.as_ref()?.default_outcome) {
                Some(Outcome::Requeued) if link.as_ref().is_some_and(|link| tag <= link.last_rolled_back) => {
                    FAILED
                }
                // A delayed message gets a new sequence, and with it another origin id.
                Some(Outcome::Requeued) if link.as_ref().is_some_and(|link| link.has_origin_ids) => {
                    Outcome::Returned
                }
                outcome => outcome.unwrap_or(FAILED),
            };
            match state.modified {
                Some(_) => modified.push(delivery),
                None => cx.requests.settle_later(session_of(channel), outcome, delivery),
            }
            if let Some(link) = link {
                link.unsettled -= 1;
            }
            true
        });
        if let Some(changes) = state.modified.filter(|_| !modified.is_empty()) {
            cx.requests.send(session_of(channel), state::modification(&changes, due, modified));
        }
        if let (false, Some(echoed)) = (is_settled, disposition.state) {
            // go-amqp would take the client's own error in an echoed `rejected` for a failure to settle.
            let rejected = state.outcome.filter(|outcome| *outcome == Outcome::Rejected).map(state::encode);
            cx.frames.disposition(
                channel,
                role::SENDER,
                (delivery_id(*tags.start()), delivery_id(*tags.end())),
                true,
                rejected.as_deref().unwrap_or(echoed.0),
            );
        }
        Ok(())
    }

    /// Makes the outcome of deliveries part of a transaction. Its commit fails if the outcome cannot take effect.
    fn retire(
        &mut self,
        id: TransactionId,
        channel: u16,
        tags: RangeInclusive<u64>,
        outcome: Outcome,
        is_settled: bool,
        cx: &mut Context,
    ) -> Result<(), Fault> {
        let transaction = cx.transactions.get(id)?;
        let (mut next, mut missing, mut is_late) = (*tags.start(), Vec::new(), false);
        self.unsettled.take_range(tags.clone(), |tag, delivery| {
            missing.extend((next < tag).then_some(next..=tag - 1));
            next = tag + 1;
            is_late |= delivery.is_revoked();
            transaction.retire(channel, Retired { tag, delivery, outcome, is_settled });
            true
        });
        missing.extend((next <= *tags.end()).then_some(next..=*tags.end()));
        if is_settled && !missing.is_empty() {
            cx.transactions.mark_settled(channel, tags.clone());
        }
        let problem = if is_late || missing.iter().any(|gap| self.revoked.overlaps(gap)) {
            "a delivery was settled after the broker had taken it back; expected the settlement before its timeout and before the end of its link"
        } else if !missing.is_empty()
            && cx.transactions.retired_by_others(id, channel).any(|tag| tags.contains(&tag))
        {
            "a delivery was already settled in another transaction"
        } else {
            return Ok(());
        };
        cx.transactions.fail(Some(id), &Fault::new(amqp_error::ILLEGAL_STATE, problem));
        Ok(())
    }

    /// Applies the end of the transaction on the engine session `transaction` to this session's deliveries.
    pub(super) fn end_transaction(
        &mut self,
        transaction: SessionId,
        work: DeliveryWork,
        ending: Ending,
        window: &mut Window,
        cx: &mut Context,
    ) {
        let (mut returned, mut orphaned) = (Vec::new(), Vec::new());
        for Retired { tag, delivery, outcome, is_settled } in work.retired {
            let Some(link) = delivery.consumer.and_then(|id| self.links.get_mut(&id)) else {
                if ending != Ending::Committed {
                    self.revoked.insert(tag);
                }
                orphaned.extend((ending == Ending::RolledBack).then_some(delivery));
                continue;
            };
            match ending {
                // The client can still choose another outcome for a delivery that it has not settled.
                Ending::RolledBack if !is_settled => {
                    self.unsettled.put_back(tag, delivery, cx.timers.now());
                    link.last_rolled_back = link.last_rolled_back.max(tag);
                    watch_settlements(cx);
                    continue;
                }
                Ending::RolledBack => returned.push(delivery),
                Ending::Committed | Ending::Refused if is_settled => {}
                Ending::Committed => send_settlement(window.channel, tag, outcome, cx),
                Ending::Refused => send_settlement(window.channel, tag, FAILED, cx),
            }
            if ending != Ending::Committed {
                self.revoked.insert(tag);
            }
            link.unsettled -= 1;
        }
        for (id, tags) in work.acquired.into_iter().filter(|_| ending != Ending::Committed) {
            let Some(link) = self.links.get_mut(&id) else { continue };
            self.unsettled.take_range(tags, |tag, delivery| {
                let is_acquired = delivery.consumer == Some(id);
                if is_acquired {
                    self.revoked.insert(tag);
                    returned.push(delivery);
                    link.unsettled -= 1;
                    send_settlement(window.channel, tag, FAILED, cx);
                }
                is_acquired
            });
        }
        cx.requests.settle(transaction, FAILED, orphaned);
        cx.requests.settle(session_of(window.channel), FAILED, returned);
    }

    /// Stops sending on a link. Returns whether the link has a consumer in the engine.
    pub(super) fn stop(&mut self, id: ConsumerId) -> bool {
        self.links.get_mut(&id).is_some_and(|link| {
            link.is_stopped = true;
            link.has_consumer()
        })
    }

    pub(super) fn stop_all(&mut self) {
        self.links.values_mut().for_each(|link| link.is_stopped = true);
    }

    /// Removes links whose consumers are stopped, and returns their deliveries to the queues.
    pub(super) fn remove(
        &mut self,
        ids: &[ConsumerId],
        end: SessionEnd,
        window: &mut Window,
        cx: &mut Context,
    ) {
        let removed: BTreeMap<_, _> = ids.iter().filter_map(|id| self.links.remove_entry(id)).collect();
        if removed.values().any(|link| link.is_waiting) {
            self.waiting.retain(|id| !removed.contains_key(id));
        }
        let (session, [sent, unsent]) =
            (session_of(window.channel), self.take_deliveries(removed, window.channel, cx));
        cx.requests.settle(session, if end == SessionEnd::Broken { FAILED } else { Outcome::Returned }, sent);
        cx.requests.settle(session, UNSENT, unsent);
    }

    /// Removes all links. Returns the deliveries that have no default outcome.
    pub(super) fn remove_all(&mut self, channel: u16, cx: &mut Context) -> Vec<Unsettled> {
        let links = std::mem::take(&mut self.links);
        self.take_deliveries(links, channel, cx).concat()
    }

    /// Applies the default outcomes of removed links. Returns their other deliveries: those that were sent, and those
    /// that were not.
    fn take_deliveries(
        &mut self,
        links: BTreeMap<ConsumerId, OutgoingLink>,
        channel: u16,
        cx: &mut Context,
    ) -> [Vec<Unsettled>; 2] {
        let (mut accepted, mut rejected, mut sent, mut unsent) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let (mut bridged, mut overdue) = (Vec::new(), Vec::new());
        if links.values().any(|link| link.unsettled > 0) {
            let last_tag = self.unsettled.last_tag();
            self.unsettled.take_range(1..=last_tag, |tag, delivery| {
                let Some(link) = delivery.consumer.and_then(|id| links.get(&id)) else { return false };
                let started = link.pending.front().and_then(|pending| pending.started.as_ref());
                match link.default_outcome {
                    _ if started.is_some_and(|(envelope, _)| envelope.id == delivery_id(tag)) => {
                        unsent.push(delivery)
                    }
                    // Its message is requeued already, and the client has not said that it is processed.
                    _ if delivery.is_revoked() => {}
                    Some(Outcome::Accepted) => accepted.push(delivery),
                    Some(Outcome::Rejected) => rejected.push(delivery),
                    // A failed delivery can get a new sequence, and with it another origin id.
                    _ if link.has_origin_ids => bridged.push(delivery),
                    _ if link.overdue == Some(tag) => overdue.push(delivery),
                    _ => sent.push(delivery),
                }
                // An accepted message does not come again, so a failed commit would lose the result of its processing.
                if link.default_outcome != Some(Outcome::Accepted) || delivery.is_revoked() {
                    self.revoked.insert(tag);
                }
                true
            });
        }
        for pending in links.into_values().flat_map(|link| link.pending) {
            cx.incomplete_bytes -= pending.charged;
            unsent.extend(pending.delivery);
        }
        cx.requests.settle(session_of(channel), Outcome::Accepted, accepted);
        cx.requests.settle(session_of(channel), Outcome::Rejected, rejected);
        cx.requests.settle(session_of(channel), Outcome::Returned, bridged);
        cx.requests.settle(session_of(channel), FAILED, overdue);
        [sent, unsent]
    }
}

fn send_settlement(channel: u16, tag: u64, outcome: Outcome, cx: &mut Context) {
    cx.frames.disposition(
        channel,
        role::SENDER,
        (delivery_id(tag), delivery_id(tag)),
        true,
        &state::encode(outcome),
    );
}

#[cfg(test)]
mod tests {
    use super::tags_of;

    #[test]
    fn delivery_ids_find_their_tags_across_the_wraparound() {
        let wrapped = 1 << 32;
        assert_eq!(tags_of(0, 0, 1), 1..=1);
        assert_eq!(tags_of(2, i32::MAX as u32, 5), 3..=5);
        assert_eq!(tags_of(u32::MAX - 1, 1, wrapped + 9), wrapped - 1..=wrapped + 2);
        assert!(tags_of(5, 9, 5).is_empty());
        assert!(tags_of(u32::MAX - 9, u32::MAX, 5).is_empty());
    }
}
