//! The protocol-independent status of a connection: whether its details for operators have changed, whether
//! its publishers are blocked, and why it ends.
//!
//! Errors, requests and events pass through here on their way between adapter and engine.

use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Connection, Description, Entry};
use fairlead_kernel::Time;
use fairlead_kernel::session::{CloseReason, Event, Request, Verdict};
use std::sync::Arc;
use std::time::Duration;

/// How often a connection that never rests is described for operators.
const REFRESH: Duration = Duration::from_secs(5);

/// The status of a connection.
pub struct ConnectionStatus {
    broker: Arc<Broker>,
    entry: Arc<Entry>,
    changed: bool,
    /// From then on, input counts as a change.
    refresh_at: Time,
    /// The reason that the adapter was last given for blocked publishers.
    held_back: Option<&'static str>,
    /// Whether the adapter was last told that another node's alarm blocks it.
    has_remote_alarm: bool,
    /// The first reason for the end of the connection.
    end_reason: Option<String>,
}

impl ConnectionStatus {
    /// The status of a new connection.
    pub(crate) fn new(broker: Arc<Broker>, entry: Arc<Entry>) -> ConnectionStatus {
        ConnectionStatus {
            broker,
            entry,
            changed: false,
            refresh_at: Time(0),
            held_back: None,
            has_remote_alarm: false,
            end_reason: None,
        }
    }

    /// The connection's name for log lines.
    pub fn name(&self) -> String {
        self.entry.name()
    }

    /// The engine, which knows how long each queue lets deliveries wait for an acknowledgement.
    pub(crate) fn bounds(&self) -> &Broker {
        &self.broker
    }

    /// The time in seconds since 1970, if messages are to carry a time stamp.
    pub(crate) fn stamp(&self, now: Time) -> Option<u64> {
        self.broker.stamps_messages().then_some(now.0 / 1_000_000_000)
    }

    /// Records that something has changed that operators see.
    pub fn changed(&mut self) {
        self.changed = true;
    }

    /// Notes that bytes were read. Publishes and settlements change figures, but are too many to be noted singly.
    pub(crate) fn note_input(&mut self, now: Time) {
        if now >= self.refresh_at {
            self.refresh_at = now.after(REFRESH);
            self.changed();
        }
    }

    /// Whether something has changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Why the broker ends the connection, if it does.
    pub(crate) fn end_reason(&self) -> Option<&str> {
        self.end_reason.as_deref()
    }

    /// Records why the broker ends the connection. Only the first reason counts.
    pub(crate) fn set_end_reason(&mut self, why: impl FnOnce() -> String) {
        self.end_reason.get_or_insert_with(why);
    }

    /// Logs an error that has closed a session. The peer can open another session at once, so the number of
    /// these lines is limited.
    pub(crate) fn session_fault(&self, channel: u16, text: &str) {
        self.broker.counters().add(Counter::SessionErrors, 1);
        if let Some(withheld) = self.broker.session_faults().pass(self.broker.clock().now()) {
            tracing::info!(connection = self.name(), channel, text, withheld, "session error");
        }
    }

    /// Records an error that has closed the connection. If the peer has not logged in, only the end of the
    /// connection is logged, and the number of those lines is limited.
    pub(crate) fn connection_fault(&mut self, text: String, authenticated: bool) {
        self.broker.counters().add(Counter::ConnectionErrors, 1);
        if authenticated
            && let Some(withheld) = self.broker.connection_faults().pass(self.broker.clock().now())
        {
            tracing::warn!(connection = self.name(), text, withheld, "connection error");
        }
        self.set_end_reason(|| text);
    }

    /// Notes a request that is about to be carried out.
    pub(crate) fn note_request(&mut self, request: &Request) {
        if changes_status(request) {
            self.changed();
            self.entry.changed();
        }
    }

    /// Records and logs that the client may use the connection now.
    pub(crate) fn opened(&mut self, engine: &mut Connection, described: Description) {
        // The client may have asked for a missing virtual host first, and got another one then.
        self.end_reason = None;
        let (user, vhost) = (&described.user, &described.vhost);
        tracing::info!(connection = self.name(), user, vhost, "connection opened");
        engine.announce(described);
    }

    /// Returns the event for the adapter, if publishers are blocked for another reason than before.
    pub(crate) fn hold_publishes(&mut self, reason: Option<&'static str>) -> Option<Event> {
        if reason == self.held_back {
            return None;
        }
        self.held_back = reason;
        self.changed();
        Some(reason.map_or(Event::Unblocked, |reason| Event::Blocked { reason }))
    }

    /// Whether the adapter was last told that publishers are blocked.
    #[inline]
    pub(crate) fn is_blocked(&self) -> bool {
        self.held_back.is_some() || self.has_remote_alarm
    }

    /// Records whether another node's alarm blocks the connection. Returns whether that has changed.
    pub(crate) fn set_remote_alarm(&mut self, is_blocked: bool) -> bool {
        if is_blocked == self.has_remote_alarm {
            return false;
        }
        // The end of the alarm unblocks the adapter completely, so a local reason has to be announced again.
        (self.has_remote_alarm, self.held_back) = (is_blocked, None);
        self.changed();
        true
    }

    /// Notes an event of the engine. Returns whether the adapter needs it too.
    pub(crate) fn note_event(&mut self, event: &Event) -> bool {
        log_refusal(event);
        match event {
            // These events only wake the connection, which has asked for the state itself by now. They may be
            // late.
            Event::Blocked { .. } | Event::Unblocked => return false,
            Event::Close { reason: CloseReason::Shutdown } => {
                self.set_end_reason(|| "the broker is shutting down".to_owned());
            }
            Event::Close { reason: CloseReason::Operator(text) } => {
                self.set_end_reason(|| format!("requested by an operator: {text}"));
            }
            Event::Close {
                reason: CloseReason::NotAllowed(why) | CloseReason::NodeLost(why) | CloseReason::Memory(why),
            } => self.set_end_reason(|| why.clone()),
            _ => {}
        }
        self.changed |= !matches!(
            event,
            Event::Confirmed { .. } | Event::Returned { .. } | Event::Verdict { .. } | Event::Drained { .. }
        );
        true
    }

    /// Records that a timeout has closed the connection.
    pub(crate) fn timed_out(&mut self, was_open: bool, was_authenticated: bool) {
        let why = match (was_open, was_authenticated) {
            (true, _) => "heartbeat timeout: nothing received from the client for two intervals",
            (false, true) => {
                "timed out waiting for the client to open the connection or to confirm the close"
            }
            (false, false) => "the client did not log in within timeouts.handshake",
        };
        self.set_end_reason(|| why.to_owned());
    }
}

/// Logs an event that refuses a request or a publish.
#[inline]
pub(crate) fn log_refusal(event: &Event) {
    if let Event::Reply { result: Err(refusal), .. }
    | Event::PublishRefused { refusal, .. }
    | Event::Verdict { verdict: Verdict::Refused(refusal), .. } = event
    {
        tracing::trace!(?refusal, "refused");
    }
}

/// Whether a request changes what operators see.
fn changes_status(request: &Request) -> bool {
    matches!(
        request,
        Request::OpenVirtualHost { .. }
            | Request::OpenSession
            | Request::CloseSession { .. }
            | Request::Subscribe { .. }
            | Request::SubscribeReplies { .. }
            | Request::Unsubscribe { .. }
            | Request::SetSessionWindow { .. }
            | Request::Commit { .. }
            | Request::Rollback
    )
}
