//! The timers of a connection, on a simulated clock.

use super::*;
use fairlead_adapter::{Adapter, Decoded};
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_amqp_0_9_1::translate::names::NameKey;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::sasl::SaslMechanism;
use fairlead_kernel::session::{Event, NoBounds, Reply, Request};

fn at(seconds: u64) -> Time {
    Time(0).after(Duration::from_secs(seconds))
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
        server: "Fairlead".to_owned(),
        max_subscriptions: 1,
        max_transactions: 1,
        max_unsettled: 1,
        acknowledgement_timeout: Duration::ZERO,
    };
    let (connection, transport) = (ConnectionId(1), Transport::plain(true));
    let peer = Peer { connection, transport, names: Names::new(NameKey([0; 16]), connection) };
    Connection::new(Arc::new(settings), peer, at(0))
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

fn hello(heartbeats: &str) -> Vec<u8> {
    format!("CONNECT\naccept-version:1.2\nheart-beat:{heartbeats}\n\n\0").into_bytes()
}

#[test]
fn a_client_may_be_silent_for_two_intervals_of_at_least_a_second() {
    let mut connection = connected(&hello("20000,0"));
    receive(&mut connection, b"\n", at(7));
    assert_eq!(run(connection), (vec![], Some(at(47))));
    assert_eq!(run(connected(&hello("1,0"))), (vec![], Some(at(2))));
}

#[test]
fn the_broker_sends_two_heartbeats_per_interval() {
    assert_eq!(run(connected(&hello("0,60000"))), (vec![30, 60, 90], None));
}

#[test]
fn an_unfinished_frame_times_out_without_heartbeats() {
    let mut connection = connected(&hello("0,0"));
    receive(&mut connection, b"SEND\ndestin", at(7));
    assert_eq!(run(connection), (vec![], Some(at(11))));
}
