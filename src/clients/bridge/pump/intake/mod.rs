//! The source side of a bridge: its consumer, the bindings of its buffer queue, and its settlements.

mod caution;
mod held;

use super::Job;
use super::demand::Pace;
use super::end::{Cause, Depth, Event, Failure, Product, Request, Room};
use super::link::Link;
use super::mirror::Mirror;
use super::position::Position;
use crate::route::Source;
use caution::Caution;
use fairlead_engine::Broker;
use fairlead_kernel::Time;
use held::Held;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// How often the depth of the source queue is read, in milliseconds.
const INSPECT_EVERY: u64 = 2000;
/// How long a change of the window waits for the old window to fill.
const FILL_TIMEOUT: Duration = Duration::from_millis(250);
/// The longest time that a settlement is withheld. A broker ends a consumer that does not settle for minutes.
const MAX_WITHHELD: Duration = Duration::from_secs(30);
/// How long the deliveries of a local and of a remote stream may stay unread. A remote connection costs more to replace.
const MAX_UNREAD: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));

/// The kinds of request whose replies are treated differently.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pending {
    Inspection,
    Kind,
    Consumer,
    Unbinding,
    Cancellation,
    Resizing,
    Other,
}

/// What one poll has found, in order.
pub(super) enum Arrival {
    /// A delivery, which is an [`Event::Delivery`] or an [`Event::Malformed`].
    Message(Event),
    /// The result of an inspection.
    Depth(Depth),
    /// The connection has failed, so its deliveries can no longer be settled.
    Loss,
}

pub(super) struct Intake {
    pub(super) link: Link,
    broker: Arc<Broker>,
    job: Arc<Job>,
    mirror: Option<Mirror>,
    pub(super) position: Position,
    /// Whether the pace wants messages. The consumer of a stream stays for a while even if it does not.
    is_wanted: bool,
    /// Since when the pace has kept the deliveries of a stream unread.
    unread_since: Option<Time>,
    /// Whether the connection is being replaced to discard these.
    is_replacing: bool,
    pending: Option<Pending>,
    /// The window of the consumer, until its cancellation is sent.
    window: Option<u32>,
    /// The deliveries that are not settled yet, and how many of the oldest of them are done.
    unsettled: usize,
    done: usize,
    withheld_since: Option<Time>,
    resize_due_since: Option<Time>,
    pub(super) held: Held,
    pub(super) caution: Caution,
    next_inspection: Time,
    /// The deliveries of all connections: now, and when the last inspection was sent.
    taken: u64,
    taken_at_inspection: u64,
    /// See [`Status::backlog_end`](super::Status::backlog_end).
    pub(super) backlog_end: u64,
    /// The last depth of the source queue that this connection has read.
    pub(super) depth: Option<Depth>,
    /// The consumers at that time, without the bridge's.
    pub(super) other_consumers: u64,
    /// Whether the next consumer asks for origin ids.
    pub(super) origin_ids: bool,
    events: Vec<Event>,
}

impl Intake {
    pub(super) fn new(link: Link, broker: Arc<Broker>, job: Arc<Job>) -> Intake {
        Intake {
            link,
            position: Position::new(Arc::clone(&broker), Arc::clone(&job)),
            is_wanted: false,
            unread_since: None,
            is_replacing: false,
            broker,
            job,
            mirror: None,
            pending: None,
            window: None,
            unsettled: 0,
            done: 0,
            withheld_since: None,
            resize_due_since: None,
            held: Held::default(),
            caution: Caution::default(),
            taken: 0,
            taken_at_inspection: 0,
            backlog_end: 0,
            other_consumers: 0,
            next_inspection: Time(0),
            depth: None,
            origin_ids: false,
            events: Vec::new(),
        }
    }

    /// Marks the oldest `count` deliveries as done. They are settled as soon as the pace allows.
    pub(super) fn finish(&mut self, count: usize) {
        self.done += count;
    }

    /// Settles deliveries before older ones. The positions count from the first delivery that is not done.
    pub(super) fn settle_early(&mut self, positions: std::ops::Range<usize>) {
        if let Some(end) = self.link.end() {
            end.accept(self.done + positions.start..self.done + positions.end);
            self.unsettled -= positions.len();
        }
    }

    /// Whether the buffer queue, if there is one, has its bindings.
    pub(super) fn is_ready(&self) -> bool {
        (self.link.is_up() || self.is_replacing) && self.mirror.as_ref().is_none_or(Mirror::is_complete)
    }

    /// The messages that the source had for only this bridge at the last inspection, and that it has not delivered.
    pub(super) fn undelivered(&self) -> u64 {
        if self.other_consumers == 0 { self.backlog_end.saturating_sub(self.taken) } else { 0 }
    }

    /// Whether more deliveries may arrive.
    pub(super) fn is_consuming(&self) -> bool {
        self.has_consumer() && (self.is_wanted || !self.position.is_stream())
    }

    fn has_consumer(&self) -> bool {
        self.window.is_some() || self.pending == Some(Pending::Cancellation)
    }

    /// Follows the pace, and appends what has arrived. Returns whether anything has happened.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        (pace, room): (Pace, Room),
        arrivals: &mut Vec<Arrival>,
    ) -> bool {
        self.discard_unread(pace, now);
        let is_new = self.link.poll_open(context, now);
        if is_new {
            self.is_replacing = false;
            self.position.begin(self.link.end().map(|end| end.peer().product));
        } else if self.link.lacks_queue {
            self.position = Position::new(Arc::clone(&self.broker), Arc::clone(&self.job));
        }
        self.depth.take_if(|_| self.link.error.is_some());
        self.is_wanted = pace.window.is_some();
        let (pace, room) = if self.position.is_stream() {
            self.pace_stream(pace, room)
        } else {
            (Pace { window: self.caution.limit(pace.window, now), ..pace }, room)
        };
        if is_new && matches!(self.job.route.source, Source::Exchange(_)) {
            let peer = self.link.end().map(|end| end.peer().clone());
            self.mirror = peer.map(|peer| Mirror::new(Arc::clone(&self.broker), Arc::clone(&self.job), peer));
        }
        match self.send(context, now, pace).and_then(|()| self.receive(context, now, room, arrivals)) {
            Ok(has_events) => is_new || has_events,
            Err(failure) => {
                self.fail(failure, now);
                arrivals.push(Arrival::Loss);
                true
            }
        }
    }

    /// Drops the connection.
    pub(super) fn fail(&mut self, failure: Failure, now: Time) {
        // Neither a stream nor a local queue counts failed deliveries.
        if self.job.route.from.remote().is_some() && !self.position.is_stream() {
            // Fairlead reports an outage of its cluster in the same way.
            let is_internal = failure.is_internal_error()
                && self.link.end().is_some_and(|end| end.peer().product != Product::Fairlead);
            self.caution.note_failure(self.window.unwrap_or(0), self.unsettled, (&failure, is_internal), now);
        }
        self.link.fail(&Failure { cause: Cause::Other, ..failure }, now);
        self.depth = None;
        self.forget_connection();
    }

    fn forget_connection(&mut self) {
        (self.mirror, self.pending, self.window) = (None, None, None);
        (self.unsettled, self.done, self.next_inspection) = (0, 0, Time(0));
        (self.withheld_since, self.unread_since) = (None, None);
        self.held.end_connection(&self.position);
    }

    /// Unread deliveries occupy the source's memory for deliveries, and the reply to a cancellation would wait behind
    /// them. The connection is therefore replaced by one that only inspects the stream until messages are wanted.
    fn discard_unread(&mut self, pace: Pace, now: Time) {
        let is_unread = self.position.is_stream() && self.has_consumer() && pace.allowed() == 0;
        self.unread_since = is_unread.then(|| self.unread_since.unwrap_or(now));
        let Some(since) = self.unread_since else { return };
        let limit = if self.job.route.from.remote().is_some() { MAX_UNREAD.1 } else { MAX_UNREAD.0 };
        let would_repeat =
            self.done < self.unsettled || (self.held.count > 0 && !self.position.passes_held());
        if now.since(since) >= limit && self.position.can_resume() && !would_repeat {
            self.settle();
            self.link.replace(now);
            self.is_replacing = true;
            self.forget_connection();
        }
    }

    /// Two consumers of a stream would get the same messages, and a settlement after a cancellation does not move a stored
    /// offset. The bridge therefore keeps one consumer with the full window, which takes nothing from other readers, and
    /// follows the pace by leaving deliveries unread.
    fn pace_stream(&self, pace: Pace, room: Room) -> (Pace, Room) {
        // Only a delivery reveals the position, so the first one is taken whatever the pace is.
        let allowed = pace.allowed().max(usize::from(!self.position.can_resume()));
        let messages = room.messages.min(allowed.saturating_sub(self.unsettled - self.done));
        let full = self.job.route.window;
        let is_blocked = |window: u32| self.held.in_window >= window as usize;
        let window = match self.window {
            // A consumer is replaced if it began before the kind was known, or if held deliveries fill its window.
            Some(window) if (window < full && self.position.is_known()) || is_blocked(window) => None,
            current => current.or(pace.window.filter(|_| allowed > 0).map(|_| full)),
        };
        (Pace { window, holds_settlements: false }, Room { messages, ..room })
    }

    fn send(&mut self, context: &mut Context<'_>, now: Time, pace: Pace) -> Result<(), Failure> {
        if !self.link.is_up() {
            return Ok(());
        }
        if self.window.is_none() {
            self.settle();
        }
        let is_resize_due = !self.position.is_stream()
            && self
                .window
                .zip(pace.window)
                .is_some_and(|(current, wanted)| current != wanted || self.held.in_window > 0);
        self.resize_due_since = is_resize_due.then(|| self.resize_due_since.unwrap_or(now));
        if self.pending.is_none()
            && let Some((pending, request)) = self.next_request(context, now, pace)?
        {
            self.pending = Some(pending);
            self.link.end().into_iter().for_each(|end| end.request(request.clone()));
            if pending == Pending::Resizing {
                self.settle();
            }
        }
        // A settlement makes room for another delivery, so a due cancellation or change of the window must precede it.
        let is_steady = self.window == pace.window && !is_resize_due && !pace.holds_settlements;
        let is_overdue = self.done > 0 && now.since(*self.withheld_since.get_or_insert(now)) >= MAX_WITHHELD;
        if self.window.is_none() || is_steady || is_overdue {
            self.settle();
        }
        Ok(())
    }

    /// Settles the deliveries that are done.
    pub(super) fn settle(&mut self) {
        if let Some(end) = self.link.end().filter(|_| self.done > 0) {
            end.accept(0..self.done);
            self.unsettled -= std::mem::take(&mut self.done);
            self.withheld_since = None;
            self.link.note_success();
        }
    }

    /// An end may need a second consumer for a new window. Both would get messages, possibly out of order, unless the
    /// window of the first one is full.
    fn may_resize(&self, now: Time) -> bool {
        let is_full =
            self.window.is_some_and(|window| self.unsettled + self.held.in_window >= window as usize);
        self.done == self.unsettled
            && self.resize_due_since.is_some_and(|since| is_full || now.since(since) >= FILL_TIMEOUT)
    }

    fn next_request(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        pace: Pace,
    ) -> Result<Option<(Pending, Request)>, Failure> {
        if self.position.is_querying() {
            return Ok(None);
        }
        if self.position.is_in_doubt(self.held.count > 0) {
            return Ok(Some((Pending::Kind, Request::InspectKind(self.job.source_queue()))));
        }
        if self.window.take_if(|_| pace.window.is_none()).is_some() {
            if self.job.route.delete_with_source {
                // This may delete the source. Other bridges skip the target until this one has noticed that.
                self.next_inspection = now;
            }
            return Ok(Some((Pending::Cancellation, Request::Cancel)));
        }
        // A new window brings that many messages at once, so a target with a backlog gets only the smallest one.
        let wanted = pace.window.filter(|window| *window == 1 || !pace.holds_settlements);
        if let Some(window) = wanted.filter(|_| self.may_resize(now)) {
            (self.window, self.resize_due_since, self.held.in_window) = (Some(window), None, 0);
            return Ok(Some((Pending::Resizing, Request::Resize(window))));
        }
        if let (Some(mirror), Source::Exchange(exchange)) = (&mut self.mirror, &self.job.route.source)
            && let Some(request) = mirror.next_request(context, exchange, now)?
        {
            let pending =
                if matches!(request, Request::Unbind(..)) { Pending::Unbinding } else { Pending::Other };
            return Ok(Some((pending, request)));
        }
        let may_inspect = self.next_inspection <= now && !matches!(self.job.route.source, Source::Address(_));
        let needs_backlog = self.caution.is_active() && self.depth.is_none() && may_inspect;
        // A new consumer's window does not count the deliveries of the previous one, so these are settled first.
        let may_consume = self.window.is_none() && self.unsettled == 0 && self.is_ready() && !needs_backlog;
        if let Some(window) = wanted.filter(|_| may_consume) {
            (self.window, self.held.in_window) = (Some(window), 0);
            let (queue, tag) = (self.job.source_queue(), self.job.consumer_tag());
            let arguments = self.position.consumer_arguments();
            let origin_ids = self.origin_ids && !self.position.is_stream();
            return Ok(Some((
                Pending::Consumer,
                Request::Consume { queue, tag, window, arguments, origin_ids },
            )));
        }
        if may_inspect {
            self.taken_at_inspection = self.taken;
            self.next_inspection = now.after_milliseconds(INSPECT_EVERY);
            return Ok(Some((Pending::Inspection, Request::InspectQueue(self.job.source_queue()))));
        }
        Ok(None)
    }

    fn receive(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        mut room: Room,
        arrivals: &mut Vec<Arrival>,
    ) -> Result<bool, Failure> {
        let Some(end) = self.link.end() else { return Ok(false) };
        let mut events = std::mem::take(&mut self.events);
        let is_reading = self.window.is_some() && !room.is_full();
        let polled = end.poll(context, now, &mut room, &mut events);
        let has_events = !events.is_empty();
        let handled = events.drain(..).try_for_each(|event| self.handle(event, now, is_reading, arrivals));
        self.events = events;
        handled.and(polled)?;
        let Poll::Ready(depth) = self.position.poll(context)? else { return Ok(has_events) };
        self.note_depth(depth, now, arrivals);
        Ok(true)
    }

    fn note_depth(&mut self, depth: Option<Depth>, now: Time, arrivals: &mut Vec<Arrival>) {
        let Some(depth) = depth else { return };
        (self.depth, self.backlog_end) = (Some(depth), self.taken_at_inspection + depth.messages);
        if !self.has_consumer() {
            self.caution.note_backlog(depth.messages);
        } else if depth.messages == 0 && self.unsettled == 0 {
            self.caution.note_empty(now);
        }
        self.other_consumers = depth.consumers.saturating_sub(self.window.is_some().into());
        arrivals.push(Arrival::Depth(depth));
    }

    fn handle(
        &mut self,
        mut event: Event,
        now: Time,
        is_reading: bool,
        arrivals: &mut Vec<Arrival>,
    ) -> Result<(), Failure> {
        if !self.position.advance(&mut event)? {
            // The repeat is the first delivery of its connection.
            self.link.end().into_iter().for_each(|end| end.accept(0..1));
            return Ok(());
        }
        match event {
            Event::Delivery(_) | Event::Malformed(..) => {
                if matches!(event, Event::Delivery(_)) {
                    self.held.note_readable(&self.position);
                }
                (self.unsettled, self.taken) = (self.unsettled + 1, self.taken + 1);
                self.caution.note_delivery();
                arrivals.push(Arrival::Message(event));
            }
            Event::Held(reason) => {
                if self.position.passes_held() {
                    let (vhost, bridge) = (&*self.job.key.0, &*self.job.key.1);
                    let offset = self.position.last_offset();
                    tracing::warn!(vhost, bridge, offset, reason, "a bridge skips a message of a stream");
                }
                self.caution.note_delivery();
                self.held.add(reason, &self.position);
            }
            Event::Reply(result) => match (self.pending.take(), result) {
                (Some(Pending::Inspection), Ok(depth)) => {
                    let depth = self.position.inspected(depth, is_reading)?;
                    self.note_depth(depth, now, arrivals);
                }
                (Some(Pending::Consumer), Ok(_)) => self.caution.note_consumer(now),
                (Some(Pending::Kind), Ok(depth)) => self.position.set_kind(depth.is_stream),
                (Some(Pending::Kind), Err(Failure { cause: Cause::Forbidden, .. })) => {
                    self.position.set_kind(false);
                }
                // The bridge works without knowing its backlog, and each refusal is logged by the other broker.
                (Some(Pending::Inspection), Err(Failure { cause: Cause::Forbidden, .. })) => {
                    self.next_inspection = now.after_milliseconds(300 * INSPECT_EVERY);
                }
                (Some(Pending::Unbinding), Err(Failure { cause: Cause::NotFound, .. })) | (_, Ok(_)) => {}
                (_, Err(failure)) => return Err(failure),
            },
            Event::Returned(_) | Event::Duplicate | Event::Confirmed { .. } | Event::Declined { .. } => {
                return Err(Failure::other("the broker answered a publish that was not sent"));
            }
        }
        Ok(())
    }

    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        self.link.retry_at().or_else(|| self.mirror.as_ref().map(|mirror| mirror.next_check(now)))
    }
}
