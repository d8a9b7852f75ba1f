//! Tests of queues that a session owns, including what happens when the session ends.

use crate::tests::*;
use fairlead_kernel::extensions::Extensions;
use fairlead_kernel::settings::{Limits, Overflow};

fn ensure(
    client: &mut Client,
    session: SessionId,
    exclusive: bool,
    settings: QueueSettings,
) -> Result<Reply, Refusal> {
    let exclusive = exclusive.then_some(ConnectionId(0));
    let settings = Box::new(QueueSettings { exclusive, ..settings });
    client.ask_on(session, Request::EnsureQueue { name: "q".to_owned(), settings })
}

fn there_is(client: &mut Client) -> bool {
    match client.ask(Request::DescribeQueue { name: "q".to_owned() }) {
        Ok(Reply::QueueDescribed(found)) => found.is_some(),
        other => panic!("{other:?}"),
    }
}

fn end(client: &mut Client) {
    client.ask(Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() }).unwrap();
    client.tell(Request::OpenSession);
}

fn auto_delete(extensions: Extensions) -> QueueSettings {
    QueueSettings { auto_delete: true, extensions: Some(Arc::new(extensions)), ..QueueSettings::default() }
}

#[test]
fn an_owned_queue_goes_with_its_session_only_if_it_deletes_itself() {
    let broker = broker();
    let mut client = Client::new(&broker);
    ensure(&mut client, ONE, true, QueueSettings::default()).unwrap();
    let other = ensure(&mut client, SessionId(2), true, QueueSettings::default());
    assert_eq!(other, Err(Refusal::Locked("q".to_owned())));
    end(&mut client);
    assert!(there_is(&mut client), "it is not auto-delete");
    ensure(&mut client, SessionId(2), true, QueueSettings::default()).unwrap();
    let delete =
        Request::DeleteQueue { name: "q".to_owned(), if_unused: false, if_empty: false, if_drained: false };
    client.ask_on(SessionId(2), delete).unwrap();
    ensure(&mut client, ONE, true, auto_delete(Extensions::default())).unwrap();
    let consumer = client.consume("q", settled());
    client.ask(Request::Unsubscribe { consumer }).unwrap();
    assert!(there_is(&mut client), "it is its session's own still");
    end(&mut client);
    assert!(!there_is(&mut client));
}

#[test]
fn an_owned_queue_with_a_delay_goes_later_unless_it_is_used() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let delayed = || auto_delete(Extensions { auto_delete_delay: 3000, ..Extensions::default() });
    ensure(&mut client, ONE, true, delayed()).unwrap();
    end(&mut client);
    let start = client.now;
    broker.run_due(start.after_milliseconds(2999));
    assert!(there_is(&mut client));
    client.now = start.after_milliseconds(2999);
    ensure(&mut client, ONE, false, delayed()).unwrap();
    broker.run_due(start.after_milliseconds(3000));
    assert!(there_is(&mut client), "it was declared again");
    let consumer = client.consume("q", settled());
    broker.run_due(start.after_milliseconds(90_000));
    assert!(there_is(&mut client), "it is used");
    client.now = start.after_milliseconds(90_000);
    client.ask(Request::Unsubscribe { consumer }).unwrap();
    let due = broker.run_due(client.now).unwrap();
    assert_eq!(due, client.now.after_milliseconds(3000));
    broker.run_due(due);
    assert!(!there_is(&mut client));
}

#[test]
fn a_no_local_queue_drops_messages_of_its_owner() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let mut other = Client::new(&broker);
    ensure(&mut client, ONE, true, auto_delete(Extensions { no_local: true, ..Extensions::default() }))
        .unwrap();
    let before = broker.counters().get(crate::runtime::counters::Counter::Enqueued);
    let confirm = |body| Publish { confirm: Some(1), ..publish("", "q", body) };
    assert_eq!(client.publish(&[confirm("own")]).len(), 1, "it is taken, and dropped");
    other.publish(&[publish("", "q", "other")]);
    assert_eq!(client.get("q").unwrap().body, "other");
    assert_eq!(client.get("q"), None);
    assert_eq!(broker.counters().get(crate::runtime::counters::Counter::Enqueued), before + 1);
}

#[test]
fn a_queue_that_destroys_itself_does_so_although_it_is_used() {
    let broker = broker();
    let mut client = Client::new(&broker);
    let limits =
        Limits { max_messages: Some(1), overflow: Some(Overflow::SelfDestruct), ..Limits::default() };
    client.declare("q", QueueSettings { limits, ..QueueSettings::default() }).unwrap();
    client.consume("q", acknowledging(Some(1)));
    client.publish(&[publish("", "q", "a"), publish("", "q", "b")]);
    assert!(there_is(&mut client));
    client.publish(&[publish("", "q", "c")]);
    let (_, events) = client.receive();
    assert!(matches!(events[..], [Event::ConsumerCancelled { .. }]), "{events:?}");
    assert!(!there_is(&mut client));
}

#[test]
fn the_exclusive_queues_of_a_connection_are_deleted_together_with_their_bindings_and_messages() {
    let broker = broker();
    let (mut owner, mut other) = (Client::new(&broker), Client::new(&broker));
    other.declare("rescued", QueueSettings::default()).unwrap();
    other.ask(Request::Bind(binding("amq.direct", "rescued", "key"))).unwrap();
    for number in 0..300 {
        let (name, exclusive) = (format!("q{number}"), Some(owner.connection.id()));
        let alternate = (number % 100 == 0).then(|| "amq.direct".into());
        owner.declare(&name, QueueSettings { exclusive, alternate, ..QueueSettings::default() }).unwrap();
        owner.ask(Request::Bind(binding("amq.fanout", &name, ""))).unwrap();
    }
    other.publish(&[publish("amq.fanout", "key", "body")]);
    owner.connection.end(&[], SessionEnd::Broken, owner.now);
    let topology = other.connection.topology().unwrap();
    assert_eq!((topology.queue_count(), topology.binding_count()), (1, 1));
    assert_eq!(broker.services().queues().registry().load().size(), 1);
    assert_eq!(other.counts("rescued").0, 3);
}
