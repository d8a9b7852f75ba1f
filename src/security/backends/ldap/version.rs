//! Tells from a user's entry whether a password that was accepted may have become invalid.
//!
//! A bind cannot tell that from a lockout, which anybody can cause with a few wrong passwords.

use ldap3::SearchEntry;

/// These attributes change with the password, or when the account is disabled.
const CREDENTIALS: [&str; 4] = ["pwdChangedTime", "pwdLastSet", "userAccountControl", "nsAccountLock"];
/// These change with every modification, including a lockout.
const MODIFICATION: [&str; 3] = ["modifyTimestamp", "entryCSN", "uSNChanged"];
/// These end an account without a modification.
const EXPIRY: [&str; 2] = ["accountExpires", "pwdEndTime"];
/// These record wrong passwords. A bind would fail during a lockout, and before it would reset the count of guesses.
const FAILURES: [&str; 2] = ["pwdFailureTime", "lockoutTime"];
/// Without failures, this shows that an administrator has locked the account.
const LOCK: [&str; 1] = ["pwdAccountLockedTime"];
/// The values of Active Directory's times that mean never.
const NEVER: [&str; 2] = ["0", "9223372036854775807"];
/// The value of `pwdAccountLockedTime` with which an administrator disables an account.
const DISABLED: &str = "000001010000Z";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryVersion {
    credentials: Vec<String>,
    modification: Vec<String>,
    has_failures: bool,
}

impl EntryVersion {
    pub(super) fn attributes() -> Vec<&'static str> {
        [&CREDENTIALS[..], &MODIFICATION, &EXPIRY, &FAILURES, &LOCK].concat()
    }

    /// `None` if only a bind can tell.
    pub(super) fn of(entry: &SearchEntry) -> Option<EntryVersion> {
        let values = |names: &[&str]| -> Vec<String> {
            let of_name = |name: &&str| entry.attrs.iter().find(|(it, _)| it.eq_ignore_ascii_case(name));
            let all = names.iter().filter_map(of_name).flat_map(|(_, values)| values);
            all.filter(|value| !NEVER.contains(&value.as_str())).cloned().collect()
        };
        let (modification, has_failures) = (values(&MODIFICATION), !values(&FAILURES).is_empty());
        let is_disabled = values(&LOCK).iter().any(|time| time == DISABLED || !has_failures);
        let is_telling = !modification.is_empty() && values(&EXPIRY).is_empty() && !is_disabled;
        is_telling.then(|| EntryVersion { credentials: values(&CREDENTIALS), modification, has_failures })
    }

    /// Whether a password that was accepted at this version is still valid at that one.
    pub(super) fn holds_at(&self, now: &EntryVersion) -> bool {
        self.credentials == now.credentials && (self.modification == now.modification || now.has_failures)
    }
}
