//! Tests of queues that are created, used and deleted.

pub(crate) mod bindings;
pub(crate) mod owned;

use super::*;
use crate::session::Effect;
use fairlead_kernel::refusal::BadBinding;
use fairlead_kernel::settings::{Binding, ExchangeKind, ExchangeSettings, Limits};
use fairlead_kernel::topology::TopologyCommand;
use std::time::Duration;

fn exists(client: &mut Client, queue: &str) -> bool {
    client.ask(Request::DeclareQueue { name: queue.to_owned(), settings: None }).is_ok()
}

#[test]
fn an_auto_delete_queue_goes_with_its_last_consumer() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings { auto_delete: true, ..QueueSettings::default() }).unwrap();
    client.ask(Request::Bind(binding("amq.direct", "q", "k"))).unwrap();
    let first = client.consume("q", settled());
    let second = client.consume("q", settled());
    client.ask(Request::Unsubscribe { consumer: first }).unwrap();
    assert!(exists(&mut client, "q"));
    client.ask(Request::Unsubscribe { consumer: second }).unwrap();
    assert!(!exists(&mut client, "q"));
    assert_eq!(client.connection.caller().host().unwrap().topology().binding_count(), 0);
}

#[test]
fn an_unused_queue_expires_and_a_used_one_does_not() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits = Limits { expires: Some(1000), ..Limits::default() };
    for queue in ["unused", "used"] {
        let settings = QueueSettings { limits: limits.clone(), ..QueueSettings::default() };
        client.declare(queue, settings).unwrap();
    }
    client.consume("used", settled());
    let later = client.now.after(Duration::from_millis(999));
    assert!(broker.run_due(later).is_some_and(|next| next > later));
    assert!(exists(&mut client, "unused"));
    // The declaration was a use of the queue.
    let end = client.now.after(Duration::from_secs(3));
    broker.run_due(end);
    assert!(!exists(&mut client, "unused"));
    assert!(exists(&mut client, "used"));
}

/// A client of a new broker, and a function that lets milliseconds pass.
fn with_clock() -> (Client, impl Fn(&mut Client, u64)) {
    let broker = broker();
    (Client::new(&broker), move |client: &mut Client, milliseconds| {
        client.now = client.now.after_milliseconds(milliseconds);
        broker.run_due(client.now);
    })
}

fn expiring(milliseconds: u64) -> QueueSettings {
    QueueSettings {
        limits: Limits { expires: Some(milliseconds), ..Limits::default() },
        ..QueueSettings::default()
    }
}

#[test]
fn a_queue_does_not_expire_while_it_is_consumed() {
    let (mut client, wait) = with_clock();
    client.declare("q", expiring(150)).unwrap();
    client.consume("q", settled());
    client.declare("control", expiring(400)).unwrap();
    wait(&mut client, 400);
    assert!(!exists(&mut client, "control"));
    client.publish(&[publish("", "q", "still here")]);
    assert_eq!(client.bodies(), ["still here"]);
}

#[test]
fn a_queue_that_is_declared_again_before_its_expiry_lives_on() {
    let (mut client, wait) = with_clock();
    client.declare("control", expiring(900)).unwrap();
    client.declare("q", expiring(600)).unwrap();
    // The message shows that the declaration found the queue, and did not create another one.
    client.publish(&[publish("", "q", "kept")]);
    wait(&mut client, 599);
    client.declare("q", expiring(600)).unwrap();
    wait(&mut client, 599);
    assert!(!exists(&mut client, "control"));
    assert_eq!(client.counts("q"), (1, 0));
}

#[test]
fn a_queue_is_deleted_only_on_its_conditions() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings::default()).unwrap();
    client.publish(&[publish("", "q", "x")]);
    let delete = |if_unused, if_empty| Request::DeleteQueue {
        name: "q".to_owned(),
        if_unused,
        if_empty,
        if_drained: false,
    };
    assert_eq!(client.ask(delete(false, true)), Err(Refusal::NotEmpty("q".to_owned())));
    client.consume("q", acknowledging(None));
    assert!(matches!(client.ask(delete(true, false)), Err(Refusal::InUse(..))));
    assert!(client.ask(delete(false, false)).is_ok());
    assert_eq!(client.ask(delete(false, false)), Ok(Reply::Removed { messages: 0 }), "none is fine");
}

#[test]
fn a_new_queue_of_the_old_name_is_another_queue() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let mut publisher = Client::new(&broker);
    for round in 0..3 {
        client.declare("q", QueueSettings::default()).unwrap();
        assert_eq!(publisher.publish(&[publish("", "q", "x")]), [], "round {round}");
        assert_eq!(client.counts("q"), (1, 0));
        client
            .ask(Request::DeleteQueue {
                name: "q".to_owned(),
                if_unused: false,
                if_empty: false,
                if_drained: false,
            })
            .unwrap();
    }
}

#[test]
fn a_declaration_waits_until_a_queue_that_is_going_has_gone() {
    let broker = broker();
    let (mut client, mut deleting) = (Client::new(&broker), Client::new(&broker));
    client.declare("q", QueueSettings::default()).unwrap();
    client.publish(&[publish("", "q", "x")]);
    let host = broker.services().hosts().host("/").unwrap();
    let mut change = host.change();
    let old = delete_cell_only(&mut deleting, "q");
    for settings in [Some(Box::default()), None] {
        let (request, now) = (Request::DeclareQueue { name: "q".to_owned(), settings }, client.now);
        assert_eq!(
            client.connection.declarations().complete(ONE, &request, &Effect::Unchanged(Some(old)), now),
            Ok(None)
        );
    }
    let declared = std::thread::scope(|scope| {
        let declaring = scope.spawn(|| client.declare("q", QueueSettings::default()));
        change.prepare(vec![TopologyCommand::DeleteQueue { id: old, name: "q".into() }]);
        change.publish();
        broker.services().queues().registry().remove(old);
        drop(change);
        declaring.join().unwrap()
    });
    assert_eq!(declared, Ok(Reply::Queue { name: "q".to_owned(), messages: 0, consumers: 0 }));
    client.publish(&[publish("", "q", "y")]);
    assert_eq!(client.get("q").unwrap().body, "y");
}

#[test]
fn others_may_browse_an_owned_queue_and_publish_to_it_and_nothing_else() {
    let broker = broker();
    let (mut owner, mut other) = (Client::new(&broker), Client::new(&broker));
    let name = || "q".to_owned();
    let settings = QueueSettings { exclusive: Some(ConnectionId(0)), ..QueueSettings::default() };
    owner.ask(Request::EnsureQueue { name: name(), settings: Box::new(settings) }).unwrap();
    owner.ask(Request::Bind(binding("amq.direct", "q", "k"))).unwrap();
    assert_eq!(other.publish(&[publish("", "q", "a")]), []);
    let consume = |browse| Request::Subscribe {
        consumer: ConsumerId(9),
        queue: name(),
        settings: Box::new(ConsumerSettings { browse, ..ConsumerSettings::default() }),
    };
    other.ask(consume(true)).unwrap();
    assert_eq!(other.bodies(), ["a"]);
    let refused = [
        consume(false),
        Request::DeclareQueue { name: name(), settings: None },
        Request::DeclareQueue { name: name(), settings: Some(Box::default()) },
        Request::EnsureQueue { name: name(), settings: Box::default() },
        Request::Bind(binding("amq.direct", "q", "k2")),
        Request::Unbind(binding("amq.direct", "q", "k")),
        Request::UnbindKey { source: "amq.direct".to_owned(), queue: name(), key: "k".to_owned() },
        Request::PurgeQueue { name: name() },
        Request::Get { queue: name(), acknowledge: true },
        Request::DeleteQueue { name: name(), if_unused: false, if_empty: false, if_drained: false },
    ];
    for request in refused {
        assert_eq!(other.ask(request.clone()), Err(Refusal::Locked(name())), "{request:?}");
    }
    owner.ask(Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() }).unwrap();
    assert_eq!(other.get("q").map(|delivered| delivered.body).as_deref(), Some("a"), "it is nobody's");
}

#[test]
fn a_headers_exchange_may_tell_bindings_by_queue_and_key_only() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings::default()).unwrap();
    let with = |exchange: &str, number: i64| {
        let arguments = vec![("n".to_owned(), fairlead_kernel::Value::Int64(number))];
        fairlead_kernel::settings::Binding { arguments, ..binding(exchange, "q", "k") }
    };
    for created in [true, false] {
        assert_eq!(client.ask(Request::BindKey(with("amq.match", 1))), Ok(Reply::Bound { created }));
    }
    let other = client.ask(Request::BindKey(with("amq.match", 2))).unwrap_err();
    assert_eq!(other, Refusal::BadBinding(BadBinding::OtherArguments("k".to_owned())));
    client.ask(Request::BindKey(with("amq.direct", 1))).unwrap();
    client.ask(Request::BindKey(with("amq.direct", 2))).unwrap();
    client.ask(Request::Bind(with("amq.match", 2))).unwrap();
}

#[test]
fn an_exclusive_binding_takes_the_place_of_all_others_of_its_key() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let settings = ExchangeSettings { auto_delete: true, ..exchange(ExchangeKind::Direct) };
    client.ask(Request::DeclareExchange { name: "e".to_owned(), settings: Some(settings) }).unwrap();
    for queue in ["a", "b"] {
        client.declare(queue, QueueSettings::default()).unwrap();
        client.ask(Request::Bind(binding("e", queue, "k"))).unwrap();
    }
    client.ask(Request::Bind(binding("e", "a", "other"))).unwrap();
    client.declare("c", QueueSettings::default()).unwrap();
    for (queue, expected) in [("c", [0, 0, 1]), ("c", [0, 0, 2]), ("b", [0, 1, 2])] {
        client.ask(Request::BindAlone(binding("e", queue, "k"))).unwrap();
        client.publish(&[publish("e", "k", "m")]);
        assert_eq!(["a", "b", "c"].map(|queue| client.counts(queue).0), expected);
    }
    let one = |name: &str| (name.to_owned(), fairlead_kernel::Value::Int64(1));
    for arguments in [[one("x"), one("y")], [one("y"), one("x")]] {
        let binding = Binding { arguments: arguments.into(), ..binding("e", "b", "k") };
        client.ask(Request::BindAlone(binding)).unwrap();
    }
    client.publish(&[publish("e", "k", "m")]);
    assert_eq!(client.counts("b").0, 2, "the same in another order is the same");
    client.publish(&[publish("e", "other", "m")]);
    assert_eq!(client.counts("a").0, 1, "another key's stays");
    let missing = client.ask(Request::BindAlone(binding("e", "missing", "k")));
    assert!(matches!(missing, Err(Refusal::NotFound(..))), "{missing:?}");
    client.publish(&[publish("e", "k", "m")]);
    assert_eq!(client.counts("b").0, 3, "what was refused has replaced nothing");
}
