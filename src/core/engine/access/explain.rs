//! Reports the patterns that apply to a user, and which of them decides a request. Nothing here is audited as a refusal.

use super::decision::check;
use super::{AccessControl, Login, with_variables};
use fairlead_auth::backend::Permissions;
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::rights::Rights;
use fairlead_auth::token::patterns_of_scopes;
use fairlead_kernel::settings::ExchangeKind;
use std::sync::Arc;

/// The rule that decides whether a user has a permission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The user may not use the virtual host.
    NoPermissions,
    /// No permission entry restricts the user.
    Unrestricted,
    /// Whether the name matches, and the pattern for names.
    ByName(bool, String),
    /// Whether the routing key matches, and the pattern of the topic permission. The name is allowed.
    ByKey(bool, String),
}

impl AccessControl {
    pub(crate) fn patterns(&self, login: &Login, vhost: &Arc<str>) -> Option<[String; 3]> {
        if let Some(account) = &login.account {
            match &account.grant()?.permissions {
                Permissions::Scopes(scopes) => return patterns_of_scopes(scopes, vhost),
                // The backend decides each name, so any of them may be allowed.
                Permissions::Asked => {
                    return account.allows(vhost, None).then(|| Rights::EVERYTHING.map(str::to_owned));
                }
                Permissions::Internal => {}
            }
        }
        match login.scopes() {
            Some(scopes) => patterns_of_scopes(scopes, vhost),
            None => {
                self.metadata.directory(|users| users.rights_text(login, vhost)).map(|(patterns, _)| patterns)
            }
        }
    }

    pub(crate) fn explain(&self, user: &str, vhost: &Arc<str>, need: Need<'_>) -> Decision {
        let login = self.logins.login_of(user);
        let Some(text) = self.metadata.directory(|users| users.rights_text(&login, vhost)) else {
            return Decision::NoPermissions;
        };
        let (rights, host) =
            (self.compile(with_variables(text.clone(), &login, vhost)), self.hosts.host(vhost));
        let allowed = check(&rights, host.as_deref(), &[need]).is_ok();
        let ([configure, write, read], topics) = text;
        let topic = topics.into_iter().find(|topic| topic.exchange == need.name);
        let (names, keys) = match need.right {
            Right::Configure => (configure, None),
            Right::Write => (write, topic.map(|topic| topic.write)),
            Right::Read => (read, topic.map(|topic| topic.read)),
        };
        let kind = host.and_then(|host| Some(host.topology().exchange(need.name)?.settings().kind));
        let key_counts = need.key.is_some() && kind.is_none_or(|kind| kind == ExchangeKind::Topic);
        match keys {
            Some(keys) if key_counts && rights.allows(&Need { key: None, ..need }) => {
                Decision::ByKey(allowed, keys)
            }
            _ if self.has_only_implicit_rights(&login, vhost) => Decision::Unrestricted,
            _ => Decision::ByName(allowed, names),
        }
    }
}
