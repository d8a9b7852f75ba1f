//! Local transactions. Spec: AMQP 1.0, part 4.

use super::test_client::*;
use crate::codec::{Composite, Encoded, Writer};
use crate::spec::*;
use fairlead_adapter::Adapter;
use fairlead_kernel::Refusal;
use fairlead_kernel::session::{Event, Verdict};

impl TestClient {
    /// Attaches the link to the coordinator, and declares transaction 1.
    fn transact(&mut self) -> &mut Self {
        let target = Coordinator::default().to_bytes();
        self.send(&Attach { handle: CONTROLLER, target: Some(Encoded(&target)), ..Attach::default() });
        self.declare().expect(&["attach 2", "flow count=0 credit=10000", "publish 0 declared 1"], &[])
    }

    fn control<'a>(&mut self, command: &impl Composite<'a>) -> &mut Self {
        let message = Writer::collect(|writer| {
            writer.descriptor(descriptor::AMQP_VALUE);
            writer.composite(command);
        });
        let transfer = Transfer { handle: CONTROLLER, ..self.next_transfer() };
        self.transfer(transfer, &message)
    }

    fn declare(&mut self) -> &mut Self {
        self.control(&Declare::default())
    }

    fn commit(&mut self, id: u64) -> &mut Self {
        self.control(&Discharge { txn_id: &id.to_be_bytes(), fail: None })
    }

    fn roll_back(&mut self, id: u64) -> &mut Self {
        self.control(&Discharge { txn_id: &id.to_be_bytes(), fail: Some(true) })
    }

    fn publish_in(&mut self, id: u64, more: bool) -> &mut Self {
        let state = TransactionalState { txn_id: &id.to_be_bytes(), outcome: None }.to_bytes();
        let transfer = Transfer { state: Some(Encoded(&state)), more, ..self.next_transfer() };
        self.transfer(transfer, MESSAGE)
    }

    fn accept_in(&mut self, id: u64, deliveries: (u32, u32), settled: bool) -> &mut Self {
        let accepted = Accepted {}.to_bytes();
        let state = TransactionalState { txn_id: &id.to_be_bytes(), outcome: Some(Encoded(&accepted)) };
        self.dispose(deliveries, settled, &state)
    }

    fn acquire_in(&mut self, id: impl FnOnce(&mut Writer<'_>)) -> &mut Self {
        let properties = Writer::collect(|writer| {
            writer.map(|map| {
                map.symbol("txn-id");
                id(map);
            })
        });
        self.send(&Flow { properties: Some(Encoded(&properties)), ..self.link_flow(0, 2) })
    }
}

#[test]
fn a_commit_applies_publishes_and_settlements() {
    let mut client = TestClient::receiving(2);
    client.attach_sender(Attach::default()).transact().publish_in(1, false).confirm(0, 0, true);
    client.expect(&["publish 1 txn=1 accepted"], &["transacted publish"]);
    client.accept_in(1, (0, 0), true).accept_in(1, (1, 1), false).expect(&[], &[]);
    client.commit(1).expect(&["publish 2 accepted", "delivery 1 accepted"], &["commit Accepted [0, 1]"]);
}

#[test]
fn a_rollback_returns_settled_deliveries_and_keeps_the_others() {
    let mut client = TestClient::receiving(3);
    client.transact().accept_in(1, (0, 0), true).accept_in(1, (1, 2), false);
    client.roll_back(1).expect(&["publish 1 accepted"], &["rollback", "Failed [0]"]);
    client.accept(0, 1).expect(&[], &["Accepted [1]"]);
    // Otherwise a message that always causes a rollback would never reach the delivery limit.
    client.dispose((2, 2), true, &Released {}).expect(&[], &["Failed [2]"]);
}

#[test]
fn concurrent_transactions_use_separate_engine_sessions() {
    let mut client = TestClient::sending();
    client.transact().declare().publish_in(1, false).publish_in(2, false).publish(1);
    let [first, second, plain] = [0, 1, 2].map(|index| client.published[index].0);
    assert!(first != second && first != plain && second != plain);
    client.withholds_replies = true;
    assert_eq!(client.roll_back(2).unanswered, Some(second));
}

#[test]
fn a_refused_commit_is_reported_as_a_rollback() {
    let mut client = TestClient::receiving(1);
    client.transact().withholds_replies = true;
    client.accept_in(1, (0, 0), false).commit(1).expect(&[], &["commit Accepted [0]"]);
    client.event(Event::Reply { session: client.unanswered.unwrap(), result: Err(Refusal::SeveralNodes) });
    client.expect(&["publish 1 rejected transaction:rollback", "delivery 0 modified"], &[]);
}

#[test]
fn a_commit_fails_after_a_refused_publish() {
    let mut client = TestClient::sending();
    client.transact().publish_in(1, false).verdict(0, Verdict::Refused(Refusal::DefaultExchange));
    client.expect(&["publish 1 txn=1 rejected unauthorized-access"], &["transacted publish"]);
    client.commit(1).expect(&["publish 2 rejected transaction:rollback"], &["rollback"]);
}

#[test]
fn a_commit_fails_if_a_queue_was_deleted() {
    let mut client = TestClient::sending();
    client.transact().publish_in(1, false).queue_exists = false;
    client
        .commit(1)
        .expect(&["publish 2 rejected transaction:rollback"], &["transacted publish", "rollback"]);
}

#[test]
fn a_commit_fails_if_a_message_is_incomplete() {
    let mut client = TestClient::sending();
    client
        .transact()
        .publish_in(1, true)
        .commit(1)
        .expect(&["publish 2 rejected transaction:rollback"], &["rollback"]);
}

#[test]
fn a_commit_fails_if_a_delivery_was_returned_before_its_settlement() {
    let mut client = TestClient::receiving(1);
    client.transact().detach(RECEIVER).expect(&["detach"], &["unsubscribe", "Returned [0]"]);
    client
        .accept_in(1, (0, 0), true)
        .commit(1)
        .expect(&["publish 1 rejected transaction:rollback"], &["rollback"]);
}

#[test]
fn a_delivery_belongs_to_the_first_transaction_that_settles_it() {
    let mut client = TestClient::receiving(1);
    client.transact().declare().expect(&["publish 1 declared 2"], &[]);
    client.accept_in(1, (0, 0), true).accept_in(2, (0, 0), true);
    client.commit(2).expect(&["publish 2 rejected transaction:rollback"], &["rollback"]);
    client.commit(1).expect(&["publish 3 accepted"], &["commit Accepted [0]"]);
}

#[test]
fn repeated_and_unknown_settlements_do_not_fail_a_commit() {
    let mut client = TestClient::receiving(1);
    client.transact().accept_in(1, (0, 0), true).accept_in(1, (0, 0), true).accept_in(1, (7, 9), true);
    client.commit(1).expect(&["publish 1 accepted"], &["commit Accepted [0]"]);
}

#[test]
fn detaching_the_coordinator_rolls_back() {
    let mut client = TestClient::receiving(1);
    client
        .transact()
        .accept_in(1, (0, 0), true)
        .detach(CONTROLLER)
        .expect(&["detach"], &["rollback", "Failed [0]"]);
}

#[test]
fn a_lost_connection_returns_the_deliveries_of_open_transactions() {
    let mut client = TestClient::receiving(2);
    let unsettled = client.transact().accept_in(1, (0, 0), true).connection.take_unsettled();
    assert!(unsettled.iter().flat_map(|(_, deliveries)| deliveries).map(|it| it.sequence.0).eq([0, 1]));
}

#[test]
fn a_transaction_outlives_the_session_of_its_deliveries() {
    after_session_end().on(1).commit(1).expect(&["publish 1 accepted"], &["commit Accepted [0]"]);
    after_session_end().on(1).roll_back(1).expect(&["publish 1 accepted"], &["rollback", "Failed [0]"]);
}

/// Transaction 1 of channel 1 holds delivery 0 of channel 0, whose session has ended.
fn after_session_end() -> TestClient {
    let mut client = TestClient::receiving(1);
    client.begin(1).transact().on(0).accept_in(1, (0, 0), true).send(&End::default());
    client.expect(&["end"], &["unsubscribe", "keep [0]", "close InOrder []"]);
    client
}

#[test]
fn a_transaction_does_not_affect_the_next_session_on_a_channel() {
    for rolls_back in [false, true] {
        let mut client = after_session_end();
        client.begin(0).attach_receiver(Attach::default(), None).receive(1);
        client.on(1).declare().expect(&["publish 1 declared 2"], &[]);
        if rolls_back {
            client.roll_back(1).expect(&["publish 2 accepted"], &["rollback", "Failed [0]"]);
        }
        // The new session uses the delivery id 0 again, and settles it in two steps.
        client.on(0).accept_in(2, (0, 0), false).accept_in(2, (0, 0), true);
        let accepted = format!("publish {} accepted", client.next_delivery_id);
        client.on(1).commit(2).expect(&[&accepted], &["commit Accepted [1]"]);
    }
}

#[test]
fn a_rollback_returns_deliveries_that_were_settled_after_their_outcome() {
    let mut client = TestClient::receiving(3);
    client.transact().accept_in(1, (0, 2), false).accept_in(1, (0, 0), true);
    client.send(&Disposition { role: role::RECEIVER, first: 1, settled: true, ..Disposition::default() });
    client.roll_back(1).expect(&["publish 1 accepted"], &["rollback", "Failed [0, 1]"]);
    client.accept(0, 2).expect(&[], &["Accepted [2]"]);
}

#[test]
fn a_rollback_returns_acquired_messages() {
    let mut client = TestClient::receiving(0);
    client
        .transact()
        .acquire_in(|id| id.binary(&1u64.to_be_bytes()))
        .deliver(1)
        .expect(&["transfer 0 txn=1"], &["limit 2"]);
    client.roll_back(1).expect(&["delivery 0 modified", "publish 1 accepted"], &["rollback", "Failed [0]"]);
    client.deliver(1).expect(&["transfer 1"], &[]);
}

#[test]
fn an_unknown_transaction_is_refused_in_every_frame() {
    let client = || TestClient::receiving(1);
    assert_eq!(client().acquire_in(|id| id.binary(b"x")).take_frames(), ["detach transaction:unknown-id"]);
    assert_eq!(client().acquire_in(|id| id.uint(1)).take_frames(), ["detach invalid-field"]);
    assert_eq!(client().accept_in(1, (0, 0), true).take_frames(), ["end transaction:unknown-id"]);
    let mut client = TestClient::sending();
    client.transact().commit(1).expect(&["publish 1 accepted"], &["commit"]);
    client.commit(1).expect(&["publish 2 rejected transaction:unknown-id"], &[]);
    client.publish_in(1, false).expect(&["publish 3 rejected transaction:unknown-id"], &[]);
}

#[test]
fn invalid_commands_are_rejected_and_leave_the_transaction_open() {
    let mut client = TestClient::open_with(|config| config.max_sessions = 1);
    client.transact().declare().expect(&["publish 1 rejected resource-limit-exceeded"], &[]);
    client
        .control(&Declare { global_id: Some(Encoded(b"\xa0\x01x")) })
        .expect(&["publish 2 rejected not-implemented"], &[]);
    client.control(&Accepted {}).expect(&["publish 3 rejected decode-error"], &[]);
    client.commit(1).declare().expect(&["publish 4 accepted", "publish 5 declared 2"], &["commit"]);
}

#[test]
fn a_consumer_can_commit_during_an_alarm() {
    let mut client = TestClient::receiving(1);
    client.event(Event::Blocked { reason: "low on memory" }).transact().accept_in(1, (0, 0), true);
    client.commit(1).expect(&["publish 1 accepted"], &["commit Accepted [0]"]);
}
