//! The outcomes of deliveries and of publishes. Spec: AMQP 1.0, clauses 2.6.12 and 3.4.

use super::test_client::*;
use crate::codec::{Composite, Encoded};
use crate::spec::*;
use fairlead_kernel::session::Verdict;

const ERROR: Option<Error<'static>> =
    Some(Error { condition: amqp_error::INTERNAL_ERROR, description: None, info: None });

#[test]
fn each_outcome_reaches_the_engine() {
    let mut client = TestClient::receiving(5);
    let failed = Modified { delivery_failed: Some(true), ..Modified::default() };
    client.accept(4, 4).expect(&[], &["Accepted [4]"]);
    client.dispose((0, 0), true, &Rejected::default()).expect(&[], &["Rejected [0]"]);
    client.dispose((1, 1), true, &Released {}).expect(&[], &["Requeued [1]"]);
    client.dispose((2, 2), true, &failed).expect(&[], &["Failed [2]"]);
    client.dispose((3, 3), true, &Modified { undeliverable_here: Some(true), ..failed });
    client.expect(&[], &["modify [3] failed=true elsewhere=true"]);
}

#[test]
fn a_range_skips_settled_and_unknown_deliveries() {
    let mut client = TestClient::receiving(3);
    client.accept(1, 1).accept(1, 1).accept(3, 99).expect(&[], &["Accepted [1]"]);
    client.accept(u32::MAX, 1 << 30).expect(&[], &["Accepted [0, 2]"]);
}

#[test]
fn an_unsettled_outcome_is_settled_by_the_broker_without_the_error_of_the_client() {
    let mut client = TestClient::receiving(3);
    client.dispose((0, 2), false, &Received::default()).expect(&[], &[]);
    client.dispose((0, 1), false, &Accepted {}).expect(&["delivery 0-1 accepted"], &["Accepted [0, 1]"]);
    client
        .dispose((2, 9), false, &Rejected { error: ERROR })
        .expect(&["delivery 2 rejected"], &["Rejected [2]"]);
}

#[test]
fn a_settlement_without_an_outcome_uses_the_default_of_the_source() {
    let rejected = Rejected::default().to_bytes();
    for (default, request) in [(None, "Failed [0]"), (Some(Encoded(&rejected)), "Rejected [0]")] {
        let mut client = TestClient::open();
        client.attach_receiver(Attach::default(), default).receive(1);
        let disposition = Disposition { settled: true, ..Disposition::default() };
        client.send(&Disposition { role: role::SENDER, ..disposition }).expect(&[], &[]);
        client.send(&Disposition { role: role::RECEIVER, ..disposition }).expect(&[], &[request]);
    }
}

#[test]
fn presettled_deliveries_are_not_returned() {
    let mut client = TestClient::open();
    client
        .attach_receiver(Attach { snd_settle_mode: sender_settle_mode::SETTLED, ..Attach::default() }, None);
    client.grant(0, 1).deliver(1).expect(&["transfer 0 settled"], &["limit 1"]);
    client.dispose((0, 0), true, &Released {}).detach(RECEIVER).expect(&["detach"], &["unsubscribe"]);
}

#[test]
fn unsettled_deliveries_fail_only_if_their_link_ends_with_an_error() {
    for (error, returned, closed) in [(None, "Returned [0]", "InOrder"), (ERROR, "Failed [0]", "Broken")] {
        let client = || TestClient::receiving(1);
        client().send(&Detach { error, ..Detach::default() }).expect(&["detach"], &["unsubscribe", returned]);
        client()
            .send(&End { error })
            .expect(&["end"], &["unsubscribe", returned, &format!("close {closed} []")]);
        client().send(&Close { error }).expect(&["close"], &[&format!("close {closed} [0]")]);
    }
}

#[test]
fn an_invalid_disposition_ends_the_session_and_returns_its_deliveries() {
    let (frames, requests) = (["end invalid-field"], ["unsubscribe", "Failed [0, 1]", "close Broken []"]);
    TestClient::receiving(2).accept(1, 0).expect(&frames, &requests);
    TestClient::receiving(2).dispose((0, 1), true, &Declare::default()).expect(&frames, &requests);
}

#[test]
fn publishes_are_settled_in_the_order_of_their_confirms() {
    let mut client = TestClient::sending();
    client.next_delivery_id = u32::MAX;
    client.publish(4).expect(&[], &[]);
    client.confirm(2, 2, false).expect(&["publish 1 rejected resource-limit-exceeded"], &[]);
    client.confirm(0, 3, true).expect(&["publish 4294967295-0 accepted", "publish 2 accepted"], &[]);
}

#[test]
fn a_sender_can_ask_to_settle_first() {
    let mut client = TestClient::open();
    client.attach_sender(Attach { rcv_settle_mode: receiver_settle_mode::SECOND, ..Attach::default() });
    client.publish(1).confirm(0, 0, true).expect(&["publish 0 accepted unsettled"], &[]);
}

#[test]
fn a_malformed_message_is_rejected_or_detaches_the_link_if_it_is_presettled() {
    let mut client = TestClient::sending();
    let (first, second) = (client.next_transfer(), client.next_transfer());
    client.transfer(first, &MESSAGE[..6]).expect(&["publish 0 rejected decode-error"], &[]);
    client
        .transfer(Transfer { settled: Some(true), ..second }, &MESSAGE[..6])
        .expect(&["detach decode-error"], &[]);
    assert!(client.published.is_empty());
}

#[test]
fn a_message_for_a_deleted_queue_is_released() {
    let mut client = TestClient::sending();
    client.publish(1).verdict(0, Verdict::Unroutable).expect(&[], &[]);
    client.confirm(0, 0, true).expect(&["publish 0 released", "detach resource-deleted"], &[]);
}

#[test]
fn a_late_confirm_does_not_settle_a_publish_of_the_next_session_on_the_channel() {
    let mut client = TestClient::sending();
    client.publish(1).send(&End::default()).expect(&["end"], &["close InOrder []"]);
    client.next_delivery_id = 0;
    client.begin(0).attach_sender(Attach::default()).publish(1).confirm(0, 0, true).expect(&[], &[]);
    client.confirm(1, 1, true).expect(&["publish 0 accepted"], &[]);
}
