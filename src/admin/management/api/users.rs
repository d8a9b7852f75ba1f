//! `/api/users`, `/api/permissions` and `/api/whoami`: users and their permissions.

use super::changes::{self, Stored};
use super::fields::{Body, Fields, FromFields};
use super::restrictions::limits;
use crate::AppState;
use crate::access::{By, Caller};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::{List, Paging};
use crate::model::access::{self, User};
use crate::openapi::schemas::one_of;
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_api::objects::Permission;
use fairlead_engine::administration::{self, Command, Identity, UserReport};
use fairlead_engine::auth::{HashAlgorithm, PasswordHash, Secret};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The password and the tags of a user. Omitted fields keep their values.
#[derive(JsonSchema)]
pub(crate) struct NewUser {
    #[serde(flatten)]
    credentials: Credentials,
    #[serde(default)]
    #[schemars(schema_with = "super::fields::words_schema")]
    tags: Option<Vec<String>>,
    /// How many seconds the replaced password remains valid, if the password changes. 0 also ends an earlier overlap.
    #[schemars(range(min = 0, max = MAX_OVERLAP_SECONDS))]
    previous_password_seconds: Option<u64>,
    /// Whether the user's open connections are closed afterwards, as after a leak of its password.
    close_connections: Option<bool>,
}

/// The longest time for which a replaced password remains valid: 30 days.
const MAX_OVERLAP_SECONDS: i64 = 30 * 86_400;

impl FromFields for NewUser {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let seconds = fields.integer("previous_password_seconds", 0, MAX_OVERLAP_SECONDS)?;
        Ok(NewUser {
            credentials: Credentials::read(fields)?,
            tags: fields.words("tags")?,
            previous_password_seconds: seconds.map(i64::unsigned_abs),
            close_connections: fields.optional_flag("close_connections")?,
        })
    }
}

#[derive(JsonSchema)]
pub(crate) struct Credentials {
    /// An empty string removes the password.
    password: Option<String>,
    /// A hash in RabbitMQ's format, instead of `password`. An empty string removes the password.
    password_hash: Option<String>,
    #[serde(default)]
    #[schemars(schema_with = "algorithm_schema")]
    hashing_algorithm: Option<HashAlgorithm>,
}

fn algorithm_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(HashAlgorithm::ALL.map(HashAlgorithm::name))
}

impl FromFields for Credentials {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let (password, password_hash) = (fields.secret("password")?, fields.secret("password_hash")?);
        // The algorithm is ignored unless the hash is used.
        let uses_hash = password.as_ref().is_none_or(String::is_empty)
            && password_hash.as_ref().is_some_and(|it| !it.trim().is_empty());
        let algorithms = HashAlgorithm::ALL.map(|it| (it.name(), it));
        let hashing_algorithm =
            if uses_hash { fields.choice("hashing_algorithm", &algorithms)? } else { None };
        Ok(Credentials { password, password_hash, hashing_algorithm })
    }
}

/// The users to delete.
#[derive(JsonSchema)]
pub(crate) struct UserNames {
    users: Vec<String>,
}

impl FromFields for UserNames {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let missing = || Fault::Body("users is missing, expected a list of names".to_owned());
        Ok(UserNames { users: fields.words("users")?.ok_or_else(missing)? })
    }
}

/// The permissions of a user in a virtual host, as regular expressions for resource names.
#[derive(JsonSchema)]
pub(crate) struct NewPermission {
    configure: String,
    write: String,
    read: String,
}

impl FromFields for NewPermission {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewPermission {
            configure: fields.needed_text("configure")?,
            write: fields.needed_text("write")?,
            read: fields.needed_text("read")?,
        })
    }
}

impl NewPermission {
    pub(crate) fn command(self, vhost: String, user: String) -> Command {
        let NewPermission { configure, write, read } = self;
        Command::PutPermission(administration::Permission { vhost, user, configure, write, read })
    }
}

/// Shows the user who sent the request.
pub(crate) async fn whoami(State(state): State<AppState>, caller: Caller) -> Answer<Json<User>> {
    let Identity { name, tags } =
        state.administration.identity(&caller.subject).ok_or(Fault::LoginNeededHere)?;
    Ok(Json(User {
        name,
        tags,
        password_hash: None,
        hashing_algorithm: None,
        limits: None,
        previous_password_expires_at: None,
        source: None,
        unrestricted: None,
    }))
}

/// Lists all users.
pub(crate) async fn all(State(state): State<AppState>, paging: Paging) -> Answer<List<User>> {
    let limits = limits(&state.administration);
    paging.list(&state.administration.users(), |user| &user.name, |one| User::new(one, &limits))
}

pub(crate) fn find(state: &AppState, name: &str) -> Result<UserReport, Fault> {
    let found = state.administration.users().into_iter().find(|user| *user.name == *name);
    found.ok_or_else(|| Fault::NoUser(name.to_owned()))
}

/// Shows one user.
pub(crate) async fn one(State(state): State<AppState>, Path(name): Path<String>) -> Answer<Json<User>> {
    Ok(Json(User::new(&find(&state, &name)?, &limits(&state.administration))))
}

/// Creates or changes a user.
pub(crate) async fn put(
    State(state): State<AppState>,
    By(by): By,
    Path(name): Path<String>,
    body: Body<NewUser>,
) -> Answer<Stored> {
    let NewUser { credentials, tags, previous_password_seconds: overlap_seconds, close_connections } =
        body.parse()?;
    let secret = secret(credentials)?;
    let command = Command::PutUser { name: name.clone(), secret, tags, overlap_seconds, restricts: false };
    let stored = changes::put(&state, command, by.clone()).await?;
    if close_connections == Some(true) {
        super::connections::close_all_of(&state, name, "The user was changed, and has to log in again", &by)
            .await?;
    }
    Ok(stored)
}

/// Converts a password or its hash. An empty one removes the password, and `None` keeps it.
pub(crate) fn secret(credentials: Credentials) -> Result<Option<Secret>, Fault> {
    let Credentials { password, password_hash: hash, hashing_algorithm: named } = credentials;
    let is_given = password.is_some() || hash.is_some();
    match (password.filter(|it| !it.is_empty()), hash.filter(|it| !it.trim().is_empty())) {
        (Some(_), Some(_)) => {
            Err(Fault::Body("both password and password_hash are set, expected only one".to_owned()))
        }
        (Some(password), None) => Ok(Some(Secret::Password(password.into_bytes()))),
        (None, Some(hash)) => {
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
    By(by): By,
    Path(name): Path<String>,
) -> Answer<NoContent> {
    changes::apply(&state, Command::DeleteUser { name }, by).await
}

/// Deletes several users: all of them, or none.
pub(crate) async fn delete_many(
    State(state): State<AppState>,
    By(by): By,
    body: Body<UserNames>,
) -> Answer<NoContent> {
    let names = body.parse()?.users;
    let commands = BTreeSet::from_iter(names).into_iter().map(|name| Command::DeleteUser { name });
    changes::carry_out_all(&state, commands.collect(), by).await?;
    Ok(NoContent)
}

/// Lists the users who may use no virtual host.
pub(crate) async fn without_permissions(State(state): State<AppState>, paging: Paging) -> Answer<List<User>> {
    let administration = &state.administration;
    let permitted: BTreeSet<String> = administration.permissions().into_iter().map(|it| it.user).collect();
    // A user whom nothing restricts has no permissions either. A script that tidies up must not find them here.
    let is_free = |name: &Arc<str>| administration.may_connect(name, "/");
    let (mut users, limits) = (administration.users(), limits(administration));
    users.retain(|it| !permitted.contains(&*it.name) && !is_free(&it.name));
    paging.list(&users, |user| &user.name, |one| User::new(one, &limits))
}

/// Lists all permissions.
pub(crate) async fn permissions(State(state): State<AppState>, paging: Paging) -> Answer<List<Permission>> {
    paging.list(&state.administration.permissions(), |permission| &permission.user, access::permission)
}

/// Lists the permissions of a user.
pub(crate) async fn permissions_of_user(
    State(state): State<AppState>,
    Path(name): Path<String>,
    paging: Paging,
) -> Answer<List<Permission>> {
    find(&state, &name)?;
    let mut permissions = state.administration.permissions();
    permissions.retain(|permission| permission.user == name);
    paging.list(&permissions, |permission| &permission.user, access::permission)
}

/// Lists the permissions in a virtual host.
pub(crate) async fn permissions_in_vhost(
    State(state): State<AppState>,
    Path(vhost): Path<String>,
    paging: Paging,
) -> Answer<List<Permission>> {
    check_vhost(&state, &vhost)?;
    let mut permissions = state.administration.permissions();
    permissions.retain(|permission| permission.vhost == vhost);
    paging.list(&permissions, |permission| &permission.user, access::permission)
}

/// Shows the permissions of a user in a virtual host.
pub(crate) async fn permission_of(
    State(state): State<AppState>,
    Path((vhost, user)): Path<(String, String)>,
) -> Answer<Json<Permission>> {
    check_vhost(&state, &vhost)?;
    let permissions = state.administration.permissions();
    let found = permissions.iter().find(|permission| permission.vhost == vhost && permission.user == user);
    found.map(|found| Json(access::permission(found))).ok_or(Fault::NoPermission { vhost, user })
}

/// Gives a user permissions in a virtual host.
pub(crate) async fn permit(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, user)): Path<(String, String)>,
    body: Body<NewPermission>,
) -> Answer<Stored> {
    changes::put(&state, body.parse()?.command(vhost, user), by).await
}

/// Takes away the permissions of a user in a virtual host.
pub(crate) async fn forbid(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, user)): Path<(String, String)>,
) -> Answer<NoContent> {
    changes::apply(&state, Command::DeletePermission { vhost, user }, by).await
}
