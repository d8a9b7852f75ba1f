//! Tests on a simulated disk: low space, a full disk, and a write backlog.

use crate::runtime::counters::Counter;
use crate::tests::*;
use crate::{LOW_ON_DISK, Opened, Storage};
use fairlead_journal::backend::simulated::Disk;
use fairlead_journal::{Options, Space, Step};
use fairlead_kernel::settings::Limits;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

const BODY: usize = 1000;

fn options() -> Options {
    Options {
        segment_size: 64 << 10,
        first_segment_size: 64 << 10,
        record_most: 32 << 10,
        batch_bytes: 16 << 10,
        spare_for: Duration::ZERO,
        keep_free: 0,
        low_below: 0,
        ..Options::default()
    }
}

fn open(disk: &Disk, options: Options) -> Opened {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let settings = Settings { authentication, journal_pending: 50 << 10, ..Settings::default() };
    let fatal = Box::new(|error: &fairlead_journal::Error| panic!("{error}"));
    let storage =
        Storage { backend: Arc::new(disk.clone()), options, clock: crate::Clock::from_machine(), fatal };
    Broker::open(settings, HeadReaders::uniform(&Pairs), storage).unwrap()
}

impl Opened {
    /// Write everything that can be written. Returns what the last step says about the rest.
    fn write(&mut self) -> Step {
        loop {
            match self.writer.step() {
                Step::Durable(_) => {}
                other => return other,
            }
        }
    }

    /// Let the journal's keeper and the janitor check the disk.
    fn look(&mut self) {
        self.keeper.step().unwrap();
        self.broker.run_due(self.broker.clock().now());
    }

    fn client(&mut self) -> Client {
        let mut client = Client::new(&self.broker);
        let settings = QueueSettings { durable: true, ..QueueSettings::default() };
        let request = Request::DeclareQueue { name: "q".to_owned(), settings: Some(Box::new(settings)) };
        assert_eq!(client.connection.execute(ONE, request, client.now), None, "it waits for the disk");
        self.write();
        assert!(matches!(client.receive().1[..], [Event::Reply { result: Ok(_), .. }]));
        client
    }
}

/// Publish `count` persistent messages with confirms, numbered from `from`.
fn publish_persistent(client: &mut Client, from: u64, count: u64) -> Vec<Event> {
    let bodies: Vec<String> = (from..from + count).map(|number| format!("{number:BODY$}")).collect();
    let publishes: Vec<_> = bodies
        .iter()
        .zip(from..)
        .map(|(body, number)| {
            let mut publish = publish("", "q", body);
            publish.message.persistent = true;
            publish.confirm = Some(number);
            publish
        })
        .collect();
    client.publish(&publishes)
}

/// The number of publishes that these events confirm.
fn confirmed(events: &[Event]) -> u64 {
    let counts = events.iter().map(|event| match event {
        Event::Confirmed { from, to, accepted: true, .. } => to - from + 1,
        Event::Blocked { .. } | Event::Unblocked => 0,
        other => panic!("{other:?}"),
    });
    counts.sum()
}

/// Take all deliveries. Messages that are on disk only are read when there is room for more on their way.
fn receive_all(opened: &Opened, client: &mut Client) -> Vec<Delivered> {
    let mut all = Vec::new();
    loop {
        let some = client.receive().0;
        let fetched = opened.broker.fetch_next(client.now);
        if some.is_empty() && !fetched {
            return all;
        }
        all.extend(some);
    }
}

fn reasons(broker: &Broker) -> Vec<&'static str> {
    broker.reports().not_ready().iter().map(|reason| reason.reason).collect()
}

#[test]
fn little_room_stops_publishers_and_consumers_go_on_until_there_is_more() {
    let disk = Disk::new(1, 2 << 20);
    let mut opened = open(&disk, Options { low_below: 1 << 20, ..options() });
    let mut client = opened.client();
    opened.look();
    assert_eq!(opened.broker.blocked(), None);
    let mut published = 0;
    while opened.broker.blocked().is_none() {
        assert_eq!(publish_persistent(&mut client, published, 20), []);
        published += 20;
        assert_eq!(opened.write(), Step::Idle);
        opened.look();
    }
    assert_eq!((opened.broker.blocked(), reasons(&opened.broker)), (Some(LOW_ON_DISK), vec!["disk_alarm"]));
    assert!(opened.broker.reports().overview().disk_alarm);
    let (_, events) = client.receive();
    assert!(events.contains(&Event::Blocked { reason: LOW_ON_DISK }));
    assert_eq!(confirmed(&events), published, "there was room for all of them");
    let mut newcomer = Client::new_raw(&opened.broker);
    assert_eq!(newcomer.next_event(), Some(Event::Blocked { reason: LOW_ON_DISK }));

    client.consume("q", acknowledging(None));
    let deliveries = receive_all(&opened, &mut client);
    assert_eq!(deliveries.len() as u64, published);
    client.settle(Outcome::Accepted, &deliveries);
    assert_eq!(opened.write(), Step::Idle);
    opened.look();

    // Room just above the mark is not enough, and room well above it is.
    let journal = opened.broker.reports().journal().unwrap();
    let more = journal.free_mark - journal.free_bytes;
    disk.set_capacity((2 << 20) + more + 1000);
    opened.look();
    assert_eq!(opened.broker.blocked(), Some(LOW_ON_DISK));
    disk.set_capacity((2 << 20) + more + (1 << 20) / 16);
    opened.look();
    assert_eq!((opened.broker.blocked(), reasons(&opened.broker)), (None, vec![]));
    assert_eq!(client.receive().1, [Event::Unblocked]);
    assert_eq!(opened.broker.counters().get(Counter::DiskAlarms), 1);
}

#[test]
fn a_full_disk_confirms_nothing_loses_nothing_and_goes_on_when_there_is_room() {
    let disk = Disk::new(1, 2 << 20);
    let mut opened = open(&disk, options());
    let mut client = opened.client();
    opened.look();
    // Something else takes the space, which the keeper has yet to notice.
    disk.set_capacity(512 << 10);
    let mut published = 0;
    let mut told = 0;
    loop {
        told += confirmed(&publish_persistent(&mut client, published, 20));
        published += 20;
        if opened.write() == Step::Blocked {
            break;
        }
    }
    opened.look();
    assert_eq!((opened.broker.blocked(), reasons(&opened.broker)), (Some(LOW_ON_DISK), vec!["disk_alarm"]));
    // Leaders hand over by the age of the writes, but a full disk is not reported as one that hangs.
    let start = opened.broker.clock().now();
    (0..=12).for_each(|second| _ = opened.broker.run_due(start.after(Duration::from_secs(second))));
    assert!(opened.broker.reports().journal().unwrap().unsynced_seconds >= 10.0);
    assert_eq!(reasons(&opened.broker), ["disk_alarm"]);
    told += confirmed(&client.receive().1);
    assert!(told < published, "what is not on disk is not confirmed");
    assert!(opened.broker.reports().journal().unwrap().pending_bytes > 0);

    // Consumers get what is in memory, and their settlements are taken.
    let mut consumer = Client::new(&opened.broker);
    consumer.consume("q", acknowledging(Some(5)));
    let (first, _) = consumer.receive();
    assert_eq!(first.len(), 5);
    consumer.settle(Outcome::Accepted, &first);

    disk.set_capacity(4 << 20);
    assert_eq!(opened.write(), Step::Idle);
    opened.look();
    assert_eq!(opened.broker.blocked(), None);
    told += confirmed(&client.receive().1);
    assert_eq!(told, published);
    drop((client, consumer));
    opened.write();

    let mut again = open(&disk.crash(7), options());
    let mut client = Client::new(&again.broker);
    assert_eq!(client.counts("q").0, published - 5);
    let journal = again.broker.reports().journal().unwrap();
    assert!(journal.recovery_records >= published && journal.durable_position > 0, "{journal:?}");
    assert_eq!(journal.live_records, published - 5);
    let (fewer, syncs) = (journal.sync_seconds.below[0].1, journal.sync_seconds.count);
    assert!(fewer <= syncs && syncs == journal.syncs, "{journal:?}");
    client.consume("q", acknowledging(None));
    let numbers: Vec<u64> = receive_all(&again, &mut client)
        .iter()
        .map(|delivery| delivery.body.trim().parse().unwrap())
        .collect();
    assert_eq!(numbers, (5..published).collect::<Vec<_>>());
    again.look();
}

#[test]
fn the_reserve_is_for_what_makes_room_and_consumers_end_the_alarm() {
    let disk = Disk::new(1, 2 << 20);
    let mut opened = open(&disk, Options { keep_free: 1 << 20, ..options() });
    let mut client = opened.client();
    let mut published = 0;
    while opened.broker.blocked().is_none() {
        publish_persistent(&mut client, published, 20);
        published += 20;
        assert_eq!(opened.write(), Step::Idle);
        opened.look();
    }
    assert_eq!(opened.broker.services().runtime().pressure().disk(), Space::Full);
    client.consume("q", acknowledging(None));
    // Messages that wait in the sockets of paused connections are all that can still come.
    publish_persistent(&mut client, published, 200);
    assert_eq!(opened.write(), Step::Idle, "it is written into the reserve");
    let deliveries = receive_all(&opened, &mut client);
    assert_eq!(deliveries.len() as u64, published + 200);
    client.settle(Outcome::Accepted, &deliveries);
    assert_eq!(opened.write(), Step::Idle);
    assert!(opened.broker.checkpoint().unwrap());
    assert_eq!(opened.write(), Step::Idle);
    opened.look();
    opened.look();
    assert_eq!(opened.broker.blocked(), None);
    assert!(disk.used() < 1 << 20, "{} bytes are used", disk.used());
}

#[test]
fn consumers_end_the_alarm_after_something_else_has_taken_the_reserve() {
    let disk = Disk::new(1, 2 << 20);
    let mut opened = open(&disk, Options { keep_free: 1 << 20, ..options() });
    let (mut client, mut published) = (opened.client(), 0);
    while opened.broker.blocked().is_none() {
        publish_persistent(&mut client, published, 20);
        published += 20;
        assert_eq!(opened.write(), Step::Idle);
        opened.look();
    }
    disk.set_capacity(disk.used());
    client.consume("q", acknowledging(None));
    let deliveries = receive_all(&opened, &mut client);
    assert_eq!(deliveries.len() as u64, published);
    // Each batch of the journal has a header, so single settlements need more than the rest of a segment.
    for delivery in deliveries.chunks(1) {
        client.settle(Outcome::Accepted, delivery);
        assert_eq!(opened.write(), Step::Idle);
    }
    assert!(opened.broker.checkpoint().unwrap());
    assert_eq!(opened.write(), Step::Idle);
    opened.look();
    opened.look();
    assert!(disk.unused() > 0);
}

#[derive(Default)]
struct Woken(std::sync::atomic::AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}

#[test]
fn a_connection_that_outpaces_the_disk_is_not_read_until_the_disk_has_caught_up() {
    let disk = Disk::new(1, 8 << 20);
    let mut opened = open(&disk, options());
    let mut client = opened.client();
    let mut other = Client::new(&opened.broker);
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    let mut context = Context::from_waker(&waker);

    publish_persistent(&mut client, 0, 20);
    assert_eq!(client.connection.poll_caught_up(&mut context), Poll::Ready(()), "not too much yet");
    publish_persistent(&mut client, 20, 40);
    assert_eq!(client.connection.poll_caught_up(&mut context), Poll::Pending);
    assert_eq!(client.connection.poll_caught_up(&mut context), Poll::Pending);
    assert_eq!(other.connection.poll_caught_up(&mut context), Poll::Ready(()), "it makes nobody wait");
    other.publish(&[publish("", "q", "transient")]);
    assert_eq!(other.connection.poll_caught_up(&mut context), Poll::Ready(()), "nor does this");
    assert_eq!(opened.broker.reports().journal().unwrap().waiting_connections, 1);
    assert_eq!(opened.broker.blocked(), None, "no client is told");

    assert!(matches!(opened.writer.step(), Step::Durable(_)));
    assert!(woken.0.load(std::sync::atomic::Ordering::Relaxed));
    opened.write();
    assert_eq!(client.connection.poll_caught_up(&mut context), Poll::Ready(()));
    assert_eq!(opened.broker.reports().journal().unwrap().waiting_connections, 0);
    assert_eq!(opened.broker.counters().get(Counter::JournalWaits), 1);

    publish_persistent(&mut client, 60, 60);
    assert_eq!(client.connection.poll_caught_up(&mut context), Poll::Pending);
    drop(client);
    assert_eq!(
        opened.broker.reports().journal().unwrap().waiting_connections,
        0,
        "who has gone waits no more"
    );
}

#[test]
fn dead_letters_of_many_that_expire_at_once_wait_for_the_disk() {
    const MESSAGES: u64 = 5000;
    let mut opened = open(&Disk::new(9, 1 << 30), options());
    let mut client = opened.client();
    let settings = QueueSettings { durable: true, ..QueueSettings::default() };
    let request = Request::DeclareQueue { name: "graves".to_owned(), settings: Some(Box::new(settings)) };
    client.tell(request);
    for from in (0..MESSAGES).step_by(100) {
        publish_persistent(&mut client, from, 100);
        opened.write();
    }
    client.receive();
    let queue = client.connection.caller().opened_host().unwrap().topology().queue("q").unwrap().id();
    let limits = Limits {
        message_ttl: Some(1000),
        dead_letter_exchange: Some(String::new()),
        dead_letter_key: Some("graves".to_owned()),
        ..Limits::default()
    };
    opened.broker.services().queues().reconfigure(queue, &limits, client.now);
    let mut now = client.now.after_milliseconds(1000);
    let mut rounds = 0;
    while client.counts_without_walking("graves").0 < MESSAGES {
        while opened.broker.run_due(now).is_some_and(|next| next <= now) || opened.broker.fetch_next(now) {}
        let store = opened.broker.services().store().unwrap();
        assert!(!store.is_behind(MESSAGES * BODY as u64 / 2), "too much waits for the disk");
        assert_eq!(opened.write(), Step::Idle);
        now = now.after_milliseconds(10);
        rounds += 1;
        assert!(rounds < 100, "they come to a standstill");
    }
    assert_eq!(client.counts_without_walking("q").0, 0);
}

#[test]
fn a_disk_that_hangs_blocks_publishers_until_it_responds() {
    let disk = Disk::new(1, 2 << 20);
    let mut opened = open(&disk, options());
    let mut client = opened.client();
    assert_eq!(publish_persistent(&mut client, 0, 1), []);
    let start = opened.broker.clock().now();
    for second in 0..=8 {
        assert_eq!((opened.broker.blocked(), reasons(&opened.broker)), (None, vec![]));
        opened.broker.run_due(start.after(Duration::from_secs(second)));
    }
    assert_eq!(reasons(&opened.broker), ["disk_stalled"]);
    assert_eq!(opened.broker.reports().journal().unwrap().unsynced_seconds, 8.0);
    assert_eq!(client.receive().1, [Event::Blocked { reason: "the disk does not respond" }]);

    opened.write();
    opened.broker.run_due(start.after(Duration::from_secs(9)));
    let (_, events) = client.receive();
    assert!(confirmed(&events) == 1 && events.contains(&Event::Unblocked), "{events:?}");
    assert_eq!((opened.broker.blocked(), reasons(&opened.broker)), (None, vec![]));
}
