//! Fetches a single message without a consumer.

use crate::queue::{LockedQueue, ReadRequest};
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use fairlead_kernel::queue::Got;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{Refusal, SessionId, Time};

/// Returns true if a message is in the outbox, and false if the queue is empty.
pub(crate) fn get_message(
    caller: &Caller,
    session: SessionId,
    name: &str,
    acknowledge: bool,
    now: Time,
) -> Result<bool, Refusal> {
    let (cell, queues) = (caller.queue_for_session(session, name)?, caller.services.queues());
    cell.check_use(QueueUse::Get)?;
    loop {
        let mut read_request = None;
        let got = queues.step(&cell, now, |q| {
            let got = q.queue.get(session, acknowledge, &mut q.turn);
            match got {
                // The outbox belongs to the running task, which needs no wake-up.
                Ok(Got::Found) => drop(caller.outbox().deliver(&mut q.turn.effects.got)),
                Ok(Got::Waiting) => read_request = next_read_request(q),
                Ok(Got::Empty) | Err(_) => {}
            }
            got
        });
        match got.map_err(|_| Refusal::NotFound(Resource::Queue, name.to_owned()))? {
            Got::Found => {
                caller.services.counters().add(Counter::Got, 1);
                return Ok(true);
            }
            Got::Empty => {
                caller.services.counters().add(Counter::GotEmpty, 1);
                return Ok(false);
            }
            // Either expired messages are in the way, and each step removes some, or the message is only on
            // disk.
            // The client has to wait for it anyway, so it is read here.
            Got::Waiting => {
                if let (Some(pager), Some(read_request)) = (queues.pager(), read_request) {
                    pager.read_for_queue(&cell, &read_request, now);
                }
            }
        }
    }
}

/// What has to be read from disk for the next Get, whether it has been asked for already or not.
fn next_read_request(q: &mut LockedQueue<'_>) -> Option<ReadRequest> {
    let mut fetches = std::mem::take(&mut q.turn.effects.fetches);
    if fetches.is_empty() {
        fetches.extend(q.queue.next_fetch());
    }
    match fetches.is_empty() {
        false => Some(ReadRequest::Messages(fetches)),
        true => q.queue.next_page().map(ReadRequest::Page),
    }
}
