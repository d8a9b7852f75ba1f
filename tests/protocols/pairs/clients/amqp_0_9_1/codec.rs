//! The properties and field tables of AMQP 0-9-1, with RabbitMQ's type codes.

use crate::clients::wire::{Input, distinct_map, number, sized};
use crate::model::{Content, Value};

/// A short string has no type code, because it cannot be a value in a table.
const SHORT: u8 = 0;
const PROPERTIES: [(&str, u8); 14] = [
    ("content-type", SHORT),
    ("content-encoding", SHORT),
    ("headers", b'F'),
    ("delivery-mode", b'B'),
    ("priority", b'B'),
    ("correlation-id", SHORT),
    ("reply-to", SHORT),
    ("expiration", SHORT),
    ("message-id", SHORT),
    ("timestamp", b'T'),
    ("type", SHORT),
    ("user-id", SHORT),
    ("app-id", SHORT),
    ("cluster-id", SHORT),
];

/// Returns the type code and the bytes after it.
fn encode(value: &Value) -> (u8, Vec<u8>) {
    let tagged = |value| {
        let (code, bytes) = encode(value);
        [vec![code], bytes].concat()
    };
    match value {
        Value::Null => (b'V', Vec::new()),
        Value::Text(text) => (b'S', sized(4, &text.0)),
        Value::Bytes(bytes) => (b'x', sized(4, &bytes.0)),
        Value::List(values) => (b'A', sized(4, Vec::from_iter(values.iter().map(tagged)).concat())),
        Value::Map(entries) => {
            let fields = entries.iter().flat_map(|(name, value)| [sized(1, name.octets()), tagged(value)]);
            (b'F', sized(4, Vec::from_iter(fields).concat()))
        }
        Value::Raw(code, bytes) => (*code, bytes.0.clone()),
        other => unreachable!("AMQP 0-9-1 has no {other:?}"),
    }
}

fn decode(code: u8, input: &mut Input<'_>) -> Value {
    let tagged = |input: &mut Input<'_>| decode(input.byte(), input);
    let width = match code {
        b'V' => return Value::Null,
        b'S' => return Value::text(input.sized(4)),
        b'x' => return Value::bytes(input.sized(4)),
        b'A' => return Value::List(Input(input.sized(4)).all(tagged)),
        b'F' => return distinct_map(Input(input.sized(4)).all(|it| (Value::text(it.string(1)), tagged(it)))),
        b't' | b'b' | b'B' => 1,
        b's' | b'u' => 2,
        b'I' | b'i' | b'f' => 4,
        b'D' => 5,
        b'l' | b'd' | b'T' => 8,
        _ => panic!("unknown type code {code:#x}"),
    };
    Value::raw(code, input.take(width))
}

pub fn encode_properties(content: &Content) -> Vec<u8> {
    let (mut flags, mut fields) = (0, Vec::new());
    for (index, (name, code)) in PROPERTIES.into_iter().enumerate() {
        let Some(value) = content.property(name) else { continue };
        flags |= 0x8000 >> index;
        fields.extend(if code == SHORT { sized(1, value.octets()) } else { encode(value).1 });
    }
    [number(2, flags), fields].concat()
}

/// Returns a map by the names of the properties. A short string that is not UTF-8 is returned as bytes.
pub fn decode_properties(mut input: Input<'_>) -> Value {
    let (flags, mut properties) = (input.number(2), Vec::new());
    assert_eq!(flags & 3, 0, "no further properties exist");
    for (index, (name, code)) in PROPERTIES.into_iter().enumerate() {
        if flags & 0x8000 >> index != 0 {
            let value = match code {
                SHORT if name.ends_with("-id") => {
                    let id = input.sized(1);
                    if str::from_utf8(id).is_ok() { Value::text(id) } else { Value::bytes(id) }
                }
                SHORT => Value::text(input.string(1)),
                _ => decode(code, &mut input),
            };
            properties.push((Value::text(name), value));
        }
    }
    input.end();
    Value::Map(properties)
}
