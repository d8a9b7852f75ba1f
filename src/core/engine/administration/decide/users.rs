//! Decisions about users and their permissions.

use super::{DELETED, Decided, View, outcome, with_change};
use crate::access::{Logins, is_password};
use crate::administration::Outcome;
use crate::administration::check::{PERMISSIONS_MOST, Subject, USERS_MOST};
use crate::administration::command::Command;
use crate::administration::fault::{Fault, Thing};
use crate::model::{ADMINISTRATOR, AdministeredChange, Grants, Permission, PreviousPassword, User};
use fairlead_auth::scram::Verifiers;
use fairlead_auth::{GUEST, PasswordHash, Secret};
use fairlead_kernel::Time;
use std::mem::replace;
use std::sync::Arc;

/// What is stored of a password.
pub(crate) struct Credentials {
    hash: Option<PasswordHash>,
    verifiers: Option<Arc<Verifiers>>,
    /// When they were set, in seconds since 1970.
    set_at: u64,
}

impl Credentials {
    /// The credentials for the secret in a command, if it has a valid one. This takes milliseconds, so it
    /// precedes the decision and holds no lock.
    pub(crate) fn for_command(command: &Command, logins: &Logins, now: Time) -> Option<Credentials> {
        let Command::PutUser { name, secret: Some(secret), .. } = command else { return None };
        check_secret(name, secret).ok()?;
        let (hash, verifiers) = match logins.administered_user(name).filter(|user| has_secret(user, secret)) {
            Some(user) => (user.hash, user.verifiers.clone()),
            None => logins.stored_forms(name, secret),
        };
        Some(Credentials { hash, verifiers, set_at: now.0.div_ceil(1_000_000_000) })
    }

    /// Credentials that only tell whether there is a password, because deriving them would slow down a trial.
    pub(crate) fn for_trial(command: &Command) -> Option<Credentials> {
        let Command::PutUser { secret: Some(secret), .. } = command else { return None };
        let hash = (*secret != Secret::Hash(PasswordHash::OF_NOTHING)).then_some(PasswordHash::OF_NOTHING);
        Some(Credentials { hash, verifiers: None, set_at: 0 })
    }
}

fn check_secret(user: &str, secret: &Secret) -> Result<(), Fault> {
    match secret {
        Secret::Password(password) => Subject(Thing::User, user).check_password(password),
        Secret::Hash(_) | Secret::Verifiers(_) => Ok(()),
    }
}

/// Whether the user has this password or hash. [`PasswordHash::OF_NOTHING`] stands for no password.
pub(crate) fn has_secret(user: &User, secret: &Secret) -> bool {
    match secret {
        Secret::Hash(hash) => password_hash(user) == Some(*hash),
        Secret::Password(password) => is_password(user, password),
        // Each broker gives the default password of guest its own salt.
        Secret::Verifiers(_) if user.built_in => secret.is(GUEST.as_bytes()),
        Secret::Verifiers(verifiers) => user.verifiers.as_ref() == Some(verifiers),
    }
}

/// `None` if the user has a password of which there is no hash in RabbitMQ's form.
pub(crate) fn password_hash(user: &User) -> Option<PasswordHash> {
    user.hash.or(user.verifiers.is_none().then_some(PasswordHash::OF_NOTHING))
}

fn check_not_configured(view: View<'_>, user: &str) -> Result<(), Fault> {
    if view.settings.authentication.users.contains_key(user) {
        return Err(Subject(Thing::User, user).belongs_to_configuration());
    }
    Ok(())
}

pub(super) fn put(
    view: View<'_>,
    name: &str,
    (secret, credentials): (Option<&Secret>, Option<&Credentials>),
    (tags, restricts): (Option<&[String]>, bool),
    overlap_seconds: Option<u64>,
) -> Decided {
    let subject = Subject(Thing::User, name);
    subject.check_name()?;
    subject.check_tags(tags.unwrap_or_default())?;
    secret.map_or(Ok(()), |secret| check_secret(name, secret))?;
    check_not_configured(view, name)?;
    let before = view.state.user(view.settings, name).map(|user| &**user);
    if before.is_none() && view.state.users.size() >= USERS_MOST {
        return Err(subject.too_many(USERS_MOST));
    }
    let mut user =
        before.cloned().unwrap_or_else(|| User { restricted: true, id: view.new_user, ..User::default() });
    if let Some(new) = credentials.filter(|new| (new.hash, &new.verifiers) != (user.hash, &user.verifiers)) {
        // An import may only give the default password in another form. A list of users must still remove that guest.
        user.built_in &= new.hash.is_some_and(|hash| hash.is_of(GUEST.as_bytes()));
        let verifiers = if user.built_in { user.verifiers.clone() } else { new.verifiers.clone() };
        let (hash, verifiers) = (replace(&mut user.hash, new.hash), replace(&mut user.verifiers, verifiers));
        let overlap = overlap_seconds.filter(|_| hash.is_some() || verifiers.is_some());
        user.previous = overlap.map(|seconds| PreviousPassword {
            hash,
            verifiers,
            expires_at: new.set_at.saturating_add(seconds),
        });
    }
    user.previous.take_if(|_| overlap_seconds == Some(0));
    user.restricted |= restricts;
    user.tags = tags.map_or(user.tags, Into::into);
    let loses_password = before.is_some_and(User::has_password) && !user.has_password();
    if loses_password || !user.tags.iter().any(|tag| tag == ADMINISTRATOR) {
        check_other_administrator(view, name)?;
    }
    let outcome = outcome(before, Some(&user));
    let (outcome, mut changes) = with_change(outcome, AdministeredChange::User(name.into(), Arc::new(user)));
    if before.is_none() && view.state.has_access_of(name) {
        // They were stored for a user who has left the configuration file.
        changes.insert(0, AdministeredChange::NoUser(name.into()));
    }
    Ok((outcome, changes))
}

fn check_other_administrator(view: View<'_>, name: &str) -> Result<(), Fault> {
    if view.keeps_administrator && view.directory().is_last_administrator(name) {
        return Err(Subject(Thing::User, name).invalid(
            "the number of other administrators with a password",
            "0".to_owned(),
            "at least 1: create another administrator first, or use the broker's local socket".to_owned(),
        ));
    }
    Ok(())
}

pub(super) fn delete(view: View<'_>, name: &str) -> Decided {
    check_not_configured(view, name)?;
    view.check_user(name)?;
    check_other_administrator(view, name)?;
    Ok((DELETED, vec![AdministeredChange::NoUser(name.into())]))
}

/// Limits stay, and so do the topic permissions that the file does not replace, because a name may only seem to be reused.
pub(super) fn retire(view: View<'_>, name: &str, is_name_reused: bool) -> (Outcome, Vec<AdministeredChange>) {
    let (users, mut changes) = (view.directory(), Vec::new());
    let is_name_reused = is_name_reused && view.settings.authentication.users.contains_key(name);
    if is_name_reused || users.is_hidden(name) {
        let id = if is_name_reused { view.new_user } else { 0 };
        let mark = User { built_in: true, restricted: true, id, ..User::default() };
        changes.push(AdministeredChange::User(name.into(), Arc::new(mark)));
    }
    if is_name_reused || view.settings.access.permissions.contains_key(name) {
        let stored = view.state.permissions.keys().filter(|(_, user)| **user == *name).cloned();
        changes.extend(stored.map(|(host, user)| AdministeredChange::NoPermission(host, user)));
    }
    for ((host, user), topics) in view.state.topics.iter().filter(|((_, user), _)| **user == *name) {
        let kept: Vec<_> = topics.iter().filter(|it| !users.hides_topic(it)).cloned().collect();
        if kept.len() < topics.len() {
            changes.push(AdministeredChange::Topics(Arc::clone(host), Arc::clone(user), kept));
        }
    }
    (if changes.is_empty() { Outcome::Unchanged } else { DELETED }, changes)
}

fn check_permissions_not_configured(view: View<'_>, user: &str) -> Result<(), Fault> {
    if view.settings.access.permissions.contains_key(user) {
        return Err(Subject(Thing::Permission, user).belongs_to_configuration());
    }
    Ok(())
}

pub(super) fn put_permission(view: View<'_>, permission: &Permission) -> Decided {
    let Permission { vhost, user, configure, write, read } = permission;
    let subject = Subject(Thing::Permission, user);
    for (field, pattern) in [("configure", configure), ("write", write), ("read", read)] {
        subject.check_pattern(field, pattern)?;
    }
    check_permissions_not_configured(view, user)?;
    let key = (view.host(vhost)?, user.as_str().into());
    view.check_user(user)?;
    let grants = Arc::new(Grants { configure: configure.clone(), write: write.clone(), read: read.clone() });
    match outcome(view.state.permissions.get(&key), Some(&grants)) {
        Outcome::Made if view.state.permissions.size() >= PERMISSIONS_MOST => {
            Err(subject.too_many(PERMISSIONS_MOST))
        }
        outcome => Ok(with_change(outcome, AdministeredChange::Permission(key.0, key.1, grants))),
    }
}

pub(super) fn delete_permission(view: View<'_>, vhost: &str, user: &str) -> Decided {
    check_permissions_not_configured(view, user)?;
    let key = (vhost.into(), user.into());
    if !view.state.permissions.contains_key(&key) {
        return Err(Subject(Thing::Permission, user).not_found());
    }
    // The deletion would not revoke anything, and could grant everything.
    if view.directory().is_unrestricted(user) {
        return Err(Subject(Thing::Permission, user).invalid(
            "the user's access without this entry",
            "unrestricted".to_owned(),
            "empty patterns instead of a deletion".to_owned(),
        ));
    }
    Ok((DELETED, vec![AdministeredChange::NoPermission(key.0, key.1)]))
}
