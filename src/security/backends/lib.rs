//! Checks logins and permissions with an HTTP service or an LDAP directory.
//!
//! A connection waits only for an answer that is not cached, and on a thread of its own. A background thread checks the
//! logins and the answers that are in use again, so that withdrawn access ends, and keeps them for a while if the service is away.
//!
//! - `settings`: the configuration.
//! - `http`, `ldap`: the two kinds of service.
//! - `gate`: limits the requests in progress.
//! - `account`: one login with its cached answers.
//! - `cache`: the logins of one service.
//! - `round`: checks the logins in use again.

mod account;
mod cache;
mod gate;
mod http;
mod ldap;
mod round;
mod settings;
#[cfg(test)]
mod tests;

pub use settings::{Hidden, HttpSettings, LdapSettings, Method, Settings, Step, UserLookup};

use account::{Login, Question};
use cache::Cache;
use fairlead_auth::backend::{Grant, LoginStep};

use std::sync::Arc;
use std::time::{Duration, Instant};

/// Without a cache, a connection still keeps its permissions this long. Otherwise each publish could cost a request.
const PERIOD_WITHOUT_CACHE: Duration = Duration::from_secs(30);

/// Why a service has given no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outage {
    /// It cannot be reached, or is too slow.
    Silent(String),
    /// It has failed to handle this request, and may still handle others.
    Failed(String),
}

impl Outage {
    fn into_reason(self) -> String {
        let (Outage::Silent(reason) | Outage::Failed(reason)) = self;
        reason
    }
}

/// A login that a service has accepted.
#[derive(Clone, Debug)]
struct Accepted {
    grant: Grant,
    /// The version of the user's entry, if the service can tell that the password is still valid without seeing it.
    version: Option<ldap::EntryVersion>,
    /// Whether the service has seen the password. Only then may new logins rely on this answer.
    has_checked_password: bool,
}

/// A service's protocol. Both functions block for at most the configured timeout.
trait Service: Send + Sync {
    /// `None` if the login is refused. `before` is the last answer, if the login is only checked again.
    fn log_in(
        &self,
        login: &Login,
        password: &str,
        before: Option<&Accepted>,
    ) -> Result<Option<Accepted>, Outage>;

    fn allows(&self, login: &Login, grant: &Grant, question: &Question) -> Result<bool, Outage>;

    /// Whether permissions may depend on routing keys.
    fn checks_keys(&self) -> bool;

    /// Whether the service is told the client id and the virtual host of a login.
    fn knows_clients(&self) -> bool;

    /// Whether the service accepts a name in any case and width.
    fn ignores_spelling(&self) -> bool {
        false
    }
}

/// The configured backends, in their order.
pub struct Backends {
    /// `None` stands for the broker's own users.
    steps: Vec<Option<Arc<Cache>>>,
    period: Duration,
}

impl Backends {
    /// Checks the URLs and reads the CA certificates, but does not connect.
    ///
    /// # Errors
    /// The text names the key that is wrong.
    pub fn new(settings: &Settings) -> Result<Backends, String> {
        let open = |step: &Step| {
            let (name, service): (_, Box<dyn Service>) = match step {
                Step::Internal => return Ok(None),
                Step::Http(http) => (http::NAME, Box::new(http::Http::new(http, settings.timeout)?)),
                Step::Ldap(ldap) => (ldap::NAME, Box::new(ldap::Directory::new(ldap, settings.timeout)?)),
            };
            // Groups are read only with a login, so nothing else would notice that a user has left one.
            let recheck = settings.recheck || matches!(step, Step::Ldap(ldap) if !ldap.groups.is_empty());
            Ok(Some(Arc::new(Cache::new(name, service, (settings.cache, settings.outage_limit), recheck))))
        };
        Ok(Backends {
            steps: settings.order.iter().map(open).collect::<Result<_, String>>()?,
            // The other half is left for the round itself.
            period: if settings.cache.is_zero() { PERIOD_WITHOUT_CACHE } else { settings.cache / 2 },
        })
    }

    /// Starts to check the logins in use, and returns the steps for the engine. `changed` is called when connections
    /// have to look up their permissions again.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(
        self,
        changed: impl Fn() + Clone + Send + Sync + 'static,
    ) -> std::io::Result<Vec<LoginStep>> {
        for cache in self.steps.iter().flatten() {
            let (cache, changed) = (Arc::clone(cache), changed.clone());
            std::thread::Builder::new().name("login-backend".to_owned()).spawn(move || {
                loop {
                    let began = Instant::now();
                    cache.refresh(began, &changed);
                    std::thread::sleep(self.period.saturating_sub(began.elapsed()));
                }
            })?;
        }
        Ok(self
            .steps
            .into_iter()
            .map(|step| step.map_or(LoginStep::Internal, |cache| LoginStep::Backend(cache)))
            .collect())
    }
}
