//! Connects the AMQP 0-9-1 adapter with the read buffer and the engine.
//!
//! Frames are decoded where they lie in the buffer. Publishes collect in a batch that borrows from the
//! buffer. The batch goes to the engine when it is full, before any other request, and at the end of the
//! buffer. The adapter copies messages that are still incomplete then.

use super::publish_budget::PublishBudget;
use super::publish_memory;
use super::status::{self, ConnectionStatus};
use fairlead_amqp_0_9_1::codec::frame;
use fairlead_amqp_0_9_1::connection::{
    Batch, Connection as Adapter, ProtocolError, Scope, may_follow_publishes,
};
use fairlead_engine::{Broker, Connection, Description, Entry, SessionDescription, Transactions};
use fairlead_kernel::Time;
use fairlead_kernel::session::{Event, Publish, Request, Unsettled};
use fairlead_traces::ConnectionTraces;
use std::sync::Arc;

/// An AMQP 0-9-1 adapter, and the state that the connection's task keeps for it.
pub struct Amqp091 {
    pub(super) adapter: Adapter,
    pub(super) status: ConnectionStatus,
    pub(super) traces: Option<Box<ConnectionTraces>>,
    budget: PublishBudget,
}

impl Amqp091 {
    /// Wraps an adapter at the start of its connection.
    pub fn new(adapter: Adapter, broker: Arc<Broker>, entry: Arc<Entry>) -> Amqp091 {
        Amqp091 {
            adapter,
            status: ConnectionStatus::new(broker, entry),
            traces: ConnectionTraces::if_on("0-9-1"),
            budget: PublishBudget::default(),
        }
    }

    pub(super) fn handle(&mut self, bytes: &[u8], engine: &mut Connection, now: Time) -> usize {
        let mut batch = Batch::default();
        batch.complete = publish_memory::borrow();
        let mut handled = 0;
        if self.adapter.is_open() {
            self.status.note_input(now);
        }
        self.budget.begin_turn();
        while self.adapter.wants_input() && !self.adapter.is_closed() && !self.budget.is_spent() {
            let room = self.budget.remaining(batch.complete.len());
            handled += self.adapter.handle_whole_publishes(&bytes[handled..], now, &mut batch, room);
            if self.budget.remaining(batch.complete.len()) > 0 {
                let fault = match frame::decode(&bytes[handled..], self.adapter.frame_max()) {
                    Ok(None) => break,
                    Ok(Some((frame, _))) if !batch.complete.is_empty() && may_follow_publishes(&frame) => {
                        // The result of these publishes may close the channel of this frame, or the frame may
                        // have to wait for it.
                        self.flush(&mut batch, engine, now);
                        continue;
                    }
                    Ok(Some((frame, length))) => {
                        handled += length;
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
        engine.tell_confirms(&mut events);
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
            None => engine.publish_batch(publishes, now, events),
            Some(traces) => traces
                .publish(publishes, events, |publishes, events| engine.publish_batch(publishes, now, events)),
        }
    }

    pub(super) fn carry_out(&mut self, engine: &mut Connection, now: Time) {
        while let Some((session, request)) = self.adapter.poll_request() {
            self.status.note_request(&request);
            if let Some(traces) = &mut self.traces {
                traces.note_request(session, &request);
            }
            let opens = matches!(request, Request::OpenVirtualHost { .. });
            let enters = opens || matches!(request, Request::Authenticate { .. });
            if matches!(request, Request::CloseSession { .. }) && self.adapter.is_ending() {
                // Messages that the first session returns must not be delivered to the next one.
                engine.begin_leaving();
            }
            if let Some(event) = engine.execute(session, request, now) {
                if let (true, Event::Reply { result: Err(refusal), .. }) = (enters, &event) {
                    self.status.set_end_reason(|| fairlead_engine::explain(refusal));
                }
                self.adapter.handle_event(event, now);
            }
            if opens && self.adapter.is_open() {
                let described = self.describe();
                self.status.opened(engine, described);
            }
        }
    }

    pub(super) fn record_error(&mut self, error: &ProtocolError) {
        match error.scope {
            Scope::Channel(channel) => self.status.session_fault(channel, &error.reply_text()),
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
        let sessions = described.channels.iter().map(|channel| SessionDescription {
            number: channel.number,
            name: String::new(),
            unsettled: channel.unacknowledged as u64,
            unconfirmed: channel.unconfirmed,
            prefetch: channel.prefetch.into(),
            global_prefetch: channel.global_prefetch.into(),
            confirm: channel.confirms,
            transactional: channel.transactional,
            transactions: Transactions::default(),
        });
        Description {
            sessions: sessions.collect(),
            user: described.user,
            vhost: described.virtual_host,
            protocol: "AMQP 0-9-1",
            state: described.state,
            frame_max: described.frame_max,
            heartbeat: described.heartbeat,
            client_properties: described.client_properties,
            consumers: Vec::new(),
        }
    }

    pub(super) fn end(&mut self, engine: &mut Connection, now: Time) {
        let sessions = self.adapter.take_unsettled();
        let unsettled: Vec<Unsettled> = sessions.into_iter().flat_map(|(_, of_session)| of_session).collect();
        let end = self.adapter.end();
        let asked = std::iter::from_fn(|| self.adapter.poll_request()).inspect(|(session, request)| {
            if let Some(traces) = &mut self.traces {
                traces.note_request(*session, request);
            }
        });
        status::end(engine, &unsettled, asked, end, now);
        self.traces = None;
    }
}
