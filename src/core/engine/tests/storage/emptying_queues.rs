//! Tests of deleted queues whose messages go to an alternate exchange, most of them from disk.

use super::*;
use crate::Connection;
use crate::administration::{Command, DeleteIf};
use std::collections::BTreeMap;
use std::task::{Context, Waker};

const MESSAGES: usize = 1500;

fn delete(client: &mut Client, name: &str) -> Option<Event> {
    let request =
        Request::DeleteQueue { name: name.to_owned(), if_unused: false, if_empty: false, if_drained: false };
    client.connection.execute(ONE, request, client.now)
}

fn there_is(client: &Client, queue: &str) -> bool {
    let connection: &Connection = &client.connection;
    connection.caller().opened_host().unwrap().topology().queue(queue).is_some()
}

/// A full queue `q`, whose alternate exchange leads to `heir`. A consumer holds its first messages.
fn testament(opened: &mut Opened) -> (Client, Vec<String>) {
    let mut client = Client::new(&opened.broker);
    declare(opened, &mut client, "heir");
    ask(opened, &mut client, Request::Bind(binding("amq.fanout", "heir", "")));
    let settings = QueueSettings { alternate: Some("amq.fanout".to_owned()), ..durable() };
    let settings = Some(Box::new(settings));
    ask(opened, &mut client, Request::DeclareQueue { name: "q".to_owned(), settings });
    let bodies: Vec<String> = (0..MESSAGES).map(|n| format!("{n:0>100}")).collect();
    for body in &bodies {
        client.publish(&[persistent("", "q", body)]);
    }
    sync(opened);
    client
        .consume("q", ConsumerSettings { acknowledge: true, window: Some(7), ..ConsumerSettings::default() });
    sync(opened);
    assert_eq!(client.bodies().len(), 7);
    (client, bodies)
}

/// Finish everything that has begun.
fn rest(opened: &mut Opened) {
    let now = opened.broker.clock().now();
    while opened.broker.services().queues().emptying_queues().len() > 0 {
        opened.broker.run_due(now);
        sync(opened);
    }
    sync(opened);
}

#[test]
fn everything_goes_to_the_alternate_exchange_in_its_order_and_the_name_is_free_at_once() {
    let disk = Disk::new(31, 1 << 30);
    let mut opened = open(&disk);
    let (mut client, bodies) = testament(&mut opened);
    assert_eq!(delete(&mut client, "q"), None, "it waits for the disk");
    assert!(!there_is(&client, "q"));
    assert!(
        opened.broker.services().queues().emptying_queues().have_messages_for("/", "amq.fanout"),
        "not all can be there yet"
    );
    let used = opened.broker.services().runtime().memory().used();
    assert!(used < 200_000, "{used} bytes are in memory of 1,500 messages");
    let mut other = Client::new(&opened.broker);
    declare(&mut opened, &mut other, "q");
    other.publish(&[persistent("", "q", "of the new queue")]);
    rest(&mut opened);
    assert!(!opened.broker.services().queues().emptying_queues().have_messages_for("/", "amq.fanout"));
    assert!(drain(&mut opened, "heir") == bodies);
    assert_eq!(drain(&mut opened, "q"), ["of the new queue"]);
    assert_eq!(opened.broker.services().queues().load().size(), 2);
    sync(&mut opened);
    let opened = open(&disk.crash(1));
    assert_eq!(opened.broker.services().queues().load().size(), 2);
}

/// The bodies that exist, each with its number of copies.
fn found(opened: &mut Opened, bodies: &[String]) -> BTreeMap<String, usize> {
    rest(opened);
    let client = Client::new(&opened.broker);
    let mut found = BTreeMap::new();
    let mut all = drain(opened, "heir");
    if there_is(&client, "q") {
        all.extend(drain(opened, "q"));
    }
    all.into_iter().for_each(|body| *found.entry(body).or_default() += 1);
    assert!(found.keys().eq(bodies), "{} of {} messages are there", found.len(), bodies.len());
    found
}

#[test]
fn a_crash_at_any_moment_of_emptying_loses_nothing() {
    let disk = Disk::new(32, 1 << 30);
    let mut opened = open(&disk);
    let (mut client, bodies) = testament(&mut opened);
    assert_eq!(delete(&mut client, "q"), None);
    let (mut moments, mut half_done, mut undone) = (Vec::new(), 0, 0);
    let now = opened.broker.clock().now();
    for moment in 0_u64.. {
        if moment < 8 || moment % 10 == 0 {
            moments.push(if moment % 4 == 0 { disk.crash(moment) } else { disk.killed() });
        }
        if moment == 9 {
            // A checkpoint saves the queue as an emptying one.
            opened.broker.checkpoint().unwrap();
        }
        let idle = matches!(opened.writer.step(), Step::Idle);
        opened.keeper.step().unwrap();
        let fetched = opened.broker.fetch_next(now);
        let more = opened.broker.run_due(now).is_some_and(|next| next <= now);
        if idle && !fetched && !more {
            break;
        }
    }
    assert_eq!(opened.broker.services().queues().emptying_queues().len(), 0);
    assert!(moments.len() > 15, "{} moments", moments.len());
    for moment in moments {
        let mut opened = open(&moment);
        let client = Client::new(&opened.broker);
        undone += usize::from(there_is(&client, "q"));
        half_done += opened.broker.services().queues().emptying_queues().len();
        drop(client);
        let doubles: usize = found(&mut opened, &bodies).values().map(|times| times - 1).sum();
        assert!(doubles <= 1024, "{doubles} are there twice: more than can have been on their way");
        // Messages that have reached their target are on disk, too.
        drop(opened);
        open(&moment.crash(5));
    }
    assert!(undone > 0 && half_done > 5, "{undone} before, and {half_done} in the middle of it");
    assert!(found(&mut opened, &bodies).values().all(|times| *times == 1));
}

#[test]
fn an_administrator_waits_for_the_messages_that_a_transient_queue_reroutes() {
    let disk = Disk::new(32, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "heir");
    ask(&mut opened, &mut client, Request::Bind(binding("amq.fanout", "heir", "")));
    client
        .declare("q", QueueSettings { alternate: Some("amq.fanout".to_owned()), ..QueueSettings::default() })
        .unwrap();
    client.publish(&[persistent("", "q", "rerouted")]);
    sync(&mut opened);

    let command =
        Command::DeleteQueue { vhost: "/".to_owned(), name: "q".to_owned(), conditions: DeleteIf::ALWAYS };
    let mut done = opened.broker.administer_now(command).unwrap();
    let mut poll = || done.poll_on_disk(&mut Context::from_waker(Waker::noop()));
    assert!(poll().is_pending());
    sync(&mut opened);
    assert!(poll().is_ready());
    assert_eq!(drain(&mut open(&disk.crash(1)), "heir"), ["rerouted"]);
}
