//! Commands that set topic permissions and limits. Entries from a configuration file can be changed only in
//! that file.

use super::check::{PERMISSIONS_MOST, Subject};
use super::{Outcome, TopicPermission};
use crate::access::limits::{Holder, Limit};
use crate::access::logins::Logins;
use crate::administration::fault::{Fault, Thing};
use crate::metadata::Metadata;
use crate::model::administered::AdministeredChange;
use crate::runtime::Runtime;
use crate::topology::virtual_hosts::VirtualHosts;
use fairlead_auth::rights::expand;
use std::collections::BTreeMap;

/// Most topic permissions of a user in a virtual host.
const TOPICS_MOST: usize = 100;

pub(super) fn outcome<T: PartialEq>(before: Option<T>, after: Option<T>) -> Outcome {
    match (before, after) {
        (before, after) if before == after => Outcome::Unchanged,
        (None, _) => Outcome::Made,
        (_, None) => Outcome::Deleted { messages: 0 },
        (Some(_), Some(_)) => Outcome::Changed,
    }
}

/// Sets and lists topic permissions and limits.
pub(crate) struct Restrictions<'a> {
    runtime: &'a Runtime,
    metadata: &'a Metadata,
    logins: &'a Logins,
    hosts: &'a VirtualHosts,
}

impl<'a> Restrictions<'a> {
    pub(crate) fn new(
        runtime: &'a Runtime,
        metadata: &'a Metadata,
        logins: &'a Logins,
        hosts: &'a VirtualHosts,
    ) -> Self {
        Restrictions { runtime, metadata, logins, hosts }
    }
}

impl Restrictions<'_> {
    fn check_exists(&self, holder: &Holder) -> Result<(), Fault> {
        let (thing, exists) = match holder {
            Holder::User(name) => (Thing::User, self.logins.has_user(name)),
            Holder::VirtualHost(name) => {
                (Thing::VirtualHost, self.hosts.host(name).is_some_and(|host| !host.is_gone()))
            }
        };
        if exists { Ok(()) } else { Err(Subject(thing, holder.name()).not_found()) }
    }

    pub(super) fn put_topic_permission(&self, topic: &TopicPermission) -> Result<Outcome, Fault> {
        let TopicPermission { vhost, user, exchange, write, read } = topic;
        let subject = Subject(Thing::TopicPermission, user);
        subject.check_other_name("exchange", exchange)?;
        subject.check_pattern("write", &expand(write, user, vhost))?;
        subject.check_pattern("read", &expand(read, user, vhost))?;
        self.replace_topics((vhost, user), Some(exchange), Some(topic))
    }

    /// Remove a user's topic permissions for one exchange or for all, and add a new one.
    pub(super) fn replace_topics(
        &self,
        (vhost, user): (&str, &str),
        exchange: Option<&str>,
        new: Option<&TopicPermission>,
    ) -> Result<Outcome, Fault> {
        let subject = Subject(Thing::TopicPermission, user);
        let is_meant = |it: &TopicPermission| {
            it.vhost == vhost && it.user == user && exchange.is_none_or(|name| it.exchange == name)
        };
        if self.runtime.settings().access.topics.iter().any(is_meant) {
            return Err(subject.belongs_to_configuration());
        }
        self.metadata.change_administered(|administered, records| {
            self.check_exists(&Holder::VirtualHost(vhost.into()))?;
            self.check_exists(&Holder::User(user.into()))?;
            let mut topics =
                administered.topics.get(&(vhost.into(), user.into())).cloned().unwrap_or_default();
            let outcome = match outcome(topics.iter().find(|it| is_meant(it)), new) {
                Outcome::Unchanged => {
                    return new.map(|_| Outcome::Unchanged).ok_or_else(|| subject.not_found());
                }
                Outcome::Made if topics.len() >= TOPICS_MOST => return Err(subject.too_many(TOPICS_MOST)),
                Outcome::Made if administered.topics.size() >= PERMISSIONS_MOST => {
                    return Err(subject.too_many(PERMISSIONS_MOST));
                }
                outcome => outcome,
            };
            topics.retain(|it| !is_meant(it));
            topics.extend(new.cloned());
            records.push(AdministeredChange::Topics(vhost.into(), user.into(), topics));
            Ok(outcome)
        })
    }

    pub(super) fn topic_reports(&self) -> Vec<TopicPermission> {
        let (settings, administered) = (self.runtime.settings(), self.metadata.load());
        settings.access.topics.iter().chain(administered.topics.values().flatten()).cloned().collect()
    }

    pub(super) fn set_limit(
        &self,
        holder: &Holder,
        limit: Limit,
        value: Option<u64>,
    ) -> Result<Outcome, Fault> {
        let (subject, key) = (Subject(Thing::Limit, holder.name()), (holder.clone(), limit));
        if let Some(low) = value.filter(|value| *value < limit.least()) {
            return Err(subject.invalid(
                limit.name(),
                low.to_string(),
                format!("at least {}", limit.least()),
            ));
        }
        if self.runtime.settings().access.limits.contains_key(&key) {
            return Err(subject.belongs_to_configuration());
        }
        self.metadata.change_administered(|administered, records| {
            self.check_exists(holder)?;
            let outcome = outcome(administered.limits.get(&key).copied(), value);
            if outcome != Outcome::Unchanged {
                records.push(AdministeredChange::Limit(holder.clone(), limit, value));
            }
            Ok(outcome)
        })
    }

    pub(super) fn limit_reports(&self) -> BTreeMap<(Holder, Limit), u64> {
        let (settings, administered) = (self.runtime.settings(), self.metadata.load());
        administered
            .limits
            .iter()
            .chain(&settings.access.limits)
            .map(|(key, value)| (key.clone(), *value))
            .collect()
    }
}
