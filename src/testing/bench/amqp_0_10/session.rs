//! The client's session on a socket. Deliveries are counted in the read buffer, without copying their content.

use super::{CHANNEL, Scram};
use crate::flow::{Acknowledge, Lane};
use crate::wire::Credit;
use fairlead_amqp_0_10::codec::{SequenceSetBuffer, frame};
use fairlead_amqp_0_10::spec::message::{Accept, AcceptMode, AcquireMode, CreditUnit, Flow, Subscribe};
use fairlead_client::amqp_0_10::{
    self as client, Connection, Credentials, Event, Handshake, Limits, Options, SessionState, UNLIMITED,
};
use fairlead_client::{Address, Error, Login, Socket};
use std::fmt::Display;

/// An attached session. Dropping it closes the socket.
#[derive(Debug)]
pub struct Session {
    pub socket: Socket,
    pub state: SessionState,
    /// The agreed largest frame, in bytes, its header included.
    pub frame_max: u16,
    /// The session's frames that are not written yet.
    out: Vec<u8>,
}

fn unexpected(found: impl Display) -> Error {
    Error::Unexpected { found: format!("an error ({found})"), expected: "a working AMQP 0-10 session" }
}

fn options(address: &Address) -> Options {
    Options { virtual_host: Some(address.vhost.clone()), ..Options::default() }
}

impl Session {
    /// Connects, logs in with SASL PLAIN or EXTERNAL and attaches a session of that name.
    pub async fn open(address: &Address, name: &str) -> Result<Self, Error> {
        let (stream, options) = (address.connect(None).await?, options(address));
        let Address { host, port, user, password, tls, .. } = address.clone();
        let credentials = (address.login().0 == "PLAIN").then_some(Credentials { user, password });
        let address = client::Address { host, port, credentials, tls };
        let login =
            Connection::log_in(stream, &address, &options, Login::default()).await.map_err(unexpected)?;
        let (frame_max, mut out) = (login.frame_max.try_into().unwrap_or(u16::MAX), Vec::new());
        let limits = Limits { header: 0, body: 0, skips_content: true, ..Limits::default() };
        let state = SessionState::begin(name.as_bytes(), CHANNEL, frame_max, limits, &mut out);
        let mut session = Self { socket: Socket::new(login.stream, login.unread), state, frame_max, out };
        session.wait_until(SessionState::is_attached).await?;
        Ok(session)
    }

    /// Connects, logs in with SCRAM-SHA-256, opens the virtual host and closes the connection.
    pub async fn visit(address: &Address, scram: &Scram) -> Result<(), Error> {
        let (stream, options) = (address.connect(None).await?, options(address));
        let wrong = |found, expected| client::Error::Unexpected { found, expected };
        let visit = async {
            let (nonce, mut verifier) = (client::random_uuid()?, String::new());
            let mut login =
                Handshake::start(stream, &options, ("SCRAM-SHA-256", &scram.first(&nonce))).await?;
            let prove = |found: String| {
                let last;
                (last, verifier) = scram.last(&nonce, &found).ok_or(wrong(found, "SCRAM's server-first"))?;
                Ok(last)
            };
            login.answer(prove).await?;
            let proof = "its proof that it knows the password";
            login.answer(|found| (found == verifier).then(String::new).ok_or(wrong(found, proof))).await?;
            login.open(&options).await?.close().await
        };
        visit.await.map_err(unexpected)
    }

    /// Subscribes to a queue; with a prefetch its messages are to be accepted, and that is its window.
    pub async fn subscribe(&mut self, queue: &str, credit: Credit) -> Result<(), Error> {
        let (accept_mode, messages) = match credit {
            Credit::Unbounded => (Some(AcceptMode::NONE), UNLIMITED),
            Credit::Prefetch(window) => (Some(AcceptMode::EXPLICIT), window.into()),
        };
        let (queue, destination, acquire_mode) =
            (Some(queue), Some("bench"), Some(AcquireMode::PRE_ACQUIRED));
        let subscribe = Subscribe { queue, destination, accept_mode, acquire_mode, ..Subscribe::default() };
        let number = self.state.send(&subscribe, false, &mut self.out);
        self.wait_until(|state| state.first_incomplete() > number).await?;
        for (unit, value) in [(CreditUnit::BYTE, UNLIMITED), (CreditUnit::MESSAGE, messages)] {
            let flow = Flow { destination, unit: Some(unit), value: Some(value) };
            self.state.send(&flow, false, &mut self.out);
        }
        self.flush().await
    }

    async fn wait_until(&mut self, is_done: impl Fn(&SessionState) -> bool) -> Result<(), Error> {
        while !is_done(&self.state) {
            self.read().await?;
            self.take_frames(|_| Err(unexpected("a message without credit")))?;
        }
        Ok(())
    }

    /// Handles the frames that were read. Calls `each` with the payload of the last frame of every message, and returns
    /// the number of messages. The end of the session or the connection is an error.
    #[inline]
    pub fn take_frames(&mut self, mut each: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<u32, Error> {
        let mut count = 0;
        while let Some(frame) =
            self.socket.take(|it| frame::decode(it, self.frame_max)).map_err(unexpected)?
        {
            match self.state.receive(&frame, &mut self.out) {
                Ok(Some(Event::Transfer(..))) => {
                    count += 1;
                    each(frame.payload)?;
                }
                Ok(Some(Event::Ended(end, _))) => return Err(unexpected(end)),
                Ok(_) => {}
                Err(error) => return Err(unexpected(error)),
            }
        }
        Ok(count)
    }

    /// Writes the session's frames, and waits for input.
    pub async fn read(&mut self) -> Result<(), Error> {
        self.flush().await?;
        self.socket.read().await.map(drop)
    }

    /// Writes the session's frames, followed by encoded transfers.
    pub async fn write(&mut self, transfers: &[u8]) -> Result<(), Error> {
        self.flush().await?;
        self.socket.write(transfers).await
    }

    async fn flush(&mut self) -> Result<(), Error> {
        if self.out.is_empty() { Ok(()) } else { self.socket.write(&std::mem::take(&mut self.out)).await }
    }
}

/// Receives and counts for consumer `number` of the lane. Ends with an error only.
pub async fn consume(
    session: &mut Session,
    lane: &Lane,
    number: usize,
    acknowledge: Acknowledge,
) -> Result<(), Error> {
    // Numbers of transfers: the next one, and the first that was not accepted.
    let (mut next, mut first) = (0u64, 0u64);
    loop {
        let count = u64::from(session.take_frames(|_| Ok(()))?);
        lane.add_received(number, count);
        next += count;
        if let Some(span) = acknowledge.span(next - first) {
            while first < next {
                let mut set = SequenceSetBuffer::default();
                set.push(first as u32, (first + span - 1) as u32);
                session.state.send(&Accept { transfers: Some(set.as_set()) }, false, &mut session.out);
                first += span;
            }
            // The completion moves the window.
            session.state.complete_all(&mut session.out);
        }
        session.read().await?;
    }
}
