//! Describes a connection for management.

use super::Connection;
use crate::session::State;
use fairlead_adapter::{Adapter, ConnectionSummary, SessionSummary};

impl Connection {
    /// Describes the connection. This copies a lot, so it is not for hot paths.
    pub(super) fn describe(&self) -> ConnectionSummary {
        let opened = self.opened.as_deref();
        ConnectionSummary {
            user: self.user().to_owned(),
            vhost: opened.map(|opened| opened.virtual_host.to_string()).unwrap_or_default(),
            client_properties: opened.map(|opened| opened.client.clone()).unwrap_or_default(),
            heartbeat: opened.map_or(0, |opened| opened.tuned.heartbeat),
            state: match (self.is_open(), opened) {
                (true, _) if self.flow.stalled => "blocked",
                (true, _) => "running",
                (false, None) => "starting",
                (false, Some(_)) => "closing",
            },
            sessions: self
                .sessions
                .values()
                .filter(|session| session.state == State::Attached)
                .map(|session| SessionSummary {
                    number: session.channel,
                    name: String::from_utf8_lossy(&session.name).into_owned(),
                    unsettled: session.outgoing.unsettled() as u64,
                    confirm: true,
                    transactional: session.transaction.is_some(),
                    ..SessionSummary::default()
                })
                .collect(),
        }
    }

    /// The name of the authenticated user, once the connection is open.
    #[must_use]
    pub fn user_name(&self) -> Option<&str> {
        self.opened.as_deref().map(|opened| &*opened.user)
    }

    /// The name of the virtual host, once the connection is open.
    #[must_use]
    pub fn virtual_host(&self) -> Option<&str> {
        self.opened.as_deref().map(|opened| &*opened.virtual_host)
    }
}
