//! What the sessions of a connection share, and the output that they produce.

use crate::bridging::TagReader;
use crate::codec::{Composite, Encoded, frame};
use crate::connection::{ConnectionConfig, Peer};
use crate::error::Fault;
use crate::nodes::DynamicQueues;
use crate::session::{Action, Unconfirmed};
use crate::spec::{Disposition, amqp_error};
use crate::transactions::Transactions;
use fairlead_adapter::{ReportedError, Timers};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Outcome, OwnedPublish, Properties, Request, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The engine session of requests that concern the whole connection.
pub(crate) const CONNECTION: SessionId = SessionId(0);

/// The engine session of a channel.
pub(crate) fn session_of(channel: u16) -> SessionId {
    SessionId(channel.saturating_add(1))
}

/// The channel of an engine session.
pub(crate) fn channel_of(session: SessionId) -> u16 {
    session.0.wrapping_sub(1)
}

/// What the handshake has established.
#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) user: Option<String>,
    pub(crate) vhost: Arc<str>,
    pub(crate) container: Arc<str>,
    pub(crate) properties: Properties,
    /// Only if the client is a bridge that sends origin ids.
    pub(crate) origin_tags: Option<Box<TagReader>>,
}

pub(crate) struct Context {
    pub(crate) config: Arc<ConnectionConfig>,
    pub(crate) peer: Peer,
    pub(crate) client: Client,
    pub(crate) timers: Timers,
    pub(crate) frames: Frames,
    pub(crate) requests: Requests,
    /// Messages that could not stay in the read buffer.
    pub(crate) published: VecDeque<OwnedPublish>,
    pub(crate) errors: VecDeque<ReportedError>,
    /// Work for the sessions on these channels. The connection passes it on before it handles anything else.
    pub(crate) actions: VecDeque<(u16, Action)>,
    pub(crate) unconfirmed: Unconfirmed,
    pub(crate) transactions: Transactions,
    pub(crate) dynamic_queues: DynamicQueues,
    /// The channel and handle of each link that another connection can steal, by its claimed name.
    pub(crate) claims: BTreeMap<String, (u16, u32)>,
    pub(crate) last_link: u32,
    pub(crate) incomplete_bytes: u64,
    /// While publishers get no credit: the bytes that they have sent nevertheless.
    pub(crate) blocked_bytes: Option<usize>,
}

impl Context {
    pub(crate) fn new(config: Arc<ConnectionConfig>, peer: Peer, now: Time) -> Context {
        Context {
            timers: Timers::new(now, config.handshake_timeout),
            frames: Frames {
                output: Output::default(),
                max_size: config.max_frame_size as usize,
                failure: None,
            },
            config,
            peer,
            client: Client::default(),
            requests: Requests::default(),
            published: VecDeque::new(),
            errors: VecDeque::new(),
            actions: VecDeque::new(),
            unconfirmed: Unconfirmed::default(),
            transactions: Transactions::default(),
            dynamic_queues: DynamicQueues::default(),
            claims: BTreeMap::new(),
            last_link: 0,
            incomplete_bytes: 0,
            blocked_bytes: None,
        }
    }

    pub(crate) fn schedule(&mut self, channel: u16, action: Action) {
        self.actions.push_back((channel, action));
    }

    /// Logs an error of a channel, or of the connection.
    pub(crate) fn report(&mut self, channel: Option<u16>, fault: &Fault) {
        self.errors.push_back(ReportedError { session: channel.map(session_of), text: fault.to_string() });
    }

    /// Checks that the connection may hold this many more bytes of incomplete messages.
    pub(crate) fn check_capacity(&self, bytes: usize) -> Result<(), Fault> {
        let limit = self.config.max_incomplete_bytes;
        if self.incomplete_bytes + bytes as u64 > limit {
            return Err(Fault::limit(format_args!(
                "incomplete messages of this connection hold more than {limit} bytes"
            )));
        }
        Ok(())
    }
}

/// The frames that wait for the driver.
pub(crate) struct Frames {
    pub(crate) output: Output,
    /// The largest frame that the client accepts.
    pub(crate) max_size: usize,
    /// Set if a frame could not be sent, which ends the connection.
    pub(crate) failure: Option<Fault>,
}

impl Frames {
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.output.inline(|output| output.extend_from_slice(bytes));
    }

    pub(crate) fn sasl<'a>(&mut self, performative: &impl Composite<'a>) {
        self.output.inline(|output| frame::write(output, frame::SASL, 0, performative));
    }

    pub(crate) fn send<'a, T: Composite<'a>>(&mut self, channel: u16, performative: &T) {
        if self.failure.is_some() {
            return;
        }
        self.output.inline(|output| {
            let start = output.len();
            frame::write(output, frame::AMQP, channel, performative);
            let size = output.len() - start;
            if size > self.max_size {
                output.truncate(start);
                let text = format!("the broker's {} frame needs a max-frame-size of {size}", T::NAME);
                self.failure = Some(Fault::new(amqp_error::FRAME_SIZE_TOO_SMALL, text));
            }
        });
    }

    pub(crate) fn disposition(
        &mut self,
        channel: u16,
        role: bool,
        (first, last): (u32, u32),
        settled: bool,
        state: &[u8],
    ) {
        let last = (last != first).then_some(last);
        self.send(
            channel,
            &Disposition { role, first, last, settled, state: Some(Encoded(state)), batchable: false },
        );
    }
}

/// The requests that wait for the driver.
#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) queue: VecDeque<(SessionId, Request)>,
    /// Whether a request has to be executed before the next frame is decoded.
    pub(crate) is_urgent: bool,
}

impl Requests {
    pub(crate) fn send(&mut self, session: SessionId, request: Request) {
        self.queue.push_back((session, request));
        self.is_urgent = true;
    }

    pub(crate) fn settle(&mut self, session: SessionId, outcome: Outcome, deliveries: Vec<Unsettled>) {
        if !deliveries.is_empty() {
            self.send(session, Request::Settle { outcome, deliveries });
        }
    }

    /// Settles a delivery when the read buffer is used up, so that its dispositions become one request.
    #[inline]
    pub(crate) fn settle_later(&mut self, session: SessionId, outcome: Outcome, delivery: Unsettled) {
        match self.queue.back_mut() {
            Some((last, Request::Settle { outcome: same, deliveries }))
                if (*last, *same) == (session, outcome) =>
            {
                deliveries.push(delivery)
            }
            _ => self.queue.push_back((session, Request::Settle { outcome, deliveries: vec![delivery] })),
        }
    }

    pub(crate) fn pop(&mut self) -> Option<(SessionId, Request)> {
        self.is_urgent &= self.queue.len() > 1;
        self.queue.pop_front()
    }
}
