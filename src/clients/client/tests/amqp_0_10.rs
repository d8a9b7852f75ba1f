//! The AMQP 0-10 client against the broker's binary.

use fairlead_client::amqp_0_10::{
    Address, Binding, CommandNumber, Connection, Credentials, Credit, Error, Exchange, Message, Options,
    Queue, Session, SessionEnd, Subscription, UNLIMITED,
};
use fairlead_kernel::Value;
use fairlead_tests::Broker;

/// Runs `test` on a session of a broker that takes ANONYMOUS too.
fn with_broker(test: impl AsyncFnOnce(&Address, &mut Connection, Session)) {
    let broker = Broker::start_with("authentication: {required: false}\n").unwrap();
    let address: Address = format!("127.0.0.1:{}", broker.amqp_port()).parse().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut connection = Connection::open(&address, &Options::default()).await.unwrap();
        let session = connection.attach_anew().await.unwrap();
        test(&address, &mut connection, session).await;
        connection.close().await.unwrap();
    });
}

fn queue(name: &str) -> Queue {
    Queue { name: name.to_owned(), ..Queue::default() }
}

fn subscription(queue: &str, explicit: bool) -> Subscription {
    Subscription { queue: queue.to_owned(), destination: "d".to_owned(), explicit, ..Subscription::default() }
}

const ALL: Credit = Credit { messages: UNLIMITED, bytes: UNLIMITED };

fn message(key: &str, body: &[u8]) -> Message {
    Message { routing_key: Some(key.to_owned()), body: body.to_vec(), ..Message::default() }
}

#[test]
fn what_is_transferred_is_received_whole_and_in_order() {
    with_broker(async |_, connection, session| {
        connection.declare_queue(session, &queue("q")).await.unwrap();
        let large: Vec<u8> = (0..300_000).map(|index| index as u8).collect();
        let mut sent = message("q", &large);
        sent.headers = Some(vec![("n".to_owned(), Value::Int64(7))]);
        sent.priority = Some(3);
        sent.correlation_id = Some(b"c".to_vec());
        connection.transfer(session, "", &sent, false).await.unwrap();
        for number in 0..1000u32 {
            connection.transfer(session, "", &message("q", &number.to_be_bytes()), false).await.unwrap();
        }
        connection.sync(session).await.unwrap();
        let state = connection.query_queue(session, "q").await.unwrap().unwrap();
        assert_eq!((state.messages, state.subscriptions), (1001, 0));

        connection.subscribe(session, &subscription("q", true)).await.unwrap();
        connection.grant(session, "d", ALL).await.unwrap();
        let first = connection.receive(session).await.unwrap();
        assert!(first.explicit && !first.browsed);
        assert_eq!(first.destination, "d");
        assert_eq!(first.message.exchange.as_deref(), Some(""));
        assert_eq!(Message { exchange: None, ..first.message }, sent);
        let mut numbers = vec![first.number];
        for number in 0..1000u32 {
            let delivery = connection.receive(session).await.unwrap();
            assert_eq!(delivery.message.body, number.to_be_bytes());
            numbers.push(delivery.number);
        }
        let accepted = connection.accept(session, &numbers).await.unwrap();
        connection.sync(session).await.unwrap();
        connection.wait_for(session, accepted).await.unwrap();
        connection.cancel(session, "d").await.unwrap();
        assert_eq!(connection.query_queue(session, "q").await.unwrap().unwrap().messages, 0);
    });
}

#[test]
fn browsed_messages_stay_and_released_ones_come_back() {
    with_broker(async |_, connection, session| {
        connection.declare_queue(session, &queue("q")).await.unwrap();
        connection.transfer(session, "", &message("q", b"one"), true).await.unwrap();
        let browse = Subscription { browse: true, ..subscription("q", false) };
        connection.subscribe(session, &browse).await.unwrap();
        connection.grant(session, "d", ALL).await.unwrap();
        let seen = connection.receive(session).await.unwrap();
        assert!(seen.browsed && !seen.explicit);
        let acquired = connection.acquire(session, &[seen.number]).await.unwrap();
        assert_eq!(acquired.len(), 1);
        connection.cancel(session, "d").await.unwrap();
        connection.detach(session).await.unwrap();

        let session = connection.attach(b"again").await.unwrap();
        connection.transfer(session, "", &message("q", b"two"), true).await.unwrap();
        connection
            .subscribe(session, &Subscription { window: true, ..subscription("q", true) })
            .await
            .unwrap();
        connection.grant(session, "d", Credit { messages: 1, bytes: UNLIMITED }).await.unwrap();
        let first = connection.receive(session).await.unwrap();
        assert_eq!(first.message.body, b"two");
        connection.release(session, &[first.number], true).await.unwrap();
        let again = connection.receive(session).await.unwrap();
        assert_eq!((again.message.body, again.message.redelivered), (b"two".to_vec(), true));
        assert!(again.number > first.number);
        connection.stop(session, "d").await.unwrap();
        connection.drain(session, "d").await.unwrap();
        connection.reject(session, &[again.number], "enough").await.unwrap();
        connection.sync(session).await.unwrap();
        assert!(connection.next_delivery(session).unwrap().is_none());
    });
}

#[test]
fn exchanges_and_bindings_are_made_asked_for_and_taken_away() {
    with_broker(async |_, connection, session| {
        let arguments = vec![("qpid.max_count".to_owned(), Value::Int64(5))];
        let declared = Queue { arguments, durable: true, ..queue("q") };
        connection.declare_queue(session, &declared).await.unwrap();
        let state = connection.query_queue(session, "q").await.unwrap().unwrap();
        assert_eq!((state.declared.arguments, state.declared.durable), (declared.arguments, true));
        assert_eq!(connection.query_queue(session, "no").await.unwrap(), None);

        let exchange = Exchange { name: "x".to_owned(), kind: "topic".to_owned(), ..Exchange::default() };
        connection.declare_exchange(session, &exchange).await.unwrap();
        assert_eq!(connection.query_exchange(session, "x").await.unwrap().unwrap().kind, "topic");
        assert_eq!(connection.query_exchange(session, "no").await.unwrap(), None);

        let binding = Binding {
            exchange: "x".to_owned(),
            queue: "q".to_owned(),
            key: "a.#".to_owned(),
            arguments: Vec::new(),
        };
        connection.bind(session, &binding).await.unwrap();
        assert!(connection.bound(session, &binding).await.unwrap().bound);
        connection.transfer(session, "x", &message("a.b", b"1"), true).await.unwrap();
        connection.sync(session).await.unwrap();
        assert_eq!(connection.query_queue(session, "q").await.unwrap().unwrap().messages, 1);
        connection.unbind(session, &binding).await.unwrap();
        let bound = connection.bound(session, &binding).await.unwrap();
        assert!(bound.exchange && bound.queue && !bound.bound);
        connection.purge_queue(session, "q").await.unwrap();
        connection.delete_queue(session, "q", true, true).await.unwrap();
        connection.delete_exchange(session, "x", false).await.unwrap();
    });
}

#[test]
fn transactions_are_all_or_nothing() {
    with_broker(async |_, connection, session| {
        connection.declare_queue(session, &queue("q")).await.unwrap();
        connection.select_transactions(session).await.unwrap();
        connection.transfer(session, "", &message("q", b"lost"), false).await.unwrap();
        connection.roll_back(session).await.unwrap();
        connection.transfer(session, "", &message("q", b"kept"), false).await.unwrap();
        connection.commit(session).await.unwrap();
        assert_eq!(connection.query_queue(session, "q").await.unwrap().unwrap().messages, 1);
    });
}

#[test]
fn faults_are_told_with_the_brokers_words() {
    with_broker(async |address, connection, session| {
        let missing = connection.delete_queue(session, "no.such.queue", false, false).await.unwrap_err();
        assert!(missing.is_exception(404), "{missing}");
        let text = missing.to_string();
        assert!(text.starts_with("the broker refused queue.delete: not-found (404): "), "{text}");
        assert!(text.contains("no.such.queue"), "{text}");
        // The session is over, the connection is not.
        assert!(connection.sync(session).await.unwrap_err().is_exception(404));
        let other = connection.attach(b"other").await.unwrap();
        let twice = connection.attach(b"other").await.unwrap_err();
        assert!(matches!(twice, Error::Session(SessionEnd::Detached(Some(1)))), "{twice}");
        connection.wait_for(other, CommandNumber(0)).await.unwrap();

        let nobody = Address { port: 1, ..address.clone() };
        assert!(matches!(Connection::open(&nobody, &Options::default()).await, Err(Error::Connect { .. })));
        let credentials = Some(Credentials { user: "u".to_owned(), password: String::new() });
        let anybody = Address { credentials, ..address.clone() };
        assert!(Connection::open(&anybody, &Options::default()).await.is_ok());
    });
}

#[test]
fn a_login_that_is_refused_says_so() {
    let broker = Broker::start().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let open = async |text: String| {
            Connection::open(&text.parse().unwrap(), &Options::default()).await.unwrap_err()
        };
        let wrong = open(format!("guest/wrong@127.0.0.1:{}", broker.amqp_port())).await;
        assert!(matches!(wrong, Error::Closed { code: 320, .. }), "{wrong}");
        let nobody = open(format!("127.0.0.1:{}", broker.amqp_port())).await.to_string();
        assert!(nobody.contains("ANONYMOUS") && nobody.contains("user/password@host"), "{nobody}");
    });
}
