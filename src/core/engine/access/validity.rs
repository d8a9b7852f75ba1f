//! The one check whether a login is still valid, for connections, sessions, wills and bridges.

use super::logins::{Password, find_password};
use super::{AccessControl, Admission, Login, Subject};
use crate::model::Pin;
use fairlead_auth::scram::Verifiers;
use fairlead_auth::{PasswordHash, Secret};
use fairlead_kernel::Time;
use fairlead_kernel::session::ScramHash;

/// A login may add verifiers to a hash, or SHA-512 keys to verifiers. Neither changes the pin.
fn pin_of(hash: Option<PasswordHash>, verifiers: Option<&Verifiers>) -> Option<Pin> {
    Some(match hash {
        Some(hash) => Pin::Secret(Secret::Hash(hash)),
        None => Pin::Keys(Box::new(verifiers?.keys(ScramHash::Sha256).clone())),
    })
}

impl AccessControl {
    /// The error says why the subject has lost its access.
    pub(crate) fn check_validity(&self, subject: &Subject, now: Time) -> Result<(), &'static str> {
        let login = match subject {
            Subject::Nobody => return Err("there is no login"),
            Subject::Anonymous(Admission::Open) if !self.runtime.settings().authentication.disabled => {
                return Err("authentication is now required");
            }
            Subject::Broker | Subject::Socket | Subject::Anonymous(_) => return Ok(()),
            Subject::User(login) => login,
        };
        let token = login.token.as_deref();
        if token.is_some_and(|token| now >= token.expires) {
            Err("the token has expired")
        } else if token.is_some_and(|token| !self.logins.tokens().is_some_and(|it| it.trusts(token))) {
            Err("the token's issuer is no longer trusted")
        } else if login.account.as_ref().is_some_and(|account| account.grant().is_none()) {
            Err("the login backend no longer accepts the login")
        } else if login.has_internal_permissions()
            && self.metadata.directory(|it| it.member_of(login).is_none())
        {
            Err("the user was deleted")
        } else if login.pin.as_ref().is_some_and(|pin| !self.holds(login, pin, now)) {
            Err("the password or the grant has changed")
        } else {
            Ok(())
        }
    }

    /// Whether the rest of a cluster could have withdrawn the subject's access, unknown to a node without a lease.
    pub(crate) fn needs_lease(&self, subject: &Subject) -> bool {
        subject.login().is_some_and(|login| {
            login.has_internal_permissions()
                && self
                    .metadata
                    .directory(|users| users.member_of(login).is_none_or(|it| !it.is_self_contained))
                && self.has_own_users()
        })
    }

    /// Makes a login end with its password or its grant. `None` if it has lost that already. This takes milliseconds.
    pub(crate) fn pinned(&self, login: &Login, password: &[u8]) -> Option<Login> {
        let pin = if let Some(account) = &login.account {
            Pin::Grant(account.grant()?)
        } else if let Some(user) = self.runtime.settings().authentication.users.get(&*login.name) {
            user.secret.is(password).then(|| Pin::Secret(user.secret.clone()))?
        } else {
            let user = self.logins.administered_user(&login.name)?;
            let previous = user.previous_password(self.runtime.clock().now());
            match find_password(&user, previous, password)? {
                Password::Current => pin_of(user.hash, user.verifiers.as_deref())?,
                Password::Previous => previous.and_then(|it| pin_of(it.hash, it.verifiers.as_deref()))?,
            }
        };
        Some(Login { pin: Some(pin), ..login.clone() })
    }

    fn holds(&self, login: &Login, pin: &Pin, now: Time) -> bool {
        if let Some(account) = &login.account {
            return account.grant().is_some_and(|grant| *pin == Pin::Grant(grant));
        }
        if let Some(user) = self.runtime.settings().authentication.users.get(&*login.name) {
            return matches!(pin, Pin::Secret(secret) if *secret == user.secret);
        }
        let Some(user) = self.logins.administered_user(&login.name) else { return false };
        let previous = user.previous_password(now).and_then(|it| pin_of(it.hash, it.verifiers.as_deref()));
        [pin_of(user.hash, user.verifiers.as_deref()), previous].iter().flatten().any(|valid| valid == pin)
    }
}
