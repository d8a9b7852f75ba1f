//! Tests of queues that exceed their memory: messages are on disk, and most entries are in pages.

use super::*;
use crate::runtime::counters::Counter;
use fairlead_journal::format::{RECORD_HEADER, decode_record, space};
use std::io::IoSlice;

/// The kind of a page's record.
const PAGE: u8 = 11;

#[test]
fn a_queue_in_pages_is_drained_across_crashes_without_loss_or_doubles() {
    let mut disk = Disk::new(5, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let bodies = filled(&mut opened, &mut client, 3000);
    let held = opened.broker.services().runtime().memory().used();
    assert!(held < 60_000, "{held} bytes for what would be 144,000 of entries alone");
    let mut seen = 0;
    let window = ConsumerSettings { acknowledge: true, window: Some(40), ..ConsumerSettings::default() };
    for round in 0..12 {
        if round % 3 == 0 {
            opened.broker.checkpoint().unwrap();
            sync(&mut opened);
        }
        let mut client = Client::new(&opened.broker);
        assert_eq!(client.counts("q").0 as usize, 3000 - seen, "round {round}");
        client.consume("q", window.clone());
        let mut taken = 0;
        while taken < 230 {
            let (delivered, _) = client.receive();
            client.connection.delivered(client.now);
            for delivery in &delivered {
                assert_eq!(delivery.body, bodies[seen], "round {round}");
                seen += 1;
            }
            taken += delivered.len();
            let deliveries = delivered.iter().map(crate::tests::Delivered::unsettled).collect();
            client.tell(Request::Settle { outcome: Outcome::Accepted, deliveries });
            sync(&mut opened);
        }
        let (open_again, _) = client.receive();
        assert!(open_again.len() <= 40, "what is held is delivered again");
        disk = if round % 2 == 0 { disk.crash(round) } else { disk.killed() };
        opened = open(&disk);
    }
    assert!(drain(&mut opened, "q") == bodies[seen..]);
    sync(&mut opened);
    let mut opened = open(&disk.crash(99));
    assert!(drain(&mut opened, "q").is_empty());
}

#[test]
fn a_broker_that_is_dropped_lets_go_of_its_disk_whatever_waits_to_be_read() {
    let disk = Disk::new(1, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    filled(&mut opened, &mut client, 20);
    client.consume("q", ConsumerSettings::default());
    assert!(client.receive().0.len() < 20, "the others wait");
    drop((client, opened));
    assert!(try_open(&disk).is_ok(), "the folder is in use still");
}

#[test]
fn get_purge_and_delete_reach_what_is_in_pages() {
    let disk = Disk::new(6, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let bodies = filled(&mut opened, &mut client, 1000);
    for body in &bodies[..300] {
        let get = Request::Get { queue: "q".to_owned(), acknowledge: false };
        assert_eq!(client.connection.execute(ONE, get, client.now), None);
        let (delivered, _) = client.receive();
        assert_eq!(delivered[0].body, *body);
    }
    client.consume("q", ConsumerSettings { browse: true, acknowledge: true, ..ConsumerSettings::default() });
    let mut browsed = Vec::new();
    loop {
        let (delivered, _) = client.receive();
        client.connection.delivered(client.now);
        if delivered.is_empty() && !opened.broker.fetch_next(client.now) {
            break;
        }
        browsed.extend(delivered.into_iter().map(|delivered| delivered.body));
    }
    assert!(browsed == bodies[300..], "{} of 700 were shown", browsed.len());
    drop(client);
    let disk = disk.killed();
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let purged = ask(&mut opened, &mut client, Request::PurgeQueue { name: "q".to_owned() });
    assert!(matches!(purged, Reply::Removed { messages } if messages >= 700), "{purged:?}");
    assert_eq!(client.counts("q").0, 0);
    for body in &bodies[..500] {
        client.publish(&[persistent("", "q", body)]);
    }
    sync(&mut opened);
    let disk = disk.crash(1);
    let mut opened = open(&disk);
    let left = drain(&mut opened, "q");
    assert!(left == bodies[..500], "{} from {:?}", left.len(), left.first());
    let mut client = Client::new(&opened.broker);
    for body in &bodies {
        client.publish(&[persistent("", "q", body)]);
    }
    let request =
        Request::DeleteQueue { name: "q".to_owned(), if_unused: false, if_empty: false, if_drained: false };
    ask(&mut opened, &mut client, request);
    maintain(&mut opened, &mut client.now);
    let opened = open(&disk.crash(2));
    assert_eq!(opened.broker.services().queues().load().size(), 0);
}

#[test]
fn messages_in_pages_are_copied_out_of_segments_that_are_mostly_dead() {
    let disk = Disk::new(7, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let mut expected = filled(&mut opened, &mut client, 10);
    declare(&mut opened, &mut client, "traffic");
    client.consume("traffic", ConsumerSettings::default());
    let body = "x".repeat(500);
    for n in 0..3000 {
        let kept = format!("{n:0>100}");
        client.publish(&[persistent("", "traffic", &body); 10]);
        client.publish(&[persistent("", "q", &kept)]);
        expected.push(kept);
        if n % 10 == 0 {
            sync(&mut opened);
            client.receive();
            client.connection.delivered(client.now);
        }
        if n % 500 == 0 {
            maintain(&mut opened, &mut client.now);
        }
    }
    for _ in 0..4 {
        maintain(&mut opened, &mut client.now);
    }
    let used = disk.used();
    assert!(used < 10 << 20, "19 MB of traffic went through beside 0.3 MB; {used} bytes are on the disk");
    let mut reopened = open(&disk.crash(3));
    drop(opened);
    assert!(drain(&mut reopened, "q") == expected);
}

#[test]
fn a_page_that_a_checkpoint_names_outlives_its_queue_until_the_next_checkpoint() {
    let mut disk = Disk::new(8, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "q");
    let body = "x".repeat(1000);
    for _ in 0..6000 {
        client.publish(&[persistent("", "q", &body)]);
    }
    sync(&mut opened);
    assert!(opened.broker.checkpoint().unwrap());
    sync(&mut opened);
    // A part of a page is removed, and then the queue is deleted. A start reads that page to remove the part.
    for _ in 0..30 {
        let get = Request::Get { queue: "q".to_owned(), acknowledge: false };
        client.connection.execute(ONE, get, client.now);
        client.receive();
    }
    let request =
        Request::DeleteQueue { name: "q".to_owned(), if_unused: false, if_empty: false, if_drained: false };
    ask(&mut opened, &mut client, request);
    for _ in 0..3 {
        sync(&mut opened);
        opened.keeper.step().unwrap();
    }
    for seed in 0..2 {
        disk = disk.crash(seed);
        opened = open(&disk);
        assert_eq!(opened.broker.services().queues().load().size(), 0);
        sync(&mut opened);
        opened.keeper.step().unwrap();
    }
    // Three files stay: the segment that is written to, the next one, and a spare.
    let three = 3 * (2 << 20);
    assert!(disk.used() > three, "the pages' segments are there");
    opened.broker.checkpoint().unwrap();
    sync(&mut opened);
    opened.keeper.step().unwrap();
    assert!(disk.used() <= three, "{} bytes are on the disk", disk.used());
    open(&disk.crash(2));
}

/// Change the first record in the first segment for which `is` returns true, and give it a good checksum.
/// `change` gets its payload.
fn rewrite(disk: &Disk, mut is: impl FnMut(u8, &[u8]) -> bool, change: impl Fn(&mut [u8])) {
    let file = disk.open("0000000000000000.segment").unwrap();
    let mut bytes = vec![0; file.length().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    let mut at = 64;
    loop {
        let (header, payload) = decode_record(&bytes[at..], at as u64).unwrap();
        if is(header.kind, payload) {
            let mut payload = payload.to_vec();
            change(&mut payload);
            let header = header.encode(crc32c::crc32c(&payload));
            file.write_at(&[IoSlice::new(&header), IoSlice::new(&payload)], at as u64).unwrap();
            return;
        }
        at += space(payload.len()) as usize;
        assert!(at + RECORD_HEADER < bytes.len(), "no such record");
    }
}

#[test]
fn a_message_that_cannot_be_understood_is_lost_and_counted_and_those_behind_it_come() {
    let disk = Disk::new(8, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let mut bodies = filled(&mut opened, &mut client, 20);
    let lost = bodies.remove(18);
    // The byte after the priority is the origin, which has three values.
    rewrite(&disk, |_, payload| payload.ends_with(lost.as_bytes()), |payload| payload[33] = 3);
    assert_eq!(drain(&mut opened, "q"), bodies);
    assert_eq!(opened.broker.counters().get(Counter::MessagesUnreadable), 1);
    let get = Request::Get { queue: "q".to_owned(), acknowledge: false };
    let empty = Event::Reply { session: ONE, result: Ok(Reply::Empty) };
    assert_eq!(client.connection.execute(ONE, get, client.now), Some(empty));
}

#[test]
fn a_page_that_cannot_be_understood_is_lost_and_counted_and_what_is_behind_it_comes() {
    let disk = Disk::new(9, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let bodies = filled(&mut opened, &mut client, 100);
    // The first messages may have been read already.
    let mut pages = 0;
    let is_third_page = |kind, _: &[u8]| {
        pages += u32::from(kind == PAGE);
        pages == 3
    };
    rewrite(&disk, is_third_page, |payload| payload.fill(0xff));
    let left = drain(&mut opened, "q");
    let lost = opened.broker.counters().get(Counter::MessagesUnreadable);
    assert!((1..100).contains(&lost), "{lost} messages");
    assert_eq!(left.len() as u64, 100 - lost);
    assert_eq!((&left[0], left.last()), (&bodies[0], bodies.last()));
}

/// Makes the checksum of the third page fail.
fn damage_a_page(disk: &Disk) {
    let (name, mut at, mut pages) = ("0000000000000000.segment", 64, 0);
    let file = disk.open(name).unwrap();
    let mut bytes = vec![0; file.length().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    loop {
        let (header, payload) = decode_record(&bytes[at..], at as u64).unwrap();
        pages += u32::from(header.kind == PAGE);
        if pages == 3 {
            return disk.flip(name, (at + RECORD_HEADER + 1) as u64, 0);
        }
        at += space(payload.len()) as usize;
    }
}

#[test]
fn a_damaged_page_is_rebuilt_while_its_consumer_waits() {
    for crashes in [false, true] {
        let mut disk = Disk::new(9, 1 << 30);
        let mut opened = open(&disk);
        let mut client = Client::new(&opened.broker);
        let bodies = filled(&mut opened, &mut client, 100);
        damage_a_page(&disk);
        let mut received = drain(&mut opened, "q");
        assert!(received.len() < 100);
        while opened.broker.maintain_storage(client.now).unwrap() {
            sync(&mut opened);
        }
        let counts = [Counter::MessagesUnreadable, Counter::MessagesRepaired]
            .map(|it| opened.broker.counters().get(it));
        assert!(counts[0] == 0 && counts[1] > 0, "{counts:?}");
        if crashes {
            disk = disk.crash(1);
            opened = open(&disk);
        }
        received.extend(drain(&mut opened, "q"));
        assert_eq!(received, bodies);
    }
}

#[test]
fn a_flush_brings_what_is_only_on_the_disk_before_its_answer() {
    let disk = Disk::new(8, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let bodies = filled(&mut opened, &mut client, 500);
    let settings = ConsumerSettings { granted: true, ..ConsumerSettings::default() };
    let consumer = client.consume("q", settings);
    client.tell(Request::Grant { consumer, messages: Some(400), bytes: None });
    client.tell(Request::Flush { consumer });
    let (mut came, mut answers) = (Vec::new(), Vec::new());
    while answers.is_empty() {
        let (delivered, events) = client.receive();
        came.extend(delivered.into_iter().map(|delivered| delivered.body));
        answers = events;
        assert!(opened.broker.fetch_next(client.now) || !answers.is_empty(), "{} have come", came.len());
    }
    assert_eq!(answers, [Event::Reply { session: ONE, result: Ok(Reply::Done) }]);
    assert!(came == bodies[..400], "{} have come", came.len());
}
