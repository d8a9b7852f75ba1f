//! Authentication and authorisation. This crate uses no clock and no socket.
//!
//! This file checks names and secrets against the configuration file's users.
//!
//! - `scram`, `token`: logins that send no password.
//! - `backend`: logins that a service outside the broker checks.
//! - `failed_logins`: rate-limits password guessing.
//! - `rights`: decides whether a user may do something. `needs`: the permissions that each action needs.

pub mod backend;
pub mod failed_logins;
pub mod needs;
mod password_hash;
pub mod rights;
pub mod scram;
pub mod token;
pub mod variables;

use crate::scram::{ScramFault, Verifiers};
use fairlead_kernel::session::{Mechanism, Transport};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

pub use password_hash::{BadHash, HashAlgorithm, PasswordHash};

/// The user of ANONYMOUS. Unless the settings say otherwise, guest may log in from this machine only.
pub const GUEST: &str = "guest";

/// Why a login is refused. That is for the log, and not for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFault {
    /// ANONYMOUS is not among the mechanisms.
    #[error("ANONYMOUS is not among authentication.mechanisms")]
    Anonymous,
    /// The password came without TLS from another machine.
    #[error(
        "passwords without TLS are accepted from this machine only, unless authentication.plain_without_tls \
         is true"
    )]
    WithoutTls,
    /// [`GUEST`] came from another machine.
    #[error("guest may log in from this machine only, unless authentication.guest_from_anywhere is true")]
    GuestFromElsewhere,
    /// There is no user of that name.
    #[error("unknown user")]
    UnknownUser,
    /// The password is wrong.
    #[error("wrong password")]
    WrongSecret,
    /// SCRAM needs data that only the password gives, and the user has not logged in with it by another
    /// mechanism yet.
    #[error(
        "the user has no SCRAM credentials yet, only a password hash: log in once with PLAIN or AMQPLAIN"
    )]
    HashOnly,
    /// A SCRAM login has failed at one of its steps.
    #[error(transparent)]
    Scram(#[from] ScramFault),
    /// The client continues a login that was not begun.
    #[error("the client sent a SASL response without a challenge")]
    NotBegun,
    /// EXTERNAL came without a certificate that names a user.
    #[error("the client sent no certificate, or its certificate lacks the field that tls.user_from names")]
    NoCertificate,
    /// A token is not valid.
    #[error("the token is not valid: {0}")]
    Token(String),
    /// This backend has refused the name and the password.
    #[error("the {0} backend refused the login")]
    BackendRefused(&'static str),
    /// This backend could not be asked, for this reason.
    #[error("the {0} backend is unavailable: {1}")]
    BackendUnavailable(&'static str, String),
    /// The login was not checked, because of earlier ones.
    #[error("too many wrong passwords for this name from this address")]
    TooManyFailures,
}

/// What a user must know to log in.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The password.
    Password(Vec<u8>),
    /// The password's hash.
    Hash(PasswordHash),
    /// The password's SCRAM verifiers, from an export of definitions.
    Verifiers(Arc<Verifiers>),
}

/// The secret with which unknown names are compared.
const NOBODY: Secret = Secret::Password(Vec::new());

impl fmt::Debug for Secret {
    /// Secrets are never shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Secret::Password(_) => "Password(..)",
            Secret::Hash(_) => "Hash(..)",
            Secret::Verifiers(_) => "Verifiers(..)",
        })
    }
}

impl Secret {
    /// Whether this is the password.
    pub fn is(&self, password: &[u8]) -> bool {
        match self {
            Secret::Password(expected) => same_secret(expected, password),
            Secret::Hash(hash) => hash.is_of(password),
            Secret::Verifiers(verifiers) => Verifiers::find_password(&[Some(verifiers)], password).is_some(),
        }
    }
}

/// A user that a configuration file names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredUser {
    /// The password or its hash.
    pub secret: Secret,
    /// Tags that say what the user may do: `administrator` and others.
    pub tags: Vec<String>,
}

/// The configured users, and how they may log in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authentication {
    /// Users that a configuration file names, by name.
    pub users: BTreeMap<String, DeclaredUser>,
    /// The node whose file that is. It is empty for a single broker.
    pub node: String,
    /// Whether no configuration file has a list of users, not even an empty one. Then [`GUEST`] is created,
    /// if the broker has never had a user.
    pub built_in_guest: bool,
    /// Whether any name and secret will do, and ANONYMOUS is accepted.
    pub disabled: bool,
    /// Whether ANONYMOUS is accepted as [`GUEST`].
    pub anonymous: bool,
    /// Whether ANONYMOUS works only where the user [`GUEST`] exists and may log in, as in RabbitMQ.
    pub anonymous_needs_guest: bool,
    /// Whether new passwords are stored as hashes that RabbitMQ can import, instead of as SCRAM verifiers.
    pub stores_rabbitmq_hashes: bool,
    /// Whether PLAIN without TLS is accepted from other machines.
    pub plain_without_tls: bool,
    /// Whether [`GUEST`] may log in from other machines.
    pub guest_from_anywhere: bool,
}

impl Authentication {
    /// The user of a login that needs no secret; `None` if it needs one.
    ///
    /// # Errors
    /// ANONYMOUS is not accepted.
    pub fn let_in(&self, mechanism: Mechanism, name: &str) -> Result<Option<String>, LoginFault> {
        match mechanism {
            Mechanism::Anonymous if self.disabled || self.anonymous => Ok(Some(GUEST.to_owned())),
            Mechanism::Anonymous => Err(LoginFault::Anonymous),
            Mechanism::External => Ok(None),
            Mechanism::Plain => Ok(self.disabled.then(|| name.to_owned())),
        }
    }

    /// Check the secret and the origin of a user that the configuration file names.
    ///
    /// # Errors
    /// The reason why the login is refused.
    pub fn check_secret(&self, name: &str, secret: &[u8], loopback: bool) -> Result<(), LoginFault> {
        self.check_secret_over(name, secret, &Transport::plain(loopback))
    }

    /// Check that a password or a token may come this way.
    ///
    /// # Errors
    /// Others could have read it.
    pub fn check_transport(&self, transport: &Transport) -> Result<(), LoginFault> {
        if transport.takes_secrets(self.plain_without_tls) { Ok(()) } else { Err(LoginFault::WithoutTls) }
    }

    /// Check a secret as [`Authentication::check_secret`] does, for a connection with or without TLS.
    ///
    /// # Errors
    /// The reason why the login is refused.
    pub fn check_secret_over(
        &self,
        name: &str,
        secret: &[u8],
        transport: &Transport,
    ) -> Result<(), LoginFault> {
        self.check_transport(transport)?;
        self.check_origin(name, transport.loopback)?;
        let known = self.users.get(name);
        // An unknown name takes as long as a known one.
        let same = known.map_or(&NOBODY, |user| &user.secret).is(secret);
        match known {
            None => Err(LoginFault::UnknownUser),
            Some(_) if !same => Err(LoginFault::WrongSecret),
            Some(_) => Ok(()),
        }
    }
}

impl Authentication {
    /// Check that this user may log in from there.
    pub fn check_origin(&self, user: &str, loopback: bool) -> Result<(), LoginFault> {
        if !loopback && user == GUEST && !self.guest_from_anywhere {
            return Err(LoginFault::GuestFromElsewhere);
        }
        Ok(())
    }
}

/// Whether a connection with these two addresses comes from a client on the broker's machine.
///
/// The client's address alone does not show that. The sidecar of a service mesh forwards remote clients from a loopback
/// address, but to the pod's own address.
#[must_use]
pub fn is_local_connection(peer: SocketAddr, local: SocketAddr) -> bool {
    [peer, local].iter().all(|address| address.ip().to_canonical().is_loopback())
}

/// One form for all spellings of a name that an LDAP directory takes to be equal. Spec: RFC 4518, clause 2.
#[must_use]
pub fn folded_name(name: &str) -> String {
    let folded = stringprep::nameprep(name).map_or_else(|_| name.to_lowercase(), Into::into);
    Vec::from_iter(folded.split_whitespace()).join(" ")
}

/// The name of a refused user for the log. A token that was sent in place of the name is left out.
#[must_use]
pub fn for_log(name: &str) -> &str {
    // Every JWT begins with the base64 of `{"`.
    if name.contains("eyJ") && name.contains('.') && name.len() > 40 {
        "(a token)"
    } else {
        &name[..name.floor_char_boundary(100)]
    }
}

/// Compare secrets, in a time that depends only on the length of `given`.
fn same_secret(expected: &[u8], given: &[u8]) -> bool {
    let mut difference = expected.len() ^ given.len();
    for (index, byte) in given.iter().enumerate() {
        difference |= usize::from(byte ^ expected.get(index).copied().unwrap_or(0));
    }
    std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_password(password: &str) -> DeclaredUser {
        DeclaredUser { secret: Secret::Password(password.into()), tags: Vec::new() }
    }

    fn users() -> Authentication {
        let users = [(GUEST, GUEST), ("ann", "s3cret")];
        Authentication {
            users: users.map(|(name, secret)| (name.to_owned(), with_password(secret))).into(),
            ..Authentication::default()
        }
    }

    #[track_caller]
    fn check(
        auth: &Authentication,
        login: (Mechanism, &str, &str),
        loopback: bool,
        expect: Result<&str, LoginFault>,
    ) {
        let (mechanism, user, secret) = login;
        let checked = match auth.let_in(mechanism, user) {
            Ok(None) => auth.check_secret(user, secret.as_bytes(), loopback).map(|()| user.to_owned()),
            Ok(Some(name)) => Ok(name),
            Err(fault) => Err(fault),
        };
        assert_eq!(checked.as_deref(), expect.as_ref().copied());
    }

    #[test]
    fn plain_needs_the_right_secret_and_guest_this_machine() {
        let mut auth = users();
        check(&auth, (Mechanism::Plain, "guest", "guest"), true, Ok("guest"));
        check(&auth, (Mechanism::Plain, "ann", "s3cret"), true, Ok("ann"));
        for wrong in ["", "s3cre", "s3cret1", "S3cret"] {
            check(&auth, (Mechanism::Plain, "ann", wrong), true, Err(LoginFault::WrongSecret));
        }
        check(&auth, (Mechanism::Plain, "nobody", ""), true, Err(LoginFault::UnknownUser));
        check(&auth, (Mechanism::Plain, "ann", "s3cret"), false, Err(LoginFault::WithoutTls));
        auth.plain_without_tls = true;
        check(&auth, (Mechanism::Plain, "ann", "s3cret"), false, Ok("ann"));
        check(&auth, (Mechanism::Plain, "guest", "guest"), false, Err(LoginFault::GuestFromElsewhere));
        auth.guest_from_anywhere = true;
        check(&auth, (Mechanism::Plain, "guest", "guest"), false, Ok("guest"));
    }

    #[test]
    fn a_connection_is_local_only_if_both_addresses_are_loopback() {
        for (peer, local, expected) in [
            ("127.0.0.1:1", "127.0.0.1:2", true),
            ("127.0.0.6:1", "127.0.0.1:2", true),
            ("[::1]:1", "[::1]:2", true),
            ("[::ffff:127.0.0.1]:1", "[::ffff:127.0.0.1]:2", true),
            ("127.0.0.6:1", "192.0.2.1:2", false),
            ("127.0.0.6:1", "[::ffff:192.0.2.1]:2", false),
            ("[::1]:1", "[2001:db8::1]:2", false),
            ("192.0.2.1:1", "127.0.0.1:2", false),
        ] {
            let is_local = is_local_connection(peer.parse().unwrap(), local.parse().unwrap());
            assert_eq!(is_local, expected, "{peer} -> {local}");
        }
    }

    #[test]
    fn anonymous_logs_in_only_where_it_is_allowed() {
        let mut auth = users();
        check(&auth, (Mechanism::Anonymous, "", ""), true, Err(LoginFault::Anonymous));
        auth.anonymous = true;
        check(&auth, (Mechanism::Anonymous, "", ""), false, Ok("guest"));
        let open = Authentication { disabled: true, ..Authentication::default() };
        check(&open, (Mechanism::Plain, "who", "ever"), false, Ok("who"));
    }
}
