//! Sessions that outlive their connection: how long they are kept, and what is sent again by either side.

use super::steps::{codes, completed, deliver, exception, subscribe, unsettled};
use super::test_client::{Sent, TestClient};
use crate::codec::SequenceSetBuffer;
use crate::connection::{Connection, DetachedSession};
use crate::spec::execution::{ErrorCode, Exception, Sync};
use crate::spec::message::{Accept, Transfer};
use crate::spec::queue::Query;
use crate::spec::session::{
    Attached, CommandPoint, Completed, Detach, Detached, Expected, Flush, Gap, KnownCompleted,
    RequestTimeout, Timeout,
};
use fairlead_adapter::Adapter;
use fairlead_kernel::session::{Outcome, Request};

fn ask_timeout(client: &mut TestClient, seconds: u32) -> Option<u32> {
    client.control(1, &RequestTimeout { timeout: Some(seconds) });
    let sent = client.sent();
    let (_, _, fields) = sent.iter().find(|(_, code, _)| *code == Timeout::CODE)?;
    Timeout::decode(fields).unwrap().timeout
}

fn kept() -> TestClient {
    let mut client = TestClient::open();
    assert_eq!(ask_timeout(&mut client, 60), Some(60));
    client
}

fn lose_connection(client: &mut TestClient) -> Box<DetachedSession> {
    let mut sessions = client.connection.detach_all();
    assert!(client.connection.take_unsettled().is_empty(), "nothing of it stays");
    assert_eq!(sessions.len(), 1);
    sessions.remove(0).1
}

fn expect(client: &mut TestClient, numbers: &[(u32, u32)]) {
    let set = SequenceSetBuffer::of(numbers);
    client.control(1, &Expected { commands: Some(set.as_set()), fragments: None });
}

fn point(client: &mut TestClient, number: u32) {
    client.control(1, &CommandPoint { command_id: Some(number), command_offset: Some(0) });
}

fn command_point_in(sent: &[Sent]) -> Option<u32> {
    let (_, _, fields) = sent.iter().find(|(_, code, _)| *code == CommandPoint::CODE)?;
    CommandPoint::decode(fields).unwrap().command_id
}

fn expected(client: &mut TestClient) -> Vec<(u32, u32)> {
    client.control(1, &Flush { expected: true, ..Flush::default() });
    let sent = client.sent();
    let (_, _, fields) = sent.iter().find(|(_, code, _)| *code == Expected::CODE).expect("an answer");
    Expected::decode(fields).unwrap().commands.unwrap_or_default().ranges().collect()
}

#[test]
fn a_session_is_kept_for_as_long_as_is_granted() {
    let mut client = TestClient::open();
    assert!(client.connection.detach_all().is_empty(), "unasked, none is");
    assert_eq!(ask_timeout(&mut client, 0), Some(0));
    assert_eq!(ask_timeout(&mut client, u32::MAX), Some(300), "the most there is");
    assert_eq!(ask_timeout(&mut client, 10), Some(10));
    assert_eq!(lose_connection(&mut client).timeout().as_secs(), 10);
    let mut client = kept();
    assert_eq!(ask_timeout(&mut client, 0), Some(0));
    assert!(client.connection.detach_all().is_empty(), "it has changed its mind");
    let mut client = TestClient::open();
    client.command(1, &Sync);
    assert_eq!(ask_timeout(&mut client, 60), Some(0), "it has begun already");
}

#[test]
fn a_new_session_expects_nothing_and_a_resumed_one_says_what() {
    let mut client = kept();
    assert_eq!(expected(&mut client), []);
    client.command(1, &Sync);
    client.command(1, &Sync);
    let session = lose_connection(&mut client);
    let mut client = TestClient::resuming(Some(session));
    assert_eq!(codes(&client.sent())[..2], [Attached::CODE, Flush::CODE]);
    assert_eq!(expected(&mut client), [(2, 2)]);
}

#[test]
fn repeated_commands_run_once_and_are_reported_again() {
    let mut client = kept();
    client.bytes(&TestClient::transfer(1, "q", Some(b"0")));
    client.bytes(&TestClient::transfer(1, "q", Some(b"1")));
    let half = TestClient::transfer(1, "q", Some(b"2"));
    client.bytes(&half[..half.len() - 13]);
    assert_ne!(client.connection.incomplete_bytes(), 0);
    let session = lose_connection(&mut client);
    assert_eq!(client.connection.incomplete_bytes(), 0);
    let mut client = TestClient::resuming(Some(session));
    point(&mut client, 0);
    for body in ["0", "1", "2", "3"] {
        client.bytes(&TestClient::transfer(1, "q", Some(body.as_bytes())));
    }
    client.command(1, &Sync);
    let bodies: Vec<_> = client.published.iter().map(|(_, _, body, number)| (&body[..], *number)).collect();
    assert_eq!(bodies, [(&b"2"[..], Some(2)), (b"3", Some(3))]);
    assert_eq!(completed(&client.sent()), [(0, 4)]);
}

#[test]
fn a_gap_among_repeated_commands_is_skipped() {
    let mut client = kept();
    for body in ["0", "1", "2"] {
        client.bytes(&TestClient::transfer(1, "q", Some(body.as_bytes())));
    }
    let session = lose_connection(&mut client);
    let mut client = TestClient::resuming(Some(session));
    point(&mut client, 0);
    client.bytes(&TestClient::transfer(1, "q", Some(b"0")));
    // The sender has given up 1, which was received, and 3 and 4, which were not.
    let gap = |client: &mut TestClient, numbers| {
        client.control(1, &Gap { commands: Some(SequenceSetBuffer::of(&[numbers]).as_set()) });
    };
    gap(&mut client, (1, 1));
    client.bytes(&TestClient::transfer(1, "q", Some(b"2")));
    gap(&mut client, (3, 4));
    client.bytes(&TestClient::transfer(1, "q", Some(b"5")));
    let bodies: Vec<_> = client.published.iter().map(|(_, _, body, number)| (&body[..], *number)).collect();
    assert_eq!(bodies, [(&b"5"[..], Some(5))]);
    assert_eq!(completed(&client.sent()), [(0, 5)]);
    point(&mut client, 1);
    gap(&mut client, (2, 9));
    assert_eq!(exception(&client.sent()), ErrorCode::ILLEGAL_STATE, "1 is to come again first");
}

#[test]
fn commands_that_were_not_received_must_not_be_left_out() {
    for (number, fault) in [(0, false), (2, false), (3, true), (u32::MAX, true)] {
        let mut client = kept();
        client.command(1, &Sync);
        client.command(1, &Sync);
        let session = lose_connection(&mut client);
        let mut client = TestClient::resuming(Some(session));
        client.sent();
        point(&mut client, number);
        let sent = client.sent();
        assert_eq!(codes(&sent).contains(&Exception::CODE), fault, "from {number} on");
        if fault {
            assert_eq!(exception(&sent), ErrorCode::ILLEGAL_STATE);
            assert_eq!(command_point_in(&sent), Some(0), "the exception has a number");
        }
    }
}

#[test]
fn commands_known_to_be_complete_cannot_be_repeated() {
    let mut client = kept();
    client.command(1, &Sync);
    client.command(1, &Sync);
    let set = SequenceSetBuffer::of(&[(0, 0)]);
    client.control(1, &KnownCompleted { commands: Some(set.as_set()) });
    let session = lose_connection(&mut client);
    let mut client = TestClient::resuming(Some(session));
    client.sent();
    point(&mut client, 0);
    assert_eq!(exception(&client.sent()), ErrorCode::ILLEGAL_STATE);
}

#[test]
fn transfers_that_the_peer_has_not_received_are_sent_again() {
    let mut client = kept();
    subscribe(&mut client);
    (1..=4).for_each(|sequence| deliver(&mut client, sequence));
    let first: Vec<Sent> = client.sent();
    let set = SequenceSetBuffer::of(&[(0, 0)]);
    client.control(1, &Completed { commands: Some(set.as_set()), timely_reply: false });
    let session = lose_connection(&mut client);

    let mut client = TestClient::resuming(Some(session));
    deliver(&mut client, 5);
    let transfers = |sent: &[Sent]| codes(sent).iter().filter(|code| **code == Transfer::CODE).count();
    assert_eq!(transfers(&client.sent()), 0, "it has not said what it expects");
    expect(&mut client, &[(2, 2)]);
    let sent = client.sent();
    assert_eq!((command_point_in(&sent), transfers(&sent)), (Some(2), 3));
    let again: Vec<_> = sent.iter().filter(|sent| first.contains(sent)).collect();
    assert!(again.len() >= 6, "the same segments: {again:?}");
    // Old and new deliveries are settled as those of one session.
    client.requests.clear();
    let set = SequenceSetBuffer::of(&[(0, 0), (3, 4)]);
    client.command(1, &Accept { transfers: Some(set.as_set()) });
    let deliveries = vec![unsettled(1), unsettled(4), unsettled(5)];
    assert_eq!(client.requests, [Request::Settle { outcome: Outcome::Accepted, deliveries }]);
}

#[test]
fn an_impossible_expected_set_ends_the_session() {
    for numbers in [&[][..], &[(0, 0)], &[(3, 3)], &[(u32::MAX, u32::MAX)]] {
        let mut client = kept();
        subscribe(&mut client);
        (1..=2).for_each(|sequence| deliver(&mut client, sequence));
        let set = SequenceSetBuffer::of(&[(0, 0)]);
        client.control(1, &Completed { commands: Some(set.as_set()), timely_reply: false });
        let session = lose_connection(&mut client);
        let mut client = TestClient::resuming(Some(session));
        client.sent();
        expect(&mut client, numbers);
        assert_eq!(exception(&client.sent()), ErrorCode::ILLEGAL_STATE, "{numbers:?}");
    }
}

#[test]
fn an_answer_that_the_peer_has_not_received_is_sent_again() {
    let mut client = kept();
    client.command(1, &Query { queue: Some("q") });
    let session = lose_connection(&mut client);
    let mut client = TestClient::resuming(Some(session));
    client.sent();
    expect(&mut client, &[(0, 0)]);
    assert_eq!(codes(&client.sent()), [CommandPoint::CODE, crate::spec::execution::Result::CODE]);
}

#[test]
fn answers_that_are_never_completed_end_the_session() {
    let mut client = kept();
    let one = |connection: &Connection| connection.replay_bytes(1);
    let mut sent = Vec::new();
    while !codes(&sent).contains(&Exception::CODE) {
        client.command(1, &Query { queue: Some("q") });
        assert!(one(&client.connection) < (4 << 20) + 1024);
        sent = client.sent();
    }
    assert_eq!(exception(&sent), ErrorCode::RESOURCE_LIMIT_EXCEEDED);
}

#[test]
fn a_detached_session_is_kept_and_one_without_a_timeout_ends() {
    let mut client = kept();
    client.command(1, &Sync);
    client.control(1, &Detach { name: Some(b"s") });
    assert!(codes(&client.sent()).contains(&Detached::CODE));
    assert!(
        client.kept.is_some()
            && !client.requests.iter().any(|asked| matches!(asked, Request::CloseSession { .. }))
    );
    let mut client = TestClient::open();
    client.control(1, &Detach { name: Some(b"s") });
    assert!(client.kept.is_none() && client.names.is_empty());
}
