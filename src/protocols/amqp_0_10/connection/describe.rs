//! Describes a connection for management.

use super::Connection;
use crate::session::State;
use fairlead_kernel::session::Properties;

/// The state of a connection at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct ConnectionDescription {
    /// The authenticated user; empty before the login.
    pub user: String,
    /// The virtual host; empty before it is open.
    pub virtual_host: String,
    /// The client's properties.
    pub client_properties: Properties,
    /// The largest frame, in bytes.
    pub frame_max: u16,
    /// The heartbeat interval in seconds; 0 is off.
    pub heartbeat: u16,
    /// `starting`, `running`, `blocked` or `closing`.
    pub state: &'static str,
    /// The attached sessions.
    pub sessions: Vec<SessionDescription>,
}

/// The state of a session at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionDescription {
    /// The session's channel.
    pub channel: u16,
    /// The session's name, as text.
    pub name: String,
    /// The number of subscriptions.
    pub subscriptions: usize,
    /// The number of unsettled deliveries.
    pub unsettled: usize,
    /// Whether publishes and settlements wait for commit.
    pub transactional: bool,
}

impl Connection {
    /// Describes the connection. This copies a lot, so it is not for hot paths.
    #[must_use]
    pub fn describe(&self) -> ConnectionDescription {
        let opened = self.opened.as_deref();
        ConnectionDescription {
            user: self.user().to_owned(),
            virtual_host: opened.map(|opened| opened.virtual_host.to_string()).unwrap_or_default(),
            client_properties: opened.map(|opened| opened.client.clone()).unwrap_or_default(),
            frame_max: self.frame_max,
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
                .map(|session| SessionDescription {
                    channel: session.channel,
                    name: String::from_utf8_lossy(&session.name).into_owned(),
                    subscriptions: session.subscriptions.len(),
                    unsettled: session.outgoing.unsettled(),
                    transactional: session.transaction.is_some(),
                })
                .collect(),
        }
    }

    /// The name of the authenticated user, once the connection is open.
    #[must_use]
    pub fn user_name(&self) -> Option<&str> {
        self.opened.as_deref().map(|opened| &*opened.user)
    }
}
