//! Commands that create and change users and permissions. A user from a configuration file can be changed
//! only in that file.

use super::check::{PERMISSIONS_MOST, Subject, USERS_MOST};
use super::{Outcome, Permission, UserReport};
use crate::access::logins::{ADMINISTRATOR, Logins, is_password};
use crate::administration::fault::{Fault, Thing};
use crate::metadata::Metadata;
use crate::model::administered::{AdministeredChange, AdministeredState, Basis, Grants, User};
use crate::runtime::Runtime;
use crate::runtime::blocking::run_blocking;
use crate::topology::virtual_hosts::VirtualHosts;
use fairlead_auth::scram::Verifiers;
use fairlead_auth::{GUEST, PasswordHash, Secret};
use std::sync::Arc;

/// What is stored of a password.
struct Credentials {
    hash: Option<PasswordHash>,
    verifiers: Option<Arc<Verifiers>>,
}

/// Creates, changes, deletes and lists users and their permissions.
pub(crate) struct Users<'a> {
    runtime: &'a Runtime,
    metadata: &'a Metadata,
    logins: &'a Logins,
    hosts: &'a VirtualHosts,
}

impl<'a> Users<'a> {
    pub(crate) fn new(
        runtime: &'a Runtime,
        metadata: &'a Metadata,
        logins: &'a Logins,
        hosts: &'a VirtualHosts,
    ) -> Self {
        Users { runtime, metadata, logins, hosts }
    }
}

impl Users<'_> {
    fn check_not_configured(&self, user: &str) -> Result<(), Fault> {
        if self.runtime.settings().authentication.users.contains_key(user) {
            return Err(Subject(Thing::User, user).belongs_to_configuration());
        }
        Ok(())
    }

    pub(super) fn put_user(
        &self,
        name: &str,
        secret: Option<&Secret>,
        tags: Option<Vec<String>>,
    ) -> Result<Outcome, Fault> {
        let subject = Subject(Thing::User, name);
        subject.check_name()?;
        subject.check_tags(tags.as_deref().unwrap_or_default())?;
        if let Some(Secret::Password(password)) = secret {
            subject.check_password(password)?;
        }
        self.check_not_configured(name)?;
        let tags: Option<Arc<[String]>> = tags.map(Into::into);
        loop {
            let found = self.metadata.load().users.get(name).cloned();
            // The built-in guest does not exist where a configuration file names users, so it is created
            // anew.
            let before = found.clone().filter(|_| self.logins.administered_user(name).is_some());
            let credentials = secret.and_then(|secret| self.new_credentials(name, secret, before.as_deref()));
            let decided = self.metadata.change_administered(|administered, records| {
                let now = administered.users.get(name);
                let same = now.map(Arc::as_ptr) == found.as_ref().map(Arc::as_ptr);
                // Somebody else has changed the user meanwhile, so the credentials may be out of date.
                same.then(|| {
                    decide(administered, (name, before.as_deref()), credentials, tags.clone(), records)
                })
            });
            if let Some(decided) = decided {
                return decided;
            }
        }
    }

    /// The new credentials for a secret, or `None` if the present ones are of the same secret. This takes
    /// milliseconds.
    fn new_credentials(&self, name: &str, secret: &Secret, before: Option<&User>) -> Option<Credentials> {
        match secret {
            _ if before.is_some_and(|user| has_secret(user, secret)) => None,
            Secret::Hash(PasswordHash::OF_NOTHING) => Some(Credentials { hash: None, verifiers: None }),
            Secret::Hash(hash) => Some(Credentials { hash: Some(*hash), verifiers: None }),
            Secret::Password(password) => {
                let verifiers =
                    run_blocking(|| Verifiers::derive(password, self.logins.login_keys().salt_of(name)));
                Some(Credentials { hash: None, verifiers: Some(Arc::new(verifiers)) })
            }
        }
    }

    pub(super) fn delete_user(&self, name: &str) -> Result<Outcome, Fault> {
        self.check_not_configured(name)?;
        self.logins.administered_user(name).ok_or_else(|| Subject(Thing::User, name).not_found())?;
        self.metadata.change_administered(|administered, records| {
            let (name, _) = administered
                .users
                .get_key_value(name)
                .ok_or_else(|| Subject(Thing::User, name).not_found())?;
            records.push(AdministeredChange::NoUser(Arc::clone(name)));
            Ok(Outcome::Deleted { messages: 0 })
        })
    }

    /// Create the built-in guest, if no configuration file names users and there has never been one.
    pub(crate) fn make_guest(&self) {
        let is_due = |administered: &AdministeredState| {
            let made = administered.basis.is_some_and(|basis| basis.guest_made);
            self.runtime.settings().authentication.built_in_guest && !made && administered.users.is_empty()
        };
        if !is_due(&self.metadata.load()) {
            return;
        }
        let verifiers =
            run_blocking(|| Verifiers::derive(GUEST.as_bytes(), self.logins.login_keys().salt_of(GUEST)));
        let tags = [ADMINISTRATOR.to_owned()].into();
        let guest = User {
            tags,
            hash: None,
            verifiers: Some(Arc::new(verifiers)),
            built_in: true,
            restricted: false,
        };
        self.metadata.change_administered(|administered, records| {
            if is_due(administered) {
                records.push(AdministeredChange::User(GUEST.into(), Arc::new(guest)));
            }
        });
    }

    /// Record the data for all users, if the data folder has none yet.
    pub(crate) fn record_basis(&self) {
        let seed = self.logins.login_keys().seed();
        self.metadata.change_administered(|administered, records| {
            if administered.basis.is_none() {
                records.push(AdministeredChange::Basis(Basis { seed, guest_made: false }));
            }
        });
    }

    pub(super) fn user_reports(&self) -> Vec<UserReport> {
        let settings = self.runtime.settings();
        let of_file = &settings.authentication.users;
        let with_guest = settings.authentication.built_in_guest;
        let declared = of_file.iter().map(|(name, user)| {
            let password_hash = match user.secret {
                Secret::Hash(hash) => Some(hash),
                Secret::Password(_) => None,
            };
            let (name, tags) = (name.as_str().into(), user.tags.clone().into());
            UserReport { name, tags, password_hash, of_configuration: true }
        });
        let administered = self.metadata.load();
        let made = administered
            .users
            .iter()
            .filter(|(name, user)| (with_guest || !user.built_in) && !of_file.contains_key(&***name));
        let made = made.map(|(name, user)| UserReport {
            name: Arc::clone(name),
            tags: Arc::clone(&user.tags),
            password_hash: password_hash(user),
            of_configuration: false,
        });
        let mut reports: Vec<UserReport> = declared.chain(made).collect();
        reports.sort_by(|left, right| left.name.cmp(&right.name));
        reports
    }

    pub(super) fn put_permission(&self, permission: Permission) -> Result<Outcome, Fault> {
        let Permission { vhost, user, configure, write, read } = permission;
        let subject = Subject(Thing::Permission, &user);
        for (field, pattern) in [("configure", &configure), ("write", &write), ("read", &read)] {
            subject.check_pattern(field, pattern)?;
        }
        self.check_permissions_not_configured(&user)?;
        let host = self.hosts.host(&vhost).ok_or_else(|| Subject(Thing::VirtualHost, &vhost).not_found())?;
        let of_file = self.runtime.settings().authentication.users.contains_key(&user);
        if !of_file && self.logins.administered_user(&user).is_none() {
            return Err(Subject(Thing::User, &user).not_found());
        }
        let key = (Arc::clone(host.name()), Arc::from(user.as_str()));
        let grants = Grants { configure, write, read };
        self.metadata.change_administered(|administered, records| {
            let outcome = match administered.permissions.get(&key) {
                Some(before) if **before == grants => return Ok(Outcome::Unchanged),
                Some(_) => Outcome::Changed,
                None if host.is_gone() => return Err(Subject(Thing::VirtualHost, &vhost).not_found()),
                None if !of_file && !administered.users.contains_key(&key.1) => {
                    return Err(Subject(Thing::User, &user).not_found());
                }
                None if administered.permissions.size() >= PERMISSIONS_MOST => {
                    return Err(subject.too_many(PERMISSIONS_MOST));
                }
                None => Outcome::Made,
            };
            let (host, user) = key.clone();
            records.push(AdministeredChange::Permission(host, user, Arc::new(grants)));
            Ok(outcome)
        })
    }

    fn check_permissions_not_configured(&self, user: &str) -> Result<(), Fault> {
        if self.runtime.settings().access.permissions.contains_key(user) {
            return Err(Subject(Thing::Permission, user).belongs_to_configuration());
        }
        Ok(())
    }

    pub(super) fn delete_permission(&self, vhost: &str, user: &str) -> Result<Outcome, Fault> {
        self.check_permissions_not_configured(user)?;
        let key = (vhost.into(), user.into());
        self.metadata.change_administered(|administered, records| {
            if !administered.permissions.contains_key(&key) {
                return Err(Subject(Thing::Permission, user).not_found());
            }
            records.push(AdministeredChange::NoPermission(key.0, key.1));
            Ok(Outcome::Deleted { messages: 0 })
        })
    }

    pub(super) fn permission_reports(&self) -> Vec<Permission> {
        let administered = self.metadata.load();
        let report = |((vhost, user), grants): (&(Arc<str>, Arc<str>), &Arc<Grants>)| Permission {
            vhost: vhost.to_string(),
            user: user.to_string(),
            configure: grants.configure.clone(),
            write: grants.write.clone(),
            read: grants.read.clone(),
        };
        let settings = self.runtime.settings();
        let of_file = &settings.access.permissions;
        let made = administered.permissions.iter().map(report).filter(|it| !of_file.contains_key(&it.user));
        let mut reports: Vec<Permission> = made.chain(of_file.values().flatten().cloned()).collect();
        reports.sort_by(|left, right| (&left.vhost, &left.user).cmp(&(&right.vhost, &right.user)));
        reports
    }
}

/// Whether the user has this password or hash. [`PasswordHash::OF_NOTHING`] stands for no password.
pub(super) fn has_secret(user: &User, secret: &Secret) -> bool {
    match secret {
        Secret::Hash(hash) => password_hash(user) == Some(*hash),
        Secret::Password(password) => is_password(user, password),
    }
}

/// `None` if the user has a password of which there is no hash in RabbitMQ's form.
fn password_hash(user: &User) -> Option<PasswordHash> {
    user.hash.or(user.verifiers.is_none().then_some(PasswordHash::OF_NOTHING))
}

/// Decide how the user changes, and add the record.
fn decide(
    administered: &AdministeredState,
    (name, before): (&str, Option<&User>),
    credentials: Option<Credentials>,
    tags: Option<Arc<[String]>>,
    records: &mut Vec<AdministeredChange>,
) -> Result<Outcome, Fault> {
    if before.is_none() && administered.users.size() >= USERS_MOST {
        return Err(Subject(Thing::User, name).too_many(USERS_MOST));
    }
    let mut user = before.cloned().unwrap_or_else(|| User { restricted: true, ..User::default() });
    if let Some(Credentials { hash, verifiers }) = credentials {
        (user.hash, user.verifiers) = (hash, verifiers);
    }
    user.tags = tags.unwrap_or(user.tags);
    let outcome = match before {
        None => Outcome::Made,
        Some(before) if *before == user => return Ok(Outcome::Unchanged),
        Some(_) => Outcome::Changed,
    };
    user.built_in = false;
    records.push(AdministeredChange::User(name.into(), Arc::new(user)));
    Ok(outcome)
}
