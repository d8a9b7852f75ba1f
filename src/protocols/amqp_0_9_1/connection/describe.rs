//! Describes a connection for management.

use super::Connection;
use crate::channel::{Mode, State};
use crate::codec::Table;
use crate::translate::to_value;
use fairlead_adapter::{Adapter, ConnectionSummary, SessionSummary};

impl Connection {
    /// Describes the connection. This copies a lot, so it is not for hot paths.
    pub(super) fn describe(&self) -> ConnectionSummary {
        let opened = self.opened.as_deref();
        let properties =
            opened.map(|opened| Table::from_validated(&opened.client.properties)).unwrap_or_default();
        ConnectionSummary {
            user: self.user().to_owned(),
            vhost: opened.map(|opened| opened.virtual_host.to_string()).unwrap_or_default(),
            client_properties: properties
                .iter()
                .map(|(name, field)| (name.to_owned(), to_value(field)))
                .collect(),
            heartbeat: opened.map_or(0, |opened| opened.tuned.heartbeat),
            state: match (self.is_open(), opened) {
                (true, _) if self.flow.stalled => "blocked",
                (true, _) => "running",
                (false, None) => "starting",
                (false, Some(_)) => "closing",
            },
            sessions: self
                .channels
                .iter()
                .filter(|channel| channel.state == State::Open)
                .map(|channel| SessionSummary {
                    number: channel.number,
                    name: String::new(),
                    unsettled: channel.unsettled.len() as u64,
                    unconfirmed: match &channel.mode {
                        Mode::Confirm(confirms) => confirms.outstanding(),
                        Mode::Plain | Mode::Transaction(_) => 0,
                    },
                    prefetch: channel.prefetch.into(),
                    global_prefetch: channel.session_prefetch.into(),
                    confirm: matches!(channel.mode, Mode::Confirm(_)),
                    transactional: matches!(channel.mode, Mode::Transaction(_)),
                })
                .collect(),
        }
    }
}
