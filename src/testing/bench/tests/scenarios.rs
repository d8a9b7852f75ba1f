//! Runs small versions of the scenarios against the real broker, and checks that each succeeds and reports
//! its results.

use serde_json::Value;
use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// Gives each run its own result file, because tests run in parallel.
static RUNS: AtomicU32 = AtomicU32::new(0);

/// Runs a scenario against a Fairlead; gives whether it ended well, and the first of its results.
fn run(scenario: &str, arguments: &[&str]) -> Result<(bool, Value), Box<dyn Error>> {
    let json = Path::new(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("{scenario}-{}.json", RUNS.fetch_add(1, Ordering::Relaxed)));
    let mut command = Command::new(env!("CARGO_BIN_EXE_fairlead-bench"));
    command.args(["run", "--no-pin", "--warm-up", "0.2", "--rounds", "1"]);
    if !arguments.contains(&"--duration") {
        command.args(["--duration", "0.5"]);
    }
    command.args(["--scenario", scenario]).arg("--json").arg(&json);
    command.arg("--binary").arg(fairlead_tests::binary()?).args(arguments);
    let output = command.output()?;
    let document: Value = serde_json::from_slice(&std::fs::read(&json)?)?;
    Ok((output.status.success(), document["results"][0].clone()))
}

/// Runs a scenario and checks that each of `figures` is there and above 0; gives them all.
fn check(scenario: &str, arguments: &[&str], figures: &[&str]) -> Value {
    let (well, result) = run(scenario, arguments).unwrap_or_else(|error| panic!("{scenario}: {error}"));
    assert!(well, "{scenario}: {result}");
    for figure in figures {
        let value = result["median"][figure].as_f64();
        assert!(value.is_some_and(|value| value > 0.0), "{scenario}, {figure}: {result}");
    }
    result["median"].clone()
}

const CONFIRMS: [&str; 3] = ["messages_per_second", "latency_p50_microseconds", "latency_p99_microseconds"];

#[test]
fn persistent_messages_are_confirmed_by_one_publisher_and_by_ten() {
    check("persistent-1", &[], &CONFIRMS);
    check("persistent-100", &["--ack"], &CONFIRMS);
    check("persistent-10x10-quorum", &[], &CONFIRMS);
}

#[test]
fn typical_traffic_flows_over_every_protocol_and_through_replicas() {
    for protocol in ["0-9-1", "0-10", "1.0"] {
        for scenario in ["typical", "typical-persistent", "typical-direct"] {
            check(scenario, &["--protocol", protocol, "--window", "500"], &["messages_per_second"]);
        }
    }
    check("typical-replicated", &["--nodes", "3", "--window", "500"], &["messages_per_second"]);
}

#[test]
fn replicas_are_measured_with_small_windows_and_with_encrypted_links() {
    check("typical-replicated-1", &["--nodes", "3"], &CONFIRMS);
    check("typical-replicated-spread", &["--nodes", "3", "--window", "500"], &["messages_per_second"]);
}

#[test]
fn a_period_that_is_shorter_than_one_confirm_still_has_a_latency() {
    check("typical-replicated-1", &["--nodes", "3", "--duration", "0"], &CONFIRMS);
}

#[test]
fn a_backlog_is_worked_off_message_by_message() {
    check("work-queue-1", &[], &["messages_per_second", "broker_cpu_seconds_per_million"]);
    check("work-queue-100", &[], &["messages_per_second"]);
    check("fair-10-keys", &[], &["messages_per_second"]);
    check("work-queue-10-durable", &[], &["messages_per_second", "syncs_per_second"]);
}

#[test]
fn crowds_publish_and_consume() {
    let figures = ["messages_per_second", "broker_cpu_microseconds_per_message", "latency_p50_microseconds"];
    check("crowd", &[], &figures);
    check("crowd-durable", &[], &figures);
    check("crowd-queues", &[], &figures);
}

#[test]
fn calls_are_counted() {
    for scenario in ["open-close", "bind", "bind-durable", "declare", "declare-durable"] {
        check(scenario, &[], &["operations_per_second", "broker_cpu_seconds_per_million"]);
    }
}

#[test]
fn the_costs_of_many_bindings_and_queues_are_measured() {
    check("headers-10000", &[], &["messages_per_second"]);
    check("first-message", &["--queues", "2000"], &["bytes_each"]);
    check("close-owner", &["--queues", "300"], &["operations_per_second"]);
    let both = ["--messages", "5000", "--interleave", "--scenario", "paged-expiring"];
    check("paged-plain", &both, &["backlog_peak_resident_bytes"]);
}

#[test]
fn the_relay_serves_calls_crowds_and_typical_traffic() {
    for scenario in ["open-close", "bind-durable", "crowd", "crowd-durable", "typical"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_fairlead-bench"));
        command.args(["limit", "--no-pin", "--warm-up", "0.1", "--duration", "0.1", "--rounds", "1"]);
        let output = command.args(["--scenario", scenario]).output().unwrap();
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains("/s"),
            "{output:?}"
        );
    }
}

#[test]
fn messages_go_by_amqp_0_10_too() {
    let rate = ["messages_per_second", "broker_cpu_seconds_per_million"];
    check("1x1-16b", &["--protocol", "0-10"], &rate);
    // A body of more than one frame, and a window that moves.
    check("1x1-64kb", &["--protocol", "0-10", "--ack"], &rate);
    check("fan-out-10", &["--protocol", "0-10", "--window", "1000"], &rate);
    // The latencies exclude messages that a pause of the generator has disturbed, which can be all on a busy machine.
    let figures = check("latency", &["--protocol", "0-10"], &["messages_per_second"]);
    let has_latency = figures["latency_p99_microseconds"].as_f64() > Some(0.0);
    assert_eq!(has_latency, figures["generator_disturbed_share"] != 1.0, "{figures}");
    check("persistent-100", &["--protocol", "0-10", "--ack"], &CONFIRMS);
}

#[test]
fn messages_go_by_amqp_1_0() {
    check("1x1-64kb", &["--protocol", "1.0", "--ack"], &["messages_per_second"]);
    // Several routing keys need a link without a target.
    check("topic-10000", &["--protocol", "1.0"], &["messages_per_second"]);
    check("latency", &["--protocol", "1.0", "--rate", "1000"], &["messages_per_second"]);
    check("persistent-100", &["--protocol", "1.0"], &CONFIRMS);
}

#[test]
fn messages_and_logins_go_by_tls() {
    check("1x1-1kb", &["--transport", "tls"], &["messages_per_second"]);
    check("1x1-1kb", &["--transport", "tls", "--protocol", "0-10"], &["messages_per_second"]);
    check("logins", &["--transport", "tls", "--login-rate", "20", "--rate", "1000"], &["logins_per_second"]);
}

#[test]
fn messages_go_from_one_node_to_another() {
    check("1x1-256b", &["--nodes", "2"], &["messages_per_second", "broker_cpu_seconds_per_million"]);
    let arguments = ["--nodes", "2", "--queues-with-publishers", "--rate", "1000"];
    check("latency", &arguments, &["messages_per_second"]);
}

#[test]
fn three_nodes_are_not_measured_without_replication() {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("replicate-none.yaml");
    std::fs::write(&path, "cluster: {replicate: none}\n").unwrap();
    let argument = format!("--binary-arg=--config={}", path.display());
    let (succeeded, result) = run("persistent-1", &["--nodes", "3", &argument]).unwrap();
    assert!(!succeeded && result.to_string().contains("is not replicated"), "{result}");
}

#[test]
fn a_backlog_outlives_a_kill_and_is_drained() {
    let figures = [
        "start_milliseconds",
        "start_to_health_ready_milliseconds",
        "start_bytes_read",
        "start_resident_bytes",
        "backlog_peak_resident_bytes",
        "drained_per_second",
        "through_empty_queue_per_second",
        "drain_share_of_empty_queue",
    ];
    let median = check("restart", &["--restart-messages", "5000"], &figures);
    assert_eq!(
        median["messages_and_resident_bytes"].as_array().and_then(|points| points.last()?[0].as_u64()),
        Some(5000)
    );
}

#[test]
fn a_large_message_outlives_a_kill() {
    let figures = ["start_milliseconds", "stored_megabytes_per_second", "megabytes_per_second"];
    check("large-restart", &["--large-size", "3000000"], &figures);
}

#[test]
fn an_old_message_is_held_while_others_pass() {
    let figures = ["data_folder_peak_bytes", "messages_per_second", "start_milliseconds"];
    check("unacked-pin", &["--pin-bytes", "4194304"], &figures);
}

#[test]
fn what_takes_too_long_is_ended_with_its_reason() {
    let (well, result) = run("unacked-pin", &["--at-most", "0.2", "--pin-bytes", "1000000000"]).unwrap();
    assert!(!well);
    let error = result["error"].as_str().unwrap();
    assert!(error.contains("not done in"), "{error}");
}

#[test]
fn streams_and_delayed_messages_are_stored_and_read_back() {
    let few = ["--restart-messages", "2000"];
    check("stream", &few, &["messages_per_second", "share_of_quorum_queue"]);
    check("stream-restart", &few, &["drained_per_second"]);
    check("delayed-restart", &few, &["drained_per_second"]);
}
