//! Tests of exchanges that number their messages, and that give the last one to new bindings.

use crate::tests::*;
use fairlead_kernel::extensions::ExchangeExtensions;
use fairlead_kernel::message::HeaderValue;

fn remembering(kind: ExchangeKind) -> ExchangeSettings {
    let extensions =
        ExchangeExtensions { is_delayed: false, sequence_header: Some("n".to_owned()), keeps_last: true };
    ExchangeSettings { extensions, ..exchange(kind) }
}

fn with_exchange(kind: ExchangeKind) -> Client {
    with_exchange_on(&broker(), kind)
}

fn with_exchange_on(broker: &Arc<Broker>, kind: ExchangeKind) -> Client {
    let mut client = Client::new(broker);
    declare(&mut client, kind);
    client
}

fn declare(client: &mut Client, kind: ExchangeKind) {
    let request = Request::DeclareExchange { name: "e".to_owned(), settings: Some(remembering(kind)) };
    client.ask(request).unwrap();
}

fn bind(client: &mut Client, queue: &str, key: &str) {
    client.declare(queue, QueueSettings::default()).unwrap();
    client.ask(Request::Bind(binding("e", queue, key))).unwrap();
}

/// The bodies of all messages in a queue, with their numbers.
fn numbered(client: &mut Client, queue: &str) -> Vec<String> {
    let mut found = Vec::new();
    let request = || Request::Get { queue: queue.to_owned(), acknowledge: false };
    while client.connection.execute(ONE, request(), client.now).is_none() {
        let delivery = client.connection.next_delivery().unwrap();
        let body = match delivery.message.body {
            Body::Slice(slice) => slice.to_vec(),
            Body::Segments(segments) => segments.concat(),
        };
        let headers = delivery.message.overlay.map(|overlay| &*overlay.headers).unwrap_or_default();
        let number = headers.iter().find_map(|(name, value)| match value {
            HeaderValue::Number(number) if **name == *"n" => Some(*number),
            _ => None,
        });
        found.push(format!("{}{number:?}", String::from_utf8(body).unwrap()).replace("Some", ""));
    }
    found
}

#[test]
fn messages_tell_their_numbers_in_the_order_of_their_queues() {
    let mut client = with_exchange(ExchangeKind::Direct);
    bind(&mut client, "q", "k");
    client.ask(Request::Bind(binding("amq.direct", "q", "k"))).unwrap();
    // Messages that go other ways keep their place among them, and a message that reaches no queue has a
    // number too.
    client.publish(&[
        publish("e", "k", "a"),
        publish("amq.direct", "k", "b"),
        publish("e", "nowhere", "c"),
        publish("", "q", "d"),
        publish("e", "k", "e"),
    ]);
    let transacted = Publish { transacted: true, ..publish("e", "k", "f") };
    client.publish(&[transacted]);
    client.publish(&[publish("e", "k", "g")]);
    client.ask(Request::Commit { settlements: Vec::new() }).unwrap();
    assert_eq!(numbered(&mut client, "q"), ["a(1)", "bNone", "dNone", "e(3)", "g(4)", "f(5)"]);
}

#[test]
fn a_new_binding_brings_the_last_message_that_it_matches() {
    let mut client = with_exchange(ExchangeKind::Topic);
    bind(&mut client, "early", "a.*");
    assert_eq!(numbered(&mut client, "early"), [""; 0]);
    client.publish(&[publish("e", "a.b", "1"), publish("e", "a.b", "2")]);
    bind(&mut client, "late", "#");
    bind(&mut client, "other", "c");
    // Both queues have had the message.
    bind(&mut client, "late", "a.b");
    bind(&mut client, "early", "a.b");
    assert_eq!(numbered(&mut client, "late"), ["2(2)"]);
    assert_eq!(numbered(&mut client, "other"), [""; 0]);
    assert_eq!(numbered(&mut client, "early"), ["1(1)", "2(2)"]);
}

#[test]
fn what_an_exchange_remembers_goes_with_it() {
    let mut client = with_exchange(ExchangeKind::Fanout);
    let used = client.connection.caller().services().runtime().memory().used();
    client.publish(&[publish("e", "", "before")]);
    assert!(client.connection.caller().services().runtime().memory().used() > used);
    client.ask(Request::DeleteExchange { name: "e".to_owned(), if_unused: false }).unwrap();
    assert_eq!(client.connection.caller().services().runtime().memory().used(), used);
    declare(&mut client, ExchangeKind::Fanout);
    bind(&mut client, "q", "");
    client.publish(&[publish("e", "", "after")]);
    assert_eq!(numbered(&mut client, "q"), ["after(1)"]);
}

#[test]
fn queues_of_several_publishers_have_the_messages_in_the_order_of_their_numbers() {
    let broker = broker();
    let mut client = with_exchange_on(&broker, ExchangeKind::Fanout);
    bind(&mut client, "q", "");
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let mut publisher = Client::new(&broker);
                for _ in 0..200 {
                    publisher.publish(&[publish("e", "", ""), publish("e", "", "")]);
                }
            });
        }
    });
    let expected: Vec<String> = (1..=1600).map(|number| format!("({number})")).collect();
    assert_eq!(numbered(&mut client, "q"), expected);
}
