//! `/api/topic-permissions`, `/api/user-limits` and `/api/vhost-limits`.

use super::changes::Stored;
use super::fields::{Body, Fields, FromFields};
use super::pages::{List, Paging};
use super::{changes, check_vhost, users};
use crate::AppState;
use crate::access::{By, Visible};
use crate::answers::{Answer, Fault};
use crate::model::access::{HeldLimits, Limits, TopicPermission};
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{self, Administration, Command};
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::BTreeMap;

/// What an address names. Each route has some of these.
#[derive(Deserialize)]
pub(crate) struct Named {
    vhost: Option<String>,
    /// The user's name.
    name: Option<String>,
    exchange: Option<String>,
    limit: Option<String>,
}

impl Named {
    fn check(&self, state: &AppState) -> Result<(), Fault> {
        self.vhost.iter().try_for_each(|vhost| check_vhost(state, vhost))?;
        self.name.iter().try_for_each(|name| users::find(state, name).map(drop))
    }

    fn set_limit(self, value: Option<u64>) -> Result<Command, Fault> {
        let holder = match self.vhost {
            Some(vhost) => Holder::VirtualHost(vhost.into()),
            None => Holder::User(self.name.unwrap_or_default().into()),
        };
        limit(holder, &self.limit.unwrap_or_default(), value)
    }
}

/// The command that sets the limit of this name.
pub(crate) fn limit(holder: Holder, name: &str, value: Option<u64>) -> Result<Command, Fault> {
    let Some(limit) = holder.limits().iter().copied().find(|limit| limit.name() == name) else {
        let known: Vec<_> = holder.limits().iter().map(|limit| limit.name()).collect();
        return Err(Fault::Address(format!("no limit {name:?}, expected one of {}", known.join(", "))));
    };
    Ok(Command::SetLimit { holder, limit, value })
}

fn fits(wanted: Option<&String>, name: &str) -> bool {
    wanted.is_none_or(|wanted| wanted == name)
}

/// Lists topic permissions: all, or those of a user, a virtual host or both.
pub(crate) async fn topics(
    State(state): State<AppState>,
    Path(named): Path<Named>,
    paging: Paging,
) -> Answer<List<TopicPermission>> {
    named.check(&state)?;
    let mut topics = state.administration.topic_permissions();
    topics.retain(|it| fits(named.vhost.as_ref(), &it.vhost) && fits(named.name.as_ref(), &it.user));
    match (named.vhost, named.name) {
        (Some(vhost), Some(user)) if topics.is_empty() => Err(Fault::NoPermission { vhost, user }),
        _ => paging.list(&topics, |it| &it.user, TopicPermission::new),
    }
}

/// The routing keys that a user may use with an exchange, as regular expressions.
#[derive(JsonSchema)]
pub(crate) struct NewTopicPermission {
    exchange: String,
    write: String,
    read: String,
}

impl FromFields for NewTopicPermission {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewTopicPermission {
            exchange: fields.needed_text("exchange")?,
            write: fields.needed_text("write")?,
            read: fields.needed_text("read")?,
        })
    }
}

impl NewTopicPermission {
    pub(crate) fn command(self, vhost: String, user: String) -> Command {
        let NewTopicPermission { exchange, write, read } = self;
        Command::PutTopicPermission(administration::TopicPermission { vhost, user, exchange, write, read })
    }
}

/// Sets a topic permission.
pub(crate) async fn put_topic(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, user)): Path<(String, String)>,
    body: Body<NewTopicPermission>,
) -> Answer<Stored> {
    changes::put(&state, body.parse()?.command(vhost, user), by).await
}

/// Deletes a user's topic permissions for one exchange, or for all.
pub(crate) async fn delete_topics(
    State(state): State<AppState>,
    By(by): By,
    Path(named): Path<Named>,
) -> Answer<NoContent> {
    let (vhost, user) = named.vhost.zip(named.name).unwrap_or_default();
    changes::apply(&state, Command::DeleteTopicPermission { vhost, user, exchange: named.exchange }, by).await
}

/// The limits of each user and virtual host that has some, as an object.
pub(crate) fn limits(administration: &Administration) -> BTreeMap<Holder, Limits> {
    let mut all = BTreeMap::<Holder, Limits>::new();
    for ((holder, limit), value) in administration.limits() {
        all.entry(holder).or_default().0.insert(limit.name(), value);
    }
    all
}

/// Lists the limits of all users, or of one.
pub(crate) async fn user_limits(
    State(state): State<AppState>,
    Path(named): Path<Named>,
    paging: Paging,
) -> Answer<List<HeldLimits>> {
    named.check(&state)?;
    let of_users = limits(&state.administration)
        .into_iter()
        .filter(|(holder, _)| matches!(holder, Holder::User(name) if fits(named.name.as_ref(), name)));
    paging.list(
        &Vec::from_iter(of_users),
        |(user, _)| user.name(),
        |(user, value)| HeldLimits { user: Some(user.name().clone()), vhost: None, value: value.clone() },
    )
}

/// Lists the limits of all virtual hosts, or of one.
pub(crate) async fn host_limits(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<HeldLimits>> {
    let of_hosts = limits(&state.administration)
        .into_iter()
        .filter(|(holder, _)| matches!(holder, Holder::VirtualHost(_)));
    let of_hosts = visible.of(of_hosts.collect(), |(host, _)| host.name());
    paging.list(
        &of_hosts,
        |(host, _)| host.name(),
        |(host, value)| HeldLimits { user: None, vhost: Some(host.name().clone()), value: value.clone() },
    )
}

/// The value of a limit.
#[derive(JsonSchema)]
pub(crate) struct NewLimit {
    /// -1 removes the limit.
    value: i64,
}

impl FromFields for NewLimit {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let missing = || Fault::Body("value is missing, expected a whole number".to_owned());
        Ok(NewLimit { value: fields.integer("value", -1, i64::MAX)?.ok_or_else(missing)? })
    }
}

/// Sets a limit. A negative value removes it.
pub(crate) async fn put_limit(
    State(state): State<AppState>,
    By(by): By,
    Path(named): Path<Named>,
    body: Body<NewLimit>,
) -> Answer<NoContent> {
    changes::apply(&state, named.set_limit(body.parse()?.value.try_into().ok())?, by).await
}

/// Removes a limit.
pub(crate) async fn delete_limit(
    State(state): State<AppState>,
    By(by): By,
    Path(named): Path<Named>,
) -> Answer<NoContent> {
    changes::apply(&state, named.set_limit(None)?, by).await
}
