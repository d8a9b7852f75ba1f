//! Encodings that third-party clients do not produce. tests/protocols/amqp_1_0 covers the others.

use super::*;
use crate::codec::{Composite, Encoded, Writer};
use crate::spec::{Header, Properties, descriptor};
use fairlead_kernel::message::HeadEdit;
use fairlead_kernel::{HeadReader, Time, Value};

const NOW: Time = Time(1_000_000 * MILLISECOND);
const DATA: &[u8] = b"\0\x53\x75\xa0\x02ab";
const STRING: &[u8] = b"\0\x53\x77\xa1\x02ab";
const SEQUENCE: &[u8] = b"\0\x53\x76\x45";
const PROPERTIES: &[u8] = b"\0\x53\x73\x45";
const FOOTER: &[u8] = b"\0\x53\x78\xc1\x01\0";

fn annotation(name: &str, value: &Value) -> Vec<u8> {
    Writer::collect(|writer| {
        writer.descriptor(descriptor::MESSAGE_ANNOTATIONS);
        writer.map(|map| {
            map.symbol(name);
            put_value(map, value);
        });
    })
}

#[test]
fn the_head_is_borrowed_unless_a_section_has_to_move() {
    let usual = [PROPERTIES, DATA].concat();
    assert!(matches!(parse(&usual, NOW).unwrap().head, std::borrow::Cow::Borrowed(_)));
    for order in [[PROPERTIES, DATA, FOOTER], [DATA, PROPERTIES, FOOTER], [FOOTER, DATA, PROPERTIES]] {
        let bytes = order.concat();
        let incoming = parse(&bytes, NOW).unwrap();
        assert_eq!(*incoming.head, [PROPERTIES, FOOTER, &DATA[..5]].concat());
        assert_eq!(incoming.body, b"ab");
    }
}

#[test]
fn invalid_messages_are_refused() {
    let refusal = |sections: &[&[u8]]| parse(&sections.concat(), NOW).unwrap_err().to_string();
    for body in [&[STRING, STRING][..], &[DATA, SEQUENCE], &[DATA, PROPERTIES, DATA]] {
        assert!(refusal(body).contains("expected a body"));
    }
    assert!(refusal(&[PROPERTIES, PROPERTIES]).contains("repeats"));
    assert!(refusal(&[b"\0\x53\x10\x45"]).contains("expected a section"));
    assert!(refusal(&[&DATA[..6]]).contains("malformed"));
    assert!(refusal(&[b"\0\x53\x77\xa1\x01\xff"]).contains("UTF-8"));
    assert!(
        refusal(&[&annotation("x-large", &Value::Bytes(vec![0; MAX_HEAD_BYTES]))])
            .contains("at most 1048576")
    );
    for name in [names::EXTRA_KEYS, names::DELIVERY_DELAY, names::DELIVERY_TIME] {
        for value in [Value::Text("1".to_owned()), Value::Int64(i64::MAX)] {
            assert!(refusal(&[&annotation(name, &value)]).contains(name));
        }
    }
}

#[test]
fn the_earlier_expiry_applies_and_counts_from_the_due_time() {
    let time_to_live = |ttl, expiry, delay| {
        let header = Header { ttl: Some(ttl), ..Header::default() }.to_bytes();
        let properties =
            Properties { absolute_expiry_time: Some(expiry), ..Properties::default() }.to_bytes();
        let bytes = [header, annotation(names::DELIVERY_DELAY, &Value::Int64(delay)), properties].concat();
        parse(&bytes, NOW).unwrap().time_to_live
    };
    assert_eq!(time_to_live(0, 0, 0), None);
    assert_eq!(time_to_live(50, 1_000_080, 0), Some(50));
    assert_eq!(time_to_live(90, 1_000_080, 0), Some(80));
    assert_eq!(time_to_live(50, 1_000_080, 60), Some(20));
    assert_eq!(time_to_live(50, -1, 0), Some(0));
}

#[test]
fn a_replaced_body_keeps_its_kind_only_if_it_is_valid() {
    let replaced = |message, body: &'static [u8]| {
        let edit = HeadEdit { body: Some(body.into()), ..HeadEdit::default() };
        let head = HEAD_READER.edited(&parse(message, NOW).unwrap().head, &edit).unwrap();
        [sections::Sections::split(&head).body_prefix, body].concat()
    };
    assert_eq!(replaced(STRING, b"c"), b"\0\x53\x77\xa1\x01c");
    assert_eq!(replaced(STRING, b"\xff"), b"\0\x53\x75\xa0\x01\xff");
    assert_eq!(replaced(SEQUENCE, SEQUENCE), SEQUENCE);
    assert_eq!(replaced(SEQUENCE, b"ab"), DATA);
    assert_eq!(replaced(SEQUENCE, PROPERTIES), [b"\0\x53\x75\xa0\x04", PROPERTIES].concat());
}

#[test]
fn conversion_is_limited_in_depth_and_size() {
    let nested = |depth| (0..depth).fold(Value::Void, |inner, _| Value::List(vec![inner]));
    let converted = |value| to_value(Encoded(&Writer::collect(|writer| put_value(writer, &value))));
    assert_eq!((converted(nested(15)), converted(nested(16))), (Some(nested(15)), None));
    let nulls = Encoded(b"\xe0\x02\x40\x40");
    assert_eq!(to_value(nulls), Some(Value::List(vec![Value::Void; 64])));
    let many = Writer::collect(|writer| writer.list(|list| (0..100).for_each(|_| list.encoded(nulls))));
    assert_eq!(to_value(Encoded(&many)), None);
}

#[test]
fn decimals_become_doubles() {
    for (bytes, number) in [
        (b"\x74\xb1\x80\x02\xee", -7.5),
        (b"\x74\x77\xf8\x96\x7f", 9.999_999e96),
        (b"\x74\x78\0\0\0", f64::INFINITY),
    ] {
        assert_eq!(to_value(Encoded(bytes)), Some(Value::Float64(number)));
    }
}
