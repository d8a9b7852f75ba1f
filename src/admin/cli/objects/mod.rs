//! `fairlead ctl KIND VERB`: the commands for each kind of object.
//!
//! - `access`: users, permissions and connections.
//! - `topology`: virtual hosts, exchanges and bindings.
//! - `policies`: policies and operator policies.
//! - `queues`, `messages`: queues and their messages.
//! - `bridges`, `migrate`: bridges, and the move off another broker.
//! - `describe`: summaries of the broker and of one queue.
//! - `preview`: the effects of destructive commands, and their confirmation.
//! - `lists`, `health`, `doctor`: object lists, health checks and findings.

mod access;
mod bridges;
mod describe;
mod doctor;
mod health;
mod lists;
mod messages;
mod migrate;
mod offsets;
mod policies;
mod preview;
mod queues;
mod topology;

pub use lists::{Filter, Kind};
pub use preview::{Confirmation, describe_preview};

use super::api::{Api, CtlError, segment};
use super::table;
use clap::{Args, Subcommand};
use fairlead_arguments::compatibility::Place;
use serde_json::{Map, Value, json};
use std::io::Read;

#[derive(Debug, Subcommand)]
pub enum Objects {
    /// Show the version, resources, totals and most urgent problems on one screen
    Status,
    /// List, set and delete users
    #[command(subcommand)]
    Users(access::Users),
    /// List, set and delete the permissions of users in virtual hosts
    #[command(subcommand)]
    Permissions(access::Permissions),
    /// List, set and delete virtual hosts
    #[command(subcommand)]
    Vhosts(topology::Vhosts),
    /// List, set, update and delete policies
    #[command(subcommand)]
    Policies(policies::Policies),
    /// List, set, update and delete operator policies: queue limits that no policy can raise
    #[command(subcommand)]
    OperatorPolicies(policies::Policies),
    /// List, declare and delete queues; publish, read and move their messages
    #[command(subcommand)]
    Queues(queues::Queues),
    /// List, declare, bind and delete exchanges; publish to them, or see where a message would go
    #[command(subcommand)]
    Exchanges(topology::Exchanges),
    /// List and close connections
    #[command(subcommand)]
    Connections(access::Connections),
    /// List, set, pause and delete bridges to other brokers, or migrate from one
    #[command(subcommand)]
    Bridges(bridges::Bridges),
    /// List bindings
    #[command(subcommand)]
    Bindings(Listed),
    /// List channels
    #[command(subcommand)]
    Channels(Listed),
    /// List consumers
    #[command(subcommand)]
    Consumers(Listed),
    /// List MQTT sessions
    #[command(subcommand)]
    Sessions(Listed),
    /// Run the health checks; the exit code is 3 if one fails
    Health(health::Health),
    /// Say what is wrong with the broker and what to do about it; the exit code is 3 if there is a problem
    Doctor {
        /// Check only this virtual host
        #[arg(long)]
        vhost: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub enum Listed {
    /// Print the list
    List(Filter),
}

impl Objects {
    pub fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Objects::Users(it) => it.run(call),
            Objects::Permissions(it) => it.run(call),
            Objects::Vhosts(it) => it.run(call),
            Objects::Policies(it) => it.run(call, Kind::Policies, "policy"),
            Objects::OperatorPolicies(it) => it.run(call, Kind::OperatorPolicies, "operator policy"),
            Objects::Queues(it) => it.run(call),
            Objects::Exchanges(it) => it.run(call),
            Objects::Connections(it) => it.run(call),
            Objects::Bridges(it) => it.run(call),
            Objects::Status => describe::status(call),
            Objects::Bindings(Listed::List(filter)) => call.list(Kind::Bindings, filter),
            Objects::Channels(Listed::List(filter)) => call.list(Kind::Channels, filter),
            Objects::Consumers(Listed::List(filter)) => call.list(Kind::Consumers, filter),
            Objects::Sessions(Listed::List(filter)) => call.list(Kind::Sessions, filter),
            Objects::Health(it) => it.run(call),
            Objects::Doctor { vhost } => doctor::run(call, vhost.as_deref()),
        }
    }
}

/// An object in a virtual host.
#[derive(Args, Debug)]
pub struct Named {
    /// The object's name
    #[arg(value_parser = not_empty)]
    name: String,
    /// The virtual host
    #[arg(long, default_value = "/", value_parser = not_empty)]
    vhost: String,
}

/// An object to delete or purge.
#[derive(Args, Debug)]
pub struct Removal {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Removal {
    fn delete(&self, call: &Call<'_>, kind: Kind, thing: &str) -> Result<String, CtlError> {
        self.confirmation.delete(call, &self.named.path(kind), &self.named.words(thing))
    }
}

impl Named {
    fn path(&self, kind: Kind) -> String {
        format!("{}/{}/{}", kind.name(), segment(&self.vhost), segment(&self.name))
    }

    fn words(&self, thing: &str) -> String {
        format!("{thing} {:?} in virtual host {:?}", self.name, self.vhost)
    }
}

/// An empty name, as from a variable that is not set, would make the address of something else.
fn not_empty(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("expected at least one character") } else { Ok(text.to_owned()) }
}

fn object(text: &str) -> Result<Value, String> {
    serde_json::from_str::<Map<_, _>>(text)
        .map(Value::Object)
        .map_err(|error| format!("{error}; expected a JSON object"))
}

/// Reads standard input, which has at most this many bytes.
pub(super) fn standard_input(most: u64) -> Result<Vec<u8>, CtlError> {
    let mut bytes = Vec::new();
    let reason = match std::io::stdin().take(most + 1).read_to_end(&mut bytes) {
        Ok(length) if length as u64 <= most => return Ok(bytes),
        Ok(_) => format!("too long, expected at most {most} bytes"),
        Err(error) => error.to_string(),
    };
    Err(CtlError::File { file: "standard input".into(), reason })
}

/// The broker accepts names without an effect, and only its log would mention them.
fn warn_about<'a>(place: Place, names: impl Iterator<Item = &'a str>) {
    names.filter_map(|name| place.warning(name)).for_each(|warning| eprintln!("warning: {warning}"));
}

/// The JSON and the sentence that report a `PUT`.
fn stored(created: bool, what: &str) -> (Value, String) {
    (json!({ "created": created }), format!("{} {what}", if created { "created" } else { "set" }))
}

/// The objects of a list, or the only object.
fn rows_of(answer: &Value) -> &[Value] {
    answer.as_array().map_or(std::slice::from_ref(answer), Vec::as_slice)
}

/// The broker that a command asks, and whether the answer is printed as JSON.
pub struct Call<'a> {
    pub api: &'a Api,
    pub json: bool,
}

impl Call<'_> {
    /// The answer, or a sentence about it.
    pub fn done(&self, answer: &Value, what: &str) -> String {
        if self.json { format!("{answer}\n") } else { format!("{what}\n") }
    }

    /// The answer, or a table of it.
    pub fn table(&self, columns: &[&str], rows: &Value) -> String {
        if self.json { format!("{rows:#}\n") } else { table::render(columns, rows_of(rows)) }
    }

    fn put(&self, path: &str, body: &Value, what: &str) -> Result<String, CtlError> {
        let (answer, sentence) = stored(self.api.put(path, body)?, what);
        Ok(self.done(&answer, &sentence))
    }

    fn delete(&self, path: &str, what: &str) -> Result<String, CtlError> {
        self.api.delete(path)?;
        Ok(self.done(&json!({}), &format!("deleted {what}")))
    }
}
