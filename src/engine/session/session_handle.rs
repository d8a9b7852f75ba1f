//! An engine handle for a session that may outlive its connection.
//!
//! The engine serves the handle like a connection, but does not count, list or close it. The session's owner
//! holds the handle and ends it.

use crate::connections::{ConsumerDescription, Transactions};
use crate::session::Connection;
use crate::session::role::Role;
use fairlead_kernel::{SessionId, Time};
use std::sync::Arc;

impl Connection {
    /// Create a handle for the same user in the same virtual host.
    #[must_use]
    pub fn session_handle(&self, now: Time) -> Connection {
        let entry = self.broker.connections().unlisted(self.entry.endpoints, now);
        let mut handle = Connection::new(Arc::clone(&self.broker), entry);
        handle.role = Role::Unlisted;
        handle.user.clone_from(&self.user);
        handle.access = self.access.for_handle();
        handle.host.clone_from(&self.host);
        handle
    }

    /// The transactions that a session of this connection has ended; `None` if there is no such session.
    #[must_use]
    pub fn transactions(&self, session: SessionId) -> Option<Transactions> {
        let at = self.sessions.binary_search_by_key(&session, |session| session.id).ok()?;
        Some(self.sessions[at].transactions)
    }

    /// Describe the consumers for operators, all with the number of `session` if one is given.
    pub fn describe_consumers(&self, session: Option<u16>) -> impl Iterator<Item = ConsumerDescription> + '_ {
        self.consumers.iter().filter(|consumer| !consumer.cancelled).map(move |consumer| {
            ConsumerDescription {
                session: session.unwrap_or(consumer.session.0),
                vhost: Arc::clone(consumer.cell.host.name()),
                queue: Arc::clone(&consumer.cell.name),
                settings: Arc::clone(&consumer.settings),
                delivered: Arc::clone(&consumer.delivered),
                cell: Arc::clone(&consumer.cell),
                slot: consumer.slot,
            }
        })
    }
}
