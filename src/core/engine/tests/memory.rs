//! Tests of the memory watermarks, and of an idle broker's memory usage.

use super::*;
use crate::runtime::counters::Counter;

fn small() -> Arc<Broker> {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    broker_with(Settings { authentication, memory_stop_above: 1 << 20, ..Settings::default() })
}

#[test]
fn publishers_are_stopped_above_the_mark_and_go_on_below() {
    let broker = small();
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings::default()).unwrap();
    let body = "x".repeat(1000);
    let batch: Vec<_> = (0..2000).map(|_| publish("", "q", &body)).collect();
    client.publish(&batch);
    broker.run_due(client.now);
    assert!(broker.blocked().is_some());
    assert!(matches!(client.receive().1[..], [Event::Blocked { .. }]));
    let mut newcomer = Client::new_raw(&broker);
    assert!(matches!(newcomer.next_event(), Some(Event::Blocked { .. })));
    client.ask(Request::PurgeQueue { name: "q".to_owned() }).unwrap();
    let later = client.now.after_milliseconds(5000);
    for _ in 0..3 {
        broker.run_due(later);
    }
    assert!(broker.blocked().is_none(), "{} bytes are left", broker.services().runtime().memory().used());
    assert!(matches!(client.receive().1[..], [Event::Unblocked]));
    assert_eq!(broker.counters().get(Counter::MemoryAlarms), 1);
}

#[test]
fn a_little_room_ends_the_alarm_only_after_a_second() {
    let broker = small();
    let mut client = Client::new(&broker);
    let body = "x".repeat(1000);
    for (queue, messages) in [("some", 400), ("most", 700)] {
        client.declare(queue, QueueSettings::default()).unwrap();
        client.publish(&(0..messages).map(|_| publish("", queue, &body)).collect::<Vec<_>>());
    }
    let began = client.now;
    assert!(broker.run_due(began).is_some_and(|next| next <= began.after_milliseconds(1000)));
    assert!(broker.blocked().is_some());
    let delete = Request::DeleteQueue {
        name: "some".to_owned(),
        if_unused: false,
        if_empty: false,
        if_drained: false,
    };
    client.ask(delete).unwrap();
    assert!(
        !broker.services().runtime().memory().alarm(false),
        "{} bytes are left",
        broker.services().runtime().memory().used()
    );
    broker.run_due(began.after_milliseconds(999));
    assert!(broker.blocked().is_some());
    broker.run_due(began.after_milliseconds(1000));
    assert!(broker.blocked().is_none());
}

#[test]
fn publishers_wait_while_consumers_empty_the_memory_and_no_longer() {
    for nobody_reads in [150, 0] {
        let broker = small();
        let mut client = Client::new(&broker);
        let body = "x".repeat(1000);
        for (queue, messages) in [("read", 1100 - nobody_reads), ("not read", nobody_reads)] {
            client.declare(queue, QueueSettings::default()).unwrap();
            client.publish(&(0..messages).map(|_| publish("", queue, &body)).collect::<Vec<_>>());
        }
        let began = client.now;
        broker.run_due(began);
        assert!(broker.blocked().is_some());
        let delete = Request::DeleteQueue {
            name: "read".to_owned(),
            if_unused: false,
            if_empty: false,
            if_drained: false,
        };
        client.ask(delete).unwrap();
        assert!(
            broker.services().runtime().memory().has_much_room(),
            "{} bytes are left",
            broker.services().runtime().memory().used()
        );
        let next = broker.run_due(began.after_milliseconds(50));
        assert_eq!(broker.blocked().is_some(), nobody_reads > 0, "with nothing left it is over at once");
        if let Some(next) = next.filter(|_| nobody_reads > 0) {
            assert!(next <= began.after_milliseconds(100));
            broker.run_due(next);
            assert!(broker.blocked().is_none(), "consumers have nothing to take");
        }
    }
}

#[test]
fn the_gauge_is_zero_when_all_queues_are_gone() {
    let broker = broker();
    let mut client = Client::new(&broker);
    for n in 0..50 {
        let name = format!("q{n}");
        client.declare(&name, QueueSettings::default()).unwrap();
        client.publish(&[publish("", &name, "x")]);
    }
    assert!(broker.services().runtime().memory().used() > 0);
    for n in 0..50 {
        let request = Request::DeleteQueue {
            name: format!("q{n}"),
            if_unused: false,
            if_empty: false,
            if_drained: false,
        };
        client.ask(request).unwrap();
    }
    assert_eq!(broker.services().runtime().memory().used(), 0);
    assert_eq!(broker.services().runtime().janitor().next(), None);
}
