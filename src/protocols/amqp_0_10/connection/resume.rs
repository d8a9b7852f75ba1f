//! Attaches, detaches and resumes sessions.
//!
//! ```text
//! attach ----> poll_session: Attach -----> the caller's registry of names --> attached: Fresh | Busy | Resumed
//! request-timeout -> poll_session: Kept -> from now on, the engine keeps the session apart from its connection
//! detach, or the connection's end -------> DetachedSession, to be resumed by another connection
//! ```
//!
//! Spec: AMQP 0-10, clause 5.1 and class `session`. After `attached`, each side uses `flush` to ask which
//! command the other expects next. Then it sends `command-point` and all commands from that number on.

use super::controls::illegal;
use super::replies::{OnReply, PendingReply};
use super::{Connection, Phase};
use crate::codec::{SequenceSet, extend};
use crate::connection::outgoing::resumable::put_sent;
use crate::error::ProtocolError;
use crate::session::{Session, State};
use crate::spec::session::{Attached, CommandPoint, DetachCode, Detached, Flush};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConnectionId, SessionId};
use fairlead_kernel::session::{Request, SessionEnd, Unsettled};
use std::time::Duration;

/// An event for the caller's registry of sessions, in order with the requests.
#[derive(Debug)]
pub enum SessionEvent {
    /// The peer attaches a session. Nothing more is read until [`Connection::attached`] has answered.
    Attach {
        /// The channel.
        channel: u16,
        /// The session's name, unique for the connection's user.
        name: Box<[u8]>,
        /// Whether to take the session from another connection.
        force: bool,
    },
    /// The session can be resumed from now on. So far it was only opened in the engine and has a window. What
    /// the engine holds for it from now on must not end with the connection. The caller answers with
    /// [`Connection::keeps_apart`].
    Kept {
        /// The session's channel.
        channel: u16,
        /// The size of its window.
        window: u32,
    },
    /// The peer has detached a session that can be resumed.
    Detached {
        /// The channel that it was on.
        channel: u16,
        /// The session.
        session: Box<DetachedSession>,
    },
    /// A session has ended, and its name is free.
    Ended {
        /// The channel that it was on.
        channel: u16,
    },
}

/// The answer to an attach.
#[derive(Debug)]
pub enum Attachment {
    /// The session is new.
    Fresh,
    /// Another connection has the session.
    Busy,
    /// The session is resumed.
    Resumed(Box<DetachedSession>),
}

/// A session without a connection.
#[derive(Debug)]
pub struct DetachedSession {
    session: Session,
    /// Requests that still wait for their answers.
    pending_replies: Vec<PendingReply>,
    /// The highest consumer id of the session, or a higher one.
    last_consumer: u32,
}

impl DetachedSession {
    /// How long the session is kept.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.session.timeout
    }

    /// Takes the last requests for the engine before the session ends. They remove bindings that last only as
    /// long as it.
    pub fn take_scoped(&mut self) -> impl Iterator<Item = Request> + use<> {
        self.session.scoped.take()
    }

    /// Takes the unsettled deliveries, for the engine when the session ends.
    pub fn take_unsettled(&mut self) -> Vec<Unsettled> {
        self.session.take_unsettled()
    }
}

impl Connection {
    /// Returns the next event for the caller's registry of sessions.
    pub fn poll_session(&mut self) -> Option<SessionEvent> {
        let event = self.session_events.pop_front()?;
        if self.session_events.is_empty() {
            self.session_events.shrink_to(0);
        }
        Some(event)
    }

    /// Answers the attach that waits.
    ///
    /// # Errors
    /// The connection is closing or has no attach that waits. The session is returned.
    pub fn attached(&mut self, attachment: Attachment) -> Result<(), Attachment> {
        if !self.is_open() {
            self.attaching = None;
            return Err(attachment);
        }
        let Some((channel, name)) = self.attaching.take() else { return Err(attachment) };
        match attachment {
            Attachment::Busy => {
                let code = Some(DetachCode::SESSION_BUSY);
                self.send_control(channel, &Detached { name: Some(&name), code });
            }
            Attachment::Fresh => {
                self.sessions.insert(channel, Session::new(channel, &name, self.peer.connection));
                let (id, window) = (SessionId(channel), Some(self.config.unsettled_max));
                self.request(id, Request::OpenSession);
                self.request(id, Request::SetSessionWindow { window });
                self.send_control(channel, &Attached { name: Some(&name) });
                let point = CommandPoint { command_id: Some(0), command_offset: Some(0) };
                self.send_control(channel, &point);
            }
            Attachment::Resumed(detached) => {
                // The peer may still have to send settlements from the meantime.
                self.timers.read_from_now_on();
                self.resume(channel, *detached);
            }
        }
        Ok(())
    }

    /// Sets the id under which the session publishes. The engine keeps the session apart from its connection,
    /// and the id stays the same when it is resumed.
    pub fn keeps_apart(&mut self, channel: u16, publisher: ConnectionId) {
        if let Some(session) = self.sessions.get_mut(&channel) {
            session.publisher = publisher;
        }
    }

    fn resume(&mut self, channel: u16, detached: DetachedSession) {
        let DetachedSession { mut session, pending_replies, last_consumer } = detached;
        session.channel = channel;
        if let Some(replay) = &mut session.replay {
            replay.held = true;
            replay.asked = true;
        }
        session.completed.report_anyway();
        self.timers.note_consumer_timeout(session.subscriptions.shortest_timeout());
        self.send_control(channel, &Attached { name: Some(&session.name) });
        self.send_control(channel, &Flush { expected: true, confirmed: true, completed: true });
        self.last_consumer = self.last_consumer.max(last_consumer);
        let session_id = SessionId(channel);
        self.pending_replies.extend(pending_replies.into_iter().map(|it| PendingReply {
            session: session_id,
            is_deferred: false,
            ..it
        }));
        self.sessions.insert(channel, session);
    }

    /// Handles session.request-timeout, and returns the granted seconds. A session for which the engine holds
    /// something already stays with its connection.
    pub(super) fn grant_timeout(&mut self, channel: u16, asked: u32) -> u32 {
        let most = self.config.session_timeout_max;
        let window = self.config.unsettled_max;
        let Some(session) = self.sessions.get_mut(&channel) else { return 0 };
        let is_kept = session.replay.is_some();
        if !is_kept && (asked == 0 || most.is_zero() || !session.completed.is_new()) {
            return 0;
        }
        session.timeout = Duration::from_secs(asked.into()).min(most);
        let granted = u32::try_from(session.timeout.as_secs()).unwrap_or(u32::MAX);
        if !is_kept {
            session.make_resumable();
            self.session_events.push_back(SessionEvent::Kept { channel, window });
        }
        granted
    }

    /// Handles session.expected, in which the peer says which commands it has not received.
    pub(super) fn replay(&mut self, channel: u16, expected: SequenceSet<'_>) -> Result<(), ProtocolError> {
        let frame_max = self.frame_max;
        let Some(session) = self.sessions.get_mut(&channel) else { return Ok(()) };
        let next = session.outgoing.next_number();
        let Some(replay) = session.replay.as_mut().filter(|replay| replay.held) else { return Ok(()) };
        let numbers = expected.ranges().filter_map(|(first, _)| extend(next, first));
        let Some(number) = numbers.min() else {
            let text = "cannot resume the session: the peer has kept no state for it".to_owned();
            return Err(illegal(channel, text));
        };
        let Some(commands) = replay.from(number) else {
            let text =
                format!("cannot replay from command {number}: it is already complete, or has not been sent");
            return Err(illegal(channel, text));
        };
        let mut output = fairlead_kernel::output::Output::default();
        commands.into_iter().for_each(|sent| put_sent(&mut output, channel, frame_max, sent));
        replay.held = false;
        let point = CommandPoint { command_id: Some(number as u32), command_offset: Some(0) };
        self.send_control(channel, &point);
        self.replies.append(&mut output);
        Ok(())
    }

    /// Ends the sending of old commands, because the session ends. New commands keep their numbers.
    pub(super) fn stop_replay(&mut self, channel: u16) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        if session.replay.take().is_some_and(|replay| replay.held) {
            let next = session.outgoing.next_number() as u32;
            self.send_control(channel, &CommandPoint { command_id: Some(next), command_offset: Some(0) });
        }
    }

    /// Whether the session may get deliveries: not while it keeps too much to send again.
    #[must_use]
    pub fn may_deliver(&self, channel: u16) -> bool {
        self.replay_bytes(channel) < self.config.session_replay_bytes
    }

    /// The number of bytes that the session keeps to send again.
    #[must_use]
    pub fn replay_bytes(&self, channel: u16) -> u64 {
        let replay = self.sessions.get(&channel).and_then(|session| session.replay.as_ref());
        replay.map_or(0, |replay| replay.bytes())
    }

    /// Handles session.detach. The session is kept or ends.
    pub(super) fn detach(&mut self, channel: u16) {
        match self.take_detached(channel) {
            Some(session) => {
                let name = session.session.name.clone();
                let code = Some(DetachCode::NORMAL);
                self.send_control(channel, &Detached { name: Some(&name), code });
                let session = Box::new(session);
                self.session_events.push_back(SessionEvent::Detached { channel, session });
            }
            None => {
                let on_reply = OnReply::SessionDetached(DetachCode::NORMAL);
                self.end_session(channel, SessionEnd::InOrder, on_reply);
            }
        }
    }

    /// Takes the session away, because another connection wants it. `Ok` is the session, to be kept.
    ///
    /// # Errors
    /// The session cannot be kept. True means that it ends, which [`Connection::poll_session`] reports. False
    /// means that it waits for an answer, or has ended already.
    pub fn take_away(&mut self, channel: u16) -> Result<Box<DetachedSession>, bool> {
        let code = DetachCode::SESSION_BUSY;
        let Some(detached) = self.take_detached(channel) else {
            let waits = self.pending_replies.iter().any(|pending| pending.session == SessionId(channel));
            return Err(
                !waits && self.end_session(channel, SessionEnd::Broken, OnReply::SessionDetached(code))
            );
        };
        let name = detached.session.name.clone();
        self.send_control(channel, &Detached { name: Some(&name), code: Some(code) });
        Ok(Box::new(detached))
    }

    /// Takes all sessions that can be resumed, because the connection ends.
    pub fn detach_all(&mut self) -> Vec<(u16, Box<DetachedSession>)> {
        let channels: Vec<u16> = self.sessions.keys().copied().collect();
        channels
            .into_iter()
            .filter_map(|channel| Some((channel, Box::new(self.take_detached(channel)?))))
            .collect()
    }

    /// Removes a session from this connection; `None` if it cannot be resumed.
    fn take_detached(&mut self, channel: u16) -> Option<DetachedSession> {
        let stays = |session: &&Session| session.state == State::Attached && !session.timeout.is_zero();
        self.sessions.get(&channel).filter(stays)?;
        let mut session = self.sessions.remove(&channel)?;
        self.incomplete_bytes -= session.assembly.clear();
        let id = session.id();
        let (of_session, others) = std::mem::take(&mut self.pending_replies)
            .into_iter()
            .partition::<Vec<_>, _>(|pending| pending.session == id);
        self.pending_replies = others.into();
        debug_assert!(matches!(self.phase, Phase::Open | Phase::AwaitCloseOk | Phase::Closed));
        Some(DetachedSession { session, pending_replies: of_session, last_consumer: self.last_consumer })
    }
}
