//! Properties of messages: what dead-lettering and redelivery add, direct replies, and user ids.

use super::test_client::{TestClient, TestDelivery, as_table, encoded, table};
use super::{check, check_in};
use crate::codec::TableWriter;
use crate::spec::{BasicProperties, basic, queue};
use crate::translate::HEAD_READER;
use fairlead_kernel::ids::SessionId;
use fairlead_kernel::message::{Death, DeathReason, HeadReader, Overlay};
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::{Event, Request};
use fairlead_kernel::{ConsumerId, Time, Value};

fn death(queue: &str, reason: DeathReason, count: u64) -> Death {
    Death {
        count,
        reason,
        queue: queue.into(),
        time: Time(1_700_000_000_123_456_789),
        exchange: "x".into(),
        routing_keys: vec!["k".into(), "copy".into()],
        original_expiry: (reason == DeathReason::Expired).then_some(1000),
    }
}

/// The properties that a delivery of `head` with `overlay` and `delivery_count` has.
fn delivered(head: &[u8], overlay: Option<&Overlay>, delivery_count: u16) -> Vec<u8> {
    let mut client = TestClient::open();
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", ..Default::default() });
    client.received();
    client.deliver(&TestDelivery { head, overlay, delivery_count, body: b"", ..Default::default() });
    let bytes = client.received_bytes();
    // The header is the last frame, and its properties are what stands behind 19 bytes of it.
    let (_, method) = crate::codec::frame::decode(&bytes, 1 << 20).unwrap().unwrap();
    bytes[method + 19..bytes.len() - 1].to_vec()
}

fn head_with(build: impl FnOnce(&mut TableWriter), properties: BasicProperties<'_>) -> Vec<u8> {
    let headers = table(build);
    encoded(&BasicProperties { headers: Some(as_table(&headers)), ..properties })
}

#[test]
fn dead_lettering_is_recorded_in_headers() {
    let overlay = Overlay {
        deaths: vec![death("second", DeathReason::Rejected, 2), death("first", DeathReason::Expired, 1)],
        first_death: Some(("first".into(), DeathReason::Expired, "x".into())),
        expiry_removed: true,
        extra_keys_removed: false,
        headers: Vec::new(),
        displaced_from: Vec::new(),
        origin_id: None,
        annotations: Vec::new(),
    };
    let head = head_with(
        |table| {
            table
                .put_str("kept", "yes")
                .put_str("x-death", "forged")
                .put_str("x-first-death-queue", "forged");
        },
        BasicProperties { expiration: Some(b"1000"), ..Default::default() },
    );
    let out = delivered(&head, Some(&overlay), 0);
    let properties = BasicProperties::decode(&out).unwrap();
    assert_eq!(properties.expiration, None, "it died of it once");
    let text = |text: &str| Value::Text(text.to_owned());
    let entry = |count, reason, queue, original: Option<&str>| {
        let mut fields = vec![
            ("count".to_owned(), Value::Int64(count)),
            ("reason".to_owned(), text(reason)),
            ("queue".to_owned(), text(queue)),
            ("time".to_owned(), Value::Timestamp(1_700_000_000)),
            ("exchange".to_owned(), text("x")),
            ("routing-keys".to_owned(), Value::List(vec![text("k"), text("copy")])),
        ];
        fields.extend(original.map(|original| ("original-expiration".to_owned(), text(original))));
        Value::Map(fields)
    };
    let expect = [
        ("kept", text("yes")),
        (
            "x-death",
            Value::List(vec![
                entry(2, "rejected", "second", None),
                entry(1, "expired", "first", Some("1000")),
            ]),
        ),
        ("x-first-death-exchange", text("x")),
        ("x-first-death-queue", text("first")),
        ("x-first-death-reason", text("expired")),
        ("x-last-death-exchange", text("x")),
        ("x-last-death-queue", text("second")),
        ("x-last-death-reason", text("rejected")),
    ];
    let headers = HEAD_READER.headers(&out);
    assert_eq!(headers, expect.map(|(name, value)| (name.to_owned(), value)));
}

#[test]
fn each_reason_for_dead_lettering_has_its_name() {
    for (reason, name) in [
        (DeathReason::Expired, "expired"),
        (DeathReason::Rejected, "rejected"),
        (DeathReason::Displaced, "maxlen"),
        (DeathReason::DeliveryLimit, "delivery_limit"),
    ] {
        let overlay = Overlay { deaths: vec![death("q", reason, 1)], ..Overlay::default() };
        let out = delivered(&[0, 0], Some(&overlay), 0);
        assert_eq!(HEAD_READER.header(&out, "x-last-death-reason"), Some(Value::Text(name.to_owned())));
    }
}

#[test]
fn bcc_is_always_removed_and_cc_with_a_new_routing_key() {
    let head = head_with(
        |table| {
            table.put_array("CC", |array| {
                array.push_str("copy");
            });
            table.put_array("BCC", |array| {
                array.push_str("blind");
            });
        },
        BasicProperties { message_id: Some(b"7"), ..Default::default() },
    );
    let names = |out: &[u8]| HEAD_READER.headers(out).into_iter().map(|(name, _)| name).collect::<Vec<_>>();
    let out = delivered(&head, None, 0);
    assert_eq!(names(&out), ["CC"]);
    assert_eq!(BasicProperties::decode(&out).unwrap().message_id, Some(&b"7"[..]));
    let overlay = Overlay { extra_keys_removed: true, ..Overlay::default() };
    assert_eq!(names(&delivered(&head, Some(&overlay), 0)), [""; 0]);
}

#[test]
fn other_properties_pass_through_as_they_came() {
    // A void, a nested table and a correlation id that is not UTF-8.
    let head = head_with(
        |table| {
            table.put("v", crate::codec::Value::Void).put_table("t", |t| {
                t.put_bool("b", true);
            });
        },
        BasicProperties { correlation_id: Some(&[0xff, 0]), priority: Some(9), ..Default::default() },
    );
    assert_eq!(delivered(&head, None, 0), head);
    assert_eq!(delivered(&[0, 0], None, 0), [0, 0]);
}

#[test]
fn delivery_counts_are_sent_from_the_second_delivery_on() {
    assert_eq!(delivered(&[0, 0], None, 0), [0, 0]);
    let out = delivered(&[0, 0], None, 3);
    assert_eq!(HEAD_READER.headers(&out), [("x-delivery-count".to_owned(), Value::Int64(3))]);
    // A second delivery of what came with the header says the new count.
    assert_eq!(
        HEAD_READER.headers(&delivered(&out, None, 4)),
        [("x-delivery-count".to_owned(), Value::Int64(4))]
    );
}

#[test]
fn a_repeated_delivery_is_flagged_as_redelivered() {
    let mut client = TestClient::open();
    client.send(1, &basic::Consume { queue: "q", consumer_tag: "t", no_ack: true, ..Default::default() });
    client.received();
    client.deliver(&TestDelivery { acknowledge: false, redelivered: true, ..Default::default() });
    assert_eq!(
        client.received()[0],
        "1 basic.deliver consumer_tag: \"t\", delivery_tag: 1, redelivered: true, exchange: \"x\", routing_key: \"k\""
    );
}

/// A channel with a reply consumer, and its token.
fn with_reply_consumer() -> (TestClient, String) {
    let mut client = TestClient::open();
    let consume = basic::Consume {
        queue: "amq.rabbitmq.reply-to",
        no_ack: true,
        consumer_tag: "t",
        ..Default::default()
    };
    client.send(1, &consume);
    assert_eq!(client.received(), ["1 basic.consume-ok consumer_tag: \"t\""]);
    match client.requests().pop() {
        Some(Request::SubscribeReplies { consumer: ConsumerId(1), token, tag }) if tag == "t" => {
            (client, token)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn direct_reply_requests_carry_the_address_of_their_channel() {
    let (mut client, token) = with_reply_consumer();
    let properties = BasicProperties {
        reply_to: Some(b"amq.rabbitmq.reply-to"),
        correlation_id: Some(b"1"),
        ..Default::default()
    };
    client.publish("", "server", &properties, b"request");
    let publish = &client.published[0];
    assert_eq!((publish.routing_key.as_str(), publish.body.as_slice()), ("server", &b"request"[..]));
    let sent = BasicProperties::decode(&publish.head).unwrap();
    assert_eq!(sent.reply_to, Some(format!("amq.rabbitmq.reply-to.{token}").as_bytes()));
    assert_eq!(sent.correlation_id, Some(&b"1"[..]));
    assert_eq!(client.received(), [""; 0]);
    // With the consumer goes the address.
    client.send(1, &basic::Cancel { consumer_tag: "t", no_wait: false });
    client.received();
    let closed = "1 channel.close 406 PRECONDITION_FAILED - fast reply consumer does not exist (60,40)";
    check_in(client, |client| client.publish("", "server", &properties, b"request"), &[closed]);
    check(|client| client.publish("", "server", &properties, b"request"), &[closed]);
}

#[test]
fn a_reply_consumer_cannot_acknowledge_or_exist_twice() {
    let consume = |no_ack| basic::Consume { queue: "amq.rabbitmq.reply-to", no_ack, ..Default::default() };
    check(
        |client| client.send(1, &consume(false)),
        &["1 channel.close 406 PRECONDITION_FAILED - reply consumer cannot acknowledge (60,20)"],
    );
    check_in(
        with_reply_consumer().0,
        |client| client.send(1, &consume(true)),
        &["1 channel.close 406 PRECONDITION_FAILED - reply consumer already set (60,20)"],
    );
}

#[test]
fn a_reply_address_can_be_checked_with_a_passive_declaration() {
    let declare = |queue| queue::Declare { queue, passive: true, ..Default::default() };
    let there =
        |name: &str| format!("1 queue.declare-ok queue: \"{name}\", message_count: 0, consumer_count: 1");
    check(|client| client.send(1, &declare("amq.rabbitmq.reply-to")), &[&there("amq.rabbitmq.reply-to")]);
    let mut client = TestClient::open();
    client.send(1, &declare("amq.rabbitmq.reply-to.abc"));
    assert_eq!(client.received(), [there("amq.rabbitmq.reply-to.abc")]);
    assert_eq!(client.requests(), [Request::CheckReplyAddress { token: "abc".to_owned() }]);
    client.refuse(Refusal::NoReplyConsumer);
    check_in(
        client,
        |client| client.send(1, &declare("amq.rabbitmq.reply-to.abc")),
        &["1 channel.close 404 NOT_FOUND - no queue 'amq.rabbitmq.reply-to.abc' in vhost '/' (50,10)"],
    );
}

#[test]
fn user_ids_are_checked_and_extra_keys_are_arrays() {
    let mut client = TestClient::open();
    client.publish("", "q", &BasicProperties { user_id: Some(b"bob"), ..Default::default() }, b"");
    assert_eq!(client.published[0].user_id.as_deref(), Some("bob"), "the engine knows who it is");
    let refusal = Refusal::UserId { claimed: "bob".to_owned(), user: "guest".to_owned() };
    check_in(
        client,
        |client| client.event(Event::PublishRefused { session: SessionId(1), refusal }),
        &[
            "1 channel.close 406 PRECONDITION_FAILED - user_id property set to 'bob' but authenticated user was 'guest' \
           (60,40)",
        ],
    );
    let keys = |name: &str, good: bool| {
        table(|table| {
            if good {
                table.put_array(name, |array| {
                    array.push_str("copy");
                });
            } else {
                table.put_str(name, "copy");
            }
        })
    };
    for name in ["CC", "BCC"] {
        let headers = keys(name, false);
        let properties = BasicProperties { headers: Some(as_table(&headers)), ..Default::default() };
        check(
            |client| client.publish("", "q", &properties, b""),
            &[&format!(
                "1 channel.close 406 PRECONDITION_FAILED - invalid message: \
                 {{unacceptable_type_in_header,\"{name}\",longstr}} (60,40)"
            )],
        );
        let headers = keys(name, true);
        let properties = BasicProperties { headers: Some(as_table(&headers)), ..Default::default() };
        let mut client = TestClient::open();
        client.publish("", "q", &properties, b"");
        let publish = &client.published[0];
        assert!(publish.extra_keys);
        assert_eq!(HEAD_READER.extra_keys(&publish.head, true), ["copy"]);
        let open: &[&str] = if name == "CC" { &["copy"] } else { &[] };
        assert_eq!(HEAD_READER.extra_keys(&publish.head, false), open);
    }
}

#[test]
fn the_kernel_can_read_headers_and_properties() {
    let head = head_with(
        |table| {
            table.put_i32("n", 7);
        },
        BasicProperties {
            priority: Some(4),
            expiration: Some(b"50"),
            delivery_mode: Some(2),
            ..Default::default()
        },
    );
    assert_eq!(HEAD_READER.header(&head, "n"), Some(Value::Int32(7)));
    assert_eq!(HEAD_READER.header(&head, "m"), None);
    assert_eq!((HEAD_READER.priority(&head), HEAD_READER.time_to_live(&head)), (4, Some(50)));
    assert_eq!((HEAD_READER.priority(&[0, 0]), HEAD_READER.time_to_live(&[0, 0])), (0, None));
    let mut client = TestClient::open();
    let headers = table(|table| {
        table.put_i32("n", 7);
    });
    let properties = BasicProperties {
        headers: Some(as_table(&headers)),
        priority: Some(4),
        expiration: Some(b"50"),
        delivery_mode: Some(2),
        ..Default::default()
    };
    client.publish("x", "k", &properties, b"");
    let publish = &client.published[0];
    assert_eq!(publish.head, head);
    assert_eq!(
        (publish.priority, publish.time_to_live, publish.persistent, publish.extra_keys),
        (4, Some(50), true, false)
    );
}
