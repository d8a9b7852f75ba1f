//! Tests of requests that look for bindings.

use crate::tests::*;

#[test]
fn a_binding_is_found_only_by_what_its_exchange_routes_by() {
    let mut client = Client::new(&broker());
    client.declare("q", QueueSettings::default()).unwrap();
    let red = || vec![("colour".to_owned(), Value::Text("red".to_owned()))];
    let blue = || vec![("colour".to_owned(), Value::Text("blue".to_owned()))];
    let mut found = |exchange: &str, key: &str, arguments: Vec<(String, Value)>| {
        client.ask(Request::Bind(Binding { arguments: red(), ..binding(exchange, "q", "k") })).unwrap();
        let request = Request::FindBinding {
            exchange: exchange.to_owned(),
            queue: Some("q".to_owned()),
            key: Some(key.to_owned()),
            arguments: Some(arguments),
        };
        match client.ask(request) {
            Ok(Reply::BindingFound(found)) => {
                (found.queue_matched, found.key_matched, found.arguments_matched)
            }
            other => panic!("{other:?}"),
        }
    };
    for exchange in ["amq.direct", "amq.topic"] {
        assert_eq!(found(exchange, "k", blue()), (true, true, true), "{exchange}");
        assert_eq!(found(exchange, "other", red()), (true, false, true), "{exchange}");
    }
    assert_eq!(found("amq.fanout", "other", blue()), (true, true, true));
    assert_eq!(found("amq.headers", "other", red()), (true, true, true));
    assert_eq!(found("amq.headers", "k", blue()), (true, true, false));
}

/// JMS clients ask this before they send to a queue.
#[test]
fn each_queue_is_bound_to_the_default_exchange_by_its_name() {
    let mut client = Client::new(&broker());
    client.declare("orders", QueueSettings::default()).unwrap();
    client.declare("other", QueueSettings::default()).unwrap();
    let mut found = |queue: Option<&str>, key: Option<&str>| {
        let request = Request::FindBinding {
            exchange: String::new(),
            queue: queue.map(str::to_owned),
            key: key.map(str::to_owned),
            arguments: None,
        };
        let Ok(Reply::BindingFound(found)) = client.ask(request) else { panic!("it is an answer") };
        assert!(found.exchange && found.arguments_matched);
        (found.queue, found.queue_matched, found.key_matched)
    };
    assert_eq!(found(Some("orders"), Some("orders")), (true, true, true));
    assert_eq!(found(Some("orders"), None), (true, true, true));
    assert_eq!(found(None, Some("orders")), (true, true, true));
    assert_eq!(found(Some("orders"), Some("other")), (true, true, false));
    assert_eq!(found(None, Some("nobody")), (true, true, false));
    assert_eq!(found(Some("nobody"), None), (false, false, true));
}

/// A consumer of an old JMS client binds with an empty selector what `qpid-config` has bound without one.
#[test]
fn a_binding_of_0_10_is_one_whatever_its_arguments() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings::default()).unwrap();
    for exchange in ["amq.direct", "amq.topic", "amq.fanout"] {
        for colour in ["red", "blue"] {
            let arguments = vec![("colour".to_owned(), Value::Text(colour.to_owned()))];
            client.ask(Request::BindKey(Binding { arguments, ..binding(exchange, "q", "k") })).unwrap();
        }
        let there = broker.reports().exchange_details("/", Some(exchange));
        assert_eq!(there[0].bindings, 1, "{exchange}");
    }
}
