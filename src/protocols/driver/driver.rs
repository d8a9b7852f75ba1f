//! Passes publishes, requests, events and deliveries between an adapter and the engine.
//!
//! Frames are decoded in the read buffer, and publishes collect in a batch that borrows from it. The batch goes to the
//! engine when it is full, before any other request, and at the end of the buffer.

use crate::deferral::Deferral;
use crate::departure::Departure;
use crate::held_settlements::HeldSettlements;
use crate::publish_budget::PublishBudget;
use crate::publish_memory;
use crate::sessions::{Sessions, SharedSessions};
use crate::settlement_order::CheckedSettlements;
use crate::status::{ConnectionStatus, log_refusal};
use fairlead_adapter::{Adapter, Decoded, OwnedBatch};
use fairlead_engine::{Broker, Connection, Description, SessionDescription, Transactions};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Event, OwnedPublish, Publish, Request};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{SessionId, Time};
use fairlead_traces::ConnectionTraces;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The largest heartbeat or ping, in bytes.
const KEEP_ALIVE_BYTES: usize = 8;
/// From this many bytes on, unhandled input counts as an incomplete message.
const COUNTED_INPUT: usize = 512;

/// An adapter, and the state that connects it to the engine. Implementations of [`Sessions`] need to borrow the
/// public fields separately.
pub struct Driver<A, S = SharedSessions> {
    /// The protocol's state machine.
    pub adapter: A,
    /// Decides which engine connection serves each session.
    pub sessions: S,
    /// What the log and the HTTP API show about the connection.
    pub status: ConnectionStatus,
    /// `None` if tracing is off.
    pub traces: Option<Box<ConnectionTraces>>,
    budget: PublishBudget,
    checked: CheckedSettlements,
    pub(crate) held: HeldSettlements,
    /// Whether a virtual host is open, and the connection is not announced yet.
    is_opening: bool,
    /// Whether the engine has had a publish or a request in the current iteration.
    pub(crate) has_used_engine: bool,
    /// The topology before the current iteration's first binding. Keeping it until the reply is written means that the
    /// client does not wait while the replaced parts are freed.
    pub(crate) replaced_topology: Option<Arc<Topology>>,
    /// `None` on a single broker.
    pub(crate) deferral: Option<Box<Deferral>>,
    pub(crate) departure: Departure,
}

impl<A: Adapter, S: Sessions<A>> Driver<A, S> {
    /// Wraps the adapter of a new connection.
    pub fn new(adapter: A, sessions: S, broker: &Arc<Broker>, engine: &Connection) -> Self {
        Driver {
            adapter,
            sessions,
            status: ConnectionStatus::new(Arc::clone(broker), Arc::clone(engine.entry())),
            traces: ConnectionTraces::if_on(A::NAME, *broker.readers()),
            budget: PublishBudget::default(),
            checked: CheckedSettlements::default(),
            held: HeldSettlements::default(),
            is_opening: false,
            has_used_engine: false,
            replaced_topology: None,
            deferral: broker.is_node().then(Box::default),
            departure: Departure::default(),
        }
    }

    /// Handles the complete frames at the start of `bytes`, with their requests. Returns the bytes consumed.
    pub fn handle_input(&mut self, bytes: &[u8], engine: &mut Connection, now: Time) -> usize {
        let consumed = if self.has_deferred_sessions() {
            self.handle_frames_beside_deferred(bytes, engine, now)
        } else {
            self.handle_frames(bytes, engine, now)
        };
        if consumed > 0 {
            self.note_progress();
        }
        consumed
    }

    pub(crate) fn handle_frames(&mut self, bytes: &[u8], engine: &mut Connection, now: Time) -> usize {
        let mut batch = A::Batch::default();
        *A::publishes(&mut batch) = publish_memory::borrow();
        let was_open = self.adapter.is_open();
        self.adapter.set_timestamp(self.status.stamp(now));
        self.budget.begin_turn();
        self.limit_batch(engine);
        let (mut consumed, mut frames) = (0, 0);
        let checks_settlements = self.status.bounds().settling_may_free_ids();
        while self.adapter.wants_input()
            && !(A::NACK_ENDS_SESSION && self.held.blocks_input)
            && !self.adapter.is_closed()
            && !self.budget.is_spent()
            && frames < A::MAX_FRAMES_PER_READ
        {
            consumed += self.adapter.decode_settlements(&bytes[consumed..], now, &batch);
            if checks_settlements && self.checked.finds_urgent(self.adapter.requests(), self.status.bounds())
            {
                self.flush(&mut batch, engine, now);
                continue;
            }
            let capacity = self.capacity(&mut batch);
            consumed += self.adapter.decode_publishes(&bytes[consumed..], now, &mut batch, capacity);
            if self.capacity(&mut batch) > 0 {
                let error = match self.adapter.decode_frame(&bytes[consumed..], now, &mut batch) {
                    Decoded::Incomplete => break,
                    Decoded::NeedsFlush => {
                        self.flush(&mut batch, engine, now);
                        continue;
                    }
                    Decoded::Frame { length, session, error } => {
                        consumed += length;
                        frames += 1;
                        self.sessions.note_frame(session);
                        error
                    }
                    Decoded::Malformed(error) => {
                        consumed = bytes.len();
                        Some(error)
                    }
                };
                if let Some(error) = error {
                    self.flush(&mut batch, engine, now);
                    self.adapter.handle_error(error, now);
                }
            }
            // A settlement must not wait for the confirms of later publishes.
            let may_be_held = self.may_hold() && !self.adapter.requests().is_empty();
            if self.capacity(&mut batch) == 0 || self.adapter.has_request() || may_be_held {
                self.flush(&mut batch, engine, now);
            }
        }
        self.flush(&mut batch, engine, now);
        self.adapter.finish_batch(&mut batch);
        publish_memory::put_back(std::mem::take(A::publishes(&mut batch)));
        // The rest of a short frame is not worth the accounting.
        let unhandled = Some(bytes.len() - consumed).filter(|bytes| *bytes >= COUNTED_INPUT).unwrap_or(0);
        engine.holds_incomplete(self.adapter.incomplete_bytes() + unhandled as u64);
        if was_open && !self.was_only_heartbeat(consumed) {
            self.status.note_input(now);
        }
        consumed
    }

    #[inline]
    fn may_hold(&self) -> bool {
        A::NACK_ENDS_SESSION && self.held.is_needed
    }

    /// Whether the current iteration, which has moved this many bytes, has done no more than a heartbeat does.
    pub(crate) fn was_only_heartbeat(&self, bytes: usize) -> bool {
        !self.has_used_engine && bytes <= KEEP_ALIVE_BYTES
    }

    #[inline]
    fn limit_batch(&mut self, engine: &Connection) {
        if self.deferral.is_some() {
            self.budget.limit_for_replication(engine.topology().map_or(0, |topology| topology.queue_count()));
        }
        if let Some(rate) = engine.rate_limit() {
            self.budget.limit_for_rate(rate);
        }
    }

    /// Whether the last turn has left input unhandled because it had filled so many queues, or exceeded a rate limit.
    pub(crate) fn has_spent_budget(&self) -> bool {
        self.budget.is_spent()
    }

    /// How many more publishes fit into the batch.
    #[inline]
    fn capacity(&self, batch: &mut A::Batch<'_>) -> usize {
        self.budget.remaining(A::publishes(batch).len())
    }

    /// Publishes what has collected, then executes the requests that follow it.
    fn flush(&mut self, batch: &mut A::Batch<'_>, engine: &mut Connection, now: Time) {
        let mut events = Vec::new();
        if !A::publishes(batch).is_empty() {
            A::drain_publishes(batch, |publishes| self.publish(engine, publishes, now, &mut events));
        }
        while let Some(owned) = self.adapter.poll_published() {
            self.publish(engine, &mut [owned.as_publish()], now, &mut events);
        }
        for event in events.drain(..) {
            self.handle_event(event, now);
        }
        self.execute_requests(engine, now);
        self.sessions.take_confirms(engine, &mut events);
        for event in events {
            self.handle_event(event, now);
        }
        if self.may_hold() && !self.held.is_empty() {
            self.execute_requests(engine, now);
        }
    }

    #[inline]
    fn publish(
        &mut self,
        engine: &mut Connection,
        publishes: &mut [Publish<'_>],
        now: Time,
        events: &mut Vec<Event>,
    ) {
        if A::NACK_ENDS_SESSION {
            self.held.is_needed = self.deferral.is_some();
        }
        if self.departure.discard(engine, publishes, now, events) {
            return;
        }
        let enqueued = match &mut self.traces {
            None => self.sessions.publish(engine, publishes, now, events),
            Some(traces) => traces.publish(publishes, events, |publishes, events| {
                self.sessions.publish(engine, publishes, now, events)
            }),
        };
        self.budget.record(publishes.len(), enqueued);
        self.limit_batch(engine);
        if engine.rate_limit().is_some() && engine.pause_if_over_rate(now) {
            self.budget.end_turn();
        }
        self.has_used_engine = true;
    }

    /// Executes all requests that the adapter has.
    pub fn execute_requests(&mut self, engine: &mut Connection, now: Time) {
        self.checked = CheckedSettlements::default();
        self.announce_if_open(engine);
        loop {
            if self.may_hold() && !self.held.is_empty() {
                self.release_held(engine, false, now);
            }
            while let Some((session, mut request)) = self.adapter.poll_request() {
                self.departure.keep_jobs(session, &mut request);
                let request =
                    if self.may_hold() { self.hold(engine, session, request, now) } else { Some(request) };
                if let Some(request) = request {
                    self.execute(engine, session, request, now);
                }
            }
            if let Some(batch) = self.adapter.poll_batch() {
                self.publish_owned(&batch, engine, now);
            } else if !S::handle_attachments(self, engine, now) {
                break;
            }
        }
    }

    fn publish_owned(&mut self, batch: &OwnedBatch, engine: &mut Connection, now: Time) {
        let (mut publishes, mut events): (Vec<_>, _) =
            (batch.publishes.iter().map(OwnedPublish::as_publish).collect(), Vec::new());
        if let Some(queue) = &batch.target {
            engine.set_target_queue(queue);
        }
        self.publish(engine, &mut publishes, now, &mut events);
        engine.clear_target_queue();
        self.sessions.take_confirms(engine, &mut events);
        for event in events {
            self.handle_event(event, now);
        }
    }

    pub(crate) fn execute(
        &mut self,
        engine: &mut Connection,
        session: SessionId,
        request: Request,
        now: Time,
    ) {
        self.has_used_engine = true;
        self.status.note_request(&request);
        if let Some(traces) = &mut self.traces {
            traces.note_request(session, &request);
        }
        let opens = matches!(request, Request::OpenVirtualHost { .. } | Request::UseProtocol(_));
        let logs_in = matches!(
            request,
            Request::Authenticate { .. } | Request::BeginScram { .. } | Request::ContinueScram { .. }
        );
        if matches!(request, Request::CloseSession { .. }) && self.adapter.is_ending() {
            // Messages that the first session returns must not be delivered to the next one.
            engine.begin_leaving();
        }
        if matches!(request, Request::Bind(_) | Request::BindKey(_)) && self.replaced_topology.is_none() {
            self.replaced_topology = engine.topology();
        }
        if matches!(request, Request::CheckPublish { .. } | Request::CloseSession { .. })
            && let Some(links) = self.adapter.links()
        {
            engine.count_links(links);
        }
        if let Some(event) = self.sessions.execute(engine, session, request, now) {
            log_refusal(&event);
            let refusal = match &event {
                Event::Reply { result: Err(refusal), .. } if opens || logs_in => {
                    Some(fairlead_engine::explain(refusal))
                }
                _ => None,
            };
            self.adapter.handle_event(event, now);
            // The adapter may try another virtual host instead of closing.
            if let Some(reason) = refusal.filter(|_| self.adapter.is_ending() || !self.adapter.has_request())
            {
                self.status.set_end_reason(|| reason);
            }
        }
        self.is_opening |= opens;
        self.announce_if_open(engine);
    }

    /// Announces the connection once its handshake is complete, which may be several requests after it has opened its virtual host.
    #[inline]
    fn announce_if_open(&mut self, engine: &mut Connection) {
        if self.is_opening && self.adapter.is_open() {
            self.is_opening = false;
            let description = self.describe();
            self.status.opened(engine, description);
        }
    }

    /// Handles an event of the engine. Call [`Driver::execute_requests`] afterwards.
    pub fn handle_event(&mut self, event: Event, now: Time) {
        if let Some(traces) = &mut self.traces {
            traces.note_event(&event);
        }
        if self.status.note_event(&event) {
            self.adapter.handle_event(event, now);
        }
    }

    /// Encodes deliveries until there are none left or `output` holds `limit` bytes. Returns false if there were none.
    /// The bytes of deliveries that answer a request are added to `reply_bytes`.
    pub fn deliver(
        &mut self,
        engine: &mut Connection,
        now: Time,
        output: &mut Output,
        limit: usize,
        reply_bytes: &mut usize,
    ) -> bool {
        let Driver { adapter, traces, .. } = self;
        let any = encode_deliveries(engine, output, limit, reply_bytes, |it, output| match traces {
            None => adapter.deliver(it, now, output),
            Some(traces) => traces.deliver(adapter, it, now, output),
        });
        if self.adapter.has_request() {
            self.execute_requests(engine, now);
        }
        any
    }

    /// Appends all pending output other than deliveries, and logs reported errors. Returns the number of bytes.
    pub fn transmit(&mut self, output: &mut Output) -> usize {
        let before = output.pending();
        self.log_errors();
        self.adapter.transmit(output);
        output.pending() - before
    }

    #[inline]
    pub(crate) fn log_errors(&mut self) {
        while let Some(error) = self.adapter.poll_error() {
            match error.session {
                Some(session) => self.status.session_fault(session.0, &error.text),
                None => self.status.connection_fault(error.text, self.adapter.is_authenticated()),
            }
        }
    }

    /// Handles the timeouts that are due, and the requests that they cause.
    pub fn handle_timeout(&mut self, engine: &mut Connection, now: Time) {
        let (was_open, was_closed) = (self.adapter.is_open(), self.adapter.is_closed());
        self.adapter.handle_timeout(now, self.status.bounds());
        if self.adapter.is_closed() && !was_closed {
            // The adapter may know a more exact reason.
            self.log_errors();
            self.status.timed_out(was_open, self.adapter.is_authenticated());
        }
        if self.adapter.has_request() {
            self.execute_requests(engine, now);
        }
    }

    /// Tells the adapter why publishers are blocked, if they are. This is called in each iteration, because the event
    /// about a change may wait behind deliveries that the client does not read.
    pub fn set_blocked(&mut self, engine: &Connection, now: Time) {
        let obeys_alarms = !self.departure.has_left();
        let remote_alarm = engine.remote_alarm().filter(|_| obeys_alarms);
        if self.status.set_remote_alarm(remote_alarm.is_some()) {
            match &remote_alarm {
                Some(reason) => self.adapter.block_publisher(reason),
                None => self.adapter.handle_event(Event::Unblocked, now),
            }
        }
        if remote_alarm.is_none()
            && let Some(event) = self.status.hold_publishes(engine.blocked().filter(|_| obeys_alarms))
        {
            self.adapter.handle_event(event, now);
        }
    }

    /// Describes the connection for the HTTP API.
    pub(crate) fn describe(&self) -> Description {
        let summary = self.adapter.summary();
        let sessions = summary.sessions.into_iter().map(|session| SessionDescription {
            number: session.number,
            name: session.name,
            unsettled: session.unsettled,
            unconfirmed: session.unconfirmed,
            prefetch: session.prefetch,
            global_prefetch: session.global_prefetch,
            confirm: session.confirm,
            transactional: session.transactional,
            transactions: Transactions::default(),
        });
        let mut description = Description {
            sessions: sessions.collect(),
            user: summary.user,
            vhost: summary.vhost,
            protocol: self.adapter.protocol(),
            state: summary.state,
            frame_max: self.adapter.max_frame_size().try_into().unwrap_or(u32::MAX),
            heartbeat: summary.heartbeat,
            client_properties: summary.client_properties,
            consumers: Vec::new(),
        };
        self.sessions.describe(&mut description);
        description
    }

    /// Ends the connection in the engine, and returns everything that it held.
    pub fn end(&mut self, engine: &mut Connection, now: Time) {
        if !self.held.is_empty() {
            engine.begin_leaving();
            self.release_held(engine, true, now);
        }
        let unsettled = S::end(self, engine, now);
        let end = self.adapter.session_end();
        // Messages that the first session returns must not be delivered to the next one.
        engine.begin_leaving();
        while let Some((session, request)) = self.adapter.poll_request() {
            if let Some(traces) = &mut self.traces {
                traces.note_request(session, &request);
            }
            if let Request::CloseSession { .. } | Request::Settle { .. } | Request::Modify { .. } = request {
                drop(engine.execute(session, request, now));
            }
        }
        engine.end(&unsettled, end, now);
        self.traces = None;
        self.sessions.release_names();
    }
}

/// Calls `encode` for the waiting deliveries of an engine connection. See [`Driver::deliver`].
#[inline]
pub fn encode_deliveries(
    engine: &mut Connection,
    output: &mut Output,
    limit: usize,
    reply_bytes: &mut usize,
    mut encode: impl FnMut(&Delivery<'_>, &mut Output),
) -> bool {
    let mut any = false;
    engine.walk_deliveries(|delivery| {
        any = true;
        let before = output.pending();
        encode(delivery, output);
        if delivery.consumer.is_none() {
            *reply_bytes += output.pending() - before;
        }
        if output.pending() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    any
}
