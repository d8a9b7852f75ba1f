//! A client for tests. It sends encoded frames, to a connection whose engine agrees to everything.

use crate::codec::frame::{self, ALONE, Segment, put_command, put_command_payload, put_control, put_segment};
use crate::codec::{Composite, SegmentKind};
use crate::connection::{
    Attachment, Batch, Connection, ConnectionConfig, DetachedSession, Peer, SaslMechanism, SessionEvent,
};
use crate::spec::connection::{Open, StartOk, TuneOk};
use crate::spec::message::{DeliveryProperties, Transfer};
use crate::spec::session::Attach;
use crate::translate::HEAD_READER;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConnectionId, SessionId, Time};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Event, Reply, Request};
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::sync::Arc;

pub(super) struct TestClient {
    pub(super) connection: Connection,
    /// The requests to the engine, in order.
    pub(super) requests: Vec<Request>,
    /// What was published: exchange, key, body and number.
    pub(super) published: Vec<(String, String, Vec<u8>, Option<u64>)>,
    /// The header segments of what was published.
    pub(super) heads: Vec<Vec<u8>>,
    /// The next answers of the engine. After them come the usual ones.
    pub(super) script: Vec<Result<Reply, fairlead_kernel::Refusal>>,
    pub(super) output: Output,
    /// The names of attached sessions, by channel.
    pub(super) names: BTreeMap<u16, Box<[u8]>>,
    /// A detached session, which the next attach resumes.
    pub(super) kept: Option<Box<DetachedSession>>,
}

/// A received frame: channel, code of its control or command, and the bytes after the code.
pub(super) type Sent = (u16, u16, Vec<u8>);

impl TestClient {
    /// A client with an open connection and a session on channel 1.
    pub(super) fn open() -> TestClient {
        TestClient::resuming(None)
    }

    /// A client like that of [`TestClient::open`], which resumes `session` if it is given.
    pub(super) fn resuming(session: Option<Box<DetachedSession>>) -> TestClient {
        let mut client = TestClient::begun(SaslMechanism::Anonymous);
        client.control(0, &StartOk { mechanism: Some("ANONYMOUS"), ..StartOk::default() });
        client.control(0, &TuneOk { channel_max: Some(10), ..TuneOk::default() });
        client.control(0, &Open::default());
        assert!(client.connection.is_open());
        client.output = Output::default();
        let resumes = session.is_some();
        client.kept = session;
        client.control(1, &Attach { name: Some(b"s"), force: false });
        client.requests.clear();
        if !resumes {
            client.output = Output::default();
        }
        client
    }

    /// A client that has received connection.start, which offered this mechanism.
    pub(super) fn begun(mechanism: SaslMechanism) -> TestClient {
        let config = ConnectionConfig { mechanisms: vec![mechanism], ..ConnectionConfig::default() };
        let readers = HeadReaders::uniform(&HEAD_READER);
        let peer = Peer { connection: ConnectionId(9), loopback: true, encrypted: false, nonce: 7 };
        let connection = Connection::new(Arc::new(config), readers, peer, Time(0));
        TestClient {
            connection,
            requests: Vec::new(),
            published: Vec::new(),
            heads: Vec::new(),
            script: Vec::new(),
            output: Output::default(),
            names: BTreeMap::new(),
            kept: None,
        }
    }

    pub(super) fn control<C: Composite>(&mut self, channel: u16, control: &C) {
        let mut bytes = Vec::new();
        put_control(&mut bytes, channel, u16::MAX, control);
        self.bytes(&bytes);
    }

    pub(super) fn command<C: Composite>(&mut self, channel: u16, command: &C) {
        let mut bytes = Vec::new();
        put_command(&mut bytes, channel, u16::MAX, command);
        self.bytes(&bytes);
    }

    /// Encodes a transfer to the default exchange with this key, and with `body` if it is given.
    pub(super) fn transfer(channel: u16, key: &str, body: Option<&[u8]>) -> Vec<u8> {
        let mut bytes = Vec::new();
        let segment = |kind, flags| Segment { kind, channel, flags };
        let mut payload = Vec::new();
        put_command_payload(&mut payload, true, &Transfer::default());
        put_segment(&mut bytes, segment(SegmentKind::Command, frame::FIRST_SEGMENT), 4096, &payload);
        let properties = DeliveryProperties { routing_key: Some(key), ..DeliveryProperties::default() };
        let mut header = Vec::new();
        properties.put(&mut header);
        let last = if body.is_none() { frame::LAST_SEGMENT } else { 0 };
        put_segment(&mut bytes, segment(SegmentKind::Header, last), 4096, &header);
        if let Some(body) = body {
            put_segment(&mut bytes, segment(SegmentKind::Body, frame::LAST_SEGMENT), 4096, body);
        }
        bytes
    }

    /// Sends bytes that arrive in one read.
    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        let mut batch = Batch::default();
        let mut rest = bytes;
        loop {
            let fault = match frame::decode(rest, self.connection.frame_max()) {
                Ok(None) => break,
                Ok(Some((found, length))) => {
                    rest = &rest[length..];
                    self.connection.handle_frame(found, Time(1), &mut batch).err()
                }
                Err(error) => {
                    rest = &[];
                    Some(error.into())
                }
            };
            self.flush(&mut batch);
            if let Some(error) = fault {
                self.connection.handle_error(error, Time(1));
                self.flush(&mut batch);
            }
        }
        assert!(rest.is_empty(), "tests give whole frames");
        self.connection.finish_batch(&mut batch);
        self.connection.transmit(&mut self.output);
    }

    /// Sends bytes that arrive in one read. As in the broker, whole transfers take the faster way.
    pub(super) fn walk(&mut self, bytes: &[u8]) {
        let mut batch = Batch::default();
        let mut rest = bytes;
        loop {
            let taken = self.connection.decode_publishes(rest, Time(1), &mut batch, 512);
            rest = &rest[taken..];
            let Some((found, length)) = frame::decode(rest, self.connection.frame_max()).unwrap() else {
                break;
            };
            rest = &rest[length..];
            let fault = self.connection.handle_frame(found, Time(1), &mut batch).err();
            if fault.is_some() || self.connection.has_request() {
                self.flush(&mut batch);
            }
            if let Some(error) = fault {
                self.connection.handle_error(error, Time(1));
                self.flush(&mut batch);
            }
        }
        self.flush(&mut batch);
        self.connection.finish_batch(&mut batch);
        self.connection.transmit(&mut self.output);
    }

    fn flush(&mut self, batch: &mut Batch<'_>) {
        let mut confirms = Vec::new();
        let mut take = |publish: &fairlead_kernel::session::Publish<'_>| {
            let body = match publish.message.body {
                fairlead_kernel::message::Body::Slice(slice) => slice.to_vec(),
                fairlead_kernel::message::Body::Segments(segments) => segments.concat(),
            };
            let (exchange, key) = (publish.message.exchange, publish.message.routing_key);
            self.heads.push(publish.message.head.to_vec());
            self.published.push((exchange.to_owned(), key.to_owned(), body, publish.confirm));
            confirms.extend(publish.confirm.map(|number| (publish.session, number)));
        };
        batch.complete.drain(..).for_each(|publish| take(&publish));
        while let Some(owned) = self.connection.poll_published() {
            take(&owned.as_publish());
        }
        for (session, number) in confirms {
            let event = Event::Confirmed { session, from: number, to: number, accepted: true };
            self.connection.handle_event(event, Time(1));
        }
        while let Some((session, request)) = self.connection.poll_request() {
            let usual = usual_answer(&request);
            self.requests.push(request);
            let Some(usual) = usual else { continue };
            let result = if self.script.is_empty() { Ok(usual) } else { self.script.remove(0) };
            self.connection.handle_event(Event::Reply { session, result }, Time(1));
        }
        while let Some(event) = self.connection.poll_session() {
            self.session(event);
        }
        while let Some((_, request)) = self.connection.poll_request() {
            self.requests.push(request);
        }
    }

    /// Answers as the registry of sessions would.
    fn session(&mut self, event: SessionEvent) {
        match event {
            SessionEvent::Attach { channel, name, .. } => {
                let attachment = match self.kept.take() {
                    Some(session) => Attachment::Resumed(session),
                    None if self.names.values().any(|taken| *taken == name) => Attachment::Busy,
                    None => Attachment::Fresh,
                };
                if !matches!(attachment, Attachment::Busy) {
                    self.names.insert(channel, name);
                }
                assert!(self.connection.attached(attachment).is_ok());
            }
            SessionEvent::Kept { .. } => {}
            SessionEvent::Detached { channel, session } => {
                self.names.remove(&channel);
                self.kept = Some(session);
            }
            SessionEvent::Ended { channel } => drop(self.names.remove(&channel)),
        }
    }

    /// Carries out requests that events have caused.
    pub(super) fn settle(&mut self) {
        self.flush(&mut Batch::default());
        self.connection.transmit(&mut self.output);
    }

    /// Drops the protocol header from the output, because it is no frame.
    pub(super) fn sent_behind_header(&mut self) {
        self.connection.transmit(&mut self.output);
        self.output = Output::default();
    }

    /// Returns the frames that were received since the last call. Each holds a whole segment.
    pub(super) fn sent(&mut self) -> Vec<Sent> {
        self.connection.transmit(&mut self.output);
        let mut slices = [IoSlice::new(&[]); 8];
        let filled = self.output.slices(&mut slices);
        let bytes: Vec<u8> = slices[..filled].iter().flat_map(|slice| slice.to_vec()).collect();
        self.output = Output::default();
        let (mut sent, mut rest) = (Vec::new(), &bytes[..]);
        while let Some((found, length)) = frame::decode(rest, u16::MAX).unwrap() {
            rest = &rest[length..];
            if found.flags == ALONE || found.kind == SegmentKind::Command {
                let code = u16::from_be_bytes([found.payload[0], found.payload[1]]);
                let behind = if found.kind == SegmentKind::Command { 4 } else { 2 };
                sent.push((found.channel, code, found.payload[behind..].to_vec()));
            } else {
                sent.push((found.channel, found.kind as u16, found.payload.to_vec()));
            }
        }
        sent
    }
}

fn usual_answer(request: &Request) -> Option<Reply> {
    match request {
        Request::OpenSession
        | Request::Settle { .. }
        | Request::Grant { .. }
        | Request::SetSessionWindow { .. } => None,
        Request::Authenticate { user, .. } => Some(Reply::Authenticated { user: user.clone() }),
        Request::DescribeQueue { .. } => Some(Reply::QueueDescribed(None)),
        Request::DescribeExchange { .. } => Some(Reply::ExchangeDescribed(None)),
        _ => Some(Reply::Done),
    }
}

/// The session that all tests use.
pub(super) const SESSION: SessionId = SessionId(1);
