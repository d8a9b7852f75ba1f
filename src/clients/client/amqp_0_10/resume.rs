//! Sessions that outlive their connection.
//!
//! ```text
//! attach_resumable -> Session -- the connection is lost --> take -> DetachedSession -> resume, on another connection
//! ```
//!
//! Both sides keep the commands that they sent until the other has completed them. On the new connection each
//! asks the other with `flush` which command it expects, and sends that command and all later commands again.
//! Spec: AMQP 0-10, class `session`.

use super::connection::Slot;
use super::{Connection, Error, Session, SessionEnd};
use fairlead_amqp_0_10::spec::session::{Flush, RequestTimeout};

/// A session whose connection is gone: what was sent and not completed, what came and was not taken.
#[derive(Debug)]
pub struct DetachedSession {
    slot: Slot,
}

impl Connection {
    /// Attaches a new session of that name that the broker is to keep for so many seconds without a connection; gives how
    /// many it grants.
    ///
    /// A command that fails with its connection is part of the session all the same: it is sent when that is resumed.
    pub async fn attach_resumable(&mut self, name: &[u8], seconds: u32) -> Result<(Session, u32), Error> {
        let mut slot = Slot { name: name.to_vec(), ..Slot::default() };
        slot.state.outgoing.resumable = true;
        let session = self.attach_slot(slot, false)?;
        self.put_control(session.0, &RequestTimeout { timeout: Some(seconds) });
        self.with_state(session, |state, out| state.send_from(0, out))?;
        self.flush().await?;
        self.await_attached(session).await?;
        loop {
            if let Some(granted) = self.slot(session)?.timeout {
                return Ok((session, granted));
            }
            self.pump().await?;
        }
    }

    /// Takes a session off a connection that is lost.
    pub fn take(&mut self, session: Session) -> Option<DetachedSession> {
        let slot = Slot { expected: None, ..self.sessions.remove(&session.0)? };
        slot.state.outgoing.resumable.then_some(DetachedSession { slot })
    }

    /// Resumes a session, also if the broker takes its old connection for alive still.
    ///
    /// # Errors
    /// [`SessionEnd::Forgotten`] when the broker has not kept it. When this connection is lost too, nothing is: `detached`
    /// holds the session then.
    pub async fn resume(&mut self, detached: &mut Option<DetachedSession>) -> Result<Session, Error> {
        let Some(DetachedSession { slot }) = detached.take() else {
            return Err(Error::Session(SessionEnd::Detached(None)));
        };
        let session = self.attach_slot(slot, true)?;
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
            if let Some(expected) = self.slot(session)?.expected {
                break expected;
            }
            self.pump().await?;
        };
        let state = &self.slot(session)?.state;
        // One that has no command yet may not have been kept; it is as it was, at its beginning.
        let forgotten = expected.is_none() && (state.outgoing.floor() > 0 || state.incoming.next() > 0);
        if forgotten || !self.with_state(session, |state, out| state.send_from(expected.unwrap_or(0), out))? {
            self.slot(session)?.end = Some(SessionEnd::Forgotten);
            return Err(Error::Session(SessionEnd::Forgotten));
        }
        self.flush().await
    }
}
