//! Describes a connection for management.

use super::Connection;
use crate::channel::{Mode, State};
use crate::codec::Table;
use crate::translate::to_value;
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
    /// The most channels.
    pub channel_max: u16,
    /// The largest frame, in bytes.
    pub frame_max: u32,
    /// The heartbeat interval in seconds; 0 is off.
    pub heartbeat: u16,
    /// `starting`, `running`, `blocked` or `closing`.
    pub state: &'static str,
    /// Open channels.
    pub channels: Vec<ChannelDescription>,
}

/// The state of a channel at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelDescription {
    /// The channel's number.
    pub number: u16,
    /// The number of consumers.
    pub consumers: usize,
    /// The number of unacknowledged deliveries.
    pub unacknowledged: usize,
    /// The number of unconfirmed publishes.
    pub unconfirmed: u64,
    /// The prefetch limit of new consumers; 0 is no limit.
    pub prefetch: u16,
    /// The prefetch limit of the whole channel; 0 is no limit.
    pub global_prefetch: u16,
    /// Whether publishes are confirmed.
    pub confirms: bool,
    /// Whether publishes and acknowledgements wait for commit.
    pub transactional: bool,
}

impl Connection {
    /// Describes the connection. This copies a lot, so it is not for hot paths.
    #[must_use]
    pub fn describe(&self) -> ConnectionDescription {
        let opened = self.opened.as_deref();
        let properties =
            opened.map(|opened| Table::from_validated(&opened.client.properties)).unwrap_or_default();
        ConnectionDescription {
            user: self.user().to_owned(),
            virtual_host: opened.map(|opened| opened.virtual_host.to_string()).unwrap_or_default(),
            client_properties: properties
                .iter()
                .map(|(name, field)| (name.to_owned(), to_value(field)))
                .collect(),
            channel_max: opened.map_or(self.config.channel_max, |opened| opened.tuned.channel_max),
            frame_max: self.frame_max,
            heartbeat: opened.map_or(0, |opened| opened.tuned.heartbeat),
            state: match (self.is_open(), opened) {
                (true, _) if self.flow.stalled => "blocked",
                (true, _) => "running",
                (false, None) => "starting",
                (false, Some(_)) => "closing",
            },
            channels: self
                .channels
                .iter()
                .filter(|channel| channel.state == State::Open)
                .map(|channel| ChannelDescription {
                    number: channel.number,
                    consumers: channel.consumers.len(),
                    unacknowledged: channel.unsettled.len(),
                    unconfirmed: match &channel.mode {
                        Mode::Confirm(confirms) => confirms.outstanding(),
                        Mode::Plain | Mode::Transaction(_) => 0,
                    },
                    prefetch: channel.prefetch,
                    global_prefetch: channel.session_prefetch,
                    confirms: matches!(channel.mode, Mode::Confirm(_)),
                    transactional: matches!(channel.mode, Mode::Transaction(_)),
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
