//! Tests of the codec: known bytes and round trips.

use super::frame::{self, ALONE, FIRST_SEGMENT, LAST_SEGMENT, Segment, put_control, put_segment};
use super::{Array, Composite, DecodeError, Map, Reader, SegmentKind, SequenceSet, SequenceSetBuffer, Value};
use crate::spec::message::{DeliveryMode, DeliveryProperties, MessageProperties, ReplyTo, Transfer};
use crate::spec::session::{Attach, Completed};
use crate::spec::{Command, Control};
use crate::translate::{map_content, to_map};
use fairlead_kernel::Value as Kernel;
use proptest::prelude::*;

/// A session.attach with the name `s` on channel 1, written by hand after the specification.
const ATTACH: [u8; 19] = [0x0f, 0, 0, 19, 0, 0, 0, 1, 0, 0, 0, 0, 2, 1, 0x01, 0, 0, 1, b's'];

#[test]
fn a_control_is_laid_out_as_the_specification_says() {
    let attach = Attach { name: Some(b"s"), force: false };
    let mut out = Vec::new();
    put_control(&mut out, 1, u16::MAX, &attach);
    assert_eq!(out, ATTACH);
    let (found, length) = frame::decode(&out, u16::MAX).unwrap().unwrap();
    assert_eq!((found.flags, found.kind, found.channel, length), (ALONE, SegmentKind::Control, 1, 19));
    assert_eq!(Control::decode(0x0201, &found.payload[2..]), Ok(Control::SessionAttach(attach)));
    for end in 0..ATTACH.len() {
        assert_eq!(frame::decode(&ATTACH[..end], u16::MAX), Ok(None), "{end} bytes are not all of it");
    }
}

#[test]
fn flags_of_more_than_eight_fields_fill_two_bytes() {
    let properties = DeliveryProperties {
        discard_unroutable: true,
        delivery_mode: Some(DeliveryMode::PERSISTENT),
        exchange: Some("x"),
        routing_key: Some("k"),
        ..DeliveryProperties::default()
    };
    let mut out = Vec::new();
    properties.encode(&mut out);
    // Bit 0 and 4 of the first byte, bits 0 and 1 of the second.
    assert_eq!(out, [0x11, 0x03, 2, 1, b'x', 1, b'k']);
    assert_eq!(DeliveryProperties::decode(&out), Ok(properties));
    let nested = MessageProperties {
        reply_to: Some(ReplyTo { exchange: Some("e"), routing_key: None }),
        ..MessageProperties::default()
    };
    let mut out = Vec::new();
    nested.encode(&mut out);
    assert_eq!(out, [0x08, 0, 0, 4, 0x01, 0, 1, b'e']);
    assert_eq!(MessageProperties::decode(&out), Ok(nested));
}

#[test]
fn invalid_frames_and_fields_are_reported() {
    let check = |bytes: &[u8], expect: DecodeError| assert_eq!(frame::decode(bytes, 4096), Err(expect));
    let with = |at: usize, byte: u8| {
        let mut bytes = ATTACH;
        bytes[at] = byte;
        bytes
    };
    check(&with(3, 11), DecodeError::FrameSize { length: 11, max: 4096 });
    check(&with(2, 0x20), DecodeError::FrameSize { length: 0x2013, max: 4096 });
    check(&with(1, 4), DecodeError::SegmentKind(4));
    check(&with(0, 0x1f), DecodeError::ReservedBits);
    check(&with(5, 0x10), DecodeError::ReservedBits);
    let flags = Attach::decode(&[0x04, 0]);
    assert_eq!(flags, Err(DecodeError::UnknownFlags { what: "session.attach", flags: 0x0400 }));
    assert_eq!(Attach::decode(&[0x01, 0, 0, 2, b's']), Err(DecodeError::Truncated));
    assert_eq!(Attach::decode(&[0, 0, 1]), Err(DecodeError::TrailingBytes(1)));
    assert_eq!(Command::decode(0x0901, &[0, 0]), Err(DecodeError::UnknownCode(0x0901)), "class file");
    let inverted = Completed::decode(&[0x01, 0, 0, 8, 0, 0, 0, 2, 0, 0, 0, 1]);
    assert_eq!(inverted, Err(DecodeError::InvertedRange { first: 2, last: 1 }));
    assert_eq!(SequenceSet::new(&[0; 9]), Err(DecodeError::SequenceSetLength(9)));
}

#[test]
fn a_range_may_wrap() {
    let mut set = SequenceSetBuffer::default();
    assert!(set.push(u32::MAX, 1));
    let encoded = set.as_set().as_bytes().to_vec();
    assert_eq!(SequenceSet::new(&encoded).unwrap().ranges().collect::<Vec<_>>(), [(u32::MAX, 1)]);
    let more = (0..10_000).take_while(|number| set.push(*number, *number)).count();
    assert_eq!(more, 8190, "with the one above as many as two bytes of length can say");
}

#[test]
fn maps_with_wrong_lengths_or_counts_end() {
    let billions = [0xff, 0xff, 0xff, 0xff];
    assert_eq!(Map::from_content(&billions).entries().count(), 1, "one fault");
    assert_eq!(Map::from_content(&billions[..2]).entries().next(), Some(Err(DecodeError::Truncated)));
    let voids = [0xf0, 0xff, 0xff, 0xff, 0xff];
    assert_eq!(Array::from_content(&voids).values().count(), 1, "values that take no bytes are bounded too");
    let mut deep = vec![0xf0];
    for _ in 0..100 {
        let mut list = vec![0xa9];
        list.extend_from_slice(&u32::try_from(deep.len() + 4).unwrap().to_be_bytes());
        list.extend_from_slice(&[0, 0, 0, 1]);
        list.append(&mut deep);
        deep = list;
    }
    let mut content = vec![0, 0, 0, 1, 1, b'a'];
    content.append(&mut deep);
    assert_eq!(to_map(Map::from_content(&content)), Err(DecodeError::TooDeep(32)));
}

fn value() -> impl Strategy<Value = Kernel> {
    let leaf = prop_oneof![
        Just(Kernel::Void),
        any::<bool>().prop_map(Kernel::Boolean),
        any::<i8>().prop_map(Kernel::Int8),
        any::<u16>().prop_map(Kernel::UInt16),
        any::<i32>().prop_map(Kernel::Int32),
        any::<u64>().prop_map(Kernel::UInt64),
        any::<u64>().prop_map(Kernel::Timestamp),
        (-1e9f64..1e9).prop_map(Kernel::Float64),
        "[a-zé]{0,300}".prop_map(Kernel::Text),
        proptest::collection::vec(any::<u8>(), 0..300).prop_map(Kernel::Bytes),
    ];
    leaf.prop_recursive(4, 32, 5, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..5).prop_map(Kernel::List),
            proptest::collection::vec(("[a-z]{0,9}", inner), 0..5).prop_map(Kernel::Map),
        ]
    })
}

#[test]
fn decimals_are_written_as_numbers_that_clients_read() {
    let content = map_content(&[("price".to_owned(), Kernel::Decimal { scale: 2, mantissa: 61_647 })]);
    assert_eq!(to_map(Map::from_content(&content)).unwrap(), [("price".to_owned(), Kernel::Float64(616.47))]);
}

proptest! {
    #[test]
    fn values_round_trip(entries in proptest::collection::vec(("[a-z]{0,9}", value()), 0..6)) {
        let content = map_content(&entries);
        prop_assert_eq!(to_map(Map::from_content(&content)).unwrap(), entries);
    }

    #[test]
    fn no_bytes_make_a_decoder_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), code in any::<u16>()) {
        let _ = frame::decode(&bytes, u16::MAX);
        let _ = Control::decode(code, &bytes);
        let _ = Command::decode(code, &bytes);
        let _ = to_map(Map::from_content(&bytes));
        let _ = crate::translate::to_properties(Map::from_content(&bytes));
        let mut reader = Reader::new(&bytes);
        let _ = Value::read(code as u8, &mut reader);
    }

    #[test]
    fn transfers_round_trip(destination in proptest::option::of("[a-z]{0,255}"), accept in any::<Option<u8>>()) {
        let accept_mode = accept.map(crate::spec::message::AcceptMode);
        let transfer = Transfer { destination: destination.as_deref(), accept_mode, acquire_mode: None };
        let mut out = Vec::new();
        transfer.encode(&mut out);
        prop_assert_eq!(Transfer::decode(&out), Ok(transfer));
    }

    #[test]
    fn segments_are_cut_to_fit(length in 0usize..20_000, frame_max in 4096u16..9000) {
        let payload = vec![7u8; length];
        let segment = Segment { kind: SegmentKind::Body, channel: 3, flags: FIRST_SEGMENT | LAST_SEGMENT };
        let mut out = Vec::new();
        put_segment(&mut out, segment, frame_max, &payload);
        let (mut joined, mut rest, mut ends) = (Vec::new(), &out[..], 0);
        while let Some((found, length)) = frame::decode(rest, frame_max).unwrap() {
            prop_assert_eq!(found.has(frame::FIRST_FRAME), joined.is_empty() && ends == 0);
            joined.extend_from_slice(found.payload);
            ends += usize::from(found.has(frame::LAST_FRAME));
            rest = &rest[length..];
        }
        prop_assert_eq!((joined, rest.len(), ends), (payload, 0, 1));
    }
}
