//! Requests that a leader cannot execute or answer at once.
//!
//! A request that looks at a queue waits until the commands before it are applied, so that it sees its
//! connection's earlier publishes. A request for a deleted queue, and the reply to a deletion, wait until the
//! queue has left the cluster metadata. A request that needs an unused queue waits until the queue knows its consumers.

use crate::cluster::context::Node;
use crate::cluster::replication::member::Scope;
use crate::cluster::request::queue_of;
use crate::cluster::serving::Serving;
use crate::cluster::serving::guest::Guest;
use crate::cluster::settings::REQUEST_TIMEOUT;
use crate::cluster::wire::calls::Call;
use crate::cluster::wire::{FromGuest, Reader, Record, ToGuest};
use crate::model::group_of;
use crate::session::Answer;
use crate::store::group::OpenEntry;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::Request;
use fairlead_kernel::{ConnectionId, QueueId, SessionId, Time};

/// The source sends at most one request per session, one drain per consumer and one request per operator's
/// call before it has an answer.
#[derive(Default)]
pub(super) struct DeferredRequests(Vec<(Deferred, Time)>);

enum Deferred {
    /// A request, and the number of the entry that it waits for.
    Request(Box<Record>, u64),
    Deletion(Deletion),
}

struct Deletion {
    client: (ConnectionId, SessionId),
    queue: QueueId,
    answer: Answer,
    /// The index in the metadata's log at which the queue was gone.
    removed_at: Option<u64>,
    until: Time,
}

impl DeferredRequests {
    /// Keeps a record that has to wait for the commands so far. Returns any other record.
    pub(super) fn defer(&mut self, record: Record, entry: &OpenEntry, now: Time) -> Option<Record> {
        let waits = match &record {
            Record::ToGuest(_, ToGuest::Request { request, .. }) => {
                queue_of(request).is_some()
                    || matches!(request, Request::Flush { .. } | Request::SetCredit { drain: true, .. })
            }
            other => matches!(
                other,
                Record::Call(
                    _,
                    Call::Operate(..) | Call::DiscardKey(..) | Call::Search(_) | Call::Discard(_)
                )
            ),
        };
        if !waits {
            return Some(record);
        }
        self.0.push((Deferred::Request(record.into(), entry.mark()), now.after(REQUEST_TIMEOUT)));
        None
    }

    pub(super) fn run(&mut self, scope: Scope<'_>, serving: &mut Serving, applied: u64) {
        for (deferred, until) in std::mem::take(&mut self.0) {
            self.0.extend(deferred.run(scope, serving, applied, until).map(|left| (left, until)));
        }
    }

    /// Like [`DeferredRequests::run`], for the newest request only.
    pub(super) fn run_last(&mut self, scope: Scope<'_>, serving: &mut Serving, applied: u64) {
        let Some((deferred, until)) = self.0.pop() else { return };
        self.0.extend(deferred.run(scope, serving, applied, until).map(|left| (left, until)));
    }
}

/// The queue of this group that a request names.
fn named_queue(scope: Scope<'_>, guest: &mut Guest, request: &Request) -> Option<QueueId> {
    let id = guest.connection().caller().host()?.topology().queue(queue_of(request)?)?.id();
    (group_of(id) == Some(scope.group.id())).then_some(id)
}

fn needs_unused_queue(request: &Request) -> bool {
    matches!(request, Request::DeleteQueue { if_unused: true, .. })
        || matches!(request, Request::Subscribe { settings, .. } if settings.exclusive)
}

impl Deferred {
    /// Returns what still has to wait.
    fn run(self, scope: Scope<'_>, serving: &mut Serving, applied: u64, until: Time) -> Option<Deferred> {
        let record = match self {
            Deferred::Deletion(deletion) => return deletion.run(scope, serving),
            Deferred::Request(_, mark) if applied < mark => return Some(self),
            Deferred::Request(record, _) => record,
        };
        let Node { services, cluster } = scope.node;
        if let Record::ToGuest(connection, ToGuest::Request { session, request, .. }) = &*record
            && let Some(guest) = serving.guest(*connection)
            && let Some(queue) = named_queue(scope, guest, request)
        {
            let cell = services.queues().led().get(queue);
            let is_usable = cell.is_some() && !services.queues().emptying_queues().contains(queue);
            if needs_unused_queue(request)
                && cell.is_some_and(|cell| cell.with_log(|queue, _| queue.awaits_consumers()))
            {
                return Some(Deferred::Request(record, 0));
            }
            let is_deletion = matches!(request, Request::DeleteQueue { .. });
            if !is_usable && scope.now < until {
                return Some(Deferred::Request(record, 0));
            }
            if !is_usable || (is_deletion && !cluster.nodes().has_majority()) {
                guest.tell(FromGuest::Reply(*session, Err(Unavailable::Majority.into())));
                return None;
            }
            if is_deletion {
                let answer = guest.connection().answer(*session, request.clone(), scope.now);
                let (client, until) = ((*connection, *session), scope.now.after(REQUEST_TIMEOUT));
                return Deletion { client, queue, answer, removed_at: None, until }.run(scope, serving);
            }
        }
        // A record without messages cannot be unreadable.
        let _ = serving.take(*record, Reader::new(&[]), scope.now);
        None
    }
}

impl Deletion {
    fn run(mut self, scope: Scope<'_>, serving: &mut Serving) -> Option<Deferred> {
        let proposals = &scope.node.cluster.proposals;
        if self.removed_at.is_none() && !scope.group.declared().queues.contains_key(&self.queue) {
            self.removed_at = Some(proposals.index());
        }
        scope.member.await_metadata();
        let is_done = self.answer.is_err() || self.removed_at.is_some_and(|index| proposals.is_known(index));
        if !is_done && scope.now < self.until {
            return Some(Deferred::Deletion(self));
        }
        let answer = if is_done { self.answer } else { Err(Unavailable::Majority.into()) };
        serving.guest(self.client.0)?.tell(FromGuest::Reply(self.client.1, answer));
        None
    }
}
