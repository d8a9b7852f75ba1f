//! Sessions: transfers in both directions, credit, completion, and errors.

use super::steps::{codes, completed, deliver, deliver_until, delivery, exception, subscribe, unsettled};
use super::test_client::{SESSION, TestClient};
use crate::codec::{SegmentKind, SequenceSetBuffer};
use crate::connection::ConnectionConfig;
use crate::spec::exchange;
use crate::spec::execution::{self, ErrorCode, Exception, Sync};
use crate::spec::message::{
    Accept, Cancel, DeliveryProperties, MessageResumeResult, Release, Resume, SetFlowMode, Stop, Subscribe,
    Transfer,
};
use crate::spec::queue::{Declare, Query};
use crate::spec::session::{Attach, Completed, Detach, Detached, RequestTimeout};
use crate::spec::tx;
use crate::translate::HEAD_READER;
use crate::translate::declared::exchange_settings;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConsumerId, Origin, Time};
use fairlead_kernel::message::MessageView;
use fairlead_kernel::session::{Delivery, Event, Outcome, Reply, Request, SessionEnd};
use fairlead_kernel::{HeadReader, Value};
use std::sync::Arc;

#[test]
fn a_delivery_carries_the_remaining_time_to_live() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    client.sent();
    for (sequence, expires) in [(1, 0), (2, 7_000_002), (3, 5_500_002), (4, 1), (5, 0)] {
        deliver_until(&mut client, sequence, Time(expires));
    }
    let sent = client.sent();
    let headers = sent.iter().filter(|(_, kind, _)| *kind == SegmentKind::Header as u16);
    let left: Vec<_> = headers.map(|(_, _, header)| HEAD_READER.time_to_live(header)).collect();
    assert_eq!(left, [None, Some(7), Some(5), Some(1), None]);
}

/// The `Duration::FOREVER` of Qpid's C++ client.
#[test]
fn a_time_to_live_without_end_arrives_as_it_was_sent() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    client.sent();
    let mut head = Vec::new();
    DeliveryProperties { ttl: Some(u64::MAX), ..DeliveryProperties::default() }.put(&mut head);
    let message = MessageView { origin: Origin::Amqp010, head: &head, ..MessageView::EMPTY };
    let expires = Time(2).after_milliseconds(u64::MAX);
    let delivery = Delivery { expires, ..delivery(1, message) };
    client.connection.deliver(&delivery, Time(3), &mut client.output);
    let sent = client.sent();
    let header = sent.iter().find(|(_, kind, _)| *kind == SegmentKind::Header as u16).expect("a header");
    assert_eq!(HEAD_READER.time_to_live(&header.2), Some(u64::MAX));
}

#[test]
fn the_default_exchange_is_declared_as_what_it_is() {
    let default = || {
        let content = crate::translate::map_content(&[]);
        let direct = exchange::Declare { type_: Some("direct"), ..exchange::Declare::default() };
        let settings = exchange_settings(&exchange::Declare {
            arguments: Some(crate::codec::Map::from_content(&content)),
            ..direct
        });
        Ok(Reply::ExchangeDescribed(Some(Box::new(settings.expect("they are right")))))
    };
    for (kind, passive, fault) in [
        ("direct", false, None),
        ("direct", true, None),
        ("fanout", false, Some(ErrorCode::NOT_ALLOWED)),
        ("topic", true, Some(ErrorCode::NOT_ALLOWED)),
    ] {
        let mut client = TestClient::open();
        client.script = vec![default()];
        let (exchange, type_) = (Some(""), Some(kind));
        client.command(1, &exchange::Declare { exchange, type_, passive, ..exchange::Declare::default() });
        let asked = Request::DescribeExchange { name: String::new() };
        assert_eq!(client.requests.first(), Some(&asked), "nothing is made");
        let sent = client.sent();
        let refused = codes(&sent).contains(&Exception::CODE).then(|| exception(&sent));
        assert_eq!(refused, fault, "{kind}");
    }
}

#[test]
fn a_transfer_is_complete_when_the_engine_has_it() {
    let mut client = TestClient::open();
    let mut bytes = TestClient::transfer(1, "q", Some(b"one"));
    bytes.extend(TestClient::transfer(1, "q", None));
    bytes.extend(TestClient::transfer(1, "q", Some(&[7; 10_000])));
    client.bytes(&bytes);
    let bodies: Vec<usize> = client.published.iter().map(|(_, _, body, _)| body.len()).collect();
    assert_eq!(bodies, [3, 0, 10_000]);
    assert!(client.published.iter().all(|(exchange, key, ..)| exchange.is_empty() && key == "q"));
    client.command(1, &Sync);
    assert_eq!(completed(&client.sent()), [(0, 3)]);
}

#[test]
fn a_transfer_that_is_its_command_alone_is_published_too() {
    let mut client = TestClient::open();
    let transfer = Transfer { destination: Some("e"), ..Transfer::default() };
    client.command(1, &transfer);
    client.connection.set_timestamp(Some(7));
    client.command(1, &transfer);
    let bare = |number| ("e".to_owned(), String::new(), Vec::new(), Some(number));
    assert_eq!(client.published, [bare(0), bare(1)]);
    let times: Vec<_> = client.heads.iter().map(|head| HEAD_READER.common(head).timestamp).collect();
    assert_eq!(times, [None, Some(7)]);
    assert_eq!(completed(&client.sent()), [(0, 1)]);
}

#[test]
fn a_transfer_that_was_interrupted_begins_again() {
    let mut client = TestClient::open();
    let resume = Resume { destination: Some("e"), resume_id: Some("half") };
    let declare = exchange::Declare { type_: Some("direct"), ..exchange::Declare::default() };
    let exchange = exchange_settings(&declare).unwrap();
    client.script.push(Ok(Reply::ExchangeDescribed(Some(Box::new(exchange)))));
    client.command(1, &resume);
    let sent = client.sent();
    let result = execution::Result::decode(&sent[0].2).unwrap().value.unwrap();
    assert_eq!(result.code, MessageResumeResult::CODE);
    assert_eq!(MessageResumeResult::decode(result.fields).unwrap().offset, Some(0));
    assert_eq!(completed(&sent), [(0, 0)]);
    // The usual answer says that there is none.
    client.command(1, &resume);
    assert_eq!(exception(&client.sent()), ErrorCode::NOT_FOUND);
}

#[test]
fn a_transfer_cut_anywhere_is_the_same() {
    let bytes = TestClient::transfer(1, "q", Some(&[7; 5000]));
    let mut frames = Vec::new();
    let mut rest = &bytes[..];
    while let Some((_, length)) = crate::codec::frame::decode(rest, u16::MAX).unwrap() {
        frames.push(&rest[..length]);
        rest = &rest[length..];
    }
    for cut in 0..=frames.len() {
        let mut client = TestClient::open();
        client.bytes(&frames[..cut].concat());
        client.bytes(&frames[cut..].concat());
        let [(_, key, body, Some(0))] = &client.published[..] else { panic!("{:?}", client.published) };
        assert_eq!((key.as_str(), body.len()), ("q", 5000), "cut at {cut}");
        assert_eq!(client.connection.incomplete_bytes(), 0);
    }
}

#[test]
fn a_window_moves_with_completion_and_settlement_follows_accept() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    client.requests.clear();
    deliver(&mut client, 1);
    deliver(&mut client, 2);
    let sent = client.sent();
    assert!(codes(&sent).contains(&Transfer::CODE));
    let set = SequenceSetBuffer::of(&[(0, 1)]);
    client.control(1, &Completed { commands: Some(set.as_set()), timely_reply: false });
    let grant = Request::Grant { consumer: ConsumerId(1), messages: Some(2), bytes: Some(0) };
    assert_eq!(client.requests, std::slice::from_ref(&grant));
    client.control(1, &Completed { commands: Some(set.as_set()), timely_reply: false });
    assert_eq!(client.requests, [grant], "once");
    client.requests.clear();
    client.command(1, &Accept { transfers: Some(set.as_set()) });
    client.command(1, &Accept { transfers: Some(set.as_set()) });
    let deliveries = vec![unsettled(1), unsettled(2)];
    assert_eq!(client.requests, [Request::Settle { outcome: Outcome::Accepted, deliveries }]);
}

#[test]
fn credit_that_was_taken_away_does_not_come_back() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    deliver(&mut client, 1);
    client.command(1, &Stop { destination: Some("d") });
    client.requests.clear();
    let set = SequenceSetBuffer::of(&[(0, 0)]);
    client.control(1, &Completed { commands: Some(set.as_set()), timely_reply: false });
    assert_eq!(client.requests, []);
    let flow_mode = Some(crate::spec::message::FlowMode::CREDIT);
    client.command(1, &SetFlowMode { destination: Some("d"), flow_mode });
    deliver(&mut client, 2);
    let set = SequenceSetBuffer::of(&[(0, 0), (1, 1)]);
    client.control(1, &Completed { commands: Some(set.as_set()), timely_reply: false });
    assert_eq!(client.requests, [], "credit is used up");
}

#[test]
fn a_transaction_holds_what_it_accepts_and_gives_it_back() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    deliver(&mut client, 1);
    client.command(1, &tx::Select);
    client.requests.clear();
    let set = SequenceSetBuffer::of(&[(0, 0)]);
    client.command(1, &Accept { transfers: Some(set.as_set()) });
    client.command(1, &tx::Rollback);
    client.command(1, &Release { transfers: Some(set.as_set()), set_redelivered: false });
    let outcome = Outcome::Released { delivered: false };
    let released = Request::Settle { outcome, deliveries: vec![unsettled(1)] };
    assert_eq!(client.requests, [Request::Rollback, released]);
    client.requests.clear();
    deliver(&mut client, 2);
    let set = SequenceSetBuffer::of(&[(1, 1)]);
    client.command(1, &Accept { transfers: Some(set.as_set()) });
    client.command(1, &tx::Commit);
    let settlements = vec![(Outcome::Accepted, vec![unsettled(2)])];
    assert_eq!(client.requests, [Request::Commit { settlements }]);
}

#[test]
fn a_fault_ends_its_session_and_no_other() {
    let mut client = TestClient::open();
    client.control(2, &Attach { name: Some(b"other"), force: false });
    subscribe(&mut client);
    deliver(&mut client, 1);
    client.sent();
    client.requests.clear();
    client.command(1, &Cancel { destination: Some("nobody") });
    assert_eq!(
        client.requests,
        [Request::CloseSession { end: SessionEnd::Broken, unsettled: vec![unsettled(1)] }]
    );
    let sent = client.sent();
    assert_eq!(codes(&sent), [Exception::CODE, Detach::CODE]);
    assert_eq!(exception(&sent), ErrorCode::NOT_FOUND);
    client.command(1, &Sync);
    assert_eq!(client.sent(), [], "what comes before detached is not heard");
    client.control(1, &Detached { name: Some(b"s"), code: None });
    client.control(1, &Attach { name: Some(b"s"), force: false });
    client.command(2, &Sync);
    assert_eq!(completed(&client.sent()), [(0, 0)], "the other lives");
    assert!(client.connection.is_open());
}

#[test]
fn error_codes_are_those_that_qpids_test_suite_expects() {
    let check = |expect: ErrorCode, give: &dyn Fn(&mut TestClient)| {
        let mut client = TestClient::open();
        give(&mut client);
        assert_eq!(exception(&client.sent()), expect);
    };
    check(ErrorCode::ILLEGAL_ARGUMENT, &|client| client.command(1, &Subscribe::default()));
    check(ErrorCode::NOT_ALLOWED, &|client| {
        subscribe(client);
        client.command(1, &Subscribe { queue: Some("q"), destination: Some("d"), ..Subscribe::default() });
    });
    check(ErrorCode::COMMAND_INVALID, &|client| client.command(1, &tx::Commit));
    check(ErrorCode::NOT_FOUND, &|client| {
        client.command(1, &Declare { queue: Some("q"), passive: true, ..Declare::default() });
    });
    let arguments = [("qpid.max_count".to_owned(), fairlead_kernel::Value::Int32(-1))];
    let content = crate::translate::map_content(&arguments);
    check(ErrorCode::INVALID_ARGUMENT, &|client| {
        let arguments = Some(crate::codec::Map::from_content(&content));
        client.command(1, &Declare { queue: Some("q"), arguments, ..Declare::default() });
    });
}

#[test]
fn an_invalid_selector_is_refused_with_what_is_wrong() {
    let check = |name: &str, value: Value, expect: Option<(ErrorCode, &str)>| {
        let mut client = TestClient::open();
        client.requests.clear();
        let content = crate::translate::map_content(&[(name.to_owned(), value)]);
        let arguments = Some(crate::codec::Map::from_content(&content));
        let destination = Some("d");
        client.command(1, &Subscribe { queue: Some("q"), destination, arguments, ..Subscribe::default() });
        let sent = client.sent();
        let fault = sent.iter().find(|(_, code, _)| *code == Exception::CODE).map(|(_, _, fields)| {
            let exception = Exception::decode(fields).unwrap();
            (exception.error_code.unwrap(), exception.description.unwrap().to_owned())
        });
        assert_eq!(fault.as_ref().map(|(code, text)| (*code, text.as_str())), expect);
        let asked = client.requests.iter().any(|asked| matches!(asked, Request::Subscribe { .. }));
        assert_eq!(asked, expect.is_none());
    };
    let text = |text: &str| Value::Text(text.to_owned());
    let jms = "x-filter-jms-selector";
    check(jms, text(""), None);
    check(jms, Value::Void, None);
    check("x-apache-selector", text("a = 1"), None);
    let no_text = "x-filter-jms-selector: expected a UTF-8 string";
    check(jms, Value::Int32(1), Some((ErrorCode::INVALID_ARGUMENT, no_text)));
    check(jms, Value::Bytes(vec![0xff]), Some((ErrorCode::INVALID_ARGUMENT, no_text)));
    let long = "x-filter-jms-selector: selector, character 1: expected at most 8192 bytes, not 8193";
    check(jms, text(&"a".repeat(8193)), Some((ErrorCode::INVALID_ARGUMENT, long)));
    let unfinished = "x-filter-jms-selector: selector, character 4: expected a name or a value";
    check(jms, text("a ="), Some((ErrorCode::INVALID_ARGUMENT, unfinished)));
}

#[test]
fn content_behind_a_command_that_has_none_ends_the_session() {
    let mut client = TestClient::open();
    let mut bytes = TestClient::transfer(1, "q", Some(b"x"));
    // The command's code is changed to that of queue.query, but a header follows all the same.
    let [class, code] = Query::CODE.to_be_bytes();
    (bytes[12], bytes[13]) = (class, code);
    client.bytes(&bytes);
    assert_eq!(exception(&client.sent()), ErrorCode::COMMAND_INVALID);
    assert!(client.published.is_empty() && client.connection.is_open());
}

#[test]
fn without_a_session_controls_are_refused_and_commands_ignored() {
    let mut client = TestClient::open();
    client.control(5, &RequestTimeout { timeout: Some(10) });
    assert_eq!(codes(&client.sent()), [Detached::CODE]);
    client.command(5, &Sync);
    client.bytes(&TestClient::transfer(5, "q", Some(b"x")));
    assert_eq!((client.sent(), client.published.len()), (Vec::new(), 0));
    client.control(1, &Attach { name: Some(b"s"), force: false });
    client.control(2, &Attach { name: Some(b"s"), force: false });
    assert_eq!(codes(&client.sent()), [Detached::CODE, Detached::CODE], "both are taken");
}

#[test]
fn a_full_queue_ends_the_session_of_its_publisher() {
    let mut client = TestClient::open();
    let event = Event::Confirmed { session: SESSION, from: 0, to: 0, accepted: false };
    client.connection.handle_event(event, Time(1));
    client.settle();
    assert_eq!(exception(&client.sent()), ErrorCode::RESOURCE_LIMIT_EXCEEDED);
}

#[test]
fn the_refusal_of_a_large_message_names_its_limit() {
    let mut client = TestClient::open();
    let config = ConnectionConfig { message_size_max: 1000, ..ConnectionConfig::default() };
    client.connection.config = Arc::new(config);
    client.bytes(&TestClient::transfer(1, "q", Some(&[b'x'; 5000])));
    let sent = client.sent();
    assert_eq!(exception(&sent), ErrorCode::RESOURCE_LIMIT_EXCEEDED);
    let (_, _, fields) = sent.iter().find(|(_, code, _)| *code == Exception::CODE).unwrap();
    let text = Exception::decode(fields).unwrap().description;
    assert_eq!(text, Some("message size is larger than configured max size 1000 (limits.message_size)"));
}

#[test]
fn session_names_have_a_maximum_length() {
    for (length, taken) in [(1024, true), (1025, false), (65_535 - 100, false)] {
        let mut client = TestClient::open();
        client.control(2, &Attach { name: Some(&vec![b'n'; length]), force: false });
        assert_eq!(client.connection.is_open(), taken, "{length} bytes");
    }
}
