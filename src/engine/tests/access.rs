//! Tests of access that need a chosen time or order. tests/security has the table of permissions.

use super::administration::permission;
use super::*;
use crate::administration::{Administration, Command, Permission};
use fairlead_auth::needs::Right;
use fairlead_kernel::session::CloseReason;
use std::time::Duration;

fn with_guest() -> Arc<Broker> {
    let authentication = Authentication { built_in_guest: true, ..Authentication::default() };
    broker_with(Settings { authentication, ..Settings::default() })
}

fn forbid_reading(broker: &Broker) {
    let permission = Permission { read: String::new(), ..permission("/", "guest") };
    broker.administer(Command::PutPermission(permission), None).unwrap();
}

#[test]
fn after_five_wrong_passwords_each_answer_waits_for_its_turn() {
    let broker = with_guest();
    let now = broker.clock().now();
    let attempt = |user: &str, secret: &str| {
        let mut connection = Client::new_raw(&broker);
        let login =
            Request::Authenticate { mechanism: Mechanism::Plain, user: user.into(), secret: secret.into() };
        (connection.execute(ONE, login, now), connection)
    };
    let refused = Some(Event::Reply { session: ONE, result: Err(Refusal::LoginRefused) });
    (0..5).for_each(|_| assert_eq!(attempt("guest", "wrong").0, refused));
    let (at_once, mut right) = attempt("guest", "guest");
    assert_eq!(at_once, None, "a quick yes would tell a guess from the others");
    (0..5).for_each(|_| assert_eq!(attempt("guest", "wrong").0, None));
    assert_eq!(attempt("guest", "guest").0, refused, "many connections do not guess faster");
    assert_eq!(attempt("other", "wrong").0, refused);
    broker.run_due(now.after(Duration::from_millis(999)));
    assert_eq!(right.next_event(), None);
    broker.run_due(now.after(Duration::from_secs(1)));
    assert!(matches!(right.next_event(), Some(Event::Reply { result: Ok(_), .. })));
}

#[test]
fn a_detached_session_loses_its_consumer_with_the_permission() {
    let broker = with_guest();
    let mut client = Client::new(&broker);
    client.ask(Request::DeclareQueue { name: "q".into(), settings: Some(Box::default()) }).unwrap();
    let mut handle = client.connection.session_handle(client.now);
    let settings = Box::new(ConsumerSettings { acknowledge: true, ..ConsumerSettings::default() });
    handle.execute(
        ONE,
        Request::Subscribe { consumer: ConsumerId(1), queue: "q".into(), settings },
        client.now,
    );
    forbid_reading(&broker);
    client.publish(&[publish("", "q", "secret")]);
    assert!(matches!(handle.next_event(), Some(Event::Close { reason: CloseReason::NotAllowed(_) })));
    assert!(handle.next_delivery().is_none());
    let found = client.ask(Request::DeclareQueue { name: "q".into(), settings: None });
    assert_eq!(found, Ok(Reply::Queue { name: "q".into(), messages: 1, consumers: 0 }));
}

#[test]
fn management_acts_with_the_rights_of_a_sender_that_has_gone() {
    let broker = with_guest();
    let mut agent = broker.open_inner("/", |exchange, _| exchange == "amq.direct").unwrap();
    forbid_reading(&broker);
    let mut client = Client::new(&broker);
    client.publish(&[publish("amq.direct", "broker", "request")]);
    let sender = client.connection.id();
    drop(client);
    for (acted_for, expected) in [(sender, [true, false]), (ConnectionId(999), [false, false])] {
        agent.act_for(acted_for);
        assert_eq!(
            [Right::Write, Right::Read].map(|right| agent.permit(&[right.queue("q")]).is_ok()),
            expected
        );
    }
}
