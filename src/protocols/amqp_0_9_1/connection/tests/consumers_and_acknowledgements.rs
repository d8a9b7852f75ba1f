//! Consumers, prefetch and acknowledgements, including those within transactions.

use super::test_client::{TestClient, TestDelivery, as_table, table};
use super::{check, check_in};
use crate::codec::frame::{decode, encode_method};
use crate::connection::ConnectionConfig;
use crate::spec::{BasicProperties, basic, channel, queue, tx};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{QueueId, SessionId};
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::{Event, Outcome, Request, SessionEnd, Unsettled};
use fairlead_kernel::{ConsumerId, Sequence};

/// A client with consumer 1, whose tag is `t`.
fn consuming() -> TestClient {
    let mut client = TestClient::open();
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    assert_eq!(client.received(), ["1 basic.consume-ok consumer_tag: \"t\""]);
    client.requests();
    client
}

fn unsettled(sequence: u64) -> Unsettled {
    Unsettled { queue: QueueId(1), sequence: Sequence(sequence), consumer: Some(ConsumerId(1)) }
}

fn settle(outcome: Outcome, sequences: &[u64]) -> Request {
    Request::Settle { outcome, deliveries: sequences.iter().map(|&n| unsettled(n)).collect() }
}

#[test]
fn a_consumer_gets_the_settings_that_it_asks_for() {
    let mut client = TestClient::open();
    let arguments = table(|table| {
        table.put_i32("x-priority", 5);
    });
    let consume = basic::Consume {
        queue: "q",
        consumer_tag: "t",
        no_local: true,
        exclusive: true,
        arguments: as_table(&arguments),
        ..Default::default()
    };
    client.send(1, &consume);
    let requests = client.requests();
    let [Request::Subscribe { consumer: ConsumerId(1), queue, settings }] = &requests[..] else {
        panic!("{requests:?}")
    };
    assert_eq!((queue.as_str(), settings.tag.as_str(), settings.priority), ("q", "t", 5));
    assert!(settings.acknowledge && settings.exclusive);
    assert!(!settings.no_local, "accepted, and without effect");
    let wrong = table(|table| {
        table.put_str("x-priority", "high");
    });
    check(
        |client| {
            client.send(1, &basic::Consume { queue: "q", arguments: as_table(&wrong), ..Default::default() })
        },
        &["1 channel.close 406 PRECONDITION_FAILED - invalid arg 'x-priority' for queue 'q' in vhost '/': \
           \"expected integer, got longstr\" (60,20)"],
    );
}

#[test]
fn exclusive_use_and_tags_used_twice_are_refused() {
    let mut client = TestClient::open();
    client.refuse(Refusal::InExclusiveUse("q".to_owned()));
    check_in(
        client,
        |client| client.send(1, &basic::Consume { queue: "q", ..Default::default() }),
        &["1 channel.close 403 ACCESS_REFUSED - queue 'q' in vhost '/' in exclusive use (60,20)"],
    );
    check_in(
        consuming(),
        |client| client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() }),
        &["0 connection.close 530 NOT_ALLOWED - attempt to reuse consumer tag 't' (60,20)"],
    );
    // A tag may be reused when its consumer is cancelled, and on other channels always.
    check_in(
        consuming(),
        |client| {
            client.send(1, &basic::Cancel { consumer_tag: "t", no_wait: false });
            client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
            client.send(2, &channel::Open);
            client.send(2, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
        },
        &[
            "1 basic.cancel-ok consumer_tag: \"t\"",
            "1 basic.consume-ok consumer_tag: \"t\"",
            "2 channel.open-ok",
            "2 basic.consume-ok consumer_tag: \"t\"",
        ],
    );
}

#[test]
fn consumers_are_bounded() {
    let config = ConnectionConfig { consumers_max: 1, ..ConnectionConfig::default() };
    check_in(
        TestClient::open_with(config),
        |client| {
            client.send(1, &basic::Consume { queue: "q", consumer_tag: "a", ..Default::default() });
            client.send(1, &basic::Consume { queue: "q", consumer_tag: "b", ..Default::default() });
        },
        &[
            "1 basic.consume-ok consumer_tag: \"a\"",
            "0 connection.close 530 NOT_ALLOWED - reached maximum (1) of consumers per channel (60,20)",
        ],
    );
}

#[test]
fn clients_that_can_read_it_are_sent_a_cancel_of_the_server() {
    let gone = Event::ConsumerCancelled { session: SessionId(1), consumer: ConsumerId(1) };
    check_in(
        consuming(),
        |client| client.event(gone.clone()),
        &["1 basic.cancel consumer_tag: \"t\", no_wait: true"],
    );
    let mut without = TestClient::local();
    without.start_ok(&[]);
    without.tune_and_open();
    without.send(1, &channel::Open);
    without.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    without.received();
    check_in(without, |client| client.event(gone), &[]);
}

#[test]
fn a_deletion_is_answered_before_consumers_are_cancelled() {
    let mut client = consuming();
    let mut bytes = Vec::new();
    encode_method(&mut bytes, 1, &queue::Delete { queue: "q", ..Default::default() });
    let (frame, _) = decode(&bytes, 1 << 17).unwrap().unwrap();
    client.connection.handle_frame(frame, client.now, &mut Default::default()).unwrap();
    // The answer waits for the disk, but the event does not.
    let gone = Event::ConsumerCancelled { session: SessionId(1), consumer: ConsumerId(1) };
    client.connection.handle_event(gone, client.now);
    assert_eq!(client.received(), [""; 0]);
    check_in(
        client,
        |client| client.feed(&[]),
        &["1 queue.delete-ok message_count: 0", "1 basic.cancel consumer_tag: \"t\", no_wait: true"],
    );
}

#[test]
fn cancels_of_both_sides_may_cross() {
    let mut client = consuming();
    let mut bytes = Vec::new();
    encode_method(&mut bytes, 1, &basic::Cancel { consumer_tag: "t", no_wait: false });
    let (frame, _) = decode(&bytes, 1 << 17).unwrap().unwrap();
    client.connection.handle_frame(frame, client.now, &mut Default::default()).unwrap();
    // The queue is deleted while the engine handles the request.
    client.connection.handle_event(
        Event::ConsumerCancelled { session: SessionId(1), consumer: ConsumerId(1) },
        client.now,
    );
    assert_eq!(client.received(), ["1 basic.cancel consumer_tag: \"t\", no_wait: true"]);
    check_in(client, |client| client.feed(&[]), &["1 basic.cancel-ok consumer_tag: \"t\""]);
}

#[test]
fn a_prefetch_is_for_later_consumers_or_for_the_channel() {
    let mut client = TestClient::open();
    let window = |client: &mut TestClient, tag: &str, no_ack: bool| {
        client.send(1, &basic::Consume { queue: "q", consumer_tag: tag, no_ack, ..Default::default() });
        match client.requests().pop() {
            Some(Request::Subscribe { settings, .. }) => settings.window,
            other => panic!("{other:?}"),
        }
    };
    let bound = ConnectionConfig::default().unsettled_max;
    assert_eq!(window(&mut client, "a", false), Some(bound), "no prefetch, yet not without bound");
    client.send(1, &basic::Qos { prefetch_count: 5, ..Default::default() });
    assert_eq!(window(&mut client, "b", false), Some(5));
    assert_eq!(window(&mut client, "c", true), None, "nothing to acknowledge, nothing to count");
    client.received();
    client.send(1, &basic::Qos { prefetch_count: 7, global: true, prefetch_size: 0 });
    assert_eq!(client.requests(), [Request::SetSessionWindow { window: Some(7) }]);
    client.send(1, &basic::Qos { prefetch_count: 0, global: true, prefetch_size: 0 });
    assert_eq!(client.requests(), [Request::SetSessionWindow { window: None }]);
    assert_eq!(window(&mut client, "d", false), Some(5), "both hold at once");
    client.send(1, &basic::Qos { prefetch_count: 7, global: true, prefetch_size: 0 });
    client.requests();
    client.send(1, &basic::Qos { prefetch_count: 6, ..Default::default() });
    assert_eq!(client.requests(), [Request::SetSessionWindow { window: None }], "the later one holds alone");
    client.received();
    check_in(
        client,
        |client| client.send(1, &basic::Qos { prefetch_size: 1, ..Default::default() }),
        &["0 connection.close 540 NOT_IMPLEMENTED - prefetch_size!=0 (1) (60,10)"],
    );
}

#[test]
fn quorum_queues_refuse_a_window_of_the_channel() {
    let mut client = TestClient::open();
    client.refuse(Refusal::SessionWindow("q".to_owned()));
    check_in(
        client,
        |client| client.send(1, &basic::Consume { queue: "q", ..Default::default() }),
        &[
            "0 connection.close 540 NOT_IMPLEMENTED - queue 'q' in vhost '/' does not support global qos (60,20)",
        ],
    );
}

/// A client with deliveries 1 to 5 on channel 1, of sequence numbers 1 to 5.
fn with_five() -> TestClient {
    let mut client = consuming();
    for sequence in 1..=5 {
        client.deliver(&TestDelivery { sequence, ..Default::default() });
    }
    let received = client.received();
    assert_eq!(
        received[..3],
        [
            "1 basic.deliver consumer_tag: \"t\", delivery_tag: 1, redelivered: false, exchange: \"x\", routing_key: \"k\"",
            "1 header 4",
            "1 body body",
        ]
    );
    client
}

#[test]
fn acknowledgements_settle_each_delivery_once() {
    let ack = |delivery_tag, multiple| basic::Ack { delivery_tag, multiple };
    let mut client = with_five();
    client.send(1, &ack(3, false));
    assert_eq!(client.requests(), [settle(Outcome::Accepted, &[3])]);
    client.send(1, &ack(4, true));
    assert_eq!(client.requests(), [settle(Outcome::Accepted, &[1, 2, 4])]);
    client.send(1, &ack(0, true));
    assert_eq!(client.requests(), [settle(Outcome::Accepted, &[5])]);
    client.send(1, &ack(0, true));
    assert_eq!((client.requests(), client.received()), (vec![], vec![]), "all, even if there is none");
    for (delivery_tag, multiple) in [(3, false), (6, false), (6, true), (0, false), (u64::MAX, true)] {
        check_in(
            {
                let mut client = with_five();
                client.send(1, &ack(3, false));
                client
            },
            |client| client.send(1, &ack(delivery_tag, multiple)),
            &[&format!(
                "1 channel.close 406 PRECONDITION_FAILED - unknown delivery tag {delivery_tag} (60,80)"
            )],
        );
    }
}

#[test]
fn tags_are_of_their_channel_and_shared_with_get() {
    let mut client = with_five();
    client.send(1, &basic::Get { queue: "q", no_ack: false });
    // The scripted engine says "empty"; the other answer of a get is a delivery.
    assert_eq!(client.received(), ["1 basic.get-empty"]);
    client.send(2, &channel::Open);
    client.received();
    check_in(
        client,
        |client| client.send(2, &basic::Ack { delivery_tag: 1, multiple: false }),
        &["2 channel.close 406 PRECONDITION_FAILED - unknown delivery tag 1 (60,80)"],
    );
}

#[test]
fn rejected_and_requeued_deliveries_are_settled_as_such() {
    let mut client = with_five();
    client.send(1, &basic::Reject { delivery_tag: 1, requeue: false });
    client.send(1, &basic::Nack { delivery_tag: 3, multiple: true, requeue: true });
    client.send(1, &basic::Recover { requeue: true });
    client.send(1, &basic::RecoverAsync { requeue: true });
    let back = Outcome::Released { delivered: true };
    assert_eq!(
        client.requests(),
        [settle(Outcome::Rejected, &[1]), settle(Outcome::Nacked, &[2, 3]), settle(back, &[4, 5])]
    );
    assert_eq!(client.received(), ["1 basic.recover-ok"]);
}

#[test]
fn a_read_full_of_acknowledgements_is_one_request() {
    let mut client = with_five();
    let mut frames = Vec::new();
    for delivery_tag in 1..=4 {
        encode_method(&mut frames, 1, &basic::Ack { delivery_tag, multiple: false });
    }
    encode_method(&mut frames, 1, &basic::Reject { delivery_tag: 5, requeue: false });
    client.feed(&frames);
    assert_eq!(
        client.requests(),
        [settle(Outcome::Accepted, &[1, 2, 3, 4]), settle(Outcome::Rejected, &[5])]
    );
}

#[test]
fn the_fast_path_for_acknowledgements_gives_the_results_of_the_general_path() {
    // Each is a channel, a tag and the flag `multiple`. Tags 0 and 6 are unknown, and channel 2 is not open.
    let acks = [
        (1, 1, false),
        (1, 2, false),
        (1, 5, false),
        (1, 3, true),
        (1, 0, false),
        (1, 6, false),
        (2, 4, false),
    ];
    let count = acks.len();
    for (number, is_transacted) in (0..count.pow(3)).flat_map(|number| [(number, false), (number, true)]) {
        let sent = [number % count, number / count % count, number / count / count].map(|index| acks[index]);
        let [fast, general] = [true, false].map(|short_way| {
            let (mut client, mut frames) = (with_five(), Vec::new());
            client.short_way = short_way;
            if is_transacted {
                client.send(1, &tx::Select);
            }
            for (channel, delivery_tag, multiple) in sent {
                encode_method(&mut frames, channel, &basic::Ack { delivery_tag, multiple });
            }
            client.feed(&frames);
            (client.requests(), client.received(), client.connection.take_unsettled())
        });
        assert_eq!(fast, general, "{sent:?}, transacted: {is_transacted}");
    }
}

#[test]
fn what_is_unsettled_goes_back_with_its_channel() {
    let mut client = with_five();
    client.send(1, &basic::Ack { delivery_tag: 2, multiple: false });
    client.requests();
    client.send(1, &channel::Close { reply_code: 200, reply_text: "", class_id: 0, method_id: 0 });
    let left = [1, 3, 4, 5].map(unsettled).to_vec();
    assert_eq!(
        (client.requests(), client.received()),
        (
            vec![Request::CloseSession { end: SessionEnd::InOrder, unsettled: left }],
            vec!["1 channel.close-ok".to_owned()]
        )
    );
    // The engine had one more on its way.
    client.deliver(&TestDelivery { sequence: 6, ..Default::default() });
    assert_eq!(client.received(), [""; 0]);
    assert_eq!(client.requests(), [settle(Outcome::Released { delivered: false }, &[6])]);
}

#[test]
fn unacknowledged_gets_are_bounded() {
    let config = ConnectionConfig { unsettled_max: 1, ..ConnectionConfig::default() };
    let mut client = TestClient::open_with(config);
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.deliver(&TestDelivery::default());
    client.received();
    check_in(
        client,
        |client| client.send(1, &basic::Get { queue: "q", no_ack: false }),
        &[
            "1 channel.close 406 PRECONDITION_FAILED - channel 1 has 1 unacknowledged deliveries, the maximum is 1 \
           (60,70)",
        ],
    );
}

#[test]
fn a_transaction_keeps_publishes_and_acknowledgements_until_commit() {
    let mut client = with_five();
    client.send(1, &tx::Select);
    client.publish("x", "k", &BasicProperties::default(), b"m");
    assert!(client.published[0].transacted);
    client.send(1, &basic::Ack { delivery_tag: 2, multiple: true });
    client.send(1, &basic::Reject { delivery_tag: 4, requeue: false });
    assert_eq!(client.requests(), [], "nothing before the commit");
    client.send(1, &tx::Rollback);
    client.send(1, &basic::Ack { delivery_tag: 2, multiple: true });
    client.send(1, &basic::Ack { delivery_tag: 4, multiple: false });
    client.send(1, &basic::Nack { delivery_tag: 3, multiple: false, requeue: true });
    client.send(1, &tx::Commit);
    let list = |numbers: &[u64]| numbers.iter().map(|&n| unsettled(n)).collect::<Vec<_>>();
    assert_eq!(
        client.requests(),
        [
            Request::Rollback,
            Request::Commit {
                settlements: vec![(Outcome::Accepted, list(&[1, 2, 4])), (Outcome::Nacked, list(&[3])),]
            },
        ]
    );
    assert_eq!(client.received(), ["1 tx.select-ok", "1 tx.rollback-ok", "1 tx.commit-ok"]);
    client.send(1, &basic::Ack { delivery_tag: 5, multiple: false });
    assert_eq!(
        client.connection.take_unsettled(),
        [(SessionId(1), list(&[5]))],
        "an open transaction rolls back with its connection"
    );
}

#[test]
fn unknown_tags_in_a_transaction_close_the_channel() {
    for (delivery_tag, multiple) in [(6, false), (6, true), (0, false)] {
        let mut client = with_five();
        client.send(1, &tx::Select);
        client.received();
        check_in(
            client,
            |client| client.send(1, &basic::Ack { delivery_tag, multiple }),
            &[&format!(
                "1 channel.close 406 PRECONDITION_FAILED - unknown delivery tag {delivery_tag} (60,80)"
            )],
        );
    }
}
