//! Names that connections claim on this node: the container ids and link names of AMQP 1.0.

use super::Entry;
use crate::runtime::outbox::Outbox;
use crate::runtime::{Delayed, Runtime};
use fairlead_kernel::session::{ClaimMode, Event, Reply};
use fairlead_kernel::{ConnectionId, Refusal, SessionId, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a connection that steals a name waits for the previous holder, whose peer may have stopped reading.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// A name with its scope, which keeps users from blocking or stealing each other's names.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScopedName {
    pub(crate) name: Box<str>,
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) user: Option<Arc<str>>,
}

/// One connection's claim of a name.
#[derive(Debug)]
struct Claim {
    mode: ClaimMode,
    outbox: Arc<Outbox>,
    /// For a stolen name: the previous holder, and the time at which the reply is sent even without its release.
    handover: Option<(ConnectionId, Time)>,
}

/// All claimed names.
#[derive(Debug, Default)]
pub(crate) struct ClaimedNames {
    /// Rank: above the delays and the outboxes.
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    claims: BTreeMap<(Arc<ScopedName>, ConnectionId), Claim>,
    /// The names that each connection has not released yet, including those that were stolen from it.
    by_connection: BTreeMap<ConnectionId, BTreeSet<Arc<ScopedName>>>,
}

impl Table {
    /// Another connection's claim. One is enough to decide a conflict, because only shared claims coexist.
    fn other_claim(&self, name: &Arc<ScopedName>, own: ConnectionId) -> Option<(ConnectionId, &Claim)> {
        let all = (Arc::clone(name), ConnectionId(0))..=(Arc::clone(name), ConnectionId(u64::MAX));
        self.claims.range(all).map(|((_, holder), claim)| (*holder, claim)).find(|(holder, _)| *holder != own)
    }

    /// Removes a claim, and sends its reply if that is still delayed.
    fn remove(&mut self, runtime: &Runtime, holder: ConnectionId, name: &Arc<ScopedName>) -> Option<Claim> {
        let claim = self.claims.remove(&(Arc::clone(name), holder))?;
        if let Some((_, deadline)) = claim.handover {
            runtime.delays().send_early(holder, deadline);
        }
        Some(claim)
    }

    fn release(&mut self, runtime: &Runtime, holder: ConnectionId, name: &Arc<ScopedName>) {
        self.remove(runtime, holder, name);
        if let Some((successor, claim)) = self.other_claim(name, holder)
            && let Some((previous, deadline)) = claim.handover
            && previous == holder
        {
            runtime.delays().send_early(successor, deadline);
        }
    }
}

impl ClaimedNames {
    /// Claims a name. Returns `None` if it was stolen, in which case the reply follows through the outbox.
    pub(crate) fn claim(
        &self,
        runtime: &Runtime,
        (entry, session): (&Entry, SessionId),
        name: ScopedName,
        mode: ClaimMode,
        now: Time,
    ) -> Option<Result<Reply, Refusal>> {
        let (name, mut table) = (Arc::new(name), self.table.lock());
        let handover =
            match (mode, table.other_claim(&name, entry.id).map(|(holder, claim)| (holder, claim.mode))) {
                (_, None) | (ClaimMode::Shared, Some((_, ClaimMode::Shared))) => None,
                (ClaimMode::Steal, Some((previous, ClaimMode::Steal))) => {
                    // The deadline identifies a connection's delay, so it must differ between sessions.
                    let deadline = now.after(RELEASE_TIMEOUT + Duration::from_nanos(session.0.into()));
                    let reply = Event::Reply { session, result: Ok(Reply::Done) };
                    runtime.delay(entry.id, deadline, Delayed::Event(Arc::clone(&entry.outbox), reply));
                    if let Some(lost) = table.remove(runtime, previous, &name) {
                        lost.outbox.send_and_wake(Event::NameLost { name: name.name.to_string() });
                    }
                    Some((previous, deadline))
                }
                (_, Some(_)) => return Some(Err(Refusal::Locked(name.name.to_string()))),
            };
        table.by_connection.entry(entry.id).or_default().insert(Arc::clone(&name));
        table.claims.insert((name, entry.id), Claim { mode, outbox: Arc::clone(&entry.outbox), handover });
        handover.is_none().then_some(Ok(Reply::Done))
    }

    /// Releases a name that the connection holds or has lost.
    pub(crate) fn release(&self, runtime: &Runtime, connection: ConnectionId, name: ScopedName) {
        let mut table = self.table.lock();
        if let Some(name) = table.by_connection.get_mut(&connection).and_then(|names| names.take(&name)) {
            table.release(runtime, connection, &name);
        }
    }

    /// Releases the names of a connection that has ended.
    pub(crate) fn release_all(&self, runtime: &Runtime, connection: ConnectionId) {
        let mut table = self.table.lock();
        for name in table.by_connection.remove(&connection).unwrap_or_default() {
            table.release(runtime, connection, &name);
        }
    }
}
