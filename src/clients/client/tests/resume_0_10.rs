//! Tests of session resumption through a proxy that cuts connections at any byte: no message is lost or
//! duplicated.

use crate::cutting_proxy::{Numbers, Proxy};
use fairlead_client::amqp_0_10::{
    Address, Connection, Credit, DetachedSession, Error, Message, Options, Queue, Session, SessionEnd,
    Subscription, UNLIMITED,
};
use fairlead_kernel::Value;
use fairlead_tests::Broker;

const CONFIGURATION: &str = "authentication: {required: false}\n";

fn with_broker(configuration: &str, test: impl AsyncFnOnce(&Broker, &Address)) {
    let broker = Broker::start_with(configuration).unwrap();
    let address: Address = format!("127.0.0.1:{}", broker.amqp_port()).parse().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test(&broker, &address));
}

async fn open(address: &Address) -> Connection {
    Connection::open(address, &Options::default()).await.unwrap()
}

fn queue(name: &str) -> Queue {
    Queue { name: name.to_owned(), ..Queue::default() }
}

fn message(number: u32, length: usize) -> Message {
    let mut body = number.to_be_bytes().to_vec();
    body.resize(length.max(4), b'.');
    Message { routing_key: Some("q".to_owned()), body, ..Message::default() }
}

fn number_of(message: &Message) -> u32 {
    u32::from_be_bytes(*message.body.first_chunk().unwrap())
}

/// A session that comes back whenever its connection is cut.
struct Lasting {
    proxy: Proxy,
    connection: Connection,
    session: Session,
}

impl Lasting {
    async fn attach(address: &Address, name: &str, seed: u64) -> Lasting {
        let proxy = Proxy::start(address.port, seed).await;
        loop {
            let Ok(mut connection) = Connection::open(&proxy.address(), &Options::default()).await else {
                continue;
            };
            // A new name each time: what of the last attach has arrived is not known.
            let name = format!("{name}-{}", proxy.connections());
            if let Ok((session, granted)) = connection.attach_resumable(name.as_bytes(), 60).await {
                assert_eq!(granted, 60);
                return Lasting { proxy, connection, session };
            }
        }
    }

    /// Waits for what a step comes to; resumes the session and steps again when the connection is cut.
    async fn until<T>(
        &mut self,
        mut step: impl AsyncFnMut(&mut Connection, Session) -> Result<T, Error>,
    ) -> T {
        loop {
            match step(&mut self.connection, self.session).await {
                Ok(done) => return done,
                Err(error) => {
                    assert!(matches!(error, Error::Io { .. } | Error::EndOfStream), "{error}");
                    self.resume().await;
                }
            }
        }
    }

    async fn resume(&mut self) {
        let mut detached = self.connection.take(self.session);
        assert!(detached.is_some());
        loop {
            let opened = Connection::open(&self.proxy.address(), &Options::default()).await;
            let Ok(mut connection) = opened else {
                assert!(self.proxy.reaches_broker(), "the broker has gone");
                continue;
            };
            match connection.resume(&mut detached).await {
                Ok(session) => {
                    (self.connection, self.session) = (connection, session);
                    return;
                }
                Err(error) => assert!(matches!(error, Error::Io { .. } | Error::EndOfStream), "{error}"),
            }
        }
    }

    /// A transfer that fails with its connection is sent when the session is resumed.
    async fn transfer(&mut self, message: &Message) {
        if let Err(error) = self.connection.transfer(self.session, "", message, false).await {
            assert!(matches!(error, Error::Io { .. } | Error::EndOfStream), "{error}");
            self.resume().await;
        }
    }

    async fn sync(&mut self) {
        self.until(async |connection, session| connection.sync(session).await).await;
    }
}

async fn publish(mut lasting: Lasting, count: u32, seed: u64) -> Lasting {
    let mut lengths = Numbers(seed);
    for number in 0..count {
        let length = if lengths.below(50) == 0 { 20_000 } else { lengths.below(1000) };
        lasting.transfer(&message(number, length as usize)).await;
        if number % 100 == 99 {
            lasting.sync().await;
        }
    }
    lasting.sync().await;
    lasting
}

async fn consume(mut lasting: Lasting, count: u32, explicit: bool) -> Lasting {
    let mut unsettled = Vec::new();
    for number in 0..count {
        let delivery = lasting.until(async |connection, session| connection.receive(session).await).await;
        assert_eq!(number_of(&delivery.message), number, "in order, each once");
        assert!(!delivery.message.redelivered);
        unsettled.push(delivery.number);
        if unsettled.len() == 20 || number + 1 == count {
            let numbers = std::mem::take(&mut unsettled);
            let settled = if explicit {
                lasting.connection.accept(lasting.session, &numbers).await.map(drop)
            } else {
                lasting.connection.complete(lasting.session, &numbers).await
            };
            // An accept that fails with its connection is sent again; what is complete is told again.
            if settled.is_err() {
                lasting.resume().await;
            }
        }
    }
    lasting.sync().await;
    lasting
}

async fn subscribe(lasting: &mut Lasting, explicit: bool) {
    // Each of these is a command of the session, and is sent again where it has not arrived: once each, then.
    let subscription = Subscription {
        queue: "q".to_owned(),
        destination: "d".to_owned(),
        explicit,
        window: true,
        ..Subscription::default()
    };
    let (connection, session) = (&mut lasting.connection, lasting.session);
    let mut failed = connection.subscribe(session, &subscription).await.is_err();
    if failed {
        lasting.resume().await;
    }
    let credit = Credit { messages: 200, bytes: UNLIMITED };
    failed = lasting.connection.grant(lasting.session, "d", credit).await.is_err();
    assert!(!failed, "the proxy spares the beginning");
    lasting.sync().await;
}

/// Both directions, in sessions of their own.
fn cut_at_random(seed: u64, explicit: bool) {
    const COUNT: u32 = 3000;
    with_broker(CONFIGURATION, async |broker, address| {
        let mut direct = open(address).await;
        let session = direct.attach_anew().await.unwrap();
        direct.declare_queue(session, &queue("q")).await.unwrap();
        let publisher = Lasting::attach(address, "publisher", seed).await;
        let mut consumer = Lasting::attach(address, "consumer", seed + 1).await;
        subscribe(&mut consumer, explicit).await;
        publisher.proxy.cut_from_now_on();
        consumer.proxy.cut_from_now_on();
        let (publisher, consumer) =
            tokio::join!(publish(publisher, COUNT, seed), consume(consumer, COUNT, explicit));
        let cuts = publisher.proxy.connections() + consumer.proxy.connections();
        assert!(cuts > 20, "{cuts} cuts prove little");
        consumer.proxy.spare_from_now_on();
        let mut consumer = consumer;
        consumer.until(async |connection, session| connection.cancel(session, "d").await).await;
        assert!(consumer.connection.next_delivery(consumer.session).unwrap().is_none(), "and no more");
        let state = direct.query_queue(session, "q").await.unwrap().unwrap();
        assert_eq!((state.messages, state.subscriptions), (0, 0));
        // What is not settled would come back now.
        consumer.connection.detach(consumer.session).await.unwrap();
        let log = broker.log();
        assert!(log.contains("session resumed"), "{log}");
        println!("seed {seed}: {cuts} connections");
    });
}

#[test]
fn nothing_is_lost_or_doubled_wherever_connections_are_cut() {
    for seed in [1, 2, 3] {
        cut_at_random(seed * 1000, true);
    }
}

#[test]
fn messages_that_are_not_to_be_accepted_are_not_lost_either() {
    cut_at_random(77, false);
}

#[test]
fn a_name_is_of_one_connection_of_its_user_at_a_time() {
    with_broker(CONFIGURATION, async |_, address| {
        let mut first = open(address).await;
        let held = first.attach(b"s").await.unwrap();
        first.declare_queue(held, &Queue { exclusive: true, ..queue("mine") }).await.unwrap();
        let mut second = open(address).await;
        let busy = second.attach(b"s").await.unwrap_err();
        assert!(matches!(busy, Error::Session(SessionEnd::Detached(Some(1)))), "{busy}");
        let session = second.attach_forced(b"s").await.unwrap();
        // It is a new one, and the old one's queue is nobody's.
        second.declare_queue(session, &Queue { exclusive: true, ..queue("mine") }).await.unwrap();
        let gone = first.sync(held).await.unwrap_err();
        assert!(matches!(gone, Error::Session(SessionEnd::Detached(Some(1)))), "{gone}");
        // Another user has names of its own.
        let other: Address = format!("somebody/x@127.0.0.1:{}", address.port).parse().unwrap();
        let mut third = open(&other).await;
        third.attach(b"s").await.unwrap();
        first.close().await.unwrap();
        second.detach(session).await.unwrap();
        third.attach(b"free").await.unwrap();
    });
}

#[test]
fn each_virtual_host_has_its_own_names() {
    let configuration = format!("{CONFIGURATION}topology: {{vhosts: [{{name: other}}]}}\n");
    with_broker(&configuration, async |_, address| {
        let mut first = open(address).await;
        first.attach(b"s").await.unwrap();
        let options = Options { virtual_host: Some("other".to_owned()), ..Options::default() };
        let mut second = Connection::open(address, &options).await.unwrap();
        second.attach(b"s").await.unwrap();
    });
}

#[test]
fn a_session_is_taken_from_a_connection_that_is_alive_with_all_it_has() {
    with_broker(CONFIGURATION, async |_, address| {
        let mut first = open(address).await;
        let (held, _) = first.attach_resumable(b"s", 60).await.unwrap();
        first.declare_queue(held, &queue("q")).await.unwrap();
        first.transfer(held, "", &message(1, 10), true).await.unwrap();
        let mut detached: Option<DetachedSession> = first.take(held);
        let mut second = open(address).await;
        let session = second.resume(&mut detached).await.unwrap();
        second.transfer(session, "", &message(2, 10), true).await.unwrap();
        second.sync(session).await.unwrap();
        assert_eq!(second.query_queue(session, "q").await.unwrap().unwrap().messages, 2);
    });
}

#[test]
fn deliveries_continue_after_a_session_was_detached_with_a_full_replay_buffer() {
    let configuration = format!("{CONFIGURATION}limits: {{session_replay_bytes: 64 KiB}}\n");
    with_broker(&configuration, async |_, address| {
        let mut second = open(address).await;
        let publisher = second.attach_anew().await.unwrap();
        second.declare_queue(publisher, &queue("q")).await.unwrap();
        for number in 0..2 {
            second.transfer(publisher, "", &message(number, 1 << 20), true).await.unwrap();
        }
        second.sync(publisher).await.unwrap();
        let mut first = open(address).await;
        let (held, _) = first.attach_resumable(b"s", 60).await.unwrap();
        let subscription =
            Subscription { queue: "q".to_owned(), destination: "d".to_owned(), ..Subscription::default() };
        first.subscribe(held, &subscription).await.unwrap();
        first.grant(held, "d", Credit { messages: UNLIMITED, bytes: UNLIMITED }).await.unwrap();
        while second.query_queue(publisher, "q").await.unwrap().unwrap().messages == 2 {}
        let mut detached = first.take(held);
        let session = second.resume(&mut detached).await.unwrap();
        for number in 0..2 {
            let delivery = second.receive(session).await.unwrap();
            assert_eq!(number_of(&delivery.message), number);
            second.complete(session, &[delivery.number]).await.unwrap();
        }
    });
}

#[test]
fn sessions_that_have_nothing_for_a_while_are_served_when_something_comes() {
    with_broker(CONFIGURATION, async |_, address| {
        let mut many = open(address).await;
        let mut sessions = Vec::new();
        // More than a busy connection looks at without being told.
        for number in 0..40_u32 {
            let name = format!("q{number}");
            let (session, _) = many.attach_resumable(name.as_bytes(), 60).await.unwrap();
            many.declare_queue(session, &queue(&name)).await.unwrap();
            let subscription = Subscription {
                queue: name.clone(),
                destination: "d".to_owned(),
                explicit: true,
                ..Subscription::default()
            };
            many.subscribe(session, &subscription).await.unwrap();
            many.grant(session, "d", Credit { messages: UNLIMITED, bytes: UNLIMITED }).await.unwrap();
            sessions.push((name, session));
        }
        let mut other = open(address).await;
        let publisher = other.attach_anew().await.unwrap();
        for round in 0..3 {
            for (name, session) in sessions.iter().rev() {
                let message = Message { routing_key: Some(name.clone()), ..message(round, 10) };
                other.transfer(publisher, "", &message, true).await.unwrap();
                let delivery = many.receive(*session).await.unwrap();
                assert_eq!(number_of(&delivery.message), round);
                many.accept(*session, &[delivery.number]).await.unwrap();
            }
        }
    });
}

#[test]
fn completions_that_a_full_queue_withholds_follow_the_session() {
    let configuration = format!("{CONFIGURATION}logging: {{level: debug}}\n");
    with_broker(&configuration, async |broker, address| {
        // Room comes while nobody has the session, and when it has been resumed.
        for while_detached in [true, false] {
            let mut first = open(address).await;
            let name = if while_detached { b"one" } else { b"two" };
            let (held, _) = first.attach_resumable(name, 60).await.unwrap();
            let count = |name: &str, count: i32| (name.to_owned(), Value::Int32(count));
            let arguments = vec![count("qpid.flow_stop_count", 2), count("qpid.flow_resume_count", 1)];
            first.declare_queue(held, &Queue { durable: true, arguments, ..queue("q") }).await.unwrap();
            for number in 0..4 {
                let message = Message { durable: Some(true), ..message(number, 10) };
                first.transfer(held, "", &message, number == 3).await.unwrap();
            }
            let mut other = open(address).await;
            let session = other.attach_anew().await.unwrap();
            let waits = |log: &str| log.matches("flow control started").count();
            broker.await_log(|log| waits(log) > usize::from(!while_detached)).unwrap();
            let mut detached = first.take(held);
            drop(first);
            if while_detached {
                broker.await_log(|log| log.contains("session detached; keeping it")).unwrap();
                other.purge_queue(session, "q").await.unwrap();
            }
            let mut second = open(address).await;
            let resumed = second.resume(&mut detached).await.unwrap();
            if !while_detached {
                other.purge_queue(session, "q").await.unwrap();
            }
            second.sync(resumed).await.unwrap();
            other.delete_queue(session, "q", false, false).await.unwrap();
        }
    });
}

#[test]
fn a_session_whose_time_is_over_gives_its_messages_back() {
    with_broker(CONFIGURATION, async |broker, address| {
        let mut first = open(address).await;
        let (held, granted) = first.attach_resumable(b"s", 1).await.unwrap();
        assert_eq!(granted, 1);
        first.declare_queue(held, &queue("q")).await.unwrap();
        first.transfer(held, "", &message(1, 10), true).await.unwrap();
        let subscription = Subscription {
            queue: "q".to_owned(),
            destination: "d".to_owned(),
            explicit: true,
            ..Subscription::default()
        };
        first.subscribe(held, &subscription).await.unwrap();
        let credit = Credit { messages: UNLIMITED, bytes: UNLIMITED };
        first.grant(held, "d", credit).await.unwrap();
        first.receive(held).await.unwrap();
        let mut detached = first.take(held);
        drop(first);
        let mut second = open(address).await;
        let session = second.attach_anew().await.unwrap();
        broker.await_log(|log| log.contains("session detached; keeping it")).unwrap();
        assert_eq!(second.query_queue(session, "q").await.unwrap().unwrap().messages, 0, "it is kept");
        broker.await_log(|log| log.contains("not resumed before its timeout")).unwrap();
        second.subscribe(session, &subscription).await.unwrap();
        second.grant(session, "d", credit).await.unwrap();
        let again = second.receive(session).await.unwrap();
        assert!(again.message.redelivered);
        let forgotten = second.resume(&mut detached).await.unwrap_err();
        assert!(matches!(forgotten, Error::Session(SessionEnd::Forgotten)), "{forgotten}");
    });
}

#[test]
fn only_so_many_sessions_are_kept_without_a_connection() {
    for limit in ["detached_sessions", "detached_sessions_per_user"] {
        only_one_is_kept(limit);
    }
}

fn only_one_is_kept(limit: &str) {
    let configuration = format!("{CONFIGURATION}limits: {{{limit}: 1}}\ntimeouts: {{session: 30 s}}\n");
    with_broker(&configuration, async |broker, address| {
        for name in [b"one", b"two"] {
            let mut connection = open(address).await;
            let (session, granted) = connection.attach_resumable(name, 3600).await.unwrap();
            assert_eq!(granted, 30);
            connection.sync(session).await.unwrap();
            drop(connection);
            broker
                .await_log(|log| log.matches("connection lost").count() > usize::from(name == b"two"))
                .unwrap();
        }
        broker.await_log(|log| log.contains(&format!("key=\"limits.{limit}\""))).unwrap();
    });
}

#[test]
fn a_session_that_asked_for_no_timeout_is_over_with_its_connection() {
    with_broker(CONFIGURATION, async |broker, address| {
        let mut first = open(address).await;
        let session = first.attach(b"s").await.unwrap();
        first.declare_queue(session, &queue("q")).await.unwrap();
        drop(first);
        broker.await_log(|log| log.contains("connection lost")).unwrap();
        let mut second = open(address).await;
        second.attach(b"s").await.unwrap();
    });
}

#[test]
fn sessions_that_end_and_are_kept_all_the_time_do_not_fill_the_log() {
    with_broker(CONFIGURATION, async |broker, address| {
        let lines = |text: &str| -> Vec<String> {
            broker.log().lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
        };
        let mut connection = open(address).await;
        for text in ["session error", "name=kept"] {
            let mut count = 0;
            // What was left out is told with the first line of another second.
            while !lines(text).iter().any(|line| line.contains("withheld")) {
                assert!(lines(text).len() < 1000, "each is told");
                count += 1;
                if text == "session error" {
                    let session = connection.attach_anew().await.unwrap();
                    connection.delete_queue(session, "none", false, false).await.unwrap_err();
                } else {
                    let name = format!("kept{count}");
                    let (session, _) = connection.attach_resumable(name.as_bytes(), 60).await.unwrap();
                    connection.detach(session).await.unwrap();
                }
            }
            assert!(
                !lines(text)[..20].iter().any(|line| line.contains("withheld")),
                "the first ones are whole"
            );
        }
    });
}
