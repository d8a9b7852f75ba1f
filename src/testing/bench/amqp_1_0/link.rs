//! A connection with one session and one link.

use super::CHANNEL;
use super::transfer::{TransferTemplate, set_number};
use crate::flow::{Acknowledge, Lane};
use crate::wire::Credit;
use fairlead_amqp_1_0::codec::{Composite, Encoded, Reader, frame};
use fairlead_amqp_1_0::message::{address_of, parse};
use fairlead_amqp_1_0::spec::sender_settle_mode::{SETTLED, UNSETTLED};
use fairlead_amqp_1_0::spec::{Attach, Disposition, Source, Target, Transfer, descriptor, role};
use fairlead_client::amqp_1_0::{Event, Handle, Options, Session, log_in};
use fairlead_client::{Address, Error, Socket};
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

const FRAME_MAX: u32 = 128 * 1024;
/// The handle of the only link.
const HANDLE: Handle = Handle(0);
/// Credit that cannot run out before it is renewed.
const PLENTY: u32 = 1 << 30;
/// How often a receiver renews its credit at least. The flow also serves as its heartbeat.
const RENEWAL: Duration = Duration::from_secs(10);

/// A connection whose link is either a sender or a receiver.
#[derive(Debug)]
pub struct Link {
    socket: Socket,
    frame_max: usize,
    session: Session,
    /// The session's frames that are not written yet.
    out: Vec<u8>,
    is_attached: bool,
    has_target: bool,
    is_settled: bool,
    /// The credit that a receiver grants, and when it last did so.
    granted: Option<(u32, Instant)>,
    /// The delivery ids that the broker has accepted, until the publisher takes them.
    accepted: Vec<RangeInclusive<u32>>,
    /// The id of the delivery that is arriving, and of the last complete one.
    arriving_id: u32,
    complete_id: u32,
}

fn unexpected(found: impl Display) -> Error {
    Error::Unexpected { found: found.to_string(), expected: "a working AMQP 1.0 link" }
}

impl Link {
    /// Connects, logs in with this container id, and begins a session.
    pub async fn open(address: &Address, name: &str) -> Result<Self, Error> {
        let (mechanism, response) = address.login();
        let options = Options {
            login: (mechanism, &response),
            host: &address.host,
            vhost: &address.vhost,
            name,
            frame_max: FRAME_MAX,
            heartbeat: 0,
            capabilities: &[],
        };
        let login = log_in(address.connect(None).await?, &options).await.map_err(unexpected)?.login;
        let mut out = Vec::new();
        Ok(Link {
            socket: Socket::new(login.stream, login.unread),
            frame_max: login.frame_max as usize,
            session: Session::begin(CHANNEL, login.frame_max, 0, &mut out),
            out,
            is_attached: false,
            accepted: Vec::new(),
            arriving_id: 0,
            complete_id: 0,
            has_target: false,
            is_settled: true,
            granted: None,
        })
    }

    async fn attach(&mut self, role: bool, source: Option<&str>, target: Option<&str>) -> Result<(), Error> {
        let source = Source { address: source, ..Source::default() }.to_bytes();
        let target = Target { address: target, ..Target::default() }.to_bytes();
        let attach = Attach {
            name: "bench",
            role,
            snd_settle_mode: if self.is_settled { SETTLED } else { UNSETTLED },
            source: Some(Encoded(&source)),
            target: Some(Encoded(&target)),
            ..Attach::default()
        };
        self.session.attach(&attach, &mut self.out);
        self.wait_until(|link| link.is_attached).await
    }

    /// Attaches a sender to an exchange and a routing key. Without them, each message names its own.
    pub async fn attach_sender(&mut self, to: Option<(&str, &str)>, confirms: bool) -> Result<(), Error> {
        (self.has_target, self.is_settled) = (to.is_some(), !confirms);
        self.attach(role::SENDER, None, to.map(|(exchange, key)| address_of(exchange, key)).as_deref()).await
    }

    /// Attaches a receiver to a queue.
    pub async fn subscribe(&mut self, queue: &str, credit: Credit) -> Result<(), Error> {
        self.is_settled = credit == Credit::Unbounded;
        self.attach(role::RECEIVER, Some(&address_of("", queue)), None).await?;
        self.granted =
            Some((if let Credit::Prefetch(count) = credit { count.into() } else { PLENTY }, Instant::now()));
        self.renew_credit();
        self.flush().await
    }

    fn renew_credit(&mut self) {
        if let Some((credit, time)) = &mut self.granted {
            *time = Instant::now();
            self.session.grant(HANDLE, *credit - self.session.credit(HANDLE), false, &mut self.out);
        }
    }

    async fn flush(&mut self) -> Result<(), Error> {
        if self.out.is_empty() { Ok(()) } else { self.socket.write(&std::mem::take(&mut self.out)).await }
    }

    /// A transfer for the attached sender.
    pub fn template(
        &self,
        (exchange, key): (&str, &str),
        persistent: bool,
        body_size: usize,
    ) -> TransferTemplate {
        let to = (!self.has_target).then(|| address_of(exchange, key));
        TransferTemplate::new(to.as_deref(), self.is_settled, persistent, body_size)
    }

    /// Numbers and writes transfers, as fast as link credit and the session window allow.
    pub async fn write(&mut self, mut transfers: &mut [u8]) -> Result<(), Error> {
        while !transfers.is_empty() {
            self.wait_until(|link| link.session.can_send(HANDLE)).await?;
            let next_end = |at: &usize| frame_size(&transfers[*at..]).map(|size| at + size);
            let waiting = std::iter::successors(frame_size(transfers), next_end).count();
            let (first, count) = self.session.reserve(HANDLE, waiting as u32);
            let mut end = 0;
            for index in 0..count {
                set_number(&mut transfers[end..], first.wrapping_add(index));
                let size = frame_size(&transfers[end..]).filter(|size| *size <= self.frame_max);
                end += size.ok_or_else(|| unexpected("a maximum frame size below that of a message"))?;
            }
            let (allowed, rest) = transfers.split_at_mut(end);
            self.socket.write(allowed).await?;
            transfers = rest;
        }
        Ok(())
    }

    async fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), Error> {
        loop {
            self.take_frames(|_| Ok(()))?;
            self.flush().await?;
            if is_done(self) {
                return Ok(());
            }
            self.socket.read().await?;
        }
    }

    /// Waits for input, unless a write that waited for credit has already read outcomes.
    pub async fn read(&mut self) -> Result<(), Error> {
        if self.granted.is_some_and(|(_, time)| time.elapsed() > RENEWAL) {
            self.renew_credit();
        }
        self.flush().await?;
        if self.accepted.is_empty() { self.socket.read().await.map(drop) } else { Ok(()) }
    }

    /// Handles a sender's input without waiting.
    pub fn listen(&mut self) -> Result<(), Error> {
        self.socket.try_read()?;
        self.take_frames(|_| Ok(())).map(drop)
    }

    /// The ranges of delivery ids that were accepted since the last call.
    pub fn take_accepted(&mut self) -> Result<impl Iterator<Item = RangeInclusive<u32>>, Error> {
        self.take_frames(|_| Ok(()))?;
        Ok(self.accepted.drain(..))
    }

    /// Takes the bodies of the messages that were read. Each message must have one frame.
    pub fn take_bodies(&mut self, mut each: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        self.take_frames(|it| each(parse(it, Default::default()).map_err(unexpected)?.body)).map(drop)
    }

    /// Handles the frames that were read, and calls `each` with the payload of every frame that completes a message.
    /// Returns the number of messages. The session only counts them, because its events would slow the consumer down.
    #[inline]
    fn take_frames(&mut self, mut each: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<u32, Error> {
        let (mut frames, mut messages) = (0, 0);
        while let Some(frame) = self.socket.take(next_frame).map_err(unexpected)? {
            let mut reader = Reader::new(frame.body);
            if let Ok(descriptor::TRANSFER) = reader.descriptor() {
                let transfer: Transfer<'_> = reader.fields().map_err(unexpected)?;
                (frames, self.arriving_id) = (frames + 1, transfer.delivery_id.unwrap_or(self.arriving_id));
                if !transfer.more {
                    (messages, self.complete_id) = (messages + 1, self.arriving_id);
                    each(reader.rest())?;
                }
                continue;
            }
            match self.session.receive(&frame, &mut self.out).map_err(unexpected)? {
                Some(Event::Attached(..)) => self.is_attached = true,
                Some(Event::Outcome(Disposition { first, last, state, .. })) => {
                    if state.and_then(Encoded::descriptor) != Some(descriptor::ACCEPTED) {
                        return Err(unexpected(format!(
                            "an outcome other than accepted for message {first}"
                        )));
                    }
                    self.accepted.push(first..=last.unwrap_or(first));
                }
                Some(Event::Detached(_, error) | Event::Ended(error)) => {
                    return Err(unexpected(format!("the end of the link: {error:?}")));
                }
                Some(Event::Delivery(..)) | None => {}
            }
        }
        self.session.count_received(HANDLE, frames, messages);
        Ok(messages)
    }
}

fn frame_size(frames: &[u8]) -> Option<usize> {
    frames.first_chunk().map(|size| u32::from_be_bytes(*size) as usize)
}

#[inline]
fn next_frame(bytes: &[u8]) -> Result<Option<(frame::Frame<'_>, usize)>, frame::FrameError> {
    Ok(frame::read(bytes, FRAME_MAX as usize)?.map(|frame| (frame, frame.size)))
}

/// Receives and counts for consumer `number` of the lane, until an error occurs.
pub async fn consume(
    link: &mut Link,
    lane: &Lane,
    number: usize,
    acknowledge: Acknowledge,
) -> Result<(), Error> {
    let mut unsettled = 0;
    loop {
        let count = u64::from(link.take_frames(|_| Ok(()))?);
        lane.add_received(number, count);
        unsettled += count;
        if let Some(span) = acknowledge.span(unsettled) {
            while unsettled > 0 {
                let first = link.complete_id.wrapping_sub(unsettled as u32 - 1);
                link.session.accept(first, first.wrapping_add(span as u32 - 1), &mut link.out);
                unsettled -= span;
            }
            link.renew_credit();
        }
        link.read().await?;
    }
}
