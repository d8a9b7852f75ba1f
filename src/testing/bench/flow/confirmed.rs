//! A publisher with confirms and a limit on unconfirmed messages.
//!
//! Confirm latency is measured from just before the write of the message until the confirm is read. In AMQP
//! 0-10, the completion of a transfer serves as its confirm, and in AMQP 1.0 the outcome `accepted`.

use super::Lane;
use super::messages::{Messages, NumberedMessages};
use crate::wire::Wire;
use fairlead_amqp_0_9_1::codec::Payload;
use fairlead_amqp_0_9_1::spec::Method;
use fairlead_client::{Connection, Error};
use hdrhistogram::Histogram;
use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Instant;

/// The publisher, on channel 1 of its connection, which is in confirm mode, or in a session that has sent nothing else.
#[derive(Debug)]
pub struct ConfirmedPublisher {
    wire: Wire,
    messages: Box<dyn Messages>,
    window: usize,
    unconfirmed: Unconfirmed,
    /// The number of the next message.
    next: u64,
    confirmed: Rc<Cell<u64>>,
    /// In nanoseconds, while they are wanted.
    latencies: Option<Histogram<u64>>,
}

impl ConfirmedPublisher {
    /// A publisher to `queue`, whose messages are persistent or not. `body_size` is at least
    /// [`NUMBER_SIZE`](super::NUMBER_SIZE).
    pub async fn new(
        mut wire: Wire,
        queue: &str,
        window: usize,
        body_size: usize,
        persistent: bool,
    ) -> Result<Self, Error> {
        wire.start_publishing(Some(("", queue)), true).await?;
        let template = wire.template(("", queue), persistent, body_size);
        Ok(Self::with_messages(wire, Box::new(NumberedMessages::new(&template, body_size, window)), window))
    }

    /// A publisher on a connection that has started to publish with confirms.
    pub fn with_messages(wire: Wire, messages: Box<dyn Messages>, window: usize) -> Self {
        Self {
            wire,
            messages,
            window,
            unconfirmed: Unconfirmed::default(),
            next: 0,
            confirmed: Rc::default(),
            latencies: None,
        }
    }

    /// How many were confirmed, also to be looked at while it runs.
    pub fn confirmed(&self) -> Rc<Cell<u64>> {
        Rc::clone(&self.confirmed)
    }

    /// From now on latencies are recorded in `latencies`, in nanoseconds.
    pub fn record(&mut self, latencies: Histogram<u64>) {
        self.latencies = Some(latencies);
    }

    /// What was recorded.
    pub fn recorded(&mut self) -> Option<Histogram<u64>> {
        self.latencies.take()
    }

    /// Publishes until `end`, or until so many were confirmed in this call. The last ones stay unconfirmed.
    pub async fn run_until(&mut self, end: Instant, most: u64) -> Result<(), Error> {
        let most = self.confirmed.get() + most;
        while Instant::now() < end && self.confirmed.get() < most {
            self.write(self.window).await?;
            self.take_confirms().await?;
        }
        Ok(())
    }

    /// Publishes exactly `count` messages and waits until all are confirmed.
    pub async fn store(&mut self, count: u64) -> Result<(), Error> {
        let end = self.next + count;
        while self.next < end {
            self.write(usize::try_from(end - self.next).unwrap_or(usize::MAX)).await?;
            self.take_confirms().await?;
        }
        self.settle().await
    }

    /// Waits until all that was published is confirmed.
    pub async fn settle(&mut self) -> Result<(), Error> {
        while self.unconfirmed.waiting > 0 {
            self.take_confirms().await?;
        }
        Ok(())
    }

    /// Publishes through a queue that `lane`'s consumer empties, as far as its window allows: `count` messages.
    pub async fn run_through(&mut self, lane: &Lane, count: u64) -> Result<(), Error> {
        let end = self.next.saturating_add(count);
        while self.next < end {
            // With confirms to come there is something to do also while the lane is full.
            if self.unconfirmed.waiting == 0 {
                lane.wait_for_room(1).await;
            }
            let count = lane.room().min(end - self.next).min(self.room() as u64);
            // Other publishers of the lane run while this one waits for its socket.
            lane.add_published(count);
            self.write(count as usize).await?;
            self.take_confirms().await?;
        }
        self.settle().await
    }

    fn room(&self) -> usize {
        self.window - self.unconfirmed.waiting
    }

    /// Writes as many messages as the window has room for, up to `most`.
    async fn write(&mut self, most: usize) -> Result<(), Error> {
        let mut left = most.min(self.room());
        while left > 0 {
            let (bytes, encoded) = self.messages.encode(self.next, left);
            (self.next, left) = (self.next + encoded as u64, left - encoded);
            if let Wire::Amqp010(session) = &mut self.wire {
                session.state.count_transfers(encoded);
            }
            self.unconfirmed.publish(encoded, Instant::now());
            self.wire.write(bytes).await?;
        }
        Ok(())
    }

    /// Waits until something comes, and takes all confirms in it.
    async fn take_confirms(&mut self) -> Result<(), Error> {
        self.wire.read().await?;
        let now = Instant::now();
        let Self { wire, unconfirmed, latencies, .. } = self;
        let oldest = unconfirmed.oldest();
        let mut settled = 0;
        let mut settle = |tag: u64, multiple: bool| {
            let record = |sent: Instant| {
                if let Some(latencies) = latencies {
                    latencies.saturating_record((now - sent).as_nanos() as u64);
                }
            };
            settled += unconfirmed.settle(tag, multiple, record)?;
            Ok(())
        };
        match wire {
            Wire::Amqp091(connection) => take_acks(connection, &mut settle)?,
            Wire::Amqp010(session) => {
                session.take_frames(|_| Ok(()))?;
                // Commands count from 0 and tags from 1, so this is the tag of the last complete transfer.
                let tag = session.state.first_incomplete().0;
                if tag >= oldest {
                    settle(tag, true)?;
                }
            }
            Wire::Amqp100(link) => {
                link.take_accepted()?.flatten().try_for_each(|id| settle(u64::from(id) + 1, false))?
            }
        }
        self.confirmed.set(self.confirmed.get() + settled);
        Ok(())
    }
}

/// Takes all acks that were read: each tag, and whether it stands for all before it too.
fn take_acks(
    connection: &mut Connection,
    settle: &mut impl FnMut(u64, bool) -> Result<(), Error>,
) -> Result<(), Error> {
    while let Some(frame) = connection.next_frame()? {
        let Payload::Method(payload) = frame.payload else { continue };
        match Method::decode(payload)? {
            Method::BasicAck(ack) => settle(ack.delivery_tag, ack.multiple)?,
            Method::ConnectionBlocked(_) | Method::ConnectionUnblocked(_) => {}
            other => {
                return Err(Error::Unexpected { found: other.name().into(), expected: "basic.ack" });
            }
        }
    }
    Ok(())
}

/// The moments at which unconfirmed messages were written, by their delivery tags, which count from 1.
#[derive(Debug, Default)]
struct Unconfirmed {
    published: u64,
    /// From the oldest unconfirmed one to the newest; `None` for those that are confirmed.
    sent: VecDeque<Option<Instant>>,
    /// Those in `sent` that are not confirmed.
    waiting: usize,
}

impl Unconfirmed {
    /// The first tag that is not confirmed.
    fn oldest(&self) -> u64 {
        self.published - self.sent.len() as u64 + 1
    }

    fn publish(&mut self, count: usize, now: Instant) {
        self.published += count as u64;
        self.sent.extend(std::iter::repeat_n(Some(now), count));
        self.waiting += count;
    }

    /// Takes a confirm, and tells when each message that it settles was written; gives how many these are.
    fn settle(&mut self, tag: u64, multiple: bool, mut tell: impl FnMut(Instant)) -> Result<u64, Error> {
        let index = match tag.checked_sub(self.oldest()) {
            Some(index) if index < self.sent.len() as u64 => index as usize,
            _ => return Err(Error::UnknownConfirm(tag)),
        };
        let mut settled = 0;
        let first = if multiple { 0 } else { index };
        for sent in self.sent.range_mut(first..=index).filter_map(Option::take) {
            tell(sent);
            settled += 1;
        }
        if settled == 0 {
            return Err(Error::UnknownConfirm(tag));
        }
        self.waiting -= settled;
        while self.sent.front() == Some(&None) {
            self.sent.pop_front();
        }
        Ok(settled as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn each_message_is_told_once_with_the_moment_of_its_write() {
        let began = Instant::now();
        let later = began + Duration::from_millis(1);
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.publish(3, began);
        unconfirmed.publish(2, later);
        let mut told = Vec::new();
        assert_eq!(unconfirmed.settle(4, false, |sent| told.push(sent)).unwrap(), 1);
        assert_eq!(unconfirmed.settle(5, true, |sent| told.push(sent)).unwrap(), 4);
        assert_eq!(told, [later, began, began, began, later]);
        assert_eq!(unconfirmed.waiting, 0);
        assert!(unconfirmed.sent.is_empty());
    }

    #[test]
    fn a_confirm_of_nothing_is_an_error() {
        let mut unconfirmed = Unconfirmed::default();
        unconfirmed.publish(2, Instant::now());
        assert!(unconfirmed.settle(3, true, |_| ()).is_err(), "not published");
        unconfirmed.settle(2, false, |_| ()).unwrap();
        assert!(unconfirmed.settle(2, false, |_| ()).is_err(), "confirmed before");
        assert!(unconfirmed.settle(0, false, |_| ()).is_err());
    }
}
