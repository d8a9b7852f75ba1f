//! Tests of batches whose routing keys are not cached.

use super::*;
use crate::RouteFilter;
use crate::model::TopicPermission;

const BINDINGS: [(&str, &str); 4] = [("a", "a.#"), ("b", "*.b.*"), ("c", "#.7"), ("d", "a.b")];

fn bound_client(broker: &Arc<Broker>) -> Client {
    let mut client = Client::new(broker);
    for (queue, key) in BINDINGS {
        client.declare(queue, QueueSettings::default()).unwrap();
        client.ask(Request::Bind(binding("amq.topic", queue, key))).unwrap();
    }
    client
}

#[test]
fn batches_have_the_result_of_single_publishes() {
    let keys: Vec<_> =
        (0..6000).map(|n| format!("{}.{}.{}", ["a", "x"][n % 2], ["b", "y", "z"][n % 3], n % 401)).collect();
    let mut publishes: Vec<_> =
        keys.iter().map(|key| Publish { mandatory: true, ..publish("amq.topic", key, key) }).collect();
    for (publish, key) in publishes.iter_mut().step_by(7).zip(["a", "d", "missing"].iter().cycle()) {
        (publish.message.exchange, publish.message.routing_key) = ("", key);
    }
    let outcome = |batch_size| {
        let broker = broker();
        let mut client = bound_client(&broker);
        let returned: usize = publishes.chunks(batch_size).map(|batch| client.publish(batch).len()).sum();
        let bodies = BINDINGS.map(|(queue, _)| {
            client.consume(queue, settled());
            client.bodies()
        });
        let host = client.connection.caller().host().unwrap();
        (returned, bodies, ["", "amq.topic"].map(|exchange| host.exchange_traffic(exchange)))
    };
    let single = outcome(1);
    assert!(single.0 > 0 && single.1.iter().all(|bodies| !bodies.is_empty()));
    assert_eq!(outcome(100), single);
}

#[test]
fn a_permitted_key_does_not_open_the_exchange_for_other_keys() {
    let authentication = Authentication { built_in_guest: true, ..Authentication::default() };
    let broker = broker_with(Settings { authentication, ..Settings::default() });
    let [vhost, user, exchange, write, read] = ["/", "guest", "amq.topic", "own", ".*"].map(str::to_owned);
    broker
        .administer_now(Command::PutTopicPermission(TopicPermission { vhost, user, exchange, write, read }))
        .unwrap();
    let mut client = bound_client(&broker);
    let events = client
        .publish(&["a.own.1", "a.own.2", "a.other", "a.own.3"].map(|key| publish("amq.topic", key, key)));
    assert!(
        matches!(events[..], [Event::PublishRefused { refusal: Refusal::Forbidden(_), .. }]),
        "{events:?}"
    );
    client.consume("a", settled());
    assert_eq!(client.bodies(), ["a.own.1", "a.own.2"]);
}

#[test]
fn a_route_filter_applies_to_every_key() {
    let broker = broker();
    let mut client = bound_client(&broker);
    client.connection.filter_routes(RouteFilter { only_queue: Some("b".into()), ..RouteFilter::default() });
    client.publish(&["a.b.1", "a.b.2", "a.b.3"].map(|key| publish("amq.topic", key, key)));
    assert_eq!((client.counts("a"), client.counts("b")), ((0, 0), (3, 0)));
}
