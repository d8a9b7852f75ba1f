//! `/api/topic-permissions`, `/api/user-limits` and `/api/vhost-limits`.

use super::fields::Fields;
use super::{changes, check_vhost, users};
use crate::AppState;
use crate::access::{Administrator, Visible};
use crate::answers::{Answer, Fault};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{Administration, Command, TopicPermission};
use serde::Deserialize;
use serde_json::{Value, json};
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
    _: Administrator,
    Path(named): Path<Named>,
) -> Answer {
    named.check(&state)?;
    let mut topics = state.administration.topic_permissions();
    topics.retain(|it| fits(named.vhost.as_ref(), &it.vhost) && fits(named.name.as_ref(), &it.user));
    match (named.vhost, named.name) {
        (Some(vhost), Some(user)) if topics.is_empty() => Err(Fault::NoPermission { vhost, user }),
        _ => Ok(Json(topics).into_response()),
    }
}

/// Reads a topic permission.
pub(crate) fn topic(vhost: String, user: String, fields: &Fields) -> Result<Command, Fault> {
    let [exchange, write, read] = ["exchange", "write", "read"].map(|name| fields.needed_text(name));
    Ok(Command::PutTopicPermission(TopicPermission {
        vhost,
        user,
        exchange: exchange?,
        write: write?,
        read: read?,
    }))
}

/// Sets a topic permission.
pub(crate) async fn put_topic(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path((vhost, user)): Path<(String, String)>,
    fields: Fields,
) -> Answer {
    changes::put(&state, topic(vhost, user, &fields)?, by).await
}

/// Deletes a user's topic permissions for one exchange, or for all.
pub(crate) async fn delete_topics(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(named): Path<Named>,
) -> Answer {
    let (vhost, user) = named.vhost.zip(named.name).unwrap_or_default();
    changes::delete(&state, Command::DeleteTopicPermission { vhost, user, exchange: named.exchange }, by)
        .await
}

/// The limits of each user and virtual host that has some, as an object.
pub(crate) fn limits(administration: &dyn Administration) -> BTreeMap<Holder, Value> {
    let mut all = BTreeMap::<Holder, Value>::new();
    for ((holder, limit), value) in administration.limits() {
        all.entry(holder).or_default()[limit.name()] = value.into();
    }
    all
}

/// Lists the limits of all users, or of one.
pub(crate) async fn user_limits(
    State(state): State<AppState>,
    _: Administrator,
    Path(named): Path<Named>,
) -> Answer {
    named.check(&state)?;
    let of_users = limits(&*state.administration)
        .into_iter()
        .filter(|(holder, _)| matches!(holder, Holder::User(name) if fits(named.name.as_ref(), name)));
    let shown = of_users.map(|(user, value)| json!({ "user": &**user.name(), "value": value }));
    Ok(Json(shown.collect::<Value>()).into_response())
}

/// Lists the limits of all virtual hosts, or of one.
pub(crate) async fn host_limits(State(state): State<AppState>, visible: Visible) -> Json<Value> {
    let of_hosts = limits(&*state.administration)
        .into_iter()
        .filter(|(holder, _)| matches!(holder, Holder::VirtualHost(_)));
    let of_hosts = visible.of(of_hosts.collect(), |(host, _)| host.name());
    Json(of_hosts.iter().map(|(host, value)| json!({ "vhost": &**host.name(), "value": value })).collect())
}

/// Sets a limit. A negative value removes it.
pub(crate) async fn put_limit(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(named): Path<Named>,
    fields: Fields,
) -> Answer {
    let value = fields.integer("value", -1, i64::MAX)?;
    let value = value.ok_or_else(|| Fault::Body("value is missing, expected a whole number".to_owned()))?;
    changes::carry_out(&state, named.set_limit(value.try_into().ok())?, by).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Removes a limit.
pub(crate) async fn delete_limit(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(named): Path<Named>,
) -> Answer {
    changes::delete(&state, named.set_limit(None)?, by).await
}
