//! Compares the decoder with rmp-serde's. The golden files in `tests/fixtures` cover the engine's own types.

use super::*;
use crate::model::{encode_compact, encode_named};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Empty;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Wrapper(u16);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Unsigned(u64),
    Signed(i64),
    Wide(u128, i128),
    Floats(f32, f64),
    Text(String),
    List(Vec<Shape>),
    Map(BTreeMap<u32, bool>),
    Fields { empty: Empty, wrapper: Option<Wrapper>, pair: (char, ()) },
}

/// One value of each shape, with lengths up to `longest`.
fn shapes(longest: usize) -> Vec<Shape> {
    let mut shapes = vec![Shape::Unit, Shape::Wide(u128::MAX - 1, -2), Shape::Floats(0.1, -0.1)];
    for bits in [0, 5, 7, 8, 15, 16, 31, 32, 62] {
        let edge = 1_i64 << bits;
        shapes.extend([edge - 1, edge].map(|value| Shape::Unsigned(value as u64)));
        shapes.extend([-edge - 1, -edge, edge].map(Shape::Signed));
    }
    shapes.extend([Shape::Unsigned(u64::MAX), Shape::Signed(i64::MIN)]);
    for length in [0, 1, 15, 16, 31, 32, 255, 256, 65_535, 65_536].into_iter().filter(|it| *it <= longest) {
        shapes.push(Shape::Text("x".repeat(length)));
        shapes.push(Shape::List(vec![Shape::Unit; length]));
        shapes.push(Shape::Map((0..length as u32).map(|key| (key, key % 2 == 0)).collect()));
    }
    shapes.extend([None, Some(Wrapper(300))].map(|wrapper| Shape::Fields {
        empty: Empty,
        wrapper,
        pair: ('é', ()),
    }));
    shapes
}

#[test]
fn every_shape_is_decoded_with_and_without_field_names() {
    for shape in shapes(usize::MAX) {
        for bytes in [encode_named(&shape), encode_compact(&shape)] {
            let followed = [&bytes[..], b"rest"].concat();
            let (mut read, mut skipped) = (&followed[..], &followed[..]);
            assert_eq!(decode_next::<Shape>(&mut read).unwrap(), shape);
            decode_next::<IgnoredAny>(&mut skipped).unwrap();
            assert_eq!([read, skipped], [b"rest"; 2]);
        }
    }
}

#[test]
fn byte_strings_of_every_length_class_are_decoded() {
    for (header, length) in
        [(&b"\xc4\xff"[..], 255), (b"\xc5\x01\x00", 256), (b"\xc6\x00\x01\x00\x00", 65_536)]
    {
        let bytes = [header, &vec![b'x'; length]].concat();
        assert_eq!(decode::<String>(&bytes).unwrap(), "x".repeat(length));
    }
}

#[test]
fn damaged_bytes_give_an_error_or_the_value_that_rmp_serde_reads() {
    for bytes in shapes(1).iter().flat_map(|shape| [encode_named(shape), encode_compact(shape)]) {
        for at in 0..bytes.len() {
            assert!(decode::<Shape>(&bytes[..at]).is_err(), "{bytes:?} cut at {at}");
            let mut damaged = bytes.clone();
            for byte in 0..=u8::MAX {
                damaged[at] = byte;
                if let Ok(shape) = decode::<Shape>(&damaged) {
                    let reference: Shape = rmp_serde::from_slice(&damaged).unwrap();
                    // The bytes are compared because NaN differs from itself.
                    assert_eq!(encode_named(&shape), encode_named(&reference), "{damaged:?}");
                }
            }
        }
    }
}

#[test]
fn fields_of_other_releases_are_skipped_or_get_their_defaults() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Today {
        kept: u64,
        #[serde(default)]
        added: bool,
    }
    let other =
        BTreeMap::from([("kept", serde_json::json!(7)), ("unknown", serde_json::json!({"a": [1.5, null]}))]);
    assert_eq!(decode::<Today>(&encode_named(&other)).unwrap(), Today { kept: 7, added: false });
    assert_eq!(decode::<Today>(&encode_named(&[7])).unwrap(), Today { kept: 7, added: false });
    let error = decode::<Today>(&encode_named(&(7, true, 0))).unwrap_err();
    assert_eq!(error.to_string(), "a value has 1 more items than expected");
}

#[test]
fn nesting_and_announced_lengths_are_bounded() {
    let nested = |depth: u16| [vec![0x91; depth.into()], vec![0xc0]].concat();
    decode::<IgnoredAny>(&nested(MAX_DEPTH)).unwrap();
    let error = decode::<IgnoredAny>(&nested(MAX_DEPTH + 1)).unwrap_err();
    assert_eq!(error.to_string(), "values are nested more than 1024 deep");
    for bytes in [b"\xdd\xff\xff\xff\xff", b"\xdb\xff\xff\xff\xff"] {
        let error = decode::<Vec<u64>>(bytes).unwrap_err();
        assert_eq!(error.to_string(), "the bytes end in the middle of a value");
    }
}
