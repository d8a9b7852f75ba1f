//! Queues that a session owns. Until the session ends, no other session can consume from, declare or delete
//! them.
//!
//! In contrast, a queue that is exclusive to a connection cannot be used by other connections at all, and is
//! deleted with its connection. An owned queue outlives its session unless it is auto-deleted.

use crate::queue::cell::QueueCell;
use crate::queue::requests::QueueRequest;
use crate::session::Connection;
use crate::session::requests::Answer;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Connection {
    /// Declare a queue, or take the one that exists. With `exclusive` in its settings, the session is to own
    /// it.
    pub(crate) fn ensure_queue(
        &mut self,
        session: SessionId,
        name: &str,
        mut settings: QueueSettings,
        now: Time,
    ) -> Answer {
        let exclusive = settings.exclusive.take().is_some();
        let request = Some(QueueRequest { settings: &settings, lenient: true });
        let (reply, disposition) = self.declare_queue(name, request, now)?;
        let cell = self.queue(name)?;
        let owner = (self.id, session);
        let used = || cell.figures.consumers.load(Ordering::Relaxed) > 0;
        let taken = cell.is_owned_by_other(owner)
            || (exclusive && ((!cell.is_owned() && used()) || !cell.own(owner)));
        if taken {
            return Err(Refusal::Locked(name.to_owned()));
        }
        if exclusive {
            let owned = &mut self.session(session).owned;
            if !owned.iter().any(|owned| owned.id() == cell.id()) {
                owned.push(Arc::clone(&cell));
                let id = self.id;
                // Nobody owns a queue that has gone meanwhile.
                let _ = self.enter(&cell, now, |q| q.queue.own(id));
            }
        }
        self.emit_queue_declared(name, exclusive, disposition);
        Ok(reply)
    }

    /// The queue of that name, unless another session owns it.
    pub(crate) fn queue_for_session(
        &self,
        session: SessionId,
        name: &str,
    ) -> Result<Arc<QueueCell>, Refusal> {
        let cell = self.queue(name)?;
        if cell.is_owned_by_other((self.id, session)) {
            return Err(Refusal::Locked(name.to_owned()));
        }
        Ok(cell)
    }

    /// Give up queues of a session that has ended. Those that delete themselves go when nobody uses them,
    /// perhaps later.
    pub(crate) fn disown(&self, owned: &[Arc<QueueCell>], now: Time) {
        for cell in owned {
            cell.disown();
            // A queue that has gone meanwhile needs nothing.
            let _ = self.enter(cell, now, |q| q.queue.disown(&mut q.turn));
        }
    }
}
