//! Tests of clean shutdown: recovery knows exactly which messages were already delivered.

use super::*;
use crate::tests::transactions::distributed::{END, START};
use crate::tests::{Delivered, acknowledging};
use fairlead_kernel::settings::Limits;

/// Stop in order, and start again on a disk with everything that was written.
fn restart(mut opened: Opened, disk: &mut Disk) -> Opened {
    opened.broker.drain();
    opened.broker.close_storage();
    while matches!(opened.writer.step(), Step::Durable(_)) {}
    *disk = disk.killed();
    open(disk)
}

/// Bodies, and whether they may have been delivered before.
fn flags(opened: &Opened, queue: &str) -> Vec<(String, bool)> {
    let mut client = Client::new(&opened.broker);
    client.consume(queue, acknowledging(None));
    let mut all = Vec::new();
    loop {
        let (delivered, _) = client.receive();
        if delivered.is_empty() && !opened.broker.fetch_next(client.now) {
            return all;
        }
        all.extend(delivered.into_iter().map(|delivery| (delivery.body, delivery.redelivered)));
    }
}

fn numbered(opened: &mut Opened, settings: QueueSettings, count: usize) -> Client {
    let mut client = Client::new(&opened.broker);
    let request = Request::DeclareQueue { name: "work".to_owned(), settings: Some(settings.into()) };
    ask(opened, &mut client, request);
    let bodies: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    for body in &bodies {
        client.publish(&[persistent("", "work", body)]);
    }
    sync(opened);
    client
}

#[test]
fn messages_held_at_a_stop_are_flagged_and_have_not_failed() {
    let mut disk = Disk::new(61, 1 << 30);
    let mut opened = open(&disk);
    let limits = Limits { delivery_limit: Some(0), ..Limits::default() };
    let mut client = numbered(&mut opened, QueueSettings { limits, ..durable() }, 4);
    for _ in 0..3 {
        client.consume("work", acknowledging(Some(2)));
        let mut held = Vec::new();
        while held.len() < 2 {
            held.extend(client.receive().0.iter().map(Delivered::unsettled));
            opened.broker.fetch_next(client.now);
        }
        // The connection ends because of the stop, whatever happens to its socket.
        opened.broker.drain();
        client.connection.end(&held, SessionEnd::Broken, client.now);
        opened = restart(opened, &mut disk);
        client = Client::new(&opened.broker);
    }
    let expected = [("0", true), ("1", true), ("2", false), ("3", false)];
    assert_eq!(flags(&opened, "work"), expected.map(|(body, flagged)| (body.to_owned(), flagged)));
}

#[test]
fn messages_rejected_before_a_stop_reach_their_dead_letter_queue() {
    /// The number of messages, which is more than one turn sends.
    const MESSAGES: usize = 7000;
    let mut disk = Disk::new(62, 1 << 30);
    let mut opened = open(&disk);
    let limits = Limits {
        dead_letter_exchange: Some(String::new()),
        dead_letter_key: Some("dead".to_owned()),
        ..Limits::default()
    };
    let mut client = numbered(&mut opened, QueueSettings { limits, ..durable() }, MESSAGES);
    declare(&mut opened, &mut client, "dead");
    client.consume("work", acknowledging(None));
    let mut held = Vec::new();
    while held.len() < MESSAGES {
        held.extend(client.receive().0);
        opened.broker.fetch_next(client.now);
    }
    client.settle(Outcome::Rejected, &held);
    drop(client);
    let opened = restart(opened, &mut disk);
    let client = Client::new(&opened.broker);
    let left = ["work", "dead"].map(|name| client.counts_without_walking(name).0);
    assert_eq!(left, [0, MESSAGES as u64]);
}

#[test]
fn messages_accepted_in_an_open_branch_are_flagged_by_a_stop() {
    let mut disk = Disk::new(63, 1 << 30);
    let mut opened = open(&disk);
    let mut client = numbered(&mut opened, durable(), 3);
    let got = [client.get("work").unwrap(), client.get("work").unwrap()];
    client.branch("t", START).unwrap();
    client.settle(Outcome::Accepted, &got);
    client.branch("t", END).unwrap();
    drop(client);
    let opened = restart(opened, &mut disk);
    let expected = [("0", true), ("1", true), ("2", false)];
    assert_eq!(flags(&opened, "work"), expected.map(|(body, flagged)| (body.to_owned(), flagged)));
}
