//! The values and header structs of AMQP 0-10.

use crate::clients::wire::{Input, distinct_map, number, sized};
use crate::model::{Content, Value};

/// The names and type codes of a struct's fields.
type Fields = &'static [(&'static str, u8)];

pub const DELIVERY_PROPERTIES: Fields = &[
    ("discard-unroutable", 0xf1),
    ("immediate", 0xf1),
    ("redelivered", 0xf1),
    ("priority", 0x02),
    ("delivery-mode", 0x02),
    ("ttl", 0x32),
    ("timestamp", 0x38),
    ("expiration", 0x38),
    ("exchange", 0x85),
    ("routing-key", 0x85),
    ("resume-id", 0x95),
    ("resume-ttl", 0x32),
];
pub const MESSAGE_PROPERTIES: Fields = &[
    ("content-length", 0x32),
    ("message-id", 0x48),
    ("correlation-id", 0x90),
    ("reply-to", 0x90),
    ("content-type", 0x85),
    ("content-encoding", 0x85),
    ("user-id", 0x90),
    ("app-id", 0x90),
    ("application-headers", 0xa8),
];
pub const REPLY_TO: Fields = &[("exchange", 0x85), ("routing-key", 0x85)];

/// Returns the type code and the bytes after it.
pub fn encode(value: &Value) -> (u8, Vec<u8>) {
    let tagged = |value| {
        let (code, bytes) = encode(value);
        [vec![code], bytes].concat()
    };
    let counted = |items: Vec<Vec<u8>>| sized(4, [number(4, items.len()), items.concat()].concat());
    match value {
        Value::Null => (0xf0, Vec::new()),
        Value::Long(long) => (0x31, long.to_be_bytes().to_vec()),
        Value::Text(text) => (0x95, sized(2, &text.0)),
        Value::Bytes(bytes) => (0xa0, sized(4, &bytes.0)),
        Value::List(values) => (0xa9, counted(values.iter().map(tagged).collect())),
        Value::Map(entries) => {
            let entries =
                entries.iter().map(|(name, value)| [sized(1, name.octets()), tagged(value)].concat());
            (0xa8, counted(entries.collect()))
        }
        Value::Raw(code, bytes) => (*code, bytes.0.clone()),
        other => unreachable!("AMQP 0-10 has no {other:?}"),
    }
}

/// The width of the length of a type with a variable width.
fn length_width(code: u8) -> usize {
    1 << ((code >> 4) - 8)
}

pub fn decode(code: u8, input: &mut Input<'_>) -> Value {
    fn counted<T>(mut input: Input<'_>, mut item: impl FnMut(&mut Input<'_>) -> T) -> Vec<T> {
        let items = (0..input.number(4)).map(|_| item(&mut input)).collect();
        input.end();
        items
    }
    let tagged = |input: &mut Input<'_>| decode(input.byte(), input);
    match code {
        0xf0 => Value::Null,
        0x31 => Value::Long(i64::from_be_bytes(input.take(8).try_into().unwrap())),
        0x85 | 0x95 => Value::text(input.string(length_width(code))),
        0xa8 => distinct_map(counted(Input(input.sized(4)), |it| (Value::text(it.string(1)), tagged(it)))),
        0xa9 => Value::List(counted(Input(input.sized(4)), tagged)),
        0xaa => {
            let mut array = Input(input.sized(4));
            let code = array.byte();
            Value::List(counted(array, |it| decode(code, it)))
        }
        0x00..0x80 => Value::raw(code, input.take(1 << (code >> 4))),
        0x80..0xb0 => Value::bytes(input.sized(length_width(code))),
        0xc8 => Value::raw(code, input.take(5)),
        0xd8 => Value::raw(code, input.take(9)),
        0xf1 => Value::raw(code, []),
        _ => panic!("unknown type code {code:#x}"),
    }
}

/// Encodes the packing flags and the fields.
pub fn encode_struct(fields: Fields, content: &Content) -> Vec<u8> {
    let (mut flags, mut bytes) = (0_u16, Vec::new());
    for (index, &(name, code)) in fields.iter().enumerate() {
        let Some(value) = content.property(name) else { continue };
        flags |= 1 << index;
        bytes.extend(if (0x80..0xa0).contains(&code) {
            sized(length_width(code), value.octets())
        } else {
            encode(value).1
        });
    }
    [flags.to_le_bytes().to_vec(), bytes].concat()
}

/// Decodes the packing flags and the fields into the entries of a map.
pub fn decode_struct(fields: Fields, mut input: Input<'_>) -> Vec<(Value, Value)> {
    let flags = u16::from_le_bytes([input.byte(), input.byte()]);
    assert_eq!(flags >> fields.len(), 0, "no further fields exist");
    let present = fields.iter().enumerate().filter(|(index, _)| flags & 1 << index != 0);
    let entries = present.map(|(_, (name, code))| (Value::text(name), decode(*code, &mut input))).collect();
    input.end();
    entries
}
