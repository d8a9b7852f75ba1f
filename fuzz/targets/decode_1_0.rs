//! Feeds arbitrary bytes to the AMQP 1.0 decoders for frames, performatives, values and messages. A valid message must
//! stay valid when it is delivered, edited, or translated to another protocol and back.

use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate as amqp_0_9_1;
use fairlead_amqp_0_10::translate as amqp_0_10;
use fairlead_amqp_1_0::codec::{Composite, Encoded, List, Reader, Writer, frame};
use fairlead_amqp_1_0::message::{HEAD_READER, MessageError, encode_delivery, parse, put_value, to_value};
use fairlead_amqp_1_0::spec::{self, descriptor};
use fairlead_kernel::message::{HeadEdit, HeadReaders};
use fairlead_kernel::session::Delivery;
use fairlead_kernel::{
    Body, HeadReader, MessageView, Origin, Overlay, QueueId, Sequence, SessionId, Time, Value,
};

pub const READERS: HeadReaders = HeadReaders::new([
    (Origin::Amqp091, &amqp_0_9_1::HEAD_READER),
    (Origin::Amqp010, &amqp_0_10::HEAD_READER),
    (Origin::Amqp100, &HEAD_READER),
]);
const NOW: Time = Time(1_700_000_000_000_000_000);

pub fn run(data: &[u8]) {
    if let Ok(Some(frame)) = frame::read(data, 4096) {
        assert!(frame.body.len() < frame.size && frame.size <= data.len());
    }
    composites(data);
    value(data);
    message(data);
}

fn composites(bytes: &[u8]) {
    macro_rules! round_trip {
        ($($name:ident)*) => {$(
            if let Ok(decoded) = Encoded(bytes).decode::<spec::$name>() {
                let encoded = decoded.to_bytes();
                let again = Encoded(&encoded).decode::<spec::$name>().expect("what we encode decodes");
                assert!(again.to_bytes().len() <= encoded.len());
            }
        )*};
    }
    round_trip!(Open Begin Attach Flow Transfer Disposition Detach End Close Source Target Modified SaslInit);
}

fn value(bytes: &[u8]) {
    let Ok(checked) = Reader::new(bytes).encoded() else { return };
    assert_eq!(Reader::new(bytes).skip(), Ok(checked), "skipping and checking agree on the length");
    if let Some(value) = to_value(checked) {
        let encoded = Writer::collect(|writer| put_value(writer, &value));
        assert_eq!(Reader::new(&encoded).encoded(), Ok(Encoded(&encoded)));
    }
}

fn message(bytes: &[u8]) {
    let Ok(incoming) = parse(bytes, NOW) else { return };
    let stored = MessageView {
        origin: Origin::Amqp100,
        head: &incoming.head,
        body: Body::Slice(incoming.body),
        ..MessageView::EMPTY
    };
    assert_eq!(HEAD_READER.priority(stored.head), incoming.priority);
    let overlay = Overlay {
        deaths: HEAD_READER.history(stored.head).deaths,
        annotations: vec![("x-note".into(), Encoded::NULL.0.into())],
        ..Overlay::default()
    };
    for overlay in [None, Some(&overlay)] {
        assert_eq!(bare_and_footer(&deliver(MessageView { overlay, ..stored })), bare_and_footer(bytes));
    }

    let body = &bytes[bytes.len() / 2..];
    let edit = HeadEdit {
        set: vec![("h".to_owned(), Value::Int32(1))],
        remove: vec!["qpid.subject".to_owned()],
        body: Some(body.to_vec().into()),
    };
    let head = HEAD_READER.edited(stored.head, &edit).expect("a valid head can be edited");
    assert_eq!(HEAD_READER.header(&head, "h"), Some(Value::Int32(1)));
    deliver(MessageView { head: &head, body: Body::Slice(body), ..stored });

    let head = amqp_0_9_1::shown_head(&stored, &READERS, None);
    assert!(BasicProperties::decode(&head).is_ok_and(|properties| properties.delivery_mode.is_some()));
    deliver(MessageView { origin: Origin::Amqp091, head: &head, ..stored });

    let (head, body) = amqp_0_10::shown_message(&stored, &READERS);
    amqp_0_10::received_message(head.clone().into(), Vec::new()).expect("the header segment is valid");
    deliver(MessageView {
        origin: Origin::Amqp010,
        head: &head,
        body: body.as_deref().map_or(stored.body, Body::Slice),
        ..stored
    });
}

/// The first delivery of a message.
pub fn delivery(message: MessageView<'_>) -> Delivery<'_> {
    Delivery {
        session: SessionId(1),
        consumer: None,
        queue: QueueId(1),
        sequence: Sequence(1),
        acknowledge: true,
        redelivered: false,
        delivery_count: 0,
        tell_delivery_count: false,
        remaining: 0,
        expires: Time(0),
        message,
    }
}

fn deliver(message: MessageView<'_>) -> Vec<u8> {
    let mut prefix = Vec::new();
    let (body, footer) = encode_delivery(&delivery(message), &READERS, NOW, &mut prefix);
    let bytes = [&prefix, &*body.contiguous(), footer].concat();
    match parse(&bytes, NOW) {
        Ok(_) => {}
        // Translation can turn an unchecked application property into an annotation that has a meaning.
        Err(MessageError::Invalid(..)) if message.origin != Origin::Amqp100 => {}
        Err(error) => panic!("a delivery is invalid: {error}"),
    }
    bytes
}

/// The sections that a broker must not change, in the standard's order.
fn bare_and_footer(bytes: &[u8]) -> Vec<Encoded<'_>> {
    let mut sections: Vec<_> = List { count: u32::MAX, bytes }
        .filter(|section| section.descriptor() >= Some(descriptor::PROPERTIES))
        .collect();
    sections.sort_by_key(|section| section.descriptor());
    sections
}
