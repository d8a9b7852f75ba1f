//! Decides which node executes a request.
//!
//! A request that names a queue or a consumer goes to the queue's owner node. Settlements are split by node.
//! A request for a whole session is executed locally, and then on each node that the session has used.

use super::absent_owner::is_repeatable;
use super::forwarded::dispatch_forwarded;
use super::moved_queues::waits_for_move;
use super::transactions::{Needs, Reach};
use super::{Asked, Client, Wait};
use crate::cluster::link::handle::Recipient;
use crate::cluster::link::mailbox::Outcome;
use crate::cluster::link::nodes::owner_of;
use crate::cluster::request::{declared_settings, declares_exclusive, queue_of};
use crate::cluster::settings::REQUEST_TIMEOUT;
use crate::cluster::wire::calls::Call;
use crate::model::Place;
use crate::session::{Answer, Connection};
use crate::store::outlives_restart;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{ClaimScope, Event, Reply, Request, Unsettled};
use fairlead_kernel::{ConsumerId, Refusal, SessionId, Time, session};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a claim of a client id waits for the answers of other nodes.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    pub(super) fn dispatch(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let closing = connection.caller().services().queues().closing().enter();
        if !closing.is_empty() && waits_for_move(connection.caller(), &asked.request, &closing) {
            return self.wait_for_move(connection, asked);
        }
        if let Some(branch) = self.branch_to_coordinate(connection, &asked) {
            return self.coordinate_branch(connection, asked, branch, now);
        }
        match &self.returns {
            Some(returns) => dispatch_forwarded(self, returns, connection, asked, now),
            None if queue_of(&asked.request).is_some() => self.dispatch_by_queue(connection, asked, now),
            None => self.dispatch_by_kind(connection, asked, now),
        }
    }

    /// Dispatches a client's request that names no queue.
    fn dispatch_by_kind(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let session = asked.session;
        match asked.request {
            Request::Settle { outcome, deliveries } => {
                return self.settle(connection, session, outcome, &deliveries, now);
            }
            Request::Unsubscribe { consumer }
            | Request::Grant { consumer, .. }
            | Request::TakeCredit { consumer }
            | Request::Flush { consumer } => {
                return self.control_consumer(connection, consumer, asked, now);
            }
            Request::SetCredit { consumer, limit, drain } => {
                self.consumers.set_credit(&self.visits, connection, (session, consumer), limit, drain, now);
                return None;
            }
            Request::Modify { deliveries, failed, undeliverable_here, annotations, due } => {
                let part = |deliveries| Request::Modify {
                    deliveries,
                    failed,
                    undeliverable_here,
                    annotations: annotations.clone(),
                    due,
                };
                return self.split_by_node(connection, session, &deliveries, part, now);
            }
            Request::KeepDeliveries { deliveries } => {
                let part = |deliveries| Request::KeepDeliveries { deliveries };
                return self.split_by_node(connection, session, &deliveries, part, now);
            }
            Request::UseProtocol(origin) => {
                self.consumers.set_absolute_credit(origin.traits().has_absolute_credit)
            }
            Request::CloseSession { .. } => {
                self.consumers.remove_session(session);
            }
            Request::SetSessionWindow { .. } => {
                for node in self.visits.visited_by(session) {
                    self.visits.tell_request(connection, node, session, asked.request.clone());
                }
            }
            Request::Acquire { ref deliveries } => {
                let nodes = self.by_node(deliveries).into_keys().flatten().collect();
                let here = connection.consuming().acquire(deliveries, now);
                return self.ask_in_turn(connection, asked, nodes, Ok(here));
            }
            // Only its home knows a deleted queue whose messages are still leaving.
            Request::IsAlternate { ref name } => {
                let (nodes, here) = (
                    self.cluster.nodes().node_peers().map(|peer| peer.place).collect(),
                    connection.queries().is_alternate(name),
                );
                return self.ask_in_turn(connection, asked, nodes, here);
            }

            Request::Branch { .. } | Request::RecoverBranches => {
                return self.branch_step(connection, asked, now);
            }
            Request::Commit { .. } => return self.commit(connection, asked, now),
            Request::ClaimClientId(scope) => return self.claim_client_id(connection, asked, scope, now),
            Request::AwaitPublishes => return self.await_publishes(asked),
            local_request!() => {}
            // Of these, only a binding between two exchanges names no queue.
            queue_request!()
            | Request::EnsureQueue { .. }
            | Request::DeleteQueue { .. }
            | Request::Subscribe { .. }
            | Request::Get { .. } => {}
        }
        self.execute_here(connection, asked, now)
    }

    fn dispatch_by_queue(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let (proposals, nodes) = (&self.cluster.proposals, self.cluster.nodes());
        let (index, basis) = (proposals.index(), proposals.basis());
        let host = match connection.caller().opened_host() {
            Ok(host) => host,
            Err(refusal) => return asked.reply(Err(refusal)),
        };
        let queue = queue_of(&asked.request).and_then(|name| host.topology().queue(name).cloned());
        let home = queue.as_ref().and_then(|queue| nodes.home_of(queue.id()));
        let role = connection.caller().role();
        match (queue, home) {
            (Some(queue), Some(node)) => {
                if !nodes.peers.contains_key(&node)
                    && !outlives_restart(queue.settings())
                    && nodes.has_majority()
                {
                    // The queue is about to go with its run.
                    proposals.wait_behind(index, self.waiter(&asked));
                    return self.wait(asked, Wait::Map);
                }
                let is_absent = match node {
                    // Other requests wait for the group's next leader.
                    Place::Group(group)
                        if role.is_command()
                            && super::absent_owner::is_plain_deletion(&asked.request)
                            && self.cluster.groups.lacks_majority(&nodes, group) =>
                    {
                        true
                    }
                    _ => !nodes.peers.contains_key(&node) && outlives_restart(queue.settings()),
                };
                if is_absent || matches!(asked.request, Request::Subscribe { .. }) {
                    let Some(cell) = connection.caller().services().queues().get(queue.id()) else {
                        // The queue was deleted a moment ago.
                        return self.wait_for_map(asked);
                    };
                    if is_absent {
                        return self.execute_without_owner(connection, asked, (cell, node), basis, now);
                    }
                    self.consumers.add(connection, &asked, (cell, node), false);
                }
                return self.forward_request(connection, asked, node, false);
            }
            (Some(queue), None) if self.cluster.deleted.lock().contains(&queue.id()) => {
                return self.wait_for_map(asked);
            }
            (None, _) => match self.chosen_owner(&asked.request) {
                Ok(Some(node)) => return self.forward_request(connection, asked, node, true),
                Ok(None) => {}
                Err(refusal) => return asked.reply(Err(refusal)),
            },
            _ => {}
        }
        self.execute_here(connection, asked, now)
    }

    /// The other node that has to create the queue of a declaration, if there is one.
    fn chosen_owner(&self, request: &Request) -> Result<Option<Place>, Refusal> {
        let Some(settings) = declared_settings(request).filter(|it| it.exclusive.is_none()) else {
            return Ok(None);
        };
        let nodes = self.cluster.nodes();
        Ok(self
            .cluster
            .placer()
            .chosen_node(settings)?
            .filter(|node| Some(*node) != nodes.own)
            .map(Place::Node))
    }

    /// Claims a client id here, and then on every linked node.
    fn claim_client_id(
        &self,
        connection: &Connection,
        asked: Asked,
        scope: ClaimScope,
        now: Time,
    ) -> Option<Event> {
        let claim = match connection.caller().claim_client_id(scope, now) {
            Ok((claim, Ok(()))) if scope != ClaimScope::Generated => claim,
            Ok((_, result)) => return asked.reply(result.map(|()| Reply::Done)),
            Err(refusal) => return asked.reply(Err(refusal)),
        };
        let calls: Vec<_> = self
            .cluster
            .nodes()
            .node_peers()
            .map(|peer| peer.call(Call::ClaimClientId(claim.clone())))
            .collect();
        let (deadline, mut ticks) = (now.after(CLAIM_TIMEOUT), self.cluster.ticks.subscribe());
        self.start_task(&asked, async move {
            for call in calls {
                // A silent node must not keep clients out. The queue of a stored session has one consumer in any case.
                let refusal = tokio::select! {
                    biased;
                    result = call => result.err(),
                    _ = ticks.wait_for(|now| *now >= deadline) => None,
                };
                if let Some(refusal) = refusal.filter(|refusal| !refusal.is_outage()) {
                    return Err(refusal);
                }
            }
            Ok(Reply::Done)
        });
        self.wait(asked, Wait::Task)
    }

    fn await_publishes(&self, asked: Asked) -> Option<Event> {
        let (nodes, places) = (self.cluster.nodes(), std::mem::take(&mut *self.publishing.unawaited.lock()));
        let barriers: Vec<_> =
            places.iter().filter_map(|place| Some(nodes.peers.get(place)?.call(Call::Barrier))).collect();
        if barriers.is_empty() {
            return asked.reply(Ok(Reply::Done));
        }
        self.start_task(&asked, async move {
            for barrier in barriers {
                // A link that has failed delivers no more publishes either.
                let _ = barrier.await;
            }
            Ok(Reply::Done)
        });
        self.wait(asked, Wait::Task)
    }

    /// Why the wait of a request for the cluster metadata has timed out.
    pub(super) fn cause_of_timeout(&self, connection: &Connection, request: &Request) -> Refusal {
        let (nodes, named) = (self.cluster.nodes(), connection.caller().host().zip(queue_of(request)));
        let owner = named.and_then(|(host, name)| nodes.home_of(host.topology().queue(name)?.id()));
        // The other nodes keep the queues of a node that only this one cannot reach.
        let unlinked = owner.filter(|owner| nodes.has_majority() && !nodes.peers.contains_key(owner));
        unlinked.map_or(Unavailable::Majority.into(), |owner| nodes.away(owner))
    }

    /// Have another node carry a request out, and answer the client.
    pub(super) fn forward_request(
        &self,
        connection: &mut Connection,
        asked: Asked,
        node: Place,
        create: bool,
    ) -> Option<Event> {
        if let Request::Unsubscribe { consumer } = asked.request {
            connection.subscriptions().mark_cancelled(consumer);
        }
        self.ask(connection, node, &asked, create, true);
        self.wait(asked, Wait::Node(node))
    }

    /// Go on with a request that was forwarded.
    pub(super) fn heard_from(
        &self,
        connection: &mut Connection,
        asked: Asked,
        node: Place,
        outcome: Outcome,
        now: Time,
    ) -> Option<Event> {
        match (&asked.request, matches!(outcome, Outcome::Answered(Ok(_)))) {
            (Request::Subscribe { consumer, .. }, false) => {
                connection.subscriptions().forget(*consumer);
                self.consumers.remove(*consumer);
            }
            (Request::Subscribe { consumer, .. }, true) => {
                if let Some(consumer) = connection.subscriptions().get_mut(*consumer) {
                    consumer.set_slot(self.mailbox(&asked).slot.lock().take().unwrap_or(Slot::REMOTE));
                }
            }
            (Request::Commit { .. }, true) => {
                connection.requester().sessions.open(asked.session).count_commit()
            }
            _ => {}
        }
        let nodes = self.cluster.nodes();
        let may_repeat = || {
            let host = connection.caller().host().zip(queue_of(&asked.request));
            match host
                .and_then(|(host, name)| Some(outlives_restart(host.topology().queue(name)?.settings())))
            {
                Some(true) => is_repeatable(&asked.request),
                None if self.chosen_owner(&asked.request) != Ok(None) => false,
                // The queue is deleted with its node's incarnation, so its name is free soon.
                Some(false) | None => declares_exclusive(&asked.request).is_some() && nodes.has_majority(),
            }
        };
        match outcome {
            Outcome::Answered(_) => None,
            Outcome::Again if now < asked.until => self.dispatch(connection, asked, now),
            // The consumer has ended with the link.
            Outcome::Lost if matches!(asked.request, Request::Unsubscribe { .. }) => {
                connection
                    .caller()
                    .send_later(Event::Reply { session: asked.session, result: Ok(Reply::Done) });
                None
            }
            Outcome::Lost if !self.handle.is_disconnected() && may_repeat() => {
                self.dispatch(connection, Asked { until: now.after(REQUEST_TIMEOUT), ..asked }, now)
            }
            Outcome::Lost | Outcome::Again | Outcome::Agreed(_) | Outcome::NoMajority => {
                asked.reply(Err(nodes.away(node)))
            }
        }
    }

    /// Ask these nodes one after the other, and join their answers to this node's.
    pub(super) fn ask_in_turn(
        &self,
        connection: &mut Connection,
        asked: Asked,
        nodes: Vec<Place>,
        so_far: Answer,
    ) -> Option<Event> {
        let Some(node) = nodes.last() else { return asked.reply(so_far) };
        self.ask(connection, *node, &asked, false, false);
        self.wait(asked, Wait::Round(nodes, so_far))
    }

    pub(super) fn go_on_in_round(
        &self,
        connection: &mut Connection,
        asked: Asked,
        mut nodes: Vec<Place>,
        so_far: Answer,
        outcome: Outcome,
    ) -> Option<Event> {
        let node = nodes.pop()?;
        let answer = match outcome {
            Outcome::Answered(answer) => answer,
            Outcome::Lost | Outcome::Again | Outcome::Agreed(_) | Outcome::NoMajority => {
                Err(self.cluster.nodes().away(node))
            }
        };
        let joined = match (&asked.request, so_far, answer) {
            (Request::CloseSession { .. }, so_far, _) => {
                self.state.lock().branches.remove(&asked.session);
                self.visits.end_visit_of(node, asked.session);
                so_far
            }
            (Request::Branch { .. }, so_far, answer) => {
                self.join_branch_answers(&asked, node, &mut nodes, so_far, answer)
            }
            (_, Ok(Reply::Branches(some)), Ok(Reply::Branches(more))) => {
                Ok(Reply::Branches([some, more].concat()))
            }
            (_, Ok(Reply::Acquired { sequences }), Ok(Reply::Acquired { sequences: more })) => {
                Ok(Reply::Acquired {
                    sequences: sequences.into_iter().zip(more).map(|(one, other)| one.or(other)).collect(),
                })
            }
            (_, Ok(Reply::IsAlternate(true)), _) => Ok(Reply::IsAlternate(true)),
            (_, so_far, answer) => so_far.and(answer),
        };
        self.ask_in_turn(connection, asked, nodes, joined)
    }

    /// Deliveries by the node of their queue; `None` is this one.
    pub(super) fn by_node(&self, deliveries: &[Unsettled]) -> BTreeMap<Option<Place>, Vec<Unsettled>> {
        let (nodes, mut by_node) = (self.cluster.nodes(), BTreeMap::<_, Vec<_>>::new());
        for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
            by_node.entry(nodes.home_of(of_queue[0].queue)).or_default().extend_from_slice(of_queue);
        }
        by_node
    }

    /// Executes a request without a reply on each node that has some of these deliveries.
    fn split_by_node(
        &self,
        connection: &mut Connection,
        session: SessionId,
        deliveries: &[Unsettled],
        part: impl Fn(Vec<Unsettled>) -> Request,
        now: Time,
    ) -> Option<Event> {
        for (node, deliveries) in self.by_node(deliveries) {
            match node {
                Some(place) => self.visits.tell_request(connection, place, session, part(deliveries)),
                None => drop(connection.execute_locally(session, part(deliveries), now)),
            }
        }
        None
    }

    pub(super) fn settle(
        &self,
        connection: &mut Connection,
        session: SessionId,
        mut outcome: session::Outcome,
        deliveries: &[Unsettled],
        now: Time,
    ) -> Option<Event> {
        let by_node = self.by_node(deliveries);
        let mut refused = None;
        if outcome == session::Outcome::Accepted
            && connection.requester().sessions.branch_of(session).is_some_and(|it| !it.takes_work())
        {
            outcome = session::Outcome::Released { delivered: true };
        }
        if outcome == session::Outcome::Accepted
            && let Err(refusal) = self.place_branch(&mut connection.requester(), session, |caller| {
                self.check_not_moving(caller, deliveries)?;
                Ok(Reach { places: by_node.keys().copied().collect(), needs: Needs::Guest, copied_bytes: 0 })
            })
        {
            outcome = session::Outcome::Returned;
            refused = Some(Event::PublishRefused { session, refusal });
        }
        let branch = connection
            .requester()
            .sessions
            .branch_of(session)
            .filter(|_| outcome == session::Outcome::Accepted)
            .cloned();
        for (node, deliveries) in by_node {
            match (node, &branch) {
                (Some(place), Some(branch)) => {
                    self.accept_remotely((connection, session), branch, place, deliveries, now)
                }
                (Some(place), None) => self.visits.tell_request(
                    connection,
                    place,
                    session,
                    Request::Settle { outcome, deliveries },
                ),
                (None, _) => {
                    drop(connection.execute_locally(session, Request::Settle { outcome, deliveries }, now))
                }
            }
        }
        refused
    }

    /// Send a request that has an answer. The mailbox gets that, or hears that the node is lost.
    pub(super) fn ask(
        &self,
        connection: &mut Connection,
        node: Place,
        asked: &Asked,
        create: bool,
        direct: bool,
    ) {
        let recipient = Recipient { mailbox: self.mailbox(asked), is_direct: direct };
        self.visits.send_request(connection, (node, asked.session), asked.request.clone(), create, recipient);
    }

    /// Executes a request for a consumer on the node of its queue.
    pub(super) fn control_consumer(
        &self,
        connection: &mut Connection,
        id: ConsumerId,
        asked: Asked,
        now: Time,
    ) -> Option<Event> {
        if let Request::Unsubscribe { .. } = asked.request {
            self.handle.forget_drain(asked.session, id);
        }
        if self.consumers.control_detached(connection, id, &asked) {
            return None;
        }
        let Some(owner) = connection.subscriptions().get(id).and_then(|it| owner_of(it.cell())) else {
            return self.execute_here(connection, asked, now);
        };
        if let Request::Grant { .. } = asked.request {
            self.visits.tell_request(connection, owner.place, asked.session, asked.request);
            return None;
        }
        self.forward_request(connection, asked, owner.place, false)
    }
}
