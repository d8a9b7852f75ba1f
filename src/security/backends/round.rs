//! Checks the logins that are in use again, without locking their accounts.
//!
//! A directory locks an account after a few wrong passwords. The logins that share a name and a password are therefore
//! checked one at a time, until the service has accepted one of them.

use crate::Outage;
use crate::account::{CachedLogin, Login};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The number of logins that are checked at the same time.
const THREADS: usize = 8;
/// After this many refusals in a row, the password is taken to be wrong. One may concern only its client id.
const MAX_REFUSALS: u8 = 2;

/// What a round has learnt about one name and password.
#[derive(Default)]
struct Password {
    is_accepted: bool,
    refusals: u8,
    outage: Option<Outage>,
}

/// The result of a round.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The logins that the service has refused.
    pub(crate) refused: HashSet<Login>,
    /// The name of each login that could not be checked.
    pub(crate) failures: Vec<(String, Outage)>,
}

struct Round<'a> {
    now: Instant,
    outage_limit: Duration,
    passwords: HashMap<Login, Mutex<Password>>,
    /// Whether a client has just had a login refused.
    is_refused: &'a (dyn Fn(&Login) -> bool + Sync),
    outcome: Mutex<Outcome>,
}

/// Checks these logins, and calls `changed` for each that has lost some access.
pub(crate) fn run(
    logins: &[Arc<CachedLogin>],
    is_refused: &(dyn Fn(&Login) -> bool + Sync),
    changed: &(impl Fn() + Sync),
    (now, outage_limit): (Instant, Duration),
) -> Outcome {
    let passwords = logins.iter().map(|it| (it.login.of_any_client(), Mutex::default())).collect();
    let round = Round { now, outage_limit, passwords, is_refused, outcome: Mutex::default() };
    // One queue serves all threads, so that a login for which the service is slow delays no other.
    let waiting = Mutex::new(logins.iter());
    let work =
        || std::iter::from_fn(|| waiting.lock().next()).filter(|it| round.check(it)).for_each(|_| changed());
    std::thread::scope(|scope| {
        for _ in 1..THREADS.min(logins.len()) {
            // Fewer threads only make the round longer.
            let _ = std::thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
    round.outcome.into_inner()
}

impl Round<'_> {
    /// Returns whether the login's access has changed.
    fn check(&self, cached: &CachedLogin) -> bool {
        let (has_changed, result) = match self.check_password(cached) {
            Ok(has_changed) => {
                let (has_new_answers, result) = cached.renew_answers();
                (has_changed || has_new_answers, result)
            }
            Err(outage) => (false, Err(outage)),
        };
        let has_ended =
            cached.note_round(result.is_ok(), self.now) > self.outage_limit && cached.record(None, self.now);
        self.outcome.lock().failures.extend(result.err().map(|outage| (cached.login.name.clone(), outage)));
        has_changed || has_ended
    }

    fn check_password(&self, cached: &CachedLogin) -> Result<bool, Outage> {
        let any_client = cached.login.of_any_client();
        let shared = &self.passwords[&any_client];
        let password = shared.lock();
        if let Some(outage) = &password.outage {
            return Err(outage.clone());
        }
        let has_refused = |login: &Login| self.outcome.lock().refused.contains(login);
        if (self.is_refused)(&cached.login) || has_refused(&cached.login) || has_refused(&any_client) {
            return Ok(cached.record(None, self.now));
        }
        let turn = Some(password).filter(|password| !password.is_accepted);
        let result = cached.check_login();
        let mut password = turn.unwrap_or_else(|| shared.lock());
        match &result {
            Ok(Some(_)) => (password.is_accepted, password.refusals) = (true, 0),
            Ok(None) => {
                (password.is_accepted, password.refusals) = (false, password.refusals.saturating_add(1));
                let login = if password.refusals >= MAX_REFUSALS { any_client } else { cached.login.clone() };
                self.outcome.lock().refused.insert(login);
            }
            Err(outage @ Outage::Silent(_)) if !password.is_accepted => {
                password.outage = Some(outage.clone())
            }
            Err(_) => {}
        }
        Ok(cached.record(result?, self.now))
    }
}
