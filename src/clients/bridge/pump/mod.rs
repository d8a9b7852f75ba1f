//! The state machine of one bridge. It has no sockets or timers: its owner polls it with the current time.
//!
//! ```text
//! intake -> stamp -> outlet of the target -> confirm -> ledger -> intake settles
//!                    outlet of the parking queue
//! ```
//!
//! The two connections fail and reconnect independently. A message that was taken is always forwarded, and the source
//! is not consumed again before that. Failures therefore never use up the delivery limit of a source queue.
//!
//! - `end`: the interface of a connection. `link`: its retries. `setup`: its declarations.
//! - `intake`, `mirror`, `demand`: the consumer, the bindings of a buffer queue, and the pace of `when: consumers`.
//! - `position`: where the consumer of a stream starts. `copy`: the ids of the messages in the copy of a stream.
//! - `stamp`: changes to messages, and loop prevention.
//! - `outlet`: publishes and confirms. `lanes`: retries for single queues. `ledger`: the messages in flight.
//! - `capacity`, `oversize`: whether a message fits into a local or a remote target queue.
//! - `audit`: whether a local target queue has stored what it has confirmed. `planted`: the losses that tests plant.

mod audit;
mod capacity;
mod copy;
mod demand;
pub mod end;
mod intake;
mod lanes;
mod ledger;
mod link;
mod mirror;
mod outlet;
mod oversize;
mod planted;
mod position;
pub(crate) mod setup;
mod stamp;
mod status;

pub use fairlead_engine::RouteFilter;
pub use status::{State, Status};

use crate::route::{MAX_WINDOW, Place, Route, Source, When};
use audit::Audit;
use capacity::Capacity;
use demand::{Demand, Pace};
use end::{Connector, Event, Failure, Product, Role, Room};
use fairlead_engine::Broker;
use fairlead_kernel::{QueueId, Time};
use intake::{Arrival, Intake};
use lanes::Lanes;
use ledger::Ledger;
use link::Link;
use outlet::{Outcome, Outlet};
use planted::Loss;
use stamp::{Stamper, Verdict};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// The longest time between two polls.
const TICK: Duration = Duration::from_millis(500);
/// A bridge is blocked when a message has been unconfirmed for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(30);
/// How long a stopping bridge waits for confirms, and then for its connections to close.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most rounds in one poll, after which other tasks get the thread.
const MAX_ROUNDS: usize = 4;

/// The virtual host and the name of a bridge.
pub type Key = (Arc<str>, Arc<str>);

/// Everything that a pump needs to know. A bridge restarts when this changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    /// The bridge's virtual host and name.
    pub key: Key,
    /// The identity of this broker.
    pub identity: Arc<str>,
    /// What the bridge does.
    pub route: Arc<Route>,
    /// The local queues and exchanges that other bridges fill from the same broker. Their bindings are not mirrored.
    /// See [`Route::skip_bridged_queues`].
    pub skipped: RouteFilter,
}

/// Shortens a name to what AMQP allows, and keeps it unique.
fn fitted(name: String) -> String {
    if name.len() <= 255 {
        name
    } else {
        format!("{}~{}", &name[..name.floor_char_boundary(220)], crate::digest(name.as_bytes()))
    }
}

impl Job {
    /// The queue or address that the bridge consumes from.
    #[must_use]
    pub fn source_queue(&self) -> String {
        match &self.route.source {
            Source::Queue(queue) => queue.name.clone(),
            Source::Address(address) => address.clone(),
            Source::Exchange(_) => fitted(format!("bridge.{}.{}.{}", self.identity, self.key.0, self.key.1)),
        }
    }

    /// The queue for undeliverable messages, in the bridge's virtual host.
    #[must_use]
    pub fn parking_queue(&self) -> String {
        let name = fitted(format!("bridge.{}.parked", self.key.1));
        // Policies and alerts recognise the queue by its suffix, so a shortened name needs it too.
        if name.ends_with(".parked") {
            name
        } else {
            format!("{}.parked", &name[..name.floor_char_boundary(248)])
        }
    }

    fn consumer_tag(&self) -> String {
        self.route.consumer_tag.clone().unwrap_or_else(|| fitted(format!("bridge.{}", self.key.1)))
    }
}

/// Why a pump has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// [`Pump::stop`] was called.
    Stopped,
    /// A bridge with [`When::Once`] has moved its messages.
    Finished,
    /// The source queue of a bridge with [`Route::delete_with_source`] does not exist.
    SourceDeleted,
}

#[derive(Clone, Copy)]
enum Phase {
    Running,
    Draining(Time),
    Closing(Ending, Time),
}

/// The progress of [`When::Once`].
#[derive(Default)]
struct Once {
    /// The number of messages to move, once it is known, and how many of them are settled.
    total: Option<u64>,
    settled: u64,
    /// The consecutive inspections that found nothing left, because other consumers have taken some messages.
    empty_inspections: u8,
}

/// One running bridge.
pub struct Pump {
    broker: Arc<Broker>,
    job: Arc<Job>,
    connector: Arc<dyn Connector>,
    intake: Intake,
    target: Outlet,
    lanes: Lanes,
    /// It is opened for the first undeliverable message.
    parking: Option<Outlet>,
    stamper: Option<Stamper>,
    ledger: Ledger,
    demand: Option<Demand>,
    once: Option<Once>,
    phase: Phase,
    /// Why the copy of a stream cannot pass a message.
    obstacle: Option<String>,
    /// The stream that has received the copies so far.
    copy_target: Option<QueueId>,
    audit: Option<Audit>,
    planted: Option<Loss>,
    /// Only the counters are kept current.
    counts: Status,
}

fn open_link(broker: &Arc<Broker>, job: &Arc<Job>, connector: &Arc<dyn Connector>, role: Role) -> Link {
    let (label, place) = match role {
        Role::Source => ("source", job.route.from.clone()),
        Role::Target => ("target", job.route.to.clone()),
        Role::Parking => ("parking queue", Place::Local(job.key.0.to_string())),
    };
    let (addresses, seed) = (place.remote().map_or(1, |it| it.endpoints.len()), broker.clock().seed());
    let (broker, job, connector) = (Arc::clone(broker), Arc::clone(job), Arc::clone(connector));
    let open = move |attempt| -> end::Connecting {
        let (connecting, broker, job) =
            (connector.connect(&place, role, attempt), Arc::clone(&broker), Arc::clone(&job));
        Box::pin(async move {
            let mut end = connecting.await?;
            match role {
                Role::Source => setup::source(&mut *end, broker.clock(), &job).await?,
                Role::Target => setup::target(&mut *end, broker.clock(), &job).await?,
                Role::Parking => setup::parking(&mut *end, broker.clock(), &job).await?,
            }
            Ok(end)
        })
    };
    Link::new(label, addresses, seed, Box::new(open))
}

impl Pump {
    /// Creates a pump, which connects when it is first polled.
    #[must_use]
    pub fn new(broker: Arc<Broker>, job: Arc<Job>, connector: Arc<dyn Connector>) -> Pump {
        let (route, link) = (&job.route, |role| open_link(&broker, &job, &connector, role));
        Pump {
            intake: Intake::new(link(Role::Source), Arc::clone(&broker), Arc::clone(&job)),
            target: Outlet::of_target(link(Role::Target), route),
            lanes: Lanes::new(Arc::clone(&broker), Arc::clone(&job), Arc::clone(&connector)),
            parking: None,
            stamper: None,
            ledger: Ledger::default(),
            demand: (route.when == When::Consumers).then(|| Demand::new(route.window)),
            once: (route.when == When::Once).then(|| Once { total: route.count, ..Once::default() }),
            phase: Phase::Running,
            obstacle: None,
            copy_target: None,
            audit: None,
            planted: Loss::planted_in(&job),
            counts: Status { started_at: Some(broker.clock().now().0 / 1_000_000), ..Status::default() },
            broker,
            job,
            connector,
        }
    }

    /// The number of messages that [`When::Once`] has yet to move, once that is known.
    #[must_use]
    pub fn left_to_move(&self) -> Option<u64> {
        self.once.as_ref().and_then(|once| Some(once.total?.saturating_sub(once.settled)))
    }

    /// Continues with what a stopped pump had [left to move](Pump::left_to_move).
    pub fn continue_with(&mut self, left: u64) {
        self.once.iter_mut().for_each(|once| once.total = Some(left));
    }

    /// Stops taking messages. The pump ends when those in flight are settled, or after a few seconds.
    pub fn stop(&mut self, now: Time) {
        if matches!(self.phase, Phase::Running) {
            self.phase = Phase::Draining(now.after(DRAIN_TIMEOUT));
        }
    }

    /// Switches between [`When::Consumers`] and [`When::Always`]. A restart would end the consumer, and so delete an
    /// auto-delete source queue.
    pub fn follow_consumers(&mut self, follows: bool) {
        if follows != self.demand.is_some() {
            self.demand = follows.then(|| Demand::new(self.job.route.window));
        }
    }

    /// Does all work that is possible. Call it again when the waker is woken, and at [`Pump::next_deadline`].
    pub fn poll(&mut self, context: &mut Context<'_>, now: Time) -> Poll<Ending> {
        if !matches!(self.phase, Phase::Closing(..)) {
            if (0..MAX_ROUNDS).all(|_| self.round(context, now)) {
                context.waker().wake_by_ref();
            }
            if let Some(ending) = self.ending(now) {
                self.intake.settle();
                if ending == Ending::SourceDeleted {
                    self.counts.missed = self.intake.undelivered();
                }
                self.phase = Phase::Closing(ending, now.after(CLOSE_TIMEOUT));
            }
        }
        let Phase::Closing(ending, deadline) = self.phase else { return Poll::Pending };
        let outlets = [Some(&mut self.target), self.parking.as_mut()].into_iter().flatten();
        let links = outlets.map(|outlet| &mut outlet.link).chain([&mut self.intake.link]);
        let open = links.filter_map(|link| link.poll_close(context, now).is_pending().then_some(())).count();
        if open == 0 || deadline <= now { Poll::Ready(ending) } else { Poll::Pending }
    }

    /// Returns whether another round may find more to do.
    fn round(&mut self, context: &mut Context<'_>, now: Time) -> bool {
        let (mut arrivals, mut outcomes) = (Vec::new(), Vec::new());
        self.check_copy(now);
        self.update_stamper(now, &mut outcomes);
        self.ledger.update_budget(&self.broker);
        let wanted = (self.pace(now), self.room());
        let mut is_busy = self.intake.poll(context, now, wanted, &mut arrivals);
        if self.ledger.len() == 0 && !arrivals.is_empty() {
            self.audit = Audit::begin(&self.broker, &self.job.route, &self.counts);
        }
        arrivals.into_iter().for_each(|arrival| self.admit(arrival, now));
        self.ledger.update_budget(&self.broker);
        let capacity = Capacity::of_target(&self.broker, &self.job.route);
        is_busy |= self.target.poll(context, now, capacity, &mut outcomes) || !outcomes.is_empty();
        self.target.divert_refused(|number, message| self.lanes.take_refused(number, message));
        is_busy |= self.lanes.poll(context, now, &mut self.target, &mut outcomes);
        self.counts.duplicates += std::mem::take(&mut self.target.duplicates);
        let is_copy = matches!(self.job.route.source, Source::Exchange(_));
        for (number, outcome) in outcomes.drain(..) {
            match outcome {
                Outcome::Stored => self.finish(number, |counts| &mut counts.forwarded),
                Outcome::Unroutable if is_copy => self.discard(number),
                Outcome::Unroutable => self.park(number, "the target exchange has no queue for the message"),
                Outcome::Rejected(reason) => self.park(number, &reason),
            }
        }
        is_busy |=
            self.parking.as_mut().is_some_and(|parking| parking.poll(context, now, None, &mut outcomes));
        // The parking queue takes any message. If it did not, the message would stay unsettled at its source.
        for (number, _) in outcomes.into_iter().filter(|(_, outcome)| *outcome == Outcome::Stored) {
            self.finish(number, |counts| &mut counts.parked);
        }
        let mut settled = self.ledger.take_finished();
        self.intake.finish(settled);
        // The window would otherwise fill up behind a message that waits for a full queue.
        while !self.lanes.is_idle()
            && let Some(positions) = self.ledger.take_overtaking()
        {
            settled += positions.len();
            self.intake.settle_early(positions);
        }
        self.once.iter_mut().for_each(|once| once.settled += settled as u64);
        if let Some(audit) = self.audit.take_if(|_| self.ledger.len() == 0) {
            audit.end(&self.broker, &self.job.route, &mut self.counts);
        }
        is_busy || settled > 0
    }

    /// A target that was deleted lacks the predecessors of the messages in flight, and would refuse them for ever. The
    /// source still has them, so the copy begins again after whatever the target has now.
    fn check_copy(&mut self, now: Time) {
        if !self.job.route.copy_stream || !self.target.link.is_up() {
            return;
        }
        let target = copy::target_id(&self.broker, &self.job);
        let reason = if target.is_none_or(|id| *self.copy_target.get_or_insert(id) != id) {
            "the stream was deleted"
        } else if self.target.is_refusing() && self.obstacle.is_none() {
            "the stream refuses copies, because it is unavailable, was replaced or has too many sources"
        } else {
            return;
        };
        self.target.abandon(&Failure::other(reason), now);
        self.intake.fail(Failure::other("the copy will continue after the target's last message"), now);
        (self.ledger, self.obstacle, self.copy_target) = Default::default();
    }

    fn update_stamper(&mut self, now: Time, outcomes: &mut Vec<(u64, Outcome)>) {
        let (Some(source), Some(target)) = (self.intake.link.end(), self.target.link.end()) else { return };
        let (source, target) = (source.peer(), target.peer());
        // Different URLs can lead to one broker. Other products may share a name, so only Fairlead's identity is certain.
        let is_same_host = source.product == Product::Fairlead
            && (&source.broker, &source.vhost) == (&target.broker, &target.vhost);
        if is_same_host && self.job.route.has_equal_names() {
            let failure =
                Failure::other("it is also the source, expected another broker or another bridges.identity");
            self.target.fail(&failure, now, outcomes);
        } else if self.stamper.as_ref().is_none_or(|it| it.source != *source || it.target != *target) {
            let (job, readers) = (Arc::clone(&self.job), *self.broker.readers());
            let stamper = Stamper::new(job, readers, source.clone(), target.clone());
            (self.intake.origin_ids, self.stamper) = (stamper.keeps_origin_ids(), Some(stamper));
        }
    }

    /// The number of messages that `once` has yet to settle. It is 0 while the total is unknown.
    fn remaining(&self) -> Option<u64> {
        self.once
            .as_ref()
            .map(|once| once.total.unwrap_or(0).saturating_sub(once.settled + self.intake.held.count))
    }

    fn pace(&mut self, now: Time) -> Pace {
        let route = &self.job.route;
        let pace = match (&mut self.demand, route.local_target_queue()) {
            (Some(demand), Some((vhost, queue))) => {
                demand.update(self.broker.bridging().demand(vhost, queue).unwrap_or_default(), now)
            }
            _ => {
                let total = self.once.as_ref().and_then(|once| once.total).unwrap_or(u64::MAX);
                Pace { window: Some(total.min(route.window.into()) as u32), holds_settlements: false }
            }
        };
        let can_begin = self.target.link.is_up() && self.stamper.is_some() && !self.ledger.has_orphans();
        let wants_more = self.remaining().is_none_or(|remaining| remaining > self.ledger.len() as u64);
        let may_consume =
            matches!(self.phase, Phase::Running) && wants_more && (can_begin || self.intake.is_consuming());
        if may_consume { pace } else { Pace::default() }
    }

    fn room(&self) -> Room {
        if self.stamper.is_none() || self.target.link.blocked().is_some() {
            return Room::default();
        }
        self.ledger.room(self.remaining().unwrap_or(u64::MAX).min(MAX_WINDOW.into()) as usize)
    }

    fn admit(&mut self, arrival: Arrival, now: Time) {
        match arrival {
            Arrival::Message(Event::Delivery(message)) => {
                self.demand.iter_mut().for_each(Demand::note_delivery);
                self.once.iter_mut().for_each(|once| once.empty_inspections = 0);
                let verdict = self.stamper.as_ref().map(|stamper| stamper.stamp(&message, now));
                let number = self.ledger.push(message, now);
                match verdict {
                    _ if self.loses(number) => {}
                    Some(Verdict::Forward(message)) if self.lanes.take_follower(number, &message) => {}
                    Some(Verdict::Forward(message)) => self.target.push(number, message),
                    Some(Verdict::Drop) => self.discard(number),
                    Some(Verdict::Park(reason)) => self.park(number, &reason),
                    None => debug_assert!(false, "there is no room without a stamper"),
                }
            }
            Arrival::Message(Event::Malformed(message, reason)) => {
                let number = self.ledger.push(message, now);
                self.park(number, reason);
            }
            Arrival::Message(_) => {}
            Arrival::Depth(depth) => {
                let Some(once) = self.once.as_mut().filter(|_| self.job.route.count.is_none()) else {
                    return;
                };
                once.total.get_or_insert(depth.messages);
                let is_empty = depth.messages == 0 && self.ledger.len() == 0;
                once.empty_inspections = if is_empty { once.empty_inspections.saturating_add(1) } else { 0 };
            }
            Arrival::Loss => self.ledger.orphan_all(),
        }
    }

    /// Applies a planted loss to every fifth message.
    fn loses(&mut self, number: u64) -> bool {
        match self.planted.filter(|_| number.is_multiple_of(5)) {
            Some(Loss::Swallow) => self.ledger.finish(number),
            Some(Loss::Pretend) => self.finish(number, |counts| &mut counts.forwarded),
            Some(Loss::Drop) => self.discard(number),
            Some(Loss::Misroute | Loss::Deduplicate) | None => return false,
        }
        true
    }

    fn finish(&mut self, number: u64, counter: fn(&mut Status) -> &mut u64) {
        self.ledger.finish(number);
        *counter(&mut self.counts) += 1;
    }

    fn discard(&mut self, number: u64) {
        self.finish(number, |counts| &mut counts.dropped);
        self.broker.reports().count_bridge_discards(&self.job.key.0, &self.job.key.1, 1);
    }

    fn park(&mut self, number: u64, reason: &str) {
        if self.job.route.copy_stream {
            // The message stays in the ledger, and the target refuses those behind it.
            self.obstacle.get_or_insert_with(|| format!("target: the copy stops at a message: {reason}"));
            return;
        }
        let (Some(stamper), Some(message)) = (&self.stamper, self.ledger.message(number)) else { return };
        let parking = self.parking.get_or_insert_with(|| {
            let (vhost, bridge, queue) = (&*self.job.key.0, &*self.job.key.1, self.job.parking_queue());
            tracing::warn!(vhost, bridge, queue, reason, "a bridge is parking undeliverable messages");
            Outlet::new(open_link(&self.broker, &self.job, &self.connector, Role::Parking), Some(queue))
        });
        parking.push(number, stamper.park(message, reason));
    }

    fn ending(&self, now: Time) -> Option<Ending> {
        let is_empty = self.ledger.len() == 0;
        let is_complete = |once: &Once| {
            once.total.is_some_and(|total| once.settled >= total) || once.empty_inspections >= 2
        };
        if is_empty && self.job.route.delete_with_source && self.intake.link.lacks_queue {
            return Some(Ending::SourceDeleted);
        }
        if is_empty && self.intake.held.count == 0 && self.once.as_ref().is_some_and(is_complete) {
            return Some(Ending::Finished);
        }
        let Phase::Draining(deadline) = self.phase else { return None };
        let is_hopeless = !self.target.link.is_up() || !self.intake.link.is_up();
        (is_hopeless || deadline <= now || (is_empty && !self.intake.is_consuming()))
            .then_some(Ending::Stopped)
    }

    /// When the pump must be polled even if nothing wakes it.
    #[must_use]
    pub fn next_deadline(&self, now: Time) -> Time {
        let of_parts = [
            self.intake.next_deadline(now),
            self.target.next_deadline(now),
            self.lanes.next_deadline(now),
            self.parking.as_ref().and_then(|parking| parking.next_deadline(now)),
            self.demand.as_ref().map(Demand::next_check),
        ];
        of_parts.into_iter().flatten().filter(|time| *time > now).fold(now.after(TICK), Time::min)
    }

    /// An idle bridge publishes nothing, so its connection does not notice that the target was deleted.
    fn missing_target(&self) -> Option<String> {
        let is_idle = self.demand.as_ref().is_some_and(|demand| !demand.has_consumers());
        let route = &self.job.route;
        // A temporary queue is expected to end with its consumers.
        let (vhost, queue) = route.local_target_queue().filter(|_| is_idle && !route.delete_with_source)?;
        let is_missing =
            self.target.link.is_up() && self.broker.bridging().topology(vhost)?.queue(queue).is_none();
        is_missing.then(|| format!("target: no queue '{queue}'"))
    }

    /// The current state and counters.
    #[must_use]
    pub fn status(&self, now: Time) -> Status {
        let outlets = || [Some(&self.target), self.parking.as_ref()].into_iter().flatten();
        let links = || [&self.intake.link].into_iter().chain(outlets().map(|outlet| &outlet.link));
        let failure =
            links().filter_map(|link| link.error.clone()).reduce(|first, next| format!("{first}; {next}"));
        let failure =
            failure.or_else(|| self.intake.position.conflict.clone()).or_else(|| self.missing_target());
        let obstacle = self.obstacle.clone().or_else(|| self.intake.caution.problem());
        let alarm = self.target.link.blocked();
        let age = self.ledger.oldest().map_or(Duration::ZERO, |oldest| now.since(oldest));
        let state = if alarm.is_some() || obstacle.is_some() || age >= BLOCKED_AFTER {
            State::Blocked
        } else if failure.is_some() {
            State::Retrying
        } else if !self.intake.is_ready() || !self.target.link.is_up() {
            State::Starting
        } else if self.demand.as_ref().is_some_and(|demand| !demand.has_consumers()) {
            State::Idle
        } else {
            State::Running
        };
        let delay = if self.target.is_refusing() {
            Some(
                "target: the broker refuses messages, because a queue is full or unavailable, or its disk has no room",
            )
        } else if self.parking.as_ref().is_some_and(Outlet::is_refusing) {
            Some("parking queue: the queue is full or unavailable, or its disk has no room")
        } else if self.ledger.lacks_memory() && self.intake.is_consuming() {
            Some("the memory for bridges is used up by others, whose targets may be full")
        } else {
            (state == State::Blocked).then_some("target: the broker does not confirm messages")
        };
        let full = self.target.full_queue().map(|queue| format!("target: the queue '{queue}' is full"));
        let held = self.intake.held.problem(&self.intake.position);
        // The length of a stream includes what was read.
        let depth = self.intake.depth.filter(|_| self.intake.position.knows_backlog());
        Status {
            state,
            error: self
                .intake
                .caution
                .problem()
                .or(failure)
                .or(alarm)
                .or(obstacle)
                .or(full)
                .or_else(|| self.lanes.problem())
                .or(delay.map(str::to_owned))
                .or(held),
            held: self.intake.held.count,
            failures: links().map(|link| link.failures).sum(),
            unconfirmed: self.ledger.len() as u64,
            oldest_unconfirmed_seconds: age.as_secs_f64(),
            backlog: depth.map(|depth| depth.messages),
            backlog_end: depth.map(|_| self.intake.backlog_end),
            missed: self.counts.missed + self.intake.position.missed,
            source_consumers: self.intake.depth.map(|depth| depth.consumers),
            other_consumers: self.intake.depth.map(|_| self.intake.other_consumers),
            ..self.counts.clone()
        }
    }
}
