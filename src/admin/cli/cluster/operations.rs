//! Commands that start an operation of the cluster, and show its progress on standard error. The cluster
//! continues if the command is interrupted, and repeating the command is harmless.

use crate::api::{Api, CtlError};
use clap::Args;
use fairlead_api::cluster::{Cluster, ClusterNode, Duty, Group, NodeState};
use serde_json::{Value, json};
use std::collections::BTreeSet;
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
        pending: impl Fn(&Cluster) -> Result<Option<String>, CtlError>,
    ) -> Result<Value, CtlError> {
        let (began, mut last, mut since) = (Instant::now(), None, Instant::now());
        loop {
            let response = api.get("cluster")?;
            let status = api.parse(&response)?;
            let work = pending(&status)?.map(|work| work + &absent_nodes(&status));
            if work != last {
                work.iter().for_each(|work| eprintln!("waiting: {work}"));
                (last, since) = (work, Instant::now());
            }
            match &last {
                None if since.elapsed() >= steady => return Ok(response),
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

/// Names the nodes that are not up, because an operation may be waiting for them.
fn absent_nodes(status: &Cluster) -> String {
    let absent = status.nodes.iter().filter(|node| !node.is_up());
    absent.filter_map(|node| Some(format!("; {} is {}", node.name, json!(node.state).as_str()?))).collect()
}

/// The status of a node whose drain or removal is in progress.
fn node_of<'a>(status: &'a Cluster, name: &str, duties: &[Duty]) -> Result<&'a ClusterNode, CtlError> {
    let node = status.nodes.iter().find(|node| node.name == name);
    node.filter(|node| duties.contains(&node.duty))
        .ok_or_else(|| unmet(format!("node {name:?} was resumed or removed by another command")))
}

pub(super) fn drain(api: &Api, name: &str, wait: Wait) -> Result<Value, CtlError> {
    api.post("cluster/drain", &json!({ "name": name }))?;
    wait.until(api, Duration::ZERO, |status| {
        let led = node_of(status, name, &[Duty::Drained, Duty::Leaving])?.leaderships;
        let leaderless = status.groups.iter().filter(|group| group.leader.is_none()).count();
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
    let pending = |status: &Cluster| {
        let node = node_of(status, name, &[Duty::Leaving])?;
        Ok(match (node.replicas, node.local_durable_queues) {
            (_, queues @ 1..) => Some(format!("{name} has {queues} durable local queues{}", moves(status))),
            (replicas @ 1.., _) => Some(format!("{name} has {replicas} replicas")),
            _ if node.state != NodeState::Down => Some(format!("{name} has no replicas left; stop it now")),
            _ => None,
        })
    };
    wait.until(api, Duration::ZERO, pending).map(drop)
}

/// Describes the progress of the moves, and the first one that has failed.
fn moves(status: &Cluster) -> String {
    let copied: u64 = status.moves.iter().map(|it| it.copied).sum();
    let problem = status.moves.iter().find_map(|it| {
        Some(format!("; the last attempt for {} failed: {}", json!(it.name), it.problem.as_ref()?))
    });
    let copied = (copied > 0).then(|| format!("; {copied} messages are copied"));
    copied.into_iter().chain(problem).collect()
}

/// The virtual host and the name of each queue that is replicated, or of each that is not.
fn queue_names(api: &Api, replicated: bool) -> Result<BTreeSet<(String, String)>, CtlError> {
    let list = api.get("queues?columns=vhost,name,group")?;
    let selected = list.as_array().into_iter().flatten().filter(|it| it["group"].is_u64() == replicated);
    Ok(selected.filter_map(|it| Some((it["vhost"].as_str()?.into(), it["name"].as_str()?.into()))).collect())
}

/// Waits until no selected queue is moving. Returns the answer to the request, with the number of queues that have moved.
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
    let local = queue_names(api, false)?;
    let mut answer = api.post("cluster/replicate", &request)?;
    let vhost = vhost.or(queues.first().map(|_| "/"));
    let is_selected = |host: &str, name: &str| {
        vhost.is_none_or(|vhost| host == vhost) && (queues.is_empty() || queues.iter().any(|it| it == name))
    };
    wait.until(api, Duration::ZERO, |status| {
        // The status lists only some moves, so the others may be selected ones.
        let others = status.moves.iter().filter(|it| !is_selected(&it.vhost, &it.name)).count();
        let left = status.moving_queues.saturating_sub(others);
        Ok((left > 0).then(|| format!("{left} queues have yet to move{}", moves(status))))
    })?;
    // A move also ends when its queue is deleted, for example with its node.
    let replicated = queue_names(api, true)?;
    let moved = local.intersection(&replicated).filter(|(host, name)| is_selected(host, name)).count() as u64;
    if let Some(requested) = answer["queues"].as_u64().filter(|requested| moved < *requested) {
        let reason =
            format!("{} of {requested} queues were deleted before they had moved", requested - moved);
        if !queues.is_empty() {
            return Err(unmet(reason));
        }
        eprintln!("warning: {reason}");
        answer["queues"] = moved.into();
    }
    Ok(answer)
}

pub(super) fn rebalance(api: &Api, wait: Wait) -> Result<Value, CtlError> {
    let is_moving =
        |group: &&Group| group.replicas.len() > 3 || group.replicas.iter().any(|it| !it.voter || !it.current);
    wait.until(api, STEADY_FOR, |status| {
        let group = status.groups.iter().find(is_moving);
        Ok(group.map(|group| format!("a replica of group {} is moving or behind", group.id)))
    })?;
    api.post("rebalance/queues", &json!({}))?;
    wait.until(api, Duration::ZERO, |status| {
        let misled =
            status.groups.iter().filter(|group| group.leader.as_ref() != Some(&group.preferred)).count();
        Ok((misled > 0).then(|| format!("{misled} groups are not led by their preferred node")))
    })
}
