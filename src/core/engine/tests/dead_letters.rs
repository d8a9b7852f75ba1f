//! Tests of dead letters: targets, rounds and cycle detection.

use super::*;
use crate::queue::Scratch;
use crate::runtime::counters::Counter;
use fairlead_kernel::settings::{Limits, Overflow};
use std::time::Duration;

/// A queue whose dead letters go to another queue by the default exchange.
fn dying_to(key: &str, limits: Limits) -> QueueSettings {
    let limits =
        Limits { dead_letter_exchange: Some(String::new()), dead_letter_key: Some(key.to_owned()), ..limits };
    QueueSettings { limits, ..QueueSettings::default() }
}

#[test]
fn rejected_messages_are_moved() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("source", dying_to("morgue", Limits::default())).unwrap();
    client.declare("morgue", QueueSettings::default()).unwrap();
    client.publish(&[publish("", "source", "a"), publish("", "source", "b")]);
    client.consume("source", acknowledging(None));
    let (deliveries, _) = client.receive();
    client.settle(Outcome::Rejected, &deliveries);
    assert_eq!((client.counts("source"), client.counts("morgue")), ((0, 1), (2, 0)));
    let now = client.now;
    let got =
        client.connection.execute(ONE, Request::Get { queue: "morgue".to_owned(), acknowledge: false }, now);
    assert_eq!(got, None);
    let delivery = client.connection.next_delivery().unwrap();
    let death = &delivery.message.overlay.unwrap().deaths[0];
    assert_eq!((&*death.queue, death.count), ("source", 1));
}

#[test]
fn dead_letters_go_by_all_keys_that_they_were_published_with() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits = Limits { dead_letter_exchange: Some("amq.direct".to_owned()), ..Limits::default() };
    client.declare("source", QueueSettings { limits, ..QueueSettings::default() }).unwrap();
    for (queue, key) in [("own", "source"), ("open", "copy"), ("hidden", "blind"), ("none", "other")] {
        client.declare(queue, QueueSettings::default()).unwrap();
        client.ask(Request::Bind(binding("amq.direct", queue, key))).unwrap();
    }
    let mut copied = publish("", "source", "x");
    copied.extra_keys = true;
    copied.message.head = b"cc=copy,bcc=blind";
    client.publish(&[copied]);
    client.consume("source", acknowledging(None));
    let (deliveries, _) = client.receive();
    client.settle(Outcome::Rejected, &deliveries);
    let reached = ["own", "open", "hidden", "none"].map(|queue| client.counts(queue).0);
    assert_eq!(reached, [1, 1, 1, 0]);
}

#[test]
fn many_expired_messages_are_moved_in_turns() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits = Limits { message_ttl: Some(1000), ..Limits::default() };
    client.declare("source", dying_to("morgue", limits)).unwrap();
    client.declare("morgue", QueueSettings::default()).unwrap();
    let batch: Vec<_> = (0..10_000).map(|_| publish("", "source", "x")).collect();
    client.publish(&batch);
    let end = client.now.after(Duration::from_millis(1001));
    client.now = end;
    let mut turns = 0;
    while broker.run_due(end).is_some_and(|next| next <= end) {
        turns += 1;
        assert!(turns < 1000);
    }
    assert_eq!((client.counts("source"), client.counts("morgue")), ((0, 0), (10_000, 0)));
    assert_eq!(broker.counters().get(Counter::DeadLettered), 10_000);
}

#[test]
fn a_circle_without_a_rejection_ends() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits = Limits { message_ttl: Some(0), ..Limits::default() };
    client.declare("a", dying_to("b", limits.clone())).unwrap();
    client.declare("b", dying_to("a", limits)).unwrap();
    client.publish(&[publish("", "a", "x")]);
    for _ in 0..10 {
        broker.run_due(client.now);
    }
    assert_eq!((client.counts("a"), client.counts("b")), ((0, 0), (0, 0)));
    assert_eq!(broker.counters().get(Counter::DeadLettersDropped), 1);
}

#[test]
fn full_queues_whose_alternate_exchanges_lead_back_to_them_come_to_rest() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let full = |alternate: &str| QueueSettings {
        limits: Limits { max_messages: Some(1), ..Limits::default() },
        alternate: Some(alternate.to_owned()),
        ..QueueSettings::default()
    };
    // One queue displaces into itself, and two displace into each other.
    for (queue, from, to) in [
        ("own", "amq.fanout", "amq.fanout"),
        ("a", "amq.direct", "amq.topic"),
        ("b", "amq.topic", "amq.direct"),
    ] {
        client.declare(queue, full(to)).unwrap();
        client.ask(Request::Bind(binding(from, queue, queue))).unwrap();
    }
    client.ask(Request::Bind(binding("amq.topic", "b", "a"))).unwrap();
    client.ask(Request::Bind(binding("amq.direct", "a", "b"))).unwrap();
    client.publish(&["1", "2", "3"].map(|body| publish("", "own", body)));
    client.publish(&["1", "2", "3"].map(|body| publish("", "a", body)));
    for _ in 0..10 {
        broker.run_due(client.now);
    }
    assert!(
        broker.services().queues().left_dead_letters_due(broker.clock().now()).is_none(),
        "nothing is on its way any more"
    );
    assert_eq!(["own", "a", "b"].map(|queue| client.get(queue).unwrap().body), ["3", "3", "2"]);
}

#[test]
fn a_chain_of_full_queues_passes_on_the_oldest() {
    let broker = broker();
    let mut client = Client::new(&broker);
    for n in 0..20 {
        let limits = Limits { max_messages: Some(1), ..Limits::default() };
        client.declare(&format!("q{n}"), dying_to(&format!("q{}", n + 1), limits)).unwrap();
    }
    client.declare("q20", QueueSettings::default()).unwrap();
    let bodies: Vec<String> = (0..25).map(|n| n.to_string()).collect();
    let batch: Vec<_> = bodies.iter().map(|body| publish("", "q0", body)).collect();
    client.publish(&batch);
    for _ in 0..100 {
        broker.run_due(client.now);
    }
    assert_eq!(client.get("q0").unwrap().body, "24");
    assert_eq!(client.get("q19").unwrap().body, "5");
    assert_eq!(client.counts("q20"), (5, 0));
}

#[test]
fn without_its_exchange_a_dead_letter_is_dropped() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits = Limits { dead_letter_exchange: Some("missing".to_owned()), ..Limits::default() };
    client.declare("q", QueueSettings { limits, ..QueueSettings::default() }).unwrap();
    client.publish(&[publish("", "q", "x")]);
    let got = client.get("q").unwrap();
    client.settle(Outcome::Rejected, &[got]);
    assert_eq!(client.counts_without_walking("q"), (0, 0));
    assert_eq!(broker.counters().get(Counter::DeadLettersDropped), 1);
}

#[test]
fn dead_letters_that_a_full_queue_refuses_are_lost_and_counted_unless_they_go_on() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let full = |overflow| Limits { max_messages: Some(1), overflow: Some(overflow), ..Limits::default() };
    client.declare("source", dying_to("morgue", Limits::default())).unwrap();
    let morgue = QueueSettings { limits: full(Overflow::Reject), ..QueueSettings::default() };
    client.declare("morgue", morgue).unwrap();
    client.declare("other", dying_to("passing", Limits::default())).unwrap();
    client.declare("passing", dying_to("end", full(Overflow::RejectDeadLetter))).unwrap();
    client.declare("end", QueueSettings::default()).unwrap();
    for queue in ["source", "other"] {
        client.publish(&["1", "2", "3"].map(|body| publish("", queue, body)));
        let got = ["1", "2", "3"].map(|_| client.get(queue).unwrap());
        client.settle(Outcome::Rejected, &got);
    }
    assert_eq!((client.counts("source").0, client.counts("morgue").0), (0, 1));
    assert_eq!((client.counts("passing").0, client.counts("end").0), (1, 2));
    assert_eq!(broker.counters().get(Counter::DeadLettersRefused), 2);
}

#[test]
fn messages_of_a_deleted_queue_that_a_full_one_refuses_are_lost_and_counted() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits = Limits { max_messages: Some(1), overflow: Some(Overflow::Reject), ..Limits::default() };
    client.declare("heir", QueueSettings { limits, ..QueueSettings::default() }).unwrap();
    client.ask(Request::Bind(binding("amq.fanout", "heir", ""))).unwrap();
    let alternate = Some("amq.fanout".to_owned());
    client.declare("source", QueueSettings { alternate, ..QueueSettings::default() }).unwrap();
    client.publish(&["1", "2", "3"].map(|body| publish("", "source", body)));
    let delete = Request::DeleteQueue {
        name: "source".to_owned(),
        if_unused: false,
        if_empty: false,
        if_drained: false,
    };
    client.ask(delete).unwrap();
    assert_eq!(client.get("heir").unwrap().body, "1");
    assert_eq!(broker.counters().get(Counter::DeadLettersRefused), 2);
    assert_eq!(broker.services().queues().emptying_queues().len(), 0, "it waits for nobody");
}

#[test]
fn dead_letters_of_a_queue_keep_their_order_between_tasks() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("source", dying_to("morgue", Limits::default())).unwrap();
    client.declare("morgue", QueueSettings::default()).unwrap();
    let bodies = ["1", "2", "3", "4"];
    client.publish(&bodies.map(|body| publish("", "source", body)));
    let got = bodies.map(|_| client.get("source").unwrap());
    let cell = broker.services().queues().get(got[0].queue).unwrap();
    let reject = |scratch: &mut Scratch, which: &Delivered| {
        cell.enter(broker.services().queues(), scratch, client.now, |q| {
            q.queue.settle(&[(which.sequence, None)], Outcome::Rejected, &mut q.turn)
        })
        .unwrap();
    };
    // A task is interrupted after its message has died and before it is sent. Other tasks run in between.
    Scratch::with(|first| {
        reject(first, &got[0]);
        Scratch::with(|second| {
            reject(second, &got[1]);
            broker.services().queues().follow_up(second, client.now);
        });
        reject(first, &got[2]);
        broker.services().queues().follow_up(first, client.now);
    });
    Scratch::with(|third| {
        reject(third, &got[3]);
        broker.services().queues().follow_up(third, client.now);
    });
    let morgue = bodies.map(|_| client.get("morgue").map(|got| got.body));
    assert_eq!(morgue, bodies.map(|body| Some(body.to_owned())));
    assert_eq!(client.counts("source"), (0, 0));
}

fn at_least_once(limits: Limits) -> QueueSettings {
    dying_to("morgue", Limits { dead_letters_at_least_once: Some(true), message_ttl: Some(10), ..limits })
}

/// Lets time pass, and fails if the timer task would not go to sleep.
fn wait(broker: &Broker, client: &mut Client, milliseconds: u64) {
    client.now = client.now.after_milliseconds(milliseconds);
    assert!((0..100).any(|_| broker.run_due(client.now).is_none_or(|next| next > client.now)));
}

#[test]
fn an_unused_queue_expires_after_its_waiting_letter_and_stops_no_timer() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("source", at_least_once(Limits { expires: Some(100), ..Limits::default() })).unwrap();
    client
        .declare("other", dying_to("none", Limits { message_ttl: Some(500), ..Limits::default() }))
        .unwrap();
    client.publish(&[publish("", "source", "x"), publish("", "other", "x")]);
    (0..3).for_each(|_| wait(&broker, &mut client, 200));
    assert_eq!(client.counts("other"), (0, 0));
    client.declare("morgue", QueueSettings::default()).unwrap();
    (0..2).for_each(|_| wait(&broker, &mut client, 1000));
    assert_eq!(client.counts("morgue"), (1, 0));
    assert!(broker.reports().queues().iter().all(|report| &*report.name != "source"));
}

#[test]
fn a_deadline_that_stays_in_the_past_stops_no_timer() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("owned", dying_to("none", Limits { expires: Some(100), ..Limits::default() })).unwrap();
    client
        .declare("other", dying_to("none", Limits { message_ttl: Some(500), ..Limits::default() }))
        .unwrap();
    client.publish(&[publish("", "other", "x")]);
    // A queue that a session owns asks for its deletion without success.
    let id = client.connection.caller().host().unwrap().topology().queue("owned").unwrap().id();
    assert!(broker.services().queues().serving(id).unwrap().own((fairlead_kernel::ConnectionId(1), ONE)));
    (0..3).for_each(|_| wait(&broker, &mut client, 200));
    assert_eq!(client.counts("other"), (0, 0));
}

#[test]
fn waiting_letters_stop_the_expiry_only_at_their_share_of_memory() {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let broker = broker_with(Settings { authentication, memory_limit: 4096 * 1024, ..Settings::default() });
    let mut client = Client::new(&broker);
    client.declare("source", at_least_once(Limits::default())).unwrap();
    client.publish(&vec![publish("", "source", "x"); 6000]);
    wait(&broker, &mut client, 11);
    assert_eq!(client.counts("source"), (6000 - 4096, 0));
    client.declare("morgue", QueueSettings::default()).unwrap();
    (0..10).for_each(|_| wait(&broker, &mut client, 1000));
    assert_eq!((client.counts("source"), client.counts("morgue")), ((0, 0), (6000, 0)));
}

#[test]
fn reports_count_how_unconsumed_messages_left() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let none = Limits::default;
    let bounded = |overflow| Limits { max_messages: Some(1), overflow: Some(overflow), ..none() };
    client.declare("late", dying_to("morgue", Limits { message_ttl: Some(0), ..none() })).unwrap();
    client.declare("ring", dying_to("morgue", bounded(Overflow::DropHead))).unwrap();
    client.declare("full", dying_to("morgue", bounded(Overflow::Reject))).unwrap();
    client.declare("worn", dying_to("morgue", Limits { delivery_limit: Some(0), ..none() })).unwrap();
    for queue in ["late", "ring", "full", "worn"] {
        client.publish(&[publish("", queue, "1"), publish("", queue, "2")]);
    }
    let got = client.get("worn").unwrap();
    client.settle(Outcome::Released { delivered: true }, &[got]);
    let reports = broker.reports().queues();
    let of = |queue: &str| {
        let report = reports.iter().find(|report| &*report.name == queue).unwrap();
        [report.refused, report.expired, report.displaced, report.exhausted, report.dead_lettered]
    };
    assert_eq!(of("late"), [0, 2, 0, 0, 2]);
    assert_eq!(of("ring"), [0, 0, 1, 0, 1]);
    assert_eq!(of("full"), [1, 0, 0, 0, 0]);
    assert_eq!(of("worn"), [0, 0, 0, 1, 1]);
}
