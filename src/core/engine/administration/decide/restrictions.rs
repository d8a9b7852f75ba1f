//! Decisions about topic permissions and limits.

use super::{Decided, View, outcome, with_change};
use crate::administration::Outcome;
use crate::administration::check::{PERMISSIONS_MOST, Subject};
use crate::administration::fault::Thing;
use crate::model::{AdministeredChange, Holder, Limit, TopicPermission};
use fairlead_auth::variables::expand;

/// The most topic permissions of a user in a virtual host.
const MAX_TOPICS: usize = 100;

pub(super) fn put_topic_permission(view: View<'_>, topic: &TopicPermission) -> Decided {
    let TopicPermission { vhost, user, exchange, write, read } = topic;
    let subject = Subject(Thing::TopicPermission, user);
    subject.check_other_name("exchange", exchange)?;
    subject.check_pattern("write", &expand(write, user, vhost))?;
    subject.check_pattern("read", &expand(read, user, vhost))?;
    replace_topics(view, (vhost, user), Some(exchange), Some(topic))
}

/// Removes a user's topic permissions for one exchange or for all, and adds `new`.
pub(super) fn replace_topics(
    view: View<'_>,
    (vhost, user): (&str, &str),
    exchange: Option<&str>,
    new: Option<&TopicPermission>,
) -> Decided {
    let subject = Subject(Thing::TopicPermission, user);
    let is_replaced = |it: &TopicPermission| {
        it.vhost == vhost && it.user == user && exchange.is_none_or(|name| it.exchange == name)
    };
    if view.settings.access.topics.iter().any(is_replaced) {
        return Err(subject.belongs_to_configuration());
    }
    let key = (view.host(vhost)?, user.into());
    view.check_user(user)?;
    let mut topics = view.state.topics.get(&key).cloned().unwrap_or_default();
    match outcome(topics.iter().find(|it| is_replaced(it)), new) {
        Outcome::Unchanged if new.is_none() => Err(subject.not_found()),
        Outcome::Made if topics.len() >= MAX_TOPICS => Err(subject.too_many(MAX_TOPICS)),
        Outcome::Made if view.state.topics.size() >= PERMISSIONS_MOST => {
            Err(subject.too_many(PERMISSIONS_MOST))
        }
        outcome => {
            topics.retain(|it| !is_replaced(it));
            topics.extend(new.cloned());
            Ok(with_change(outcome, AdministeredChange::Topics(key.0, key.1, topics)))
        }
    }
}

pub(super) fn set_limit(view: View<'_>, holder: &Holder, limit: Limit, value: Option<u64>) -> Decided {
    let (subject, key) = (Subject(Thing::Limit, holder.name()), (holder.clone(), limit));
    if let Some(low) = value.filter(|value| *value < limit.least()) {
        return Err(subject.invalid(limit.name(), low.to_string(), format!("at least {}", limit.least())));
    }
    if view.settings.access.limits.contains_key(&key) {
        return Err(subject.belongs_to_configuration());
    }
    match holder {
        Holder::User(name) => view.check_user(name)?,
        Holder::VirtualHost(name) => drop(view.host(name)?),
    }
    Ok(with_change(
        outcome(view.state.limits.get(&key).copied(), value),
        AdministeredChange::Limit(holder.clone(), limit, value),
    ))
}
