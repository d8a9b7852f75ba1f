//! Health checks, the status, and the commands that wait for the broker or stop it.

use super::call::{Call, number};
use super::output::print;
use super::{Command, Exit, Failure, Outcome};
use crate::api::CtlError;
use fairlead_api::RABBITMQ_VERSION;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

pub(super) const COMMANDS: &[Command] = &[
    ("alarms", alarms),
    ("await_online_nodes COUNT", await_online_nodes),
    ("await_startup", |call| await_service(call, 300)),
    ("check_alarms", |call| check_alarms(call, "alarms, local or clusterwide")),
    ("check_local_alarms", |call| check_alarms(call, "local alarms")),
    ("check_port_connectivity [--address=ADDRESS]", check_port_connectivity),
    ("check_port_listener PORT", |call| check_listener(call, "port", "on")),
    ("check_protocol_listener PROTOCOL", |call| check_listener(call, "protocol", "for")),
    ("check_running", |call| {
        check_running(call, &format!("Checking if RabbitMQ is running on node {} ...", call.node))
    }),
    ("check_virtual_hosts", check_virtual_hosts),
    ("cluster_status", cluster_status),
    ("is_running", |call| check_running(call, &format!("Asking node {} for its status ...", call.node))),
    ("listeners", listeners),
    ("node_health_check", |call| {
        check(call, &["is-in-service"]).and_then(|()| call.output.message("Health check passed"))
    }),
    ("ping", ping),
    ("server_version", server_version),
    ("shutdown [--wait]", |call| stop(call, &format!("Shutting down RabbitMQ node {} ...", call.node))),
    ("start_app", |call| {
        call.output.banner(&format!("Starting node {} ...", call.node)).and_then(|()| await_service(call, 60))
    }),
    ("status [--unit=UNIT]", status),
    ("stop [PID_FILE]", |call| stop(call, &format!("Stopping and halting node {} ...", call.node))),
    ("version", |call| call.output.value(RABBITMQ_VERSION)),
    ("wait [PID_FILE] [--pid=PID]", wait),
];

const POLL_EVERY: Duration = Duration::from_millis(100);

/// Runs one of the API's health checks.
fn check(call: &Call<'_>, path: &[&str]) -> Outcome {
    call.get(&[&["health/checks"], path].concat()).map(drop).map_err(|failure| {
        let reason = serde_json::from_str::<Value>(&failure.message).ok();
        let reason = reason.as_ref().and_then(|body| body["reason"].as_str());
        Failure { message: reason.unwrap_or(&failure.message).to_owned(), ..failure }
    })
}

fn retry(timeout: Duration, attempt: impl Fn() -> Outcome) -> Outcome {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt() {
            Ok(()) => return Ok(()),
            Err(failure) if Instant::now() >= deadline => {
                return Err(Exit::Timeout.because(format!(
                    "timeout after {} s: {}",
                    timeout.as_secs(),
                    failure.message
                )));
            }
            Err(_) => std::thread::sleep(POLL_EVERY),
        }
    }
}

fn await_service(call: &Call<'_>, seconds: u64) -> Outcome {
    call.socket()?;
    retry(call.timeout_or(seconds), || check(call, &["is-in-service"]))?;
    call.output.done()
}

fn wait(call: &Call<'_>) -> Outcome {
    call.output
        .banner(&format!("Waiting for applications 'rabbit_and_plugins' to start on node {}", call.node))?;
    await_service(call, 10)
}

fn running_nodes(call: &Call<'_>) -> Outcome<(Vec<Value>, Vec<Value>)> {
    let nodes = call.list(&["nodes"])?;
    // Scripts look for the name that the other commands print.
    let name = |node: &Value| if nodes.len() == 1 { call.node.as_str().into() } else { node["name"].clone() };
    Ok((
        nodes.iter().map(name).collect(),
        nodes.iter().filter(|node| node["running"] == true).map(name).collect(),
    ))
}

fn await_online_nodes(call: &Call<'_>) -> Outcome {
    let (count, timeout): (usize, _) = (number(Some(call.word(0)), "COUNT")?, call.timeout_or(300));
    let (node, seconds) = (&call.node, timeout.as_secs());
    call.output.banner(&format!(
        "Will wait for at least {count} nodes to join the cluster of {node}. Timeout: {seconds} seconds."
    ))?;
    retry(timeout, || match running_nodes(call)?.1.len() {
        running if running < count => {
            Err(Exit::Timeout.because(format!("{running} of {count} nodes are running")))
        }
        _ => Ok(()),
    })
    .map_err(|failure| Exit::Software.because(failure.message))?;
    call.output.done()
}

fn ping(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Will ping {}. This checks that the broker has started.", call.node))?;
    call.get(&["whoami"])?;
    call.output.message("Ping succeeded")
}

fn check_running(call: &Call<'_>, banner: &str) -> Outcome {
    call.output.banner(banner)?;
    check(call, &["is-in-service"])?;
    let text = format!("RabbitMQ on node {} is fully booted and running", call.node);
    // RabbitMQ prints this line even in silent mode.
    if call.output.is_json() { call.output.message(&text) } else { print(&text) }
}

fn check_virtual_hosts(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Checking if all vhosts are running on node {} ...", call.node))?;
    check(call, &["virtual-hosts"])?;
    call.output.message(&format!("Node {} reported all vhosts as running", call.node))
}

/// The resources that have an alarm, each with its node.
fn alarms_of(nodes: &[Value]) -> Vec<Value> {
    let of_node = |node: &Value| {
        let raised = [("mem_alarm", "memory"), ("disk_free_alarm", "disk")]
            .into_iter()
            .filter(|(flag, _)| node[flag] == true);
        raised
            .map(
                |(_, resource)| json!({"type": "resource_limit", "resource": resource, "node": node["name"]}),
            )
            .collect::<Vec<_>>()
    };
    nodes.iter().flat_map(of_node).collect()
}

fn describe_alarms(alarms: &[Value]) -> String {
    let describe =
        |alarm: &Value| format!("{} alarm on node {}", alarm["resource"], alarm["node"]).replace('"', "");
    if alarms.is_empty() {
        "(none)".to_owned()
    } else {
        alarms.iter().map(describe).collect::<Vec<_>>().join(", ")
    }
}

fn check_alarms(call: &Call<'_>, which: &str) -> Outcome {
    call.output.banner(&format!("Asking node {} to report any local resource alarms ...", call.node))?;
    check(call, &["local-alarms"])?;
    let others = if call.arguments.command == "check_alarms" {
        alarms_of(&call.list(&["nodes"])?)
    } else {
        Vec::new()
    };
    if !others.is_empty() {
        return Err(Exit::Unavailable.because(describe_alarms(&others)));
    }
    call.output.message(&format!("Node {} reported no {which}", call.node))
}

fn alarms(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Asking node {} to report any known resource alarms ...", call.node))?;
    match &alarms_of(&call.list(&["nodes"])?)[..] {
        [] => call.output.message(&format!("Node {} reported no alarms, local or clusterwide", call.node)),
        alarms => call.output.value(&describe_alarms(alarms)),
    }
}

fn check_listener(call: &Call<'_>, kind: &str, preposition: &str) -> Outcome {
    let (node, wanted) = (&call.node, call.word(0));
    call.output.banner(&format!(
        "Asking node {node} if there's an active listener {preposition} {kind} {wanted} ..."
    ))?;
    check(call, &[&format!("{kind}-listener"), wanted])?;
    call.output.message(&format!("A listener for {kind} {wanted} is running on node {node}."))
}

fn check_port_connectivity(call: &Call<'_>) -> Outcome {
    let node = &call.node;
    call.output.banner(&format!(
        "Testing TCP connections to all active listeners on node {node} using hostname resolution ..."
    ))?;
    let given = call.arguments.option("address").map(str::parse).transpose();
    let given = given.map_err(|_| Exit::Usage.because("invalid --address, expected an IP address"))?;
    let mut ports = Vec::new();
    for listener in call.get(&["overview"])?["listeners"].as_array().into_iter().flatten() {
        let ip = given.or_else(|| listener["ip_address"].as_str()?.parse().ok());
        let ip =
            ip.filter(|ip: &std::net::IpAddr| !ip.is_unspecified()).unwrap_or(Ipv4Addr::LOCALHOST.into());
        let address = SocketAddr::new(ip, listener["port"].as_u64().unwrap_or_default() as u16);
        TcpStream::connect_timeout(&address, call.timeout_or(30))
            .map_err(|error| Exit::Unavailable.because(format!("cannot connect to {address}: {error}")))?;
        ports.push(address.port().to_string());
    }
    call.output.message(&format!(
        "Successfully connected to ports {} on node {node} (using node hostname resolution)",
        ports.join(", ")
    ))
}

fn listeners(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Asking node {} to report its protocol listeners ...", call.node))?;
    let overview = call.get(&["overview"])?;
    if call.output.is_json() {
        return print(
            &json!({"result": "ok", "node": call.node, "listeners": overview["listeners"]}).to_string(),
        );
    }
    overview["listeners"].as_array().into_iter().flatten().try_for_each(|listener| {
        let [address, protocol] =
            ["ip_address", "protocol"].map(|key| listener[key].as_str().unwrap_or_default());
        print(&format!("Interface: {address}, port: {}, protocol: {protocol}", listener["port"]))
    })
}

fn server_version(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Asking node {} for its RabbitMQ version...", call.node))?;
    call.output.value(call.get(&["overview"])?["rabbitmq_version"].as_str().unwrap_or_default())
}

fn status(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Status of node {} ...", call.node))?;
    let overview = call.get(&["overview"])?;
    let own =
        call.list(&["nodes"])?.into_iter().find(|node| node["name"] == overview["node"]).unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (pid, uptime) = (
        text(&own["os_pid"]).parse::<u32>().unwrap_or_default(),
        overview["uptime"].as_u64().unwrap_or_default() / 1000,
    );
    let (totals, is_drained, alarms) =
        (&overview["object_totals"], own["being_drained"] == true, alarms_of(&[own]));
    let [connections, queues, vhosts] =
        [&totals["connections"], &totals["queues"], &call.list(&["vhosts"])?.len().into()].map(Value::clone);
    if call.output.is_json() {
        let mut status = json!({
            "pid": pid, "os": "Linux", "uptime": uptime, "is_under_maintenance": is_drained, "alarms": alarms,
            "totals": {"connection_count": connections, "queue_count": queues, "virtual_host_count": vhosts},
        });
        for name in [
            "rabbitmq_version",
            "product_name",
            "product_version",
            "listeners",
            "disk_free",
            "disk_free_limit",
        ] {
            status[name] = overview[name].clone();
        }
        return print(&status.to_string());
    }
    print(&format!(
        "Runtime\n\nOS PID: {pid}\nOS: Linux\nUptime (seconds): {uptime}\nIs under maintenance?: {is_drained}\nProduct name: Fairlead\n\
         Product version: {}\nRabbitMQ version: {}\nNode name: {}\n\nAlarms\n\n{}\n\nTotals\n\nConnection count: {connections}\n\
         Queue count: {queues}\nVirtual host count: {vhosts}",
        text(&overview["product_version"]),
        text(&overview["rabbitmq_version"]),
        call.node,
        describe_alarms(&alarms),
    ))
}

fn cluster_status(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Cluster status of node {} ...", call.node))?;
    let ((all, running), name) = (running_nodes(call)?, call.get(&["cluster-name"])?["name"].take());
    let alarms = alarms_of(&call.list(&["nodes"])?);
    if call.output.is_json() {
        let status = json!({"cluster_name": name, "disk_nodes": all, "running_nodes": running, "alarms": alarms, "partitions": {}});
        return print(&status.to_string());
    }
    let lines = |names: &[Value]| names.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("\n");
    print(&format!(
        "Basics\n\nCluster name: {}\n\nDisk Nodes\n\n{}\n\nRunning Nodes\n\n{}\n\nAlarms\n\n{}",
        lines(&[name]),
        lines(&all),
        lines(&running),
        describe_alarms(&alarms),
    ))
}

/// The kernel names the process behind the socket, so that a process id from another namespace is never used.
fn stop(call: &Call<'_>, banner: &str) -> Outcome {
    call.output.banner(banner)?;
    let socket = call.socket()?;
    let signal = || {
        let pid = rustix::net::sockopt::socket_peercred(UnixStream::connect(&socket)?)?.pid;
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        Ok::<_, std::io::Error>(pid.as_raw_nonzero())
    };
    let pid = signal().map_err(|error| CtlError::Unreachable { url: String::new(), source: error.into() })?;
    // A process that has ended has an empty command line until its parent collects it.
    retry(call.timeout_or(120), || match std::fs::read(format!("/proc/{pid}/cmdline")) {
        Ok(line) if !line.is_empty() => Err(Exit::Timeout.because("the broker is still stopping")),
        _ => Ok(()),
    })?;
    call.output.done()
}
