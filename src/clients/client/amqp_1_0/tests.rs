//! Flow control and framing of a session, against frames that a test writes.

use super::{Error, Event, Handle, Session};
use fairlead_amqp_1_0::codec::frame::{self, AMQP, Frame};
use fairlead_amqp_1_0::codec::{Composite, Reader};
use fairlead_amqp_1_0::spec::{Attach, Begin, Flow, Transfer, role};

/// Passes a frame to the session. Returns the delivered message, or else the session's output.
fn feed<'a>(
    session: &mut Session,
    performative: &impl Composite<'a>,
    payload: &[u8],
) -> Result<Vec<u8>, Error> {
    let (body, mut out) = ([&performative.to_bytes(), payload].concat(), Vec::new());
    let event = session.receive(&Frame { kind: AMQP, channel: 7, body: &body, size: 0 }, &mut out)?;
    Ok(if let Some(Event::Delivery(_, delivery)) = event { delivery.message.into_owned() } else { out })
}

fn attached(role: bool) -> (Session, Handle) {
    let mut session = Session::begin(0, 512, 8, &mut Vec::new());
    let handle = session.attach(&Attach { role, ..Attach::default() }, &mut Vec::new());
    feed(&mut session, &Begin { remote_channel: Some(0), ..Begin::default() }, &[]).unwrap();
    let answer =
        Attach { role: !role, handle: 9, initial_delivery_count: Some(u32::MAX), ..Attach::default() };
    feed(&mut session, &answer, &[]).unwrap();
    (session, handle)
}

fn payloads(mut bytes: &[u8]) -> Vec<&[u8]> {
    let next = || {
        let frame = frame::read(bytes, 512).unwrap()?;
        let mut reader = Reader::new(frame.body);
        reader.composite::<Transfer<'_>>().unwrap();
        bytes = &bytes[frame.size..];
        Some(reader.rest())
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn a_message_that_exceeds_the_session_window_continues_when_it_opens() {
    let ((mut session, handle), mut out) = (attached(role::SENDER), Vec::new());
    assert!(!session.can_send(handle));
    let flow = Flow { incoming_window: 2, handle: Some(9), link_credit: Some(5), ..Flow::default() };
    feed(&mut session, &flow, &[]).unwrap();
    let parts: [&[u8]; 3] = [&[1; 700], &[], &[2; 900]];
    session.send(handle, false, &parts, &mut out);
    assert_eq!((payloads(&out).len(), session.can_send(handle)), (2, false));
    out.extend(feed(&mut session, &Flow { incoming_window: 9, ..flow }, &[]).unwrap());
    assert_eq!((payloads(&out).concat(), session.credit(handle)), (parts.concat(), 4));
}

#[test]
fn deliveries_are_joined_and_limited_by_size_and_credit() {
    let (mut session, handle) = attached(role::RECEIVER);
    session.grant(handle, 5, true, &mut Vec::new());
    let last = Transfer { handle: 9, delivery_id: Some(0), ..Transfer::default() };
    for (aborted, expected) in [(true, &b""[..]), (false, b"abcd")] {
        feed(&mut session, &Transfer { more: true, ..last }, b"ab").unwrap();
        assert_eq!(feed(&mut session, &Transfer { aborted, ..last }, b"cd").unwrap(), expected);
    }
    assert!(matches!(feed(&mut session, &last, &[0; 9]), Err(Error::TooLarge(8))));
    feed(
        &mut session,
        &Flow { handle: Some(9), delivery_count: Some(4), drain: true, ..Flow::default() },
        &[],
    )
    .unwrap();
    assert!(matches!(feed(&mut session, &last, &[]), Err(Error::Unexpected(_))));
}
