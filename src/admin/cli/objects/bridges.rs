//! `fairlead ctl bridges`.

use super::migrate::{Migrate, is_forward};
use super::{Call, Confirmation, Filter, Kind, Named, not_empty, object, rows_of, standard_input};
use crate::api::{CtlError, segment};
use clap::Subcommand;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The most bytes that are read from standard input.
const DEFINITION_BYTES: u64 = 1 << 20;
const START_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub enum Bridges {
    /// List the bridges of all origins with their state
    List(Filter),
    /// Create or replace a bridge
    Set {
        #[command(flatten)]
        bridge: Named,
        /// The definition as a JSON object; - is standard input, which keeps a password off the command line
        definition: String,
        /// Create the bridge paused
        #[arg(long)]
        paused: bool,
    },
    /// Delete a bridge and its buffer queue
    Delete {
        #[command(flatten)]
        bridge: Named,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Stop a bridge until it is resumed; its buffer queue stays
    Pause(Named),
    /// Start a paused bridge
    Resume {
        /// The bridge's name
        #[arg(value_parser = not_empty, required_unless_present = "all")]
        name: Option<String>,
        /// Resume all paused bridges
        #[arg(long, conflicts_with = "name")]
        all: bool,
        /// The virtual host [default: /, or all virtual hosts with --all]
        #[arg(long, value_parser = not_empty)]
        vhost: Option<String>,
        /// Wait until the bridges run; the exit code is 3 if one does not
        #[arg(long)]
        wait: bool,
    },
    /// Reconnect a bridge, or run a finished one again
    Restart(Named),
    /// Move a virtual host off a running RabbitMQ or qpidd without downtime
    Migrate(Migrate),
}

impl Bridges {
    pub fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Bridges::List(filter) => call.list(Kind::Bridges, filter),
            Bridges::Set { bridge, definition, paused } => {
                let path = format!("{}?paused={paused}", bridge.path(Kind::Bridges));
                call.put(&path, &read_definition(definition)?, &bridge.words("bridge"))
            }
            Bridges::Delete { bridge, confirmation } => {
                confirmation.delete(call, &bridge.path(Kind::Bridges), &bridge.words("bridge"))
            }
            Bridges::Pause(bridge) => act(call, bridge, ("pause", "paused")),
            Bridges::Resume { name: Some(name), vhost, wait, .. } => {
                let bridge =
                    Named { name: name.clone(), vhost: vhost.clone().unwrap_or_else(|| "/".to_owned()) };
                let output = act(call, &bridge, ("resume", "resumed"))?;
                if *wait {
                    wait_until_resumed(call, Some(&bridge.vhost), |it| name_of(it) == name)?;
                }
                Ok(output)
            }
            Bridges::Resume { name: None, vhost, wait, .. } => {
                let output = resume_all(call, vhost.as_deref())?;
                // This includes the bridges that an earlier attempt has resumed. `migrate` checks its own.
                if *wait {
                    wait_until_resumed(call, vhost.as_deref(), |it| !is_forward(it))?;
                }
                Ok(output)
            }
            Bridges::Restart(bridge) => act(call, bridge, ("restart", "restarted")),
            Bridges::Migrate(migrate) => migrate.run(call),
        }
    }
}

/// This is not a parser of clap, because clap's error would repeat the definition with its password.
fn read_definition(given: &str) -> Result<Value, CtlError> {
    let (file, bytes) = if given == "-" {
        ("standard input", standard_input(DEFINITION_BYTES)?)
    } else {
        ("the definition", given.into())
    };
    let value = fairlead_api::definitions_text(&bytes).and_then(|text| {
        if text.trim_start().starts_with('{') {
            object(&text)
        } else {
            Err("expected a JSON object".to_owned())
        }
    });
    value.map_err(|reason| CtlError::File { file: file.into(), reason })
}

fn act(call: &Call<'_>, bridge: &Named, (action, done): (&str, &str)) -> Result<String, CtlError> {
    call.api.post(&format!("{}/{action}", bridge.path(Kind::Bridges)), &json!({}))?;
    Ok(call.done(&json!({}), &format!("{done} {}", bridge.words("bridge"))))
}

fn resume_all(call: &Call<'_>, vhost: Option<&str>) -> Result<String, CtlError> {
    let all = call.api.get(&Kind::Bridges.path(vhost))?;
    let paused: Vec<_> = rows_of(&all).iter().filter(|bridge| bridge["paused"] == true).collect();
    for bridge in &paused {
        call.api.post(&format!("{}/resume", path_of(bridge)), &json!({}))?;
    }
    Ok(call.done(&json!({ "resumed": paused.len() }), &format!("resumed bridges: {}", paused.len())))
}

fn wait_until_resumed(
    call: &Call<'_>,
    vhost: Option<&str>,
    is_chosen: impl Fn(&Value) -> bool,
) -> Result<(), CtlError> {
    let path = Kind::Bridges.path(vhost);
    wait_until_started("resumed", || {
        Ok(rows_of(&call.api.get(&path)?).iter().filter(|it| is_chosen(it)).cloned().collect())
    })
}

/// Waits until the listed bridges have connected, and have bound their buffers. `done` says what has happened to them.
pub(super) fn wait_until_started(
    done: &str,
    list: impl Fn() -> Result<Vec<Value>, CtlError>,
) -> Result<(), CtlError> {
    let began = Instant::now();
    loop {
        let mut bridges = list()?;
        bridges.retain(|it| it["state"] == "starting" || it["state"] == "retrying");
        let Some(first) = bridges.first().and_then(trouble) else { return Ok(()) };
        if bridges.iter().all(|it| it["state"] == "retrying") || began.elapsed() >= START_TIMEOUT {
            let reason =
                format!("the bridges were {done}, but {} of them do not run; {first}", bridges.len());
            return Err(CtlError::Unmet { output: String::new(), reason });
        }
        std::thread::sleep(POLL_EVERY);
    }
}

/// Describes a bridge that is neither running nor idle.
pub(super) fn trouble(bridge: &Value) -> Option<String> {
    let state = bridge["state"].as_str().unwrap_or_default();
    let cause = bridge["error"].as_str().map(|error| format!(": {error}")).unwrap_or_default();
    (!["running", "idle"].contains(&state)).then(|| format!("bridge {:?} is {state}{cause}", name_of(bridge)))
}

/// The name of an object from a list.
pub(super) fn name_of(object: &Value) -> &str {
    object["name"].as_str().unwrap_or_default()
}

/// The path of a bridge from a list.
pub(super) fn path_of(bridge: &Value) -> String {
    let [vhost, name] = ["vhost", "name"].map(|field| segment(bridge[field].as_str().unwrap_or_default()));
    format!("bridges/{vhost}/{name}")
}
