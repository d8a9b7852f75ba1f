//! The configuration of authentication and users.
//!
//! - `backends`, `first_user`, `permissions`, `token_issuers`: the sections of those names.

pub(super) mod backends;
mod first_user;
pub(super) mod permissions;
pub(super) mod token_issuers;

pub use first_user::FirstUser;

use crate::config::yaml::node::Value;
use crate::config::yaml::section::Section;
use crate::config::yaml::text::decode;
use crate::config::yaml::values::{Parsed, Secret, boolean, choice, name, secret, text, unexpected};
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{Permission, TopicPermission};
use fairlead_engine::auth::{BadHash, PasswordHash};
use fairlead_management::WebSocketClients;
use permissions::SetLimits;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A SASL mechanism that can be offered to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// A name and a password.
    Plain,
    /// A name and a password in a field table, for clients from before 0-9-1.
    AmqPlain,
    /// No name and no password.
    Anonymous,
    /// A proof that the client knows the password, over SHA-1. For AMQP 0-10.
    ScramSha1,
    /// A proof that the client knows the password, over SHA-256. For AMQP 0-10.
    ScramSha256,
    /// A proof that the client knows the password, over SHA-512. For AMQP 0-10.
    ScramSha512,
    /// The user of the client's certificate.
    External,
}

pub(super) const WEBSOCKET_CLIENTS: [(&str, WebSocketClients); 3] =
    [("local", WebSocketClients::Local), ("all", WebSocketClients::All), ("none", WebSocketClients::None)];

/// Reads an origin in the form that browsers send. Any other form would never match.
pub(super) fn origin(value: &Value) -> Parsed<String> {
    let origin = text(value)?;
    let is_valid = origin.split_once("://").is_some_and(|(scheme, host)| {
        let has_default_port =
            matches!((scheme, host.rsplit(':').next()), ("http", Some("80")) | ("https", Some("443")));
        !host.is_empty() && !host.contains(['/', '*']) && !has_default_port
    });
    if is_valid || origin == "*" {
        return Ok(origin);
    }
    Err(unexpected(
        value,
        "\"*\", or an origin such as https://shop.example without a path or a default port",
    ))
}

/// Reads a secret that is given either in `key`, or in the file that `file_key` names.
fn secret_or_file(section: &Section, key: &'static str, file_key: &'static str) -> Option<String> {
    let given = section.has_text(key).then(|| section.required_secret(key, secret).reveal().to_owned());
    let Some(path) = section.optional(file_key, text).filter(|path| !path.is_empty()) else { return given };
    let read = std::fs::read(&path)
        .map_err(|error| error.to_string())
        .and_then(|bytes| decode(&bytes).map_err(|_| "it is not text".to_owned()));
    match read.as_deref().map(|content| content.trim_end_matches('\n')) {
        _ if given.is_some() => {
            section.fault(file_key, format!("set together with {key}, expected only one of them"))
        }
        Ok("") => section.fault(file_key, format!("{path} is empty, expected a secret")),
        Ok(content) => return Some(content.to_owned()),
        Err(reason) => section.fault(file_key, format!("{path} cannot be read: {reason}")),
    }
    None
}

const MECHANISMS: [(&str, Mechanism); 7] = [
    ("PLAIN", Mechanism::Plain),
    ("AMQPLAIN", Mechanism::AmqPlain),
    ("ANONYMOUS", Mechanism::Anonymous),
    ("SCRAM-SHA-1", Mechanism::ScramSha1),
    ("SCRAM-SHA-256", Mechanism::ScramSha256),
    ("SCRAM-SHA-512", Mechanism::ScramSha512),
    ("EXTERNAL", Mechanism::External),
];

/// How clients log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authentication {
    /// Whether clients must log in. Otherwise ANONYMOUS and PLAIN are offered, and everybody is let in.
    pub required: bool,
    /// The offered mechanisms, best first; at least one.
    pub mechanisms: Vec<Mechanism>,
    /// Whether a file lists the mechanisms.
    pub mechanisms_given: bool,
    /// Whether passwords may be sent over the network without TLS.
    pub plain_without_tls: bool,
    /// Whether `guest` may log in from another machine.
    pub guest_from_anywhere: bool,
}

impl Authentication {
    /// Whether a client can log in without credentials.
    pub fn admits_anybody(&self) -> bool {
        !self.required || self.mechanisms.contains(&Mechanism::Anonymous)
    }

    pub(super) fn read(section: &Section) -> Authentication {
        let authentication = Authentication {
            required: section.required("required", boolean),
            mechanisms: section.values("mechanisms", choice(&MECHANISMS)),
            mechanisms_given: *section.place_of("mechanisms") != super::Place::BuiltIn,
            plain_without_tls: section.required("plain_without_tls", boolean),
            guest_from_anywhere: section.required("guest_from_anywhere", boolean),
        };
        if authentication.mechanisms.is_empty() {
            section.fault("mechanisms", "no usable mechanism, expected at least one");
        }
        authentication
    }
}

/// A user of the broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// The user's name, which is unique.
    pub name: String,
    /// The secret that the user must know.
    pub credential: Credential,
    /// The tags, which decide what the user may do over HTTP, for example `administrator`.
    pub tags: Vec<String>,
    /// What the user may do; `None` if the key is missing.
    pub permissions: Option<Vec<Permission>>,
    /// The keys that the user may use at topic exchanges.
    pub topics: Vec<TopicPermission>,
    /// What the user may take.
    pub limits: SetLimits,
}

/// The form in which a user's secret is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The password itself.
    Password(Secret),
    /// RabbitMQ's hash of the password.
    Hash(PasswordHash),
}

impl Default for Credential {
    fn default() -> Credential {
        Credential::Password(Secret::default())
    }
}

pub(super) fn read_users(root: &Section) -> Vec<User> {
    let firsts = RefCell::new(BTreeMap::new());
    root.items("users", &["name"], |section| {
        let named = section.required("name", name);
        let user = User {
            credential: read_credential(section),
            tags: section.values("tags", name),
            permissions: permissions::read(section, &named),
            topics: permissions::read_topics(section, &named),
            limits: permissions::read_limits(section, &Holder::User(named.as_str().into())),
            name: named,
        };
        match firsts.borrow_mut().entry(user.name.clone()) {
            Entry::Vacant(entry) => drop(entry.insert(section.place_of("name").clone())),
            Entry::Occupied(_) if user.name.is_empty() => {}
            Entry::Occupied(first) => section.second("name", &format!("user {:?}", user.name), first.get()),
        }
        user
    })
}

fn read_credential(section: &Section) -> Credential {
    if section.has_text("password_file") {
        if section.has("password_hash") | (section.optional("passwordless", boolean) == Some(true)) {
            let message = "set together with password_hash or passwordless, expected only one of them";
            section.fault("password_file", message);
        }
        let password = secret_or_file(section, "password", "password_file").map(Value::Text);
        return Credential::Password(password.and_then(|it| secret(&it).ok()).unwrap_or_default());
    }
    if section.optional("passwordless", boolean) == Some(true) {
        if section.has("password") | section.has("password_hash") {
            section.fault(
                "passwordless",
                "cannot be true together with password or password_hash, expected only one of them",
            );
        }
        return Credential::Hash(PasswordHash::OF_NOTHING);
    }
    if !section.has("password_hash") {
        return Credential::Password(section.required_secret("password", secret));
    }
    if section.has("password") {
        section.fault("password_hash", "set together with password, expected only one of them");
    }
    let hash = section.required_secret("password_hash", secret);
    if hash.reveal().is_empty() {
        // A wrong credential was reported already.
        return Credential::default();
    }
    match hash.reveal().parse() {
        Ok(hash) => Credential::Hash(hash),
        Err(BadHash) => {
            section.fault(
                "password_hash",
                "invalid password hash, expected the base64 of a 4-byte salt followed by the SHA-256, \
                 SHA-512 or MD5 of salt and password",
            );
            Credential::default()
        }
    }
}
