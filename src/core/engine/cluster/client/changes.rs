//! Requests that change the cluster metadata.
//!
//! A declaration is decided on this node's topology, and its commands are proposed. When every node has
//! applied them, the request is completed with its events and its reply. If the metadata has changed
//! meanwhile, it is decided again.

use super::{Asked, Client, Wait};
use crate::cluster::group::placement::Declarer;
use crate::cluster::link::mailbox::Outcome;
use crate::cluster::map::Proposal;
use crate::cluster::proposals::Waiter;
use crate::cluster::request::declares_exclusive;
use crate::model::group_of;
use crate::session::{Answer, Connection, Effect, concerns_durable_state};
use crate::topology::{Decision, is_declaration};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Reply, Request};
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Time};
use std::sync::Arc;

/// Whether a request succeeds even if the other nodes do not hear of what follows from it.
fn needs_no_majority(request: &Request) -> bool {
    matches!(
        request,
        Request::CloseSession { .. } | Request::Unsubscribe { .. } | Request::SubscribeReplies { .. }
    )
}

/// Whether a request binds to an exchange that keeps its last message.
fn brings_last_message(request: &Request, topology: &Topology) -> bool {
    let bindings = match request {
        Request::Bind(binding) | Request::BindKey(binding) | Request::BindAlone(binding) => {
            std::slice::from_ref(binding)
        }
        Request::ReplaceBindings { bindings, .. } => bindings,
        _ => return false,
    };
    bindings
        .iter()
        .filter_map(|it| topology.exchange(&it.source))
        .any(|it| it.settings().extensions.keeps_last)
}

/// The reply to a request that is done, if it need not wait for the disk. `known` says that all nodes know of it.
pub(super) fn reply(connection: &Connection, asked: &Asked, answer: Answer, known: bool) -> Option<Event> {
    let known = known || needs_no_majority(&asked.request);
    let event = asked.reply(if known { answer } else { Err(Unavailable::Majority.into()) })?;
    if let Request::Unsubscribe { .. } = asked.request {
        connection.caller().send_later(event);
        return None;
    }
    let store = connection.caller().services().store().filter(|_| concerns_durable_state(&asked.request));
    connection.caller().delay_until_durable(store.map(|store| store.last_change()), event)
}

impl Client {
    /// Begin a request again when this node is not cut off, and the map has heard of the queues deleted here.
    pub(super) fn wait_for_map(&self, asked: Asked) -> Option<Event> {
        if !self.cluster.proposals.wait_until_known(true, self.waiter(&asked)) {
            self.mailbox(&asked).put(Outcome::Again);
        }
        self.wait(asked, Wait::Map)
    }

    /// Carry out a request on this node.
    pub(super) fn execute_here(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        match asked.request {
            Request::DeleteQueue { .. } if !self.cluster.nodes().has_majority() => {
                asked.reply(Err(Unavailable::Majority.into()))
            }
            Request::DeleteQueue { .. } => self.delete_queue(connection, asked, now),
            _ if is_declaration(&asked.request) => self.propose_change(connection, asked, now),
            _ if needs_no_majority(&asked.request) => self.execute_and_tell_map(connection, asked, now),
            request => connection.execute_locally(asked.session, request, now),
        }
    }

    pub(super) fn waiter(&self, asked: &Asked) -> Waiter {
        (self.mailbox(asked), asked.until)
    }

    /// Whether a declaration has found a queue that this node stores. The node knows that queue without the others.
    fn is_own_queue(&self, queue: Option<QueueId>) -> bool {
        queue.is_some_and(|queue| self.cluster.is_local(queue))
    }

    /// Decides on a declaration, and proposes its commands.
    fn propose_change(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let (cluster, basis) = (&self.cluster, self.cluster.proposals.basis());
        let is_cut_off = cluster.nodes().is_cut_off();
        let decided = connection.caller().opened_host().cloned().and_then(|host| {
            let decision =
                connection.declarations().decide(asked.session, &asked.request, &host.topology())?;
            if !decision.commands.is_empty() {
                cluster.proposals.check_room()?;
            }
            Ok((host, decision))
        });
        let (host, mut commands) = match decided {
            Err(refusal) => return reply(connection, &asked, Err(refusal), true),
            // The log would commit the proposal later, even if the user has lost its access by then.
            Ok((_, decision))
                if is_cut_off && !decision.commands.is_empty() && connection.caller().needs_lease() =>
            {
                return self.wait_for_map(asked);
            }
            Ok((host, Decision { commands, .. })) if !commands.is_empty() => (host, commands),
            // The metadata of a node that is cut off may be outdated, so it cannot show that there is nothing
            // to do.
            Ok((_, decision)) if is_cut_off && !self.is_own_queue(decision.existing_queue) => {
                return self.wait_for_map(asked);
            }
            Ok((_, decision)) => {
                return self.complete_change(
                    connection,
                    asked,
                    &Effect::Unchanged(decision.existing_queue),
                    now,
                );
            }
        };
        if declares_exclusive(&asked.request) == Some(true) && !connection.caller().role().is_forwarded() {
            cluster.exclusive.lock().entry(connection.id()).or_default();
        }
        let declarer =
            if connection.caller().role().is_command() { Declarer::Administrator } else { Declarer::Client };
        cluster.placer().place_queues(&mut commands, declarer);
        let proposal = Proposal::for_request(basis, Arc::clone(host.name()), &asked.request, commands);
        cluster.proposals.propose(&proposal, Some(self.waiter(&asked)));
        self.wait(asked, Wait::Proposal)
    }

    /// Completes a declaration whose commands every node has applied, or that needs none.
    pub(super) fn complete_change(
        &self,
        connection: &mut Connection,
        asked: Asked,
        effect: &Effect,
        now: Time,
    ) -> Option<Event> {
        if let (Request::EnsureQueue { name, settings }, Effect::Changed((_, after))) =
            (&asked.request, effect)
            && settings.exclusive.is_some()
            && after.queue(name).is_some_and(|queue| group_of(queue.id()).is_some())
        {
            // The group's leader keeps track of the session that owns the queue, so it gets the request too.
            let settings = Box::new(QueueSettings { exclusive: None, ..(**settings).clone() });
            let shared = Request::EnsureQueue { name: name.clone(), settings };
            return match connection.declarations().complete(asked.session, &shared, effect, now) {
                Ok(_) => self.dispatch(connection, asked, now),
                Err(refusal) => asked.reply(Err(refusal)),
            };
        }
        if let Request::DeleteQueue { name, .. } = &asked.request {
            connection.caller().audit_change(name, "queue deleted while its owner node is unavailable");
        }
        // The queue is being deleted, or has just been declared on another node.
        let Some(answer) =
            connection.declarations().complete(asked.session, &asked.request, effect, now).transpose()
        else {
            if let Some(returns) =
                self.returns.as_ref().filter(|_| connection.caller().role().group().is_some())
            {
                // The leader holds the repeated request until the queue has left the metadata.
                return returns.send_back();
            }
            return self.wait_for_map(asked);
        };
        let waits = match effect {
            Effect::Changed((_, after)) => {
                brings_last_message(&asked.request, after) && self.ping_exchange_home(&asked)
            }
            // Waiting would time out on a partitioned node, and clients declare its queues before they consume from them.
            Effect::Unchanged(queue) if self.is_own_queue(*queue) && self.cluster.nodes().is_cut_off() => {
                false
            }
            // Another client may have made the same change a moment ago, and not every node may know it yet.
            Effect::Unchanged(_) => {
                answer.is_ok() && self.cluster.proposals.wait_until_known(false, self.waiter(&asked))
            }
        };
        if waits { self.wait(asked, Wait::Known(answer)) } else { reply(connection, &asked, answer, true) }
    }

    /// Deletes a local queue, and waits until every node has removed it from its topology.
    fn delete_queue(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        if self.cluster.nodes().is_cut_off() {
            return self.wait_for_map(asked);
        }
        let answer = connection.answer(asked.session, asked.request.clone(), now);
        if answer.is_ok() && self.cluster.proposals.wait_until_known(true, self.waiter(&asked)) {
            return self.wait(asked, Wait::Known(answer));
        }
        reply(connection, &asked, answer, true)
    }

    /// Run a request after which a queue may delete itself, or a reply address comes or goes.
    fn execute_and_tell_map(
        &self,
        connection: &mut Connection,
        mut asked: Asked,
        now: Time,
    ) -> Option<Event> {
        let (proposals, session) = (&self.cluster.proposals, asked.session);
        let before = proposals.last();
        let answer = match &mut asked.request {
            Request::Unsubscribe { consumer } => {
                connection.consuming().unsubscribe(*consumer, now);
                Ok(Reply::Done)
            }
            Request::CloseSession { end, unsettled } => {
                // Guests know what they have delivered.
                connection.close_session(session, &std::mem::take(unsettled), *end, now);
                let visited = self.visits.visited_by(session);
                if !visited.is_empty() {
                    return self.ask_in_turn(connection, asked, visited, Ok(Reply::Done));
                }
                Ok(Reply::Done)
            }
            request => proposals.check_room().and_then(|()| connection.answer(session, request.clone(), now)),
        };
        let has_proposed = proposals.last() != before && self.cluster.nodes().has_majority();
        if has_proposed && proposals.wait_until_known(true, self.waiter(&asked)) {
            return self.wait(asked, Wait::Known(answer));
        }
        reply(connection, &asked, answer, true)
    }
}
