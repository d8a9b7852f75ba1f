//! Implements the driver's [`Adapter`] interface: input, events, deliveries and timeouts.

use super::commands::{Batch, Content};
use super::reader::{MAX_BUFFERED, Read};
use super::{Connection, Phase};
use crate::destination::put_destination;
use crate::frame::{Head, Version, Writer, put_number};
use crate::procedures::SESSION;
use crate::{Fault, properties};
use fairlead_adapter::{
    Adapter, ConnectionSummary, Decoded, OwnedBatch, ReportedError, SessionSummary, Timers, closing_text,
};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{
    Delivery, Event, Outcome, Publish, Request, SessionEnd, SettlementBounds, Timeouts, Unsettled, look_every,
};
use fairlead_kernel::settings::TimeoutAction;
use fairlead_kernel::{SessionId, Time};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// While this many frames wait for confirms, no more are read.
const MAX_UNCONFIRMED: usize = 65_536;

impl Connection {
    /// Executes the next frame. Returns its length, or 0 if it has to be read again.
    fn handle_frame<'a>(&mut self, bytes: &'a [u8], batch: &mut Batch<'a>) -> Result<Option<usize>, Fault> {
        match self.reader.read(bytes, self.version, self.settings.common.message_size)? {
            Read::Incomplete => Ok(None),
            Read::Skipped(length) => Ok(Some(length)),
            Read::Frame(head, body) => {
                let length = self.prepare(&head, batch).and_then(|waits| match waits {
                    true => Ok(0),
                    false => self
                        .execute(&head, Content::InBuffer(body), batch)
                        .map(|()| head.length + body.len() + 1),
                });
                length.map(Some).inspect_err(|_| self.failed_receipt = head.get("receipt").map(Into::into))
            }
            Read::Collected(collected) => {
                let bytes = collected.head.clone();
                let Some(head) = Head::parse(&bytes, self.version)? else { return Ok(None) };
                let length = self.prepare(&head, batch).and_then(|waits| {
                    if waits {
                        self.reader.collected = Some(collected);
                        return Ok(0);
                    }
                    self.execute(&head, Content::Collected(&collected.into_body()), batch).map(|()| 1)
                });
                length.map(Some).inspect_err(|_| self.failed_receipt = head.get("receipt").map(Into::into))
            }
        }
    }

    /// Requeues overdue messages or closes the connection, and schedules the next check.
    fn check_acknowledgements(&mut self, bounds: &dyn SettlementBounds) {
        let (now, default, unread_until) =
            (self.timers.now(), self.settings.acknowledgement_timeout, self.timers.unread_until());
        let timeouts =
            Timeouts { default, bounds, shortest: self.timers.shortest_timeout(bounds.shortest()) };
        let (mut is_waiting, mut exceeded) = (false, None);
        for subscription in self.state.subscriptions.by_consumer.values_mut() {
            let waiting = subscription
                .unsettled
                .tagged()
                .map(|(tag, delivery, sent)| (tag, delivery, sent.max(unread_until)));
            for late in timeouts.overdue(waiting.filter(|_| !self.is_stalled), |_| subscription.timeout, now)
            {
                if late.action == TimeoutAction::Requeue {
                    subscription.unsettled.revoke(late.tag, true);
                    self.state.requests.settle(SESSION, Outcome::TimedOut, late.delivery);
                } else {
                    self.state.requests.settle(SESSION, Outcome::TimedOut, late.delivery.revoked());
                    exceeded = Some(late.limit.milliseconds);
                }
            }
            is_waiting |= subscription.unsettled.oldest().is_some();
        }
        self.state.requests.hurry();
        self.timers.set_settlement_check(is_waiting.then(|| self.next_check()), bounds.shortest());
        if let Some(milliseconds) = exceeded {
            self.fail(late_acknowledgement(milliseconds), None);
        }
    }

    fn next_check(&self) -> Time {
        match u64::try_from(self.settings.acknowledgement_timeout.as_millis()) {
            Ok(0) | Err(_) => Timers::NEVER,
            Ok(milliseconds) => self.timers.now().after(look_every(milliseconds)),
        }
    }
}

fn late_acknowledgement(milliseconds: u64) -> Fault {
    format!("acknowledgement timeout: a message was not acknowledged within {milliseconds} ms").into()
}

impl Adapter for Connection {
    const NAME: &'static str = "STOMP";
    const NACK_ENDS_SESSION: bool = true;

    type Batch<'a> = Batch<'a>;
    type Error = Fault;

    #[inline]
    fn publishes<'a, 'b>(batch: &'b mut Self::Batch<'a>) -> &'b mut Vec<Publish<'a>> {
        &mut batch.composed.publishes
    }

    fn drain_publishes(batch: &mut Batch<'_>, publish: impl FnOnce(&mut [Publish<'_>])) {
        batch.composed.drain(publish);
    }

    fn decode_frame<'a>(&mut self, bytes: &'a [u8], now: Time, batch: &mut Batch<'a>) -> Decoded<Fault> {
        self.timers.set_now(now);
        let handled = self.handle_frame(bytes, batch);
        self.timers.expect_rest_within(if self.reader.is_unfinished() {
            self.settings.common.unread_timeout
        } else {
            Duration::ZERO
        });
        match handled {
            Ok(None) => Decoded::Incomplete,
            Ok(Some(0)) => Decoded::NeedsFlush,
            Ok(Some(length)) => Decoded::Frame { length, session: SESSION, error: None },
            Err(fault) => Decoded::Malformed(fault),
        }
    }

    fn handle_error(&mut self, fault: Fault, _now: Time) {
        let receipt = self.failed_receipt.take();
        self.fail(fault, receipt);
    }

    fn handle_event(&mut self, event: Event, now: Time) {
        self.timers.set_now(now);
        match self.state.requests.take_answer(event) {
            Some(event @ Event::Confirmed { accepted, .. }) => {
                self.receipts.note(&event);
                // The connection ends after the receipts of the frames before a nacked one.
                self.awaits_receipts |= !accepted;
            }
            Some(Event::Returned { session: SESSION, message }) => self.state.returned.push(message),
            Some(Event::Returned { message, .. }) => {
                self.state.deleted_during_commit = Some(message.routing_key.to_string())
            }
            Some(Event::PublishRefused { refusal, .. }) => {
                self.end = SessionEnd::after::<()>(&Err(refusal.clone()));
                self.fail(refusal.into(), None);
            }
            Some(Event::ConsumerCancelled { consumer, .. }) => {
                if let Some(name) =
                    self.state.subscriptions.by_consumer.get(&consumer).map(|it| it.name.clone())
                {
                    self.end = SessionEnd::InOrder;
                    self.fail(
                        format!("the subscription '{name:.100}' was cancelled, because its queue is gone")
                            .into(),
                        None,
                    );
                }
            }
            Some(Event::Blocked { .. }) => self.is_blocked = true,
            Some(Event::Unblocked) => {
                (self.is_blocked, self.is_stalled) = (false, false);
                self.timers.received(now);
                self.timers.read_from_now_on();
            }
            Some(Event::SettlementTimeout { milliseconds, .. }) => {
                self.fail(late_acknowledgement(milliseconds), None)
            }
            Some(Event::Close { reason }) => {
                self.end = SessionEnd::InOrder;
                self.fail(closing_text(&reason).into(), None);
                // The driver logs this reason itself.
                self.error = None;
            }
            Some(
                Event::Reply { .. } | Event::Verdict { .. } | Event::Drained { .. } | Event::NameLost { .. },
            )
            | None => {}
        }
        self.advance();
    }

    fn send_heartbeat(&mut self) {
        self.replies.inline(|out| out.push(b'\n'));
    }

    fn block_publisher(&mut self, _reason: &str) {
        self.is_stalled = true;
    }

    fn handle_timeout(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.timers.set_now(now);
        if self.timers.has_timed_out(self.wants_input()) {
            let cause = match self.phase {
                Phase::AwaitConnect => "timeout: the client did not log in within timeouts.handshake",
                Phase::Disconnecting => "timeout: the messages before DISCONNECT were not confirmed",
                _ if self.timers.is_rest_overdue() => {
                    "timeout: a frame was not finished within timeouts.unread"
                }
                _ => "heartbeat timeout: nothing received from the client for two intervals",
            };
            return self.fail(cause.into(), None);
        }
        if self.timers.take_heartbeat() && self.is_open() {
            self.send_heartbeat();
        }
        self.timers.set_settlement_check(self.timers.settlement_check(), bounds.shortest());
        if self.timers.settlement_check().is_some_and(|at| at <= now) {
            self.check_acknowledgements(bounds);
        }
    }

    fn note_activity(&mut self, time: Time) {
        self.timers.heard(time);
    }

    fn deliver(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.timers.set_now(now);
        self.transmit(output);
        let Delivery { queue, sequence, consumer, message, .. } = *delivery;
        let unsettled = Unsettled { queue, sequence, consumer };
        if delivery.acknowledge && self.timers.settlement_check().is_none() {
            self.timers.set_settlement_check(Some(self.next_check()), None);
        }
        let found = consumer
            .and_then(|consumer| Some((consumer, self.state.subscriptions.by_consumer.get_mut(&consumer)?)));
        let Some((consumer, subscription)) = found.filter(|_| self.phase != Phase::Closed) else {
            if delivery.acknowledge {
                self.state.requests.settle(SESSION, Outcome::Released { delivered: false }, unsettled);
            }
            return;
        };
        if subscription.drops(delivery, &self.settings.common.readers) {
            if delivery.acknowledge {
                self.state.requests.settle(SESSION, Outcome::Accepted, unsettled);
                self.state.requests.hurry();
            }
            return;
        }
        let tag = if delivery.acknowledge {
            subscription.unsettled.push(unsettled, now)
        } else {
            subscription.unsettled.push_settled()
        };
        let put_id = |out: &mut Vec<u8>| {
            out.extend_from_slice(self.session.as_bytes());
            for number in [consumer.0.into(), tag] {
                out.push(b'@');
                put_number(out, number);
            }
        };
        output.inline(|out| {
            let mut frame = Writer::new(out, "MESSAGE", self.version);
            if let Some(id) = &subscription.id {
                frame.header("subscription", id);
            }
            frame
                .plain("destination", |out| put_destination(out, message.exchange, message.routing_key))
                .plain("message-id", put_id);
            if delivery.acknowledge && self.version == Version::V1_2 {
                frame.plain("ack", put_id);
            }
            frame.plain("redelivered", |out| {
                out.extend_from_slice(if delivery.redelivered { b"true" } else { b"false" })
            });
            properties::write(&mut frame, delivery, &self.settings.common.readers);
            frame.begin_body(message.body.len());
        });
        output.put_body(message.body);
        output.inline(|out| out.push(0));
        self.timers.sent();
    }

    fn transmit(&mut self, output: &mut Output) {
        self.send_receipts();
        if self.replies.pending() > 0 {
            output.append(&mut self.replies);
        }
    }

    fn poll_batch(&mut self) -> Option<OwnedBatch> {
        self.state.requests.pop_batch()
    }

    fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        self.state.requests.pop()
    }

    fn poll_error(&mut self) -> Option<ReportedError> {
        self.error.take().map(|text| ReportedError { session: None, text })
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.timers.next(self.wants_input())
    }

    #[inline]
    fn has_request(&self) -> bool {
        self.state.requests.is_urgent()
    }

    /// Only transactions have other sessions, and their settlements are part of their commits.
    fn unconfirmed(&self, _session: SessionId) -> Option<Range<u64>> {
        (self.phase != Phase::Closed).then(|| self.receipts.unconfirmed())
    }

    fn requests(&self) -> &VecDeque<(SessionId, Request)> {
        self.state.requests.waiting()
    }

    #[inline]
    fn wants_input(&self) -> bool {
        self.procedure.is_none()
            && !self.is_stalled
            && (!self.awaits_receipts || self.receipts.is_empty())
            && self.phase != Phase::Disconnecting
            && self.receipts.len() < MAX_UNCONFIRMED
    }

    fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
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
        self.version.protocol()
    }

    fn summary(&self) -> ConnectionSummary {
        let unsettled =
            self.state.subscriptions.by_consumer.values().map(|it| it.unsettled.len() as u64).sum();
        let (number, unconfirmed) = (SESSION.0, self.receipts.len() as u64);
        ConnectionSummary {
            user: self.state.user.clone().unwrap_or_default(),
            vhost: self.state.vhost.clone(),
            state: if self.is_stalled { "blocked" } else { "running" },
            heartbeat: self.heartbeat_seconds,
            client_properties: Vec::new(),
            sessions: vec![SessionSummary {
                number,
                unsettled,
                unconfirmed,
                confirm: true,
                ..SessionSummary::default()
            }],
        }
    }

    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        self.state.requests.drop_batches();
        let subscriptions =
            self.state.subscriptions.by_consumer.values_mut().flat_map(|it| it.unsettled.take_all());
        let transacted = std::mem::take(&mut self.state.transactions)
            .into_values()
            .flat_map(|it| it.settlements)
            .flat_map(|(_, taken)| taken);
        vec![(SESSION, subscriptions.chain(transacted.map(|taken| taken.delivery)).collect())]
    }

    fn session_end(&self) -> SessionEnd {
        if self.state.has_refused_commit { SessionEnd::InOrder } else { self.end }
    }
}
