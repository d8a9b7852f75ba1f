//! Jobs: a worker's acknowledgement has no effect if the broker has refused the result before it, and ended the channel.
//! In a transaction, both take effect or neither does.

use super::fate;
use super::reasons::Reasons;
use crate::model::{Address, Job, Model, Outcome, Status};
use crate::plan::{Profile, Protocol, Publishing};
use crate::report::{reach, record};

/// Whether the queue has delivered the job again, although it can have had only one copy.
fn has_returned(model: &Model, job: Job) -> bool {
    let (message, state) = (&model.messages[job.message], &model.queues[job.queue]);
    let is_single = state.retries == 0
        && !state.is_stream()
        && !state.may_time_out()
        && !model.is_restored
        && !message.is_retained
        && !message.is_held();
    let deliveries = message.entry(job.queue).map_or(&[][..], |entry| &entry.deliveries[job.delivery..]);
    // A leader that is cut off can still deliver for a moment.
    let is_later = |at: u64| !model.has_failed_over || at > deliveries[0].at + 30_000;
    is_single && deliveries[0].queue == job.queue && deliveries[1..].iter().any(|it| is_later(it.at))
}

/// Takes back the acknowledgements that must have had no effect, so that `fate` requires their jobs again.
pub fn check(model: &mut Model, now: u64) {
    let chains: Vec<_> = (0..model.queues.len()).map(|queue| Reasons::for_chain(model, queue, now)).collect();
    let is_void = |job: &&Job| {
        let result = &model.messages[job.result];
        let Profile { protocol, publishing, .. } = model.connections[result.connection].profile;
        let transacts = publishing == Publishing::Transactions;
        // In AMQP 0-10 and STOMP, any refusal ends the session. A single broker does not wait for its disk to settle.
        let is_refusal_fatal = protocol != Protocol::Amqp091 && !model.has_crashed;
        if transacts && result.status == Status::Confirmed && has_returned(model, **job) {
            record("fate: a job returns after the commit of its acknowledgement", format_args!("{job:?}"));
        }
        match (result.status, &result.address) {
            // Only AMQP 0-9-1 has these, and they leave its channel open.
            (Status::NACKED | Status::RETURNED, _) => false,
            (Status::Void(_), _) => true,
            (Status::Unknown, Address::Queue(queue)) if transacts || is_refusal_fatal => {
                fate::was_never_stored(&chains[*queue], job.result, result)
            }
            _ => false,
        }
    };
    let void: Vec<Job> = model.jobs.iter().filter(is_void).copied().collect();
    for job in void {
        reach("job: required again".to_owned());
        model.settle(job, Outcome::Held);
    }
}
