//! The bytes of every record of a link, and of the messages in records.

use super::{Reader, Record, Writer, write_record};
use crate::model::{decode, encode_named};
use crate::tests::formats::{check_sent, hex, samples, unhex};
use bytes::BytesMut;
use fairlead_kernel::effect::Run;
use fairlead_kernel::message::{Body, Overlay};
use fairlead_kernel::session::{Delivery, Publish};
use fairlead_kernel::{ConnectionId, MessageView, Origin, Sequence, SessionId, Time};

const MESSAGE: MessageView<'static> = MessageView {
    origin: Origin::Amqp010,
    persistent: true,
    publisher: ConnectionId(9),
    exchange: "x",
    routing_key: "k",
    head: b"h",
    body: Body::Slice(b"b"),
    ..MessageView::EMPTY
};
/// Origin, persistence, publisher, exchange and routing key of `MESSAGE`.
const LABEL: &str = "01 01 0900000000000000 0100000000000000 78 0100000000000000 6b";
/// Head and body of `MESSAGE`.
const CONTENT: &str = "0100000000000000 68 0100000000000000 62";

/// The bytes of a record's messages.
fn messages<'m>(write: impl FnOnce(&mut Writer<'_, 'm>)) -> Vec<u8> {
    let mut frame = BytesMut::new();
    write_record(&mut frame, |writer| {
        write(writer);
        Record::Ping
    });
    Reader::new(&frame).record().unwrap().1.rest.to_vec()
}

#[test]
fn every_record_keeps_its_bytes() {
    let write = |record: &Record| {
        // `write_record` consumes its record.
        let copy = decode(&encode_named(record)).unwrap();
        let mut frame = BytesMut::new();
        write_record(&mut frame, |_| copy);
        frame.to_vec()
    };
    check_sent("records.txt", &samples::<Record>(), write, |frame| Reader::new(frame).record().unwrap().0);
}

#[test]
fn a_message_with_an_overlay_keeps_its_bytes() {
    let write = |overlay: &Overlay| {
        messages(|writer| writer.message(&MessageView { overlay: Some(overlay), ..MESSAGE }))
    };
    let read = |bytes: &[u8]| Reader::new(bytes).message().unwrap().view().overlay.unwrap().clone();
    check_sent("overlays.txt", &samples::<Overlay>(), write, read);
}

#[test]
fn publishes_keep_their_bytes() {
    let plain = Publish { message: MESSAGE, ..crate::tests::publish("", "", "") };
    let from = |origin| MessageView { origin, persistent: false, ..MESSAGE };
    let sent = [
        Publish { time_to_live: Some(1), confirm: Some(2), priority: 3, mandatory: true, ..plain },
        Publish { extra_keys: true, ..plain },
        Publish { due: Some(Time(4)), ..plain },
        Publish { message: from(Origin::Amqp091), ..plain },
        Publish { message: from(Origin::Amqp100), ..plain },
    ];
    let (none, names) = ("ffffffffffffffff", &LABEL[6..]);
    let golden = unhex(&format!(
        "0100000000000000 0200000000000000 03 01 00 00 00 {LABEL} {CONTENT} \
         {none} {none} 00 00 01 01 00 {CONTENT} \
         {none} {none} 00 00 02 0400000000000000 01 00 {CONTENT} \
         {none} {none} 00 00 00 00 00 00 00 {names} {CONTENT} \
         {none} {none} 00 00 00 00 00 02 00 {names} {CONTENT}"
    ));
    assert_eq!(hex(&messages(|writer| sent.iter().for_each(|it| writer.publish(it)))), hex(&golden));
    let read = Reader::new(&golden).publishes(SessionId(1), false, |read| format!("{read:?}"));
    assert_eq!(read.unwrap(), format!("{sent:?}"));
}

#[test]
fn a_publish_that_names_its_session_keeps_its_bytes() {
    let sent = Publish { session: SessionId(7), message: MESSAGE, ..crate::tests::publish("", "", "") };
    let golden = unhex(&format!("{0} {0} 00 00 10 0700 00 00 {LABEL} {CONTENT}", "ffffffffffffffff"));
    assert_eq!(hex(&messages(|writer| writer.publish_with(&sent, true))), hex(&golden));
    let read = Reader::new(&golden).publishes(SessionId(1), false, |read| format!("{read:?}"));
    assert_eq!(read.unwrap(), format!("{:?}", [sent]));
}

#[test]
fn a_delivery_keeps_its_bytes() {
    let (run, now) = (samples::<Run>()[0], Time(1_000_000_000));
    let sent = Delivery {
        expires: now.after_milliseconds(1),
        sequence: Sequence(2),
        delivery_count: 3,
        redelivered: true,
        message: MESSAGE,
        ..run.delivery()
    };
    let golden = unhex(&format!("0100000000000000 0200000000000000 0300 01 00 00 {LABEL} {CONTENT}"));
    assert_eq!(hex(&messages(|writer| writer.delivery(&sent, now))), hex(&golden));
    let mut read = String::new();
    Reader::new(&golden).delivery(&run, now, |delivery| read = format!("{delivery:?}")).unwrap();
    assert_eq!(read, format!("{sent:?}"));
}
