//! The interface to services outside the broker that check logins and permissions, such as an LDAP directory.

use crate::LoginFault;
use crate::needs::Need;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

/// One of the places in which a name and a password are looked up.
#[derive(Clone)]
pub enum LoginStep {
    /// The broker's own users.
    Internal,
    /// A service outside the broker.
    Backend(Arc<dyn Backend>),
}

/// Where a login comes from. A service may decide by each part.
#[derive(Clone, Copy, Debug)]
pub struct LoginOrigin<'a> {
    /// The client's address.
    pub from: IpAddr,
    /// The client's id, if its protocol has one.
    pub client_id: Option<&'a str>,
    /// The virtual host, if the protocol names it together with the login.
    pub vhost: Option<&'a str>,
    /// Whether the login is for the HTTP API, where it may start a session.
    pub is_http: bool,
}

/// Whether a backend is usable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackendStatus {
    /// The backend's name in the configuration.
    pub name: &'static str,
    /// Why its last request has failed, if it has.
    pub problem: Option<String>,
}

/// A service that checks passwords.
pub trait Backend: Send + Sync {
    /// Checks a password. This blocks for a limited time unless the answer is cached.
    ///
    /// # Errors
    /// The service refuses the login, or cannot be asked.
    fn log_in(
        &self,
        name: &str,
        password: &[u8],
        origin: &LoginOrigin<'_>,
    ) -> Result<Arc<dyn Account>, LoginFault>;

    /// The account for a login that this or another node still confirms. `None` if the grant is another backend's.
    fn resume(&self, name: &str, grant: &Grant, from: IpAddr) -> Option<Arc<dyn Account>>;

    /// The result of the last request. This sends no request.
    fn status(&self) -> BackendStatus;
}

/// A login that a backend has accepted.
pub trait Account: Debug + Send + Sync {
    /// What the user may do at the moment. `None` once the login is withdrawn.
    fn grant(&self) -> Option<Arc<Grant>>;

    /// Whether the login, its virtual host and its consumers are checked again for as long as they are in use.
    fn is_rechecked(&self) -> bool;

    /// Whether the backend accepts the user's name in any case and width.
    fn ignores_spelling(&self) -> bool;

    /// For [`Permissions::Asked`]: whether the user may use a virtual host, or has a permission in it. This blocks for a
    /// limited time unless the answer is cached. `None` if the backend gives no answer.
    fn answer(&self, vhost: &str, need: Option<&Need<'_>>) -> Option<bool>;

    /// Like [`Account::answer`], but a missing answer refuses.
    fn allows(&self, vhost: &str, need: Option<&Need<'_>>) -> bool {
        self.answer(vhost, need) == Some(true)
    }
}

/// What a backend says about a user. Nodes exchange this for the sessions of the HTTP API.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    /// The name of the backend.
    pub backend: String,
    /// The user's tags.
    pub tags: Vec<String>,
    /// Where the permissions come from.
    pub permissions: Permissions,
}

/// Where the permissions of a backend's user come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Permissions {
    /// From the broker's user of the same name, as do the tags.
    Internal,
    /// From these scopes, as for a token.
    Scopes(Vec<String>),
    /// From [`Account::allows`].
    Asked,
}
