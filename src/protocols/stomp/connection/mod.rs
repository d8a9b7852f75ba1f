//! The state machine of a connection.
//!
//! - `reader`: splits the input into frames.
//! - `commands`: executes each frame.
//! - `adapter`: the interface to the driver, with events, deliveries and timeouts.

mod adapter;
mod commands;
mod reader;
#[cfg(test)]
mod tests;

use crate::Fault;
use crate::frame::{Version, Writer};
use crate::procedures::{self, Engine, NOT_STORED, State};
use fairlead_adapter::{CommonSettings, Confirms, Procedure, Timers};
use fairlead_amqp_0_9_1::translate::names::Names;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{SessionEnd, Transport};
use fairlead_kernel::{ConnectionId, Time};
use std::sync::Arc;
use std::time::Duration;

/// The settings that all connections share.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The settings that other protocols have too.
    pub common: CommonSettings,
    /// The header `server` of CONNECTED.
    pub server: String,
    /// The most subscriptions of a connection.
    pub max_subscriptions: u32,
    /// The most open transactions of a connection.
    pub max_transactions: u16,
    /// The most unacknowledged messages of a subscription.
    pub max_unsettled: u32,
    /// How long a message may stay unacknowledged. Zero is no limit.
    pub acknowledgement_timeout: Duration,
}

/// Facts about the client.
#[derive(Debug)]
pub struct Peer {
    /// The connection's id in the engine.
    pub connection: ConnectionId,
    /// How the client is connected.
    pub transport: Transport,
    /// Generates the names of queues and of the session.
    pub names: Names,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    AwaitConnect,
    Open,
    /// DISCONNECT waits for the confirms of the messages before it.
    Disconnecting,
    Closed,
}

/// What follows a procedure that has succeeded.
#[derive(Debug)]
enum Then {
    Connected {
        heartbeats: (u64, u64),
    },
    /// The frame that has started it gets this receipt.
    Receipt(Option<Box<str>>),
    /// The frame with this receipt is read again.
    Declared(Option<Box<str>>),
    /// Receipts have waited for messages that were sent again.
    Resent,
}

type Running = Procedure<State, Result<(), Fault>>;

/// The server side of a STOMP connection. The driver uses it through [`Adapter`](fairlead_adapter::Adapter).
pub struct Connection {
    settings: Arc<Settings>,
    peer: Peer,
    phase: Phase,
    version: Version,
    /// Identifies the connection in CONNECTED and in message ids.
    session: String,
    timers: Timers,
    heartbeat_seconds: u16,
    reader: reader::Reader,
    state: State,
    procedure: Option<(Running, Then)>,
    /// Every SEND and every other frame with a receipt, in order.
    receipts: Confirms<Option<Box<str>>>,
    /// Whether the next frame waits until all of these are decided.
    awaits_receipts: bool,
    /// The receipt of the frame that has caused an error.
    failed_receipt: Option<Box<str>>,
    replies: Output,
    error: Option<String>,
    end: SessionEnd,
    /// Whether an alarm blocks publishers, and whether it has stopped this connection.
    is_blocked: bool,
    is_stalled: bool,
}

impl Connection {
    /// Creates the adapter for a client that has not sent a frame yet.
    #[must_use]
    pub fn new(settings: Arc<Settings>, mut peer: Peer, now: Time) -> Connection {
        Connection {
            timers: Timers::new(now, settings.common.handshake_timeout),
            session: peer.names.next("session-"),
            settings,
            peer,
            phase: Phase::AwaitConnect,
            version: Version::default(),
            heartbeat_seconds: 0,
            reader: reader::Reader::default(),
            state: State::default(),
            procedure: None,
            receipts: Confirms::default(),
            awaits_receipts: false,
            failed_receipt: None,
            replies: Output::default(),
            error: None,
            end: SessionEnd::Broken,
            is_blocked: false,
            is_stalled: false,
        }
    }

    fn run<F>(&mut self, then: Then, body: impl FnOnce(Engine) -> F)
    where
        F: Future<Output = Result<(), Fault>> + Send + 'static,
    {
        debug_assert!(self.procedure.is_none());
        self.procedure = Some((Procedure::new(body), then));
        self.advance();
    }

    /// Continues the procedure, and sends the receipts that are due.
    fn advance(&mut self) {
        if let Some(result) =
            self.procedure.as_mut().and_then(|(procedure, _)| procedure.advance(&mut self.state))
        {
            // The client was not read meanwhile.
            self.timers.heard(self.timers.now());
            match (result, self.procedure.take().map(|(_, then)| then)) {
                (Ok(()), Some(Then::Connected { heartbeats })) => self.send_connected(heartbeats),
                (Ok(()), Some(Then::Receipt(receipt))) => self.add_receipt(receipt),
                (Ok(()), Some(Then::Declared(_) | Then::Resent) | None) => {}
                (Err(fault), Some(Then::Receipt(receipt) | Then::Declared(receipt))) => {
                    self.fail(fault, receipt)
                }
                (Err(fault), _) => self.close(fault, None),
            }
        }
        if self.procedure.is_none() && !self.state.returned.is_empty() && self.phase != Phase::Closed {
            let now = self.timers.now();
            self.run(Then::Resent, move |engine| procedures::resend(engine, now));
        }
    }

    fn add_receipt(&mut self, receipt: Option<Box<str>>) {
        if receipt.is_some() {
            let number = self.receipts.push(receipt);
            self.receipts.decide(number, fairlead_adapter::Fate::Accepted);
        }
    }

    /// Sends each receipt once all earlier messages are confirmed.
    fn send_receipts(&mut self) {
        if self.phase == Phase::Closed
            || !self.state.returned.is_empty()
            || matches!(self.procedure, Some((_, Then::Resent)))
        {
            return;
        }
        while let Some((receipt, fate)) = self.receipts.pop() {
            if fate.is_failure() {
                return self.close(NOT_STORED.into(), receipt);
            }
            if let Some(id) = receipt {
                self.replies
                    .inline(|out| Writer::new(out, "RECEIPT", self.version).header("receipt-id", &id).end());
            }
        }
        if self.phase == Phase::Disconnecting && self.receipts.is_empty() {
            self.phase = Phase::Closed;
        }
    }

    /// `heartbeats` are the intervals in milliseconds at which the client sends and expects them.
    fn send_connected(&mut self, heartbeats: (u64, u64)) {
        let [incoming, outgoing] = [heartbeats.0, heartbeats.1]
            .map(|asked| if asked == 0 { 0 } else { asked.clamp(1000, u32::MAX.into()) });
        self.timers.clear_deadline();
        self.timers.set_heartbeats(Duration::from_millis(incoming), Duration::from_millis(outgoing / 2));
        self.timers.sent();
        (self.phase, self.heartbeat_seconds) =
            (Phase::Open, u16::try_from(incoming / 1000).unwrap_or(u16::MAX));
        self.replies.inline(|out| {
            let mut frame = Writer::new(out, "CONNECTED", Version::V1_0);
            frame.header("server", &self.settings.server).header("session", &self.session);
            frame
                .header("heart-beat", &format!("{outgoing},{incoming}"))
                .header("version", self.version.number())
                .end();
        });
    }

    /// Like [`Connection::close`], after the receipts that earlier frames have earned.
    fn fail(&mut self, fault: Fault, receipt: Option<Box<str>>) {
        self.send_receipts();
        self.close(fault, receipt);
    }

    /// Sends ERROR, and closes the connection.
    fn close(&mut self, Fault(text): Fault, receipt: Option<Box<str>>) {
        if self.phase == Phase::Closed {
            return;
        }
        self.replies.inline(|out| {
            let mut frame = Writer::new(out, "ERROR", self.version);
            frame.header("message", &text).header("content-type", "text/plain");
            frame.header("version", &Version::ALL.map(Version::number).join(","));
            if let Some(id) = &receipt {
                frame.header("receipt-id", id);
            }
            frame.begin_body(text.len());
            out.extend_from_slice(text.as_bytes());
            out.push(0);
        });
        (self.phase, self.procedure, self.error) = (Phase::Closed, None, Some(text));
    }
}
