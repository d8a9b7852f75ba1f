//! A connection with one session and one link.

use super::CHANNEL;
use super::transfer::{TransferTemplate, set_number};
use crate::flow::{Acknowledge, Lane};
use crate::wire::Credit;
use fairlead_amqp_1_0::codec::{Composite, Encoded, Reader, frame};
use fairlead_amqp_1_0::message::{address_of, parse};
use fairlead_amqp_1_0::spec::sender_settle_mode::{SETTLED, UNSETTLED};
use fairlead_amqp_1_0::spec::{
    Accepted, Attach, Begin, Close, Detach, Disposition, End, Flow, Source, Target, Transfer, descriptor,
    role,
};
use fairlead_client::amqp_1_0::{Options, log_in};
use fairlead_client::{Address, Error, Socket};
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

const FRAME_MAX: u32 = 128 * 1024;
/// A window or credit that cannot run out before it is renewed.
const PLENTY: u32 = 1 << 30;
/// How often a receiver renews its credit at least. The flow also serves as its heartbeat.
const RENEWAL: Duration = Duration::from_secs(10);

/// A connection whose link is either a sender or a receiver.
#[derive(Debug)]
pub struct Link {
    socket: Socket,
    frame_max: usize,
    state: State,
    has_target: bool,
    is_settled: bool,
    /// The credit that a receiver grants, and when it last did so.
    granted: Option<(u32, Instant)>,
}

/// The counters of the session and the link.
#[derive(Debug, Default)]
struct State {
    is_attached: bool,
    /// The number of messages sent. Each has one frame, so this is also the next transfer id and delivery id.
    sent: u32,
    /// The values of `sent` at which the session window and the link credit are used up.
    window_end: u32,
    credit_end: u32,
    /// The delivery ids that the broker has accepted, until the publisher takes them.
    accepted: Vec<RangeInclusive<u32>>,
    next_incoming_id: u32,
    delivery_count: u32,
    /// The id of the delivery that is arriving, and of the last complete one.
    arriving_id: u32,
    complete_id: u32,
}

fn unexpected(found: impl Display) -> Error {
    Error::Unexpected { found: found.to_string(), expected: "a working AMQP 1.0 link" }
}

fn encoded<'a>(performative: &impl Composite<'a>) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::write(&mut bytes, frame::AMQP, CHANNEL, performative);
    bytes
}

impl State {
    /// How many more messages may be sent.
    fn capacity(&self) -> usize {
        let until = |end: u32| end.wrapping_sub(self.sent).cast_signed().max(0) as usize;
        until(self.window_end).min(until(self.credit_end))
    }

    /// Handles a performative other than a transfer.
    fn handle(&mut self, kind: u64, reader: &mut Reader<'_>) -> Result<(), Box<dyn std::error::Error>> {
        let ended = |error| Err(format!("the end of the link: {error:?}").into());
        match kind {
            descriptor::BEGIN => {
                let begin: Begin<'_> = reader.fields()?;
                (self.next_incoming_id, self.window_end) =
                    (begin.next_outgoing_id, begin.incoming_window.min(PLENTY));
            }
            descriptor::ATTACH => {
                self.delivery_count = reader.fields::<Attach<'_>>()?.initial_delivery_count.unwrap_or(0);
                self.is_attached = true;
            }
            descriptor::FLOW => {
                let flow: Flow<'_> = reader.fields()?;
                self.window_end =
                    flow.next_incoming_id.unwrap_or(0).wrapping_add(flow.incoming_window.min(PLENTY));
                if let Some(credit) = flow.link_credit {
                    self.credit_end = flow.delivery_count.unwrap_or(0).wrapping_add(credit.min(PLENTY));
                }
            }
            descriptor::DISPOSITION => {
                let Disposition { first, last, state, .. } = reader.fields()?;
                if state.and_then(Encoded::descriptor) != Some(descriptor::ACCEPTED) {
                    return Err(format!("an outcome other than accepted for message {first}").into());
                }
                self.accepted.push(first..=last.unwrap_or(first));
            }
            descriptor::DETACH => return ended(reader.fields::<Detach<'_>>()?.error),
            descriptor::END => return ended(reader.fields::<End<'_>>()?.error),
            descriptor::CLOSE => return ended(reader.fields::<Close<'_>>()?.error),
            _ => return Err(format!("the performative {kind:#x}").into()),
        }
        Ok(())
    }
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
        let mut socket = Socket::new(login.stream, login.unread);
        socket
            .write(&encoded(&Begin { incoming_window: PLENTY, outgoing_window: PLENTY, ..Begin::default() }))
            .await?;
        Ok(Link {
            socket,
            frame_max: login.frame_max as usize,
            state: State::default(),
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
            initial_delivery_count: (role == role::SENDER).then_some(0),
            ..Attach::default()
        };
        self.socket.write(&encoded(&attach)).await?;
        self.wait_until(|state| state.is_attached).await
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
        self.renew_credit(Vec::new()).await
    }

    /// Writes `frames`, followed by a flow.
    async fn renew_credit(&mut self, mut frames: Vec<u8>) -> Result<(), Error> {
        self.granted = self.granted.map(|(credit, _)| (credit, Instant::now()));
        let flow = Flow {
            next_incoming_id: Some(self.state.next_incoming_id),
            incoming_window: PLENTY,
            outgoing_window: PLENTY,
            handle: Some(0),
            delivery_count: Some(self.state.delivery_count),
            link_credit: self.granted.map(|(credit, _)| credit),
            ..Flow::default()
        };
        frame::write(&mut frames, frame::AMQP, CHANNEL, &flow);
        self.socket.write(&frames).await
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

    /// Numbers and writes transfers of equal size, as fast as link credit and the session window allow.
    pub async fn write(&mut self, mut transfers: &mut [u8]) -> Result<(), Error> {
        while let Some(size) =
            frame::read(transfers, self.frame_max).map_err(unexpected)?.map(|first| first.size)
        {
            self.wait_until(|state| state.capacity() > 0).await?;
            let length = transfers.len().min(self.state.capacity().saturating_mul(size));
            let (allowed, rest) = transfers.split_at_mut(length);
            for transfer in allowed.chunks_exact_mut(size) {
                set_number(transfer, self.state.sent);
                self.state.sent = self.state.sent.wrapping_add(1);
            }
            self.socket.write(allowed).await?;
            transfers = rest;
        }
        Ok(())
    }

    async fn wait_until(&mut self, is_done: impl Fn(&State) -> bool) -> Result<(), Error> {
        loop {
            self.take_frames(|_| Ok(()))?;
            if is_done(&self.state) {
                return Ok(());
            }
            self.socket.read().await?;
        }
    }

    /// Waits for input, unless a write that waited for credit has already read outcomes.
    pub async fn read(&mut self) -> Result<(), Error> {
        if self.granted.is_some_and(|(_, time)| time.elapsed() > RENEWAL) {
            self.renew_credit(Vec::new()).await?;
        }
        if self.state.accepted.is_empty() { self.socket.read().await.map(drop) } else { Ok(()) }
    }

    /// Handles a sender's input without waiting.
    pub fn listen(&mut self) -> Result<(), Error> {
        self.socket.try_read()?;
        self.take_frames(|_| Ok(()))
    }

    /// The ranges of delivery ids that were accepted since the last call.
    pub fn take_accepted(&mut self) -> Result<impl Iterator<Item = RangeInclusive<u32>>, Error> {
        self.take_frames(|_| Ok(()))?;
        Ok(self.state.accepted.drain(..))
    }

    /// Takes the bodies of the messages that were read. Each message must have one frame.
    pub fn take_bodies(&mut self, mut each: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        self.take_frames(|message| each(parse(message, Default::default()).map_err(unexpected)?.body))
    }

    /// Handles the frames that were read, and calls `each` with the payload of every frame that completes a message.
    #[inline]
    fn take_frames(&mut self, mut each: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        let state = &mut self.state;
        while let Some(body) = self.socket.take(frame_body).map_err(unexpected)? {
            if body.is_empty() {
                continue;
            }
            let mut reader = Reader::new(body);
            let kind = reader.descriptor().map_err(unexpected)?;
            if kind != descriptor::TRANSFER {
                state.handle(kind, &mut reader).map_err(unexpected)?;
                continue;
            }
            let transfer: Transfer<'_> = reader.fields().map_err(unexpected)?;
            state.next_incoming_id = state.next_incoming_id.wrapping_add(1);
            state.arriving_id = transfer.delivery_id.unwrap_or(state.arriving_id);
            if !transfer.more {
                (state.complete_id, state.delivery_count) =
                    (state.arriving_id, state.delivery_count.wrapping_add(1));
                each(reader.rest())?;
            }
        }
        Ok(())
    }
}

#[inline]
fn frame_body(bytes: &[u8]) -> Result<Option<(&[u8], usize)>, frame::FrameError> {
    Ok(frame::read(bytes, FRAME_MAX as usize)?.map(|frame| (frame.body, frame.size)))
}

/// Receives and counts for consumer `number` of the lane, until an error occurs.
pub async fn consume(
    link: &mut Link,
    lane: &Lane,
    number: usize,
    acknowledge: Acknowledge,
) -> Result<(), Error> {
    let (accepted, mut unsettled) = (Accepted {}.to_bytes(), 0);
    loop {
        let before = link.state.delivery_count;
        link.take_frames(|_| Ok(()))?;
        let count = u64::from(link.state.delivery_count.wrapping_sub(before));
        lane.add_received(number, count);
        unsettled += count;
        if matches!(acknowledge, Acknowledge::Every(every) if unsettled >= every) {
            let last = link.state.complete_id;
            let first = last.wrapping_sub(std::mem::take(&mut unsettled) as u32 - 1);
            let state = Some(Encoded(&accepted));
            let disposition = Disposition {
                role: role::RECEIVER,
                first,
                last: Some(last),
                settled: true,
                state,
                batchable: false,
            };
            link.renew_credit(encoded(&disposition)).await?;
        }
        link.read().await?;
    }
}
