//! Authentication and authorisation. Permissions come from the configuration, from administrators, from a
//! token or from a backend.
//!
//! Every change creates a new metadata version. A connection caches its permissions until the version
//! changes.
//!
//! - `logins`: verifies passwords, certificates and tokens
//! - `decision`: whether a subject may do something
//! - `validity`: whether a login is still valid
//! - `authorization`: the cached permissions of a connection
//! - `reserved`: the queues and exchanges that only their protocol may change
//! - `explain`: the patterns behind a decision
//! - `lockouts`: the users whose permissions are missing
//! - `quota`: the resource limits of a connection

mod authorization;
mod decision;
mod explain;
mod lockouts;
mod logins;
mod quota;
pub(crate) mod reserved;
mod validity;

pub(crate) use authorization::{Authorization, Use};
pub(crate) use logins::{Logins, is_password};
pub(crate) use quota::Quota;

use crate::metadata::Metadata;
use crate::model::RightsText;
use crate::runtime::Runtime;
use crate::topology::{VirtualHost, VirtualHosts};
use fairlead_auth::backend::Permissions;
use fairlead_auth::failed_logins::FailedLogins;
use fairlead_auth::rights::{Rights, Topic};
use fairlead_auth::variables::Variables;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::{Refusal, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

pub use crate::model::{Admission, DeclaredAccess, Holder, Limit, Login, Owner, Subject, UserId};
pub use decision::{Action, Denial, Purpose};
pub use explain::Decision;

static EVERYTHING: LazyLock<Arc<Rights>> =
    LazyLock::new(|| Arc::new(Rights::of_patterns(Rights::EVERYTHING, Vec::new())));
static NOTHING: LazyLock<Arc<Rights>> = LazyLock::new(|| Arc::new(Rights::of_patterns([""; 3], Vec::new())));

/// The most memory for the rights that are kept for the next connection, in bytes.
const MAX_KEPT_BYTES: usize = 8 << 20;

/// Rights that users with the same patterns share. Each client id can give the patterns of one user another text.
#[derive(Default)]
struct KeptRights {
    by_text: HashMap<RightsText, Arc<Rights>>,
    bytes: usize,
}

impl KeptRights {
    fn insert(&mut self, text: RightsText, rights: Arc<Rights>) {
        let keys = text.1.iter().flat_map(|it| [&it.write, &it.read]);
        // The key and the rights each have a copy of every pattern.
        let bytes: usize = text.0.iter().chain(keys).map(|pattern| 512 + 2 * pattern.len()).sum();
        if self.bytes + bytes > MAX_KEPT_BYTES {
            *self = KeptRights::default();
        }
        if bytes <= MAX_KEPT_BYTES {
            self.bytes += bytes;
            self.by_text.insert(text, rights);
        }
    }
}

/// Decides what a user may do, and counts what each user takes.
pub(crate) struct AccessControl {
    runtime: Arc<Runtime>,
    metadata: Arc<Metadata>,
    logins: Arc<Logins>,
    hosts: Arc<VirtualHosts>,
    /// The metadata version about which connections were last woken.
    announced: AtomicU64,
    /// Rank: leaf.
    compiled: Mutex<KeptRights>,
    /// Rank: leaf.
    failed_logins: Mutex<FailedLogins>,
    /// Rank: leaf.
    user_usage: Mutex<quota::UserUsage>,
    /// The users that could not open a virtual host, and until when that is reported. Rank: leaf.
    refused_users: Mutex<BTreeMap<Arc<str>, Time>>,
}

impl AccessControl {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        metadata: &Arc<Metadata>,
        logins: &Arc<Logins>,
        hosts: &Arc<VirtualHosts>,
    ) -> AccessControl {
        AccessControl {
            runtime: Arc::clone(runtime),
            metadata: Arc::clone(metadata),
            logins: Arc::clone(logins),
            hosts: Arc::clone(hosts),
            announced: AtomicU64::new(0),
            compiled: Mutex::default(),
            failed_logins: Mutex::default(),
            user_usage: Mutex::default(),
            refused_users: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn failed_logins(&self) -> &Mutex<FailedLogins> {
        &self.failed_logins
    }

    fn compile(&self, text: RightsText) -> Arc<Rights> {
        if let Some(known) = self.compiled.lock().by_text.get(&text) {
            return Arc::clone(known);
        }
        let topics = text.1.iter().map(|it| Topic::new(&it.exchange, [&it.write, &it.read]));
        let rights = Arc::new(Rights::of_patterns(text.0.each_ref().map(String::as_str), topics.collect()));
        self.compiled.lock().insert(text, Arc::clone(&rights));
        rights
    }

    /// Whether permissions may have changed since the last call. Idle connections must then be woken.
    pub(crate) fn take_change(&self) -> bool {
        let version = self.metadata.version();
        self.announced.swap(version, Ordering::Relaxed) != version
    }

    /// Counts a connection in a virtual host, unless that has reached its `max-connections`.
    pub(crate) fn count_connection(&self, host: &VirtualHost) -> Result<(), Refusal> {
        let limit = self.metadata.limit(&host.holder(), Limit::Connections);
        if host.usage().add_connection(limit) {
            Ok(())
        } else {
            Err(Refusal::TooMany { bound: Bound::HostConnections, limit })
        }
    }

    /// A subject's rights in a virtual host. `None` if it may not use that host at all.
    pub(crate) fn rights(&self, subject: &Subject, vhost: &Arc<str>) -> Option<Arc<Rights>> {
        let login = match subject {
            Subject::Broker | Subject::Socket | Subject::Anonymous(Admission::Open) => {
                return Some(Arc::clone(&EVERYTHING));
            }
            Subject::Nobody | Subject::Anonymous(Admission::Local | Admission::Reader) => return None,
            Subject::User(login) => login,
        };
        // An administrator could give itself any permission there.
        if login.is_for_management && self.authorize(subject, Action::Administer).is_ok() {
            return Some(Arc::clone(&EVERYTHING));
        }
        if let Some(scopes) = login.scopes() {
            return Rights::of_scopes(scopes, vhost).map(Arc::new);
        }
        if let Some(account) = &login.account {
            match &account.grant()?.permissions {
                Permissions::Scopes(scopes) => return Rights::of_scopes(scopes, vhost).map(Arc::new),
                Permissions::Asked => return Rights::of_account(account, vhost).map(Arc::new),
                Permissions::Internal => {}
            }
        }
        let text = self.metadata.directory(|users| users.rights_text(login, vhost))?;
        Some(self.compile(with_variables(text, login, vhost)))
    }
}

fn with_variables((names, mut topics): RightsText, login: &Login, vhost: &str) -> RightsText {
    let client_id = login.client.as_ref().map(|client| &*client.name);
    let variables = Variables { user: &login.name, vhost, client_id };
    for pattern in topics.iter_mut().flat_map(|topic| [&mut topic.write, &mut topic.read]) {
        *pattern = variables.in_keys(pattern);
    }
    (names.map(|pattern| variables.in_names(&pattern)), topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rights_that_are_kept_have_a_limit_in_bytes() {
        let mut kept = KeptRights::default();
        for number in 0..1000 {
            let pattern = format!("{number:a<16000}");
            kept.insert(([0; 3].map(|_| pattern.clone()), Vec::new()), Arc::clone(&NOTHING));
            assert!((1..=MAX_KEPT_BYTES / 96_000).contains(&kept.by_text.len()));
        }
    }
}
