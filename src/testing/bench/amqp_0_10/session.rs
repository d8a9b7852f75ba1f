//! A connection with one session, on channel 1.

use super::{CHANNEL, Scram, unreadable};
use fairlead_amqp_0_10::codec::frame::{self, put_command, put_control, split_command};
use fairlead_amqp_0_10::codec::protocol_header::PROTOCOL_HEADER;
use fairlead_amqp_0_10::codec::{Composite, Frame, SegmentKind};
use fairlead_amqp_0_10::spec::connection::{Close, CloseCode, Open, SecureOk, StartOk, TuneOk};
use fairlead_amqp_0_10::spec::session::{Attach, CommandPoint};
use fairlead_amqp_0_10::spec::{Command, Control};
use fairlead_client::amqp_0_10::random_uuid;
use fairlead_client::{Address, Error, Socket};
use std::io;

/// An attached session. Dropping it closes the socket.
#[derive(Debug)]
pub struct Session {
    socket: Socket,
    frame_max: u16,
    /// The number of our next command.
    next: u32,
}

impl Session {
    /// Connects, logs in with SASL PLAIN or EXTERNAL and attaches a session of that name.
    pub async fn open(address: &Address, name: &str) -> Result<Self, Error> {
        let mut session = Self::connect(address).await?;
        let (mechanism, response) = address.login();
        session.start_ok(mechanism, &response).await?;
        session.tune_and_open(address).await?;
        session.control(CHANNEL, &Attach { name: Some(name.as_bytes()), force: false }).await?;
        let first = CommandPoint { command_id: Some(0), command_offset: Some(0) };
        session.control(CHANNEL, &first).await?;
        session
            .await_control("session.attached", |control| {
                matches!(control, Control::SessionAttached(_)).then_some(())
            })
            .await?;
        Ok(session)
    }

    /// Connects, logs in with SCRAM-SHA-256, opens the virtual host and closes the connection.
    pub async fn visit(address: &Address, scram: &Scram) -> Result<(), Error> {
        let mut session = Self::connect(address).await?;
        let nonce = random_uuid()
            .map_err(|error| Error::Io { action: "make a nonce", source: io::Error::other(error) })?;
        session.start_ok("SCRAM-SHA-256", &scram.first(&nonce)).await?;
        let found = session.challenge().await?;
        let Some((last, verifier)) = scram.last(&nonce, &found) else {
            return Err(Error::Unexpected { found, expected: "SCRAM's server-first" });
        };
        session.control(0, &SecureOk { response: Some(last.as_bytes()) }).await?;
        let found = session.challenge().await?;
        if found != verifier {
            return Err(Error::Unexpected { found, expected: "its proof that it knows the password" });
        }
        session.control(0, &SecureOk { response: Some(&[]) }).await?;
        session.tune_and_open(address).await?;
        session.control(0, &Close { reply_code: Some(CloseCode::NORMAL), reply_text: None }).await?;
        let closed = |control: &Control<'_>| matches!(control, Control::ConnectionCloseOk(_)).then_some(());
        session.await_control("connection.close-ok", closed).await
    }

    async fn connect(address: &Address) -> Result<Self, Error> {
        let stream = address.connect(None).await?;
        let mut session = Self { socket: Socket::new(stream, Vec::new()), frame_max: u16::MAX, next: 0 };
        session.write(&PROTOCOL_HEADER).await?;
        session.take_header().await?;
        Ok(session)
    }

    async fn take_header(&mut self) -> Result<(), Error> {
        let header = loop {
            match self.socket.take(|bytes| Ok::<_, Error>(bytes.first_chunk().map(|it| (*it, it.len()))))? {
                Some(header) => break header,
                None => self.read().await?,
            }
        };
        match header {
            PROTOCOL_HEADER => Ok(()),
            header => Err(Error::Unexpected {
                found: format!("the header {header:?}"),
                expected: "that of AMQP 0-10",
            }),
        }
    }

    async fn start_ok(&mut self, mechanism: &str, response: &str) -> Result<(), Error> {
        let (mechanism, response) = (Some(mechanism), Some(response.as_bytes()));
        let start_ok = StartOk { client_properties: None, mechanism, response, locale: Some("en_US") };
        self.control(0, &start_ok).await
    }

    async fn challenge(&mut self) -> Result<String, Error> {
        self.await_control("connection.secure", |control| {
            let Control::ConnectionSecure(secure) = control else { return None };
            Some(String::from_utf8_lossy(secure.challenge.unwrap_or_default()).into_owned())
        })
        .await
    }

    async fn tune_and_open(&mut self, address: &Address) -> Result<(), Error> {
        let (channel_max, frame_max) = self
            .await_control("connection.tune", |control| match control {
                Control::ConnectionTune(tune) => Some((tune.channel_max, tune.max_frame_size)),
                _ => None,
            })
            .await?;
        let max_frame_size = frame_max.unwrap_or(u16::MAX);
        let tune_ok = TuneOk { channel_max, max_frame_size: Some(max_frame_size), heartbeat: None };
        self.control(0, &tune_ok).await?;
        let open = Open { virtual_host: Some(&address.vhost), ..Open::default() };
        self.control(0, &open).await?;
        self.await_control("connection.open-ok", |control| {
            matches!(control, Control::ConnectionOpenOk(_)).then_some(())
        })
        .await?;
        self.frame_max = max_frame_size;
        Ok(())
    }

    /// The agreed largest frame, in bytes, its header included.
    pub fn frame_max(&self) -> u16 {
        self.frame_max
    }

    /// Sends a control.
    pub async fn control(&mut self, channel: u16, control: &impl Composite) -> Result<(), Error> {
        let mut bytes = Vec::new();
        put_control(&mut bytes, channel, self.frame_max, control);
        self.write(&bytes).await
    }

    /// Sends a command that is not waited for.
    pub async fn send(&mut self, command: &impl Composite) -> Result<(), Error> {
        let mut bytes = Vec::new();
        put_command(&mut bytes, CHANNEL, self.frame_max, command);
        self.next = self.next.wrapping_add(1);
        self.write(&bytes).await
    }

    /// Sends a command and waits until it is complete.
    pub async fn call(&mut self, command: &impl Composite) -> Result<(), Error> {
        let number = self.next;
        self.send(command).await?;
        self.await_control("session.completed", |control| {
            let Control::SessionCompleted(completed) = control else { return None };
            let mut ranges = completed.commands.unwrap_or_default().ranges();
            ranges.any(|(first, last)| (first..=last).contains(&number)).then_some(())
        })
        .await
    }

    /// Waits for a control that `wanted` finds something in; what comes before it is passed over.
    async fn await_control<T>(
        &mut self,
        expected: &'static str,
        wanted: impl Fn(&Control<'_>) -> Option<T>,
    ) -> Result<T, Error> {
        loop {
            while let Some(frame) = self.next_frame()? {
                if frame.kind == SegmentKind::Control {
                    let control = decode_control(frame.payload)?;
                    if let Some(found) = wanted(&control) {
                        return Ok(found);
                    }
                } else if frame.kind != SegmentKind::Command {
                    return Err(Error::Unexpected { found: "a message".to_owned(), expected });
                }
            }
            self.read().await?;
        }
    }

    /// Takes the next complete frame from what was read. What ends the session or the connection is an error here.
    #[inline]
    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, Error> {
        let frame = self.socket.take(|bytes| frame::decode(bytes, self.frame_max));
        let Some(frame) = frame.map_err(unreadable)? else { return Ok(None) };
        match frame.kind {
            SegmentKind::Header | SegmentKind::Body => Ok(Some(frame)),
            SegmentKind::Control | SegmentKind::Command => refuse_end(&frame).map(|()| Some(frame)),
        }
    }

    /// Waits until the broker has sent something and reads it.
    pub async fn read(&mut self) -> Result<(), Error> {
        self.socket.read().await.map(drop)
    }

    /// Reads what has come, without waiting; false if nothing has.
    pub fn try_read(&mut self) -> Result<bool, Error> {
        Ok(self.socket.try_read()?.is_some())
    }

    /// Writes encoded frames, all of them.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.socket.write(bytes).await
    }
}

/// The control in a frame's payload.
pub fn decode_control(payload: &[u8]) -> Result<Control<'_>, Error> {
    let (code, fields) = payload.split_at_checked(2).unwrap_or_default();
    let code = code.first_chunk().map_or(0, |code| u16::from_be_bytes(*code));
    Control::decode(code, fields).map_err(unreadable)
}

/// An error if a control or command ends the session or the connection; it says why.
fn refuse_end(frame: &Frame<'_>) -> Result<(), Error> {
    let found = if frame.kind == SegmentKind::Control {
        match decode_control(frame.payload)? {
            end @ (Control::ConnectionClose(_) | Control::SessionDetach(_) | Control::SessionDetached(_)) => {
                format!("{end:?}")
            }
            _ => return Ok(()),
        }
    } else {
        let (code, _, fields) = split_command(frame.payload).map_err(unreadable)?;
        match Command::decode(code, fields).map_err(unreadable)? {
            Command::ExecutionException(exception) => format!("{exception:?}"),
            _ => return Ok(()),
        }
    };
    Err(Error::Unexpected { found, expected: "a session that goes on" })
}
