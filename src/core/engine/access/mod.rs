//! Authentication and authorisation. Permissions come from the configuration, from administrators, from a
//! token or from a backend.
//!
//! Every change creates a new metadata version. A connection caches its permissions until the version
//! changes.
//!
//! - `logins`: verifies passwords, certificates and tokens
//! - `authorization`: the permissions of a connection
//! - `reserved`: the queues and exchanges that only their protocol may change
//! - `explain`: the patterns behind a decision
//! - `lockouts`: the users whose permissions are missing
//! - `stamp`: ties an HTTP session to its password
//! - `quota`: the resource limits of a connection

mod authorization;
mod explain;
mod lockouts;
mod logins;
mod quota;
pub(crate) mod reserved;
mod stamp;

pub(crate) use authorization::Authorization;
pub(crate) use logins::{Logins, is_password};
pub(crate) use quota::Quota;

use crate::metadata::Metadata;
use crate::model::{ADMINISTRATOR, TopicPermission};
use crate::runtime::events::Actor;
use crate::runtime::{Runtime, audit};
use crate::topology::{VirtualHost, VirtualHosts};
use fairlead_auth::backend::Permissions;
use fairlead_auth::failed_logins::FailedLogins;
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::rights::{Rights, Topic};
use fairlead_auth::variables::Variables;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::{Refusal, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

pub use crate::model::{DeclaredAccess, Holder, Limit, Principal};
pub use explain::Decision;
pub use reserved::Purpose;
pub use stamp::PasswordStamp;

static EVERYTHING: LazyLock<Arc<Rights>> =
    LazyLock::new(|| Arc::new(Rights::of_patterns(Rights::EVERYTHING, Vec::new())));
static NOTHING: LazyLock<Arc<Rights>> = LazyLock::new(|| Arc::new(Rights::of_patterns([""; 3], Vec::new())));

/// The texts that rights are compiled from.
type RightsText = ([String; 3], Vec<TopicPermission>);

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

    fn has_tag(&self, principal: &Principal, tag: &str) -> bool {
        self.logins.identity_of(principal).tags.iter().any(|it| it == tag)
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

    /// A user's rights in a virtual host. `None` if the user may not use it at all.
    pub(crate) fn rights(&self, principal: &Principal, vhost: &Arc<str>) -> Option<Arc<Rights>> {
        if let Some(scopes) = principal.scopes() {
            return Rights::of_scopes(scopes, vhost).map(Arc::new);
        }
        if let Some(account) = &principal.account {
            match &account.grant()?.permissions {
                Permissions::Scopes(scopes) => return Rights::of_scopes(scopes, vhost).map(Arc::new),
                Permissions::Asked => return Rights::of_account(account, vhost).map(Arc::new),
                Permissions::Internal => {}
            }
        }
        self.rights_text(&principal.name, vhost)
            .map(|text| self.compile(with_variables(text, principal, vhost)))
    }

    fn rights_text(&self, user: &Arc<str>, vhost: &Arc<str>) -> Option<RightsText> {
        let (settings, administered) = (self.runtime.settings(), self.metadata.load());
        let unrestricted = self.is_unrestricted(user)?;
        let key = (Arc::clone(vhost), Arc::clone(user));
        let patterns = match settings.access.permissions.get(&**user) {
            Some(of_file) => {
                of_file.iter().find(|it| it.vhost == **vhost).map(|it| [&*it.configure, &it.write, &it.read])
            }
            None => administered.permissions.get(&key).map(|it| [&*it.configure, &it.write, &it.read]),
        };
        let patterns = patterns.or(unrestricted.then_some(Rights::EVERYTHING))?;
        let of_file = settings.access.topics.iter().filter(|it| it.user == **user && it.vhost == **vhost);
        let topics = of_file.chain(administered.topics.get(&key).into_iter().flatten());
        Some((patterns.map(str::to_owned), topics.cloned().collect()))
    }

    /// Whether a permission entry or a token's scope names this virtual host for the user.
    pub(crate) fn has_explicit_rights(&self, principal: &Principal, vhost: &Arc<str>) -> bool {
        let has_entry = || {
            self.metadata.load().permissions.contains_key(&(Arc::clone(vhost), Arc::clone(&principal.name)))
        };
        let is_implicit = principal.has_internal_permissions()
            && self.is_unrestricted(&principal.name) == Some(true)
            && !has_entry();
        !is_implicit && self.rights(principal, vhost).is_some()
    }

    /// Whether a user may do everything where no permission is set. `None` if there is no such user.
    pub(crate) fn is_unrestricted(&self, user: &str) -> Option<bool> {
        self.metadata.load().is_unrestricted(&self.runtime.settings(), user)
    }

    /// Refuses a change to a reserved object, unless the user is an administrator.
    pub(crate) fn check_reserved(
        &self,
        principal: &Principal,
        host: Option<&VirtualHost>,
        needs: &[Need<'_>],
    ) -> Result<(), Refusal> {
        let reserved = host.and_then(|host| {
            let topology = host.topology();
            needs.iter().find(|need| reserved::is_reserved(&topology, need))
        });
        match reserved {
            Some(need) if !self.has_tag(principal, ADMINISTRATOR) => Err(reserved::refusal(need)),
            _ => Ok(()),
        }
    }

    /// Whether a user has these permissions in a virtual host. A refusal is not audited.
    pub(crate) fn allows(&self, principal: &Principal, vhost: &str, needs: &[Need<'_>]) -> bool {
        let rights = self.rights(principal, &vhost.into());
        rights.is_some_and(|rights| check(&rights, self.hosts.host(vhost).as_deref(), needs).is_ok())
    }

    /// Check that a user without a connection may use a virtual host, and has these permissions in it.
    pub(crate) fn permit_in(
        &self,
        principal: &Principal,
        by: &Actor,
        vhost: &str,
        (needs, purpose): (&[Need<'_>], Purpose),
    ) -> Result<(), Refusal> {
        let checked = match (self.rights(principal, &vhost.into()), self.hosts.host(vhost)) {
            (None, _) => Err(Refusal::ForbiddenHost(vhost.to_owned())),
            (Some(rights), host) => check(&rights, host.as_deref(), needs).and_then(|()| match purpose {
                Purpose::Change => self
                    .check_reserved(principal, host.as_deref(), needs)
                    .and_then(|()| host.iter().try_for_each(|host| check_not_exclusive(host, needs))),
                Purpose::Inspect => Ok(()),
            }),
        };
        checked.inspect_err(|refusal| audit::refusal(by, vhost, refusal))
    }
}

/// Refuses to take messages from a queue that belongs to a connection.
fn check_not_exclusive(host: &VirtualHost, needs: &[Need<'_>]) -> Result<(), Refusal> {
    let topology = host.topology();
    let is_locked =
        |name| topology.queue(name).is_some_and(|it| it.is_locked_for(fairlead_kernel::ConnectionId(0)));
    needs
        .iter()
        .find(|need| **need == Right::Read.queue(need.name) && is_locked(need.name))
        .map_or(Ok(()), |need| Err(Refusal::Locked(need.name.to_owned())))
}

fn with_variables((names, mut topics): RightsText, principal: &Principal, vhost: &str) -> RightsText {
    let client_id = principal.client.as_ref().map(|client| &*client.name);
    let variables = Variables { user: &principal.name, vhost, client_id };
    for pattern in topics.iter_mut().flat_map(|topic| [&mut topic.write, &mut topic.read]) {
        *pattern = variables.in_keys(pattern);
    }
    (names.map(|pattern| variables.in_names(&pattern)), topics)
}

/// Check permissions. Keys count only at topic exchanges, and at those that do not exist yet.
fn check(rights: &Rights, host: Option<&VirtualHost>, needs: &[Need<'_>]) -> Result<(), Refusal> {
    let has_topics = |need: &Need<'_>| {
        let kind = host.and_then(|host| Some(host.topology().exchange(need.name)?.settings().kind));
        kind.is_none_or(|kind| kind == ExchangeKind::Topic)
    };
    // A backend is not asked about a key that cannot count.
    let asked = needs
        .iter()
        .map(|need| Need { key: need.key.filter(|_| !rights.are_asked() || has_topics(need)), ..*need });
    for need in asked.filter(|need| !rights.allows(need)) {
        let whole = Need { key: None, ..need };
        if !rights.allows(&whole) {
            return Err(Refusal::Forbidden(whole.to_string()));
        }
        if has_topics(&need) {
            return Err(Refusal::Forbidden(need.to_string()));
        }
    }
    Ok(())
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
