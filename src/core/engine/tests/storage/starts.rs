//! Tests of work that is due at startup, and of configured objects that conflict with clients' declarations.

use super::*;
use crate::{Clock, ClockHand, DeclaredHost};
use fairlead_kernel::Time;
use fairlead_kernel::settings::{Limits, Order};
use fairlead_kernel::topology::PolicyDefinition;

/// Messages in each queue, which are more than one step takes.
const MESSAGES: usize = 1500;

pub(super) fn declaring(host: DeclaredHost) -> Settings {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let virtual_hosts = vec![DeclaredHost { name: "/".to_owned(), ..host }];
    Settings { authentication, virtual_hosts, queue_memory: QUEUE_MEMORY, ..Settings::default() }
}

fn to_graves() -> Limits {
    let (exchange, key) = (Some(String::new()), Some("graves".to_owned()));
    Limits { dead_letter_exchange: exchange, dead_letter_key: key, ..Limits::default() }
}

/// Queues with names before and after that of their dead letters' queue, with and without messages in memory
/// all the time.
fn mortal(name: &str) -> QueueSettings {
    let limits = if name.ends_with("policy") { Limits::default() } else { to_graves() };
    let order = if name.contains("last") { Order::LastValue { key: "id".to_owned() } } else { Order::Fifo };
    let group_header = name.contains("groups").then(|| "id".to_owned());
    QueueSettings { limits, order, group_header, ..durable() }
}

#[test]
fn what_has_expired_before_a_start_goes_where_dead_letters_go() {
    let policy = PolicyDefinition {
        name: "graves".to_owned(),
        pattern: "policy$".to_owned(),
        limits: to_graves(),
        ..PolicyDefinition::default()
    };
    let settings = || declaring(DeclaredHost { policies: vec![policy.clone()], ..DeclaredHost::default() });
    let (disk, hand) = (Disk::new(51, 1 << 30), ClockHand::at(Time(1_700_000_000_000_000_000)));
    let clock = || Clock::simulated(&hand, 1);
    let mut opened = open_at(&disk, settings(), clock()).unwrap();
    let mut client = Client::new(&opened.broker);
    let names = ["a", "a-groups", "a-last", "a-policy", "z", "z-groups", "z-last", "z-policy"];
    for (name, settings) in names.iter().map(|name| (*name, mortal(name))).chain([("graves", durable())]) {
        let request = Request::DeclareQueue { name: name.to_owned(), settings: Some(Box::new(settings)) };
        ask(&mut opened, &mut client, request);
    }
    for name in names {
        for number in 0..MESSAGES {
            let (head, body) = (format!("id={name}{number}"), number.to_string());
            let publish = persistent("", name, &body);
            let message = MessageView { head: head.as_bytes(), ..publish.message };
            client.publish(&[Publish { message, time_to_live: Some(1000), ..publish }]);
        }
    }
    sync(&mut opened);
    hand.advance(2000);
    for seed in 0..2 {
        let opened = open_at(&disk.crash(seed), settings(), clock()).unwrap();
        let now = hand.now();
        while opened.broker.run_due(now).is_some_and(|next| next <= now) || opened.broker.fetch_next(now) {}
        let client = Client::new(&opened.broker);
        assert_eq!(names.map(|name| client.counts_without_walking(name).0), [0; 8]);
        assert_eq!(client.counts_without_walking("graves").0, (names.len() * MESSAGES) as u64);
    }
}

#[test]
fn after_a_restart_an_unused_queue_expires_and_a_used_one_does_not() {
    let (disk, hand) = (Disk::new(53, 1 << 30), ClockHand::at(Time(1_700_000_000_000_000_000)));
    let open =
        |disk: &Disk| open_at(disk, declaring(DeclaredHost::default()), Clock::simulated(&hand, 1)).unwrap();
    let names = |opened: &Opened| {
        let queues = opened.broker.reports().queues();
        queues.iter().map(|queue| queue.name.to_string()).collect::<Vec<_>>()
    };
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    for name in ["unused", "used"] {
        let settings =
            QueueSettings { limits: Limits { expires: Some(1000), ..Limits::default() }, ..durable() };
        let request = Request::DeclareQueue { name: name.to_owned(), settings: Some(Box::new(settings)) };
        ask(&mut opened, &mut client, request);
    }
    let disk = disk.crash(1);
    let mut opened = open(&disk);
    hand.advance(999);
    opened.broker.run_due(hand.now());
    let mut client = Client::new(&opened.broker);
    client.consume("used", crate::tests::settled());
    hand.advance(1001);
    opened.broker.run_due(hand.now());
    assert_eq!(names(&opened), ["used"]);
    sync(&mut opened);
    assert_eq!(names(&open(&disk.crash(2))), ["used"]);
}

#[test]
fn a_client_that_declares_a_configured_queue_otherwise_does_not_keep_the_broker_from_starting() {
    let with = |exchange: ExchangeKind| {
        declaring(DeclaredHost {
            exchanges: vec![(
                "x".to_owned(),
                ExchangeSettings { durable: true, ..super::exchange(exchange) },
            )],
            queues: vec![("jobs".to_owned(), durable()), ("others".to_owned(), durable())],
            bindings: vec![binding("x", "jobs", "a")],
            ..DeclaredHost::default()
        })
    };
    let disk = Disk::new(52, 1 << 30);
    let mut opened = open_with(&disk, with(ExchangeKind::Direct)).unwrap();
    let mut client = Client::new(&opened.broker);
    for name in ["jobs", "others"] {
        let request = Request::DeleteQueue {
            name: name.to_owned(),
            if_unused: false,
            if_empty: false,
            if_drained: false,
        };
        ask(&mut opened, &mut client, request);
    }
    let other = QueueSettings { auto_delete: true, ..durable() };
    ask(
        &mut opened,
        &mut client,
        Request::DeclareQueue { name: "jobs".to_owned(), settings: Some(other.into()) },
    );
    client.publish(&[persistent("", "jobs", "1")]);
    sync(&mut opened);
    let mut opened = open_with(&disk.crash(1), with(ExchangeKind::Fanout)).unwrap();
    sync(&mut opened);
    assert_eq!(drain(&mut opened, "jobs"), ["1"], "as the client has made it");
    sync(&mut opened);
    assert_eq!(Client::new(&opened.broker).counts("others").0, 0, "what is missing is made");
    assert!(opened.broker.reload(with(ExchangeKind::Fanout)).is_err(), "a reload changes nothing instead");
    // Settings that contradict themselves are refused at any start.
    let mut twice = with(ExchangeKind::Direct);
    twice.virtual_hosts[0].queues.push(("jobs".to_owned(), QueueSettings::default()));
    assert!(matches!(open_with(&disk.crash(2), twice), Err(OpenError::Settings(_))));
}
