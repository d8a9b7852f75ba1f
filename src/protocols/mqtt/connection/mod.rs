//! The state machine of a connection.
//!
//! - `reader`: splits the input into packets.
//! - `publishing`: translates PUBLISH for the engine.
//! - `packets`: executes each packet.
//! - `stall`: what is still read during an alarm.
//! - `adapter`: the interface to the driver, with events, deliveries and timeouts.

mod adapter;
mod packets;
mod publishing;
mod reader;
mod stall;
#[cfg(test)]
mod tests;

use crate::Fault;
use crate::codec::control::Control;
use crate::fault::reason;
use crate::owner::Link;
use crate::procedures::finish::{self, Ending};
use crate::procedures::{Engine, ledger, publish, retained, subscribe};
use crate::session::State;
use fairlead_adapter::{CommonSettings, Procedure, Timers};
use fairlead_amqp_0_9_1::translate::names::Names;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::Transport;
use fairlead_kernel::{ConnectionId, Time};
use stall::Stall;
use std::sync::Arc;
use std::time::Duration;

/// The most publishes with QoS 2 that a client with MQTT 5 may leave unreleased.
pub(crate) const RECEIVE_MAXIMUM: u16 = 1024;
pub(crate) const TOPIC_ALIASES: u16 = 16;

/// The settings that all connections share.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The settings that other protocols have too.
    pub common: CommonSettings,
    /// The topic exchange that routes all messages.
    pub exchange: String,
    /// The longest expiry interval of a session, and that of every stored session of MQTT 3, in seconds.
    pub session_expiry: u32,
    /// The most unacknowledged messages that a client gets.
    pub in_flight: u16,
    /// The largest packet of a client, in bytes.
    pub packet_size: u32,
    /// The most messages in the queue of a session or a shared subscription.
    pub queue_messages: u64,
    /// The most bytes in such a queue.
    pub queue_bytes: u64,
    /// The most bytes of retained messages in a virtual host.
    pub retained_bytes: u64,
    /// The most retained messages in a virtual host, if their bytes alone would not bound their memory.
    pub retained_messages: Option<u64>,
    /// The most subscriptions of a session.
    pub subscriptions: u32,
}

/// Facts about the client.
#[derive(Debug)]
pub struct Peer {
    /// The connection's id in the engine.
    pub connection: ConnectionId,
    /// How the client is connected.
    pub transport: Transport,
    /// Generates the id of a client that has none.
    pub names: Names,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    AwaitConnect,
    Connecting,
    Open,
    /// The socket is not used any more, and [`finish::finish`] has not begun.
    Closed,
    Finishing,
}

/// A takeover that waits for the packets that have arrived during a procedure. They may end with DISCONNECT.
#[derive(Clone, Copy, Debug)]
struct Takeover {
    deadline: Time,
    /// Whether the connection has been busy since the driver's last turn.
    was_busy: bool,
}

/// The server side of an MQTT connection. The driver uses it through [`Adapter`](fairlead_adapter::Adapter).
pub struct Connection {
    settings: Arc<Settings>,
    peer: Peer,
    phase: Phase,
    timers: Timers,
    /// In seconds.
    keep_alive: u16,
    reader: reader::Reader,
    publisher: publishing::Publisher,
    state: State,
    procedure: Option<Procedure<State, Result<(), Fault>>>,
    /// A packet that waits for the work of earlier ones.
    next: Option<Box<Control>>,
    /// `None` if the connection has nothing to do after its end.
    ending: Option<Ending>,
    takeover: Option<Takeover>,
    error: Option<String>,
    /// Whether an alarm blocks publishers.
    is_blocked: bool,
    /// `None` unless that alarm has stopped this connection.
    stall: Option<Stall>,
    /// The output up to the packet that has closed the connection. Nothing may follow that packet.
    last_output: Option<Box<Output>>,
    /// Whether the driver has stopped using the socket.
    is_detached: bool,
}

impl Connection {
    /// Creates the adapter for a client that has not sent a packet yet.
    #[must_use]
    pub fn new(settings: Arc<Settings>, peer: Peer, owner: Arc<dyn Link>, now: Time) -> Connection {
        let mut state = State { now, ..State::default() };
        state.outbound.is_paused = true;
        state.owner.link = Some(owner);
        Connection {
            timers: Timers::new(now, settings.common.handshake_timeout),
            settings,
            peer,
            phase: Phase::AwaitConnect,
            keep_alive: 0,
            reader: reader::Reader::default(),
            publisher: publishing::Publisher::default(),
            state,
            procedure: None,
            next: None,
            ending: None,
            takeover: None,
            error: None,
            is_blocked: false,
            stall: None,
            last_output: None,
            is_detached: false,
        }
    }

    #[inline]
    fn set_now(&mut self, now: Time) {
        self.timers.set_now(now);
        self.state.now = now;
    }

    fn note_busy(&mut self, time: Time) {
        self.timers.heard(time);
        self.takeover.iter_mut().for_each(|it| it.was_busy = true);
    }

    fn start<F>(&mut self, body: impl FnOnce(Engine) -> F)
    where
        F: Future<Output = Result<(), Fault>> + Send + 'static,
    {
        let (settings, connection) = (Arc::clone(&self.settings), self.peer.connection);
        self.procedure = Some(Procedure::new(|state| body(Engine { state, settings, connection })));
    }

    /// Continues the procedure, and runs further ones until one has to wait.
    #[inline]
    fn advance(&mut self) {
        while self.procedure.is_some() || (self.has_work() && self.start_work()) {
            let Some(result) =
                self.procedure.as_mut().and_then(|procedure| procedure.advance(&mut self.state))
            else {
                return;
            };
            self.procedure = None;
            // The client was not read meanwhile. The timeout gives the driver a turn in which it reads again.
            self.note_busy(self.state.now);
            self.state.wake = Some(self.state.now);
            match result {
                Err(fault) if self.phase == Phase::Finishing => {
                    self.state.replies.refusals.push(fault.text.into())
                }
                Err(fault) => self.fail(fault),
                Ok(()) if self.phase == Phase::Connecting => {
                    (self.phase, self.ending) = (Phase::Open, Some(Ending::default()));
                    self.timers.clear_deadline();
                    self.set_keep_alive();
                }
                Ok(()) => {}
            }
        }
    }

    #[inline]
    fn has_work(&self) -> bool {
        let State { inbound, ledger, retained, outbound, .. } = &self.state;
        self.phase == Phase::Open
            && (!inbound.staged.is_empty()
                || ledger.as_ref().is_some_and(|ledger| !ledger.changes.is_empty())
                || self.next.is_some()
                || self.state.has_finished_reads()
                || retained.next_measurement().is_some_and(|due| due <= self.state.now)
                || (retained.is_active() && !outbound.has_retained()))
    }

    /// Starts the next procedure. Returns false if the work has needed none.
    fn start_work(&mut self) -> bool {
        retained::report_if_finished(&mut self.state, self.peer.connection);
        if !self.has_work() {
            return false;
        }
        if !self.state.inbound.staged.is_empty() {
            self.start(publish::publish_staged);
        } else if self.state.ledger.as_ref().is_some_and(|ledger| !ledger.changes.is_empty()) {
            self.start(ledger::store_changes);
        } else {
            match self.next.take().map(|next| *next) {
                Some(Control::Subscribe { id, filters }) => {
                    self.start(move |engine| subscribe::subscribe(engine, id, filters))
                }
                Some(Control::Unsubscribe { id, filters }) => {
                    self.start(move |engine| subscribe::unsubscribe(engine, id, filters))
                }
                Some(Control::Disconnect { keeps_will, session_expiry }) => {
                    self.disconnect(keeps_will, session_expiry)
                }
                None if self.state.retained.is_active() => self.start(retained::read_step),
                None => self.start(retained::measure_backlog),
            }
        }
        self.procedure.is_some()
    }

    /// Starts what follows the end of the connection, once the procedure that the end has interrupted is done.
    fn advance_ending(&mut self) {
        self.advance();
        if self.phase == Phase::Closed && self.procedure.is_none() {
            self.phase = Phase::Finishing;
            if let Some(ending) = self.ending {
                self.start(move |engine| finish::finish(engine, ending));
                self.advance();
            }
        }
        if self.phase == Phase::Finishing && self.procedure.is_none() {
            self.state.owner.registration = None;
        }
    }

    fn disconnect(&mut self, keeps_will: bool, session_expiry: Option<u32>) {
        if session_expiry > Some(0) && self.state.expiry == 0 {
            return self
                .fail(Fault::protocol("DISCONNECT cannot give a temporary session an expiry interval"));
        }
        let expiry =
            session_expiry.map_or(self.state.expiry, |seconds| seconds.min(self.settings.session_expiry));
        self.ending = Some(Ending {
            discards_will: !keeps_will,
            has_new_expiry: expiry != self.state.expiry,
            is_cancelled: false,
        });
        self.state.expiry = expiry;
        self.close();
    }

    /// The client may be silent for one and a half intervals. While it is not read, it gets PINGRESP without asking.
    fn set_keep_alive(&mut self) {
        let interval = Duration::from_secs(self.keep_alive.into());
        self.timers.set_heartbeats(
            interval * 3 / 4,
            if self.stall.is_some() { interval / 2 } else { Duration::ZERO },
        );
    }

    fn is_held_by_alarm(&self) -> bool {
        self.stall.is_some_and(|stall| stall.holds_input(self.state.outbound.in_flight() > 0))
    }

    fn begin_stall(&mut self) {
        self.stall.get_or_insert(Stall::new(self.state.expiry > 0, self.state.now));
        self.timers.sent();
        self.set_keep_alive();
    }

    fn end_stall(&mut self) {
        if self.stall.take().is_some_and(|stall| stall.has_skipped()) {
            let text = "publishes were not stored during an alarm; connect again to repeat them";
            return self.fail(Fault::new(reason::SERVER_BUSY, text));
        }
        self.timers.sent();
        self.set_keep_alive();
    }

    /// Tells the client why the connection ends, after the acknowledgements that it has earned.
    fn fail(&mut self, fault: Fault) {
        match self.phase {
            Phase::AwaitConnect | Phase::Connecting => self.state.replies.refuse(&fault),
            Phase::Open => {
                let State { inbound, replies, .. } = &mut self.state;
                if inbound.answer(replies).is_ok() {
                    replies.disconnect(&fault);
                }
            }
            Phase::Closed | Phase::Finishing => return,
        }
        self.error = Some(fault.text.into());
        self.close();
    }

    fn close(&mut self) {
        if !self.state.is_closed {
            (self.phase, self.state.is_closed) = (Phase::Closed, true);
            self.last_output = Some(Box::new(std::mem::take(&mut self.state.replies.output)));
        }
    }
}
