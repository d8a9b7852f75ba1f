//! `fairlead ctl users`, `permissions` and `connections`.

use super::{Call, Filter, Kind, Named, not_empty, rows_of, standard_input, warn_about};
use crate::api::{CtlError, segment};
use clap::Subcommand;
use fairlead_arguments::compatibility::Place;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Users {
    /// List users
    List(Filter),
    /// Create or update a user; omitted settings are left unchanged
    Set {
        /// The user's name
        #[arg(value_parser = not_empty)]
        name: String,
        /// The password; other users of this machine can see it in the process list
        #[arg(long, group = "secret")]
        password: Option<String>,
        /// Read the password from standard input
        #[arg(long, group = "secret")]
        password_stdin: bool,
        /// RabbitMQ's SHA-256 hash of the password
        #[arg(long, group = "secret", value_name = "HASH")]
        password_hash: Option<String>,
        /// Keep the replaced password valid for this long; 0 ends an earlier overlap
        #[arg(long, value_name = "SECONDS")]
        previous_password_seconds: Option<u64>,
        /// Close the user's open connections afterwards, as after a leak of its password
        #[arg(long)]
        close_connections: bool,
        /// Comma-separated tags: administrator, monitoring, policymaker, management
        #[arg(long)]
        tags: Option<String>,
    },
    /// Delete a user, and close their connections
    Delete {
        /// The user's name
        #[arg(value_parser = not_empty)]
        name: String,
    },
}

impl Users {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Users::List(filter) => call.list(Kind::Users, filter),
            Users::Set {
                name,
                password,
                password_stdin,
                password_hash,
                previous_password_seconds,
                close_connections,
                tags,
            } => {
                let password = if *password_stdin { Some(read_password()?) } else { password.clone() };
                warn_about(
                    Place::UserTag,
                    tags.iter().flat_map(|it| it.split(',')).map(str::trim).filter(|it| !it.is_empty()),
                );
                let body = json!({ "password": password, "password_hash": password_hash, "tags": tags, "close_connections": close_connections, "previous_password_seconds": previous_password_seconds });
                call.put(&format!("users/{}", segment(name)), &body, &format!("user {name:?}"))
            }
            Users::Delete { name } => {
                call.delete(&format!("users/{}", segment(name)), &format!("user {name:?}"))
            }
        }
    }
}

fn read_password() -> Result<String, CtlError> {
    let text = String::from_utf8(standard_input(1 << 20)?)
        .map_err(|error| CtlError::File { file: "standard input".into(), reason: error.to_string() })?;
    not_empty(text.trim_end_matches(['\r', '\n'])).map_err(|_| CtlError::File {
        file: "standard input".into(),
        reason: "empty, expected a password".to_owned(),
    })
}

#[derive(Debug, Subcommand)]
pub enum Permissions {
    /// List permissions
    List(Filter),
    /// Set the permissions of the user NAME, as regular expressions; an empty one allows nothing
    Set {
        #[command(flatten)]
        of: Named,
        /// What the user may declare and delete
        #[arg(long, value_name = "PATTERN")]
        configure: String,
        /// What the user may publish to
        #[arg(long, value_name = "PATTERN")]
        write: String,
        /// What the user may consume from
        #[arg(long, value_name = "PATTERN")]
        read: String,
    },
    /// Revoke the access of the user NAME to a virtual host
    Delete(Named),
}

impl Permissions {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        const THING: &str = "permissions of user";
        match self {
            Permissions::List(filter) => call.list(Kind::Permissions, filter),
            Permissions::Set { of, configure, write, read } => {
                let body = json!({ "configure": configure, "write": write, "read": read });
                call.put(&of.path(Kind::Permissions), &body, &of.words(THING))
            }
            Permissions::Delete(of) => call.delete(&of.path(Kind::Permissions), &of.words(THING)),
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum Connections {
    /// List connections
    List(Filter),
    /// Close a connection
    Close {
        /// The connection's name, as shown by `connections list`
        #[arg(value_parser = not_empty)]
        name: String,
        /// The reason that is sent to the client
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Close all connections of a user
    CloseOfUser {
        /// The user's name
        #[arg(value_parser = not_empty)]
        name: String,
    },
}

impl Connections {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Connections::List(filter) => call.list(Kind::Connections, filter),
            Connections::Close { name, reason } => call.close(name, reason.as_deref()),
            Connections::CloseOfUser { name } => {
                // The response to the deletion has no body, as in RabbitMQ.
                let path = format!("connections/username/{}", segment(name));
                let found = rows_of(&call.api.get(&format!("{path}?columns=name&scope=cluster"))?).len();
                call.api.delete(&path)?;
                Ok(call.done(
                    &json!({ "connections": found }),
                    &format!("closed the connections of user {name:?}: {found} found"),
                ))
            }
        }
    }
}

impl Call<'_> {
    /// Closes a connection.
    pub fn close(&self, connection: &str, reason: Option<&str>) -> Result<String, CtlError> {
        let reason = reason.map(|reason| format!("?reason={}", segment(reason)));
        self.api.delete(&format!("connections/{}{}", segment(connection), reason.unwrap_or_default()))?;
        Ok(self.done(&json!({}), &format!("closed connection {connection:?}")))
    }
}
