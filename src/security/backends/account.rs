//! One login at a backend, with the answers that were given for it.

use crate::gate::Gate;
use crate::{Accepted, Hidden, Outage};
use fairlead_auth::backend::{Account, Grant};
use fairlead_auth::needs::Need;
use fairlead_kernel::refusal::Resource;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Clients choose the names and routing keys, so the number of answers needs a limit.
const MAX_ANSWERS: usize = 1024;

/// What a service sees of a login. Connections from different addresses share it, so that a password is checked once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Login {
    pub(crate) name: String,
    pub(crate) client_id: Option<String>,
    pub(crate) vhost: Option<String>,
    pub(crate) proof: Proof,
}

impl Login {
    /// The name and the password alone.
    pub(crate) fn of_any_client(&self) -> Login {
        Login { name: self.name.clone(), client_id: None, vhost: None, proof: self.proof.clone() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Proof {
    Password(Hidden),
    /// A session, which ends when the login that has started it does.
    Session(Grant),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Question {
    pub(crate) vhost: String,
    pub(crate) subject: Subject,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Subject {
    /// The use of the virtual host from this address.
    Access(IpAddr),
    Permission(Permission),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Permission {
    pub(crate) right: &'static str,
    pub(crate) is_queue: bool,
    pub(crate) name: String,
    pub(crate) key: Option<String>,
}

struct Answer {
    is_allowed: bool,
    /// The value of `uses` when the answer was last used.
    used: u64,
    /// Whether a round has passed it over. It then counts only during an outage.
    is_stale: bool,
}

struct State {
    /// `None` once the login is withdrawn.
    accepted: Option<Arc<Accepted>>,
    grant: Option<Arc<Grant>>,
    confirmed_at: Instant,
    answers: HashMap<Question, Answer>,
    uses: u64,
    /// The value of `uses` at the last round.
    uses_at_round: u64,
    /// The first of the latest rounds that have all got no answer for this login.
    unchecked_since: Option<Instant>,
}

pub(crate) struct CachedLogin {
    pub(crate) login: Login,
    pub(crate) is_rechecked: bool,
    gate: Arc<Gate>,
    state: Mutex<State>,
}

impl CachedLogin {
    pub(crate) fn new(login: Login, is_rechecked: bool, gate: &Arc<Gate>, now: Instant) -> CachedLogin {
        let state = State {
            accepted: None,
            grant: None,
            confirmed_at: now,
            answers: HashMap::new(),
            uses: 0,
            uses_at_round: 0,
            unchecked_since: None,
        };
        CachedLogin { login, is_rechecked, gate: Arc::clone(gate), state: Mutex::new(state) }
    }

    /// When the service last accepted the password. `None` if it is withdrawn.
    pub(crate) fn confirmed_at(&self) -> Option<Instant> {
        let state = self.state.lock();
        state.grant.as_ref().map(|_| state.confirmed_at)
    }

    /// Records the service's answer to the login. Returns whether the grant has changed.
    pub(crate) fn record(&self, accepted: Option<Accepted>, now: Instant) -> bool {
        let (state, grant) =
            (&mut *self.state.lock(), accepted.as_ref().map(|it| Arc::new(it.grant.clone())));
        if accepted.as_ref().is_some_and(|it| it.has_checked_password) {
            state.confirmed_at = now;
        }
        state.accepted = accepted.map(Arc::new);
        std::mem::replace(&mut state.grant, grant) != state.grant
    }

    /// Whether the login is checked again without its password.
    pub(crate) fn has_version(&self) -> bool {
        self.state.lock().accepted.as_ref().is_some_and(|it| it.version.is_some())
    }

    /// Asks the service whether the login is still valid.
    pub(crate) fn check_login(&self) -> Result<Option<Accepted>, Outage> {
        let before = self.state.lock().accepted.clone();
        match &self.login.proof {
            Proof::Session(_) => Ok(before.as_deref().cloned()),
            Proof::Password(password) => {
                self.gate.ask(|service| service.log_in(&self.login, &password.0, before.as_deref()))
            }
        }
    }

    /// Records whether a round has got its answers. Returns for how long none has.
    pub(crate) fn note_round(&self, has_answers: bool, now: Instant) -> Duration {
        let since = &mut self.state.lock().unchecked_since;
        *since = since.or(Some(now)).filter(|_| !has_answers);
        since.map_or(Duration::ZERO, |since| now.duration_since(since))
    }

    /// Whether connections have used an answer since the last round.
    pub(crate) fn has_used_answers(&self) -> bool {
        let state = self.state.lock();
        state.uses > state.uses_at_round
    }

    /// Drops the answers between two rounds. Connections still depend on them, so the next round must see their use.
    pub(crate) fn forget_answers(&self) {
        self.state.lock().answers = HashMap::new();
    }

    /// Ends a round for a login that is not checked again.
    pub(crate) fn expire_answers(&self) {
        let state = &mut *self.state.lock();
        (state.answers, state.uses_at_round) = (HashMap::new(), state.uses);
    }

    /// Asks the questions again that were used since the last round, and returns whether an answer has changed. What
    /// the service does not answer stays as it is.
    pub(crate) fn renew_answers(&self) -> (bool, Result<(), Outage>) {
        let (grant, questions): (_, Vec<_>) = {
            let state = &mut *self.state.lock();
            let since = std::mem::replace(&mut state.uses_at_round, state.uses);
            state.answers.retain(|_, answer| answer.is_allowed);
            state.answers.values_mut().for_each(|answer| answer.is_stale |= answer.used <= since);
            let used = state.answers.iter().filter(|(_, answer)| answer.used > since);
            (state.grant.clone(), used.map(|(question, _)| question.clone()).collect())
        };
        let (Some(grant), mut has_changed, mut result) = (grant, false, Ok(())) else {
            return (false, Ok(()));
        };
        for question in questions {
            match self.ask(&grant, &question) {
                Ok(is_allowed) => {
                    if let Some(answer) = self.state.lock().answers.get_mut(&question) {
                        (answer.is_allowed, answer.is_stale) = (is_allowed, false);
                    }
                    has_changed |= !is_allowed;
                }
                // Each further question would wait for the timeout as well.
                Err(outage @ Outage::Silent(_)) => return (has_changed, Err(outage)),
                Err(outage) => result = Err(outage),
            }
        }
        (has_changed, result)
    }

    fn ask(&self, grant: &Grant, question: &Question) -> Result<bool, Outage> {
        self.gate.ask(|service| service.allows(&self.login, grant, question))
    }

    fn answer(&self, question: Question) -> Option<bool> {
        let (grant, earlier) = {
            let state = &mut *self.state.lock();
            let Some(grant) = &state.grant else { return Some(false) };
            state.uses += 1;
            let known = state.answers.get_mut(&question).map(|answer| {
                answer.used = state.uses;
                (answer.is_allowed, answer.is_stale)
            });
            match known {
                Some((is_allowed, is_stale)) if !is_stale || state.unchecked_since.is_some() => {
                    return Some(is_allowed);
                }
                _ => (Arc::clone(grant), known.is_some_and(|(is_allowed, _)| is_allowed)),
            }
        };
        let Ok(is_allowed) = self.ask(&grant, &question) else { return earlier.then_some(true) };
        let state = &mut *self.state.lock();
        if state.answers.len() >= MAX_ANSWERS {
            let recent = state.uses.saturating_sub(MAX_ANSWERS as u64 / 2);
            state.answers.retain(|_, answer| answer.used > recent);
        }
        // RabbitMQ applies a new permission at once.
        if is_allowed || self.is_rechecked {
            state.answers.insert(question, Answer { is_allowed, used: state.uses, is_stale: false });
        }
        Some(is_allowed)
    }
}

/// A login as the connections from one address use it.
pub(crate) struct AccountAt {
    pub(crate) shared: Arc<CachedLogin>,
    pub(crate) from: IpAddr,
}

impl fmt::Debug for AccountAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shared.login.fmt(f)
    }
}

impl Account for AccountAt {
    fn grant(&self) -> Option<Arc<Grant>> {
        self.shared.state.lock().grant.clone()
    }

    fn is_rechecked(&self) -> bool {
        self.shared.is_rechecked
    }

    fn ignores_spelling(&self) -> bool {
        self.shared.gate.service.ignores_spelling()
    }

    fn answer(&self, vhost: &str, need: Option<&Need<'_>>) -> Option<bool> {
        let allows = |subject| self.shared.answer(Question { vhost: vhost.to_owned(), subject });
        let Some(need) = need else { return allows(Subject::Access(self.from)) };
        let permission = |key: Option<&str>| {
            Subject::Permission(Permission {
                right: need.right.name(),
                is_queue: need.resource == Resource::Queue,
                name: need.name.to_owned(),
                key: key.map(str::to_owned),
            })
        };
        let key = need.key.filter(|_| self.shared.gate.service.checks_keys());
        Some(allows(permission(None))? && (key.is_none() || allows(permission(key))?))
    }
}
