//! The consumer: scans and counts frames in the read buffer.

use super::{CHANNEL, Session};
use crate::flow::{Acknowledge, Lane};
use crate::wire::Credit;
use fairlead_amqp_0_10::codec::frame::{LAST_FRAME, LAST_SEGMENT, put_command, put_control};
use fairlead_amqp_0_10::codec::{Frame, SegmentKind, SequenceSetBuffer};
use fairlead_amqp_0_10::spec::message::{Accept, AcceptMode, AcquireMode, CreditUnit, Flow, Subscribe};
use fairlead_amqp_0_10::spec::session::Completed;
use fairlead_client::Error;

/// Credit without bound.
const INFINITE: u32 = u32::MAX;

/// A subscription's name in its session.
const DESTINATION: &str = "bench";

impl Session {
    /// Subscribes to a queue; with a prefetch its messages are to be accepted, and that is its window.
    pub async fn subscribe(&mut self, queue: &str, credit: Credit) -> Result<(), Error> {
        let (accept_mode, messages) = match credit {
            Credit::Unbounded => (AcceptMode::NONE, INFINITE),
            Credit::Prefetch(window) => (AcceptMode::EXPLICIT, window.into()),
        };
        let subscribe = Subscribe {
            queue: Some(queue),
            destination: Some(DESTINATION),
            accept_mode: Some(accept_mode),
            acquire_mode: Some(AcquireMode::PRE_ACQUIRED),
            ..Subscribe::default()
        };
        self.call(&subscribe).await?;
        for (unit, value) in [(CreditUnit::BYTE, INFINITE), (CreditUnit::MESSAGE, messages)] {
            let flow = Flow { destination: Some(DESTINATION), unit: Some(unit), value: Some(value) };
            self.send(&flow).await?;
        }
        Ok(())
    }
}

/// Whether a frame is the last of a message that has a body.
#[inline]
pub fn ends_message(frame: &Frame<'_>) -> bool {
    frame.kind == SegmentKind::Body && frame.has(LAST_SEGMENT | LAST_FRAME)
}

/// Receives and counts for consumer `number` of the lane. Ends with an error only.
pub async fn consume(
    session: &mut Session,
    lane: &Lane,
    number: usize,
    acknowledge: Acknowledge,
) -> Result<(), Error> {
    let every = match acknowledge {
        Acknowledge::Never => None,
        Acknowledge::Every(count) => Some(count as u32),
    };
    // Numbers of transfers: the next one, and the first that was not accepted.
    let (mut next, mut first) = (0u32, 0u32);
    loop {
        let mut count = 0;
        while let Some(frame) = session.next_frame()? {
            count += u64::from(ends_message(&frame));
        }
        if count > 0 {
            lane.add_received(number, count);
            next = next.wrapping_add(count as u32);
            if every.is_some_and(|every| next.wrapping_sub(first) >= every) {
                session.accept(first, next.wrapping_sub(1)).await?;
                first = next;
            }
        }
        session.read().await?;
    }
}

impl Session {
    /// Accepts transfers, which moves the window too.
    async fn accept(&mut self, first: u32, last: u32) -> Result<(), Error> {
        let mut set = SequenceSetBuffer::default();
        set.push(first, last);
        let (transfers, commands) = (Some(set.as_set()), Some(set.as_set()));
        let mut bytes = Vec::new();
        put_command(&mut bytes, CHANNEL, self.frame_max(), &Accept { transfers });
        put_control(&mut bytes, CHANNEL, self.frame_max(), &Completed { commands, timely_reply: false });
        self.write(&bytes).await
    }
}
