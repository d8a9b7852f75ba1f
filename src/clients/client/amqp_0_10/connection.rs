//! A connection with its sessions: sends commands and waits for their results. `pump` dispatches the incoming
//! frames.

use super::incoming::Assembly;
use super::wire::Wire;
use super::{Address, Answer, CommandNumber, Delivery, Error, Message, SessionEnd, SessionState, handshake};
use crate::{LoggedIn, Login};
use fairlead_amqp_0_10::codec::{Composite, frame};
use fairlead_amqp_0_10::spec::connection::{Close, CloseCode};
use fairlead_amqp_0_10::spec::{execution, session};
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

/// A session, with the input that is buffered for its user.
#[derive(Debug, Default)]
pub(super) struct Slot {
    pub(super) name: Vec<u8>,
    pub(super) state: SessionState,
    /// Seconds for which the broker keeps it without a connection, once it has said so.
    pub(super) timeout: Option<u32>,
    /// What the broker expects, once it has said so.
    pub(super) expected: Option<Option<u32>>,
    pub(super) deliveries: VecDeque<Delivery>,
    pub(super) end: Option<SessionEnd>,
}

/// An open connection. Dropping it closes the socket; [`Connection::close`] says goodbye first.
#[derive(Debug)]
pub struct Connection {
    pub(super) wire: Wire,
    pub(super) sessions: BTreeMap<u16, Slot>,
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
        let (unread, frame_max) = (wire.socket.inbox.pending().to_vec(), wire.frame_max.into());
        Ok(LoggedIn { stream: wire.socket.stream, unread, frame_max, heartbeat, server })
    }

    pub(super) fn over(wire: Wire) -> Connection {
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
        let session = self.attach_slot(Slot { name: name.to_vec(), ..Slot::default() }, force)?;
        self.with_state(session, |state, out| state.send_from(0, out))?;
        self.flush().await?;
        self.await_attached(session).await?;
        Ok(session)
    }

    /// Asks for a session on a free channel.
    pub(super) fn attach_slot(&mut self, mut slot: Slot, force: bool) -> Result<Session, Error> {
        let free = (0..=self.channel_max).find(|channel| !self.sessions.contains_key(channel));
        let channel = free.ok_or_else(|| Error::NoChannel(u32::from(self.channel_max) + 1))?;
        let attach = session::Attach { name: Some(&slot.name), force };
        slot.state.attach(&attach, channel, self.wire.frame_max, &mut self.out);
        self.sessions.insert(channel, slot);
        Ok(Session(channel))
    }

    pub(super) async fn await_attached(&mut self, session: Session) -> Result<(), Error> {
        while !self.slot(session)?.state.is_attached() {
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
        let name = self.slot(session)?.name.clone();
        self.put_control(session.0, &session::Detach { name: Some(&name) });
        self.flush().await?;
        while self.sessions.get(&session.0).is_some_and(|slot| slot.end.is_none()) {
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
        let number = self.with_state(session, |state, out| state.send_named(name, command, sync, out))?;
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
        let mut header = Vec::with_capacity(128);
        message.put_header(&mut header);
        let body = Some(&message.body[..]).filter(|body| !body.is_empty());
        let number = self.with_state(session, |it, out| it.transfer(exchange, &header, body, sync, out))?;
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
        let answer = self.slot(session)?.state.outgoing.take_answer(number);
        answer
            .ok_or_else(|| Error::Unexpected { found: format!("no result for {name}"), expected: "a result" })
    }

    /// Waits until a command is complete.
    pub async fn wait_for(&mut self, session: Session, number: CommandNumber) -> Result<(), Error> {
        while !self.slot(session)?.state.outgoing.is_complete(number) {
            self.pump().await?;
        }
        Ok(())
    }

    /// Waits until at most so many commands are not known to be complete. Those that were sent without their sync flag
    /// a broker may complete when it likes: [`Connection::sync`] asks it to.
    pub async fn wait_until_outstanding(&mut self, session: Session, most: usize) -> Result<(), Error> {
        while self.slot(session)?.state.outgoing.outstanding() > most {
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
        let slot = self.sessions.get_mut(&session.0);
        match slot.and_then(|slot| slot.deliveries.pop_front()) {
            Some(delivery) => Ok(Some(delivery)),
            None => self.slot(session).map(|_| None),
        }
    }

    /// How many messages were read and not received.
    #[must_use]
    pub fn waiting(&self, session: Session) -> usize {
        self.sessions.get(&session.0).map_or(0, |slot| slot.deliveries.len())
    }

    /// Tells the broker that deliveries were processed, which gives window credit back. Settling does it too.
    pub async fn complete(&mut self, session: Session, numbers: &[CommandNumber]) -> Result<(), Error> {
        self.with_state(session, |state, out| state.complete(numbers, out))?;
        self.flush().await
    }

    /// A session that is there and has not ended.
    pub(super) fn slot(&mut self, session: Session) -> Result<&mut Slot, Error> {
        live(self.sessions.get_mut(&session.0))
    }

    /// Lets a session that has not ended append frames to the output.
    pub(super) fn with_state<T>(
        &mut self,
        session: Session,
        put: impl FnOnce(&mut SessionState, &mut Vec<u8>) -> T,
    ) -> Result<T, Error> {
        Ok(put(&mut live(self.sessions.get_mut(&session.0))?.state, &mut self.out))
    }

    pub(super) fn put_control<C: Composite>(&mut self, channel: u16, control: &C) {
        frame::put_control(&mut self.out, channel, self.wire.frame_max, control);
    }

    /// Writes what was put. When that fails, the broker's reason may wait to be read.
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        let out = std::mem::take(&mut self.out);
        let Err(error) = self.wire.write(&out).await else { return Ok(()) };
        while let Ok(true) = self.wire.try_read() {}
        self.sort().and(Err(error))
    }
}

fn live(slot: Option<&mut Slot>) -> Result<&mut Slot, Error> {
    let slot = slot.ok_or(Error::Session(SessionEnd::Detached(None)))?;
    slot.end.clone().map_or(Ok(slot), |end| Err(Error::Session(end)))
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
