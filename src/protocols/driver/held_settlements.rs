//! Holds a settlement back until the earlier publishes of its session are confirmed.
//!
//! In some protocols a nack ends the session, and a worker relies on that: its acknowledgement of a job has no effect if
//! the result before it is refused. A single broker refuses a publish at once. A node has to hear from the queue's leader
//! or owner, so it keeps the settlement here. Later publishes pass it, because otherwise each job would take a round trip.

use crate::Driver;
use crate::sessions::Sessions;
use fairlead_adapter::Adapter;
use fairlead_engine::Connection;
use fairlead_kernel::session::{Outcome, Request};
use fairlead_kernel::{SessionId, Time};
use std::collections::{BTreeMap, VecDeque};

/// The requests of a connection that wait for confirms.
#[derive(Debug, Default)]
pub(crate) struct HeldSettlements {
    /// Whether the connection may have publishes that can still end their sessions.
    pub(crate) is_needed: bool,
    /// Whether no publish may pass, because a held settlement frees an id that it could have.
    pub(crate) blocks_input: bool,
    /// Each request has the confirm number below which all publishes must be confirmed first.
    sessions: BTreeMap<SessionId, VecDeque<(u64, Request)>>,
}

impl HeldSettlements {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }
}

impl<A: Adapter, S: Sessions<A>> Driver<A, S> {
    /// Returns the request unless it has to wait. The other requests of a session keep their places behind a settlement.
    #[inline(never)]
    pub(crate) fn hold(
        &mut self,
        engine: &mut Connection,
        session: SessionId,
        mut request: Request,
        now: Time,
    ) -> Option<Request> {
        let needed = match &mut request {
            Request::Grant { .. } | Request::HoldOutput { .. } => return Some(request),
            Request::CloseSession { unsettled, .. } => {
                for (_, held) in self.held.sessions.remove(&session).unwrap_or_default() {
                    match held {
                        Request::Settle { deliveries, .. } => unsettled.extend(deliveries),
                        other => self.execute(engine, session, other, now),
                    }
                }
                return Some(request);
            }
            Request::Settle { outcome: Outcome::Accepted | Outcome::Rejected, deliveries }
                if let Some(unconfirmed) = self.adapter.unconfirmed(session).filter(|it| !it.is_empty()) =>
            {
                let broker = self.status.bounds();
                self.held.blocks_input |= broker.settling_may_free_ids()
                    && deliveries.iter().any(|it| broker.settling_frees_ids(it.queue));
                unconfirmed.end
            }
            _ if self.held.sessions.contains_key(&session) => 0,
            _ => return Some(request),
        };
        self.held.sessions.entry(session).or_default().push_back((needed, request));
        None
    }

    /// Executes the requests whose publishes are confirmed. If a session or the connection has ended, its settlements
    /// return their messages instead.
    #[inline(never)]
    pub(crate) fn release_held(&mut self, engine: &mut Connection, has_ended: bool, now: Time) {
        let mut sessions = std::mem::take(&mut self.held.sessions);
        sessions.retain(|session, requests| {
            let confirmed = self.adapter.unconfirmed(*session).map(|it| it.start);
            let is_confirmed = |needed: u64| confirmed.is_some_and(|confirmed| needed <= confirmed);
            let is_over = has_ended || confirmed.is_none();
            while let Some((needed, mut request)) = requests.pop_front_if(|it| is_over || is_confirmed(it.0))
            {
                if let Request::Settle { outcome, .. } = &mut request
                    && needed > 0
                    && !is_confirmed(needed)
                {
                    *outcome = Outcome::Returned;
                }
                self.execute(engine, *session, request, now);
            }
            !requests.is_empty()
        });
        self.held.blocks_input &= !sessions.is_empty();
        self.held.sessions = sessions;
    }
}
