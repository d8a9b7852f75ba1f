//! The client ids that the connections of this node hold. An id has one holder in its virtual host.
//!
//! A claim never waits here. It tells the other holders to end, and its connection repeats it until they have.

use crate::runtime::outbox::Outbox;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{ClaimScope, Event};
use fairlead_kernel::{ConnectionId, Refusal, Time};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// For this long, a holder wins against older claims. Later it always loses, so that a wrong clock cannot block an id.
const CONTEST: Duration = Duration::from_secs(2);
/// The most ids whose takeovers are counted between two readings.
const MAX_COUNTED: usize = 1024;

/// A connection's claim of a client id, which is also sent to the other nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct IdClaim {
    pub(crate) vhost: Arc<str>,
    pub(crate) id: Arc<str>,
    pub(crate) user: Option<Arc<str>>,
    pub(crate) scope: ClaimScope,
    /// Of simultaneous claims, the highest pair of this time and the connection wins.
    pub(crate) since: Time,
    pub(crate) connection: ConnectionId,
}

#[derive(Debug)]
struct Holder {
    user: Option<Arc<str>>,
    since: Time,
    /// `None` once the connection was told to end.
    outbox: Option<Arc<Outbox>>,
}

/// The numbers of replaced connections, by virtual host and client id.
pub(crate) type Takeovers = BTreeMap<(Arc<str>, Arc<str>), u64>;

#[derive(Debug, Default)]
struct Holders {
    by_id: BTreeMap<(Arc<str>, Arc<str>, ConnectionId), Holder>,
    takeovers: Takeovers,
}

/// The holders by virtual host and id. Rank: above the outboxes.
#[derive(Debug, Default)]
pub(crate) struct ClientIds(Mutex<Holders>);

impl ClientIds {
    /// Registers a connection of this node unless it has lost, and contests the other holders.
    pub(crate) fn claim(&self, claim: &mut IdClaim, outbox: &Arc<Outbox>, now: Time) -> Result<(), Refusal> {
        let (mut holders, key) = (self.0.lock(), claim.key(claim.connection));
        match holders.by_id.get(&key) {
            Some(Holder { outbox: None, .. }) => return Err(claim.outranked()),
            Some(own) => claim.since = own.since,
            None => {}
        }
        let result = evict(&mut holders, claim, now);
        if matches!(result, Ok(()) | Err(Refusal::InExclusiveUse(_))) {
            holders.by_id.insert(
                key,
                Holder { user: claim.user.clone(), since: claim.since, outbox: Some(Arc::clone(outbox)) },
            );
        }
        result
    }

    /// Applies the claim of another node's connection.
    pub(crate) fn contest(&self, claim: &IdClaim, now: Time) -> Result<(), Refusal> {
        evict(&mut self.0.lock(), claim, now)
    }

    pub(crate) fn drain_takeovers(&self) -> Takeovers {
        std::mem::take(&mut self.0.lock().takeovers)
    }

    pub(crate) fn release(&self, vhost: &Arc<str>, id: &Arc<str>, connection: ConnectionId) {
        self.0.lock().by_id.remove(&(Arc::clone(vhost), Arc::clone(id), connection));
    }
}

impl IdClaim {
    fn key(&self, connection: ConnectionId) -> (Arc<str>, Arc<str>, ConnectionId) {
        (Arc::clone(&self.vhost), Arc::clone(&self.id), connection)
    }

    fn outranked(&self) -> Refusal {
        Refusal::InUse(Resource::Queue, self.id.to_string())
    }
}

/// See [`Request::ClaimClientId`](fairlead_kernel::session::Request::ClaimClientId) for the refusals.
fn evict(holders: &mut Holders, claim: &IdClaim, now: Time) -> Result<(), Refusal> {
    let all = holders.by_id.range_mut(claim.key(ConnectionId(0))..=claim.key(ConnectionId(u64::MAX)));
    let others: Vec<_> = all.filter(|((.., connection), _)| *connection != claim.connection).collect();
    for ((.., connection), holder) in others.iter().filter(|(_, holder)| holder.outbox.is_some()) {
        if claim.scope != ClaimScope::AllUsers && holder.user != claim.user {
            return Err(Refusal::Locked(claim.id.to_string()));
        }
        if (holder.since, *connection) > (claim.since, claim.connection) && now.since(holder.since) < CONTEST
        {
            return Err(claim.outranked());
        }
    }
    if others.is_empty() {
        return Ok(());
    }
    for outbox in others.into_iter().filter_map(|(_, holder)| holder.outbox.take()) {
        outbox.send_urgently(Event::NameLost { name: claim.id.to_string() });
        if holders.takeovers.len() < MAX_COUNTED {
            *holders.takeovers.entry((Arc::clone(&claim.vhost), Arc::clone(&claim.id))).or_default() += 1;
        }
    }
    Err(Refusal::InExclusiveUse(claim.id.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(connection: u64, user: &str, milliseconds: u64) -> IdClaim {
        let (since, connection) = (Time(0).after_milliseconds(milliseconds), ConnectionId(connection));
        IdClaim {
            vhost: "/".into(),
            id: "a".into(),
            user: Some(user.into()),
            scope: ClaimScope::OwnUser,
            since,
            connection,
        }
    }

    fn held_by(mut claim: IdClaim) -> (ClientIds, Arc<Outbox>) {
        let (ids, outbox, now) = (ClientIds::default(), Arc::default(), claim.since);
        assert_eq!(ids.claim(&mut claim, &outbox, now), Ok(()));
        (ids, outbox)
    }

    #[test]
    fn of_simultaneous_claims_on_two_nodes_only_the_newer_one_remains() {
        let (older, newer) = (claim(9, "ann", 5), claim(1, "ann", 6));
        let ((first, lost), (second, kept)) = (held_by(older.clone()), held_by(newer.clone()));
        assert_eq!(second.contest(&older, newer.since), Err(older.outranked()));
        assert!(matches!(first.contest(&newer, newer.since), Err(Refusal::InExclusiveUse(_))));
        assert_eq!((lost.take_urgent().is_some(), kept.take_urgent()), (true, None));
        first.release(&older.vhost, &older.id, older.connection);
        assert_eq!(first.contest(&newer, newer.since), Ok(()));
    }

    #[test]
    fn a_node_with_a_late_clock_can_take_over_an_established_id() {
        let (ids, outbox) = held_by(claim(1, "ann", 60_000));
        let result = ids.contest(&claim(2, "ann", 0), Time(0).after_milliseconds(60_000).after(CONTEST));
        assert!(matches!(result, Err(Refusal::InExclusiveUse(_))) && outbox.take_urgent().is_some());
    }

    #[test]
    fn another_user_needs_the_wider_scope() {
        let ((ids, outbox), other) = (held_by(claim(1, "ann", 0)), claim(2, "bob", 1));
        assert!(
            matches!(ids.contest(&other, other.since), Err(Refusal::Locked(_)))
                && outbox.take_urgent().is_none()
        );
        let result = ids.contest(&IdClaim { scope: ClaimScope::AllUsers, ..other }, Time(0));
        assert!(matches!(result, Err(Refusal::InExclusiveUse(_))) && outbox.take_urgent().is_some());
    }
}
