//! `/api/users`, `/api/permissions` and `/api/whoami`: users and what they may do.

use super::changes;
use super::fields::Fields;
use super::restrictions::limits;
use crate::AppState;
use crate::access::{Administrator, Caller};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::Paging;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use fairlead_engine::access::{Holder, Principal};
use fairlead_engine::administration::{Command, Permission, UserReport};
use fairlead_engine::auth::{HashAlgorithm, PasswordHash, Secret};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) fn user(user: &UserReport, limits: &BTreeMap<Holder, Value>) -> Value {
    // RabbitMQ shows an empty hash for a user without a password.
    let hash = user
        .password_hash
        .map(|hash| if hash == PasswordHash::OF_NOTHING { String::new() } else { hash.to_string() });
    json!({
        "name": &*user.name,
        "tags": &*user.tags,
        "password_hash": hash,
        "hashing_algorithm": user.password_hash.map(|hash| hash.algorithm().name()),
        "limits": limits.get(&Holder::User(Arc::clone(&user.name))).unwrap_or(&json!({})),
    })
}

pub(crate) fn permission(permission: &Permission) -> Value {
    json!({
        "user": permission.user,
        "vhost": permission.vhost,
        "configure": permission.configure,
        "write": permission.write,
        "read": permission.read,
    })
}

/// Shows the user who sent the request.
pub(crate) async fn whoami(caller: Caller) -> Answer {
    let identity = caller.identity()?;
    Ok(Json(json!({ "name": &*identity.name, "tags": &*identity.tags })).into_response())
}

/// Lists all users.
pub(crate) async fn all(
    State(state): State<AppState>,
    _: Administrator,
    Query(paging): Query<Paging>,
) -> Answer {
    let limits = limits(&*state.administration);
    paging.answer(&state.administration.users(), |user| &user.name, |one| user(one, &limits))
}

pub(crate) fn find(state: &AppState, name: &str) -> Result<UserReport, Fault> {
    let found = state.administration.users().into_iter().find(|user| *user.name == *name);
    found.ok_or_else(|| Fault::NoUser(name.to_owned()))
}

/// Shows one user.
pub(crate) async fn one(State(state): State<AppState>, _: Administrator, Path(name): Path<String>) -> Answer {
    Ok(Json(user(&find(&state, &name)?, &limits(&*state.administration))).into_response())
}

/// Creates or changes a user.
pub(crate) async fn put(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
    fields: Fields,
) -> Answer {
    let (secret, tags) = (secret(&fields)?, fields.words("tags")?);
    changes::put(&state, Command::PutUser { name, secret, tags }, by).await
}

/// Reads a password or its hash. An empty one removes the password, and `None` keeps it.
pub(crate) fn secret(fields: &Fields) -> Result<Option<Secret>, Fault> {
    let (password, hash) = (fields.secret("password")?, fields.secret("password_hash")?);
    let is_given = password.is_some() || hash.is_some();
    match (password.filter(|it| !it.is_empty()), hash.filter(|it| !it.trim().is_empty())) {
        (Some(_), Some(_)) => {
            Err(Fault::Body("there are a password and a password_hash, expected one of them".to_owned()))
        }
        (Some(password), None) => Ok(Some(Secret::Password(password.into_bytes()))),
        (None, Some(hash)) => {
            let named = fields.choice("hashing_algorithm", &HashAlgorithm::ALL.map(|it| (it.name(), it)))?;
            let hash: PasswordHash =
                hash.parse().map_err(|error| Fault::Body(format!("password_hash is {error}")))?;
            match named.filter(|named| *named != hash.algorithm()) {
                Some(named) => Err(Fault::Body(format!(
                    "password_hash has the length of {}, expected that of {}",
                    hash.algorithm().name(),
                    named.name()
                ))),
                None => Ok(Some(Secret::Hash(hash))),
            }
        }
        (None, None) => Ok(is_given.then_some(Secret::Hash(PasswordHash::OF_NOTHING))),
    }
}

/// Deletes a user.
pub(crate) async fn delete(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path(name): Path<String>,
) -> Answer {
    changes::delete(&state, Command::DeleteUser { name }, by).await
}

/// Deletes several users: all of them, or none.
pub(crate) async fn delete_many(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    fields: Fields,
) -> Answer {
    let names = fields
        .words("users")?
        .ok_or_else(|| Fault::Body("users is missing, expected a list of names".to_owned()))?;
    let commands = BTreeSet::from_iter(names).into_iter().map(|name| Command::DeleteUser { name });
    changes::carry_out_all(&state, commands.collect(), by).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Lists the users who may use no virtual host.
pub(crate) async fn without_permissions(State(state): State<AppState>, _: Administrator) -> Json<Value> {
    let administration = &*state.administration;
    let permitted: BTreeSet<String> = administration.permissions().into_iter().map(|it| it.user).collect();
    // A user whom nothing restricts has no permissions either. A script that tidies up must not find them here.
    let is_free = |name: &Arc<str>| {
        administration.may_use(&Principal { name: Arc::clone(name), token: None }, &"/".into())
    };
    let (users, limits) = (administration.users(), limits(administration));
    let without = users.iter().filter(|it| !permitted.contains(&*it.name) && !is_free(&it.name));
    Json(without.map(|one| user(one, &limits)).collect())
}

/// Lists all permissions.
pub(crate) async fn permissions(
    State(state): State<AppState>,
    _: Administrator,
    Query(paging): Query<Paging>,
) -> Answer {
    paging.answer(&state.administration.permissions(), |permission| &permission.user, permission)
}

/// Lists the permissions of a user.
pub(crate) async fn permissions_of_user(
    State(state): State<AppState>,
    _: Administrator,
    Path(name): Path<String>,
) -> Answer {
    find(&state, &name)?;
    let mut permissions = state.administration.permissions();
    permissions.retain(|permission| permission.user == name);
    Ok(Json(permissions.iter().map(permission).collect::<Value>()).into_response())
}

/// Lists the permissions in a virtual host.
pub(crate) async fn permissions_in_vhost(
    State(state): State<AppState>,
    _: Administrator,
    Path(vhost): Path<String>,
) -> Answer {
    check_vhost(&state, &vhost)?;
    let mut permissions = state.administration.permissions();
    permissions.retain(|permission| permission.vhost == vhost);
    Ok(Json(permissions.iter().map(permission).collect::<Value>()).into_response())
}

/// Shows the permissions of a user in a virtual host.
pub(crate) async fn permission_of(
    State(state): State<AppState>,
    _: Administrator,
    Path((vhost, user)): Path<(String, String)>,
) -> Answer {
    check_vhost(&state, &vhost)?;
    let permissions = state.administration.permissions();
    let found = permissions.iter().find(|permission| permission.vhost == vhost && permission.user == user);
    found.map(|found| Json(permission(found)).into_response()).ok_or(Fault::NoPermission { vhost, user })
}

/// Gives a user permissions in a virtual host.
pub(crate) async fn permit(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path((vhost, user)): Path<(String, String)>,
    fields: Fields,
) -> Answer {
    let [configure, write, read] = ["configure", "write", "read"].map(|name| fields.needed_text(name));
    let permission = Permission { vhost, user, configure: configure?, write: write?, read: read? };
    changes::put(&state, Command::PutPermission(permission), by).await
}

/// Takes away the permissions of a user in a virtual host.
pub(crate) async fn forbid(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    Path((vhost, user)): Path<(String, String)>,
) -> Answer {
    changes::delete(&state, Command::DeletePermission { vhost, user }, by).await
}
