//! Tells a configured user that returns to the file from another user who gets its name.
//!
//! A missing name proves nothing, because the file may be wrong, or older than that of other nodes. Each node therefore
//! records a fingerprint of every listed secret, and whether the name has left its file. A name that returns with a
//! secret that no node knows belongs to another user.

use super::{Administration, AnnotationKey, Command};
use fairlead_auth::{DeclaredUser, Secret};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The prefix of each node's topic.
pub(crate) const LISTED_USERS: &str = "listed users/";
/// Precedes the fingerprint of a name that has left the file.
const LEFT: &str = "left ";
/// The most annotations in one command, because a cluster takes changes of a limited size.
const MAX_ANNOTATIONS: usize = 500;

type Listed = BTreeMap<String, DeclaredUser>;

fn topic_of(node: &str) -> Arc<str> {
    format!("{LISTED_USERS}{node}/").into()
}

fn key(topic: &Arc<str>, name: &str) -> AnnotationKey {
    AnnotationKey { topic: Arc::clone(topic), vhost: Arc::default(), name: name.into() }
}

impl Administration {
    fn fingerprint_of(&self, name: &str, user: &DeclaredUser) -> String {
        let secret = match &user.secret {
            Secret::Password(password) => password.clone(),
            Secret::Hash(hash) => hash.to_string().into_bytes(),
            Secret::Verifiers(verifiers) => verifiers.to_string().into_bytes(),
        };
        self.fingerprint(&[name.as_bytes(), b":", &secret].concat())
    }

    /// The commands that remove what earlier users have left under the names in the file of `node`. This takes
    /// milliseconds for each name that has returned.
    pub fn retirements(&self, node: &str, listed: &Listed) -> Vec<Command> {
        let (own_topic, records) = (topic_of(node), self.annotations(LISTED_USERS));
        let mut by_name = BTreeMap::<&str, Vec<(bool, &str)>>::new();
        for (key, record) in &records {
            by_name.entry(&key.name).or_default().push((key.topic == own_topic, record));
        }
        let hidden: Vec<String> = self.services().metadata().directory(|users| {
            users.state.users.keys().filter(|name| users.is_hidden(name)).map(ToString::to_string).collect()
        });
        let mut commands: Vec<_> =
            hidden.into_iter().map(|name| Command::RetireUser { name, is_name_reused: false }).collect();
        for (name, user) in listed {
            let Some(records) = by_name.get(name.as_str()) else { continue };
            let has_left = match records.iter().find(|(is_own, _)| *is_own) {
                Some((_, own)) => own.starts_with(LEFT),
                None => records.iter().all(|(_, record)| record.starts_with(LEFT)),
            };
            if has_left
                && let fingerprint = self.fingerprint_of(name, user)
                && !records.iter().any(|(_, record)| record.ends_with(&fingerprint))
            {
                commands.push(Command::RetireUser { name: name.clone(), is_name_reused: true });
                commands.push(Command::Annotate(vec![(key(&own_topic, name), Some(fingerprint.into()))]));
            }
        }
        commands
    }

    /// The commands that record the file of `node` for later [retirements](Self::retirements). This takes milliseconds
    /// for each listed user.
    pub fn records_of_listed_users(&self, node: &str, listed: &Listed) -> Vec<Command> {
        let topic = topic_of(node);
        let before = self.annotations(&topic);
        let left = before
            .iter()
            .filter(|(key, record)| !listed.contains_key(&*key.name) && !record.starts_with(LEFT))
            .map(|(key, record)| (key.clone(), format!("{LEFT}{record}")));
        let present = listed.iter().map(|(name, user)| (key(&topic, name), self.fingerprint_of(name, user)));
        let changes: Vec<_> = left
            .chain(present)
            .filter(|(key, record)| before.get(key).is_none_or(|before| **before != **record))
            .map(|(key, record)| (key, Some(record.into())))
            .collect();
        changes.chunks(MAX_ANNOTATIONS).map(|some| Command::Annotate(some.to_vec())).collect()
    }
}
