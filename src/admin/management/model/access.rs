//! Users, permissions and limits.

use fairlead_api::objects::Permission;
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{self, UserReport};
use fairlead_engine::auth::PasswordHash;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A user. `/api/whoami` only returns `name` and `tags`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct User {
    pub(crate) name: Arc<str>,
    pub(crate) tags: Arc<[String]>,
    /// Empty if the user has no password, and null if the password cannot be exported.
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) password_hash: Option<Option<String>>,
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hashing_algorithm: Option<Option<&'static str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) limits: Option<Limits>,
    /// When the previous password stops being valid, in seconds since 1970. It is 0 if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previous_password_expires_at: Option<u64>,
    /// Where the user is defined. A user from a configuration file can only be changed there.
    #[schemars(extend("enum" = ["file", "api"]))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<&'static str>,
    /// Present if the user may do everything in a virtual host for which it has no permission entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unrestricted: Option<bool>,
}

impl User {
    pub(crate) fn new(user: &UserReport, limits: &BTreeMap<Holder, Limits>) -> User {
        // RabbitMQ shows an empty hash for a user without a password.
        let text = |hash: PasswordHash| {
            if hash == PasswordHash::OF_NOTHING { String::new() } else { hash.to_string() }
        };
        User {
            name: Arc::clone(&user.name),
            tags: Arc::clone(&user.tags),
            password_hash: Some(user.password_hash.map(text)),
            hashing_algorithm: Some(user.password_hash.map(|hash| hash.algorithm().name())),
            limits: Some(limits.get(&Holder::User(Arc::clone(&user.name))).cloned().unwrap_or_default()),
            previous_password_expires_at: Some(user.previous_password_expires_at.unwrap_or_default()),
            source: Some(if user.of_configuration { "file" } else { "api" }),
            unrestricted: user.unrestricted.then_some(true),
        }
    }
}

pub(crate) fn permission(permission: &administration::Permission) -> Permission {
    let administration::Permission { vhost, user, configure, write, read } = permission.clone();
    Permission { vhost, user, configure, write, read }
}

/// The routing keys that a user may use with an exchange, as regular expressions.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TopicPermission {
    vhost: String,
    user: String,
    exchange: String,
    write: String,
    read: String,
}

impl TopicPermission {
    pub(crate) fn new(permission: &administration::TopicPermission) -> TopicPermission {
        let administration::TopicPermission { vhost, user, exchange, write, read } = permission.clone();
        TopicPermission { vhost, user, exchange, write, read }
    }
}

/// The limits of a user or of a virtual host.
#[derive(Serialize, JsonSchema)]
pub(crate) struct HeldLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) value: Limits,
}

/// The values of limits by their names.
#[derive(Clone, Default, Serialize)]
pub(crate) struct Limits(pub(crate) BTreeMap<&'static str, u64>);

/// The names of all limits that a user or a virtual host can have.
pub(crate) fn limit_names() -> BTreeSet<&'static str> {
    let holders = [Holder::User("".into()), Holder::VirtualHost("".into())];
    holders.iter().flat_map(Holder::limits).map(|limit| limit.name()).collect()
}

impl JsonSchema for Limits {
    fn schema_name() -> Cow<'static, str> {
        "Limits".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let limits: BTreeMap<_, _> =
            limit_names().into_iter().map(|name| (name, generator.subschema_for::<i64>())).collect();
        json_schema!({ "type": "object", "description": "The limits that are set.", "properties": limits })
    }
}
