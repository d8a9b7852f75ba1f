//! Decides where a transaction ends.
//!
//! A session's transaction is buffered here. If all its queues are on one other node, it is sent to that node
//! as a whole on commit. Otherwise this node coordinates it, which needs groups. A branch of a distributed
//! transaction starts here, and stays here if there are groups. Without groups, it moves to the node of its
//! first message. Requests for a branch that is not on this node are offered to the groups and to all other
//! nodes, so a transaction manager may use any node.
//!
//! Only the sequencer node routes for exchanges that number or retain messages, so a transaction that
//! publishes to one always goes to that node.

use super::{Asked, Client, Wait};
use crate::cluster::link::nodes::owner_of;
use crate::cluster::transaction::branches::{prepared_branches, step_prepared};
use crate::cluster::transaction::coordinator::repeat_commits;
use crate::cluster::wire::{Record, ToGuest};
use crate::model::Place;
use crate::queue::Scratch;
use crate::session::{Answer, Batch, Caller, Connection, Requester};
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing};
use fairlead_kernel::session::{Event, Outcome, Publish, Reply, Request, Unsettled};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The places that some work touches.
pub(super) struct Reach {
    /// `None` is this node.
    pub(super) places: BTreeSet<Option<Place>>,
    pub(super) needs: Needs,
    /// The bytes of the publishes in all but their first queues.
    pub(super) copied_bytes: u64,
}

/// What restricts the node that can take some work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    Nothing,
    /// The work has publishes that only this other node can route.
    Sequencer(Place),
    /// The work has accepted deliveries, which only the client's own node can pass to any place.
    Guest,
}

/// Where a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Site {
    /// In this node's own queues.
    Here,
    Node(Place),
    Coordinated,
}

/// Whether an answer says that its node does not have the branch.
fn is_elsewhere(answer: &Answer) -> bool {
    matches!(
        answer,
        Err(Refusal::Branch(BranchFault::Unknown | BranchFault::NotSuspended | BranchFault::NotAssociated))
    )
}

impl Client {
    /// The nodes whose queues these publishes reach, or that route for their exchanges.
    pub(super) fn reached_by(&self, caller: &Caller, publishes: &[Publish<'_>]) -> Result<Reach, Refusal> {
        let (mut events, mut touched, nodes) = (Vec::new(), BTreeSet::new(), self.cluster.nodes());
        let (mut needs, mut copied_bytes) = (Needs::Nothing, 0);
        if let Some(mut batch) = Batch::new(caller, publishes, caller.services().clock().now(), &mut events) {
            for publish in publishes {
                let found = Scratch::with(|scratch| {
                    self.publishing.find_existing_queues(publish, &mut batch, scratch)
                })?;
                touched.extend(found.cells.iter().map(|cell| owner_of(cell).map(|owner| owner.place)));
                copied_bytes +=
                    (publish.message.content_bytes() * found.cells.len().saturating_sub(1)) as u64;
                if found.remembers {
                    touched.insert(nodes.exchange_home());
                    needs = nodes.exchange_home().map_or(Needs::Nothing, Needs::Sequencer);
                }
            }
        }
        Ok(Reach { places: touched, needs, copied_bytes })
    }

    pub(super) fn send_transacted(
        &self,
        requester: &Requester<'_>,
        node: Place,
        session: SessionId,
        publishes: &[Publish<'_>],
    ) -> Result<(), Refusal> {
        let peer = self.visits.visit(requester, node, session)?;
        // If the link ends now, a new guest must not commit the rest.
        self.handle.hold(node, session);
        repeat_commits(&self.cluster, &self.context.transactions, node);
        for publish in publishes {
            peer.write(|writer| {
                writer.publish(publish);
                Record::ToGuest(requester.caller.id(), ToGuest::Transacted(session))
            });
        }
        self.publishing.used.lock().insert(node, peer);
        Ok(())
    }

    /// Where a session's transaction ends, unless it is refused.
    fn site_of(
        &self,
        connection: &Connection,
        publishes: &[Publish<'_>],
        deliveries: &[Unsettled],
        now: Time,
    ) -> Result<Site, Refusal> {
        let caller = connection.caller();
        self.check_not_moving(caller, deliveries)?;
        let (Reach { mut places, needs, copied_bytes }, settled) =
            (self.reached_by(caller, publishes)?, self.by_node(deliveries));
        // Only the client's own node has its quota.
        if !publishes.is_empty() {
            connection.check_room(publishes, copied_bytes, now)?;
        }
        places.extend(settled.keys());
        let (has_groups, may_forward) = (self.cluster.groups.exist(), !caller.role().is_forwarded());
        match (&Vec::from_iter(places)[..], needs) {
            ([] | [None], _) => Ok(Site::Here),
            ([Some(node @ Place::Node(_))], _) if may_forward => Ok(Site::Node(*node)),
            (_, Needs::Sequencer(node))
                if has_groups && may_forward && settled.keys().all(|place| *place == Some(node)) =>
            {
                Ok(Site::Node(node))
            }
            (_, Needs::Nothing) if has_groups => Ok(Site::Coordinated),
            _ => Err(Refusal::SeveralNodes),
        }
    }

    pub(super) fn commit(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let (session, Request::Commit { settlements }) = (asked.session, &asked.request) else { return None };
        // A partitioned node must not route, so the commit waits as other publishes do.
        if self.cluster.nodes().is_cut_off()
            && !connection.requester().sessions.open(session).transaction().publishes().is_empty()
        {
            return self.wait_for_map(asked);
        }
        let deliveries: Vec<Unsettled> = settlements.iter().flat_map(|(_, some)| some).copied().collect();
        let services = connection.caller().shared_services();
        let buffered = std::mem::take(connection.requester().sessions.open(session).transaction());
        let publishes: Vec<_> =
            buffered.publishes().iter().map(|publish| publish.as_publish(session)).collect();
        let site = self.site_of(connection, &publishes, &deliveries, now).and_then(|site| {
            if let Site::Node(node) = site {
                self.send_transacted(&connection.requester(), node, session, &publishes)?;
            }
            Ok(site)
        });
        let transaction = connection.requester().sessions.open(session).transaction();
        *transaction = buffered;
        let publishes =
            if site == Ok(Site::Here) { Vec::new() } else { transaction.take(services.runtime()) };
        match site {
            Ok(Site::Here) => self.execute_here(connection, asked, now),
            Ok(Site::Node(node)) => self.forward_request(connection, asked, node, false),
            Ok(Site::Coordinated) => self.coordinate_commit(connection, asked, publishes, now),
            Err(refusal) => self.refuse(connection, &asked, refusal, now),
        }
    }

    /// Refuses a request. The transaction of a commit is rolled back.
    pub(super) fn refuse(
        &self,
        connection: &mut Connection,
        asked: &Asked,
        refusal: Refusal,
        now: Time,
    ) -> Option<Event> {
        if let Request::Commit { settlements } = &asked.request {
            let services = connection.caller().shared_services();
            connection.requester().sessions.open(asked.session).transaction().take(services.runtime());
            // The refusal ends the session, and its adapter does not have these deliveries any more.
            let deliveries: Vec<Unsettled> = settlements.iter().flat_map(|(_, some)| some).copied().collect();
            self.settle(connection, asked.session, Outcome::Returned, &deliveries, now);
        }
        asked.reply(Err(refusal))
    }

    /// Have a session's branch, if it has one, on the node that its next work touches. Returns that node if
    /// it is
    /// another one.
    pub(super) fn place_branch(
        &self,
        requester: &mut Requester<'_>,
        session: SessionId,
        reach: impl FnOnce(&Caller) -> Result<Reach, Refusal>,
    ) -> Result<Option<Place>, Refusal> {
        self.follow_branch(requester, session)?;
        let present = self.state.lock().branches.get(&session).map(|(node, _)| *node);
        if requester.caller.role().is_forwarded()
            || (present.is_none() && requester.sessions.branch_of(session).is_none())
        {
            return Ok(None);
        }
        let (Reach { places, needs, .. }, has_groups) =
            (reach(requester.caller)?, self.cluster.groups.exist());
        let node = match (&Vec::from_iter(places)[..], needs, present) {
            ([], ..) => return Ok(present),
            ([node], ..) if *node == present => return Ok(present),
            (_, Needs::Nothing, _) | (_, Needs::Guest, None) if has_groups => return Ok(present),
            (_, Needs::Sequencer(node), Some(present)) if has_groups && node == present => {
                return Ok(Some(node));
            }
            (_, Needs::Sequencer(node), None) if has_groups => node,
            ([Some(node)], _, None) => *node,
            _ => return Err(Refusal::SeveralNodes),
        };
        self.move_branch(requester, session, node).map(|()| Some(node))
    }

    /// Join a session's branch on the node to which another of its sessions has moved it, if one has.
    fn follow_branch(&self, requester: &mut Requester<'_>, session: SessionId) -> Result<(), Refusal> {
        let moved_to = requester.sessions.branch_of(session).and_then(|branch| branch.moved_to());
        moved_to
            .filter(|_| !requester.caller.role().is_forwarded())
            .map_or(Ok(()), |node| self.move_branch(requester, session, node))
    }

    fn move_branch(
        &self,
        requester: &mut Requester<'_>,
        session: SessionId,
        node: Place,
    ) -> Result<(), Refusal> {
        let (peer, id) = (self.visits.visit(requester, node, session)?, requester.caller.id());
        self.handle.hold(node, session);
        let xid = requester.sessions.open(session).branches().move_to(
            requester.caller.services().coordinator(),
            node,
            |xid, seconds| {
                peer.send(Record::ToGuest(id, ToGuest::Branch(session, xid.clone(), seconds)));
            },
        );
        self.state.lock().branches.insert(session, (node, xid.ok_or(Refusal::SeveralNodes)?));
        Ok(())
    }

    pub(super) fn branch_step(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let nodes = self.cluster.nodes();
        let others =
            nodes.names.keys().copied().filter(|node| Some(*node) != nodes.own).map(Place::Node).collect();
        let Request::Branch { xid, step } = &asked.request else {
            let (here, asker) = (connection.queries().recover_branches(), connection.caller().asker());
            if !self.cluster.groups.exist() {
                return self.ask_in_turn(connection, asked, others, here);
            }
            let in_groups =
                prepared_branches(&self.cluster, connection.caller().host().map(|host| host.name()));
            self.start_task(&asked, async move {
                let Reply::Branches(mut xids) = here? else { return Ok(Reply::Done) };
                xids.extend(
                    in_groups
                        .await?
                        .into_iter()
                        .filter(|branch| asker.may_use(branch.owner.as_ref()))
                        .map(|branch| branch.xid),
                );
                Ok(Reply::Branches(xids))
            });
            return self.wait(asked, Wait::Groups(others));
        };
        if let Err(refusal) = self.follow_branch(&mut connection.requester(), asked.session) {
            return asked.reply(Err(refusal));
        }
        let present = self.state.lock().branches.get(&asked.session).cloned();
        match (present, step) {
            (Some(_), BranchStep::Start { .. } | BranchStep::Resume) => {
                asked.reply(Err(BranchFault::OtherBranch.into()))
            }
            (Some((node, own)), _) if own == **xid => {
                self.ask_in_turn(connection, asked, vec![node], Err(BranchFault::Unknown.into()))
            }
            _ => match connection.execute_locally(asked.session, asked.request.clone(), now) {
                Some(Event::Reply { result, .. }) if is_elsewhere(&result) => {
                    let is_unknown =
                        result == Err(BranchFault::Unknown.into()) && self.cluster.groups.exist();
                    let Some(host) = connection.caller().host().filter(|_| is_unknown) else {
                        return self.ask_in_turn(connection, asked, others, result);
                    };
                    let name = (Arc::clone(host.name()), (**xid).clone());
                    self.start_task(
                        &asked,
                        step_prepared(
                            self.node(connection),
                            Arc::clone(&self.context.transactions),
                            name,
                            connection.caller().asker(),
                            *step,
                        ),
                    );
                    self.wait(asked, Wait::Groups(others))
                }
                event => event,
            },
        }
    }

    /// Continues with the other nodes, unless a group has the branch.
    pub(super) fn heard_from_groups(
        &self,
        connection: &mut Connection,
        asked: Asked,
        nodes: Vec<Place>,
        answer: Answer,
    ) -> Option<Event> {
        let is_open =
            is_elsewhere(&answer) || matches!(answer, Ok(Reply::Branches(_)) | Err(Refusal::Unavailable(_)));
        self.ask_in_turn(connection, asked, if is_open { nodes } else { Vec::new() }, answer)
    }

    /// Join a node's answer to a step with those before. If it has the branch, no more nodes are `left` to ask.
    pub(super) fn join_branch_answers(
        &self,
        asked: &Asked,
        node: Place,
        left: &mut Vec<Place>,
        so_far: Answer,
        answer: Answer,
    ) -> Answer {
        if is_elsewhere(&answer) {
            return so_far;
        }
        // A node that is away may have the branch, unless a later one does.
        if !matches!(answer, Err(Refusal::Unavailable(_))) {
            left.clear();
        }
        if let (Request::Branch { xid, step }, Ok(Reply::Branch(standing))) = (&asked.request, &answer) {
            let branches = &mut self.state.lock().branches;
            match step {
                BranchStep::Start { .. } | BranchStep::Resume if *standing == Standing::Sound => {
                    branches.insert(asked.session, (node, (**xid).clone()));
                }
                BranchStep::Suspend | BranchStep::End { .. } => {
                    branches.retain(|session, (_, own)| *session != asked.session || *own != **xid);
                }
                _ => {}
            }
        }
        answer
    }
}
