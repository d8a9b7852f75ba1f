//! Tells a configured user that returns to the file from another user who gets its name.
//!
//! A missing name proves nothing, because the file may be wrong, or older than that of other nodes. Each node therefore
//! records a fingerprint of every listed user, and whether the name has left its file. A name that returns with a
//! fingerprint that no node knows belongs to another user.

use super::{Administration, Command};
use crate::model::{LEFT, LISTED_USERS, record_key};
use fairlead_auth::{Authentication, DeclaredUser, Secret};
use std::collections::BTreeMap;

/// The most annotations in one command, because a cluster takes changes of a limited size.
const MAX_ANNOTATIONS: usize = 500;

/// Which users of a file to record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recording {
    /// Those whose names have returned. What is stored for them does not apply before that.
    Returned,
    /// All, including the names that have left.
    All,
}

impl Administration {
    /// It includes the id, which is lost if a stored user has had the name meanwhile.
    fn fingerprint_of(&self, name: &str, user: &DeclaredUser) -> String {
        let secret = match &user.secret {
            Secret::Password(password) => password.clone(),
            Secret::Hash(hash) => hash.to_string().into_bytes(),
            Secret::Verifiers(verifiers) => verifiers.to_string().into_bytes(),
        };
        let id = self.services().metadata().directory(|users| users.configured_id(name));
        self.fingerprint(&[&id.to_be_bytes(), name.as_bytes(), b":", &secret].concat())
    }

    /// The names under which something is stored that the file hides, or that was another user's, each with whether the name
    /// is [reused](Command::RetireUser). This takes milliseconds for each name that has returned.
    pub fn names_to_retire(&self, file: &Authentication) -> BTreeMap<String, bool> {
        let records = self.annotations(LISTED_USERS);
        let mut by_name = BTreeMap::<&str, Vec<&str>>::new();
        records.iter().for_each(|(key, record)| by_name.entry(&key.name).or_default().push(record));
        let is_reused = |(name, user): &(&String, &DeclaredUser)| {
            let Some(all) = by_name.get(name.as_str()) else { return false };
            let has_left = match records.get(&record_key(&file.node, name)) {
                Some(own) => own.starts_with(LEFT),
                None => all.iter().all(|record| record.starts_with(LEFT)),
            };
            has_left && {
                let fingerprint = self.fingerprint_of(name, user);
                !all.iter().any(|record| record.ends_with(&fingerprint))
            }
        };
        let hidden = self.services().metadata().directory(|users| users.hidden_names());
        let reused = file.users.iter().filter(is_reused).map(|(name, _)| (name.clone(), true));
        hidden.into_iter().map(|name| (name, false)).chain(reused).collect()
    }

    /// The commands that record a file whose [names are retired](Self::names_to_retire). This takes milliseconds for
    /// each user.
    pub fn records_of_users(&self, file: &Authentication, recording: Recording) -> Vec<Command> {
        let before = self.annotations(&record_key(&file.node, "").topic);
        let left = before
            .iter()
            .filter(|(key, record)| !file.users.contains_key(&*key.name) && !record.starts_with(LEFT))
            .filter(|_| recording == Recording::All)
            .map(|(key, record)| (key.clone(), format!("{LEFT}{record}")));
        let listed = (file.users.iter())
            .map(|(name, user)| (record_key(&file.node, name), user))
            .filter(|(key, _)| {
                recording == Recording::All || before.get(key).is_some_and(|it| it.starts_with(LEFT))
            })
            .map(|(key, user)| (key.clone(), self.fingerprint_of(&key.name, user)));
        let changes: Vec<_> = left
            .chain(listed)
            .filter(|(key, record)| before.get(key).is_none_or(|before| **before != **record))
            .map(|(key, record)| (key, Some(record.into())))
            .collect();
        changes.chunks(MAX_ANNOTATIONS).map(|some| Command::Annotate(some.to_vec())).collect()
    }
}
