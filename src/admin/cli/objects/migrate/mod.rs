//! `fairlead ctl bridges migrate`: creates the bridges for a move off a running broker, and removes them afterwards.
//! The bridges are the only state of a migration, so every step can be repeated after an interruption.
//!
//! - `begin`, `finish`, `abandon`: the steps.
//! - `host`: a virtual host of either broker, as its HTTP API shows it.
//! - `survey`: decides whether a migration can be finished. `imported`: the old broker's shovels and federation links.
//! - `compare`: proves that everything has arrived.
//! - `protocols`: the protocol of each bridge. `sessions`, `retained`: the state of MQTT clients.
//! - `subscribers`: the exchanges whose moved subscribers can miss messages.
//! - `waiting`: progress messages, timeouts and signals.

mod abandon;
mod begin;
mod compare;
mod finish;
mod host;
mod imported;
mod protocols;
mod retained;
mod sessions;
mod subscribers;
mod survey;
mod waiting;

use super::bridges::name_of;
use super::{Call, not_empty};
use crate::api::CtlError;
use clap::Args;
use compare::Direction;
use host::Host;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::ffi::OsString;

const QUEUE_PREFIX: &str = "migrate.queue.";
const EXCHANGE_PREFIX: &str = "migrate.exchange.";
const RETURN_PREFIX: &str = "migrate.return.";
/// The environment variable with the password for the old broker.
const PASSWORD: &str = "FAIRLEAD_REMOTE_PASSWORD";

#[derive(Args, Debug)]
pub struct Migrate {
    /// The old broker: a name from bridges.remotes, or amqp[s]://USER@HOST[:PORT][/VHOST] with the password in
    /// FAIRLEAD_REMOTE_PASSWORD
    #[arg(long, value_name = "REMOTE", value_parser = not_empty, required_unless_present_any = ["finish", "check"])]
    from: Option<String>,
    /// With a URL, the protocol of all bridges: 0-9-1, 1.0, or 0-10 for qpidd [default: chosen for each queue with
    /// --old-api, and otherwise 0-9-1]
    #[arg(long, value_parser = ["0-9-1", "0-10", "1.0"], hide_possible_values = true)]
    protocol: Option<String>,
    /// With a URL, the protocol for one queue; can be repeated
    #[arg(long, value_name = "QUEUE=PROTOCOL", value_parser = queue_protocol, conflicts_with_all = ["finish", "check"])]
    queue_protocol: Vec<(String, String)>,
    /// The virtual host of this broker that receives the messages
    #[arg(long, default_value = "/", value_parser = not_empty)]
    vhost: String,
    /// The old broker's HTTP API, which shows the messages and clients that AMQP does not: http[s]://USER@HOST:PORT
    /// with the password in FAIRLEAD_REMOTE_PASSWORD
    #[arg(long, value_name = "URL", value_parser = not_empty)]
    old_api: Option<String>,
    /// A PEM file with the CA certificates for --old-api [default: those of the OS]
    #[arg(long, value_name = "FILE", requires = "old_api")]
    old_cacert: Option<OsString>,
    /// Wait until the old broker is unused, move the remaining messages, compare both brokers, and delete the bridges
    #[arg(long)]
    finish: bool,
    /// Wait until this broker is unused, delete the bridges, and return all messages to the old broker
    #[arg(long, conflicts_with = "finish", requires = "old_api")]
    abandon: bool,
    /// Only compare the objects and the counts of both brokers; the exit code is 3 if they differ
    #[arg(long, conflicts_with_all = ["finish", "abandon"])]
    check: bool,
    /// Accept the difference or risk with this name, such as messages:orders; can be repeated
    #[arg(long, value_name = "NAME", value_parser = not_empty)]
    accept: Vec<String>,
    /// With --finish or --abandon, leave this queue's messages where they are; can be repeated
    #[arg(long, value_name = "NAME", value_parser = not_empty)]
    ignore_queue: Vec<String>,
    /// With --finish or --abandon, do not wait for idle clients to disconnect
    #[arg(long)]
    ignore_connections: bool,
    /// With --finish or --abandon, stop waiting after this many seconds, with exit code 3
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    timeout: u32,
}

fn queue_protocol(given: &str) -> Result<(String, String), &'static str> {
    let parts = given.rsplit_once('=').filter(|(_, protocol)| ["0-9-1", "0-10", "1.0"].contains(protocol));
    let (queue, protocol) = parts.ok_or("expected QUEUE=0-9-1, QUEUE=0-10 or QUEUE=1.0")?;
    Ok((queue.to_owned(), protocol.to_owned()))
}

/// A string of an object, which is empty if it is not reported.
fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

fn has_prefix(object: &Value, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name_of(object).starts_with(prefix))
}

/// A counter of a queue or a bridge, or 0 if it is not reported.
fn count(object: &Value, field: &str) -> u64 {
    object[field].as_u64().unwrap_or(0)
}

/// Whether a bridge brings messages from the old broker.
pub(super) fn is_forward(bridge: &Value) -> bool {
    bridge["origin"] == "api" && has_prefix(bridge, &[QUEUE_PREFIX, EXCHANGE_PREFIX])
}

/// Whether `--abandon` has created a bridge.
fn is_return(bridge: &Value) -> bool {
    bridge["origin"] == "api" && has_prefix(bridge, &[RETURN_PREFIX])
}

/// The queue that a bridge empties, or `None` if it copies an exchange.
fn source_queue(bridge: &Value) -> Option<&str> {
    bridge["definition"]["from"]["queue"].as_str()
}

/// The queue that gets these messages. Those that return reach it through an exchange.
fn target_queue(bridge: &Value) -> Option<&str> {
    bridge["definition"]["to"]["queue"].as_str().or_else(|| source_queue(bridge))
}

/// Whether a bridge copies a stream, which therefore stays full.
fn is_copy(bridge: &Value) -> bool {
    bridge["definition"]["copy_stream"] == true
}

/// Whether a bridge has ended with its temporary source queue. It stays for its counts.
fn has_ended(bridge: &Value) -> bool {
    bridge["state"] == "finished"
}

/// The URLs of a bridge's `source` or `target`, which has the form `queue 'NAME' at URL...`.
fn urls_of<'a>(bridge: &'a Value, end: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let place = bridge[end].as_str().and_then(|text| text.rsplit_once(" at "));
    place.into_iter().flat_map(|(_, urls)| urls.split(' '))
}

/// The virtual host of an AMQP URL, or `None` if this is not a URL.
fn vhost_in(url: &str) -> Option<String> {
    let (_, rest) = url.split('?').next()?.split_once("://")?;
    let path = rest.rsplit('@').next()?.split_once('/').map(|(_, path)| path).filter(|path| !path.is_empty());
    Some(percent_decode_str(path.unwrap_or("/")).decode_utf8_lossy().into_owned())
}

fn short_digest(input: &str) -> String {
    Sha256::digest(input).iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

/// Shortens a name to 255 bytes, and keeps it unique.
fn bridge_name(prefix: &str, object: &str) -> String {
    let name = format!("{prefix}{object}");
    let digest = short_digest(&name);
    if name.len() <= 255 { name } else { format!("{}~{digest}", &name[..name.floor_char_boundary(230)]) }
}

fn unmet(reason: String) -> CtlError {
    CtlError::Unmet { output: String::new(), reason }
}

/// The output of a step: its result, followed by its warnings.
fn report(call: &Call<'_>, mut result: Value, summary: String, warnings: &[String]) -> String {
    // Many queues can cause the same warning.
    let mut seen = BTreeSet::new();
    let warnings: Vec<&str> = warnings.iter().map(String::as_str).filter(|it| seen.insert(*it)).collect();
    result["warnings"] = json!(warnings);
    call.done(&result, &warnings.into_iter().fold(summary, |text, warning| text + "\nwarning: " + warning))
}

impl Migrate {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        let new = Host::new(call.api.clone(), self.vhost.clone());
        if self.check {
            let bridges = new.bridges(|it| is_forward(it) || is_return(it))?;
            let is_return = bridges.iter().any(is_return);
            let urls = bridges.iter().flat_map(|it| urls_of(it, if is_return { "target" } else { "source" }));
            let old = self.old_host(&new, urls.chain(self.from.as_deref()).find_map(vhost_in))?;
            return compare::run(call, Direction { options: self, new: &new, old: old.as_ref(), is_return });
        }
        let Some(from) = self.from.as_deref().filter(|_| !self.finish) else {
            return finish::run(self, call, &new);
        };
        let remote = self.remote(from)?;
        // The URLs of a named remote are only known once it has a bridge. An import keeps the virtual host's name.
        let vhost = vhost_in(from).or(new.bridges(is_forward)?.iter().find_map(source_vhost));
        match self.old_host(&new, vhost)? {
            Some(old) if self.abandon => abandon::run(self, call, (&new, &old), &remote),
            _ if self.ignore_connections || !self.ignore_queue.is_empty() => {
                Err(unmet("--ignore-queue and --ignore-connections are for --finish or --abandon".to_owned()))
            }
            old => begin::run(
                call,
                Direction { options: self, new: &new, old: old.as_ref(), is_return: false },
                &remote,
            ),
        }
    }

    fn remote(&self, from: &str) -> Result<Value, CtlError> {
        if !from.contains("://") {
            let conflict =
                || unmet("--protocol is for a URL; a configured remote has its own protocol".to_owned());
            return if self.protocol.is_some() || !self.queue_protocol.is_empty() {
                Err(conflict())
            } else {
                Ok(json!(from))
            };
        }
        let optional = [("protocol", self.protocol.clone()), ("password", std::env::var(PASSWORD).ok())];
        let given = optional.into_iter().filter_map(|(field, value)| Some((field, json!(value?))));
        Ok(given.chain([("urls", json!([from]))]).collect())
    }

    /// The virtual host of the old broker, or `None` without `--old-api`.
    fn old_host(&self, new: &Host, vhost: Option<String>) -> Result<Option<Host>, CtlError> {
        let Some(url) = &self.old_api else { return Ok(None) };
        let old = Host::log_in(url, self.old_cacert.clone(), vhost.unwrap_or_else(|| self.vhost.clone()))?;
        if old.is_same(new) {
            return Err(unmet("--old-api is this broker's own API, expected the old broker's".to_owned()));
        }
        Ok(Some(old))
    }

    fn ignores(&self, queue: &str) -> bool {
        self.ignore_queue.iter().any(|it| it == queue)
    }
}

fn source_vhost(bridge: &Value) -> Option<String> {
    urls_of(bridge, "source").find_map(vhost_in)
}
