//! Fetches a single message without a consumer.

use crate::queue::{LockedQueue, Queues, ReadRequest};
use crate::runtime::counters::Counter;
use crate::runtime::{Delayed, MEMORY_RETRY};
use crate::session::caller::Caller;
use fairlead_kernel::queue::Got;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Event, Reply};
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;

/// A request for a single message.
#[derive(Debug)]
pub(crate) struct Get {
    pub(crate) session: SessionId,
    pub(crate) queue: String,
    pub(crate) acknowledge: bool,
}

/// The requests of a connection that wait for memory for their large messages, or for a repair.
#[derive(Debug, Default)]
pub(crate) struct WaitingGets(Vec<Get>);

impl WaitingGets {
    /// Executes a request. Returns the reply, unless that is a delivery or comes later through the outbox.
    pub(crate) fn get(&mut self, caller: &Caller, get: Get, now: Time) -> Option<Event> {
        let result = match get_message(caller, &get, now) {
            Ok(Got::Found) => return None,
            Ok(Got::Empty) => Ok(Reply::Empty),
            Err(refusal) => Err(refusal),
            Ok(Got::Waiting) => {
                self.0.push(get);
                let nudge = Delayed::Flag(Arc::clone(caller.outbox()), Arc::default());
                caller.services.runtime().delay(caller.id, now.after_milliseconds(MEMORY_RETRY), nudge);
                return None;
            }
        };
        Some(Event::Reply { session: get.session, result })
    }

    pub(crate) fn retry(&mut self, caller: &Caller, now: Time) {
        for get in std::mem::take(&mut self.0) {
            self.get(caller, get, now).into_iter().for_each(|reply| caller.send_later(reply));
        }
    }

    /// Answers the requests of sessions that end.
    pub(crate) fn give_up(&mut self, caller: &Caller, ends: impl Fn(SessionId) -> bool) {
        for Get { session, .. } in self.0.extract_if(.., |get| ends(get.session)) {
            caller.send_later(Event::Reply { session, result: Ok(Reply::Empty) });
        }
    }
}

/// Puts the next message into the outbox. [`Got::Waiting`] means that there is no memory for it, or that it is
/// being repaired.
fn get_message(caller: &Caller, get: &Get, now: Time) -> Result<Got, Refusal> {
    let (cell, queues) = (caller.queue_for_session(get.session, &get.queue)?, caller.services.queues());
    cell.check_use(QueueUse::Get)?;
    let mut reserved = 0;
    loop {
        let mut read_request = None;
        let (got, is_withheld) = queues.step(&cell, now, |q| {
            // The client waits for this one message, so it does not line up behind the queues that wait for memory.
            let room = queues.delivery_budget().room_after_waiting(caller.services.runtime().memory(), now);
            q.turn.effects.allowance.extend(room.bytes, room.largest);
            q.turn.effects.allowance.grant(reserved);
            let got = q.queue.get(get.session, get.acknowledge, &mut q.turn);
            let is_withheld = q.turn.effects.allowance.lacks_bytes && q.turn.effects.fetches.is_empty();
            match got {
                // The outbox belongs to the running task, which needs no wake-up.
                Ok(Got::Found) => drop(caller.outbox().deliver(&mut q.turn.effects.got)),
                Ok(Got::Waiting) if !is_withheld => read_request = next_read_request(queues, q),
                Ok(Got::Waiting | Got::Empty) | Err(_) => {}
            }
            (got, is_withheld)
        });
        let got = got.map_err(|_| Refusal::NotFound(Resource::Queue, get.queue.clone()))?;
        match got {
            Got::Found => caller.services.counters().add(Counter::Got, 1),
            Got::Empty => caller.services.counters().add(Counter::GotEmpty, 1),
            Got::Waiting if is_withheld => {}
            Got::Waiting
                if read_request.as_ref().is_some_and(|it| queues.postponed_reads().contains(&cell, it)) => {}
            // Either expired messages are in the way, and each step removes some, or the message is only on disk.
            // The client has to wait for it anyway, so it is read here.
            Got::Waiting => {
                if let (Some(pager), Some(read_request)) = (queues.pager(), read_request) {
                    reserved = u64::from(matches!(read_request, ReadRequest::Messages { .. }));
                    pager.read_for_queue(&cell, &read_request, now);
                }
                continue;
            }
        }
        return Ok(got);
    }
}

/// What has to be read from disk for the next Get, whether it has been asked for already or not.
fn next_read_request(queues: &Queues, q: &mut LockedQueue<'_>) -> Option<ReadRequest> {
    let mut fetches = std::mem::take(&mut q.turn.effects.fetches);
    if fetches.is_empty() {
        fetches.extend(q.queue.next_fetch());
    }
    match fetches.is_empty() {
        false => Some(queues.read_request_for(fetches)),
        true => q.queue.state_mut().next_page().map(ReadRequest::Page),
    }
}
