//! The receiving end of a forwarded request. The client's node has chosen the place, so the request runs here or goes
//! back, and is never forwarded again. Only a commit may involve further places.

use super::context::ClientContext;
use super::{Asked, Client, reply_by_outbox};
use crate::cluster::request::queue_of;
use crate::model::Place;
use crate::session::{Caller, Connection};
use fairlead_kernel::session::{Event, Request};
use fairlead_kernel::{SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The dispatcher of a forwarded connection, as its guest uses it.
pub(crate) struct Forwarded(Arc<Client>);

/// Tells a guest that its request must be dispatched again by the client's node. This can turn out after a wait, and
/// the guest has to send its earlier output first, so it cannot be a return value.
#[derive(Default)]
pub(crate) struct Returns(AtomicBool);

impl Returns {
    pub(super) fn send_back(&self) -> Option<Event> {
        self.0.store(true, Ordering::Relaxed);
        None
    }
}

impl Forwarded {
    pub(crate) fn connect(context: &Arc<ClientContext>, caller: Caller) -> (Forwarded, Connection) {
        let client = Client::new(context, caller.outbox(), Some(Returns::default()));
        (Forwarded(Arc::clone(&client)), Connection::new(caller, client))
    }

    /// Executes a request, and puts the reply into the outbox.
    pub(crate) fn execute(
        &self,
        connection: &mut Connection,
        session: SessionId,
        request: Request,
        may_create: bool,
        now: Time,
    ) {
        reply_by_outbox(connection, |connection| {
            self.0.submit(connection, session, (request, may_create), now)
        });
    }

    /// See [`Returns`].
    pub(crate) fn take_return(&self) -> bool {
        self.0.returns.as_ref().is_some_and(|returns| returns.0.swap(false, Ordering::Relaxed))
    }
}

pub(super) fn dispatch_forwarded(
    client: &Client,
    returns: &Returns,
    connection: &mut Connection,
    asked: Asked,
    now: Time,
) -> Option<Event> {
    if let Request::Commit { .. } = asked.request {
        return client.commit(connection, asked, now);
    }
    if let Some(name) = queue_of(&asked.request) {
        let queue = match connection.caller().opened_host() {
            Ok(host) => host.topology().queue(name).map(|queue| queue.id()),
            Err(refusal) => return asked.reply(Err(refusal)),
        };
        let here = connection.caller().role().group().map(Place::Group);
        if !queue.map_or(asked.may_create, |queue| client.cluster.nodes().home_of(queue) == here) {
            return returns.send_back();
        }
        if queue.is_some_and(|queue| client.cluster.deleted.lock().contains(&queue)) {
            return client.wait_for_map(asked);
        }
    }
    client.execute_here(connection, asked, now)
}
