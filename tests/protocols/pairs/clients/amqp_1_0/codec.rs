//! The type system of AMQP 1.0.

use crate::clients::wire::{Input, distinct_map, number, sized};
use crate::model::Value;

pub fn described(descriptor: u8, value: Value) -> Value {
    Value::Described(descriptor, Box::new(value))
}

pub fn encode(value: &Value) -> Vec<u8> {
    let variable = |code: u8, bytes: &[u8]| match bytes.len() {
        ..256 => (code, sized(1, bytes)),
        _ => (code + 0x10, sized(4, bytes)),
    };
    let counted = |items: Vec<Vec<u8>>| sized(4, [number(4, items.len()), items.concat()].concat());
    let (code, bytes) = match value {
        Value::Null => (0x40, Vec::new()),
        Value::Long(long) => (0x81, long.to_be_bytes().to_vec()),
        Value::Bytes(bytes) => variable(0xa0, &bytes.0),
        Value::Text(text) => variable(0xa1, &text.0),
        Value::Symbol(text) => variable(0xa3, &text.0),
        Value::List(values) => (0xd0, counted(values.iter().map(encode).collect())),
        Value::Map(entries) => {
            (0xd1, counted(entries.iter().flat_map(|(key, value)| [encode(key), encode(value)]).collect()))
        }
        Value::Described(descriptor, value) => (0, [vec![0x53, *descriptor], encode(value)].concat()),
        Value::Raw(code, bytes) => (*code, bytes.0.clone()),
    };
    [vec![code], bytes].concat()
}

pub fn encode_sections(sections: &[(u8, Value)]) -> Vec<u8> {
    Vec::from_iter(sections.iter().map(|(descriptor, value)| encode(&described(*descriptor, value.clone()))))
        .concat()
}

/// A descriptor that is not a small number becomes 0xff.
pub fn decode(input: &mut Input<'_>) -> Value {
    match input.byte() {
        0 => {
            let descriptor = match decode(input) {
                Value::Raw(0x53, code) => code.0[0],
                _ => 0xff,
            };
            described(descriptor, decode(input))
        }
        code => decode_as(code, input),
    }
}

fn decode_as(code: u8, input: &mut Input<'_>) -> Value {
    let width = if code & 0x10 == 0 { 1 } else { 4 };
    match code {
        0x40 => Value::Null,
        0x45 => Value::List(Vec::new()),
        0x55 => Value::Long(input.byte().cast_signed().into()),
        0x81 => Value::Long(i64::from_be_bytes(input.take(8).try_into().unwrap())),
        0x41..=0x44 | 0x50..=0x56 | 0x60 | 0x61 | 0x70..=0x74 | 0x80..=0x84 | 0x94 | 0x98 => {
            Value::raw(code, input.take(1 << (code >> 4) >> 5))
        }
        0xa0 | 0xb0 => Value::bytes(input.sized(width)),
        0xa1 | 0xb1 => Value::text(input.string(width)),
        0xa3 | 0xb3 => {
            let symbol = input.string(width);
            assert!(symbol.is_ascii(), "the symbol {symbol:?} is ASCII");
            Value::symbol(symbol)
        }
        0xc0 | 0xd0 | 0xc1 | 0xd1 | 0xe0 | 0xf0 => {
            let mut inner = Input(input.sized(width));
            let count = inner.number(width);
            let shared_code = (code >= 0xe0).then(|| inner.byte());
            let items = Vec::from_iter((0..count).map(|_| match shared_code {
                Some(code) => decode_as(code, &mut inner),
                None => decode(&mut inner),
            }));
            inner.end();
            if code & 1 == 0 {
                return Value::List(items);
            }
            let (entries, []) = items.as_chunks::<2>() else { panic!("a map has a key without a value") };
            distinct_map(entries.iter().cloned().map(Into::into).collect())
        }
        _ => panic!("unknown format code {code:#x}"),
    }
}
