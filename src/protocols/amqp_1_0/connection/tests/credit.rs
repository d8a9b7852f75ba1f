//! Link credit in both directions, and drains. Spec: AMQP 1.0, clause 2.6.7.

use super::test_client::*;
use crate::spec::*;
use fairlead_adapter::Adapter;
use fairlead_kernel::session::Event;

const ALARM: Event = Event::Blocked { reason: "low on memory" };

#[test]
fn credit_is_absolute_and_includes_deliveries_in_flight() {
    let mut client = TestClient::receiving(0);
    client.grant(0, 3).grant(0, 3).expect(&[], &["limit 3"]);
    client.deliver(2).expect(&["transfer 0", "transfer 1"], &[]);
    client
        .send(&Flow { echo: true, ..client.link_flow(1, 5) })
        .expect(&["flow count=2 credit=4"], &["limit 6"]);
    client
        .send(&Flow { echo: true, ..client.link_flow(0, 1) })
        .expect(&["flow count=2 credit=0"], &["limit 2"]);
}

#[test]
fn deliveries_that_cross_a_withdrawal_wait_for_new_credit() {
    let mut client = TestClient::receiving(0);
    client
        .grant(0, 2)
        .grant(0, 0)
        .deliver(2)
        .expect(&[], &["limit 2", "limit 0", "hold true", "limit 1", "limit 2"]);
    client.grant(0, 1).expect(&["transfer 0"], &[]);
    client.grant(1, 2).expect(&["transfer 1"], &["hold false", "limit 3"]);
}

#[test]
fn a_drain_ends_after_the_available_messages() {
    let mut client = TestClient::receiving(0);
    client.send(&Flow { drain: true, echo: true, ..client.link_flow(0, 5) }).expect(&[], &["limit 5 drain"]);
    client.deliver(2).drained().expect(&["transfer 0", "transfer 1", "flow count=5 credit=0 drain"], &[]);
    // The engine counts only real deliveries.
    client.grant(5, 1).expect(&[], &["limit 3"]);
}

#[test]
fn a_drain_that_uses_all_credit_is_answered() {
    let mut client = TestClient::receiving(0);
    client
        .drain(0, 1)
        .deliver(1)
        .drained()
        .expect(&["transfer 0", "flow count=1 credit=0 drain"], &["limit 1 drain"]);
    client.drain(1, 0).expect(&["flow count=1 credit=0 drain"], &[]);
}

#[test]
fn credit_that_is_granted_during_a_drain_is_not_lost() {
    let mut client = TestClient::receiving(0);
    client.drain(0, 5).grant(0, 8).expect(&[], &["limit 5 drain"]);
    client.drained().expect(&[], &["limit 8"]);
}

#[test]
fn a_second_drain_checks_the_queue_again() {
    let mut client = TestClient::receiving(0);
    client.drain(0, 5).drain(0, 8).drained().expect(&[], &["limit 5 drain", "limit 8 drain"]);
    client.drained().expect(&["flow count=8 credit=0 drain"], &[]);
}

#[test]
fn the_largest_credit_is_capped_for_the_engine_and_wraps_the_delivery_count() {
    let mut client = TestClient::receiving(0);
    client
        .drain(0, u32::MAX)
        .drained()
        .expect(&["flow count=4294967295 credit=0 drain"], &["limit 1073741824 drain"]);
    client.grant(u32::MAX, 3).deliver(2).expect(&["transfer 0", "transfer 1"], &["limit 3"]);
    client
        .send(&Flow { echo: true, ..client.link_flow(u32::MAX, 3) })
        .expect(&["flow count=1 credit=1"], &[]);
}

#[test]
fn a_new_link_with_the_same_handle_gets_nothing_of_its_predecessor() {
    let mut client = TestClient::receiving(0);
    let old = client.consumer;
    client.drain(0, 5).detach(RECEIVER).expect(&["detach"], &["limit 5 drain", "unsubscribe"]);
    client.attach_receiver(Attach::default(), None).drain(0, 2).expect(&[], &["limit 2 drain"]);
    client.consumer = old;
    client.deliver(1).drained().expect(&[], &["Unsent [0]"]);
}

#[test]
fn credit_for_an_unknown_handle_ends_only_the_session() {
    let mut client = TestClient::open();
    client.grant(0, 1).expect(&["end session:unattached-handle"], &["close Broken []"]);
    client.grant(0, 1).send(&End::default()).expect(&[], &[]).begin(0);
}

#[test]
fn the_credit_of_a_sender_is_renewed_when_half_of_it_is_confirmed() {
    let mut client = TestClient::open();
    client.attach_sender(Attach { initial_delivery_count: Some(u32::MAX), ..Attach::default() });
    client.publish(6000).confirm(0, 4998, true).expect(&["publish 0-4998 accepted"], &[]);
    client.confirm(4999, 4999, true).expect(&["publish 4999 accepted", "flow count=5999 credit=9000"], &[]);
}

#[test]
fn a_sender_that_exceeds_its_credit_is_detached() {
    let mut client = TestClient::sending();
    client.publish(10_002).expect(&["detach link:transfer-limit-exceeded"], &[]);
    assert_eq!(client.published.len(), 10_000);
}

#[test]
fn an_alarm_withdraws_credit_but_accepts_messages_in_flight() {
    let mut client = TestClient::sending();
    client.event(ALARM).expect(&["flow count=0 credit=0"], &[]);
    client.publish(5000).confirm(0, 4999, true).expect(&["publish 0-4999 accepted"], &[]);
    client.event(Event::Unblocked).expect(&["flow count=5000 credit=10000"], &[]);
}

#[test]
fn a_sender_that_ignores_an_alarm_is_not_read_after_four_mebibytes() {
    let mut client = TestClient::sending();
    client.event(ALARM);
    for _ in 0..70 {
        let transfer = client.next_transfer();
        client.transfer(transfer, &data_section(&[0; 1 << 16]));
    }
    assert_eq!(client.published.len(), 64);
    assert!(client.at(500_000).connection.is_open());
    assert_eq!(client.event(Event::Unblocked).published.len(), 70);
}
