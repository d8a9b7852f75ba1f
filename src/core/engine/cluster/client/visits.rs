//! The forwarding state of a connection. A forwarded connection is opened on another node with the first
//! request for that node.

use super::requests::declares_exclusive;
use super::{Asked, Client};
use crate::cluster::link::handle::{Hold, Recipient};
use crate::cluster::link::mailbox::{Mailbox, Outcome};
use crate::cluster::link::peer::Peer;
use crate::cluster::wire::{Record, ToGuest};
use crate::model::Place;
use crate::session::{Caller, Connection, Requester, Session};
use fairlead_kernel::branch::BranchStep;
use fairlead_kernel::session::{Request, SessionEnd};
use fairlead_kernel::{ConnectionId, Refusal, SessionId};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The link to a guest, and the sessions that it knows.
pub(super) struct Visit {
    pub(super) peer: Arc<Peer>,
    sessions: BTreeSet<SessionId>,
    /// Requests that are sent when the guest has answered the previous one.
    queued: VecDeque<(ToGuest, Recipient)>,
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.queued.iter().for_each(|(_, recipient)| recipient.mailbox.put(Outcome::Lost));
    }
}

/// For how long the client cannot continue without what a request leaves with a guest, if it leaves anything.
fn hold_of(request: &Request, outlasts_link: bool) -> Option<Hold> {
    let lasts = match request {
        Request::Subscribe { settings, .. } => settings.browse || !outlasts_link,
        Request::Get { acknowledge, .. } => *acknowledge && !outlasts_link,
        Request::EnsureQueue { .. } => declares_exclusive(request) == Some(true),
        Request::Branch { step: BranchStep::Start { .. } | BranchStep::Resume, .. } => {
            return Some(Hold::Transaction);
        }
        _ => false,
    };
    lasts.then_some(Hold::Session)
}

impl Client {
    /// The link to the guest on a node, which knows the session afterwards.
    pub(super) fn visit(
        &self,
        requester: &Requester<'_>,
        node: Place,
        session: SessionId,
    ) -> Result<Arc<Peer>, Refusal> {
        let (id, nodes) = (requester.caller.id(), self.cluster.nodes());
        let mut state = self.state.lock();
        // Only `remove_lost_visits` makes way for a new guest, so that no request is checked for one and sent to another.
        if let Some(visit) = state.visits.get(&node).filter(|visit| visit.peer.is_closed()) {
            self.handle.lose(node, &visit.peer.away());
            return Err(nodes.away(node));
        }
        if self.handle.is_disconnected() {
            return Err(nodes.away(node));
        }
        let visit = match state.visits.entry(node) {
            std::collections::btree_map::Entry::Occupied(visit) => visit.into_mut(),
            std::collections::btree_map::Entry::Vacant(free) => {
                let (peer, host) = (nodes.peer(node)?, Arc::clone(requester.caller.opened_host()?.name()));
                peer.add_client(id, &self.handle);
                let restricted = !requester.caller.has_all_rights();
                peer.send(Record::Open { connection: id, host, actor: requester.caller.actor(), restricted });
                free.insert(Visit { peer, sessions: BTreeSet::new(), queued: VecDeque::new() })
            }
        };
        if visit.sessions.insert(session) {
            let request = Request::SetSessionWindow {
                window: requester.sessions.get(session).and_then(Session::window_size),
            };
            visit.peer.send(Record::ToGuest(id, ToGuest::Request { session, request, create: false }));
        }
        Ok(Arc::clone(&visit.peer))
    }

    /// Forgets the guests whose links have closed. Their deliveries become stale, and their consumers are suspended.
    pub(super) fn remove_lost_visits(&self, connection: &mut Connection) {
        if !self.handle.take_loss() {
            return;
        }
        let lost: Vec<_> =
            self.state.lock().visits.extract_if(.., |_, visit| visit.peer.is_closed()).collect();
        for (place, visit) in lost {
            let why = visit.peer.away();
            // The link may not have reported its end to this client yet.
            self.handle.lose(place, &why);
            let has_tag = self.handle.next_generation(place);
            if !(self.suspend_consumers(connection, place) && has_tag) {
                self.handle.disconnect(&why);
            }
        }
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
        self.send_request(connection, (node, asked.session), asked.request.clone(), create, recipient);
    }

    pub(super) fn send_request(
        &self,
        connection: &mut Connection,
        (node, session): (Place, SessionId),
        request: Request,
        create: bool,
        recipient: Recipient,
    ) {
        if self.visit(&connection.requester(), node, session).is_err() {
            return recipient.mailbox.put(Outcome::Lost);
        }
        if let Some(hold) = hold_of(&request, super::outlasts_link(connection.caller(), node)) {
            self.handle.hold_for(node, session, hold);
        }
        if let Some(visit) = self.state.lock().visits.get_mut(&node) {
            visit.queued.push_back((ToGuest::Request { session, request, create }, recipient));
        }
        self.send_queued_requests(connection.id());
    }

    /// Sends the next request to each guest that has answered the previous one.
    pub(super) fn send_queued_requests(&self, connection: ConnectionId) {
        for (place, visit) in &mut self.state.lock().visits {
            while let Some((request, recipient)) =
                visit.queued.pop_front_if(|_| !self.handle.awaits_response(*place))
            {
                self.handle.expect(*place, recipient);
                if !visit.peer.send(Record::ToGuest(connection, request)) {
                    self.handle.lose(*place, &visit.peer.away());
                }
            }
        }
    }

    /// Ends the wait for a forwarded request, whether or not it was sent.
    pub(super) fn abandon_request(&self, mailbox: &Arc<Mailbox>) {
        for visit in self.state.lock().visits.values_mut() {
            visit.queued.retain(|(_, recipient)| !Arc::ptr_eq(&recipient.mailbox, mailbox));
        }
        self.handle.abandon(mailbox);
        mailbox.put(Outcome::Lost);
    }

    /// Send a request without an answer to a guest that exists.
    pub(super) fn tell_request(
        &self,
        connection: &Connection,
        node: Place,
        session: SessionId,
        request: Request,
    ) {
        self.tell(connection.id(), node, ToGuest::Request { session, request, create: false });
    }

    pub(super) fn tell(&self, connection: ConnectionId, node: Place, message: ToGuest) {
        self.state
            .lock()
            .visits
            .get(&node)
            .map(|visit| visit.peer.send(Record::ToGuest(connection, message)));
    }

    /// The nodes whose guests know a session.
    pub(super) fn visited_by(&self, session: SessionId) -> Vec<Place> {
        let state = self.state.lock();
        state
            .visits
            .iter()
            .filter(|(_, visit)| visit.sessions.contains(&session))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Note that a session has ended on a node.
    pub(super) fn end_visit_of(&self, node: Place, session: SessionId) {
        self.handle.let_go(node, session);
        let mut state = self.state.lock();
        state.branches.remove(&session);
        state.visits.get_mut(&node).map(|visit| visit.sessions.remove(&session));
    }

    /// End all guests. They return what they have delivered.
    pub(crate) fn end_visits(&self, caller: &Caller, end: SessionEnd) {
        let end = caller.effective_end(end);
        let mut state = self.state.lock();
        for (node, Visit { peer, .. }) in &std::mem::take(&mut state.visits) {
            peer.remove_client(caller.id());
            peer.send(Record::ToGuest(caller.id(), ToGuest::End(end)));
            self.handle.lose(*node, &peer.away());
        }
        state.published_to.values().for_each(|peer| peer.remove_client(caller.id()));
    }
}
