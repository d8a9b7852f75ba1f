//! Plays the client, the driver and the engine for one connection. Confirms and deliveries come only from the test.

use super::transcript::{describe_frame, describe_request};
use crate::codec::{Composite, Encoded, Reader, Writer, frame};
use crate::connection::{Batch, Connection, ConnectionConfig, Peer};
use crate::message::HEAD_READER;
use crate::spec::*;
use fairlead_adapter::{Adapter, Decoded};
use fairlead_kernel::ids::{ConnectionId, ConsumerId, QueueId, Sequence, SessionId, Time};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{
    BindingFound, Delivery, Event, Publish, Reply, Request, SettlementBounds, Transport, Verdict,
};
use fairlead_kernel::{Body, MessageView, Origin};
use std::io::IoSlice;
use std::mem::take;
use std::sync::Arc;

/// The handles of the links, named after the client's role.
pub(super) const RECEIVER: u32 = 0;
pub(super) const SENDER: u32 = 1;
pub(super) const CONTROLLER: u32 = 2;
/// A message with one data section.
pub(super) const MESSAGE: &[u8] = b"\0\x53\x75\xa0\x02ab";
const START: Time = Time(1_000_000_000);

/// The acknowledgement timeout of all queues, in milliseconds.
struct QueueTimeout(Option<u64>);

impl SettlementBounds for QueueTimeout {
    fn shortest(&self) -> Option<u64> {
        self.0
    }

    fn of_queue(&self, _queue: QueueId) -> Option<u64> {
        self.0
    }
}

pub(super) struct TestClient {
    pub(super) connection: Connection,
    /// The channel of the frames that are sent. Frames on other channels are described with their number.
    pub(super) channel: u16,
    /// The session's fields in `begin` and `flow` frames.
    pub(super) window: Flow<'static>,
    pub(super) next_delivery_id: u32,
    pub(super) queue_exists: bool,
    pub(super) queue_timeout: Option<u64>,
    /// Whether replies are left to the test. `unanswered` is then the session of the last request.
    pub(super) withholds_replies: bool,
    pub(super) unanswered: Option<SessionId>,
    /// The session and the confirm number of each publish.
    pub(super) published: Vec<(SessionId, u64)>,
    /// The payloads of all received transfers.
    pub(super) payload: Vec<u8>,
    /// The consumer that gets deliveries, which is the newest one by default.
    pub(super) consumer: (SessionId, ConsumerId),
    acknowledges: bool,
    next_sequence: u64,
    now: Time,
    requests: Vec<String>,
    input: Vec<u8>,
    output: Output,
}

impl TestClient {
    /// A client that has logged in, and has not sent `open` yet.
    pub(super) fn logged_in(configure: impl FnOnce(&mut ConnectionConfig)) -> TestClient {
        let mut config = ConnectionConfig::new(HeadReaders::uniform(&HEAD_READER));
        configure(&mut config);
        let peer = Peer {
            connection: ConnectionId(1),
            transport: Transport::plain(true),
            uses_sasl: true,
            is_websocket: false,
            needs_plain: false,
            nonce: 7,
            next_token: Box::new(|| "token".to_owned()),
        };
        let mut client = TestClient {
            connection: Connection::new(Arc::new(config), peer, START),
            channel: 0,
            window: Flow { incoming_window: 1000, ..Flow::default() },
            next_delivery_id: 0,
            queue_exists: true,
            queue_timeout: None,
            withholds_replies: false,
            unanswered: None,
            published: Vec::new(),
            payload: Vec::new(),
            consumer: (SessionId(0), ConsumerId(0)),
            acknowledges: true,
            next_sequence: 0,
            now: START,
            requests: Vec::new(),
            input: Vec::new(),
            output: Output::default(),
        };
        let init = SaslInit { mechanism: "PLAIN", initial_response: Some(b"\0user\0secret"), hostname: None };
        frame::write(&mut client.input, frame::SASL, 0, &init);
        client.bytes(&frame::AMQP_HEADER).take_output();
        assert!(client.connection.is_authenticated());
        client
    }

    /// A client with a session on channel 0. It accepts only the smallest frames.
    pub(super) fn open_with(configure: impl FnOnce(&mut ConnectionConfig)) -> TestClient {
        let mut client = TestClient::logged_in(configure);
        client.send(&Open { max_frame_size: frame::MIN_MAX_SIZE, ..Open::default() }).take_output();
        client.begin(0);
        client
    }

    pub(super) fn open() -> TestClient {
        TestClient::open_with(|_| {})
    }

    pub(super) fn sending() -> TestClient {
        let mut client = TestClient::open();
        client.attach_sender(Attach::default());
        client
    }

    /// A client with a receiver that has `count` unsettled deliveries and no more credit.
    pub(super) fn receiving(count: u32) -> TestClient {
        let mut client = TestClient::open();
        client.attach_receiver(Attach::default(), None).receive(count);
        client
    }

    pub(super) fn begin(&mut self, channel: u16) -> &mut Self {
        let Flow { incoming_window, next_outgoing_id, .. } = self.window;
        self.on(channel).send(&Begin { incoming_window, next_outgoing_id, ..Begin::default() });
        self.expect(&["begin window=1048576"], &[])
    }

    pub(super) fn on(&mut self, channel: u16) -> &mut Self {
        self.channel = channel;
        self
    }

    pub(super) fn attach_receiver(
        &mut self,
        attach: Attach<'_>,
        default_outcome: Option<Encoded<'_>>,
    ) -> &mut Self {
        let source = Source { address: Some("/queues/q"), default_outcome, ..Source::default() }.to_bytes();
        self.send(&Attach { role: role::RECEIVER, source: Some(Encoded(&source)), ..attach });
        self.expect(&[&format!("attach {}", attach.handle)], &[])
    }

    pub(super) fn attach_sender(&mut self, attach: Attach<'_>) -> &mut Self {
        let target = Target { address: Some("/queues/q"), ..Target::default() }.to_bytes();
        self.send(&Attach { handle: SENDER, target: Some(Encoded(&target)), ..attach });
        let count = attach.initial_delivery_count.unwrap_or(0);
        self.expect(&["attach 1", &format!("flow count={count} credit=10000")], &[])
    }

    pub(super) fn detach(&mut self, handle: u32) -> &mut Self {
        self.send(&Detach { handle, closed: true, error: None })
    }

    /// A flow frame of the receiver, which has seen `count` deliveries.
    pub(super) fn link_flow(&self, count: u32, credit: u32) -> Flow<'static> {
        Flow { handle: Some(RECEIVER), delivery_count: Some(count), link_credit: Some(credit), ..self.window }
    }

    pub(super) fn grant(&mut self, count: u32, credit: u32) -> &mut Self {
        self.send(&self.link_flow(count, credit))
    }

    pub(super) fn drain(&mut self, count: u32, credit: u32) -> &mut Self {
        self.send(&Flow { drain: true, ..self.link_flow(count, credit) })
    }

    /// Receives the first deliveries of a link.
    pub(super) fn receive(&mut self, count: u32) -> &mut Self {
        assert_eq!(self.grant(0, count).deliver(count).take_frames().len(), count as usize);
        self.requests.clear();
        self
    }

    pub(super) fn dispose<'a>(
        &mut self,
        (first, last): (u32, u32),
        settled: bool,
        state: &impl Composite<'a>,
    ) -> &mut Self {
        let state = state.to_bytes();
        let (last, state) = (Some(last), Some(Encoded(&state)));
        self.send(&Disposition { role: role::RECEIVER, first, last, settled, state, batchable: false })
    }

    pub(super) fn accept(&mut self, first: u32, last: u32) -> &mut Self {
        self.dispose((first, last), true, &Accepted {})
    }

    /// The first frame of the sender's next message.
    pub(super) fn next_transfer(&mut self) -> Transfer<'static> {
        let id = self.next_delivery_id;
        self.next_delivery_id = id.wrapping_add(1);
        Transfer { handle: SENDER, delivery_id: Some(id), delivery_tag: Some(b"t"), ..Transfer::default() }
    }

    /// Sends messages that arrive in one read.
    pub(super) fn publish(&mut self, count: u32) -> &mut Self {
        for _ in 0..count {
            let transfer = self.next_transfer();
            self.buffer(&transfer, MESSAGE);
        }
        self.bytes(&[])
    }

    /// Adds a frame to the next read.
    pub(super) fn buffer<'a>(&mut self, performative: &impl Composite<'a>, payload: &[u8]) -> &mut Self {
        let start = self.input.len();
        frame::write(&mut self.input, frame::AMQP, self.channel, performative);
        frame::set_size(&mut self.input[start..], payload.len());
        self.input.extend_from_slice(payload);
        self
    }

    pub(super) fn send<'a>(&mut self, performative: &impl Composite<'a>) -> &mut Self {
        self.buffer(performative, &[]).bytes(&[])
    }

    pub(super) fn transfer(&mut self, transfer: Transfer<'_>, payload: &[u8]) -> &mut Self {
        self.buffer(&transfer, payload).bytes(&[])
    }

    /// Handles one read in the same order as the driver. Bytes that are not consumed stay for the next read.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        let input = [&self.input, bytes].concat();
        let (mut rest, mut batch) = (&input[..], Batch::default());
        while self.connection.wants_input() {
            rest = &rest[self.connection.decode_publishes(rest, self.now, &mut batch, 512)..];
            let (length, error) = match self.connection.decode_frame(rest, self.now, &mut batch) {
                Decoded::Incomplete => break,
                Decoded::NeedsFlush => (0, None),
                Decoded::Frame { length, error, .. } => (length, error),
                Decoded::Malformed(error) => (rest.len(), Some(error)),
            };
            rest = &rest[length..];
            if let Some(error) = error {
                self.flush(&mut batch);
                self.connection.handle_error(error, self.now);
            }
            if length == 0 || self.connection.has_request() {
                self.flush(&mut batch);
            }
        }
        self.flush(&mut batch);
        self.input = rest.to_vec();
        self
    }

    fn flush(&mut self, batch: &mut Batch<'_>) {
        let mut record = |publish: &Publish<'_>| {
            self.published.push((publish.session, publish.confirm.unwrap()));
            self.requests.extend(publish.transacted.then(|| "transacted publish".to_owned()));
        };
        Connection::drain_publishes(batch, |publishes| publishes.iter().for_each(&mut record));
        while let Some(owned) = self.connection.poll_published() {
            record(&owned.as_publish());
        }
        while let Some((session, request)) = self.connection.poll_request() {
            self.requests.extend(describe_request(&request));
            match self.execute(session, request) {
                Some(_) if self.withholds_replies => self.unanswered = Some(session),
                Some(reply) => {
                    self.connection.handle_event(Event::Reply { session, result: Ok(reply) }, self.now)
                }
                None => {}
            }
        }
    }

    fn execute(&mut self, session: SessionId, request: Request) -> Option<Reply> {
        match request {
            Request::OpenSession
            | Request::OpenTransaction
            | Request::SetCredit { .. }
            | Request::HoldOutput { .. }
            | Request::Settle { .. }
            | Request::Modify { .. }
            | Request::KeepDeliveries { .. }
            | Request::ReleaseName { .. } => None,
            Request::Authenticate { user, .. } => Some(Reply::Authenticated { user }),
            Request::FindBinding { .. } => Some(Reply::BindingFound(BindingFound {
                queue: self.queue_exists,
                ..BindingFound::default()
            })),
            Request::Subscribe { consumer, settings, .. } => {
                (self.consumer, self.acknowledges) = ((session, consumer), settings.acknowledge);
                Some(Reply::Done)
            }
            _ => Some(Reply::Done),
        }
    }

    pub(super) fn event(&mut self, event: Event) -> &mut Self {
        self.connection.handle_event(event, self.now);
        self.flush(&mut Batch::default());
        self.bytes(&[])
    }

    /// Confirms publishes, which are counted from 0.
    pub(super) fn confirm(&mut self, first: usize, last: usize, accepted: bool) -> &mut Self {
        let ((session, from), (_, to)) = (self.published[first], self.published[last]);
        self.event(Event::Confirmed { session, from, to, accepted })
    }

    pub(super) fn verdict(&mut self, publish: usize, verdict: Verdict) -> &mut Self {
        let (session, number) = self.published[publish];
        self.event(Event::Verdict { session, number, verdict })
    }

    pub(super) fn drained(&mut self) -> &mut Self {
        let (session, consumer) = self.consumer;
        self.event(Event::Drained { session, consumer })
    }

    /// Delivers small messages. Their sequences start at 0, as delivery ids do.
    pub(super) fn deliver(&mut self, count: u32) -> &mut Self {
        (0..count).fold(self, |client, _| client.deliver_body(b"ab"))
    }

    pub(super) fn deliver_body(&mut self, body: &[u8]) -> &mut Self {
        let encoded = data_section(body);
        let parsed = crate::message::parse(&encoded, self.now).unwrap();
        let (head, body) = (&*parsed.head, Body::Slice(parsed.body));
        let delivery = Delivery {
            session: self.consumer.0,
            consumer: Some(self.consumer.1),
            queue: QueueId(1),
            sequence: Sequence(self.next_sequence),
            acknowledge: self.acknowledges,
            redelivered: false,
            delivery_count: 0,
            tell_delivery_count: false,
            expires: Time(0),
            remaining: 0,
            message: MessageView { origin: Origin::Amqp100, head, body, ..MessageView::EMPTY },
        };
        self.next_sequence += 1;
        self.connection.deliver(&delivery, self.now, &mut self.output);
        self.bytes(&[])
    }

    /// Advances the clock to `milliseconds` after the start. Only timers that the adapter has asked for fire.
    pub(super) fn at(&mut self, milliseconds: u64) -> &mut Self {
        let end = START.after_milliseconds(milliseconds);
        while let Some(due) = self.connection.poll_timeout().filter(|due| *due <= end) {
            assert!(due > self.now, "a timer that stays due would make the driver spin");
            self.now = due;
            self.connection.handle_timeout(due, &QueueTimeout(self.queue_timeout));
            self.bytes(&[]);
        }
        self.now = end;
        self
    }

    fn take_output(&mut self) -> Vec<u8> {
        self.connection.transmit(&mut self.output);
        let mut bytes = Vec::new();
        while self.output.pending() > 0 {
            let mut slices = [IoSlice::new(&[])];
            self.output.slices(&mut slices);
            bytes.extend_from_slice(&slices[0]);
            let length = slices[0].len();
            self.output.advance(length, 0);
        }
        bytes
    }

    pub(super) fn take_frames(&mut self) -> Vec<String> {
        let bytes = self.take_output();
        let (mut rest, mut lines) = (&bytes[..], Vec::new());
        while !rest.is_empty() {
            let frame = frame::read(rest, frame::MIN_MAX_SIZE as usize).unwrap().unwrap();
            let mut body = Reader::new(frame.body);
            let line = describe_frame(&mut body);
            lines.push(if frame.channel == self.channel {
                line
            } else {
                format!("{}: {line}", frame.channel)
            });
            self.payload.extend_from_slice(body.rest());
            rest = &rest[frame.size..];
        }
        lines
    }

    /// Asserts what the client and the engine have received since the last call.
    #[track_caller]
    pub(super) fn expect(&mut self, frames: &[&str], requests: &[&str]) -> &mut Self {
        assert_eq!([self.take_frames(), take(&mut self.requests)], [frames, requests]);
        self
    }
}

pub(super) fn data_section(body: &[u8]) -> Vec<u8> {
    Writer::collect(|writer| {
        writer.descriptor(descriptor::DATA);
        writer.binary(body);
    })
}
