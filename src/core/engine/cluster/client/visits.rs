//! The forwarding state of a connection. A forwarded connection is opened on another node with the first
//! request for that node.

use crate::cluster::context::Cluster;
use crate::cluster::link::handle::{ClientHandle, Hold, Recipient};
use crate::cluster::link::mailbox::{Mailbox, Outcome};
use crate::cluster::link::peer::Peer;
use crate::cluster::request::declares_exclusive;
use crate::cluster::wire::{Record, ToGuest};
use crate::model::Place;
use crate::session::{Caller, Connection, Requester, Session};
use fairlead_kernel::branch::BranchStep;
use fairlead_kernel::session::{Request, SessionEnd};
use fairlead_kernel::{ConnectionId, Refusal, SessionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;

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
        stateless_request!()
        | consumer_request!()
        | settlement!()
        | Request::CloseSession { .. }
        | Request::DeleteQueue { .. }
        | Request::SetSessionWindow { .. }
        | Request::Acquire { .. }
        | Request::Commit { .. }
        | Request::Branch { .. } => false,
    };
    lasts.then_some(Hold::Session)
}

/// The forwarded connections of one client.
pub(super) struct Visits {
    cluster: Arc<Cluster>,
    handle: Arc<ClientHandle>,
    by_place: Mutex<BTreeMap<Place, Visit>>,
}

impl Visits {
    pub(super) fn new(cluster: &Arc<Cluster>, handle: &Arc<ClientHandle>) -> Visits {
        Visits { cluster: Arc::clone(cluster), handle: Arc::clone(handle), by_place: Mutex::default() }
    }

    pub(super) fn take_lost(&self) -> Vec<(Place, Visit)> {
        self.by_place.lock().extract_if(.., |_, visit| visit.peer.is_closed()).collect()
    }

    pub(super) fn have_room(&self, connection: ConnectionId, waker: &Waker) -> bool {
        self.by_place.lock().values().all(|visit| visit.peer.has_room(connection, false, waker))
    }

    pub(super) fn begin_leaving(&self, connection: ConnectionId) {
        for visit in self.by_place.lock().values() {
            visit.peer.send(Record::ToGuest(connection, ToGuest::Leave));
        }
    }

    /// The link to the guest on a node, which knows the session afterwards.
    pub(super) fn visit(
        &self,
        requester: &Requester<'_>,
        node: Place,
        session: SessionId,
    ) -> Result<Arc<Peer>, Refusal> {
        let (id, nodes) = (requester.caller.id(), self.cluster.nodes());
        let mut visits = self.by_place.lock();
        // Only `remove_lost_visits` makes way for a new guest, so that no request is checked for one and sent to another.
        if let Some(visit) = visits.get(&node).filter(|visit| visit.peer.is_closed()) {
            self.handle.lose(node, &visit.peer.away());
            return Err(nodes.away(node));
        }
        if self.handle.is_disconnected() {
            return Err(nodes.away(node));
        }
        let visit = match visits.entry(node) {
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
        if let Some(visit) = self.by_place.lock().get_mut(&node) {
            visit.queued.push_back((ToGuest::Request { session, request, create }, recipient));
        }
        self.send_queued_requests(connection.id());
    }

    /// Sends the next request to each guest that has answered the previous one.
    pub(super) fn send_queued_requests(&self, connection: ConnectionId) {
        for (place, visit) in &mut *self.by_place.lock() {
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
        for visit in self.by_place.lock().values_mut() {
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
        self.by_place.lock().get(&node).map(|visit| visit.peer.send(Record::ToGuest(connection, message)));
    }

    /// The nodes whose guests know a session.
    pub(super) fn visited_by(&self, session: SessionId) -> Vec<Place> {
        let visits = self.by_place.lock();
        visits.iter().filter(|(_, visit)| visit.sessions.contains(&session)).map(|(node, _)| *node).collect()
    }

    /// Note that a session has ended on a node.
    pub(super) fn end_visit_of(&self, node: Place, session: SessionId) {
        self.handle.let_go(node, session);
        let mut visits = self.by_place.lock();
        visits.get_mut(&node).map(|visit| visit.sessions.remove(&session));
    }

    pub(crate) fn end_all(&self, caller: &Caller, end: SessionEnd) {
        let end = caller.effective_end(end);
        let mut visits = self.by_place.lock();
        for (node, Visit { peer, .. }) in &std::mem::take(&mut *visits) {
            peer.remove_client(caller.id());
            peer.send(Record::ToGuest(caller.id(), ToGuest::End(end)));
            self.handle.lose(*node, &peer.away());
        }
    }
}
