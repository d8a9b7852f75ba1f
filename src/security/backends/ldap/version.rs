//! Tells from a user's entry whether a password that was accepted may have become invalid.
//!
//! A bind cannot tell that from a lockout, which anybody can cause with a few wrong passwords.

use ldap3::SearchEntry;
use std::ops::RangeTo;

/// These attributes change with the password, or when the account is disabled.
const CREDENTIALS: [&str; 4] = ["pwdChangedTime", "pwdLastSet", "userAccountControl", "nsAccountLock"];
/// These change with every modification, including a lockout.
const MODIFICATION: [&str; 3] = ["modifyTimestamp", "entryCSN", "uSNChanged"];
/// These limit the time in which an account is valid.
const EXPIRY: [&str; 3] = ["accountExpires", "pwdStartTime", "pwdEndTime"];
/// These record wrong passwords. A bind would fail during a lockout, and before it would reset the count of guesses.
const FAILURES: [&str; 2] = ["pwdFailureTime", "lockoutTime"];
/// A lockout has the time of the failure that caused it. Any other time shows that an administrator has locked the account.
const LOCK: [&str; 1] = ["pwdAccountLockedTime"];
/// The values of Active Directory's times that mean never.
const NEVER: [&str; 2] = ["0", "9223372036854775807"];
/// The part of a time without its fraction of a second, which only the time of a failure has.
const WHOLE_SECONDS: RangeTo<usize> = .."YYYYMMDDhhmmss".len();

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
        let (modification, failures) = (values(&MODIFICATION), values(&FAILURES));
        let has_failures = !failures.is_empty();
        let is_lockout = |time: &String| {
            time.get(WHOLE_SECONDS).is_some_and(|second| failures.iter().any(|it| it.starts_with(second)))
        };
        let is_disabled = !values(&LOCK).iter().all(is_lockout);
        let is_telling = !modification.is_empty() && values(&EXPIRY).is_empty() && !is_disabled;
        is_telling.then(|| EntryVersion { credentials: values(&CREDENTIALS), modification, has_failures })
    }

    /// Whether a password that was accepted at this version is still valid at that one.
    pub(super) fn holds_at(&self, now: &EntryVersion) -> bool {
        self.credentials == now.credentials && (self.modification == now.modification || now.has_failures)
    }
}
