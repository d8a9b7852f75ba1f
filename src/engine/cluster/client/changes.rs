//! Requests that change the cluster metadata.
//!
//! Such a request runs twice through the same code as on a single broker. The first pass stops where it would
//! change the topology, and its commands are proposed. When every node has applied them, the second pass
//! treats the change as done and completes the request: events, ownership and the response.

use super::mailbox::Outcome;
use super::requests::declares_exclusive;
use super::{Asked, Client, Wait};
use crate::cluster::map::{Change, Proposal};
use crate::session::Connection;
use crate::session::requests::{Answer, concerns_durable_state};
use crate::topology::virtual_host::{TopologyPair, VirtualHost};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Reply, Request};
use fairlead_kernel::topology::{Topology, TopologyCommand};
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

/// How far the running request has come with its change.
#[derive(Default)]
pub(super) enum Decision {
    #[default]
    None,
    /// It wants to propose these commands for that virtual host.
    Wanted(Arc<str>, Vec<TopologyCommand>),
    /// Its queue is being deleted, or has just been declared on another node.
    Overtaken,
    /// Its change is made.
    Made(TopologyPair),
}

/// Whether a request succeeds even if the other nodes do not hear of what follows from it.
fn needs_no_majority(request: &Request) -> bool {
    matches!(
        request,
        Request::CloseSession { .. } | Request::Unsubscribe { .. } | Request::SubscribeReplies { .. }
    )
}

/// Whether a request binds to an exchange that keeps its last message.
fn brings_last_message(request: &Request, topology: &Topology) -> bool {
    let (Request::Bind(binding) | Request::BindKey(binding) | Request::BindAlone(binding)) = request else {
        return false;
    };
    topology.exchange(&binding.source).is_some_and(|it| it.settings().extensions.keeps_last)
}

/// The reply to a request that is done, if it need not wait for the disk. `known` says that all nodes know of it.
pub(super) fn reply(connection: &Connection, asked: &Asked, answer: Answer, known: bool) -> Option<Event> {
    let known = known || needs_no_majority(&asked.request);
    let event = asked.reply(if known { answer } else { Err(Unavailable::Majority.into()) })?;
    if let Request::Unsubscribe { .. } = asked.request {
        connection.send_later(event);
        return None;
    }
    let store = connection.broker.store().filter(|_| concerns_durable_state(&asked.request));
    connection.delay_until_durable(store.map(|store| store.last_change()), event)
}

impl Client {
    /// Decide on a change as [`Connection::change_topology`] does. The refusal that ends the first run goes nowhere.
    pub(crate) fn decide(
        &self,
        host: &VirtualHost,
        decide: impl FnOnce(&Topology) -> Result<Vec<TopologyCommand>, Refusal>,
    ) -> Result<Option<TopologyPair>, Refusal> {
        if let Decision::Made(pair) = std::mem::take(&mut self.state.lock().decision) {
            return Ok(Some(pair));
        }
        let commands = decide(&host.topology())?;
        if commands.is_empty() {
            return Ok(None);
        }
        self.cluster.check_commands(&commands)?;
        self.cluster.proposals.check_room()?;
        self.state.lock().decision = Decision::Wanted(Arc::clone(host.name()), commands);
        Err(Unavailable::Majority.into())
    }

    /// End the running declaration, whose queue is in the map and not here. It begins again later.
    pub(crate) fn overtaken(&self) -> Refusal {
        self.state.lock().decision = Decision::Overtaken;
        Unavailable::Majority.into()
    }

    /// Begin a request again when this node is not cut off, and the map has heard of the queues deleted here.
    pub(super) fn wait_for_map(&self, asked: Asked) -> Option<Event> {
        if !self.cluster.proposals.wait_until_known(true, (Arc::clone(&self.mailbox), asked.until)) {
            self.mailbox.put(Outcome::Again);
        }
        self.wait(asked, Wait::Map)
    }

    /// Carry out a request on this node.
    pub(super) fn execute_here(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        match asked.request {
            Request::DeleteQueue { .. } if !self.cluster.nodes.load().has_majority() => {
                asked.reply(Err(Unavailable::Majority.into()))
            }
            Request::DeclareExchange { .. }
            | Request::EnsureExchange { .. }
            | Request::DeleteExchange { .. }
            | Request::DeclareQueue { .. }
            | Request::EnsureQueue { .. }
            | Request::DeleteQueue { .. }
            | Request::Bind(_)
            | Request::BindKey(_)
            | Request::BindAlone(_)
            | Request::Unbind(_)
            | Request::UnbindKey { .. } => self.change_map(connection, asked, None, now),
            _ if needs_no_majority(&asked.request) => self.execute_and_tell_map(connection, asked, now),
            request => connection.execute_permitted(asked.session, request, now),
        }
    }

    /// Run a request that may change the map: for the first time, or when its change is `made`.
    pub(super) fn change_map(
        &self,
        connection: &mut Connection,
        asked: Asked,
        made: Option<TopologyPair>,
        now: Time,
    ) -> Option<Event> {
        let proposals = &self.cluster.proposals;
        let (basis, is_made) = (proposals.basis(), made.is_some());
        // The map of a node that is cut off may be old, so it cannot show that there is nothing to do.
        let stale = !is_made && self.cluster.nodes.load().is_cut_off();
        let deletes = matches!(asked.request, Request::DeleteQueue { .. });
        if stale && deletes {
            return self.wait_for_map(asked);
        }
        let brings_last = made.as_ref().is_some_and(|(_, after)| brings_last_message(&asked.request, after));
        self.state.lock().decision = made.map_or(Decision::None, Decision::Made);
        let answer = connection.answer(asked.session, asked.request.clone(), now);
        let (decision, waiter) =
            (std::mem::take(&mut self.state.lock().decision), (Arc::clone(&self.mailbox), asked.until));
        match decision {
            Decision::Wanted(host, commands) => {
                if declares_exclusive(&asked.request) == Some(true) && !connection.is_forwarded() {
                    self.cluster.exclusive.lock().entry(connection.id).or_default();
                }
                let mut proposal = Proposal::new(basis, Change::Topology(Arc::clone(&host), commands));
                if let Request::BindAlone(binding) = &asked.request {
                    proposal.read_bindings_of(&host, &binding.source);
                }
                proposals.propose(&proposal, Some(waiter));
                self.wait(asked, Wait::Proposal)
            }
            Decision::Overtaken => self.wait_for_map(asked),
            Decision::None if stale && answer.is_ok() => self.wait_for_map(asked),
            _ if brings_last && self.ping_exchange_home() => self.wait(asked, Wait::Known(answer)),
            Decision::None | Decision::Made(_) => {
                // Somebody else may have brought this about a moment ago, and not every node may know it yet.
                if answer.is_ok() && !is_made && proposals.wait_until_known(deletes, waiter) {
                    return self.wait(asked, Wait::Known(answer));
                }
                reply(connection, &asked, answer, true)
            }
        }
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
                connection.unsubscribe(*consumer, now);
                Ok(Reply::Done)
            }
            Request::CloseSession { end, unsettled } => {
                // Guests know what they have delivered.
                connection.close_session(session, &std::mem::take(unsettled), *end, now);
                let visited = self.visited_by(session);
                if !visited.is_empty() {
                    return self.ask_in_turn(connection, asked, visited, Ok(Reply::Done));
                }
                Ok(Reply::Done)
            }
            request => proposals.check_room().and_then(|()| connection.answer(session, request.clone(), now)),
        };
        let has_proposed = proposals.last() != before && self.cluster.nodes.load().has_majority();
        if has_proposed && proposals.wait_until_known(true, (Arc::clone(&self.mailbox), asked.until)) {
            return self.wait(asked, Wait::Known(answer));
        }
        reply(connection, &asked, answer, true)
    }
}
