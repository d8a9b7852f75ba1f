//! Implements the driver's [`Adapter`] interface: input, events, deliveries and timeouts.

use super::publishing::Batch;
use super::reader::MAX_BUFFERED;
use super::{Connection, Phase, Takeover};
use crate::Fault;
use crate::codec::publish::Incoming;
use crate::codec::{Header, kind};
use crate::fault::reason;
use crate::owner::{Answer, open_envelope};
use crate::session::ledger::Record;
use crate::session::outbound::{self, Sender};
use crate::session::{BROWSER, CONSUMER, MAIN, OWN, State};
use fairlead_adapter::{
    Adapter, ConnectionSummary, Decoded, OwnedBatch, ReportedError, SessionSummary, closing_text,
};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{
    CloseReason, Delivery, Event, Outcome, Publish, Request, SessionEnd, SettlementBounds, Unsettled,
};
use fairlead_kernel::{ConsumerId, Message, SessionId, Time, Value};
use std::collections::VecDeque;
use std::time::Duration;

/// While this many publishes wait for confirms, no more packets are read.
const MAX_UNCONFIRMED: usize = 65_536;
/// The most publishes that one procedure takes.
const MAX_STAGED: usize = 1024;
/// How long a closed connection may take to publish its will and end its session.
const LAST_WORK: Duration = Duration::from_secs(12);
/// The longest wait of a [`Takeover`].
const LAST_PACKETS: Duration = Duration::from_secs(2);
/// How soon a [`Takeover`] looks for more input.
const TAKEOVER_CHECK: Duration = Duration::from_millis(5);

impl Connection {
    fn sender(&mut self) -> Sender<'_> {
        Sender { state: &mut self.state, readers: &self.settings.common.readers }
    }

    /// Moves the packets other than PUBLISH to the output.
    #[inline]
    fn send_replies(&mut self, output: &mut Output) {
        let State { inbound, replies, .. } = &mut self.state;
        if self.phase == Phase::Open
            && let Err(fault) = inbound.answer(replies)
        {
            // Only MQTT 3 gets here, which has no packet for the reason. Later publishes must not be acknowledged.
            self.error = Some(fault.text.into());
            self.close();
        }
        if let Some(mut last) = self.last_output.take() {
            output.append(&mut last);
        } else if self.state.replies.output.pending() > 0 && !self.state.is_closed {
            output.append(&mut self.state.replies.output);
        }
    }

    fn handle_cancel(&mut self, consumer: ConsumerId) {
        let text = match consumer {
            CONSUMER => "the session has ended, because its queue was deleted",
            BROWSER => "the queue of the retained messages was deleted while they were read",
            _ => "a queue of the session was deleted",
        };
        if let Some(ending) = self.ending.as_mut().filter(|_| self.phase == Phase::Open) {
            ending.is_cancelled = consumer == CONSUMER;
        }
        self.fail(Fault::new(reason::ADMINISTRATIVE_ACTION, text));
    }

    fn handle_close(&mut self, cause: &CloseReason) {
        let code = match cause {
            CloseReason::Shutdown => reason::SHUTTING_DOWN,
            CloseReason::Operator(_) => reason::ADMINISTRATIVE_ACTION,
            CloseReason::NodeLost(_) => reason::SERVER_BUSY,
            CloseReason::NotAllowed(_) => reason::NOT_AUTHORIZED,
            CloseReason::Memory(_) => reason::QUOTA_EXCEEDED,
        };
        if matches!(cause, CloseReason::NodeLost(_)) && self.state.ledger.is_some() {
            // Another connection may have the session by now. If not, its queues expire.
            self.ending = None;
        }
        if !self.state.is_closed {
            self.fail(Fault::new(code, closing_text(cause)));
            // The driver logs this reason itself.
            self.error = None;
        }
    }

    fn handle_takeover(&mut self, now: Time) {
        // A procedure that has just ended has left a timeout.
        if self.is_open() && (self.procedure.is_some() || self.state.wake.is_some()) {
            self.takeover.get_or_insert(Takeover { deadline: now.after(LAST_PACKETS), was_busy: true });
        } else if self.takeover.is_none() {
            self.give_way();
        }
    }

    /// Ends the connection once the driver has had a turn without input.
    fn continue_takeover(&mut self, now: Time) {
        let Some(takeover) = &mut self.takeover else { return };
        if takeover.deadline <= now || (self.procedure.is_none() && !std::mem::take(&mut takeover.was_busy)) {
            self.takeover = None;
            self.give_way();
        }
    }

    fn give_way(&mut self) {
        let text = format!("another connection has taken over the client id '{}'", self.state.client_id);
        self.fail(Fault::new(reason::TAKEN_OVER, text));
    }

    fn continue_work(&mut self) {
        if self.is_detached { self.advance_ending() } else { self.advance() }
    }
}

impl Adapter for Connection {
    const NAME: &'static str = "MQTT";

    type Batch<'a> = Batch<'a>;
    type Error = Fault;

    #[inline]
    fn publishes<'a, 'b>(batch: &'b mut Self::Batch<'a>) -> &'b mut Vec<Publish<'a>> {
        &mut batch.composed.publishes
    }

    fn drain_publishes(batch: &mut Batch<'_>, publish: impl FnOnce(&mut [Publish<'_>])) {
        batch.drain(publish);
    }

    #[inline]
    fn decode_settlements(&mut self, bytes: &[u8], _now: Time, _batch: &Batch<'_>) -> usize {
        let mut rest = bytes;
        while let (&[kind::PUBACK, 2, high, low, ref after @ ..], Phase::Open) = (rest, self.phase)
            && (high, low) != (0, 0)
            && !self.reader.is_collecting()
        {
            outbound::acknowledged(
                &mut self.state,
                kind::PUBACK,
                u16::from_be_bytes([high, low]),
                reason::SUCCESS,
            );
            rest = after;
        }
        bytes.len() - rest.len()
    }

    #[inline]
    fn decode_publishes<'a>(
        &mut self,
        bytes: &'a [u8],
        _now: Time,
        batch: &mut Batch<'a>,
        max: usize,
    ) -> usize {
        let (mut rest, version) = (bytes, self.state.replies.version);
        for _ in 0..if self.reader.is_collecting() || self.stall.is_some() { 0 } else { max } {
            let Ok(Some(header)) = Header::read(rest, version) else { break };
            let body = rest
                .get(header.start..header.end)
                .filter(|_| header.is_publish() && header.end <= self.settings.packet_size as usize);
            let Some(Ok(packet)) = body.map(|body| Incoming::read(header.first, body, version)) else {
                break;
            };
            if !batch.push_if_alike(&packet, &mut self.state) {
                break;
            }
            rest = &rest[header.end..];
        }
        bytes.len() - rest.len()
    }

    fn decode_frame<'a>(&mut self, bytes: &'a [u8], now: Time, batch: &mut Batch<'a>) -> Decoded<Fault> {
        if self.has_request() {
            return Decoded::NeedsFlush;
        }
        self.set_now(now);
        let handled = self.handle_packet(bytes, batch);
        self.timers.expect_rest_within(if self.reader.is_unfinished() {
            self.settings.common.unread_timeout
        } else {
            Duration::ZERO
        });
        let length = match handled {
            Ok(length) => length,
            Err(fault) => return Decoded::Malformed(fault),
        };
        // One procedure does the work of all packets of a read.
        let is_last = length.is_none_or(|length| length == bytes.len());
        if is_last || !self.wants_input() || self.state.inbound.staged.len() >= MAX_STAGED {
            self.advance();
        }
        length.map_or(Decoded::Incomplete, |length| Decoded::Frame { length, session: MAIN, error: None })
    }

    fn handle_error(&mut self, fault: Fault, _now: Time) {
        self.fail(fault);
    }

    fn handle_event(&mut self, event: Event, now: Time) {
        self.set_now(now);
        match self.state.requests.take_answer(event) {
            Some(event @ (Event::Confirmed { .. } | Event::Verdict { .. })) => {
                self.state.inbound.unanswered.note(&event)
            }
            Some(Event::PublishRefused { refusal, .. }) => self.fail(refusal.into()),
            Some(Event::ConsumerCancelled { consumer, .. }) => self.handle_cancel(consumer),
            Some(Event::NameLost { .. }) => self.handle_takeover(now),
            Some(Event::Returned { message, .. }) => {
                for answer in open_envelope::<Vec<Answer>>(&Message::view(&message)).unwrap_or_default() {
                    // A new owner may answer a second time.
                    self.state.owner.answers.entry(answer.number).or_insert(answer.outcome);
                }
            }
            Some(Event::Blocked { .. }) => self.is_blocked = true,
            Some(Event::Unblocked) => {
                self.is_blocked = false;
                self.end_stall();
                self.timers.received(now);
            }
            Some(Event::Close { reason }) => self.handle_close(&reason),
            Some(Event::Reply { .. } | Event::Drained { .. } | Event::SettlementTimeout { .. }) | None => {}
        }
        self.continue_work();
    }

    fn send_heartbeat(&mut self) {
        self.state.replies.pong();
    }

    fn block_publisher(&mut self, _reason: &str) {
        self.begin_stall();
    }

    fn handle_timeout(&mut self, now: Time, _bounds: &dyn SettlementBounds) {
        self.set_now(now);
        self.state.wake.take_if(|wake| *wake <= now);
        if let Some(stall) = self.stall.as_mut().filter(|it| it.poll_timeout().is_some()) {
            stall.handle_timeout(now);
            // The client was not read meanwhile.
            self.timers.heard(now);
        }
        if self.timers.has_timed_out(self.wants_input()) {
            let cause = match self.phase {
                Phase::Closed | Phase::Finishing => {
                    "timeout: the will or the end of the session could not be completed"
                }
                Phase::AwaitConnect => "timeout: the client did not send CONNECT within timeouts.handshake",
                Phase::Connecting => "timeout: the session could not be opened",
                Phase::Open if self.timers.is_rest_overdue() => {
                    "timeout: a packet was not finished within timeouts.unread"
                }
                Phase::Open => {
                    "keep-alive timeout: nothing received from the client for one and a half intervals"
                }
            };
            if self.is_detached && self.procedure.take().is_some() {
                self.phase = Phase::Finishing;
                self.state.replies.refusals.push(cause.to_owned());
            }
            self.fail(Fault::new(reason::KEEP_ALIVE_TIMEOUT, cause));
        }
        if self.timers.take_heartbeat() && self.is_open() {
            self.send_heartbeat();
        }
        self.continue_work();
        self.continue_takeover(now);
    }

    fn note_activity(&mut self, time: Time) {
        self.note_busy(time);
    }

    #[inline]
    fn deliver(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.set_now(now);
        if delivery.consumer.is_none() {
            let unsettled = Unsettled { queue: delivery.queue, sequence: delivery.sequence, consumer: None };
            self.state.ledger.get_or_insert_default().held =
                Some((unsettled, Record::decode(&delivery.message.body.contiguous())));
            return self.continue_work();
        }
        if self.state.replies.output.pending() > 0 {
            self.send_replies(output);
        }
        self.sender().deliver(delivery, output);
    }

    fn transmit(&mut self, output: &mut Output) {
        self.send_replies(output);

        self.sender().send_waiting(output);
    }

    fn poll_batch(&mut self) -> Option<OwnedBatch> {
        self.state.requests.pop_batch()
    }

    fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        self.state.requests.pop()
    }

    fn poll_error(&mut self) -> Option<ReportedError> {
        match self.state.replies.refusals.pop() {
            Some(text) => Some(ReportedError { session: Some(MAIN), text }),
            None => self.error.take().map(|text| ReportedError { session: None, text }),
        }
    }

    fn poll_timeout(&self) -> Option<Time> {
        let has_work = self.has_request() || (self.procedure.is_none() && self.has_work());
        let next_work =
            self.state.retained.next_measurement().filter(|_| self.is_open() && self.procedure.is_none());
        let takeover = self.takeover.map(|it| {
            if self.procedure.is_some() { it.deadline } else { self.state.now.after(TAKEOVER_CHECK) }
        });
        [
            has_work.then_some(self.state.now),
            takeover,
            next_work,
            self.state.wake,
            self.stall.and_then(|stall| stall.poll_timeout()),
            self.timers.next(self.wants_input()),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    #[inline]
    fn has_request(&self) -> bool {
        self.state.requests.is_urgent()
    }

    fn requests(&self) -> &VecDeque<(SessionId, Request)> {
        self.state.requests.waiting()
    }

    #[inline]
    fn wants_input(&self) -> bool {
        self.procedure.is_none()
            && self.next.is_none()
            && !self.is_held_by_alarm()
            && !self.state.is_closed
            && self.state.inbound.unanswered.len() < MAX_UNCONFIRMED
    }

    fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    fn is_ending(&self) -> bool {
        self.is_detached
    }

    fn is_closed(&self) -> bool {
        self.state.is_closed
    }

    fn is_authenticated(&self) -> bool {
        self.state.user.is_some()
    }

    fn max_frame_size(&self) -> usize {
        MAX_BUFFERED
    }

    fn incomplete_bytes(&self) -> u64 {
        self.reader.held_bytes()
    }

    fn unread_timeout(&self) -> Option<Duration> {
        Some(self.settings.common.unread_timeout).filter(|timeout| !timeout.is_zero())
    }

    fn protocol(&self) -> &'static str {
        self.state.replies.version.protocol()
    }

    fn summary(&self) -> ConnectionSummary {
        let State { user, vhost, client_id, inbound, outbound, .. } = &self.state;
        let (unsettled, unconfirmed) = (outbound.in_flight() as u64, inbound.unanswered.len() as u64);
        let session = SessionSummary {
            number: MAIN.0,
            unsettled,
            unconfirmed,
            prefetch: outbound.window as u32,
            confirm: true,
            ..SessionSummary::default()
        };
        ConnectionSummary {
            user: user.clone().unwrap_or_default(),
            vhost: vhost.clone(),
            state: if self.stall.is_some() { "blocked" } else { "running" },
            heartbeat: self.keep_alive,
            client_properties: vec![("client_id".to_owned(), Value::Text(client_id.to_string()))],
            sessions: vec![session],
        }
    }

    fn begin_last_work(&mut self, now: Time) {
        self.set_now(now);
        self.close();
        self.is_detached = true;
        self.timers.set_heartbeats(Duration::ZERO, Duration::ZERO);
        self.timers.set_deadline(now.after(LAST_WORK));
        self.advance_ending();
    }

    fn has_last_work(&self) -> bool {
        self.procedure.is_some()
    }

    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        let State { outbound, ledger, requests, .. } = &mut self.state;
        requests.drop_batches();
        outbound
            .take_unsent()
            .for_each(|delivery| requests.settle(MAIN, Outcome::Released { delivered: false }, delivery));
        let held = ledger.as_mut().and_then(|ledger| ledger.held.take());
        vec![
            (OWN, held.into_iter().map(|(delivery, _)| delivery).collect()),
            (MAIN, outbound.take_sent().collect()),
        ]
    }

    /// A lost connection is normal for a device, so it does not count against the messages in flight.
    fn session_end(&self) -> SessionEnd {
        SessionEnd::InOrder
    }
}
