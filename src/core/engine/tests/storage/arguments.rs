//! Tests of Qpid's queue arguments with disk storage: flow control and the auto-delete delay.

use super::super::acknowledging;
use super::*;
use fairlead_kernel::Origin;
use fairlead_kernel::extensions::{Extensions, Hysteresis, Marks};

fn extended(extensions: Extensions) -> QueueSettings {
    QueueSettings { extensions: Some(Arc::new(extensions)), ..durable() }
}

fn declare_extended(opened: &mut Opened, client: &mut Client, settings: QueueSettings) {
    let settings = Some(Box::new(settings));
    ask(opened, client, Request::DeclareQueue { name: "q".to_owned(), settings });
}

/// A queue that two messages fill above its threshold. Nothing is on disk yet.
fn two_where_one_has_room(seed: u64) -> (Opened, Client) {
    let mut opened = open(&Disk::new(seed, 1 << 30));
    let mut client = Client::new(&opened.broker);
    let marks = Some(Marks { up: 1, down: 1 });
    let flow = Hysteresis { messages: marks, bytes: None };
    declare_extended(&mut opened, &mut client, extended(Extensions { flow, ..Extensions::default() }));
    assert_eq!(client.publish(&[numbered(1), numbered(2)]), []);
    (opened, client)
}

fn numbered(number: u64) -> Publish<'static> {
    let mut publish = persistent("", "q", "m");
    publish.message.origin = Origin::Amqp010;
    Publish { confirm: Some(number), ..publish }
}

/// The numbers that are confirmed to the client.
fn confirmed(client: &mut Client) -> Vec<(u64, u64)> {
    let events = std::iter::from_fn(|| client.connection.next_event());
    let range = |event| match event {
        Event::Confirmed { from, to, accepted: true, .. } => (from, to),
        other => panic!("not a confirm: {other:?}"),
    };
    events.map(range).collect()
}

#[test]
fn delayed_confirms_wait_for_room_and_for_the_disk() {
    let (mut opened, mut client) = two_where_one_has_room(5);
    assert_eq!(confirmed(&mut client), [], "nothing is on the disk");
    sync(&mut opened);
    assert_eq!(confirmed(&mut client), [(1, 1)], "the other one waits for room");
    let mut other = Client::new(&opened.broker);
    for _ in 0..2 {
        let got = other.get("q").unwrap();
        other.settle(Outcome::Accepted, &[got]);
        sync(&mut opened);
    }
    assert_eq!(confirmed(&mut client), [(2, 2)]);
}

#[test]
fn room_alone_confirms_nothing_that_is_not_on_the_disk() {
    let (mut opened, mut client) = two_where_one_has_room(6);
    let mut other = Client::new(&opened.broker);
    let now = other.now;
    let told = other.connection.execute(ONE, Request::PurgeQueue { name: "q".to_owned() }, now);
    assert_eq!((told, other.counts_without_walking("q").0), (None, 0));
    assert_eq!(confirmed(&mut client), [], "there is room, and nothing is on the disk");
    sync(&mut opened);
    let all: u64 = confirmed(&mut client).iter().map(|(from, to)| to - from + 1).sum();
    assert_eq!(all, 2);
}

#[test]
fn an_auto_delete_delay_begins_anew_at_a_start() {
    let disk = Disk::new(7, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let delayed = extended(Extensions { auto_delete_delay: 3000, ..Extensions::default() });
    declare_extended(&mut opened, &mut client, QueueSettings { auto_delete: true, ..delayed });
    client.publish(&[persistent("", "q", "m")]);
    sync(&mut opened);
    for used in [true, false] {
        let opened = open(&disk.crash(7));
        let mut client = Client::new(&opened.broker);
        let there = |client: &Client| {
            let host = client.connection.caller().opened_host().unwrap();
            host.topology().queue("q").is_some()
        };
        if used {
            client.consume("q", acknowledging(None));
        }
        opened.broker.run_due(client.now);
        assert!(there(&client), "it is not over yet");
        opened.broker.run_due(client.now.after_milliseconds(3500));
        assert_eq!(there(&client), used);
    }
}
