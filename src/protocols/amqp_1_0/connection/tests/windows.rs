//! Session windows, and messages of several frames. Spec: AMQP 1.0, clauses 2.5.6 and 2.6.14.

use super::test_client::*;
use crate::codec::{Composite, Encoded};
use crate::spec::*;
use fairlead_adapter::Adapter;

impl TestClient {
    /// Accepts `size` transfer frames after the first `seen`.
    fn set_window(&mut self, seen: u32, size: u32) -> &mut Self {
        let flow = Flow { next_incoming_id: Some(seen), incoming_window: size, ..self.window };
        self.window = flow;
        self.send(&flow)
    }
}

#[test]
fn the_window_limits_transfers_and_includes_frames_in_flight() {
    let mut client = TestClient::open();
    client.window.incoming_window = 2;
    client.begin(1).attach_receiver(Attach::default(), None);
    client.grant(0, 9).deliver(4).expect(&["transfer 0", "transfer 1"], &["limit 9", "hold true"]);
    client.set_window(0, 1).set_window(1, 1).expect(&[], &[]);
    client.set_window(1, 2).expect(&["transfer 2"], &[]);
    client.set_window(3, 5).expect(&["transfer 3"], &["hold false"]);
}

#[test]
fn a_large_message_takes_one_credit_and_several_frames() {
    let mut client = TestClient::receiving(0);
    let body: Vec<u8> = (0..=250).cycle().take(1000).collect();
    client.set_window(0, 2).grant(0, 1).deliver_body(&body);
    client.expect(&["transfer 0 more", "transfer 0 more"], &["limit 1", "hold true"]);
    client.set_window(2, 1).expect(&["transfer 0"], &["hold false"]);
    assert!(client.payload.ends_with(&data_section(&body)));
    client.send(&Flow { echo: true, ..client.window }).expect(&["flow in=0 out=3"], &[]);
}

#[test]
fn links_take_turns_by_whole_messages() {
    let mut client = TestClient::receiving(0);
    client.set_window(0, 1).grant(0, 2).deliver_body(&[0; 1000]).deliver(1);
    client.expect(&["transfer 0 more"], &["limit 2", "hold true"]);
    client.attach_receiver(Attach { handle: 7, ..Attach::default() }, None);
    client
        .send(&Flow { handle: Some(7), ..client.link_flow(0, 1) })
        .deliver(1)
        .expect(&[], &["limit 1", "hold true"]);
    client.set_window(1, 1).expect(&["transfer 0 more"], &[]);
    client.set_window(2, 2).expect(&["transfer 0", "transfer 1"], &["hold false"]);
    client.accept(1, 1).expect(&[], &["Accepted [2]"]);
}

#[test]
fn a_drain_does_not_overtake_transfers_that_wait_for_the_window() {
    let mut client = TestClient::receiving(0);
    client
        .set_window(0, 0)
        .drain(0, 3)
        .deliver(1)
        .drained()
        .expect(&[], &["limit 3 drain", "hold true", "limit 3"]);
    client.set_window(0, 9).expect(&["transfer 0"], &["hold false", "limit 3 drain"]);
    client.drained().expect(&["flow count=3 credit=0 drain"], &[]);
}

#[test]
fn the_default_outcome_does_not_apply_to_messages_that_were_not_sent_completely() {
    let mut client = TestClient::open();
    client.attach_receiver(Attach::default(), Some(Encoded(&Accepted {}.to_bytes())));
    client.set_window(0, 2).grant(0, 3).deliver(1).deliver_body(&[0; 1000]).deliver(1);
    client.expect(&["transfer 0", "transfer 1 more"], &["limit 3", "hold true"]);
    client.detach(RECEIVER).expect(&["detach"], &["unsubscribe", "Accepted [0]", "Unsent [1, 2]"]);
    client.set_window(2, 9).expect(&[], &[]);
}

#[test]
fn impossible_transfer_ids_end_the_session() {
    let unsent = Flow { next_incoming_id: Some(1), ..Flow::default() };
    let beyond_window = Flow { next_outgoing_id: (1 << 20) + 1, ..Flow::default() };
    for flow in [unsent, beyond_window] {
        TestClient::open().send(&flow).expect(&["end session:window-violation"], &["close Broken []"]);
    }
}

#[test]
fn incoming_frames_are_counted_across_the_wraparound() {
    let mut client = TestClient::open();
    client.window.next_outgoing_id = u32::MAX;
    let transfer = client.begin(1).attach_sender(Attach::default()).publish(3).next_transfer();
    client.transfer(Transfer { more: true, ..transfer }, &MESSAGE[..3]).transfer(transfer, &MESSAGE[3..]);
    client.send(&Flow { echo: true, next_outgoing_id: 4, ..client.window }).expect(&["flow in=4 out=0"], &[]);
    client.confirm(0, 3, true).expect(&["publish 0-3 accepted"], &[]);
}

#[test]
fn the_incoming_window_is_reopened_when_half_of_it_is_used() {
    let mut client = TestClient::sending();
    let part = Transfer { more: true, ..client.next_transfer() };
    let mut frame = Vec::new();
    crate::codec::frame::write(&mut frame, crate::codec::frame::AMQP, 0, &part);
    client.bytes(&frame.repeat((1 << 19) - 1)).expect(&[], &[]);
    client.bytes(&frame).expect(&["flow in=524288 out=0"], &[]);
}

#[test]
fn an_aborted_message_is_discarded_but_counts_as_a_delivery() {
    let mut client = TestClient::sending();
    let part = Transfer { more: true, ..client.next_transfer() };
    assert_eq!(client.transfer(part, MESSAGE).connection.incomplete_bytes(), 7);
    assert_eq!(client.send(&Transfer { aborted: true, ..part }).connection.incomplete_bytes(), 0);
    client
        .send(&Flow { handle: Some(SENDER), echo: true, ..client.window })
        .expect(&["flow count=1 credit=10000"], &[]);
    assert!(client.published.is_empty());
}

#[test]
fn an_invalid_continuation_detaches_the_link_and_frees_the_message() {
    for (id, size, answer) in [
        (1, 1, "detach invalid-field"),
        (0, 44, "detach resource-limit-exceeded"),
        (0, 94, "detach link:message-size-exceeded"),
    ] {
        let mut client =
            TestClient::open_with(|it| (it.max_incomplete_bytes, it.max_message_size) = (50, 100));
        let part = Transfer { more: true, ..client.attach_sender(Attach::default()).next_transfer() };
        client.transfer(part, MESSAGE).transfer(Transfer { delivery_id: Some(id), ..part }, &vec![0; size]);
        assert_eq!(client.expect(&[answer], &[]).connection.incomplete_bytes(), 0);
    }
}

#[test]
fn a_transfer_needs_a_session_a_sender_and_a_delivery_id() {
    let transfer = |handle| Transfer { handle, ..Transfer::default() };
    assert_eq!(TestClient::sending().send(&transfer(SENDER)).take_frames(), ["detach invalid-field"]);
    assert_eq!(TestClient::sending().send(&transfer(9)).take_frames(), ["end session:unattached-handle"]);
    assert_eq!(TestClient::receiving(0).send(&transfer(RECEIVER)).take_frames(), ["end illegal-state"]);
    assert_eq!(TestClient::sending().on(1).send(&transfer(SENDER)).take_frames(), ["0: close illegal-state"]);
}
