//! A connection with its sessions: sends commands and waits for their results. `pump` dispatches the incoming
//! frames.

use super::incoming::{Assembly, Incoming};
use super::outgoing::{Answer, Outgoing, Sent};
use super::wire::Wire;
use super::{Address, CommandNumber, Delivery, Error, Message, SessionEnd, handshake};
use crate::{LoggedIn, Login};
use fairlead_amqp_0_10::codec::frame::{self, FIRST_SEGMENT, LAST_SEGMENT, Segment};
use fairlead_amqp_0_10::codec::{Composite, SegmentKind};
use fairlead_amqp_0_10::spec::connection::{Close, CloseCode};
use fairlead_amqp_0_10::spec::{execution, message, session};
use fairlead_amqp_0_10::translate::hyphenated;
use fairlead_kernel::Value;
use fairlead_tls::Stream;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// How a connection is opened.
#[derive(Clone, Debug)]
pub struct Options {
    /// The local address to connect from.
    pub source: Option<IpAddr>,
    /// The largest frame that we take, in bytes; at least 4096.
    pub frame_max: u16,
    /// Seconds between the broker's heartbeats, which are answered; 0 for none.
    pub heartbeat: u16,
    /// The program's name, as management shows it.
    pub process: String,
    /// The virtual host; `None` leaves it to the broker, as Qpid's clients do.
    pub virtual_host: Option<String>,
    /// More client properties.
    pub properties: Vec<(String, Value)>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            source: None,
            frame_max: u16::MAX,
            heartbeat: 0,
            process: "fairlead-client".to_owned(),
            virtual_host: None,
            properties: Vec::new(),
        }
    }
}

/// A session of a connection: its channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session(pub(super) u16);

/// What is kept of a session.
#[derive(Debug)]
pub(super) struct SessionState {
    pub(super) name: Vec<u8>,
    pub(super) attached: bool,
    /// Seconds for which the broker keeps it without a connection, once it has said so.
    pub(super) timeout: Option<u32>,
    /// What the broker expects, once it has said so.
    pub(super) expected: Option<Option<u32>>,
    pub(super) outgoing: Outgoing,
    pub(super) incoming: Incoming,
    pub(super) assembly: Assembly,
    pub(super) deliveries: VecDeque<Delivery>,
    pub(super) end: Option<SessionEnd>,
}

impl SessionState {
    pub(super) fn new(name: &[u8]) -> SessionState {
        SessionState {
            name: name.to_vec(),
            attached: false,
            timeout: None,
            expected: None,
            outgoing: Outgoing::default(),
            incoming: Incoming::default(),
            assembly: Assembly::default(),
            deliveries: VecDeque::new(),
            end: None,
        }
    }

    /// Its end, as an error of what was asked of it.
    fn check(&self) -> Result<(), Error> {
        self.end.clone().map_or(Ok(()), |end| Err(Error::Session(end)))
    }
}

/// An open connection. Dropping it closes the socket; [`Connection::close`] says goodbye first.
#[derive(Debug)]
pub struct Connection {
    pub(super) wire: Wire,
    pub(super) sessions: BTreeMap<u16, SessionState>,
    /// Controls that are not whole yet, by channel.
    pub(super) controls: BTreeMap<u16, Assembly>,
    /// Encoded frames that are about to be written.
    pub(super) out: Vec<u8>,
    pub(super) channel_max: u16,
    pub(super) server: Vec<(String, Value)>,
    pub(super) closed: bool,
}

impl Connection {
    /// Connects, logs in and opens the virtual host.
    pub async fn open(address: &Address, options: &Options) -> Result<Connection, Error> {
        let mut connection = Connection::over(Wire::connect(address, options.source).await?);
        handshake::run(&mut connection, address, options, false).await?;
        Ok(connection)
    }

    /// Logs in over the caller's socket, and returns the socket. The host and port of `address` are not used.
    pub async fn log_in(
        stream: Stream,
        address: &Address,
        options: &Options,
        login: Login,
    ) -> Result<LoggedIn, Error> {
        let mut connection = Connection::over(Wire::over(stream));
        let options = Options { heartbeat: login.heartbeat, ..options.clone() };
        let heartbeat = handshake::run(&mut connection, address, &options, login.external).await?;
        let Connection { wire, server, .. } = connection;
        let (unread, frame_max) = (wire.pending().to_vec(), wire.frame_max.into());
        Ok(LoggedIn { stream: wire.into_stream(), unread, frame_max, heartbeat, server })
    }

    fn over(wire: Wire) -> Connection {
        Connection {
            wire,
            sessions: BTreeMap::new(),
            controls: BTreeMap::new(),
            out: Vec::new(),
            channel_max: u16::MAX,
            server: Vec::new(),
            closed: false,
        }
    }

    /// What the broker says of itself: `product`, `version`, ...
    #[must_use]
    pub fn server(&self) -> &[(String, Value)] {
        &self.server
    }

    /// Attaches a new session of that name, which must be unique for the user.
    pub async fn attach(&mut self, name: &[u8]) -> Result<Session, Error> {
        self.attach_new(name, false).await
    }

    /// The same, also if another connection of the user has a session of that name: it is over there.
    pub async fn attach_forced(&mut self, name: &[u8]) -> Result<Session, Error> {
        self.attach_new(name, true).await
    }

    async fn attach_new(&mut self, name: &[u8], force: bool) -> Result<Session, Error> {
        let session = self.attach_state(SessionState::new(name), force)?;
        let point = session::CommandPoint { command_id: Some(0), command_offset: Some(0) };
        self.put_control(session.0, &point);
        self.flush().await?;
        self.await_attached(session).await?;
        Ok(session)
    }

    /// Asks for a session on a free channel.
    pub(super) fn attach_state(&mut self, state: SessionState, force: bool) -> Result<Session, Error> {
        let free = (0..=self.channel_max).find(|channel| !self.sessions.contains_key(channel));
        let channel = free.ok_or_else(|| Error::NoChannel(u32::from(self.channel_max) + 1))?;
        self.put_control(channel, &session::Attach { name: Some(&state.name), force });
        self.sessions.insert(channel, state);
        Ok(Session(channel))
    }

    pub(super) async fn await_attached(&mut self, session: Session) -> Result<(), Error> {
        while !self.state(session)?.attached {
            self.pump().await?;
        }
        Ok(())
    }

    /// Attaches a new session with a random name.
    pub async fn attach_anew(&mut self) -> Result<Session, Error> {
        let name = random_uuid()?;
        self.attach(name.as_bytes()).await
    }

    /// Ends a session.
    pub async fn detach(&mut self, session: Session) -> Result<(), Error> {
        let name = self.state(session)?.name.clone();
        self.put_control(session.0, &session::Detach { name: Some(&name) });
        self.flush().await?;
        while self.sessions.get(&session.0).is_some_and(|state| state.end.is_none()) {
            self.pump().await?;
        }
        self.sessions.remove(&session.0);
        Ok(())
    }

    /// Closes the connection and waits until the broker has agreed.
    pub async fn close(mut self) -> Result<(), Error> {
        let close = Close { reply_code: Some(CloseCode::NORMAL), ..Close::default() };
        self.put_control(0, &close);
        self.flush().await?;
        while !self.closed {
            match self.pump().await {
                Ok(()) => {}
                // A broker may close the socket with its close-ok.
                Err(Error::EndOfStream) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends a command without content; with `sync` the broker tells of its completion at once.
    pub async fn send<C: Composite>(
        &mut self,
        session: Session,
        name: &'static str,
        command: &C,
        sync: bool,
    ) -> Result<CommandNumber, Error> {
        let number = self.number(session, name)?;
        let mut payload = Vec::with_capacity(64);
        frame::put_command_payload(&mut payload, sync, command);
        self.put_command(session, &payload);
        self.state(session)?.outgoing.keep(|| Sent { command: payload, content: None });
        self.flush().await?;
        Ok(number)
    }

    /// Sends a message to an exchange; with `sync` the broker tells of its completion at once.
    pub async fn transfer(
        &mut self,
        session: Session,
        exchange: &str,
        message: &Message,
        sync: bool,
    ) -> Result<CommandNumber, Error> {
        let number = self.number(session, message::Transfer::NAME)?;
        let transfer = message::Transfer {
            destination: Some(exchange),
            // For what comes from a client neither has a meaning yet; the defaults are those of Qpid's.
            accept_mode: Some(message::AcceptMode::NONE),
            acquire_mode: Some(message::AcquireMode::PRE_ACQUIRED),
        };
        let mut payload = Vec::with_capacity(128);
        frame::put_command_payload(&mut payload, sync, &transfer);
        let mut header = Vec::with_capacity(128);
        message.put_header(&mut header);
        self.put_transfer(session, &payload, &header, &message.body);
        let content = || Some((header, message.body.clone()));
        self.state(session)?.outgoing.keep(|| Sent { command: payload, content: content() });
        self.flush().await?;
        Ok(number)
    }

    /// Sends a command and waits until the broker has completed it.
    pub async fn call<C: Composite>(
        &mut self,
        session: Session,
        name: &'static str,
        command: &C,
    ) -> Result<CommandNumber, Error> {
        let number = self.send(session, name, command, true).await?;
        self.wait_for(session, number).await?;
        Ok(number)
    }

    /// Sends a command and waits for its result: code and fields of a struct.
    pub(super) async fn query<C: Composite>(
        &mut self,
        session: Session,
        name: &'static str,
        command: &C,
    ) -> Result<Answer, Error> {
        let number = self.call(session, name, command).await?;
        let answer = self.state(session)?.outgoing.take_answer(number);
        answer
            .ok_or_else(|| Error::Unexpected { found: format!("no result for {name}"), expected: "a result" })
    }

    /// Waits until a command is complete.
    pub async fn wait_for(&mut self, session: Session, number: CommandNumber) -> Result<(), Error> {
        while !self.state(session)?.outgoing.is_complete(number) {
            self.pump().await?;
        }
        Ok(())
    }

    /// Waits until at most so many commands are not known to be complete. Those that were sent without their sync flag
    /// a broker may complete when it likes: [`Connection::sync`] asks it to.
    pub async fn wait_until_outstanding(&mut self, session: Session, most: usize) -> Result<(), Error> {
        while self.state(session)?.outgoing.outstanding() > most {
            self.pump().await?;
        }
        Ok(())
    }

    /// Waits until all commands are complete.
    pub async fn sync(&mut self, session: Session) -> Result<(), Error> {
        self.call(session, execution::Sync::NAME, &execution::Sync).await?;
        self.wait_until_outstanding(session, 0).await
    }

    /// Waits for the next message. Nothing is lost when the wait is given up.
    pub async fn receive(&mut self, session: Session) -> Result<Delivery, Error> {
        loop {
            if let Some(delivery) = self.next_delivery(session)? {
                return Ok(delivery);
            }
            self.pump().await?;
        }
    }

    /// The next message of those that were read.
    pub fn next_delivery(&mut self, session: Session) -> Result<Option<Delivery>, Error> {
        let state = self.sessions.get_mut(&session.0);
        match state.and_then(|state| state.deliveries.pop_front()) {
            Some(delivery) => Ok(Some(delivery)),
            None => self.state(session).map(|_| None),
        }
    }

    /// How many messages were read and not received.
    #[must_use]
    pub fn waiting(&self, session: Session) -> usize {
        self.sessions.get(&session.0).map_or(0, |state| state.deliveries.len())
    }

    /// Tells the broker that deliveries were processed, which gives window credit back. Settling does it too.
    pub async fn complete(&mut self, session: Session, numbers: &[CommandNumber]) -> Result<(), Error> {
        let state = self.state(session)?;
        numbers.iter().for_each(|number| state.incoming.complete(number.0));
        self.put_completed(session.0, false);
        self.flush().await
    }

    /// A session that is there and has not ended.
    pub(super) fn state(&mut self, session: Session) -> Result<&mut SessionState, Error> {
        let Some(state) = self.sessions.get_mut(&session.0) else {
            return Err(Error::Session(SessionEnd::Detached(None)));
        };
        state.check()?;
        Ok(state)
    }

    fn number(&mut self, session: Session, name: &'static str) -> Result<CommandNumber, Error> {
        Ok(self.state(session)?.outgoing.push(name))
    }

    pub(super) fn put_command(&mut self, session: Session, payload: &[u8]) {
        self.put_segment(session, SegmentKind::Command, FIRST_SEGMENT | LAST_SEGMENT, payload);
    }

    pub(super) fn put_transfer(&mut self, session: Session, command: &[u8], header: &[u8], body: &[u8]) {
        self.put_segment(session, SegmentKind::Command, FIRST_SEGMENT, command);
        if body.is_empty() {
            self.put_segment(session, SegmentKind::Header, LAST_SEGMENT, header);
        } else {
            self.put_segment(session, SegmentKind::Header, 0, header);
            self.put_segment(session, SegmentKind::Body, LAST_SEGMENT, body);
        }
    }

    fn put_segment(&mut self, session: Session, kind: SegmentKind, flags: u8, payload: &[u8]) {
        let segment = Segment { kind, channel: session.0, flags };
        frame::put_segment(&mut self.out, segment, self.wire.frame_max, payload);
    }

    pub(super) fn put_control<C: Composite>(&mut self, channel: u16, control: &C) {
        frame::put_control(&mut self.out, channel, self.wire.frame_max, control);
    }

    pub(super) fn put_completed(&mut self, channel: u16, timely_reply: bool) {
        let Some(state) = self.sessions.get(&channel) else { return };
        let set = state.incoming.completed();
        self.put_control(channel, &session::Completed { commands: Some(set.as_set()), timely_reply });
    }

    /// Writes what was put. When that fails, the broker's reason may wait to be read.
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        let out = std::mem::take(&mut self.out);
        let Err(error) = self.wire.write(&out).await else { return Ok(()) };
        while let Ok(true) = self.wire.try_read() {}
        self.sort().and(Err(error))
    }
}

/// A random UUID (version 4) as text.
///
/// # Errors
/// [`Error::Randomness`]
pub fn random_uuid() -> Result<String, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::Randomness)?;
    let number = u128::from_be_bytes(bytes) & !(0xf << 76) & !(0x3 << 62) | (4 << 76) | (2 << 62);
    Ok(hyphenated(number.to_be_bytes()))
}
