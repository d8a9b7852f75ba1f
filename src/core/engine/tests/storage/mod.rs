//! Tests of a broker on a simulated disk: the responses to clients, and the state after a crash.

mod administration;
mod arguments;
mod backlogs;
mod branches;
mod budget;
mod checkpoints;
mod delays;
pub(crate) mod disk;
pub(crate) mod durable;
mod emptying_queues;
mod pages;
mod shared_bodies;
mod starts;
mod stops;

use super::{Client, ONE, Pairs, binding, exchange, publish};
use crate::{Broker, OpenError, Opened, Settings, Storage, missing};
use fairlead_auth::Authentication;
use fairlead_journal::backend::simulated::Disk;
use fairlead_journal::{Backend, Options, Step, Stopped};
use fairlead_kernel::MessageView;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::{Event, Outcome, Publish, Reply, Request, SessionEnd};
use fairlead_kernel::settings::{ConsumerSettings, ExchangeKind, ExchangeSettings, QueueSettings};
use std::sync::Arc;
use std::time::Duration;

/// Bytes that a queue may hold in memory: next to nothing, so that most messages are on disk only.
const QUEUE_MEMORY: u64 = 2000;
const READERS: HeadReaders = HeadReaders::uniform(&Pairs);

fn open(disk: &Disk) -> Opened {
    try_open(disk).unwrap()
}

fn try_open(disk: &Disk) -> Result<Opened, OpenError> {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    open_with(disk, Settings { authentication, queue_memory: QUEUE_MEMORY, ..Settings::default() })
}

fn open_with(disk: &Disk, settings: Settings) -> Result<Opened, OpenError> {
    open_at(disk, settings, crate::Clock::from_machine())
}

fn open_at(disk: &Disk, settings: Settings, clock: crate::Clock) -> Result<Opened, OpenError> {
    let options = Options {
        segment_size: 2 << 20,
        first_segment_size: 64 << 10,
        record_most: (1 << 20) + 1024,
        batch_bytes: 64 << 10,
        spares_most: 1,
        spare_for: Duration::ZERO,
        keep_free: 0,
        low_below: 0,
        ..Options::default()
    };
    let fatal = Box::new(|error: &fairlead_journal::Error| panic!("{error}"));
    let storage = Storage { backend: Arc::new(disk.clone()), options, clock, fatal };
    Broker::open(settings, READERS, storage)
}

/// Write everything that was appended to the disk.
fn sync(opened: &mut Opened) {
    loop {
        match opened.writer.step() {
            Step::Idle => break,
            Step::Durable(_) => {}
            other => panic!("{other:?}"),
        }
        opened.keeper.step().unwrap();
    }
    while opened.broker.fetch_next(opened.broker.clock().now()) {}
}

/// Send a client's request whose answer waits for the disk.
fn ask(opened: &mut Opened, client: &mut Client, request: Request) -> Reply {
    let now = client.now;
    let told = client.connection.execute(ONE, request, now);
    assert_eq!(told, None, "nothing is told before it is on the disk");
    assert_eq!(client.connection.next_event(), None);
    sync(opened);
    match client.connection.next_event() {
        Some(Event::Reply { result, .. }) => result.unwrap(),
        other => panic!("not an answer: {other:?}"),
    }
}

fn durable() -> QueueSettings {
    QueueSettings { durable: true, ..QueueSettings::default() }
}

fn declare(opened: &mut Opened, client: &mut Client, name: &str) {
    let settings = Some(Box::new(durable()));
    ask(opened, client, Request::DeclareQueue { name: name.to_owned(), settings });
}

fn persistent<'a>(exchange: &'a str, key: &'a str, body: &'a str) -> Publish<'a> {
    let publish = publish(exchange, key, body);
    Publish { message: MessageView { persistent: true, ..publish.message }, ..publish }
}

/// Take all messages of a queue, and settle them.
fn drain(opened: &mut Opened, queue: &str) -> Vec<String> {
    let mut client = Client::new(&opened.broker);
    client.consume(queue, ConsumerSettings::default());
    let mut bodies = Vec::new();
    loop {
        let (delivered, _) = client.receive();
        client.connection.delivered(client.now);
        let fetched = opened.broker.fetch_next(client.now);
        if delivered.is_empty() && !fetched {
            return bodies;
        }
        bodies.extend(delivered.into_iter().map(|delivered| delivered.body));
    }
}

#[test]
fn confirms_wait_for_the_disk_and_what_is_confirmed_survives() {
    let disk = Disk::new(1, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "q");
    let settings = ExchangeSettings { durable: true, ..exchange(ExchangeKind::Topic) };
    let request = Request::DeclareExchange { name: "x".to_owned(), settings: Some(settings) };
    ask(&mut opened, &mut client, request);
    ask(&mut opened, &mut client, Request::Bind(binding("x", "q", "a.*")));
    let confirmed = Publish { confirm: Some(1), ..persistent("x", "a.b", "kept") };
    assert_eq!(client.publish(&[confirmed]), [], "not yet");
    assert_eq!(client.connection.next_event(), None);
    let before = disk.crash(7);
    sync(&mut opened);
    let told = client.connection.next_event();
    assert_eq!(told, Some(Event::Confirmed { session: ONE, from: 1, to: 1, accepted: true }));
    let transient = Publish { confirm: Some(2), ..publish("x", "a.c", "not kept") };
    let at_once = Event::Confirmed { session: ONE, from: 2, to: 2, accepted: true };
    assert_eq!(client.publish(&[transient]), [at_once], "nothing is promised");
    let mut opened = open(&disk.crash(8));
    assert_eq!(drain(&mut opened, "q"), ["kept"]);
    let mut client = Client::new(&opened.broker);
    assert_eq!(client.publish(&[persistent("x", "a.d", "again")]), []);
    assert_eq!(drain(&mut opened, "q"), ["again"], "exchange and binding are there");
    let mut opened = open(&before);
    assert!(drain(&mut opened, "q").len() <= 1, "it may be there or not: nobody was told");
}

#[test]
fn a_queue_longer_than_its_memory_keeps_its_order_and_its_place_after_a_crash() {
    let disk = Disk::new(2, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "q");
    let mut expected: Vec<String> = (0..2000).map(|n| format!("{n:0>200}")).collect();
    expected.push("L".repeat(3_000_000));
    for body in &expected {
        client.publish(&[persistent("", "q", body)]);
    }
    sync(&mut opened);
    assert!(
        opened.broker.services().runtime().memory().used() < 120_000,
        "{}",
        opened.broker.services().runtime().memory().used()
    );
    assert!(opened.broker.checkpoint().unwrap());
    sync(&mut opened);
    for body in ["behind", "the checkpoint"] {
        client.publish(&[persistent("", "q", body)]);
        expected.push(body.to_owned());
    }
    sync(&mut opened);
    for seed in 0..3 {
        let mut opened = open(&disk.crash(seed));
        assert_eq!(Client::new(&opened.broker).counts("q").0, expected.len() as u64);
        assert!(drain(&mut opened, "q") == expected);
    }
}

#[test]
fn a_missing_segment_is_reported_without_a_start() {
    let disk = Disk::new(4, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    filled(&mut opened, &mut client, 20_000);
    maintain(&mut opened, &mut client.now);
    let whole = disk.killed();
    drop(opened);
    assert!(missing(&Stopped::open(&whole.killed()).unwrap(), READERS).is_empty(), "nothing is");
    let mut names = whole.list().unwrap();
    names.retain(|name| name.ends_with(".segment"));
    names.sort();
    // Segments with the newest checkpoint, and with what follows it, are checked before any others.
    let (mut before_replay, mut at_once) = (0, 0);
    for name in &names[..names.len() - 2] {
        let damaged = whole.killed();
        damaged.remove(name).unwrap();
        let told = match Stopped::open(&damaged) {
            Ok(stopped) => {
                before_replay += 1;
                missing(&stopped, READERS).iter().map(ToString::to_string).collect()
            }
            Err(error) => {
                at_once += 1;
                vec![error.to_string()]
            }
        };
        let refused = try_open(&damaged).err().map(|error| error.to_string());
        assert_eq!(told.first(), refused.as_ref(), "{name}");
        assert!(refused.is_some_and(|words| words.contains("is missing")), "{name} is needed");
    }
    assert!(before_replay > 0, "{before_replay} and {at_once} of {names:?}");
}

#[test]
fn segments_go_when_their_messages_have_and_what_lives_in_them_is_copied() {
    let disk = Disk::new(3, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "q");
    declare(&mut opened, &mut client, "old");
    let large = "L".repeat(1_500_000);
    client.publish(&[persistent("", "old", "one"), persistent("", "old", &large)]);
    client.consume("q", ConsumerSettings { acknowledge: true, ..ConsumerSettings::default() });
    let body = "x".repeat(10_000);
    let (mut most, mut settled) = (0, 0);
    for round in 0..40 {
        client.publish(&[persistent("", "q", &body); 50]);
        sync(&mut opened);
        let (delivered, _) = client.receive();
        client.connection.delivered(client.now);
        settled += delivered.len();
        let deliveries = delivered.iter().map(super::Delivered::unsettled).collect();
        client.tell(Request::Settle { outcome: Outcome::Accepted, deliveries });
        maintain(&mut opened, &mut client.now);
        if round > 10 {
            most = most.max(disk.used());
        }
    }
    assert!(most < 16 << 20, "20 MB went through; {most} bytes are on the disk");
    let moved = open(&disk.crash(4));
    drop(opened);
    let mut opened = moved;
    assert!(drain(&mut opened, "old") == ["one".to_owned(), large]);
    assert_eq!(drain(&mut opened, "q").len(), 2000 - settled);
    opened.broker.checkpoint().unwrap();
    sync(&mut opened);
}

/// Maintain the storage until nothing is left to do.
fn maintain(opened: &mut Opened, now: &mut fairlead_kernel::Time) {
    opened.broker.checkpoint().unwrap();
    sync(opened);
    // Only what stays for a while is copied.
    for _ in 0..2 {
        while opened.broker.maintain_storage(*now).unwrap() {
            sync(opened);
        }
        *now = now.after(Duration::from_secs(1));
    }
    sync(opened);
}

/// Fill a queue with messages, most of which end up in pages. Returns their bodies.
fn filled(opened: &mut Opened, client: &mut Client, messages: usize) -> Vec<String> {
    declare(opened, client, "q");
    let bodies: Vec<String> = (0..messages).map(|n| format!("{n:0>100}")).collect();
    for body in &bodies {
        client.publish(&[persistent("", "q", body)]);
    }
    sync(opened);
    bodies
}
