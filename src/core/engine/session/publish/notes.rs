//! Tells operators which queues a connection publishes to. Each queue is noted once per period, so most batches only look
//! their queues up in a private list.

use crate::connections::{PublisherName, client_name};
use crate::queue::Group;
use crate::session::caller::Caller;
use fairlead_kernel::{QueueId, Time};
use std::sync::Arc;

/// Milliseconds after which a queue is noted again.
const PERIOD: u64 = 5000;
/// The most queues that one connection notes per period.
const MAX_QUEUES: usize = 1024;

/// What a connection has noted in the current period. An idle connection has nothing.
#[derive(Debug, Default)]
pub(super) struct Notes(Option<Box<Period>>);

#[derive(Debug)]
struct Period {
    end: Time,
    name: Arc<PublisherName>,
    /// Sorted.
    queues: Vec<QueueId>,
}

impl Period {
    #[cold]
    fn begin(caller: &Caller, user: &Arc<str>, now: Time) -> Box<Period> {
        let description = caller.entry.description.load();
        let client =
            description.as_ref().and_then(|it| client_name(&it.client_properties)).map(str::to_owned);
        let name =
            Arc::new(PublisherName { endpoints: caller.entry.endpoints, user: Arc::clone(user), client });
        Box::new(Period { end: now.after_milliseconds(PERIOD), name, queues: Vec::new() })
    }
}

impl Notes {
    /// Notes the queues of a batch. The client's own node does that for a forwarded connection.
    #[inline(never)]
    pub(super) fn note(&mut self, caller: &Caller, groups: &[Group], now: Time) {
        let Some(user) = caller.user.as_ref().filter(|_| !caller.role.is_forwarded()) else { return };
        self.0.take_if(|period| period.end <= now);
        let period = self.0.get_or_insert_with(|| Period::begin(caller, user, now));
        for group in groups {
            if period.queues.len() == MAX_QUEUES {
                return;
            }
            if let Err(at) = period.queues.binary_search(&group.cell.id()) {
                period.queues.insert(at, group.cell.id());
                caller.services.connections().publishers.note(group.cell.id(), &period.name, now);
            }
        }
    }
}
