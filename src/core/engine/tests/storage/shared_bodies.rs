//! Tests of messages in several durable queues, whose body is on disk once.

use super::*;
use fairlead_kernel::extensions::Extensions;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::settings::Order;

/// The exchange `x`, and durable queues that get everything sent to it.
fn subscribe(opened: &mut Opened, client: &mut Client, queues: &[String]) {
    let settings = Some(ExchangeSettings { durable: true, ..exchange(ExchangeKind::Fanout) });
    ask(opened, client, Request::DeclareExchange { name: "x".to_owned(), settings });
    for queue in queues {
        declare(opened, client, queue);
        ask(opened, client, Request::Bind(binding("x", queue, "")));
    }
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("q{number}")).collect()
}

fn bodies(count: usize, length: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0>length$}")).collect()
}

/// Take at least `count` messages of a queue, and settle all but each fiftieth. Returns what is left of
/// `bodies`.
fn take(opened: &mut Opened, queue: &str, count: usize, bodies: &[String]) -> Vec<String> {
    let mut client = Client::new(&opened.broker);
    let window = ConsumerSettings { acknowledge: true, window: Some(200), ..ConsumerSettings::default() };
    client.consume(queue, window);
    let mut taken = 0;
    while taken < count {
        let (delivered, _) = client.receive();
        client.connection.delivered(client.now);
        let settled = delivered.iter().zip(taken..).filter(|(_, number)| number % 50 != 0);
        let deliveries = settled.map(|(delivered, _)| delivered.unsettled()).collect();
        client.tell(Request::Settle { outcome: Outcome::Accepted, deliveries });
        taken += delivered.len();
        sync(opened);
    }
    bodies[..taken].iter().step_by(50).chain(&bodies[taken..]).cloned().collect()
}

#[test]
fn a_body_is_written_once_for_all_queues_and_each_has_it_after_a_crash() {
    let disk = Disk::new(1, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let queues = names(30);
    subscribe(&mut opened, &mut client, &queues);
    let mut bodies = bodies(20, 20_000);
    bodies.push("L".repeat(2_500_000));
    let before = opened.broker.reports().journal().unwrap().written_bytes;
    for body in &bodies {
        client.publish(&[persistent("x", "", body)]);
        sync(&mut opened);
    }
    let written = opened.broker.reports().journal().unwrap().written_bytes - before;
    let published: usize = bodies.iter().map(String::len).sum();
    assert!((written as usize) < published * 5 / 4, "{written} bytes are written for {published}");
    let mut disk = disk.crash(3);
    for (number, queue) in queues.iter().enumerate() {
        let mut opened = open(&disk);
        // The queue that had the message first may be gone.
        assert!(drain(&mut opened, queue) == bodies, "{queue}");
        if number % 7 == 0 {
            let mut now = opened.broker.clock().now();
            maintain(&mut opened, &mut now);
        }
        sync(&mut opened);
        disk = disk.crash(number as u64);
    }
    let mut opened = open(&disk);
    let mut now = opened.broker.clock().now();
    maintain(&mut opened, &mut now);
    assert_eq!(opened.broker.reports().journal().unwrap().live_records, 0, "all of it can go");
}

#[test]
fn segments_go_although_some_queue_has_some_of_the_bodies() {
    let mut disk = Disk::new(2, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let queues = names(3);
    subscribe(&mut opened, &mut client, &queues);
    // There are enough messages for pages.
    let bodies = bodies(4000, 5000);
    for some in bodies.chunks(20) {
        let publishes: Vec<_> = some.iter().map(|body| persistent("x", "", body)).collect();
        client.publish(&publishes);
        sync(&mut opened);
    }
    let held = opened.broker.services().runtime().memory().used();
    assert!(held < 300_000, "{held} bytes for what would be 576,000 of entries alone");
    let mut left = Vec::new();
    for (round, queue) in queues.iter().enumerate() {
        left.push(take(&mut opened, queue, 3900, &bodies));
        let mut now = opened.broker.clock().now();
        maintain(&mut opened, &mut now);
        maintain(&mut opened, &mut now);
        disk = disk.crash(round as u64);
        opened = open(&disk);
    }
    let used = opened.broker.reports().journal().unwrap().used_bytes;
    assert!(used <= 3 << 20, "{used} bytes are used: 20 MB went through, and 1 MB is left");
    for (queue, left) in queues.iter().zip(left) {
        assert!(drain(&mut opened, queue) == left, "{queue}");
    }
    let mut now = opened.broker.clock().now();
    maintain(&mut opened, &mut now);
    assert_eq!(opened.broker.reports().journal().unwrap().live_records, 0, "all of it can go");
}

#[test]
fn a_transaction_to_several_queues_shares_bodies_too() {
    let disk = Disk::new(3, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let queues = names(10);
    subscribe(&mut opened, &mut client, &queues);
    let body = "b".repeat(100_000);
    let before = opened.broker.reports().journal().unwrap().written_bytes;
    client.publish(&[Publish { transacted: true, ..persistent("x", "", &body) }; 3]);
    ask(&mut opened, &mut client, Request::Commit { settlements: Vec::new() });
    let written = opened.broker.reports().journal().unwrap().written_bytes - before;
    assert!(written < 330_000, "{written} bytes are written for 300,000");
    let mut opened = open(&disk.crash(4));
    for queue in &queues {
        assert!(drain(&mut opened, queue) == vec![body.clone(); 3], "{queue}");
    }
}

#[test]
fn messages_published_after_pages_were_read_stay_behind_older_ones() {
    let disk = Disk::new(4, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let queues = names(2);
    subscribe(&mut opened, &mut client, &queues);
    let bodies = bodies(400, 5000);
    let (before, after) = bodies.split_at(300);
    before.iter().for_each(|body| drop(client.publish(&[persistent("x", "", body)])));
    sync(&mut opened);
    opened.broker.checkpoint().unwrap();
    for queue in &queues {
        for body in &before[..295] {
            let get = Request::Get { queue: queue.clone(), acknowledge: false };
            assert_eq!(client.connection.execute(ONE, get, client.now), None);
            sync(&mut opened);
            assert_eq!(client.receive().0[0].body, *body);
        }
    }
    after.iter().for_each(|body| drop(client.publish(&[persistent("x", "", body)])));
    sync(&mut opened);
    let mut opened = open(&disk.crash(5));
    for queue in &queues {
        assert!(drain(&mut opened, queue) == bodies[295..], "{queue}");
    }
}

#[test]
fn queues_of_all_kinds_have_the_same_messages_and_bytes_after_a_crash() {
    let disk = Disk::new(6, 1 << 30);
    let mut opened = open(&disk);
    let mut client = Client::new(&opened.broker);
    let queues = names(6);
    subscribe(&mut opened, &mut client, &queues[..2]);
    let whole = Extensions { whole_sizes: true, ..Extensions::default() };
    let settings = [
        QueueSettings { order: Order::Priority { levels: 10 }, ..durable() },
        QueueSettings { order: Order::LastValue { key: "k".to_owned() }, ..durable() },
        QueueSettings { group_header: Some("k".to_owned()), ..durable() },
        QueueSettings { extensions: Some(Arc::new(whole)), ..durable() },
    ];
    for (queue, settings) in queues[2..].iter().zip(settings) {
        let settings = Some(Box::new(settings));
        ask(&mut opened, &mut client, Request::DeclareQueue { name: queue.clone(), settings });
        ask(&mut opened, &mut client, Request::Bind(binding("x", queue, "")));
    }
    for (number, length) in [4095, 4096, 70_000, (1 << 20) + 1, 5000, 5000, 5000].into_iter().enumerate() {
        let (body, head) = (format!("{number:0>4}{}", "b".repeat(length - 4)), format!("k={}", number % 5));
        let publish = persistent("x", "", &body);
        let message = MessageView { head: head.as_bytes(), ..publish.message };
        client.publish(&[Publish { message, priority: (number % 3) as u8, ..publish }]);
        sync(&mut opened);
    }
    let depths = |opened: &Opened| -> Vec<Volume> {
        opened
            .broker
            .services()
            .queues()
            .registry()
            .sorted_by_id()
            .iter()
            .map(|cell| cell.with_log(|queue, _| queue.depth()))
            .collect()
    };
    let before = depths(&opened);
    assert_eq!(before[3].messages, 5, "one of each key");
    let mut again = open(&disk.crash(1));
    assert_eq!(depths(&again), before);
    for queue in &queues {
        assert!(drain(&mut again, queue) == drain(&mut opened, queue), "{queue}");
    }
}
