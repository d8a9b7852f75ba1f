//! The cache, with a service whose answers the tests set.

use crate::account::{Login, Question, Subject};
use crate::cache::Cache;
use crate::{Accepted, Outage, Service};
use fairlead_auth::LoginFault;
use fairlead_auth::backend::{Account, Backend, Grant, LoginOrigin, Permissions};
use fairlead_auth::needs::Right;
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const CACHE_TIME: Duration = Duration::from_secs(60);
const OUTAGE_LIMIT: Duration = Duration::from_mins(15);

#[derive(Default)]
struct Script {
    is_away: bool,
    refuses_logins: bool,
    /// A queue or a client id.
    refused_name: &'static str,
    requests: usize,
}

impl Service for Arc<Mutex<Script>> {
    fn log_in(&self, login: &Login, _: &str, _: Option<&Accepted>) -> Result<Option<Accepted>, Outage> {
        let mut script = self.lock();
        script.requests += 1;
        let grant = Grant { backend: "test".to_owned(), tags: Vec::new(), permissions: Permissions::Asked };
        if script.is_away {
            Err(Outage::Silent("away".to_owned()))
        } else {
            let is_refused = script.refuses_logins || login.client_id.as_deref() == Some(script.refused_name);
            Ok((!is_refused).then_some(Accepted { grant, version: None, has_checked_password: true }))
        }
    }

    fn allows(&self, login: &Login, _: &Grant, question: &Question) -> Result<bool, Outage> {
        self.log_in(login, "", None)?;
        Ok(!matches!(&question.subject, Subject::Permission(it) if it.name == self.lock().refused_name))
    }

    fn checks_keys(&self) -> bool {
        true
    }

    fn knows_clients(&self) -> bool {
        true
    }
}

struct Fixture {
    script: Arc<Mutex<Script>>,
    cache: Cache,
    now: Instant,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with(CACHE_TIME, true)
    }

    fn with(cache_time: Duration, recheck: bool) -> Fixture {
        let script = Arc::<Mutex<Script>>::default();
        Fixture {
            cache: Cache::new("test", Box::new(Arc::clone(&script)), (cache_time, OUTAGE_LIMIT), recheck),
            script,
            now: Instant::now(),
        }
    }

    fn log_in(&self, password: &str) -> Result<Arc<dyn Account>, LoginFault> {
        self.log_in_from(password, 1, None)
    }

    fn log_in_from(
        &self,
        password: &str,
        host: u8,
        client_id: Option<&str>,
    ) -> Result<Arc<dyn Account>, LoginFault> {
        let origin = LoginOrigin {
            from: Ipv4Addr::new(127, 0, 0, host).into(),
            client_id,
            vhost: None,
            is_http: false,
        };
        self.cache.log_in_at("ann", password.as_bytes(), &origin, self.now)
    }

    /// The number of requests since the last call.
    fn requests(&self) -> usize {
        std::mem::take(&mut self.script.lock().requests)
    }

    /// Runs the next round, and returns whether connections have to look up their permissions.
    fn round(&mut self) -> bool {
        let changed = AtomicBool::new(false);
        self.now += CACHE_TIME / 2;
        self.cache.refresh(self.now, &|| changed.store(true, Ordering::Relaxed));
        changed.into_inner()
    }
}

fn may_read(account: &Arc<dyn Account>, queue: &str) -> bool {
    account.allows("/", Some(&Right::Read.queue(queue)))
}

#[test]
fn access_ends_when_one_outage_has_lasted_too_long() {
    let mut fixture = Fixture::new();
    let account = fixture.log_in("secret").unwrap();
    for (is_away, lasts, is_kept) in [
        (true, OUTAGE_LIMIT / 2, true),
        (false, OUTAGE_LIMIT, true),
        (true, OUTAGE_LIMIT / 2, true),
        (true, OUTAGE_LIMIT, false),
    ] {
        fixture.script.lock().is_away = is_away;
        fixture.round();
        fixture.now += lasts;
        let has_changed = fixture.round();
        assert_eq!((account.grant().is_some(), has_changed), (is_kept, !is_kept), "{is_away} {lasts:?}");
    }
    fixture.script.lock().is_away = false;
    assert!(fixture.log_in("secret").is_ok());
}

#[test]
fn an_outage_refuses_what_is_new_and_keeps_what_is_in_use() {
    let mut fixture = Fixture::new();
    let account = fixture.log_in("secret").unwrap();
    assert!(may_read(&account, "orders"));
    fixture.script.lock().is_away = true;
    fixture.round();
    fixture.round();
    assert_eq!(fixture.cache.status().problem.as_deref(), Some("away"));
    assert!(may_read(&account, "orders") && !may_read(&account, "invoices"));
    assert!(matches!(fixture.log_in("secret"), Err(LoginFault::BackendUnavailable(..))));
    fixture.script.lock().is_away = false;
    assert!(may_read(&account, "invoices") && fixture.cache.status().problem.is_none());
}

#[test]
fn a_login_after_an_outage_does_not_hide_the_earlier_one_from_the_next_round() {
    let mut fixture = Fixture::new();
    let earlier = fixture.log_in("secret").unwrap();
    fixture.now += 2 * CACHE_TIME;
    let later = fixture.log_in("secret").unwrap();
    fixture.script.lock().refuses_logins = true;
    assert!(fixture.round());
    assert!(earlier.grant().is_none() && later.grant().is_none() && !may_read(&earlier, "orders"));
}

#[test]
fn a_round_renews_only_the_answers_in_use() {
    let mut fixture = Fixture::new();
    let account = fixture.log_in("secret").unwrap();
    assert!((0..5000).all(|number| may_read(&account, &number.to_string())));
    fixture.requests();
    assert!(fixture.round() && fixture.requests() <= 1025);
    assert!(may_read(&account, "4999") && fixture.round());
    assert_eq!(fixture.requests(), 2, "the login and one answer");
    fixture.script.lock().refused_name = "4998";
    assert!(!may_read(&account, "4998"), "an answer that was not renewed is asked for again");
    fixture.script.lock().is_away = true;
    assert!(may_read(&account, "4997"), "it still counts during an outage");
}

#[test]
fn a_changed_password_is_sent_once_for_all_addresses_and_reconnections() {
    let mut fixture = Fixture::new();
    let accounts: Vec<_> = (1..=6).map(|host| fixture.log_in_from("old", host, None).unwrap()).collect();
    fixture.script.lock().refuses_logins = true;
    fixture.requests();
    assert!(fixture.round() && accounts.iter().all(|it| it.grant().is_none()));
    assert!((1..=6).all(|host| fixture.log_in_from("old", host, None).is_err()));
    assert_eq!(fixture.requests(), 1);
    fixture.script.lock().refuses_logins = false;
    assert!(fixture.log_in("new").is_ok());
    fixture.now += CACHE_TIME;
    assert!(fixture.log_in("old").is_ok(), "an account can be enabled again");
}

#[test]
fn a_refused_client_id_spares_the_others_and_a_refused_password_is_sent_twice() {
    let mut fixture = Fixture::new();
    let ids: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    let accounts: Vec<_> = ids.iter().map(|id| fixture.log_in_from("old", 1, Some(id)).unwrap()).collect();
    fixture.script.lock().refused_name = "7";
    fixture.round();
    assert_eq!(accounts.iter().filter(|it| it.grant().is_some()).count(), 19);
    fixture.script.lock().refuses_logins = true;
    fixture.requests();
    assert!(fixture.round() && accounts.iter().all(|it| it.grant().is_none()));
    assert!(ids.iter().all(|id| fixture.log_in_from("old", 1, Some(id)).is_err()));
    assert_eq!(fixture.requests(), 2);
}

#[test]
fn without_a_cache_each_login_is_asked_for_and_an_idle_one_is_not() {
    let mut fixture = Fixture::with(Duration::ZERO, false);
    let account = fixture.log_in("secret").unwrap();
    fixture.script.lock().refused_name = "orders";
    assert!(!may_read(&account, "orders"));
    fixture.script.lock().refused_name = "";
    assert!(may_read(&account, "orders") && may_read(&account, "orders"));
    assert_eq!(fixture.requests(), 3);
    assert!(fixture.round() && !fixture.round() && fixture.requests() == 0);
    fixture.script.lock().refuses_logins = true;
    assert!(fixture.log_in("secret").is_err() && account.grant().is_some());
}

#[test]
fn a_later_login_does_not_hide_from_the_round_that_answers_were_used() {
    let mut fixture = Fixture::with(Duration::ZERO, false);
    let account = fixture.log_in("secret").unwrap();
    assert!(may_read(&account, "orders") && fixture.log_in("secret").is_ok());
    assert!(fixture.round());
}

#[test]
fn only_a_password_that_can_be_right_reaches_the_service_and_only_once() {
    let fixture = Fixture::new();
    assert!(fixture.log_in("").is_err() && fixture.log_in("\0").is_err());
    assert!(fixture.log_in("secret").is_ok() && fixture.log_in("secret").is_ok());
    assert_eq!(fixture.script.lock().requests, 1);
}
