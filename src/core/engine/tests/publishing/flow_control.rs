//! Tests of flow control: confirms are delayed until a full queue has capacity again.

use crate::tests::*;
use fairlead_kernel::extensions::{Extensions, Hysteresis, Marks};

fn stops_above(messages: u64) -> QueueSettings {
    let marks = Marks { up: messages, down: messages };
    let flow = Hysteresis { messages: Some(marks), bytes: None };
    let extensions = Some(Arc::new(Extensions { flow, ..Extensions::default() }));
    QueueSettings { extensions, ..QueueSettings::default() }
}

fn numbered<'a>(exchange: &'a str, key: &'a str, number: u64) -> Publish<'a> {
    let mut publish = publish(exchange, key, "m");
    publish.message.origin = Origin::Amqp010;
    Publish { confirm: Some(number), ..publish }
}

/// The first and the last number of each range of confirms.
fn confirmed(events: &[Event]) -> Vec<(u64, u64)> {
    let ranges = events.iter().filter_map(|event| match event {
        Event::Confirmed { from, to, accepted: true, .. } => Some((*from, *to)),
        _ => None,
    });
    ranges.collect()
}

#[test]
fn publishes_over_the_threshold_are_confirmed_when_there_is_room() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", stops_above(2)).unwrap();
    let batch: Vec<_> = (1..=4).map(|number| numbered("", "q", number)).collect();
    assert_eq!(confirmed(&client.publish(&batch)), [(1, 2)]);
    assert_eq!(confirmed(&client.publish(&[numbered("", "q", 5)])), []);
    let of_0_9_1 = Publish { confirm: Some(6), ..publish("", "q", "m") };
    assert_eq!(confirmed(&client.publish(&[of_0_9_1])), [(6, 6)], "its confirms are not late");
    let mut other = Client::new(&broker);
    for _ in 0..5 {
        let got = other.get("q").unwrap();
        assert_eq!(confirmed(&client.receive().1), [], "there is no room yet");
        other.settle(Outcome::Accepted, &[got]);
    }
    assert_eq!(confirmed(&client.receive().1), [(3, 4), (5, 5)]);
    assert_eq!(confirmed(&client.publish(&[numbered("", "q", 7)])), [(7, 7)]);
    assert_eq!(broker.counters().get(crate::runtime::counters::Counter::ConfirmsDelayed), 3);
}

#[test]
fn all_queues_of_a_message_have_to_have_room() {
    let broker = broker();
    let mut client = Client::new(&broker);
    for queue in ["a", "b"] {
        client.declare(queue, stops_above(1)).unwrap();
        client.ask(Request::Bind(binding("amq.fanout", queue, ""))).unwrap();
    }
    let batch: Vec<_> = (1..=2).map(|number| numbered("amq.fanout", "", number)).collect();
    assert_eq!(confirmed(&client.publish(&batch)), [(1, 1)]);
    client.ask(Request::PurgeQueue { name: "a".to_owned() }).unwrap();
    assert_eq!(confirmed(&client.receive().1), []);
    let delete =
        Request::DeleteQueue { name: "b".to_owned(), if_unused: false, if_empty: false, if_drained: false };
    client.ask(delete).unwrap();
    assert_eq!(confirmed(&client.receive().1), [(2, 2)], "the other one has gone");
}

#[test]
fn a_session_that_has_ended_is_told_nothing() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", stops_above(1)).unwrap();
    let batch: Vec<_> = (1..=2).map(|number| numbered("", "q", number)).collect();
    assert_eq!(confirmed(&client.publish(&batch)), [(1, 1)]);
    client.ask(Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() }).unwrap();
    client.tell(Request::OpenSession);
    client.ask(Request::PurgeQueue { name: "q".to_owned() }).unwrap();
    assert_eq!(confirmed(&client.receive().1), []);
}
