//! A configuration that is read again, on SIGHUP or since its file has changed: all of it or nothing, in words that people
//! read.

use crate::http::{Answer, Http};
use crate::socket::Socket;
use fairlead_tests::Broker;
use rustix::process::Signal;

#[test]
fn a_file_that_contradicts_what_lives_is_refused_as_a_whole() {
    let before = "topology: {exchanges: [{name: orders, type: topic}]}\n";
    let broker = Broker::start_with(before).expect("a broker");
    let after = "users: [{name: ann, password: s3cret}]\n\
                 topology: {exchanges: [{name: orders, type: direct}], queues: [{name: q}]}\n";
    let told = broker.reload(after).unwrap();
    let line = told.lines().find(|line| line.contains("ERROR")).expect("a line");
    for words in [
        "configuration not reloaded, nothing has changed",
        "exchange 'orders'",
        "exists with type topic, but is declared with type direct",
    ] {
        assert!(line.contains(words), "{line}");
    }
    // guest is still there, ann is not.
    Socket::open(&broker, 0);
    Socket::new(&broker).log_in("ann", "s3cret");
    broker.await_log(|log| log.contains("unknown user")).unwrap();
    assert!(!broker.log().contains("reloaded users"), "{}", broker.log());
}

#[test]
fn changes_are_told_as_they_were_written_and_the_level_is_taken() {
    let broker = Broker::start_with("timeouts: {drain: 20 s}\n").expect("a broker");
    let told = broker
        .reload("timeouts: {drain: 0}\nauthentication: {mechanisms: [PLAIN, ANONYMOUS]}\nlogging: {level: warn}\n")
        .unwrap();
    for line in [
        "reloaded authentication.mechanisms: [EXTERNAL, SCRAM-SHA-256, SCRAM-SHA-1, PLAIN, AMQPLAIN] -> [PLAIN, ANONYMOUS]\n",
        "reloaded logging.level: info -> warn\n",
        "reloaded timeouts.drain: 20 s -> 0\n",
    ] {
        assert!(told.contains(line), "{told}");
    }
    // The broker sets the level after it logs the changes, which the new level would hide. Reloads run one
    // at a time, so the error of a second reload shows that the first has finished.
    let refusal = broker.reload("limits: {quues: 10}\n").unwrap();
    assert!(refusal.contains("configuration not reloaded"), "{refusal}");
    let before = broker.log().len();
    Socket::open(&broker, 0);
    Socket::new(&broker).log_in("guest", "wrong");
    let log = broker.await_log(|log| log[before..].contains("WARN login refused")).unwrap();
    assert!(!log[before..].contains("INFO"), "{log}");
}

#[test]
fn of_many_changes_the_first_are_listed_and_the_others_counted() {
    let broker = Broker::start_with("limits: {queues: 1000}\n").expect("a broker");
    let queues: String = (0..250).map(|number| format!("  - {{name: q{number}}}\n")).collect();
    let told = broker.reload(&format!("limits: {{queues: 1000}}\ntopology:\n  queues:\n{queues}")).unwrap();
    assert_eq!(told.matches("INFO reloaded ").count(), 101, "{told}");
    assert!(told.contains("INFO reloaded 150 more changes, which are not listed\n"), "{told}");
    assert!(told.contains("configuration reloaded changes=250"), "{told}");
}

fn get(broker: &Broker, path: &str) -> Answer {
    Http::to(broker).ask(&format!("GET {path}"), &["Host: localhost"], "")
}

#[test]
fn a_file_that_has_changed_is_read_without_a_signal() {
    let broker = Broker::start_with("limits: {queues: 10}\n").expect("a broker");
    let shown = |path: &str| {
        let answer = get(&broker, path);
        assert_eq!(answer.status, 200, "{answer:?}");
        answer.body
    };
    let before = shown("/api/configuration");
    assert!(before.contains("\"error\":null") && before.contains("\"waiting_for_restart\":[]"), "{before}");

    broker.write_configuration("limits: {quues: 10}\nusers: [{name: ann, password: s3cret}]\n").unwrap();
    broker.await_log(|log| log.contains("not reloaded")).unwrap();
    let refused = shown("/api/configuration");
    assert!(refused.contains("broker.yaml:1:10: limits.quues: unknown key"), "{refused}");
    assert!(shown("/metrics").contains("\nfairlead_configuration_refused 1\n"));

    broker.write_configuration("limits: {queues: 20}\nusers: [{name: ann, password: s3cret}]\n").unwrap();
    broker.await_log(|log| log.contains("configuration reloaded")).unwrap();
    let after = shown("/api/configuration");
    for words in
        ["\"error\":null", "\"waiting_for_restart\":[\"limits.queues\"]", "broker.yaml\",\"sha256\":\""]
    {
        assert!(after.contains(words), "{words}: {after}");
    }
    assert!(!refused.contains("s3cret") && !after.contains("s3cret"));
    let metrics = shown("/metrics");
    for line in ["fairlead_configuration_refused 0", "fairlead_configuration_waiting_for_restart 1"] {
        assert!(metrics.lines().any(|found| found == line), "{metrics}");
    }
    Socket::new(&broker).log_in("ann", "s3cret");

    broker.write_configuration("management: {trust_loopback: false}\nusers: []\n").unwrap();
    broker.await_log(|log| log.contains("trust_loopback: true -> false\n")).unwrap();
    assert_eq!(get(&broker, "/api/configuration").status, 401, "at once");
}

#[test]
fn a_broker_that_leaves_is_not_ready_and_serves() {
    let mut broker = Broker::start_with("timeouts: {leave: 1 h}\n").expect("a broker");
    assert_eq!(get(&broker, "/health/ready").status, 200);
    broker.signal(Signal::TERM).unwrap();
    broker.await_log(|log| log.contains("still serving clients")).unwrap();
    let ready = get(&broker, "/health/ready");
    assert!(ready.status == 503 && ready.body.contains("\"reason\":\"draining\""), "{ready:?}");
    assert_eq!(get(&broker, "/health/live").status, 200);
    drop(Socket::open(&broker, 0));
    // Told once more, it does not wait for the hour's end.
    assert!(broker.terminate().unwrap().success());
}
