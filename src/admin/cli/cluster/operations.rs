//! Commands that start an operation of the cluster, and show its progress on standard error. The cluster
//! continues if the command is interrupted, and repeating the command is harmless.

use crate::api::{Api, CtlError};
use clap::Args;
use serde_json::{Value, json};
use std::thread::sleep;
use std::time::{Duration, Instant};

const POLL_EVERY: Duration = Duration::from_millis(200);
/// The planner begins a move as soon as the last one has ended, so a balanced state has to last this long.
const STEADY_FOR: Duration = Duration::from_secs(1);

/// How long a command waits.
#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Stop waiting after this many seconds, with exit code 3; the cluster continues the operation
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    timeout: u32,
}

fn unmet(reason: String) -> CtlError {
    CtlError::Unmet { output: String::new(), reason }
}

impl Wait {
    /// Reads the status until `pending` has named nothing for `steady`. Returns the last status.
    fn until(
        self,
        api: &Api,
        steady: Duration,
        pending: impl Fn(&Value) -> Result<Option<String>, CtlError>,
    ) -> Result<Value, CtlError> {
        let (began, mut last, mut since) = (Instant::now(), None, Instant::now());
        loop {
            let status = api.get("cluster")?;
            let work = pending(&status)?.map(|work| work + &absent_nodes(&status));
            if work != last {
                work.iter().for_each(|work| eprintln!("waiting: {work}"));
                (last, since) = (work, Instant::now());
            }
            match &last {
                None if since.elapsed() >= steady => return Ok(status),
                Some(work) if began.elapsed().as_secs() >= self.timeout.into() => {
                    return Err(unmet(format!(
                        "not finished after {} s: {work}; repeat the command to keep waiting",
                        self.timeout
                    )));
                }
                None | Some(_) => sleep(POLL_EVERY),
            }
        }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Names the nodes that are not up, because an operation may be waiting for them.
fn absent_nodes(status: &Value) -> String {
    let absent = items(&status["nodes"]).filter(|node| node["state"] != "up");
    absent
        .filter_map(|node| Some(format!("; {} is {}", node["name"].as_str()?, node["state"].as_str()?)))
        .collect()
}

/// The status of a node whose drain or removal is in progress.
fn node_of<'a>(status: &'a Value, name: &str, duties: &[&str]) -> Result<&'a Value, CtlError> {
    let node = items(&status["nodes"]).find(|node| node["name"] == name);
    node.filter(|node| duties.iter().any(|duty| node["duty"] == *duty))
        .ok_or_else(|| unmet(format!("node {name:?} was resumed or removed by another command")))
}

pub(super) fn drain(api: &Api, name: &str, wait: Wait) -> Result<Value, CtlError> {
    api.post("cluster/drain", &json!({ "name": name }))?;
    wait.until(api, Duration::ZERO, |status| {
        let led = node_of(status, name, &["drained", "leaving"])?["leaderships"].as_u64().unwrap_or(0);
        let leaderless = items(&status["groups"]).filter(|group| group["leader"].is_null()).count();
        Ok(match (led, leaderless) {
            (0, 0) => None,
            (0, _) => Some(format!("{leaderless} groups have no leader")),
            _ => Some(format!("{name} leads {led} groups")),
        })
    })
}

/// Returns when the node has no data that the cluster needs, and has stopped.
pub(super) fn evacuate(api: &Api, name: &str, shrink: bool, wait: Wait) -> Result<(), CtlError> {
    if api.get("cluster")?["name"] == name {
        return Err(unmet(format!("--url is node {name:?} itself, expected the URL of a node that stays")));
    }
    api.post("cluster/remove", &json!({ "name": name, "shrink": shrink }))?;
    let pending = |status: &Value| {
        let node = node_of(status, name, &["leaving"])?;
        Ok(match (&node["replicas"], &node["local_durable_queues"]) {
            (_, queues) if queues != 0 => {
                Some(format!("{name} has {queues} durable local queues{}", moves(status)))
            }
            (replicas, _) if replicas != 0 => Some(format!("{name} has {replicas} replicas")),

            _ if node["state"] != "down" => Some(format!("{name} has no replicas left; stop it now")),
            _ => None,
        })
    };
    wait.until(api, Duration::ZERO, pending).map(drop)
}

/// Describes the progress of the moves, and the first one that has failed.
fn moves(status: &Value) -> String {
    let copied: u64 = items(&status["moves"]).filter_map(|it| it["copied"].as_u64()).sum();
    let problem = items(&status["moves"]).find_map(|it| {
        Some(format!("; the last attempt for {} failed: {}", it["name"], it["problem"].as_str()?))
    });
    let copied = (copied > 0).then(|| format!("; {copied} messages are copied"));
    copied.into_iter().chain(problem).collect()
}

/// Returns the answer to the request when the selected queues have moved.
pub(super) fn replicate(
    api: &Api,
    vhost: Option<&str>,
    queues: &[String],
    wait: Wait,
) -> Result<Value, CtlError> {
    let mut request = json!({});
    if let Some(vhost) = vhost {
        request["vhost"] = vhost.into();
    }
    if !queues.is_empty() {
        request["queues"] = queues.into();
    }
    let answer = api.post("cluster/replicate", &request)?;
    let vhost = vhost.or(queues.first().map(|_| "/"));
    let is_selected = |it: &&Value| {
        vhost.is_none_or(|vhost| it["vhost"] == vhost)
            && (queues.is_empty() || queues.iter().any(|name| it["name"] == **name))
    };
    wait.until(api, Duration::ZERO, |status| {
        // The status lists only some moves, so the others may be selected ones.
        let others = items(&status["moves"]).filter(|it| !is_selected(it)).count() as u64;
        let left = status["moving_queues"].as_u64().unwrap_or(0).saturating_sub(others);
        Ok((left > 0).then(|| format!("{left} queues have yet to move{}", moves(status))))
    })?;
    Ok(answer)
}

pub(super) fn rebalance(api: &Api, wait: Wait) -> Result<Value, CtlError> {
    // A single broker accepts the request, but has no status.
    api.get("cluster")?;
    let is_moving = |group: &&Value| {
        items(&group["replicas"]).count() > 3
            || items(&group["replicas"]).any(|it| it["voter"] == false || it["current"] == false)
    };
    wait.until(api, STEADY_FOR, |status| {
        let group = items(&status["groups"]).find(is_moving);
        Ok(group.map(|group| format!("a replica of group {} is moving or behind", group["id"])))
    })?;
    api.post("rebalance/queues", &json!({}))?;
    wait.until(api, Duration::ZERO, |status| {
        let misled = items(&status["groups"]).filter(|group| group["leader"] != group["preferred"]).count();
        Ok((misled > 0).then(|| format!("{misled} groups are not led by their preferred node")))
    })
}
