//! Tells a configured user that returns to the file from another user who gets its name.
//!
//! A missing name proves nothing, because the file may be wrong, or older than that of other nodes. Each node therefore
//! records a fingerprint of every listed user, and whether the name has left its file. A name that returns with a
//! fingerprint that no node knows belongs to another user.

use super::{Administration, Command};
use crate::model::{LEFT, LISTED_USERS, record_key};
use fairlead_auth::{Authentication, DeclaredUser, Secret};
use std::collections::{BTreeMap, BTreeSet};

/// Which users of a file to record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recording {
    /// Those whose names have left any file before. What is stored for them does not apply before that.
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
        let mut by_name = BTreeMap::<&str, Vec<(&str, &str)>>::new();
        records
            .iter()
            .for_each(|(key, record)| by_name.entry(&key.name).or_default().push((&key.topic, record)));
        let is_reused = |(name, user): &(&String, &DeclaredUser)| {
            let (all, key) =
                (by_name.get(name.as_str()).map_or(&[][..], Vec::as_slice), record_key(&file.node, name));
            // A node that was down has not seen the name leave.
            let mut others =
                all.iter().filter(|(topic, _)| **topic != *key.topic && !file.node.is_empty()).peekable();
            let has_left = records.get(&key).is_some_and(|own| own.starts_with(LEFT))
                || (others.peek().is_some() && others.all(|(_, record)| record.starts_with(LEFT)));
            has_left && {
                let fingerprint = self.fingerprint_of(name, user);
                !all.iter().any(|(_, record)| record.ends_with(&fingerprint))
            }
        };
        let hidden = self.services().metadata().directory(|users| users.hidden_names());
        let reused = file.users.iter().filter(is_reused).map(|(name, _)| (name.clone(), true));
        hidden.into_iter().map(|name| (name, false)).chain(reused).collect()
    }

    /// The commands that record a file whose [names are retired](Self::names_to_retire). This takes milliseconds for
    /// each user.
    pub fn records_of_users(&self, file: &Authentication, recording: Recording) -> Vec<Command> {
        let before = self.annotations(LISTED_USERS);
        // No node updates the records of adopted or restored data. This node's own records take precedence.
        let own_topic = record_key(&file.node, "").topic;
        let (own, mut others): (Vec<_>, Vec<_>) = before.iter().partition(|(key, _)| key.topic == own_topic);
        others.retain(|(key, _)| !self.is_of_member(LISTED_USERS, key));
        let left: BTreeMap<_, _> = (others.into_iter().chain(own))
            .filter(|(key, _)| recording == Recording::All && !file.users.contains_key(&*key.name))
            .map(|(key, it)| {
                (record_key(&file.node, &key.name), format!("{LEFT}{}", it.trim_start_matches(LEFT)))
            })
            .collect();
        let returned: BTreeSet<_> =
            before.iter().filter(|(_, it)| it.starts_with(LEFT)).map(|(key, _)| &key.name).collect();
        let listed = (file.users.iter())
            .map(|(name, user)| (record_key(&file.node, name), user))
            .filter(|(key, _)| recording == Recording::All || returned.contains(&key.name))
            .map(|(key, user)| (key.clone(), self.fingerprint_of(&key.name, user)));
        let changes: Vec<_> = left
            .into_iter()
            .chain(listed)
            .filter(|(key, record)| before.get(key).is_none_or(|before| **before != **record))
            .map(|(key, record)| (key, Some(record.into())))
            .collect();
        Command::annotate_in_parts(&changes).collect()
    }
}
