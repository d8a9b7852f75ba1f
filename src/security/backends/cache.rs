//! The logins that one service has accepted, and those that it has withdrawn.

use crate::account::{AccountAt, CachedLogin, Login, Proof};
use crate::gate::Gate;
use crate::{Accepted, Hidden, Service, round};
use fairlead_auth::LoginFault;
use fairlead_auth::backend::{Account, Backend, BackendStatus, Grant, LoginOrigin};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

const MAX_NAME_BYTES: usize = 255;

pub(crate) struct Cache {
    gate: Arc<Gate>,
    cache_time: Duration,
    outage_limit: Duration,
    rechecks_connections: bool,
    /// The key also says whether the login is checked again. Every round removes the logins that are not in use.
    logins: Mutex<HashMap<(Login, bool), Arc<CachedLogin>>>,
    /// When each login that was in use has last been refused. Its clients reconnect, and would lock the account.
    withdrawn: Mutex<HashMap<Login, Instant>>,
}

impl Cache {
    pub(crate) fn new(
        name: &'static str,
        service: Box<dyn Service>,
        (cache_time, outage_limit): (Duration, Duration),
        recheck: bool,
    ) -> Cache {
        let (gate, logins, withdrawn) =
            (Arc::new(Gate::new(name, service)), Mutex::default(), Mutex::default());
        Cache { gate, cache_time, outage_limit, rechecks_connections: recheck, logins, withdrawn }
    }

    /// A login that is in use must stay in the map, or nothing would check it again.
    fn accept(&self, key: (Login, bool), accepted: Accepted, now: Instant) -> Arc<CachedLogin> {
        let mut logins = self.logins.lock();
        let known = logins.get(&key).filter(|known| known.confirmed_at().is_some()).cloned();
        let cached =
            known.unwrap_or_else(|| Arc::new(CachedLogin::new(key.0.clone(), key.1, &self.gate, now)));
        cached.record(Some(accepted), now);
        logins.insert(key, Arc::clone(&cached));
        cached
    }

    fn is_withdrawn(&self, login: &Login, now: Instant) -> bool {
        let withdrawn = self.withdrawn.lock();
        let is_recent =
            |it: &Login| withdrawn.get(it).is_some_and(|at| now.duration_since(*at) < self.cache_time);
        is_recent(login) || is_recent(&login.of_any_client())
    }

    /// Sets or removes the time of a login that was withdrawn.
    fn update_withdrawn(&self, login: &Login, refused_at: Option<Instant>) {
        let mut withdrawn = self.withdrawn.lock();
        for login in [login.clone(), login.of_any_client()] {
            if let (Some(_), Some(now)) = (withdrawn.remove(&login), refused_at) {
                withdrawn.insert(login, now);
            }
        }
    }

    pub(crate) fn log_in_at(
        &self,
        name: &str,
        password: &[u8],
        origin: &LoginOrigin<'_>,
        now: Instant,
    ) -> Result<Arc<dyn Account>, LoginFault> {
        let refused = || LoginFault::BackendRefused(self.gate.name);
        // To a directory, an empty password is an anonymous bind, which succeeds for any name.
        let password = str::from_utf8(password)
            .ok()
            .filter(|it| !it.is_empty() && !it.contains('\0'))
            .ok_or_else(refused)?;
        // A directory ignores spaces around a name, so these would give one user many names.
        if name.is_empty()
            || name != name.trim()
            || name.len() > MAX_NAME_BYTES
            || name.contains(char::is_control)
        {
            return Err(refused());
        }
        let [client_id, vhost] = [origin.client_id, origin.vhost]
            .map(|part| part.filter(|_| self.gate.service.knows_clients()).map(str::to_owned));
        let proof = Proof::Password(Hidden(password.to_owned()));
        // Only a check ends a session of the console, which would otherwise outlive its login by hours.
        let key = (
            Login { name: name.to_owned(), client_id, vhost, proof },
            self.rechecks_connections || origin.is_http,
        );
        let (known, from) = (
            self.logins.lock().get(&key).and_then(|it| Some((Arc::clone(it), it.confirmed_at()?))),
            origin.from,
        );
        if let Some((shared, _)) = known.clone().filter(|(_, at)| now.duration_since(*at) < self.cache_time) {
            return Ok(Arc::new(AccountAt { shared, from }));
        }
        if self.is_withdrawn(&key.0, now) {
            return Err(refused());
        }
        // Other clients with a withdrawn password are refused while this one tries it.
        self.update_withdrawn(&key.0, Some(now));
        let accepted = self.gate.ask(|service| service.log_in(&key.0, password, None));
        let accepted =
            accepted.map_err(|it| LoginFault::BackendUnavailable(self.gate.name, it.into_reason()))?;
        let Some(accepted) = accepted else {
            // Otherwise this may be a lockout by another client, which the next round tells from a new password.
            if known.is_some_and(|(known, _)| !known.has_version()) && self.rechecks_connections {
                self.withdrawn.lock().insert(key.0, now);
            }
            return Err(refused());
        };
        self.update_withdrawn(&key.0, None);
        let shared = self.accept(key, accepted, now);
        if self.cache_time.is_zero() {
            shared.forget_answers();
        }
        Ok(Arc::new(AccountAt { shared, from }))
    }

    /// Forgets the logins that are not in use, and checks the others again.
    pub(crate) fn refresh(&self, now: Instant, changed: &(impl Fn() + Sync)) {
        self.withdrawn.lock().retain(|_, at| now.duration_since(*at) < 2 * self.cache_time);
        let in_use: Vec<_> = {
            let mut logins = self.logins.lock();
            logins.retain(|_, cached| Arc::strong_count(cached) > 1 && cached.confirmed_at().is_some());
            logins.values().cloned().collect()
        };
        let has_used_answers = in_use.iter().any(|cached| cached.has_used_answers());
        let (rechecked, others): (Vec<_>, Vec<_>) =
            in_use.into_iter().partition(|cached| cached.is_rechecked);
        others.iter().for_each(|cached| cached.expire_answers());
        let mut outcome =
            round::run(&rechecked, &|login| self.is_withdrawn(login, now), changed, (now, self.outage_limit));
        self.withdrawn.lock().extend(outcome.refused.into_iter().map(|login| (login, now)));
        // Connections then look up what they still depend on, which tells the next round what is in use.
        if has_used_answers {
            changed();
        }
        let (backend, logins) = (self.gate.name, outcome.failures.len());
        if let Some((user, outage)) = outcome.failures.pop() {
            let reason = outage.into_reason();
            return tracing::warn!(
                backend,
                logins,
                user,
                reason,
                "logins could not be checked again, and keep their permissions up to auth_backends.outage_limit"
            );
        }
        if self.rechecks_connections && !self.cache_time.is_zero() && now.elapsed() > self.cache_time / 2 {
            let (logins, seconds) = (rechecked.len(), now.elapsed().as_secs());
            tracing::warn!(
                backend,
                logins,
                seconds,
                "checking the logins again took so long that withdrawn access may outlast auth_backends.cache"
            );
        }
    }
}

impl Backend for Cache {
    fn log_in(
        &self,
        name: &str,
        password: &[u8],
        origin: &LoginOrigin<'_>,
    ) -> Result<Arc<dyn Account>, LoginFault> {
        self.log_in_at(name, password, origin, Instant::now())
    }

    fn resume(&self, name: &str, grant: &Grant, from: IpAddr) -> Option<Arc<dyn Account>> {
        let login = Login {
            name: name.to_owned(),
            client_id: None,
            vhost: None,
            proof: Proof::Session(grant.clone()),
        };
        (grant.backend == self.gate.name).then(|| {
            let accepted = Accepted { grant: grant.clone(), version: None, has_checked_password: true };
            Arc::new(AccountAt { shared: self.accept((login, true), accepted, Instant::now()), from }) as _
        })
    }

    fn status(&self) -> BackendStatus {
        BackendStatus { name: self.gate.name, problem: self.gate.problem() }
    }
}
