//! Timeouts of the handshake and the close, heartbeats, overdue settlements and shutdown.

use super::test_client::*;
use crate::codec::{Composite, Encoded, frame::HEARTBEAT};
use crate::spec::*;
use fairlead_adapter::Adapter;
use fairlead_kernel::session::{CloseReason, Event, Reply};

const SHUTDOWN: Event = Event::Close { reason: CloseReason::Shutdown };

#[track_caller]
fn assert_closes_at(client: &mut TestClient, milliseconds: u64) {
    assert!(!client.at(milliseconds - 1).expect(&[], &[]).connection.is_closed());
    assert!(client.at(milliseconds).connection.is_closed());
    assert_eq!(client.connection.poll_timeout(), None);
}

#[test]
fn heartbeats_do_not_extend_the_handshake_timeout() {
    let mut client = TestClient::logged_in(|_| {});
    assert_closes_at(client.at(9000).bytes(&HEARTBEAT), 10_000);
}

#[test]
fn a_client_may_be_silent_for_twice_the_announced_idle_timeout() {
    let mut client = TestClient::logged_in(|config| config.heartbeat = 10);
    client.send(&Open::default()).expect(&["open idle=Some(10000)"], &[]);
    assert_closes_at(client.at(19_999).bytes(&HEARTBEAT), 39_999);
    client.expect(&["close resource-limit-exceeded"], &[]);
}

#[test]
fn heartbeats_are_sent_at_half_the_idle_timeout_of_the_client() {
    let mut client = TestClient::logged_in(|config| config.heartbeat = 0);
    client.send(&Open { idle_time_out: Some(100), ..Open::default() }).expect(&["open idle=None"], &[]);
    client.at(49).expect(&[], &[]);
    client.at(50).expect(&["heartbeat"], &[]);
    client.at(199).expect(&["heartbeat", "heartbeat"], &[]);
}

#[test]
fn an_idle_timeout_below_the_minimum_is_refused() {
    let mut client = TestClient::logged_in(|_| {});
    client.send(&Open { idle_time_out: Some(99), ..Open::default() });
    client.expect(&["open idle=Some(60000)", "close invalid-field"], &[]);
    assert!(client.send(&Close::default()).connection.is_closed());
}

#[test]
fn no_timer_runs_without_heartbeats_and_unsettled_deliveries() {
    let mut client = TestClient::open_with(|config| config.heartbeat = 0);
    assert_eq!(client.connection.poll_timeout(), None);
    client.attach_receiver(Attach::default(), None).receive(1).accept(0, 0).at(1000);
    assert_eq!(client.connection.poll_timeout(), None);
}

#[test]
fn silence_does_not_count_while_input_waits_for_the_engine() {
    let mut client = TestClient::receiving(0);
    client.withholds_replies = true;
    client.detach(RECEIVER).at(500_000).expect(&[], &["unsubscribe"]);
    let session = client.unanswered.unwrap();
    client.event(Event::Reply { session, result: Ok(Reply::Done) }).expect(&["detach"], &[]);
}

#[test]
fn an_unanswered_close_times_out() {
    let mut client = TestClient::open();
    client.at(1000).send(&Open::default()).expect(&["close illegal-state"], &["close Broken []"]);
    assert_closes_at(client.at(5000).bytes(&HEARTBEAT), 11_000);
}

#[test]
fn a_close_is_answered_even_if_the_engine_does_not_reply() {
    let mut client = TestClient::open();
    client.withholds_replies = true;
    client.send(&Close::default()).expect(&[], &["close InOrder []"]);
    assert_closes_at(&mut client, 10_000);
    client.expect(&["close"], &[]);
}

#[test]
fn a_framing_error_closes_without_waiting_for_an_answer() {
    for header in [[0, 0, 0, 8, 1, 0, 0, 0], [0, 0, 0, 0, 2, 0, 0, 0], [0, 2, 0, 1, 2, 0, 0, 0]] {
        let mut client = TestClient::open();
        client.bytes(&header).expect(&["close connection:framing-error"], &["close Broken []"]);
        assert!(client.connection.is_closed());
    }
}

#[test]
fn only_the_overdue_delivery_fails_and_the_default_outcome_is_ignored() {
    let mut client = TestClient::open();
    client.queue_timeout = Some(2000);
    client.attach_receiver(Attach::default(), Some(Encoded(&Accepted {}.to_bytes()))).receive(2);
    // The time starts at the first check, which comes after 100 ms.
    client.at(2099).expect(&[], &[]);
    client.at(2100).expect(
        &["detach precondition-failed"],
        &["TimedOut [0]", "unsubscribe", "Failed [0]", "Returned [1]"],
    );
}

#[test]
fn the_timeout_of_a_prefetched_delivery_starts_when_it_is_the_oldest() {
    let mut client = TestClient::receiving(2);
    client.queue_timeout = Some(2000);
    client.at(1950).accept(0, 0).at(4099).expect(&[], &["Accepted [0]"]);
    client.at(4100).expect(&["detach precondition-failed"], &["TimedOut [1]", "unsubscribe", "Failed [1]"]);
}

#[test]
fn a_timeout_that_is_set_later_applies_to_earlier_deliveries() {
    let mut client = TestClient::receiving(1);
    client.at(30_000).expect(&[], &[]);
    client.queue_timeout = Some(2000);
    client.at(63_000).expect(&["detach precondition-failed"], &["TimedOut [0]", "unsubscribe", "Failed [0]"]);
}

#[test]
fn shutdown_closes_an_idle_connection_at_once() {
    let mut client = TestClient::open();
    client.event(SHUTDOWN).expect(&["close connection:forced"], &["close InOrder []"]);
    assert_closes_at(&mut client, 500);
}

#[test]
fn shutdown_withdraws_credit_and_waits_for_confirms() {
    let mut client = TestClient::sending();
    client.publish(1).event(SHUTDOWN).expect(&["flow count=1 credit=0"], &[]);
    client.event(Event::Unblocked).at(700).confirm(0, 0, true).expect(&["publish 0 accepted"], &[]);
    client.at(750).expect(&["close connection:forced"], &["close InOrder []"]);
}

#[test]
fn shutdown_does_not_wait_for_a_consumer_without_progress() {
    let mut client = TestClient::receiving(1);
    client.event(SHUTDOWN).at(749).expect(&[], &[]);
    client.at(750).expect(&["close connection:forced"], &["close InOrder [0]"]);
}

#[test]
fn shutdown_waits_at_most_five_seconds_for_a_slow_consumer() {
    let mut client = TestClient::receiving(10);
    client.event(SHUTDOWN);
    for id in 0..9 {
        client.at(u64::from(id + 1) * 500).accept(id, id).expect(&[], &[&format!("Accepted [{id}]")]);
    }
    client.at(4999).expect(&[], &[]);
    client.at(5000).expect(&["close connection:forced"], &["close InOrder [9]"]);
}
