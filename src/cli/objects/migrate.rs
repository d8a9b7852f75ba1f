//! `fairlead ctl bridges migrate`: creates the bridges for a move off a running broker, and removes them afterwards.
//! Both steps can be repeated after an interruption.

use super::bridges::path_of;
use super::{Call, Kind, not_empty, rows_of};
use crate::api::{CtlError, segment};
use clap::Args;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::thread::sleep;
use std::time::{Duration, Instant};

const QUEUE_PREFIX: &str = "migrate.queue.";
const EXCHANGE_PREFIX: &str = "migrate.exchange.";
/// The environment variable with the password for the old broker.
const PASSWORD: &str = "FAIRLEAD_REMOTE_PASSWORD";
/// A binding to an exchange of another type would take messages away from the old queues instead of copying them.
const COPYING_TYPES: [&str; 4] = ["direct", "topic", "fanout", "headers"];
/// The queues and exchanges that brokers have for themselves.
const OWN_QUEUES: [&str; 3] = ["amq.", "bridge.", "federation: "];
const OWN_EXCHANGES: [&str; 5] = ["qmf.", "qpid.", "amq.failover", "amq.rabbitmq.", "federation: "];
const START_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_EVERY: Duration = Duration::from_millis(250);
/// A bridge inspects its source every 2 s, so an empty backlog is certain only after this long without traffic.
const QUIET_FOR: Duration = Duration::from_secs(5);

#[derive(Args, Debug)]
pub struct Migrate {
    /// The old broker: a name from bridges.remotes, or amqp[s]://USER@HOST[:PORT][/VHOST] with the password in
    /// FAIRLEAD_REMOTE_PASSWORD
    #[arg(long, value_name = "REMOTE", value_parser = not_empty, required_unless_present = "finish")]
    from: Option<String>,
    /// With a URL, the protocol of the old broker: 0-9-1 for RabbitMQ, 0-10 for qpidd, 1.0 for Fairlead [default: 0-9-1]
    #[arg(long, value_parser = ["0-9-1", "0-10", "1.0"], hide_possible_values = true)]
    protocol: Option<String>,
    /// The virtual host of this broker that receives the messages
    #[arg(long, default_value = "/", value_parser = not_empty)]
    vhost: String,
    /// Move the remaining messages, wait until the old queues are unused, and delete the bridges
    #[arg(long)]
    finish: bool,
    /// With --finish, stop waiting after this many seconds, with exit code 3
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    timeout: u32,
}

fn name_of(object: &Value) -> &str {
    object["name"].as_str().unwrap_or_default()
}

fn has_prefix(object: &Value, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name_of(object).starts_with(prefix))
}

/// Shortens a name to 255 bytes, and keeps it unique.
fn bridge_name(prefix: &str, object: &str) -> String {
    let name = format!("{prefix}{object}");
    let digest: String = Sha256::digest(&name).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    if name.len() <= 255 { name } else { format!("{}~{digest}", &name[..name.floor_char_boundary(230)]) }
}

fn unmet(reason: String) -> CtlError {
    CtlError::Unmet { output: String::new(), reason }
}

/// Why a bridge cannot be deleted yet.
fn obstacle(bridge: &Value) -> Option<String> {
    let count = |field: &str| bridge[field].as_u64();
    let problem = match (bridge["state"].as_str().unwrap_or_default(), count("backlog")) {
        ("running" | "idle", Some(backlog)) if backlog + count("unconfirmed")? > 0 => {
            "has messages to move".to_owned()
        }
        ("running" | "idle", Some(_)) if count("source_consumers")? > 1 => {
            "shares its source with consumers of the old broker".to_owned()
        }
        ("running" | "idle", Some(_)) => return None,
        ("running" | "idle", None) => "has not inspected its source yet".to_owned(),
        (state, _) => format!(
            "is {state}{}",
            bridge["error"].as_str().map(|error| format!(": {error}")).unwrap_or_default()
        ),
    };
    Some(format!("bridge {:?} {problem}", name_of(bridge)))
}

impl Migrate {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match &self.from {
            Some(from) if !self.finish => self.begin(call, &self.remote(from)?),
            _ => self.end(call),
        }
    }

    fn remote(&self, from: &str) -> Result<Value, CtlError> {
        if !from.contains("://") {
            let conflict =
                || unmet("--protocol is for a URL; a configured remote has its own protocol".to_owned());
            return if self.protocol.is_some() { Err(conflict()) } else { Ok(json!(from)) };
        }
        let optional = [("protocol", self.protocol.clone()), ("password", std::env::var(PASSWORD).ok())];
        let given = optional.into_iter().filter_map(|(field, value)| Some((field, json!(value?))));
        Ok(given.chain([("urls", json!([from]))]).collect())
    }

    fn begin(&self, call: &Call<'_>, remote: &Value) -> Result<String, CtlError> {
        let (queues, exchanges) = (self.list(call, Kind::Queues)?, self.list(call, Kind::Exchanges)?);
        let is_shared =
            |it: &&Value| it["durable"] == true && it["exclusive"] != true && !has_prefix(it, &OWN_QUEUES);
        let queues: Vec<_> = queues.iter().filter(is_shared).map(name_of).collect();
        let is_copied = |it: &&Value| {
            let is_missing_in_qpidd = remote["protocol"] == "0-10" && name_of(it) == "amq.headers";
            let is_own = name_of(it).is_empty() || has_prefix(it, &OWN_EXCHANGES) || is_missing_in_qpidd;
            COPYING_TYPES.iter().any(|kind| it["type"] == *kind) && it["internal"] != true && !is_own
        };
        let exchanges: Vec<_> = exchanges.iter().filter(is_copied).map(name_of).collect();
        if queues.is_empty() && exchanges.iter().all(|name| name.starts_with("amq.")) {
            return Err(unmet(format!(
                "virtual host {:?} has no durable queues and no exchanges: import the definitions first",
                self.vhost
            )));
        }
        // The queue bridges come first, because the exchange bridges leave out the queues that have one.
        let of_queues = queues.iter().map(|name| {
            (bridge_name(QUEUE_PREFIX, name), json!({ "from": { "remote": remote, "queue": name }, "to": { "queue": name }, "when": "consumers" }))
        });
        let of_exchanges = exchanges.iter().map(|name| {
            let from = json!({ "remote": remote, "exchange": name, "keys": "follow" });
            (
                bridge_name(EXCHANGE_PREFIX, name),
                json!({ "from": from, "to": { "exchange": name }, "skip_bridged_queues": true }),
            )
        });
        for (name, definition) in of_queues.chain(of_exchanges) {
            call.api.put(&format!("bridges/{}/{}", segment(&self.vhost), segment(&name)), &definition)?;
            eprintln!("set bridge {name:?}");
        }
        self.check_started(call)?;
        let (queues, exchanges) = (queues.len(), exchanges.len());
        let text = format!(
            "bridged queues: {queues}; bridged exchanges: {exchanges}\n\
             Now move the consumers, move the publishers, and run this command with --finish."
        );
        Ok(call.done(&json!({ "queues": queues, "exchanges": exchanges }), &text))
    }

    fn check_started(&self, call: &Call<'_>) -> Result<(), CtlError> {
        let began = Instant::now();
        loop {
            let mut bridges = self.bridges(call)?;
            bridges.retain(|it| it["state"] == "starting" || it["state"] == "retrying");
            let Some(first) = bridges.first() else { return Ok(()) };
            if bridges.iter().all(|it| it["state"] == "retrying") || began.elapsed() >= START_TIMEOUT {
                let (count, first) = (bridges.len(), obstacle(first).unwrap_or_default());
                return Err(unmet(format!("the bridges were set, but {count} of them do not run; {first}")));
            }
            sleep(POLL_EVERY);
        }
    }

    fn list(&self, call: &Call<'_>, kind: Kind) -> Result<Vec<Value>, CtlError> {
        Ok(rows_of(&call.api.get(&kind.path(Some(&self.vhost)))?).to_vec())
    }

    /// The bridges of the migration. Those of exchanges come first.
    fn bridges(&self, call: &Call<'_>) -> Result<Vec<Value>, CtlError> {
        let mut bridges = self.list(call, Kind::Bridges)?;
        bridges.retain(|it| it["origin"] == "api" && has_prefix(it, &[QUEUE_PREFIX, EXCHANGE_PREFIX]));
        bridges.sort_by_key(|it| has_prefix(it, &[QUEUE_PREFIX]));
        Ok(bridges)
    }

    fn end(&self, call: &Call<'_>) -> Result<String, CtlError> {
        let bridges = self.bridges(call)?;
        if bridges.is_empty() {
            return Err(unmet(format!(
                "virtual host {:?} has no migration, or it is finished already",
                self.vhost
            )));
        }
        for bridge in bridges.iter().filter(|it| it["definition"]["when"] == "consumers") {
            // The masked password keeps the stored one.
            let mut definition = bridge["definition"].clone();
            definition["when"] = json!("always");
            call.api.put(&path_of(bridge), &definition)?;
        }
        let bridges = self.wait_until_quiet(call)?;
        for bridge in &bridges {
            call.api.delete(&path_of(bridge))?;
        }
        let text = format!(
            "the migration is finished; deleted bridges: {}\nQueues that exist only on the old broker were not checked.",
            bridges.len()
        );
        let output = call.done(&json!({ "deleted": bridges.len() }), &text);
        let is_parking =
            |it: &&Value| has_prefix(it, &["bridge.migrate."]) && it["messages"].as_u64() > Some(0);
        match self.list(call, Kind::Queues)?.iter().find(is_parking) {
            Some(queue) => Err(CtlError::Unmet {
                output,
                reason: format!("undeliverable messages are in the queue {:?}", name_of(queue)),
            }),
            None => Ok(output),
        }
    }

    fn wait_until_quiet(&self, call: &Call<'_>) -> Result<Vec<Value>, CtlError> {
        let (began, mut quiet_since, mut forwarded, mut shown) =
            (Instant::now(), Instant::now(), None, String::new());
        loop {
            let bridges = self.bridges(call)?;
            let counts = Some(bridges.iter().map(|it| it["forwarded"].clone()).collect::<Vec<_>>());
            let has_moved = forwarded.is_some() && forwarded != counts;
            let found = bridges
                .iter()
                .find_map(obstacle)
                .or_else(|| has_moved.then(|| "messages still arrive from the old broker".to_owned()));
            forwarded = counts;
            if let Some(found) = found {
                quiet_since = Instant::now();
                if found != shown {
                    eprintln!("waiting: {}", found.replace(char::is_control, "?"));
                    shown = found;
                }
                if began.elapsed().as_secs() >= self.timeout.into() {
                    return Err(unmet(format!(
                        "not finished after {} s: {shown}; repeat the command to keep waiting",
                        self.timeout
                    )));
                }
            } else if bridges.is_empty() || quiet_since.elapsed() >= QUIET_FOR {
                return Ok(bridges);
            }
            sleep(POLL_EVERY);
        }
    }
}
