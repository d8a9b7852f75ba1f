//! The sessions that this node has issued, and what it knows about those of other nodes. Time is an argument.

use super::SessionId;
use fairlead_engine::access::UserId;
use fairlead_engine::auth::backend::Grant;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::num::NonZero;
use std::time::{Duration, Instant};

const MAX_SESSIONS: usize = 1024;
const MAX_SESSIONS_PER_USER: usize = 16;
/// How long the confirmation of another node is used.
const CACHE_TIME: Duration = Duration::from_secs(5);
/// How long an issuer may fail to respond before its users are asked to log in again. A cluster without a majority never
/// declares a node down, so that cannot be the only criterion.
const GRACE_PERIOD: Duration = Duration::from_secs(15);
/// Failures that are further apart belong to different outages. The console retries at least twice as often.
const OUTAGE_GAP: Duration = Duration::from_secs(60);

/// The user and the end of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Login {
    /// Empty for the user of a backend, which must not be taken for the stored user of that name.
    user: String,
    /// In milliseconds since 1970.
    pub(crate) expires_at: u64,
    /// The name and the grant of a backend's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outside: Option<(String, Grant)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<NonZero<UserId>>,
}

impl Login {
    pub(super) fn new((user, id): (String, UserId), grant: Option<Grant>, expires_at: u64) -> Login {
        let id = NonZero::new(id);
        match grant {
            Some(grant) => Login { user: String::new(), expires_at, outside: Some((user, grant)), id },
            None => Login { user, expires_at, outside: None, id },
        }
    }

    /// The user's name and id, and the grant if a backend has checked the password.
    pub(crate) fn user(&self) -> (&str, UserId, Option<&Grant>) {
        let id = self.id.map_or(0, NonZero::get);
        self.outside.as_ref().map_or((&self.user, id, None), |(name, grant)| (name, id, Some(grant)))
    }
}

/// The sessions of this node, oldest first, each with the login that has started it.
pub(super) struct Issued<Origin>(Vec<(SessionId, Login, Origin)>);

impl<Origin> Default for Issued<Origin> {
    fn default() -> Self {
        Issued(Vec::new())
    }
}

impl<Origin> Issued<Origin> {
    /// At a limit, the oldest session ends. Refusing the new one would let abandoned sessions lock users out.
    pub(super) fn add(&mut self, id: SessionId, login: Login, origin: Origin) {
        let own: Vec<usize> =
            (0..self.0.len()).filter(|index| self.0[*index].1.user().0 == login.user().0).collect();
        if own.len() >= MAX_SESSIONS_PER_USER {
            self.0.remove(own[0]);
        } else if self.0.len() >= MAX_SESSIONS {
            self.0.remove(0);
        }
        self.0.push((id, login, origin));
    }

    /// Returns a valid session, and removes one that has expired or lost its login.
    pub(super) fn find(
        &mut self,
        id: &SessionId,
        now: u64,
        is_valid: impl Fn(&Origin) -> bool,
    ) -> Option<Login> {
        let (_, login, origin) = self.0.iter().find(|(known, ..)| known == id)?;
        if now < login.expires_at && is_valid(origin) {
            return Some(login.clone());
        }
        self.remove(id);
        None
    }

    pub(super) fn remove(&mut self, id: &SessionId) {
        self.0.retain(|(known, ..)| known != id);
    }
}

/// The recent responses of other nodes.
#[derive(Default)]
pub(super) struct Remote {
    confirmed: HashMap<SessionId, (Login, Instant)>,
    /// The first and the last failed request to each member that is not responding.
    outages: HashMap<String, (Instant, Instant)>,
}

impl Remote {
    pub(super) fn find(&self, id: &SessionId, now: Instant) -> Option<Login> {
        self.confirmed.get(id).filter(|(_, at)| now - *at < CACHE_TIME).map(|(login, _)| login.clone())
    }

    pub(super) fn record_response(&mut self, node: &str, id: SessionId, login: Option<Login>, now: Instant) {
        self.outages.remove(node);
        self.confirmed.retain(|_, (_, at)| now - *at < CACHE_TIME);
        if let Some(login) = login.filter(|_| self.confirmed.len() < MAX_SESSIONS) {
            self.confirmed.insert(id, (login, now));
        }
    }

    /// Returns whether the node is still within its grace period.
    pub(super) fn record_failure(&mut self, node: String, now: Instant) -> bool {
        self.outages.retain(|_, (_, last)| now - *last < OUTAGE_GAP);
        let (first, last) = self.outages.entry(node).or_insert((now, now));
        *last = now;
        now - *first < GRACE_PERIOD
    }

    pub(super) fn remove(&mut self, id: &SessionId) {
        self.confirmed.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> SessionId {
        format!("{number:32}").into_bytes().try_into().unwrap()
    }

    fn login(user: usize) -> Login {
        Login { outside: None, user: user.to_string(), expires_at: 100, id: None }
    }

    #[test]
    fn an_expired_session_stays_ended_if_the_clock_goes_back() {
        let mut issued = Issued::default();
        issued.add(id(1), login(1), ());
        let found = [99, 100, 99].map(|now| issued.find(&id(1), now, |()| true));
        assert_eq!(found, [Some(login(1)), None, None]);
    }

    #[test]
    fn a_full_node_ends_its_oldest_session() {
        let mut issued = Issued::default();
        (0..=MAX_SESSIONS).for_each(|number| issued.add(id(number), login(number), ()));
        let found = [0, 1, MAX_SESSIONS].map(|number| issued.find(&id(number), 0, |()| true).is_some());
        assert_eq!(found, [false, true, true]);
    }

    #[test]
    fn a_confirmation_is_used_for_five_seconds() {
        let (mut remote, start) = (Remote::default(), Instant::now());
        remote.record_response("a", id(1), Some(login(1)), start);
        let found = [4999, 5000].map(|time| remote.find(&id(1), start + Duration::from_millis(time)));
        assert_eq!(found, [Some(login(1)), None]);
    }

    #[test]
    fn each_outage_has_its_own_grace_period() {
        let (mut remote, start) = (Remote::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let in_grace = [0, 14, 15, 45, 75, 200, 215].map(|time| remote.record_failure("a".into(), at(time)));
        assert_eq!(in_grace, [true, true, false, false, false, true, false]);
        remote.record_response("a", id(1), None, at(216));
        assert!(remote.record_failure("a".into(), at(217)));
    }
}
