//! Transactions on the queues of another node. All queues of a transaction must be on one node.
//!
//! A session's transaction is buffered here, and is sent to that node as a whole on commit. A branch of a
//! distributed transaction starts here, and moves to the node of its first message. Requests for a branch
//! that is not on this node are offered to all other nodes, so a transaction manager may use any node.

use super::{Asked, Client};
use crate::cluster::link::wire::{Record, ToGuest};
use crate::cluster::owner_of;
use crate::queue::Place;
use crate::queue::Scratch;
use crate::session::{Answer, Batch, Caller, Connection, Requester};
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing};
use fairlead_kernel::session::{Event, Outcome, Publish, Reply, Request, Unsettled};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::collections::BTreeSet;

/// The nodes that some work touches; `None` is this one.
type Touched = BTreeSet<Option<Place>>;

/// Whether an answer says that its node does not have the branch.
fn is_elsewhere(answer: &Answer) -> bool {
    matches!(
        answer,
        Err(Refusal::Branch(BranchFault::Unknown | BranchFault::NotSuspended | BranchFault::NotAssociated))
    )
}

impl Client {
    /// The nodes whose queues these publishes reach, or that route for their exchanges.
    pub(super) fn reached_by(&self, caller: &Caller, publishes: &[Publish<'_>]) -> Result<Touched, Refusal> {
        let (mut events, mut touched, nodes) = (Vec::new(), Touched::new(), self.cluster.nodes.load());
        if let Some(mut batch) = Batch::new(caller, publishes, caller.services().clock().now(), &mut events) {
            for publish in publishes {
                let found = Scratch::with(|scratch| self.find_existing_queues(publish, &mut batch, scratch))?;
                touched.extend(found.cells.iter().map(|cell| owner_of(cell).map(|owner| owner.place)));
                if found.remembers {
                    touched.insert(nodes.exchange_home());
                }
            }
        }
        Ok(touched)
    }

    pub(super) fn send_transacted(
        &self,
        requester: &Requester<'_>,
        node: Place,
        session: SessionId,
        publishes: &[Publish<'_>],
    ) -> Result<(), Refusal> {
        let peer = self.visit(requester, node, session)?;
        // If the link ends now, a new guest must not commit the rest.
        self.handle.hold(node, session);
        for publish in publishes {
            peer.write(|writer| {
                writer.publish(publish);
                Record::ToGuest(requester.caller.id(), ToGuest::Transacted(session))
            });
        }
        self.state.lock().published_to.insert(node, peer);
        Ok(())
    }

    pub(super) fn commit(&self, connection: &mut Connection, asked: Asked, now: Time) -> Option<Event> {
        let (session, Request::Commit { settlements }) = (asked.session, &asked.request) else { return None };
        let deliveries: Vec<Unsettled> = settlements.iter().flat_map(|(_, some)| some).copied().collect();
        let services = connection.caller().shared_services();
        let buffered = std::mem::take(connection.requester().sessions.open(session).transaction());
        let publishes: Vec<_> =
            buffered.publishes().iter().map(|publish| publish.as_publish(session)).collect();
        let node = self.reached_by(connection.caller(), &publishes).and_then(|mut touched| {
            if !publishes.is_empty() {
                connection.check_room(now)?;
            }
            touched.extend(self.by_node(&deliveries).into_keys());
            match (touched.pop_first().flatten(), touched.is_empty()) {
                (_, false) => Err(Refusal::SeveralNodes),
                (None, true) => Ok(None),
                (Some(node), true) => self
                    .send_transacted(&connection.requester(), node, session, &publishes)
                    .map(|()| Some(node)),
            }
        });
        let transaction = connection.requester().sessions.open(session).transaction();
        *transaction = buffered;
        if node != Ok(None) {
            transaction.take(services.runtime());
        }
        match node {
            Ok(None) => self.execute_here(connection, asked, now),
            Ok(Some(node)) => self.forward_request(connection, asked, node, false),
            Err(refusal) => {
                // The refusal ends the session, and its adapter does not have these deliveries any more.
                self.settle(connection, session, Outcome::Returned, &deliveries, now);
                asked.reply(Err(refusal))
            }
        }
    }

    /// Have a session's branch, if it has one, on the node that its next work touches. Returns that node if
    /// it is
    /// another one.
    pub(super) fn place_branch(
        &self,
        requester: &mut Requester<'_>,
        session: SessionId,
        touched: impl FnOnce(&Caller) -> Result<Touched, Refusal>,
    ) -> Result<Option<Place>, Refusal> {
        self.follow_branch(requester, session)?;
        let present = self.state.lock().branches.get(&session).map(|(node, _)| *node);
        if requester.caller.role().is_forwarded()
            || (present.is_none() && requester.sessions.branch_of(session).is_none())
        {
            return Ok(None);
        }
        let node = match Vec::from_iter(touched(requester.caller)?)[..] {
            [] => return Ok(present),
            [node] if node == present => return Ok(present),
            [Some(node)] if present.is_none() => node,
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
        let (peer, id) = (self.visit(requester, node, session)?, requester.caller.id());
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
        let nodes = self.cluster.nodes.load();
        let others =
            nodes.names.keys().copied().filter(|node| Some(*node) != nodes.own).map(Place::Node).collect();
        let Request::Branch { xid, step } = &asked.request else {
            let here = connection.queries().recover_branches();
            return self.ask_in_turn(connection, asked, others, here);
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
                    self.ask_in_turn(connection, asked, others, result)
                }
                event => event,
            },
        }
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
