//! Generates the properties, headers and bodies that a publisher of each protocol can send.
//!
//! No message expires within the time of a test, is delayed, or claims to be from another user.

use crate::model::{AMQP_SEQUENCE, AMQP_VALUE, Body, Content, DATA, Protocol, Value};
use crate::values::Alphabet::{self, Any, Ascii, Printable, WithoutNul};
use crate::values::{LONG, binary, entries, fixed, header_name, nested, octets, portable, text};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

type Values = BoxedStrategy<Value>;

/// Ids that the translation recognises as UUIDs.
const UUIDS: [&str; 3] = [
    "00112233-4455-6677-8899-aabbccddeeff",
    "urn:uuid:00112233-4455-6677-8899-aabbccddeeff",
    "ID:00112233-4455-6677-8899-aabbccddeeff",
];
/// Times to live in milliseconds: an hour, and the values around the limit of AMQP 1.0.
const LIFETIMES: [u64; 3] = [3_600_000, 0xffff_ffff, 0x1_0000_0000];

pub fn contents(protocol: Protocol) -> BoxedStrategy<Content> {
    match protocol {
        Protocol::Amqp091(_) => amqp_0_9_1(),
        Protocol::Amqp010(_) => amqp_0_10(),
        Protocol::Amqp100(_) => amqp_1_0(),
        // The broker refuses control characters and more than 48 KiB.
        Protocol::Mqtt(5) => prop_oneof![9 => mqtt_5(Printable, 20_000), 1 => mqtt_5(Any, 65_535)].boxed(),
        Protocol::Mqtt(_) => content(vec![("qos", one_of(0..3, Value::Long))], Just(Vec::new()), bytes()),
        // The broker refuses properties of more than 255 bytes, and more than 64 KiB.
        Protocol::Stomp(_) => prop_oneof![9 => stomp(255, 20_000), 1 => stomp(256, LONG)].boxed(),
    }
}

/// Each property is present in half of the messages.
fn content(
    properties: Vec<(&'static str, Values)>,
    headers: impl Strategy<Value = Vec<(Value, Value)>> + 'static,
    body: impl Strategy<Value = Body> + 'static,
) -> BoxedStrategy<Content> {
    let optional = |(name, values)| proptest::option::of((Just(name), values));
    (Vec::from_iter(properties.into_iter().map(optional)), headers, body)
        .prop_map(|(properties, headers, body)| Content {
            properties: properties.into_iter().flatten().collect(),
            headers,
            body,
        })
        .boxed()
}

fn one_of<T>(items: impl IntoIterator<Item = T>, value: impl Fn(T) -> Value) -> Values {
    select(Vec::from_iter(items.into_iter().map(value))).boxed()
}

fn id(other: Values) -> Values {
    prop_oneof![4 => other, 1 => one_of(UUIDS, Value::text)].boxed()
}

fn bytes() -> BoxedStrategy<Body> {
    let several_frames = Body::Bytes(crate::model::Octets((0..=250).cycle().take(140_000).collect()));
    prop_oneof![12 => octets(LONG).prop_map(Body::Bytes), 1 => Just(several_frames)].boxed()
}

/// Bodies of AMQP 1.0 that the other protocols carry as encoded sections.
fn encoded_sections() -> BoxedStrategy<Vec<(u8, Value)>> {
    prop_oneof![
        vec((Just(DATA), binary(LONG)), 2..4),
        vec((Just(AMQP_SEQUENCE), vec(portable(), 0..2).prop_map(Value::List)), 2..4),
        vec((Just(AMQP_VALUE), any::<i64>().prop_map(Value::Long)), 1),
    ]
    .boxed()
}

fn amqp_0_9_1() -> BoxedStrategy<Content> {
    let numbers = b"tbBsuIiflTdD".iter().copied().zip([1, 1, 1, 2, 2, 4, 4, 4, 8, 8, 8, 5]);
    // Long strings need not be UTF-8.
    let strings =
        prop_oneof![3 => text(Any, LONG), 1 => octets(LONG).prop_map(Value::Text), 1 => binary(LONG)];
    let leaf =
        prop_oneof![1 => Just(Value::Null), 4 => fixed(&Vec::from_iter(numbers)), 5 => strings].boxed();
    let value = prop_oneof![6 => leaf.clone(), 2 => nested(leaf, 255, &[14, 15, 15, 16])].boxed();
    let properties = vec![
        ("content-type", text(Any, 255)),
        ("content-encoding", text(Any, 255)),
        ("delivery-mode", one_of([[1], [2]], |mode| Value::raw(b'B', mode))),
        ("priority", fixed(&[(b'B', 1)])),
        ("correlation-id", id(binary(255))),
        ("expiration", one_of(LIFETIMES, |time| Value::text(time.to_string()))),
        ("message-id", id(binary(255))),
        ("timestamp", fixed(&[(b'T', 8)])),
        ("type", text(Any, 255)),
        ("user-id", one_of(["guest"], Value::text)),
        ("app-id", text(Any, 255)),
        ("cluster-id", text(Any, 255)),
    ];
    let body = prop_oneof![5 => bytes(), 1 => encoded_sections().prop_map(Body::Sections)];
    content(properties, entries(header_name(Any, 255), value), body)
}

fn amqp_0_10() -> BoxedStrategy<Content> {
    let codes = [0x00, 0x01, 0x02, 0x04, 0x08, 0x10, 0x11, 0x12, 0x20, 0x21, 0x22, 0x23, 0x27];
    let codes = codes.into_iter().chain([0x30, 0x31, 0x32, 0x33, 0x38, 0x40, 0x48, 0x50, 0x60, 0x70]);
    let types = Vec::from_iter(codes.map(|code: u8| (code, 1 << (code >> 4))).chain([
        (0xc8, 5),
        (0xd8, 9),
        (0xf1, 0),
    ]));
    // A str8, a string in Latin-9, one in UTF-16, and an array of int16.
    let others: [(u8, &[u8]); 4] = [
        (0x85, b"\x01a"),
        (0x84, b"\x01\xe9"),
        (0x96, b"\0\x02\0a"),
        (0xaa, b"\0\0\0\x07\x11\0\0\0\x01\0\x07"),
    ];
    let others = one_of(others, |(code, bytes)| Value::raw(code, bytes));
    let leaf =
        prop_oneof![1 => Just(Value::Null), 4 => fixed(&types), 3 => text(Any, 65_535), 2 => binary(LONG), 1 => others].boxed();
    let value = prop_oneof![6 => leaf.clone(), 2 => nested(leaf, 255, &[15, 16, 31, 32, 33])].boxed();
    let properties = vec![
        ("discard-unroutable", fixed(&[(0xf1, 0)])),
        ("priority", one_of(0..10, |priority| Value::raw(0x02, [priority]))),
        ("delivery-mode", one_of([[1], [2]], |mode| Value::raw(0x02, mode))),
        (
            "ttl",
            one_of(LIFETIMES.into_iter().chain([0, u64::MAX]), |time| Value::raw(0x32, time.to_be_bytes())),
        ),
        ("timestamp", fixed(&[(0x38, 8)])),
        ("expiration", fixed(&[(0x38, 8)])),
        ("resume-id", text(Any, 65_535)),
        ("resume-ttl", fixed(&[(0x32, 8)])),
        ("message-id", fixed(&[(0x48, 16)])),
        ("correlation-id", id(binary(65_535))),
        ("content-type", text(Any, 255)),
        ("content-encoding", text(Any, 255)),
        ("user-id", one_of(["guest", ""], Value::text)),
        ("app-id", binary(65_535)),
    ];
    let body =
        prop_oneof![3 => bytes(), 1 => Just(Body::Missing), 2 => portable().prop_map(Body::Structured)];
    content(properties, entries(header_name(Any, 255), value), body)
}

fn amqp_1_0() -> BoxedStrategy<Content> {
    let codes = [0x41, 0x42, 0x43, 0x44, 0x50, 0x51, 0x52, 0x53, 0x54, 0x55, 0x60, 0x61];
    let codes = codes.into_iter().chain([0x70, 0x71, 0x72, 0x74, 0x80, 0x81, 0x82, 0x83, 0x84, 0x94, 0x98]);
    let types = Vec::from_iter(codes.map(|code: u8| (code, 1 << (code >> 4) >> 5)));
    let symbol = || crate::values::utf8(Ascii, LONG).prop_map(Value::Symbol).boxed();
    let character = one_of(['\0', '\n', '🐟'], |it| Value::raw(0x73, u32::from(it).to_be_bytes()));
    let simple = prop_oneof![
        1 => Just(Value::Null), 5 => fixed(&types), 4 => text(Any, LONG), 2 => binary(LONG), 1 => symbol(), 1 => character
    ]
    .boxed();
    // An array of short, an array of null, a map whose key is a number, and a described string.
    let others: [(u8, &[u8]); 4] = [
        (0xe0, b"\x04\x01\x61\0\x07"),
        (0xe0, b"\x02\x03\x40"),
        (0xc1, b"\x04\x02\x54\x01\x40"),
        (0, b"\xa3\x01d\xa1\x01a"),
    ];
    let leaf = prop_oneof![4 => simple.clone(), 1 => one_of(others, |(code, bytes)| Value::raw(code, bytes))]
        .boxed();
    let value = prop_oneof![leaf.clone(), nested(leaf, 256, &[14, 15, 16, 30])].boxed();
    let annotations =
        entries(header_name(Ascii, 256).prop_map(|name| Value::symbol(name.octets())).boxed(), value);
    let annotations = || annotations.clone().prop_map(Value::Map).boxed();
    let id = || id(prop_oneof![text(Any, LONG), binary(LONG), fixed(&[(0x80, 8), (0x98, 16)])].boxed());
    let properties = vec![
        ("durable", fixed(&[(0x41, 0), (0x42, 0)])),
        ("priority", fixed(&[(0x50, 1)])),
        ("ttl", one_of([0, 3_600_000, u32::MAX], |time| Value::raw(0x70, time.to_be_bytes()))),
        ("first-acquirer", fixed(&[(0x41, 0), (0x42, 0)])),
        ("delivery-count", fixed(&[(0x70, 4)])),
        ("delivery-annotations", annotations()),
        ("message-annotations", annotations()),
        ("message-id", id()),
        ("user-id", one_of(["guest", ""], Value::bytes)),
        ("to", text(Any, LONG)),
        ("subject", text(Any, LONG)),
        ("correlation-id", id()),
        ("content-type", symbol()),
        ("content-encoding", symbol()),
        ("absolute-expiry-time", one_of([0, 1 << 50, i64::MAX], |time| Value::raw(0x83, time.to_be_bytes()))),
        ("creation-time", fixed(&[(0x83, 8)])),
        ("group-id", text(Any, LONG)),
        ("group-sequence", fixed(&[(0x70, 4)])),
        ("reply-to-group-id", text(Any, LONG)),
        ("footer", annotations()),
    ];
    let section = prop_oneof![
        (Just(DATA), binary(LONG)),
        (Just(AMQP_VALUE), prop_oneof![Just(Value::Null), text(Any, LONG), binary(LONG), portable()]),
        (Just(AMQP_SEQUENCE), vec(text(Any, 256), 0..3).prop_map(Value::List)),
    ];
    let body = prop_oneof![1 => Just(Vec::new()), 7 => vec(section, 1), 2 => encoded_sections()];
    content(properties, entries(header_name(Any, 256), simple), body.prop_map(Body::Sections))
}

fn mqtt_5(alphabet: Alphabet, limit: usize) -> BoxedStrategy<Content> {
    let properties = vec![
        ("qos", one_of(0..3, Value::Long)),
        ("payload-format-indicator", one_of([[0], [1]], Value::bytes)),
        ("message-expiry-interval", one_of([3600, u32::MAX], |time| Value::bytes(time.to_be_bytes()))),
        ("content-type", text(alphabet, limit)),
        ("correlation-id", id(binary(limit))),
    ];
    content(properties, vec((header_name(alphabet, 256), text(alphabet, limit)), 0..5), bytes())
}

fn stomp(property_limit: usize, header_limit: usize) -> BoxedStrategy<Content> {
    let short = || text(WithoutNul, property_limit);
    let number = |number: u64| Value::text(number.to_string());
    let properties = vec![
        ("content-type", short()),
        ("content-encoding", short()),
        ("persistent", one_of(["true", "false"], Value::text)),
        ("priority", one_of([0, 9, 10, 255], number)),
        ("correlation-id", id(short())),
        ("expiration", one_of(LIFETIMES, number)),
        ("amqp-message-id", id(short())),
        ("timestamp", one_of([0, 1_700_000_000, u64::MAX], number)),
        ("type", short()),
        ("user-id", one_of(["guest"], Value::text)),
        ("app-id", short()),
    ];
    // In STOMP, these two names are not the application's.
    let name = header_name(WithoutNul, property_limit).prop_filter("a header of the frame", |name| {
        !matches!(name.octets(), b"content-length" | b"reply-to")
    });
    content(properties, vec((name, text(WithoutNul, header_limit)), 0..5), bytes())
}
