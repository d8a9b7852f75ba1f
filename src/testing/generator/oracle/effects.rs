//! Effects: the settings of a queue do what they promise. `fate` only judges that they remove no more than that.

use super::reasons::Reasons;
use crate::model::{Delivery, Entry, Message, Model, Outcome, Status, TOLERANCE};
use crate::plan::{Profile, Protocol, Publishing};
use crate::report::record;

/// Whether nothing can have put a message into its queue for a second time.
fn is_direct(model: &Model, queue: usize) -> bool {
    let state = &model.queues[queue];
    model.source(queue) == queue
        && state.retries == 0
        && !state.is_stream()
        && !model.chain(queue).any(|it| model.queues[it].is_bridged || model.queues[it].is_changing)
}

/// The time by which a message has certainly expired in a queue.
fn expiry(model: &Model, message: &Message, queue: usize) -> Option<u64> {
    let life = model.queues[queue].fixed("x-message-ttl").into_iter().chain(message.time_to_live).min()?;
    // A new leader may compute a due time, or a node may store a part of a transaction, only after a fault.
    let publishing = model.connections[message.connection].profile.publishing;
    let is_late =
        matches!(publishing, Publishing::Transactions | Publishing::ExactlyOnce) && model.has_failed_over;
    let is_plain = !message.is_held() && !message.is_retained && !is_late;
    message.confirmed_at.filter(|_| is_plain).map(|at| at + message.delay + life + TOLERANCE)
}

/// The deliveries of an entry that have certainly failed.
fn least_failures(model: &Model, entry: &Entry) -> u64 {
    let has_failed = |it: &&Delivery| {
        let connection = &model.connections[it.connection];
        let Profile { protocol, is_unusual, .. } = connection.profile;
        it.outcome == Outcome::Requeued
            && (protocol != Protocol::Amqp10 || is_unusual)
            && !connection.is_doubtful()
            && !connection.is_closing
            && connection.consumers.iter().all(|it| it.is_active())
    };
    entry.deliveries_from(entry.queue).filter(has_failed).count() as u64
}

/// Judges a delivery before the model has it.
pub fn check_delivery(model: &Model, number: usize, (connection, position): (usize, usize)) {
    let (message, consumer) = (&model.messages[number], &model.connections[connection].consumers[position]);
    let (queue, state) = (consumer.queue, &model.queues[consumer.queue]);
    let Some(entry) = message.entry(queue).filter(|_| is_direct(model, queue)) else { return };
    let detail = format_args!("message {number} from queue {queue}");
    if expiry(model, message, queue).is_some_and(|at| at < consumer.asked_at) {
        record("effect: an expired message is delivered", detail);
    }
    if model.is_undisturbed()
        && state.keeps_consumers()
        && !message.is_retained
        && state.fixed("x-delivery-limit").is_some_and(|limit| least_failures(model, entry) > limit)
    {
        record("effect: a message is delivered beyond its delivery limit", detail);
    }
}

/// Of the messages with one id within a window, a queue delivers only one.
pub fn check_deduplication(reasons: &Reasons<'_>) {
    let Reasons { model, queue, state, .. } = *reasons;
    let Some(window) = state.fixed("x-deduplication-window") else { return };
    let may_forget = state.has("x-max-deduplication-ids") || state.may_have_gone() || model.is_restored;
    if !is_direct(model, queue) || may_forget || state.has("x-deduplication-header") {
        return;
    }
    let is_stored = |(_, message, entry): &&(usize, &Message, &Entry)| {
        message.status == Status::Confirmed
            && message.is_persistent
            && message.odd_header.is_none()
            && !message.is_held()
            && !message.is_retained
            && entry.excuse.is_none()
            && entry.deliveries_from(queue).next().is_some()
    };
    for twins in reasons.by_key.values() {
        let stored: Vec<_> = twins.iter().filter(is_stored).collect();
        for [(first, earlier, _), (second, later, _)] in stored.array_windows() {
            if earlier.is_confirmed_before(later.sent_at)
                && later.is_confirmed_before((earlier.sent_at + window).saturating_sub(TOLERANCE))
            {
                record("effect: a repeated id is stored", format_args!("messages {first} and {second}"));
            }
        }
    }
}
