//! Connects the AMQP 0-10 adapter with the read buffer and the engine.
//!
//! Frames are decoded where they lie in the buffer. Publishes collect in a batch that borrows from the
//! buffer. The batch goes to the engine when it is full, before any other request, and at the end of the
//! buffer. The adapter copies messages that are still incomplete then.

use super::attachments::Attachments;
use super::publish_budget::PublishBudget;
use super::publish_memory;
use super::sessions::SessionRegistry;
use super::status::{self, ConnectionStatus};
use fairlead_amqp_0_10::codec::frame;
use fairlead_amqp_0_10::connection::{Batch, Connection as Adapter, ProtocolError, Scope};
use fairlead_engine::{Broker, Connection, Description, Entry, SessionDescription};
use fairlead_kernel::session::{Event, Publish, Request, Unsettled};
use fairlead_kernel::{SessionId, Time};
use fairlead_traces::ConnectionTraces;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most frames that one turn handles one by one, as opposed to whole transfers. A frame of thirty bytes
/// can make the broker walk through everything that its session holds, and other connections wait meanwhile.
const FRAMES_PER_TURN: usize = 128;

/// An AMQP 0-10 adapter, and the state that the connection's task keeps for it.
pub struct Amqp010 {
    pub(super) adapter: Adapter,
    pub(super) sessions: Attachments,
    pub(super) status: ConnectionStatus,
    pub(super) traces: Option<Box<ConnectionTraces>>,
    budget: PublishBudget,
}

impl Amqp010 {
    /// Wraps an adapter at the start of its connection.
    pub fn new(
        adapter: Adapter,
        broker: Arc<Broker>,
        entry: Arc<Entry>,
        sessions: Arc<SessionRegistry>,
    ) -> Amqp010 {
        let sessions = Attachments::new(sessions);
        Amqp010 {
            adapter,
            sessions,
            status: ConnectionStatus::new(broker, entry),
            traces: ConnectionTraces::if_on("0-10"),
            budget: PublishBudget::default(),
        }
    }

    pub(super) fn handle(&mut self, bytes: &[u8], engine: &mut Connection, now: Time) -> usize {
        let mut batch = Batch::default();
        batch.complete = publish_memory::borrow();
        let mut handled = 0;
        self.budget.begin_turn();
        self.adapter.stamp(self.status.stamp(now));
        let mut frames = 0;
        while self.adapter.wants_input()
            && !self.adapter.is_closed()
            && !self.budget.is_spent()
            && frames < FRAMES_PER_TURN
        {
            let room = self.budget.remaining(batch.complete.len());
            handled += self.adapter.handle_whole_transfers(&bytes[handled..], now, &mut batch, room);
            if self.budget.remaining(batch.complete.len()) > 0 {
                let fault = match frame::decode(&bytes[handled..], self.adapter.frame_max()) {
                    Ok(None) => break,
                    Ok(Some((frame, length))) => {
                        handled += length;
                        frames += 1;
                        self.sessions.wake(frame.channel);
                        self.adapter.handle_frame(frame, now, &mut batch).err()
                    }
                    // The bytes that were read cannot be split into frames. What the peer sends next, its
                    // answer to our close, perhaps can.
                    Err(error) => {
                        handled = bytes.len();
                        Some(ProtocolError::from(error))
                    }
                };
                if let Some(error) = fault {
                    self.flush(&mut batch, engine, now);
                    self.adapter.handle_error(error, now);
                }
            }
            if self.budget.remaining(batch.complete.len()) == 0 || self.adapter.has_request() {
                self.flush(&mut batch, engine, now);
            }
        }
        self.flush(&mut batch, engine, now);
        self.adapter.finish_batch(&mut batch);
        publish_memory::put_back(batch.complete);
        engine.holds_incomplete(self.adapter.incomplete_bytes());
        handled
    }

    /// Publishes what has collected, then carries out the requests behind it.
    fn flush(&mut self, batch: &mut Batch<'_>, engine: &mut Connection, now: Time) {
        let mut events = Vec::new();
        if !batch.complete.is_empty() {
            let enqueued = self.publish(engine, &mut batch.complete, now, &mut events);
            self.budget.record(batch.complete.len(), enqueued);
            batch.complete.clear();
        }
        while let Some(owned) = self.adapter.poll_published() {
            let enqueued = self.publish(engine, &mut [owned.as_publish()], now, &mut events);
            self.budget.record(1, enqueued);
        }
        for event in events.drain(..) {
            self.handle_event(event, now);
        }
        self.carry_out(engine, now);
        self.sessions.tell_confirms(engine, &mut events);
        for event in events {
            self.handle_event(event, now);
        }
    }

    #[inline]
    fn publish(
        &mut self,
        engine: &mut Connection,
        publishes: &mut [Publish<'_>],
        now: Time,
        events: &mut Vec<Event>,
    ) -> usize {
        match &mut self.traces {
            None => self.sessions.publish(engine, publishes, now, events),
            Some(traces) => traces.publish(publishes, events, |publishes, events| {
                self.sessions.publish(engine, publishes, now, events)
            }),
        }
    }

    pub(super) fn carry_out(&mut self, engine: &mut Connection, now: Time) {
        loop {
            while let Some((session, request)) = self.adapter.poll_request() {
                self.carry_out_one(engine, session, request, now);
            }
            if !self.carry_out_sessions(engine, now) {
                break;
            }
        }
    }

    fn carry_out_one(&mut self, engine: &mut Connection, session: SessionId, request: Request, now: Time) {
        self.status.note_request(&request);
        if let Some(traces) = &mut self.traces {
            traces.note_request(session, &request);
        }
        let opens = matches!(request, Request::OpenVirtualHost { .. });
        let enters = opens
            || matches!(
                request,
                Request::Authenticate { .. } | Request::BeginScram { .. } | Request::ContinueScram { .. }
            );
        if let Some(event) = self.sessions.execute(engine, session, request, now) {
            let refused = match &event {
                Event::Reply { result: Err(refusal), .. } if enters => {
                    Some(fairlead_engine::explain(refusal))
                }
                _ => None,
            };
            self.adapter.handle_event(event, now);
            // The adapter may try another virtual host instead.
            if let Some(why) = refused.filter(|_| !self.adapter.has_request()) {
                self.status.set_end_reason(|| why);
            }
        }
        if opens && self.adapter.is_open() {
            let described = self.describe();
            self.status.opened(engine, described);
        }
    }

    pub(super) fn record_error(&mut self, error: &ProtocolError) {
        match error.scope {
            Scope::Session(channel) => self.status.session_fault(channel, &error.reply_text()),
            Scope::Connection => {
                self.status.connection_fault(error.reply_text(), self.adapter.user_name().is_some())
            }
        }
    }

    pub(super) fn handle_event(&mut self, event: Event, now: Time) {
        if let Some(traces) = &mut self.traces {
            traces.note_event(&event);
        }
        if self.status.note_event(&event) {
            self.adapter.handle_event(event, now);
        }
    }

    pub(super) fn describe(&self) -> Description {
        let described = self.adapter.describe();
        let sessions = described.sessions.iter().map(|session| SessionDescription {
            number: session.channel,
            name: session.name.clone(),
            unsettled: session.unsettled as u64,
            unconfirmed: 0,
            prefetch: 0,
            global_prefetch: 0,
            confirm: true,
            transactional: session.transactional,
            transactions: self.sessions.transactions(session.channel),
        });
        Description {
            sessions: sessions.collect(),
            user: described.user,
            vhost: described.virtual_host,
            protocol: "AMQP 0-10",
            state: described.state,
            frame_max: described.frame_max.into(),
            heartbeat: described.heartbeat,
            client_properties: described.client_properties,
            consumers: self.sessions.consumers(),
        }
    }

    pub(super) fn end(&mut self, engine: &mut Connection, now: Time) {
        let mut sessions = BTreeMap::new();
        self.end_sessions(engine, &mut sessions, now);
        let unsettled: Vec<Unsettled> = sessions.into_values().flatten().collect();
        let end = self.adapter.end();
        let asked = std::iter::from_fn(|| self.adapter.poll_request()).inspect(|(session, request)| {
            if let Some(traces) = &mut self.traces {
                traces.note_request(*session, request);
            }
        });
        status::end(engine, &unsettled, asked, end, now);
        self.traces = None;
        self.free_names();
    }
}
