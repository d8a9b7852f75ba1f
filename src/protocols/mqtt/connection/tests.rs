//! The timers of a connection, on a simulated clock.

use super::*;
use fairlead_adapter::{Adapter, Decoded};
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_amqp_0_9_1::translate::names::NameKey;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::refusal::{Refusal, Resource};
use fairlead_kernel::session::sasl::SaslMechanism;
use fairlead_kernel::session::{Event, NoBounds, Reply, Request};
use fairlead_kernel::settings::ExchangeKind;

fn at(seconds: u64) -> Time {
    Time(0).after(Duration::from_secs(seconds))
}

/// The clients have no will and no stored session, and their virtual host has no inbox.
#[derive(Debug)]
struct UnusedOwner;

impl Link for UnusedOwner {
    fn agent(&self) -> u64 {
        1
    }

    fn has_ample_room(&self, _: &str, _: u64) -> bool {
        true
    }

    fn room_for_delayed(&self, _: &str) -> u64 {
        0
    }

    fn submit(&self, _: &str, command: crate::owner::Command) {
        panic!("{command:?}");
    }
}

fn accepted() -> Connection {
    let common = CommonSettings {
        mechanisms: vec![SaslMechanism::Plain, SaslMechanism::Anonymous],
        allow_plain: true,
        implies_guest: true,
        message_size: 1024,
        handshake_timeout: Duration::from_secs(10),
        unread_timeout: Duration::from_secs(4),
        readers: HeadReaders::uniform(&HEAD_READER),
    };
    let settings = Settings {
        common,
        exchange: "amq.topic".to_owned(),
        session_expiry: 60,
        in_flight: 1,
        packet_size: 1024,
        queue_messages: 1,
        queue_bytes: 1024,
        retained_bytes: 1024,
        retained_messages: None,
        subscriptions: 1,
    };
    let (connection, transport) = (ConnectionId(1), Transport::plain(true));
    let peer = Peer { connection, transport, names: Names::new(NameKey([0; 16]), connection) };
    Connection::new(Arc::new(settings), peer, Arc::new(UnusedOwner), at(0))
}

fn receive(connection: &mut Connection, bytes: &[u8], now: Time) {
    connection.note_activity(now);
    assert!(!matches!(connection.decode_frame(bytes, now, &mut Default::default()), Decoded::Malformed(_)));
}

fn connected(hello: &[u8]) -> Connection {
    let mut connection = accepted();
    receive(&mut connection, hello, at(0));
    while let Some((session, request)) = connection.poll_request() {
        let result = match request {
            Request::OpenSession => continue,
            Request::Authenticate { .. } => Ok(Reply::Authenticated { user: "guest".to_owned() }),
            Request::DescribeExchange { name } => {
                match crate::session::queues::ensure_exchange(&name, ExchangeKind::Topic) {
                    Request::EnsureExchange { settings, .. } => {
                        Ok(Reply::ExchangeDescribed(Some(Box::new(settings))))
                    }
                    other => panic!("{other:?}"),
                }
            }
            Request::LocateQueue { name } => Err(Refusal::NotFound(Resource::Queue, name)),
            _ => Ok(Reply::Done),
        };
        connection.handle_event(Event::Reply { session, result }, at(0));
    }
    connection.transmit(&mut Output::default());
    assert!(connection.is_open());
    connection
}

/// Handles the timeouts of the first 100 seconds. Returns the seconds at which the open connection has sent something, and
/// when it was closed.
fn run(mut connection: Connection) -> (Vec<u64>, Option<Time>) {
    let mut sent = Vec::new();
    while let Some(now) = connection.poll_timeout().filter(|due| *due <= at(100)) {
        connection.handle_timeout(now, &NoBounds);
        if connection.is_closed() {
            return (sent, Some(now));
        }
        let mut output = Output::default();
        connection.transmit(&mut output);
        sent.extend((output.pending() > 0).then_some(now.seconds()));
    }
    (sent, None)
}

#[test]
fn a_client_must_connect_within_the_handshake_timeout() {
    assert_eq!(run(accepted()), (vec![], Some(at(10))));
}

fn hello(keep_alive: u8) -> Vec<u8> {
    [&b"\x10\x0d\0\x04MQTT\x04\x02\0"[..], &[keep_alive], b"\0\x01a"].concat()
}

#[test]
fn a_client_may_be_silent_for_one_and_a_half_intervals() {
    let mut connection = connected(&hello(20));
    receive(&mut connection, b"\xc0\0", at(7));
    assert_eq!(run(connection).1, Some(at(37)));
    assert_eq!(run(connected(&hello(0))), (vec![], None));
}

#[test]
fn an_unfinished_packet_times_out_without_a_keep_alive() {
    let mut connection = connected(&hello(0));
    receive(&mut connection, b"\x30\x09\0", at(7));
    assert_eq!(run(connection), (vec![], Some(at(11))));
}

#[test]
fn a_blocked_publisher_gets_pings_and_no_timeout() {
    let mut connection = connected(&hello(60));
    connection.block_publisher("low on memory");
    assert_eq!(run(connection), (vec![30, 60, 90], None));
}

#[test]
fn a_connect_that_the_engine_does_not_answer_ends_after_a_minute() {
    let mut connection = accepted();
    receive(&mut connection, &hello(1), at(2));
    assert!(connection.poll_request().is_some());
    assert_eq!(run(connection), (vec![], Some(at(62))));
}
