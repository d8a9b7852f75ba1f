//! Generates strings and nested values, with a bias towards special characters and the limits of length and depth.

use crate::model::{Octets, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// The characters that a string may have. Each alphabet includes the previous one.
#[derive(Clone, Copy, Debug)]
pub enum Alphabet {
    Ascii = 10,
    Printable = 12,
    WithoutNul = 18,
    Any = 19,
}

const CHARACTERS: [char; Alphabet::Any as usize] = [
    'a', '7', ' ', ':', '\\', 'n', '/', '%', '#', '+', 'é', '🐟', '\n', '\r', '\t', '\u{7f}', '\u{85}',
    '\u{ffff}', '\0',
];
/// The limits of 8-bit and 16-bit lengths, and two lengths that exceed small frames but no limit of a publisher.
const LENGTHS: [usize; 8] = [254, 255, 256, 257, 5000, 20_000, 65_535, 65_536];
/// The longest value that any protocol is given.
pub const LONG: usize = 65_536;
/// Headers that the translation reads or writes. Applications send them too, when they republish a message.
const SPECIAL_NAMES: [&str; 18] = [
    "JMSXGroupID",
    "JMSXGroupSeq",
    "qpid.subject",
    "x-amqp-message-id",
    "x-amqp-type",
    "x-basic-app-id",
    "x-basic-type",
    "x-correlation-id",
    "x-death",
    "x-exchange",
    "x-jms-type",
    "x-message-id",
    "x-mqtt-properties",
    "x-omitted-headers",
    "x-opt-jms-msg-type",
    "x-routing-key",
    "content-length",
    "reply-to",
];

/// Either no padding, or one of the [`LENGTHS`] up to `limit`.
fn length(limit: usize) -> impl Strategy<Value = usize> + Clone {
    let lengths: Vec<_> = LENGTHS.into_iter().filter(|length| *length <= limit).collect();
    prop_oneof![3 => Just(0), 1 => select(lengths)]
}

fn padded(mut bytes: Vec<u8>, length: usize) -> Octets {
    bytes.resize(bytes.len().max(length), b'x');
    Octets(bytes)
}

/// UTF-8 of at most `limit` bytes.
pub fn utf8(alphabet: Alphabet, limit: usize) -> BoxedStrategy<Octets> {
    (vec(select(&CHARACTERS[..alphabet as usize]), 0..5), length(limit))
        .prop_map(|(characters, length)| padded(String::from_iter(characters).into_bytes(), length))
        .boxed()
}

pub fn octets(limit: usize) -> BoxedStrategy<Octets> {
    let binary = (vec(any::<u8>(), 0..5), length(limit)).prop_map(|(bytes, length)| padded(bytes, length));
    prop_oneof![utf8(Alphabet::Ascii, limit), binary].boxed()
}

pub fn text(alphabet: Alphabet, limit: usize) -> BoxedStrategy<Value> {
    utf8(alphabet, limit).prop_map(Value::Text).boxed()
}

pub fn binary(limit: usize) -> BoxedStrategy<Value> {
    octets(limit).prop_map(Value::Bytes).boxed()
}

/// A value of one of these type codes and widths. Its bits are often those of an extreme number.
pub fn fixed(types: &[(u8, usize)]) -> BoxedStrategy<Value> {
    let byte = || prop_oneof![3 => select(&[0, 0x7f, 0x80, 0xff]), 1 => any::<u8>()];
    (select(types.to_vec()), byte(), byte())
        .prop_map(|((code, width), first, rest)| {
            Value::raw(code, Vec::from_iter((0..width).map(|index| if index == 0 { first } else { rest })))
        })
        .boxed()
}

pub fn header_name(alphabet: Alphabet, limit: usize) -> BoxedStrategy<Value> {
    let extension =
        utf8(alphabet, 254).prop_map(|name| Value::text([b"x-", &name.0[..name.0.len().min(253)]].concat()));
    prop_oneof![2 => text(alphabet, limit), 1 => extension, 2 => select(&SPECIAL_NAMES).prop_map(Value::text)]
        .boxed()
}

/// The entries of a map, whose keys are distinct.
pub fn entries(key: BoxedStrategy<Value>, value: BoxedStrategy<Value>) -> BoxedStrategy<Vec<(Value, Value)>> {
    let distinct = |mut entries: Vec<(Value, Value)>| {
        entries.sort_by(|(one, _), (other, _)| one.octets().cmp(other.octets()));
        entries.dedup_by(|(one, _), (other, _)| one == other);
        entries
    };
    vec((key, value), 0..5).prop_map(distinct).boxed()
}

/// A list or map of `leaf` values. It is either small and branched, or a chain of one of the `depths`.
pub fn nested(
    leaf: BoxedStrategy<Value>,
    key_limit: usize,
    depths: &'static [usize],
) -> BoxedStrategy<Value> {
    let container = move |inner: BoxedStrategy<Value>| {
        let map = entries(text(Alphabet::Any, key_limit), inner.clone());
        prop_oneof![vec(inner, 0..4).prop_map(Value::List), map.prop_map(Value::Map)].boxed()
    };
    let chain = (leaf.clone(), select(depths), any::<bool>()).prop_map(|(leaf, depth, is_list)| {
        (0..depth).fold(leaf, |inner, _| {
            if is_list { Value::List(vec![inner]) } else { Value::Map(vec![(Value::text("k"), inner)]) }
        })
    });
    let branched = container(prop_oneof![4 => leaf.clone(), 1 => container(leaf)].boxed());
    prop_oneof![2 => branched, 1 => chain].boxed()
}

/// A list or map that AMQP 0-10 and AMQP 1.0 can both express, so that it must arrive unchanged.
pub fn portable() -> BoxedStrategy<Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<i64>().prop_map(Value::Long),
        text(Alphabet::Any, 65_535),
        binary(LONG)
    ];
    nested(leaf.boxed(), 255, &[15])
}
