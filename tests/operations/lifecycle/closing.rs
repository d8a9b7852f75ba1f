//! The log says who closed a connection and why, and what to do about a login that cannot succeed.

use crate::socket::{HEADER, Socket};
use fairlead_tests::Broker;
use rustix::process::Signal;
use std::time::Duration;

/// Waits for a line that has all of these.
#[track_caller]
pub fn await_line(broker: &Broker, words: &[&str]) -> String {
    let has_all = |line: &&str| words.iter().all(|word| line.contains(word));
    let log = broker.await_log(|log| log.lines().any(|line| has_all(&line)));
    log.unwrap_or_else(|log| panic!("no line with {words:?}:\n{log}"))
        .lines()
        .find(has_all)
        .unwrap()
        .to_owned()
}

#[test]
fn a_drain_is_the_brokers_doing() {
    let mut broker = Broker::start().expect("a broker");
    let mut socket = Socket::open(&broker, 0);
    broker.signal(Signal::TERM).unwrap();
    assert_eq!(socket.next_method().0, (10, 50), "connection.close");
    let name = socket.name();
    // Without a close-ok: its client just goes.
    drop(socket);
    broker.wait().unwrap();
    await_line(&broker, &["connection closed by the broker", &name, "the broker is shutting down"]);
    assert!(!broker.log().contains("connection lost"));
}

#[test]
fn a_probe_that_resets_its_connection_leaves_no_line_but_for_debugging() {
    let broker = Broker::start_with("logging: {level: debug}\n").expect("a broker");
    let probe = Socket::new(&broker);
    let address = probe.address();
    probe.reset();
    await_line(&broker, &[&address]);
    let log = broker.log();
    let lines: Vec<_> = log.lines().filter(|line| line.contains(&address)).collect();
    assert!(lines.iter().all(|line| line.contains(" DEBUG ")), "{lines:?}");
}

/// A message to an exchange that there is not, or one that wants a queue and finds none, and what its client sends with it.
#[test]
fn what_comes_of_a_message_is_told_before_the_answer_to_what_follows_it() {
    let broker = Broker::start().expect("a broker");
    let (channel_close, connection_close) = ((20, 40), (10, 50));
    let (close_ok, connection_close_ok) = ((20, 41), (10, 51));
    let close: &[u8] = &[0, 200, 0, 0, 0, 0, 0];
    let (no_size, plain): (&[u8], &[u8]) = (&[0; 7], &[0]);
    let (missing, lost) = (("nowhere", 0), ("amq.direct", 1));
    let (returned, qos, select) = ((60, 50), (60, 10), (85, 10));
    for ((exchange, mandatory), behind, arguments, told) in [
        (missing, channel_close, close, [channel_close, close_ok]),
        (missing, connection_close, close, [channel_close, connection_close_ok]),
        (missing, qos, no_size, [channel_close, (0, 0)]),
        (missing, select, plain, [channel_close, (0, 0)]),
        (lost, channel_close, close, [returned, close_ok]),
        (lost, connection_close, close, [returned, connection_close_ok]),
        (lost, qos, no_size, [returned, (60, 11)]),
    ] {
        let mut socket = Socket::open(&broker, 0);
        let channel = u16::from(behind != connection_close);
        socket.publish_and_say((exchange, mandatory), (channel, behind), arguments);
        for expected in told.into_iter().filter(|id| *id != (0, 0)) {
            assert_eq!(socket.next_method().0, expected, "{exchange}, then {behind:?}");
        }
    }
}

/// The end of the stream is a lost connection to clients that have not yet noted what they read before it.
#[test]
fn who_has_closed_a_connection_ends_its_socket() {
    let broker = Broker::start().expect("a broker");
    let mut socket = Socket::open(&broker, 0);
    socket.method(10, 50, &[0, 200, 0, 0, 0, 0, 0]);
    assert_eq!(socket.next_method().0, (10, 51), "connection.close-ok");
    assert!(socket.is_silent_for(Duration::from_millis(500)), "the broker has ended the stream");
    assert_eq!(socket.rest(), b"", "it does not wait for ever");
}

#[test]
fn clients_that_do_not_read_do_not_hold_up_a_stop() {
    // No timeout can end these clients while the test waits, so the broker exits only if it does not wait for them.
    let configuration = "timeouts: {drain: 1 h, unread: 0}\ntopology: {queues: [{name: q}]}\n";
    let mut broker = Broker::start_with(configuration).expect("a broker");
    Socket::open(&broker, 0).publish_many_for_good("q", &[7; 64 << 10], 400);
    // One that is idle, and one whose deliveries fill its socket.
    let _idle = Socket::open(&broker, 0);
    let mut flooded = Socket::open(&broker, 0);
    flooded.consume("q");
    assert!(broker.terminate().unwrap().success());
    assert!(!broker.log().contains("connection drain timed out"), "{}", broker.log());
}

#[test]
fn a_client_that_does_not_read_is_closed_in_the_end() {
    let broker = Broker::start_with("timeouts: {unread: 1 s}\ntopology: {queues: [{name: q}]}\n");
    let broker = broker.expect("a broker");
    Socket::open(&broker, 0).publish_many_for_good("q", &[7; 64 << 10], 400);
    let mut flooded = Socket::open(&broker, 0);
    flooded.consume("q");
    await_line(&broker, &["closed by the broker", &flooded.name(), "timeouts.unread"]);
}

#[test]
fn who_sent_heartbeats_while_the_broker_stood_still_stays() {
    let broker = Broker::start().expect("a broker");
    let mut socket = Socket::open(&broker, 1);
    broker.signal(Signal::STOP).unwrap();
    socket.heartbeat();
    // Longer than two intervals, and no sign of life is missing.
    std::thread::sleep(Duration::from_secs(4));
    socket.heartbeat();
    broker.signal(Signal::CONT).unwrap();
    socket.declare("q");
    assert!(!broker.log().contains("heartbeat timeout"), "{}", broker.log());
}

#[test]
fn what_a_worker_acknowledges_while_the_broker_stops_does_not_come_back() {
    let folder = std::env::temp_dir().join(format!("fairlead-worker-{}", std::process::id()));
    let mut broker = Broker::start_on(&folder).expect("a broker");
    let mut worker = Socket::open(&broker, 0);
    worker.declare("jobs");
    worker.publish_many_for_good("jobs", b"job", 1);
    worker.consume("jobs");
    assert_eq!(worker.next_method().0, (60, 60), "basic.deliver");
    broker.signal(Signal::TERM).unwrap();
    broker.await_log(|log| log.contains("draining")).unwrap();
    worker.acknowledge(1);
    assert_eq!(worker.next_method().0, (10, 50), "connection.close");
    drop(worker);
    assert!(broker.wait().unwrap().success());
    let again = Broker::start_on(&folder).expect("a broker");
    let queues = again.ctl(&["list", "queues", "--json"]).unwrap();
    let queues = String::from_utf8(queues.stdout).unwrap();
    drop(again);
    std::fs::remove_dir_all(&folder).unwrap();
    assert!(queues.contains("\"messages\": 0"), "{queues}");
}

#[test]
fn silence_and_faults_are_told_apart_from_a_client_that_goes() {
    let broker = Broker::start_with("timeouts: {handshake: 1 s}").expect("a broker");
    let silent = Socket::open(&broker, 1);
    await_line(&broker, &["closed by the broker", &silent.name(), "heartbeat timeout"]);

    let mut wrong = Socket::open(&broker, 0);
    wrong.send(&[9, 0, 0, 0, 0, 0, 0, 0xce]);
    assert_eq!(wrong.next_method().0, (10, 50), "connection.close");
    let name = wrong.name();
    drop(wrong);
    await_line(&broker, &["closed by the broker", &name, "FRAME_ERROR"]);

    let mut slow = Socket::new(&broker);
    slow.send(HEADER);
    await_line(&broker, &["closed by the broker", &slow.name(), "timeouts.handshake"]);

    let mut polite = Socket::open(&broker, 0);
    polite.method(10, 50, &[0, 200, 0, 0, 0, 0, 0]);
    assert_eq!(polite.next_method().0, (10, 51), "connection.close-ok");
    await_line(&broker, &["connection closed by its client", &polite.name()]);

    let gone = Socket::open(&broker, 0);
    let name = gone.name();
    drop(gone);
    await_line(&broker, &["connection lost: its client closed the socket", &name]);
}

#[test]
fn a_refused_login_says_why_and_never_the_password() {
    let broker = Broker::start().expect("a broker");
    for (user, password, why) in
        [("guest", "s3cret-guess", "wrong password"), ("nobody", "s3cret-guess", "unknown user")]
    {
        Socket::new(&broker).log_in(user, password);
        await_line(&broker, &["WARN", "login refused", &format!("user=\"{user}\""), why]);
    }
    assert!(!broker.log().contains("s3cret-guess"));
}

#[test]
fn a_client_from_elsewhere_is_told_the_keys() {
    // Whoever comes through a proxy is not on this machine.
    let proxied = |broker: &Broker| {
        let mut socket = Socket::new(broker);
        let mut header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\x00\x0c".to_vec();
        header.extend([192, 0, 2, 7, 192, 0, 2, 1, 0x30, 0x39, 0x16, 0x28]);
        socket.send(&header);
        socket
    };
    let broker = Broker::start_with("listeners: {proxy_protocol: true}").expect("a broker");
    let mut socket = proxied(&broker);
    socket.send(HEADER);
    await_line(
        &broker,
        &["WARN", "192.0.2.7:12345", "no authentication mechanism", "authentication.plain_without_tls"],
    );

    // Over AMQP 0-10 there is SCRAM.
    let broker = Broker::start_with("listeners: {proxy_protocol: true}").expect("a broker");
    proxied(&broker).send(b"AMQP\x01\x01\x00\x0a");
    await_line(
        &broker,
        &["INFO", "192.0.2.7:12345", "PLAIN is not offered", "authentication.plain_without_tls"],
    );

    let broker =
        Broker::start_with("listeners: {proxy_protocol: true}\nauthentication: {plain_without_tls: true}")
            .expect("a broker");
    proxied(&broker).log_in("guest", "guest");
    await_line(&broker, &["WARN", "login refused", "192.0.2.7:12345", "authentication.guest_from_anywhere"]);

    // And who comes without it is not left waiting.
    let mut direct = Socket::new(&broker);
    direct.send(HEADER);
    assert_eq!(direct.rest(), b"");
    await_line(
        &broker,
        &["WARN", &direct.address(), "listeners.proxy_protocol is true", "AMQP\\x00\\x00\\t\\x01"],
    );
}

#[test]
fn a_wrong_header_is_logged_as_it_came() {
    let broker = Broker::start().expect("a broker");
    for (sent, shown, hint) in [
        (&b"GET / HTTP/1.1\r\n\r\n"[..], "GET / HT", "listeners.http"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01", "\\x16\\x03\\x01\\x02\\x00\\x01\\x00\\x01", "TLS"),
        (b"AMQP\x00\x02\x00\x00", "AMQP\\x00\\x02\\x00\\x00", "0-9-1"),
    ] {
        let mut socket = Socket::new(&broker);
        socket.send(sent);
        assert_eq!(socket.next_header(), HEADER);
        await_line(&broker, &["WARN", "connection rejected", &socket.address(), shown, hint]);
    }
}

#[test]
fn an_ipv4_client_of_a_listener_for_both_is_shown_as_one_and_is_on_this_machine() {
    let broker = Broker::start_at("[::]:0", "").expect("a broker");
    let socket = Socket::open(&broker, 0);
    await_line(&broker, &["connection opened", &format!("connection=\"{}\"", socket.name())]);
    assert!(!broker.log().contains("::ffff"), "{}", broker.log());
}
