//! Requests for a durable queue whose owner node is unavailable.
//!
//! Client libraries retry a failed connection, but take a refused declaration as final. A client that reconnects
//! during the restart of a node must therefore be able to declare, bind and subscribe. The cluster metadata has
//! everything that this needs. Requests that need the queue's messages are refused.

use super::changes::reply;
use super::{Asked, Client, Wait};
use crate::cluster::map::Proposal;
use crate::model::Place;
use crate::queue::QueueCell;
use crate::session::Connection;
use fairlead_kernel::Time;
use fairlead_kernel::session::{Event, Reply, Request};
use fairlead_kernel::topology::TopologyCommand;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Whether a request has the same effect if it is executed again, after its node was lost before the reply.
pub(super) fn is_repeatable(request: &Request) -> bool {
    needs_only_metadata(request)
        || matches!(
            request,
            Request::DeclareQueue { .. } | Request::EnsureQueue { .. } | Request::Subscribe { .. }
        )
}

/// Whether a request deletes a queue whatever it contains.
pub(super) fn is_plain_deletion(request: &Request) -> bool {
    matches!(request, Request::DeleteQueue { if_unused: false, if_empty: false, if_drained: false, .. })
}

fn needs_only_metadata(request: &Request) -> bool {
    matches!(
        request,
        Request::Bind(_)
            | Request::BindKey(_)
            | Request::BindAlone(_)
            | Request::Unbind(_)
            | Request::UnbindKey { .. }
            | Request::DescribeQueue { .. }
    )
}

impl Client {
    /// `basis` is the version of the cluster metadata before the queue was looked up.
    pub(super) fn execute_without_owner(
        &self,
        connection: &mut Connection,
        asked: Asked,
        (queue, owner): (Arc<QueueCell>, Place),
        basis: u64,
        now: Time,
    ) -> Option<Event> {
        let role = connection.caller().role();
        match &asked.request {
            request if needs_only_metadata(request) => self.execute_here(connection, asked, now),
            Request::DeclareQueue { .. } => self.declare_without_owner(connection, asked, &queue),
            // Only the owner node can give a queue to one session.
            Request::EnsureQueue { settings, .. } if settings.exclusive.is_none() => {
                self.declare_without_owner(connection, asked, &queue)
            }
            // An observer would take the silence of a suspended consumer for an empty queue.
            Request::Subscribe { settings, .. }
                if !settings.observer
                    && super::outlasts_link(connection.caller(), owner)
                    && !queue.is_stream() =>
            {
                self.consumers.add(connection, &asked, (queue, owner), true);
                asked.reply(Ok(Reply::Done))
            }
            // A client's routine clean-up must not discard an unknown number of messages.
            request if is_plain_deletion(request) && role.is_command() => {
                self.delete_without_owner(asked, &queue, basis)
            }
            _ => asked.reply(Err(self.cluster.nodes().away(owner))),
        }
    }

    /// Answers a passive or equal declaration, with the last known counts.
    fn declare_without_owner(
        &self,
        connection: &mut Connection,
        asked: Asked,
        queue: &QueueCell,
    ) -> Option<Event> {
        match connection.declarations().decide(asked.session, &asked.request, &queue.host.topology()) {
            Ok(decision) if decision.existing_queue == Some(queue.id()) => {}
            Ok(_) => return self.wait_for_map(asked),
            Err(refusal) => return asked.reply(Err(refusal)),
        }
        let answer = Ok(Reply::Queue {
            name: queue.name.to_string(),
            messages: queue.figures.ready.load(Ordering::Relaxed),
            consumers: u32::try_from(queue.figures.consumers.load(Ordering::Relaxed)).unwrap_or(u32::MAX),
        });
        if self.cluster.proposals.wait_until_known(false, self.waiter(&asked)) {
            return self.wait(asked, Wait::Known(answer));
        }
        reply(connection, &asked, answer, true)
    }

    /// Removes a queue from the cluster metadata. Its owner node drops the messages when it applies this change.
    fn delete_without_owner(&self, asked: Asked, queue: &QueueCell, basis: u64) -> Option<Event> {
        if let Err(refusal) = self.cluster.proposals.check_room() {
            return asked.reply(Err(refusal));
        }
        let command = TopologyCommand::DeleteQueue { id: queue.id(), name: Arc::clone(&queue.name) };
        let host = Arc::clone(queue.host.name());
        let proposal = Proposal::for_request(basis, host, &asked.request, vec![command]);
        self.cluster.proposals.propose(&proposal, Some(self.waiter(&asked)));
        self.wait(asked, Wait::Proposal)
    }
}
