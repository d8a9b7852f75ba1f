//! Access control tests that depend on timing or order. tests/operations/security has the table of
//! permissions.

use super::administration::{permission, put_user};
use super::*;
use crate::administration::{Command, Permission};
use fairlead_auth::needs::Right;
use fairlead_auth::token::{Token, TokenVerifier};
use fairlead_kernel::session::CloseReason;
use std::time::Duration;

fn with_guest() -> Arc<Broker> {
    let authentication = Authentication { built_in_guest: true, ..Authentication::default() };
    broker_with(Settings { authentication, ..Settings::default() })
}

fn forbid_reading(broker: &Broker) {
    let permission = Permission { read: String::new(), ..permission("/", "guest") };
    broker.administer_now(Command::PutPermission(permission)).unwrap();
}

#[test]
fn after_five_wrong_passwords_each_answer_waits_for_its_turn() {
    let broker = with_guest();
    let now = broker.clock().now();
    let attempt = |user: &str, secret: &str| {
        let mut connection = Client::new_raw(&broker);
        let login = Request::Authenticate {
            mechanism: Mechanism::Plain,
            user: user.into(),
            secret: secret.into(),
            vhost: None,
        };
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

/// A connection from `peer` that has sent a login, and the answer if it came at once.
fn log_in(
    broker: &Arc<Broker>,
    peer: &str,
    (user, secret): (&str, &str),
    now: Time,
) -> (Connection, Option<Event>) {
    let mut connection =
        broker.connect(Endpoints { peer: peer.parse().unwrap(), ..endpoints() }, now).unwrap();
    let login = Request::Authenticate {
        mechanism: Mechanism::Plain,
        user: user.into(),
        secret: secret.into(),
        vhost: None,
    };
    let answer = connection.execute(ONE, login, now);
    (connection, answer)
}

fn is_accepted(answer: &Option<Event>) -> bool {
    matches!(answer, Some(Event::Reply { result: Ok(_), .. }))
}

#[test]
fn others_log_in_at_once_while_guesses_wait() {
    let users = ["ann", "admin"].map(|name| (name.to_owned(), with_password("right"))).into();
    let authentication = Authentication { users, ..Authentication::default() };
    let broker = broker_with(Settings { authentication, ..Settings::default() });
    let now = broker.clock().now();
    let mut guesses: Vec<_> =
        (0..18).map(|_| log_in(&broker, "127.0.0.1:1", ("ann", "wrong"), now)).collect();
    assert!(is_accepted(&log_in(&broker, "127.0.0.1:1", ("admin", "right"), now).1));
    assert!(is_accepted(&log_in(&broker, "127.0.0.2:1", ("ann", "right"), now).1));
    guesses.retain_mut(|(connection, answer)| answer.is_none() && connection.next_event().is_none());
    assert_eq!(guesses.len(), 5, "five are free, five wait, and the rest is refused unchecked");
}

/// Accepts any number as a token of `app` that expires at that time.
struct Expiries;

impl TokenVerifier for Expiries {
    fn verify(&self, secret: &[u8], _: Time) -> Option<Result<Token, String>> {
        let expires = Time(str::from_utf8(secret).ok()?.parse().ok()?);
        Some(Ok(Token {
            user: "app".into(),
            issuer: String::new(),
            audience: String::new(),
            expires,
            scopes: Some(vec!["read:*/*".into()]),
        }))
    }

    fn trusts(&self, _: &Token) -> bool {
        true
    }

    fn problems(&self) -> Vec<String> {
        Vec::new()
    }
}

#[test]
fn a_connection_ends_with_its_token_unless_it_is_renewed() {
    let broker = with_guest();
    broker.set_token_verifier(Arc::new(Expiries));
    let now = broker.clock().now();
    let [soon, late] = [5, 3600].map(|seconds| now.after(Duration::from_secs(seconds)));
    for (first, second) in [(soon, None), (soon, Some(late)), (late, Some(soon))] {
        let (mut connection, answer) = log_in(&broker, "127.0.0.1:1", ("", &first.0.to_string()), now);
        assert!(is_accepted(&answer));
        assert!(is_accepted(&connection.execute(ONE, Request::OpenVirtualHost { name: "/".into() }, now)));
        if let Some(second) = second {
            let secret = second.0.to_string().into_bytes();
            assert!(is_accepted(&connection.execute(ONE, Request::UpdateSecret { secret }, now)));
        }
        let end = second.unwrap_or(first);
        assert_eq!(connection.access_ends(), Some(end));
        connection.check_access(Time(end.0 - 1));
        assert_eq!(connection.next_urgent(), None);
        connection.check_access(end);
        assert!(matches!(
            connection.next_urgent(),
            Some(Event::Close { reason: CloseReason::NotAllowed(_) })
        ));
    }
}

#[test]
fn a_connection_ends_with_its_user_although_the_name_is_used_again_before_the_next_check() {
    let broker = with_guest();
    let now = broker.clock().now();
    let create = |name: &str| {
        broker.administer_now(put_user(name, "secret", &[])).unwrap();
        broker.administer_now(Command::PutPermission(permission("/", name))).unwrap();
    };
    let connect = |name: &str| {
        let (mut connection, _) = log_in(&broker, "127.0.0.1:1", (name, "secret"), now);
        assert!(is_accepted(&connection.execute(ONE, Request::OpenVirtualHost { name: "/".into() }, now)));
        connection
    };
    ["ann", "bob"].into_iter().for_each(create);
    let (earlier_ann, bob) = (connect("ann"), connect("bob"));
    broker.administer_now(Command::DeleteUser { name: "ann".into() }).unwrap();
    create("ann");
    let later_ann = connect("ann");
    broker.administer_now(put_user("bob", "changed", &[])).unwrap();
    let is_closed = |mut connection: Connection| {
        connection.check_access(now);
        matches!(connection.next_urgent(), Some(Event::Close { reason: CloseReason::NotAllowed(_) }))
    };
    assert_eq!([earlier_ann, later_ann, bob].map(is_closed), [true, false, false]);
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
            [Right::Write, Right::Read].map(|right| agent.caller().permit(&[right.queue("q")]).is_ok()),
            expected
        );
    }
}
