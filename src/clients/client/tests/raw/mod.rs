//! A raw test client that sends arbitrary frames and reads the responses.

use fairlead_amqp_0_10::codec::frame::{
    self, FIRST_FRAME, FIRST_SEGMENT, HEADER_SIZE, LAST_FRAME, LAST_SEGMENT, put_command_payload,
};
use fairlead_amqp_0_10::codec::protocol_header::PROTOCOL_HEADER;
use fairlead_amqp_0_10::codec::writer::put_uint16;
use fairlead_amqp_0_10::codec::{Composite, SegmentKind};
use fairlead_amqp_0_10::spec::connection::{Close, Open, OpenOk, Start, StartOk, Tune, TuneOk};
use fairlead_amqp_0_10::spec::execution::Exception;
use fairlead_amqp_0_10::spec::message::{DeliveryProperties, Transfer};
use fairlead_amqp_0_10::spec::session::{Attach, Attached, Completed, Detached};
use fairlead_tests::Broker;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// How long an answer may take: one that does not come fails its test.
const PATIENCE: Duration = Duration::from_secs(20);
const SEGMENT: u8 = FIRST_FRAME | LAST_FRAME;
const TRACK_CONTROL: u8 = 0;
const TRACK_COMMAND: u8 = 1;

/// A frame that came: its kind, its channel and its payload.
type Came = (SegmentKind, u16, Vec<u8>);

/// See the module's text.
pub struct Raw {
    stream: TcpStream,
    buffer: Vec<u8>,
    last_code: Option<u16>,
}

impl Raw {
    /// Behind connection.start.
    pub fn connect(broker: &Broker) -> Raw {
        let mut stream = TcpStream::connect(("127.0.0.1", broker.amqp_port())).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(&PROTOCOL_HEADER).unwrap();
        let mut raw = Raw { stream, buffer: Vec::new(), last_code: None };
        let mut header = [0; 8];
        raw.stream.read_exact(&mut header).unwrap();
        assert_eq!(header, PROTOCOL_HEADER);
        raw.until(Start::CODE, None);
        raw
    }

    /// Behind connection.open-ok.
    pub fn open(broker: &Broker) -> Raw {
        let mut raw = Raw::connect(broker);
        raw.control(0, &StartOk { mechanism: Some("ANONYMOUS"), ..StartOk::default() });
        raw.until(Tune::CODE, None);
        raw.control(0, &TuneOk { channel_max: Some(u16::MAX - 1), ..TuneOk::default() });
        raw.control(0, &Open::default());
        raw.until(OpenOk::CODE, None);
        raw
    }

    /// Attach, and wait for the answer.
    pub fn attach(&mut self, channel: u16, name: &[u8]) {
        self.ask_attach(channel, name);
        self.await_attached(channel);
    }

    /// Waits for the reply to an attach.
    pub fn await_attached(&mut self, channel: u16) {
        self.until(Attached::CODE, Some(channel));
    }

    /// Attach.
    pub fn ask_attach(&mut self, channel: u16, name: &[u8]) {
        self.control(channel, &Attach { name: Some(name), force: false });
    }

    /// One control.
    pub fn control<C: Composite>(&mut self, channel: u16, control: &C) {
        let mut payload = Vec::new();
        put_uint16(&mut payload, C::CODE);
        control.encode(&mut payload);
        self.frame(SegmentKind::Control, FIRST_SEGMENT | LAST_SEGMENT | SEGMENT, channel, &payload);
    }

    /// One command without content.
    pub fn command<C: Composite>(&mut self, channel: u16, command: &C) {
        let payload = self.payload(command);
        self.frame(SegmentKind::Command, FIRST_SEGMENT | LAST_SEGMENT | SEGMENT, channel, &payload);
    }

    /// A transfer by the default exchange.
    pub fn transfer(&mut self, channel: u16, key: &str, body: &[u8]) {
        let transfer = self.payload(&Transfer::default());
        self.frame(SegmentKind::Command, FIRST_SEGMENT | SEGMENT, channel, &transfer);
        let properties = DeliveryProperties { routing_key: Some(key), ..DeliveryProperties::default() };
        let mut header = Vec::new();
        properties.put(&mut header);
        self.frame(SegmentKind::Header, SEGMENT, channel, &header);
        self.frame(SegmentKind::Body, SEGMENT | LAST_SEGMENT, channel, body);
    }

    /// The payload of a command's segment.
    pub fn payload<C: Composite>(&self, command: &C) -> Vec<u8> {
        let mut payload = Vec::new();
        put_command_payload(&mut payload, false, command);
        payload
    }

    /// Any frame. A peer that has closed meanwhile says so when it is read.
    pub fn frame(&mut self, kind: SegmentKind, flags: u8, channel: u16, payload: &[u8]) {
        let [l0, l1] = u16::try_from(HEADER_SIZE + payload.len()).unwrap().to_be_bytes();
        let [c0, c1] = channel.to_be_bytes();
        let track = if kind == SegmentKind::Control { TRACK_CONTROL } else { TRACK_COMMAND };
        let mut bytes = vec![flags, kind as u8, l0, l1, 0, track, c0, c1, 0, 0, 0, 0];
        bytes.extend_from_slice(payload);
        let _ = self.stream.write_all(&bytes);
    }

    /// The next frame; `None` at the end of the stream.
    fn next(&mut self) -> Option<Came> {
        loop {
            if let Some((found, length)) = frame::decode(&self.buffer, u16::MAX).unwrap() {
                let came = (found.kind, found.channel, found.payload.to_vec());
                self.buffer.drain(..length);
                return Some(came);
            }
            let mut bytes = [0; 65_536];
            match self.stream.read(&mut bytes) {
                Ok(0) => return None,
                Ok(count) => self.buffer.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return None,
                Err(error) => panic!("nothing comes: {error}"),
            }
        }
    }

    /// Read on until a control or command of that code has come; what is behind its code.
    fn until(&mut self, code: u16, channel: Option<u16>) -> Vec<u8> {
        self.until_any(&[code], channel).unwrap().1
    }

    fn until_any(&mut self, codes: &[u16], channel: Option<u16>) -> Option<(u16, Vec<u8>)> {
        loop {
            let (kind, of, payload) = self.next()?;
            if !matches!(kind, SegmentKind::Control | SegmentKind::Command) {
                continue;
            }
            let code = u16::from_be_bytes([payload[0], payload[1]]);
            let is_it = codes.contains(&code) && channel.is_none_or(|channel| channel == of);
            // Of a class and a number that a control and a command share, the session's are meant.
            let behind = if kind == SegmentKind::Command { 4 } else { 2 };
            if is_it {
                return Some((code, payload[behind..].to_vec()));
            }
        }
    }

    /// The code of the exception on channel 1; `None` if that session answers.
    pub fn exception(&mut self) -> Option<u16> {
        self.has_exception(1).then_some(self.last_code).flatten()
    }

    /// Whether the session has ended with an exception; else it says what is complete.
    pub fn has_exception(&mut self, channel: u16) -> bool {
        self.control(
            channel,
            &fairlead_amqp_0_10::spec::session::Flush { completed: true, ..Default::default() },
        );
        match self.until_any(&[Exception::CODE, Completed::CODE], Some(channel)) {
            Some((Exception::CODE, fields)) => {
                self.last_code = Exception::decode(&fields).unwrap().error_code.map(|code| code.0);
                true
            }
            _ => false,
        }
    }

    /// The code of the last exception.
    pub fn last_code(&self) -> Option<u16> {
        self.last_code
    }

    /// The next that a session says to be complete.
    pub fn completed(&mut self, channel: u16) -> Vec<(u32, u32)> {
        let fields = self.until(Completed::CODE, Some(channel));
        Completed::decode(&fields).unwrap().commands.unwrap_or_default().ranges().collect()
    }

    /// The code of the next session.detached.
    pub fn detached(&mut self) -> Option<u8> {
        let fields = self.until(Detached::CODE, None);
        Detached::decode(&fields).unwrap().code.map(|code| code.0)
    }

    /// The code of connection.close.
    pub fn closed(&mut self) -> Option<u16> {
        let fields = self.until(Close::CODE, None);
        Close::decode(&fields).unwrap().reply_code.map(|code| code.0)
    }
}
