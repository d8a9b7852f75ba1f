//! The configuration of the backends.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// A password, or a URL that may contain one. Its `Debug` form does not show it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Hidden(pub String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// All backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Where a login is looked up, until one step accepts it.
    pub order: Vec<Step>,
    /// How long an answer is used.
    pub cache: Duration,
    /// Whether the logins and the consumers of open connections are checked again.
    pub recheck: bool,
    /// How long a login in use keeps its access while it cannot be checked again.
    pub outage_limit: Duration,
    /// The longest time for one question.
    pub timeout: Duration,
}

impl Settings {
    /// The backends to which passwords are sent over a network without TLS.
    pub fn unencrypted(&self) -> impl Iterator<Item = &'static str> {
        let is_exposed = |url: &str, scheme| {
            let host = url.strip_prefix(scheme).and_then(|rest| rest.split([':', '/']).next());
            host.is_some_and(|host| !["localhost", "127.0.0.1"].contains(&host))
        };
        self.order.iter().filter_map(move |step| match step {
            Step::Http(http) if is_exposed(&http.user_url.0, "http://") => Some(crate::http::NAME),
            Step::Ldap(ldap) if !ldap.start_tls && ldap.urls.iter().any(|url| is_exposed(url, "ldap://")) => {
                Some(crate::ldap::NAME)
            }
            _ => None,
        })
    }
}

/// One place in which logins are looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The broker's own users.
    Internal,
    /// A service with the protocol of RabbitMQ's HTTP backend.
    Http(HttpSettings),
    /// A directory.
    Ldap(LdapSettings),
}

/// How the parameters of a question are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Method {
    /// As a form.
    #[default]
    Post,
    /// In the URL.
    Get,
}

/// A service with the protocol of RabbitMQ's HTTP backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpSettings {
    /// For logins.
    pub user_url: Hidden,
    /// For virtual hosts, and for queues and exchanges. `None` if the broker's own users have the permissions.
    pub permission_urls: Option<(Hidden, Hidden)>,
    /// For the keys at topic exchanges. `None` allows every key.
    pub topic_url: Option<Hidden>,
    /// How the parameters are sent.
    pub method: Method,
    /// The CAs to trust instead of those of the OS.
    pub authorities: Option<PathBuf>,
}

/// How a user's entry in a directory is found. `{username}` stands for the name, and `{ad_domain}` and `{ad_user}` for
/// the parts of a name of the form `DOMAIN\user`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserLookup {
    /// The name to bind with is this pattern. Active Directory also accepts names that are not DNs.
    Pattern(String),
    /// The entry is the only result of a search.
    Search {
        /// The root of the subtree.
        base: String,
        /// The filter.
        filter: String,
    },
}

/// A directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapSettings {
    /// The servers, which are tried in turn.
    pub urls: Vec<String>,
    /// Whether `ldap://` connections switch to TLS.
    pub start_tls: bool,
    /// The CAs to trust instead of those of the OS.
    pub authorities: Option<PathBuf>,
    /// The DN and the password for searches.
    pub searcher: Option<(String, Hidden)>,
    /// How a user's entry is found.
    pub user: UserLookup,
    /// The filter that a group's entry matches if `{dn}` or `{username}` is a member.
    pub group_filter: String,
    /// The DN of each group, and the scopes of its members.
    pub groups: Vec<(String, Vec<String>)>,
    /// The scopes of every user.
    pub scopes: Vec<String>,
    /// Whether the broker's own users have the permissions instead.
    pub has_internal_permissions: bool,
}

impl UserLookup {
    /// Whether the user's DN is known after a login.
    #[must_use]
    pub fn finds_dn(&self) -> bool {
        !matches!(self, UserLookup::Pattern(pattern) if !pattern.contains('='))
    }
}
