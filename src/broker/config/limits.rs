//! Resource limits and timeouts for clients.

use crate::config::yaml::section::Section;
use crate::config::yaml::units::{show_bytes, show_duration};
use crate::config::yaml::values::{duration, integer, size, word};
use fairlead_kernel::settings::{TIMEOUT_ACTIONS, TimeoutAction};
use fairlead_kernel::topology::TopologyBounds;
use std::time::Duration;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The limits for amounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most open connections.
    pub connections: u32,
    /// The most open connections of one user.
    pub connections_per_user: u32,
    /// The most channels of a connection.
    pub channels_per_connection: u16,
    /// The most consumers of a channel.
    pub consumers_per_channel: u32,
    /// The most unacknowledged deliveries of a consumer.
    pub unsettled_per_consumer: u32,
    /// The largest frame in bytes, envelope included.
    pub frame_size: u32,
    /// The largest message body, in bytes.
    pub message_size: u64,
    /// The most memory for messages of a connection that have not arrived completely, in bytes.
    pub incomplete_message_bytes: u64,
    /// The most detached AMQP 0-10 sessions.
    pub detached_sessions: u32,
    /// The most detached AMQP 0-10 sessions of one user.
    pub detached_sessions_per_user: u32,
    /// How many bytes of commands a detached session keeps to send them again.
    pub session_replay_bytes: u64,
    /// The largest open transaction of a channel, in bytes.
    pub transaction_bytes: u64,
    /// The most branches of distributed transactions in a virtual host.
    pub distributed_transactions: u64,
    /// The most memory of all these branches together, in bytes.
    pub distributed_transaction_bytes: u64,
    /// The most memory for a connection before it has logged in, in bytes.
    pub pre_authentication_bytes: u32,
    /// The most queues of a virtual host.
    pub queues: u64,
    /// The most exchanges of a virtual host.
    pub exchanges: u64,
    /// The most bindings of a virtual host.
    pub bindings: u64,
    /// The most bridges of the broker.
    pub bridges: usize,
}

impl Limits {
    pub(super) fn read(section: &Section) -> Limits {
        let limits = Limits {
            connections: section.required("connections", integer(1..=10_000_000)),
            connections_per_user: section.required("connections_per_user", integer(1..=10_000_000)),
            channels_per_connection: section.required("channels_per_connection", integer(1..=u16::MAX)),
            consumers_per_channel: section.required("consumers_per_channel", integer(1..=1_000_000)),
            unsettled_per_consumer: section.required("unsettled_per_consumer", integer(1..=100_000_000)),
            frame_size: section.required("frame_size", size_u32(4 * KIB, 16 * MIB)),
            message_size: section.required("message_size", size(1..=64 * GIB)),
            incomplete_message_bytes: section.required("incomplete_message_bytes", size(1..=128 * GIB)),
            detached_sessions: section.required("detached_sessions", integer(0..=1_000_000)),
            detached_sessions_per_user: section
                .required("detached_sessions_per_user", integer(0..=1_000_000)),
            session_replay_bytes: section.required("session_replay_bytes", size(64 * KIB..=GIB)),
            transaction_bytes: section.required("transaction_bytes", size(KIB..=64 * GIB)),
            distributed_transactions: section.required("distributed_transactions", integer(0..=10_000_000)),
            distributed_transaction_bytes: section
                .required("distributed_transaction_bytes", size(KIB..=64 * GIB)),
            pre_authentication_bytes: section.required("pre_authentication_bytes", size_u32(4 * KIB, MIB)),
            queues: section.required("queues", integer(1..=100_000_000)),
            exchanges: section.required("exchanges", integer(1..=100_000_000)),
            bindings: section.required("bindings", integer(1..=1_000_000_000)),
            bridges: section.required("bridges", integer(0..=100_000)),
        };
        // Otherwise the largest allowed message could never arrive.
        let (incomplete, message) = (limits.incomplete_message_bytes, limits.message_size);
        if incomplete < message + u64::from(limits.frame_size) {
            let [incomplete, message, frame] =
                [incomplete, message, limits.frame_size.into()].map(show_bytes);
            let text = format!(
                "incomplete_message_bytes is {incomplete}, expected at least the sum of message_size \
                 ({message}) and frame_size ({frame})"
            );
            section.conflict(["incomplete_message_bytes", "message_size"], text);
        }
        limits
    }
}

impl Limits {
    /// The limits for the topology of a virtual host.
    #[must_use]
    pub fn topology(&self) -> TopologyBounds {
        TopologyBounds { queues: self.queues, exchanges: self.exchanges, bindings: self.bindings }
    }
}

fn size_u32(
    from: u64,
    to: u64,
) -> impl Fn(&crate::config::yaml::node::Value) -> crate::config::yaml::values::Parsed<u32> {
    move |value| {
        size(from..=to)(value).and_then(|bytes| u32::try_from(bytes).map_err(|error| error.to_string()))
    }
}

/// The limits for times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The heartbeat interval that is suggested to clients, in seconds; 0 is off.
    pub heartbeat_seconds: u16,
    /// The longest time from a connection's first byte until it is open.
    pub handshake: Duration,
    /// How long a delivery may stay unacknowledged; zero is no limit.
    pub acknowledgement: Duration,
    /// The response to an acknowledgement timeout, unless the queue has its own.
    pub acknowledgement_action: TimeoutAction,
    /// How long a detached AMQP 0-10 session is kept; zero means not at all.
    pub session: Duration,
    /// How long a stopping broker still serves clients, while others learn that it will stop.
    pub leave: Duration,
    /// How long clients may take to close their connections when the broker stops.
    pub drain: Duration,
    /// How long an AMQP 0-9-1 client may leave its output unread; zero is no limit.
    pub unread: Duration,
}

impl Timeouts {
    pub(super) fn read(section: &Section) -> Timeouts {
        let seconds = Duration::from_secs;
        let heartbeat = section.required("heartbeat", duration(Duration::ZERO..=seconds(u16::MAX.into())));
        if heartbeat.subsec_nanos() != 0 {
            section.fault("heartbeat", format!("{}, expected whole seconds", show_duration(heartbeat)));
        }
        Timeouts {
            heartbeat_seconds: u16::try_from(heartbeat.as_secs()).unwrap_or(u16::MAX),
            handshake: section.required("handshake", duration(seconds(1)..=seconds(600))),
            acknowledgement: section
                .required("acknowledgement", duration(Duration::ZERO..=seconds(365 * 86_400))),
            acknowledgement_action: TimeoutAction::ALL
                [section.required("acknowledgement_action", word(&TIMEOUT_ACTIONS))],
            session: section.required("session", duration(Duration::ZERO..=seconds(86_400))),
            leave: section.required("leave", duration(Duration::ZERO..=seconds(3600))),
            drain: section.required("drain", duration(Duration::ZERO..=seconds(3600))),
            unread: section.required("unread", duration(Duration::ZERO..=seconds(86_400))),
        }
    }
}
