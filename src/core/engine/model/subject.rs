//! Who asks for something. None of these types has a default, so no code gets rights by leaving them out.

use fairlead_auth::Secret;
use fairlead_auth::backend::{Account, Grant, Permissions};
use fairlead_auth::scram::Keys;
use fairlead_auth::token::Token;
use fairlead_kernel::session::ClientId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The name of a client of the Unix socket, in the audit log and as an [`Owner`].
const SOCKET_USER: &str = "(socket)";

/// Distinguishes a stored user from earlier ones of the same name. It is the time of its creation, in nanoseconds.
///
/// The first configured user of a name, the built-in guest and users that were created before cluster format 17 have
/// the id 0.
pub type UserId = u64;

/// The party whose rights decide a request.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A client that has not logged in, or whose access was revoked.
    Nobody,
    /// The broker itself, and what its configuration files define.
    Broker,
    /// A client of the Unix socket, which only the broker's account and root can reach.
    Socket,
    /// A client that a setting admits without a login.
    Anonymous(Admission),
    /// A user who has logged in.
    User(Arc<Login>),
}

/// Why a client needs no login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// `authentication.required` is false.
    Open,
    /// `management.trust_loopback` admits an HTTP client on this machine.
    Local,
    /// `management.anonymous_reads` admits an HTTP client that only reads.
    Reader,
}

impl Subject {
    /// The login, if this is a user.
    #[must_use]
    pub fn login(&self) -> Option<&Login> {
        if let Subject::User(login) = self { Some(login) } else { None }
    }

    /// The name for the audit log. It is empty if the subject has none.
    #[must_use]
    pub fn name(&self) -> Arc<str> {
        match self {
            Subject::User(login) => Arc::clone(&login.name),
            Subject::Socket => SOCKET_USER.into(),
            Subject::Nobody | Subject::Broker | Subject::Anonymous(_) => Arc::default(),
        }
    }

    /// The owner of what this subject stores, if it can own anything.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        match self {
            Subject::Broker => Some(Owner::File),
            Subject::Anonymous(Admission::Open) => Some(Owner::Anonymous),
            Subject::User(login) if !login.is_from_outside() => Some(Owner::user(self.name(), login.id?)),
            // The stored form of the socket has only this name.
            Subject::User(login) if *login.name == *SOCKET_USER => None,
            Subject::User(_) | Subject::Socket => Some(Owner::Outside(self.name())),
            Subject::Nobody | Subject::Anonymous(Admission::Local | Admission::Reader) => None,
        }
    }
}

impl From<Login> for Subject {
    fn from(login: Login) -> Subject {
        Subject::User(Arc::new(login))
    }
}

/// A user's login, with the token or the backend that vouches for it.
#[derive(Clone, Debug)]
pub struct Login {
    /// The user's name.
    pub name: Arc<str>,
    /// The broker's user of that name at the time of the login, if there was one.
    pub id: Option<UserId>,
    /// The token of the login.
    pub token: Option<Arc<Token>>,
    /// The login at a backend.
    pub account: Option<Arc<dyn Account>>,
    /// The id of the user's client, if its protocol has one.
    pub(crate) client: Option<Arc<ClientId>>,
    /// The user whose limits apply. A directory accepts many spellings of one name.
    pub(crate) holder: Arc<str>,
    /// Whether it is for the HTTP API or a bridge, where permissions do not restrict an administrator.
    pub(crate) is_for_management: bool,
    /// Whether it stands for an [`Owner`], and is not the result of authentication.
    pub(crate) is_stored: bool,
    pub(crate) pin: Option<Pin>,
}

impl Login {
    pub(crate) fn new(name: &str, id: Option<UserId>) -> Login {
        let name: Arc<str> = name.into();
        let holder = Arc::clone(&name);
        Login {
            name,
            id,
            token: None,
            account: None,
            client: None,
            holder,
            is_for_management: false,
            is_stored: false,
            pin: None,
        }
    }

    /// Whether a token or a backend has proved the name. A user of the broker with that name may be another person.
    #[must_use]
    pub fn is_from_outside(&self) -> bool {
        self.token.is_some() || self.account.is_some()
    }

    /// Whether the broker's user of this name has the tags and permissions.
    pub(crate) fn has_internal_permissions(&self) -> bool {
        let is_internal = |account: &Arc<dyn Account>| {
            account.grant().is_some_and(|it| it.permissions == Permissions::Internal)
        };
        self.scopes().is_none() && self.account.as_ref().is_none_or(is_internal)
    }

    pub(crate) fn scopes(&self) -> Option<&[String]> {
        self.token.as_ref()?.scopes.as_deref()
    }
}

/// What the login of an HTTP session ends with: a password in the form in which the broker stores it, or a backend's grant.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Pin {
    Secret(Secret),
    Keys(Box<Keys>),
    Grant(Arc<Grant>),
}

impl fmt::Debug for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pin(..)")
    }
}

/// The subject that has stored something which acts later, such as a bridge. This is part of the stored data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Owner {
    /// The configuration file, or the definitions file that it names.
    File,
    /// A user of this broker with the id 0.
    User(Arc<str>),
    /// A user of this broker with another id.
    Stored(Arc<str>, UserId),
    /// A client of the socket, or an administrator of a token or a backend. The broker cannot check it again.
    #[serde(rename = "token")]
    Outside(Arc<str>),
    /// A client of a broker without authentication.
    Anonymous,
}

impl Owner {
    pub(crate) fn user(name: Arc<str>, id: UserId) -> Owner {
        if id == 0 { Owner::User(name) } else { Owner::Stored(name, id) }
    }

    /// The user's name, if there is a user.
    #[must_use]
    pub fn name(&self) -> Option<&Arc<str>> {
        match self {
            Owner::User(name) | Owner::Stored(name, _) | Owner::Outside(name) => Some(name),
            Owner::File | Owner::Anonymous => None,
        }
    }

    /// The subject whose current rights apply. It is nobody for the user of a token or a backend.
    #[must_use]
    pub fn subject(&self) -> Subject {
        let user = |name, id| {
            Login { is_for_management: true, is_stored: true, ..Login::new(name, Some(id)) }.into()
        };
        match self {
            Owner::File => Subject::Broker,
            Owner::User(name) => user(name, 0),
            Owner::Stored(name, id) => user(name, *id),
            Owner::Outside(name) if **name == *SOCKET_USER => Subject::Socket,
            Owner::Outside(_) => Subject::Nobody,
            Owner::Anonymous => Subject::Anonymous(Admission::Open),
        }
    }
}
