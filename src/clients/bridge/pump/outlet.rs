//! Publishes messages until a broker has confirmed or finally rejected each of them.
//!
//! A message that was refused, or was unconfirmed when its connection failed, is sent again. After a refusal, one
//! message is in flight, and each confirm allows one more. A broker that rejects a message closes the channel without
//! naming it, so the unconfirmed messages are then sent one at a time.

use super::capacity::{Capacity, Fit};
use super::end::{Cause, Event, Failure, Request, Room, size_of_message};
use super::link::Link;
use super::oversize::{self, OversizeTest};
use crate::route::{Route, Target};
use fairlead_kernel::{Message, Time};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Context;

/// The shortest and the longest pause after a refusal, in milliseconds.
const PAUSES: (u64, u64) = (50, 5000);
/// The size that every broker is assumed to take, in bytes.
const SAFE_SIZE: usize = 8 << 10;
/// How often a full queue is checked for room, in milliseconds.
const CHECK_ROOM_EVERY: u64 = 20;

/// What has become of a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Stored,
    /// The exchange has no queue for it.
    Unroutable,
    /// The broker will never take it, for this reason.
    Rejected(String),
}

struct Parcel {
    number: u64,
    message: Arc<Message>,
    /// Whether it may be the message that the broker has rejected.
    is_suspect: bool,
    is_returned: bool,
}

/// The target side of a bridge, or its parking queue.
pub(super) struct Outlet {
    pub(super) link: Link,
    /// The target queue. A message that is returned then means that this queue is gone.
    queue: Option<String>,
    /// Whether each message names its own exchange, so that a missing or forbidden one concerns only that message.
    has_many_exchanges: bool,
    /// Whether the next message waits for room in the target queue.
    lacks_room: bool,
    /// Whether the limits of the target are unknown.
    is_remote: bool,
    oversize: OversizeTest,
    /// Ordered by number, except for a message that is about to overtake a refused one.
    waiting: VecDeque<Parcel>,
    /// The publishes of this connection from number `first` on. Confirmed ones are `None`.
    sent: VecDeque<Option<Parcel>>,
    first: u64,
    unconfirmed: usize,
    /// The most unconfirmed messages.
    limit: usize,
    /// Whether the unconfirmed message must stay the only one.
    is_probing: bool,
    /// A message of more than twice this size is sent alone, so that its rejection duplicates no others.
    largest_stored: usize,
    /// After a refusal, when sending continues.
    paused_until: Option<Time>,
    /// The pauses since the last confirm.
    pauses: u32,
    /// The publishes that a local queue has dropped as duplicates, until the pump counts them.
    pub(super) duplicates: u64,
    events: Vec<Event>,
}

impl Outlet {
    pub(super) fn new(link: Link, queue: Option<String>) -> Outlet {
        Outlet {
            link,
            queue,
            has_many_exchanges: false,
            lacks_room: false,
            is_remote: false,
            oversize: OversizeTest::Idle,
            waiting: VecDeque::new(),
            sent: VecDeque::new(),
            first: 1,
            unconfirmed: 0,
            limit: usize::MAX,
            is_probing: false,
            largest_stored: SAFE_SIZE / 2,
            paused_until: None,
            pauses: 0,
            duplicates: 0,
            events: Vec::new(),
        }
    }

    pub(super) fn of_target(link: Link, Route { target, to, .. }: &Route) -> Outlet {
        let queue = if let Target::Queue(queue) = target { Some(queue.name.clone()) } else { None };
        Outlet {
            has_many_exchanges: matches!(target, Target::Exchange { name: None, .. }),
            is_remote: to.remote().is_some(),
            ..Outlet::new(link, queue)
        }
    }

    /// Offers the refused messages, and those behind them, to `divert`. The pause ends if it takes them all.
    pub(super) fn divert_refused(&mut self, mut divert: impl FnMut(u64, &Arc<Message>) -> bool) {
        if self.paused_until.is_none() {
            return;
        }
        while self.waiting.pop_front_if(|parcel| divert(parcel.number, &parcel.message)).is_some() {}
        if self.waiting.is_empty() {
            (self.paused_until, self.pauses) = (None, 0);
        }
    }

    /// Whether it has no message.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.unconfirmed == 0
    }

    pub(super) fn push(&mut self, number: u64, message: Arc<Message>) {
        self.insert(Parcel { number, message, is_suspect: false, is_returned: false });
    }

    fn insert(&mut self, parcel: Parcel) {
        if self.waiting.back().is_none_or(|last| last.number < parcel.number) {
            return self.waiting.push_back(parcel);
        }
        let index = self.waiting.partition_point(|other| other.number < parcel.number);
        self.waiting.insert(index, parcel);
    }

    /// Sends what may be sent, and appends the outcomes by number. Returns whether anything has happened.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        capacity: Option<Capacity>,
        outcomes: &mut Vec<(u64, Outcome)>,
    ) -> bool {
        let is_new = self.link.poll_open(context, now);
        if self.paused_until.take_if(|until| *until <= now).is_some() {
            self.end_pause();
        }
        self.send(capacity, outcomes);
        let Some(end) = self.link.end() else { return false };
        let mut events = std::mem::take(&mut self.events);
        let polled = end.poll(context, now, &mut Room::default(), &mut events);
        let has_events = !events.is_empty();
        let handled = events.drain(..).try_for_each(|event| self.handle(event, now, outcomes));
        self.events = events;
        if let Err(failure) = handled.and(polled) {
            self.fail(&failure, now, outcomes);
        }
        is_new || has_events
    }

    fn end_pause(&mut self) {
        self.limit = 1;
        let blocks_others =
            self.pauses >= oversize::AFTER_REFUSALS && self.unconfirmed == 0 && self.waiting.len() > 1;
        if blocks_others
            && self.is_remote
            && let Some((end, queue)) = self.link.end().zip(self.queue.clone())
        {
            end.request(Request::InspectQueue(queue));
            self.oversize = OversizeTest::Inspecting;
        }
    }

    fn send(&mut self, mut capacity: Option<Capacity>, outcomes: &mut Vec<(u64, Outcome)>) {
        self.lacks_room = false;
        // The depth of the queue may not include the unconfirmed messages yet.
        if self.unconfirmed > 0 && capacity.as_ref().is_some_and(|it| it.waits) {
            return;
        }
        let may_send = self.paused_until.is_none() && self.oversize != OversizeTest::Inspecting;
        let Some(end) = self.link.end().filter(|_| may_send) else { return };
        while let Some(next) = self.waiting.front() {
            let is_probe = next.is_suspect || size_of_message(&next.message) > 2 * self.largest_stored;
            if self.unconfirmed >= self.limit || (self.unconfirmed > 0 && (is_probe || self.is_probing)) {
                return;
            }
            let published = match capacity.as_mut().map_or(Fit::Now, |it| it.reserve(&next.message)) {
                Fit::Now => end.publish(&next.message),
                Fit::Never(reason) => Err(reason),
                Fit::Later => {
                    self.lacks_room = true;
                    return;
                }
            };
            let Some(parcel) = self.waiting.pop_front() else { return };
            match published {
                Ok(()) => {
                    self.sent.push_back(Some(Parcel { is_returned: false, ..parcel }));
                    (self.unconfirmed, self.is_probing) = (self.unconfirmed + 1, is_probe);
                }
                Err(reason) => outcomes.push((parcel.number, Outcome::Rejected(reason))),
            }
        }
    }

    fn handle(&mut self, event: Event, now: Time, outcomes: &mut Vec<(u64, Outcome)>) -> Result<(), Failure> {
        match (event, &self.queue) {
            (Event::Returned(_) | Event::Declined { failure: None, .. }, Some(queue)) => {
                return Err(Failure { cause: Cause::NotFound, text: format!("no queue '{queue}'") });
            }
            (Event::Returned(message), None) => self.mark_returned(&message),
            (Event::Duplicate, _) => self.duplicates += 1,
            (Event::Confirmed { from, to, accepted }, _) => {
                for index in self.indexes(from, to) {
                    let Some(parcel) = self.sent[index].take() else { continue };
                    self.unconfirmed -= 1;
                    if accepted {
                        outcomes.push(self.confirm(&parcel));
                    } else if self.oversize == OversizeTest::Overtaken(parcel.number) {
                        outcomes.push((parcel.number, Outcome::Rejected(oversize::REASON.to_owned())));
                    } else {
                        self.refuse(parcel, now);
                    }
                }
            }
            (Event::Declined { from, to, failure }, _) => {
                for index in self.indexes(from, to) {
                    let Some(parcel) = &self.sent[index] else { continue };
                    outcomes.push((parcel.number, self.outcome_of(&parcel.message, failure.as_ref())?));
                    (self.sent[index], self.unconfirmed) = (None, self.unconfirmed - 1);
                    self.note_progress();
                }
            }
            (Event::Reply(depth), _) if self.oversize == OversizeTest::Inspecting => {
                let refused = self.waiting.front().filter(|_| depth.is_ok_and(|it| it.messages == 0));
                self.oversize = refused.map_or(OversizeTest::Idle, |it| OversizeTest::Retrying(it.number));
            }
            (Event::Reply(_) | Event::Delivery(_) | Event::Malformed(..) | Event::Held(_), _) => {
                return Err(Failure::other("the broker sent a reply or a delivery that was not requested"));
            }
        }
        while self.sent.pop_front_if(|parcel| parcel.is_none()).is_some() {
            self.first += 1;
        }
        Ok(())
    }

    /// Where `sent` has the publishes `from..=to`.
    fn indexes(&self, from: u64, to: u64) -> std::ops::Range<usize> {
        let index = |number: u64| number.saturating_sub(self.first).min(self.sent.len() as u64) as usize;
        index(from)..index(to.saturating_add(1))
    }

    /// The outcome of a declined message. Fails if the target itself is missing or forbidden.
    fn outcome_of(&self, message: &Message, failure: Option<&Failure>) -> Result<Outcome, Failure> {
        // The default exchange always exists, so only the queue that the routing key names can be missing.
        let names_queue =
            self.queue.is_none() && message.exchange.is_empty() && !message.routing_key.is_empty();
        match failure {
            None => Ok(Outcome::Unroutable),
            Some(Failure { cause: Cause::NotFound, .. }) if names_queue => Ok(Outcome::Unroutable),
            Some(failure) if self.is_rejection(failure) => Ok(Outcome::Rejected(failure.text.clone())),
            Some(failure) => Err(failure.clone()),
        }
    }

    /// Whether the failure is caused by one message, so that the others can pass.
    fn is_rejection(&self, failure: &Failure) -> bool {
        match failure.cause {
            Cause::Message => true,
            Cause::NotFound | Cause::Forbidden => self.has_many_exchanges,
            Cause::Other => false,
        }
    }

    /// A return does not name its publish. Equal messages are interchangeable, so the first equal one is marked. If the
    /// broker has changed the properties, all candidates are marked, which may park a copy but loses nothing.
    fn mark_returned(&mut self, returned: &Message) {
        let has_same_body =
            |message: &Message| message.body.iter().flatten().eq(returned.body.iter().flatten());
        let is_candidate = |parcel: &&mut Parcel| {
            !parcel.is_returned
                && parcel.message.routing_key == returned.routing_key
                && has_same_body(&parcel.message)
        };
        let is_equal = |parcel: &&mut Parcel| {
            parcel.message.head == returned.head && parcel.message.exchange == returned.exchange
        };
        if let Some(parcel) = self.sent.iter_mut().flatten().filter(is_equal).find(is_candidate) {
            parcel.is_returned = true;
        } else {
            self.sent.iter_mut().flatten().filter(is_candidate).for_each(|parcel| parcel.is_returned = true);
        }
    }

    fn note_progress(&mut self) {
        self.link.note_success();
        if self.paused_until.is_none() {
            (self.limit, self.pauses) = (self.limit.saturating_add(1), 0);
        }
    }

    fn confirm(&mut self, parcel: &Parcel) -> (u64, Outcome) {
        self.note_progress();
        self.largest_stored = self.largest_stored.max(size_of_message(&parcel.message));
        if let OversizeTest::Overtaking(number) = self.oversize {
            self.oversize = OversizeTest::Overtaken(number);
        }
        (parcel.number, if parcel.is_returned { Outcome::Unroutable } else { Outcome::Stored })
    }

    fn refuse(&mut self, parcel: Parcel, now: Time) {
        let is_smaller = |other: &Parcel| size_of_message(&other.message) < size_of_message(&parcel.message);
        if std::mem::replace(&mut self.oversize, OversizeTest::Idle) == OversizeTest::Retrying(parcel.number)
            && let Some(index) = self.waiting.iter().position(is_smaller)
            && let Some(smaller) = self.waiting.remove(index)
        {
            self.oversize = OversizeTest::Overtaking(parcel.number);
            self.insert(parcel);
            return self.waiting.push_front(smaller);
        }
        if self.paused_until.is_none() {
            self.paused_until = Some(now.after_milliseconds((PAUSES.0 << self.pauses.min(8)).min(PAUSES.1)));
            self.pauses += 1;
        }
        self.insert(parcel);
    }

    /// Drops the connection. The unconfirmed messages are sent again on the next one.
    pub(super) fn fail(&mut self, failure: &Failure, now: Time, outcomes: &mut Vec<(u64, Outcome)>) {
        let is_rejection = self.is_rejection(failure);
        for parcel in std::mem::take(&mut self.sent).into_iter().flatten() {
            if is_rejection && self.unconfirmed == 1 {
                outcomes.push((parcel.number, Outcome::Rejected(failure.text.clone())));
            } else {
                self.insert(Parcel { is_suspect: parcel.is_suspect || is_rejection, ..parcel });
            }
        }
        (self.first, self.unconfirmed, self.limit, self.oversize) = (1, 0, 1, OversizeTest::Idle);
        let cause = if is_rejection { Cause::Message } else { failure.cause };
        self.link.fail(&Failure { cause, ..failure.clone() }, now);
    }

    /// Drops the connection and all messages.
    pub(super) fn abandon(&mut self, failure: &Failure, now: Time) {
        self.fail(failure, now, &mut Vec::new());
        self.waiting.clear();
        (self.paused_until, self.pauses) = (None, 0);
    }

    /// Whether the broker has refused the last message that it has answered for.
    pub(super) fn is_refusing(&self) -> bool {
        self.pauses > 0
    }

    /// The target queue, while a message waits for room in it.
    pub(super) fn full_queue(&self) -> Option<&str> {
        self.queue.as_deref().filter(|_| self.lacks_room)
    }

    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        let check = self.lacks_room.then(|| now.after_milliseconds(CHECK_ROOM_EVERY));
        self.link.retry_at().or(self.paused_until).or(check)
    }
}
