//! Sessions that outlive their connection.
//!
//! ```text
//! attach_resumable -> Session -- the connection is lost --> take -> DetachedSession -> resume, on another connection
//! ```
//!
//! Both sides keep the commands that they sent until the other has completed them. On the new connection each
//! asks the other with `flush` which command it expects, and sends that command and all later commands again.
//! Spec: AMQP 0-10, class `session`.

use super::connection::SessionState;
use super::{Connection, Error, Session, SessionEnd};
use fairlead_amqp_0_10::codec::SequenceSetBuffer;
use fairlead_amqp_0_10::spec::session::{CommandPoint, Confirmed, Expected, Flush, RequestTimeout};

/// A session whose connection is gone: what was sent and not completed, what came and was not taken.
#[derive(Debug)]
pub struct DetachedSession {
    state: SessionState,
}

impl Connection {
    /// Attaches a new session of that name that the broker is to keep for so many seconds without a connection; gives how
    /// many it grants.
    ///
    /// A command that fails with its connection is part of the session all the same: it is sent when that is resumed.
    pub async fn attach_resumable(&mut self, name: &[u8], seconds: u32) -> Result<(Session, u32), Error> {
        let mut state = SessionState::new(name);
        state.outgoing.resumable = true;
        let session = self.attach_state(state, false)?;
        self.put_control(session.0, &RequestTimeout { timeout: Some(seconds) });
        self.put_control(session.0, &CommandPoint { command_id: Some(0), command_offset: Some(0) });
        self.flush().await?;
        self.await_attached(session).await?;
        loop {
            if let Some(granted) = self.state(session)?.timeout {
                return Ok((session, granted));
            }
            self.pump().await?;
        }
    }

    /// Takes a session off a connection that is lost.
    pub fn take(&mut self, session: Session) -> Option<DetachedSession> {
        let mut state = self.sessions.remove(&session.0)?;
        state.attached = false;
        state.expected = None;
        state.assembly = Default::default();
        state.outgoing.resumable.then_some(DetachedSession { state })
    }

    /// Resumes a session, also if the broker takes its old connection for alive still.
    ///
    /// # Errors
    /// [`SessionEnd::Forgotten`] when the broker has not kept it. When this connection is lost too, nothing is: `detached`
    /// holds the session then.
    pub async fn resume(&mut self, detached: &mut Option<DetachedSession>) -> Result<Session, Error> {
        let Some(DetachedSession { state }) = detached.take() else {
            return Err(Error::Session(SessionEnd::Detached(None)));
        };
        let session = self.attach_state(state, true)?;
        let resumed = self.resume_attached(session).await;
        if resumed.is_err() {
            *detached = self.take(session);
        }
        resumed.map(|()| session)
    }

    async fn resume_attached(&mut self, session: Session) -> Result<(), Error> {
        self.put_control(session.0, &Flush { expected: true, confirmed: false, completed: true });
        self.flush().await?;
        self.await_attached(session).await?;
        let expected = loop {
            if let Some(expected) = self.state(session)?.expected {
                break expected;
            }
            self.pump().await?;
        };
        let state = self.state(session)?;
        // One that has no command yet may not have been kept; it is as it was, at its beginning.
        let forgotten = expected.is_none() && (state.outgoing.floor() > 0 || state.incoming.next() > 0);
        let number = expected.unwrap_or(0);
        let commands = state.outgoing.kept_from(number).filter(|_| !forgotten);
        let Some(commands) = commands else {
            state.end = Some(SessionEnd::Forgotten);
            return Err(Error::Session(SessionEnd::Forgotten));
        };
        let commands: Vec<_> =
            commands.into_iter().map(|it| (it.command.clone(), it.content.clone())).collect();
        self.put_control(session.0, &CommandPoint { command_id: Some(number), command_offset: Some(0) });
        for (command, content) in commands {
            match content {
                Some((header, body)) => self.put_transfer(session, &command, &header, &body),
                None => self.put_command(session, &command),
            }
        }
        self.flush().await
    }

    /// session.flush: what the broker asks for.
    pub(super) fn answer_flush(&mut self, channel: u16, flush: &Flush) {
        let Some(state) = self.sessions.get(&channel) else { return };
        let next = state.incoming.next();
        let resumable = state.outgoing.resumable;
        if flush.expected {
            let mut set = SequenceSetBuffer::default();
            set.push(next as u32, next as u32);
            self.put_control(channel, &Expected { commands: Some(set.as_set()), fragments: None });
        }
        if flush.confirmed && resumable && next > 0 {
            // All that came is here, whatever becomes of the connection.
            let mut set = SequenceSetBuffer::default();
            set.push(next.saturating_sub(1 << 30) as u32, (next - 1) as u32);
            self.put_control(channel, &Confirmed { commands: Some(set.as_set()), fragments: None });
        }
        if flush.completed {
            self.put_completed(channel, false);
        }
    }
}
