//! Identifies the password that a user logged in with, so that an HTTP session can end when that password does.

use super::AccessControl;
use super::logins::{Password, find_password};
use fairlead_auth::scram::{Keys, Verifiers};
use fairlead_auth::{PasswordHash, Secret};
use fairlead_kernel::session::ScramHash;

/// A password in the form in which the broker already stores it.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordStamp(Stored);

#[derive(Clone, PartialEq, Eq)]
enum Stored {
    Secret(Secret),
    Keys(Keys),
}

/// A login may add verifiers to a hash, or SHA-512 keys to verifiers. Neither changes the stamp.
fn stamp(hash: Option<PasswordHash>, verifiers: Option<&Verifiers>) -> Option<PasswordStamp> {
    Some(PasswordStamp(match hash {
        Some(hash) => Stored::Secret(Secret::Hash(hash)),
        None => Stored::Keys(verifiers?.keys(ScramHash::Sha256).clone()),
    }))
}

impl AccessControl {
    pub(crate) fn password_stamp(&self, name: &str, password: &[u8]) -> Option<PasswordStamp> {
        if let Some(user) = self.runtime.settings().authentication.users.get(name) {
            return user.secret.is(password).then(|| PasswordStamp(Stored::Secret(user.secret.clone())));
        }
        let user = self.logins.administered_user(name)?;
        let previous = user.previous_password(self.runtime.clock().now());
        match find_password(&user, previous, password)? {
            Password::Current => stamp(user.hash, user.verifiers.as_deref()),
            Password::Previous => previous.and_then(|it| stamp(it.hash, it.verifiers.as_deref())),
        }
    }

    pub(crate) fn has_password(&self, name: &str, given: &PasswordStamp) -> bool {
        if let Some(user) = self.runtime.settings().authentication.users.get(name) {
            return matches!(&given.0, Stored::Secret(secret) if *secret == user.secret);
        }
        let Some(user) = self.logins.administered_user(name) else { return false };
        let previous = user.previous_password(self.runtime.clock().now());
        let previous = previous.and_then(|it| stamp(it.hash, it.verifiers.as_deref()));
        [stamp(user.hash, user.verifiers.as_deref()), previous].iter().flatten().any(|valid| valid == given)
    }
}
