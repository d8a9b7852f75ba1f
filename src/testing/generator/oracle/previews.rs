//! Previews: a purge, a deletion or an unbinding reports at least the messages that it certainly removes, and so does the
//! dry run whose token it has used. `reports` judges the changes of settings, whose losses come later.

use super::reasons::Reasons;
use crate::model::{Address, Entry, Message, Model, Outcome, TOLERANCE};
use crate::os;
use crate::plan::{Action, Order, Role, Settling};
use crate::report::{reach, record};

/// The dead letters that wait in a queue, because their target is full and has no consumer.
fn waiting_dead_letters(chain: &[Reasons<'_>], dead: u64) -> u64 {
    let [source, target, ..] = chain else { return 0 };
    let (model, state) = (source.model, target.state);
    let stays_full = source.state.keeps_dead_letters()
        && source.state.routed_since == Some(0)
        && !state.may_drop_head()
        && !["x-message-ttl", "x-last-value-key"].iter().any(|name| state.has(name))
        && !state.may_have_gone()
        && !state.is_bridged
        && state.removals.is_empty()
        && model.all_consumers(target.queue).next().is_none();
    state.fixed("x-max-length").filter(|_| stays_full).map_or(0, |limit| dead.saturating_sub(limit))
}

/// The least messages that an action removes, among those that were confirmed before this time.
fn least_removed(model: &Model, Order { queue, action, .. }: &Order, before: u64) -> u64 {
    let (chain, now) = (Reasons::for_chain(model, *queue, os::now()), os::now());
    let (reasons, deletes) = (&chain[0], *action == Action::Delete);
    let is_safe = |(number, message, entry): &(usize, &Message, &Entry)| {
        message.is_confirmed_before(before)
            && entry.excuse.is_none()
            && reasons.discard(*number, message, entry).is_none()
    };
    let (mut removed, mut dead) = (0, 0);
    for (_, message, entry) in model.entries(*queue).filter(is_safe) {
        let is_waiting = now + TOLERANCE < message.sent_at + message.delay;
        if message.is_held() {
            removed += u64::from(
                is_waiting && !message.is_retained && *action != Action::Purge && message.entries.len() == 1,
            );
        } else if *action == Action::Unbind || entry.is_consumed() {
            continue;
        } else if entry
            .deliveries
            .last()
            .is_some_and(|it| it.outcome == Outcome::Rejected && it.settled_at + 20 < before)
        {
            dead += 1;
        } else if reasons.death(message, entry, now).is_none() {
            removed += u64::from(deletes || (message.delay == 0 && !reasons.may_be_delivered(entry)));
        }
    }
    removed + if deletes { waiting_dead_letters(&chain, dead) } else { 0 }
}

/// The same for the messages that wait in the delayed exchange, or in the buffer of a paused bridge.
fn least_waiting(model: &Model, Order { queue, action, .. }: &Order, before: u64) -> Option<u64> {
    let confirmed = model.messages.iter().filter(|it| it.is_confirmed_before(before));
    let is_safe = |entry: &Entry| entry.excuse.is_none();
    let count = match (action, model.queues[*queue].buffered_since) {
        (Action::DeleteDelayedExchange, _) => confirmed
            .filter(|it| {
                matches!(it.address, Address::Delayed(_)) && os::now() + TOLERANCE < it.sent_at + it.delay
            })
            .filter(|it| it.entries.iter().any(is_safe))
            .count(),
        (Action::DeleteBridge, Some(since)) => confirmed
            .filter(|it| it.sent_at > since && it.time_to_live.is_none() && !it.is_held())
            .filter(|it| {
                model.queues[*queue].queue.role == Role::Copies && it.entry(*queue).is_some_and(is_safe)
            })
            .count(),
        _ => return None,
    };
    Some(count as u64)
}

/// Judges an action that has just succeeded, before the model knows its effect. `before` is when it began, or its dry run
/// if that limits what it removes.
pub fn check(model: &Model, order: &Order, announced: u64, before: u64) {
    let state = &model.queues[order.queue];
    if let Some(least) = least_waiting(model, order, before).filter(|_| model.is_undisturbed()) {
        return compare(order, announced, least);
    }
    // Other consumers may have taken messages that they have not read yet.
    let is_still = model.all_consumers(order.queue).all(|(connection, it)| {
        let connection = &model.connections[connection];
        !connection.is_doubtful()
            && matches!(it.settling, Settling::Never | Settling::Reject | Settling::Mixed)
    });
    if !matches!(order.action, Action::Purge | Action::Delete | Action::Unbind)
        || !(is_still && model.is_undisturbed() && model.source(order.queue) == order.queue)
        || state.may_have_gone()
        || state.is_bridged
        || state.retries > 0
    {
        return;
    }
    compare(order, announced, least_removed(model, order, before));
}

fn compare(order: &Order, announced: u64, least: u64) {
    if announced < least {
        record(
            "truth: a removal takes more than it reports",
            format_args!("{announced}, not {least}: {order:?}"),
        );
    } else if least > 0 {
        reach(format!("preview: {:?} with losses", order.action));
    }
}
