//! A client's side of the transactions that this node coordinates. `cluster::transaction` has the protocol.

use super::{Asked, Client, Wait};
use crate::cluster::context::Node;
use crate::cluster::transaction::branches::decider_of;
use crate::cluster::transaction::coordinator::{Failure, Transaction};
use crate::cluster::transaction::shares::{Shares, check_available, divide};
use crate::model::Place;
use crate::queue::Scratch;
use crate::runtime::budget;
use crate::runtime::counters::Counter;
use crate::services::Services;
use crate::session::{Answer, Connection, RoutedPublishes};
use crate::store::group::BranchRecord;
use crate::transaction::{BranchCell, FAILED, TakenBranch, WaitingPublish, outcome_after};
use fairlead_kernel::branch::{BranchStep, Standing};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Outcome, Reply, Request, Unsettled};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn settlements_of(asked: &Asked) -> &[(Outcome, Vec<Unsettled>)] {
    if let Request::Commit { settlements } = &asked.request { settlements } else { &[] }
}

fn count_published(services: &Services, publishes: &[WaitingPublish]) {
    services.counters().add(Counter::Published, publishes.len() as u64);
    services.counters().add(Counter::PublishedBytes, publishes.iter().map(|it| it.body_bytes() as u64).sum());
}

impl Client {
    pub(super) fn node(&self, connection: &Connection) -> Node {
        Node { services: connection.caller().shared_services(), cluster: Arc::clone(&self.cluster) }
    }

    /// Routes a transaction's publishes, and divides its work among the places.
    fn divide(
        &self,
        (connection, session): (&mut Connection, SessionId),
        publishes: &[WaitingPublish],
        accepted: &[Unsettled],
        now: Time,
    ) -> Result<(RoutedPublishes, Shares), Refusal> {
        let routed = connection.routed_transacting().route(session, publishes, now)?;
        let limit = connection.caller().services().runtime().memory().share(budget::COPIES_FOR_GROUPS);
        let shares = divide(&self.cluster, &routed, self.by_node(accepted), (limit, now))?;
        Ok((routed, shares))
    }

    /// Counts the publishes against the credit of their places.
    fn note_published(&self, shares: &Shares) {
        let nodes = self.cluster.nodes();
        let peers = shares
            .iter()
            .filter(|(_, share)| share.has_publishes())
            .filter_map(|(place, _)| nodes.peers.get(place.as_ref()?));
        self.publishing.used.lock().extend(peers.map(|peer| (peer.place, Arc::clone(peer))));
    }

    /// Commits a session's transaction. Its rejections and releases follow as ordinary settlements.
    pub(super) fn coordinate_commit(
        &self,
        connection: &mut Connection,
        asked: Asked,
        publishes: Vec<WaitingPublish>,
        now: Time,
    ) -> Option<Event> {
        let (node, session) = (self.node(connection), asked.session);
        let accepted: Vec<Unsettled> = settlements_of(&asked)
            .iter()
            .filter(|(outcome, _)| *outcome == Outcome::Accepted)
            .flat_map(|(_, some)| some)
            .copied()
            .collect();
        let planned =
            self.divide((connection, session), &publishes, &accepted, now).and_then(|(routed, shares)| {
                let own_group = shares.keys().find_map(|place| {
                    if let Some(Place::Group(group)) = place { Some(*group) } else { None }
                });
                Ok((
                    own_group.or_else(|| self.cluster.groups.nearest()).ok_or(Unavailable::Leader)?,
                    routed,
                    shares,
                ))
            });
        let (decider, routed, shares) = match planned {
            Ok(planned) => planned,
            Err(refusal) => {
                self.settle(connection, session, outcome_after(&refusal), &accepted, now);
                return self.conclude_commit(connection, &asked, Vec::new(), Err(refusal), now);
            }
        };
        self.note_published(&shares);
        let transaction = Transaction::begin(
            &self.context.transactions,
            node.services.queues().next_transaction(),
            decider,
        );
        let ended =
            transaction.end(node.clone(), (connection, session), (shares, BTreeMap::new()), None, now);
        self.start_task(&asked, async move {
            ended.await?;
            if let Some(effects) = routed.side_effects {
                Scratch::with(|scratch| effects.apply(&node.services, scratch));
            }
            count_published(&node.services, &publishes);
            Ok(Reply::Done)
        });
        self.wait(asked, Wait::Commit(routed.returned))
    }

    /// Answers a commit whose accepted deliveries are already settled or requeued.
    pub(super) fn conclude_commit(
        &self,
        connection: &mut Connection,
        asked: &Asked,
        returned: Vec<Event>,
        answer: Answer,
        now: Time,
    ) -> Option<Event> {
        for (outcome, deliveries) in
            settlements_of(asked).iter().filter(|(outcome, _)| *outcome != Outcome::Accepted)
        {
            self.settle(
                connection,
                asked.session,
                answer.as_ref().map_or_else(outcome_after, |_| *outcome),
                deliveries,
                now,
            );
        }
        match &answer {
            Ok(_) => {
                connection.requester().sessions.open(asked.session).count_commit();
                returned.into_iter().for_each(|event| connection.caller().send_later(event));
            }
            // The outcome may be unknown, which clients understand only from the loss of their connection.
            Err(refusal @ Refusal::Unavailable(Unavailable::Leader | Unavailable::Requeued)) => {
                self.handle.disconnect(refusal)
            }
            Err(_) => {}
        }
        connection.caller().send_later(Event::Reply { session: asked.session, result: answer });
        None
    }

    /// Adds deliveries of another place to a branch of this node, or requeues them if the branch cannot take
    /// them.
    pub(super) fn accept_remotely(
        &self,
        (connection, session): (&Connection, SessionId),
        branch: &Arc<BranchCell>,
        place: Place,
        deliveries: Vec<Unsettled>,
        now: Time,
    ) {
        let (coordinator, id) = (
            connection.caller().services().coordinator(),
            (branch.number, decider_of(&self.cluster, &branch.xid)),
        );
        let hand_over = || {
            self.context.branches.accept(
                &self.cluster,
                &self.context.transactions,
                id,
                place,
                (connection.id(), session),
                deliveries.clone(),
            )
        };
        if !coordinator.accept_remotely(branch, (session, deliveries.len()), now, hand_over) {
            self.visits.tell_request(
                connection,
                place,
                session,
                Request::Settle { outcome: FAILED, deliveries },
            );
        }
    }

    /// The branch of this node that a request prepares, so that every node can complete it. A commit in one phase needs
    /// a group only if the branch has work elsewhere.
    pub(super) fn branch_to_coordinate(
        &self,
        connection: &Connection,
        asked: &Asked,
    ) -> Option<Arc<BranchCell>> {
        let (
            caller,
            Request::Branch {
                xid,
                step: step @ (BranchStep::Prepare | BranchStep::Commit { one_phase: true }),
            },
        ) = (connection.caller(), &asked.request)
        else {
            return None;
        };
        let branch = caller
            .services()
            .coordinator()
            .branch(caller.host()?, xid)
            .ok()
            .filter(|it| self.cluster.groups.exist() && caller.asker().may_use(it.owner.as_ref()))?;
        let (publishes, has_remote_parts) = branch.peek_work();
        let publishes: Vec<_> = publishes.iter().map(|publish| publish.as_publish(asked.session)).collect();
        (matches!(step, BranchStep::Prepare)
            || has_remote_parts
            || self
                .reached_by(caller, &publishes)
                .is_ok_and(|reach| reach.places.iter().any(Option::is_some)))
        .then_some(branch)
    }

    pub(super) fn coordinate_branch(
        &self,
        connection: &mut Connection,
        asked: Asked,
        cell: Arc<BranchCell>,
        now: Time,
    ) -> Option<Event> {
        let (node, session, decider) =
            (self.node(connection), asked.session, decider_of(&self.cluster, &cell.xid));
        let one_phase = matches!(asked.request, Request::Branch { step: BranchStep::Commit { .. }, .. });
        let TakenBranch { publishes, accepted, bytes } =
            match node.services.coordinator().take_branch(&cell, one_phase) {
                Ok(Some(taken)) => taken,
                Ok(None) => return connection.execute_locally(session, asked.request, now),
                Err(refusal) => return asked.reply(Err(refusal)),
            };
        let transaction = self
            .context
            .branches
            .take(cell.number)
            .unwrap_or_else(|| Transaction::begin(&self.context.transactions, cell.number, decider));
        // Returned messages are dropped, because their publisher may have disconnected.
        let (routed, shares) = match check_available(&self.cluster, Place::Group(decider), now)
            .and_then(|()| self.divide((connection, session), &publishes, &[], now))
        {
            Ok(divided) => divided,
            Err(refusal) => {
                node.services.coordinator().requeue_accepted(accepted, outcome_after(&refusal), now);
                return asked.reply(end_branch(
                    &node.services,
                    &cell,
                    one_phase,
                    Err(transaction.fail(&node, refusal)),
                ));
            }
        };
        let record = (!one_phase).then(|| {
            let remote = transaction.accepted_from().filter_map(|id| node.services.queues().get(id));
            let cells = routed
                .targets
                .iter()
                .map(|(cell, _)| cell)
                .chain(accepted.values().map(|(cell, _)| cell))
                .cloned()
                .chain(remote);
            let queues =
                cells.map(|cell| Arc::clone(&cell.name)).collect::<BTreeSet<_>>().into_iter().collect();
            BranchRecord {
                host: Arc::clone(cell.host.name()),
                xid: cell.xid.clone(),
                owner: cell.owner.clone(),
                queues,
                bytes,
            }
        });
        self.note_published(&shares);
        let ended = transaction.end(node.clone(), (connection, session), (shares, accepted), record, now);
        self.start_task(&asked, async move {
            let result = ended.await.inspect(|()| count_published(&node.services, &publishes));
            if let (Ok(()), Some(effects)) = (&result, routed.side_effects) {
                Scratch::with(|scratch| effects.apply(&node.services, scratch));
            }
            end_branch(&node.services, &cell, one_phase, result)
        });
        self.wait(asked, Wait::Task)
    }
}

/// Ends this node's record of a branch, and returns the answer for its transaction manager.
fn end_branch(
    services: &Services,
    cell: &Arc<BranchCell>,
    one_phase: bool,
    result: Result<(), Failure>,
) -> Answer {
    let refusal = if let Err(Failure::RolledBack(refusal)) = &result { Some(refusal) } else { None };
    services.coordinator().release_branch(cell, one_phase, refusal, services.clock().now());
    match result {
        Ok(()) => {
            services
                .counters()
                .add(if one_phase { Counter::BranchesCommitted } else { Counter::BranchesPrepared }, 1);
            Ok(Reply::Branch(Standing::Sound))
        }
        Err(Failure::RolledBack(_)) => Ok(Reply::Branch(Standing::RolledBack)),
        Err(unknown @ Failure::Unknown) => Err(unknown.into()),
    }
}
