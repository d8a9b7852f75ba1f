//! The symptoms of one queue, from what it has acknowledged, discarded and kept waiting.

mod failures;
pub(super) mod holders;
mod window;
pub(super) mod workers;

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use failures::Failures;
use fairlead_engine::report::QueueReport;
use fairlead_kernel::delivery_limits::{DeliveryLimits, MAX_DELIVERY_RATE, MAX_UNACKED, MAX_UNACKED_PER_KEY};
use fairlead_kernel::settings::{Limits, Reservation};
use fairlead_mqtt::owner::INBOX;
use window::Window;

/// The bytes above which a stream should have a retention.
const LARGE_STREAM: u64 = 1 << 30;
/// The rounds with redeliveries after which a queue that finishes nothing is failing. A rolling update can cause two.
const FAILED_ATTEMPTS: u8 = 3;
/// The most milliseconds between such rounds. Kubernetes restarts a crashing consumer after up to five minutes.
const ATTEMPT_INTERVAL: u64 = 600_000;

// These actions replace the usual ones if a setting of the queue is the likely cause.
const RESUME: &str = "Resume the queue with `fairlead ctl queues resume`, or raise its limit.";
const RECONNECT: &str = "Check why the MQTT client is offline or slow, or raise the queue's limit. Delete the queue if the client is gone.";
const FREE_DELAYS: &str = "Give the broker more memory, publish delayed messages as persistent, or delete some with `fairlead ctl queues discard --state delayed`.";
const RAISE_LIMIT: &str = "Raise the limit if the consumers hold scheduled tasks or acknowledge in batches. Otherwise, check whether they hang.";
const FREE_KEYS: &str =
    "Check whether a job of the longest key hangs, or raise max-unacked-per-key. More consumers do not help.";
const CHECK_KEYS: &str = "Find the longest keys with `fairlead ctl queues keys`. If they are at max-unacked-per-key, raise that limit; more consumers help only otherwise.";

/// The counters that are compared between two rounds. They only rise, except that they restart with a new leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) delivered: u64,
    pub(super) acknowledged: u64,
    pub(super) redelivered: u64,
    pub(super) refused: u64,
    pub(super) displaced: u64,
    /// Messages that have expired, were rejected, or have reached the delivery limit.
    pub(super) failed: u64,
    /// The part of `failed` that consumers have caused, by a rejection or through the delivery limit.
    pub(super) rejected: u64,
    pub(super) dead_lettered: u64,
    pub(super) forgotten_ids: u64,
    pub(super) duplicates_of_held: u64,
    pub(super) timed_out: u64,
}

/// The figures of a queue in one round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Figures {
    pub(super) ready: u64,
    pub(super) unacknowledged: u64,
    pub(super) delayed: u64,
    /// Dead letters that wait for a target.
    pub(super) leaving: u64,
    pub(super) consumers: u64,
    pub(super) published: u64,
    /// Deliveries to consumers that acknowledge.
    pub(super) to_acknowledge: u64,
    /// For the inbox of MQTT, the commands that its owner has not finished.
    pub(super) commands: u64,
    pub(super) counts: Counts,
}

pub(super) fn messages(count: u64) -> String {
    format!("{count} {}", if count == 1 { "message" } else { "messages" })
}

impl Figures {
    pub(super) fn of(report: &QueueReport) -> Figures {
        if report.settings.reservation == Some(Reservation::State) {
            // Its messages are meant to stay, to be held, to be replaced and to expire. Only commands must keep moving.
            let mut figures = Figures::default();
            figures.counts.refused = report.refused;
            if &*report.name == INBOX {
                figures.commands = report.ready + report.unacknowledged;
                figures.counts.acknowledged = report.acknowledged;
            }
            return figures;
        }
        // AMQP 0-10 sends rejected messages to the queue's alternate exchange.
        let rejected = if report.settings.alternate.is_some() { 0 } else { report.traffic.rejected };
        Figures {
            // The messages of a stream are no backlog.
            ready: if report.stream.is_some() { 0 } else { report.ready },
            unacknowledged: report.unacknowledged,
            delayed: report.delayed,
            leaving: if report.stream.is_some() { 0 } else { report.leaving },
            consumers: report.consumers,
            published: report.published,
            to_acknowledge: report.to_acknowledge,
            commands: 0,
            counts: Counts {
                delivered: report.delivered,
                acknowledged: report.acknowledged,
                redelivered: report.redelivered,
                refused: report.refused,
                displaced: if report.stream.is_some() { 0 } else { report.displaced },
                failed: report.expired + report.exhausted + rejected,
                rejected: report.exhausted + rejected,
                dead_lettered: report.dead_lettered,
                forgotten_ids: report.forgotten_ids,
                duplicates_of_held: report.duplicates_of_held,
                timed_out: report.timed_out,
            },
        }
    }

    /// Whether there are consumers, and messages that they have not finished.
    pub(super) fn has_work(&self) -> bool {
        self.consumers > 0 && self.ready + self.held() > 0
    }

    pub(super) fn has_restarted_since(&self, earlier: &Figures) -> bool {
        self.published < earlier.published || self.counts.delivered < earlier.counts.delivered
    }

    fn held(&self) -> u64 {
        self.unacknowledged + self.delayed
    }
}

/// The symptom of a large stream that never removes anything.
pub(super) fn unlimited(
    report: &QueueReport,
    limits: &Limits,
    object: &dyn Fn() -> Object,
) -> Option<Symptom> {
    let has_retention =
        limits.max_bytes.is_some() || limits.retention.as_ref().is_some_and(|it| it.max_age.is_some());
    (report.stream.is_some() && report.bytes > LARGE_STREAM && !has_retention).then(|| {
        let summary = format!("The stream has {} MiB and no retention.", report.bytes >> 20);
        Symptom::new(Code::StreamUnlimited, object(), summary, &[("message_bytes", report.bytes)])
    })
}

/// The symptom of a queue whose oldest ready message has waited longer than `threshold`. Times are in milliseconds.
pub(super) fn too_old(
    report: &QueueReport,
    threshold: u64,
    now: u64,
    object: &dyn Fn() -> Object,
) -> Option<Symptom> {
    let age = now.saturating_sub(report.oldest_ready_since?);
    (age > threshold).then(|| {
        let (seconds, allowed) = (age / 1000, threshold as f64 / 1000.0);
        let summary = format!(
            "The oldest message has waited for {seconds} s, and the queue's threshold is {allowed} s."
        );
        Symptom::new(
            Code::MessagesOld,
            object(),
            summary,
            &[("messages_ready", report.ready), ("age_seconds", seconds)],
        )
    })
}

/// What the topology says about the purpose of a queue.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Purpose {
    /// It keeps dead letters or the messages of an offline client, or lets its messages wait until they expire.
    pub(super) needs_no_consumers: bool,
    /// Only queues that show no sign of use dead-letter to it, so it may be the work queue behind a retry queue.
    pub(super) may_keep_dead_letters: bool,
    /// Another finding explains why its dead letters cannot leave.
    pub(super) has_reported_obstacle: bool,
    /// Its dead letters are a step of a retry with a delay, and not failures.
    pub(super) is_part_of_retry: bool,
    pub(super) has_dead_letter_exchange: bool,
    /// It belongs to an MQTT session, which has only one consumer.
    pub(super) is_session: bool,
    /// Its owner has said that it is meant to discard messages.
    pub(super) expects_discards: bool,
    /// It has no limit that refuses messages, so each refusal means that the broker lacks memory for delayed messages.
    pub(super) refuses_only_for_delays: bool,
    pub(super) delivery: DeliveryLimits,
    /// Nearly all its ready messages belong to keys that are at their limit.
    pub(super) has_blocked_keys: bool,
    /// How many milliseconds a message may wait.
    pub(super) age_threshold: Option<u64>,
}

/// What is remembered of a queue between rounds. It is small, because every queue that was ever used has one.
#[derive(Default)]
pub(super) struct History {
    counts: Counts,
    /// The time of the last round with a delivery, or else of the first round, in milliseconds.
    delivered_at: u64,
    /// Whether the queue's rate explains why nothing was delivered since then.
    awaits_rate: bool,
    /// The messages that had been published in the last round.
    published: u64,
    /// Whether a queue that may keep dead letters has had consumers, or has received messages that were not dead letters.
    is_work_queue: bool,
    progress: Progress,
    failures: Failures,
    /// Present while the queue has work.
    window: Option<Box<Window>>,
}

/// What has happened since a message last left a queue. Deliveries are no progress, because they can be requeued.
#[derive(Default)]
struct Progress {
    /// It changes when a message leaves in any way.
    departures: u64,
    /// The later rounds with redeliveries.
    attempts: u8,
}

impl Progress {
    fn note(&mut self, before: &Counts, now: &Figures) {
        let departures = now.published.wrapping_sub(now.ready + now.held());
        let is_empty = now.ready + now.unacknowledged == 0;
        if is_empty || departures != self.departures || now.counts.acknowledged != before.acknowledged {
            *self = Progress { departures, attempts: 0 };
        } else if now.counts.redelivered > before.redelivered {
            self.attempts = self.attempts.saturating_add(1);
        }
    }
}

impl History {
    /// A history in which what has happened so far is not news.
    pub(super) fn starting_with(figures: &Figures) -> History {
        History { counts: figures.counts, published: figures.published, ..History::default() }
    }

    pub(super) fn is_settled(&self) -> bool {
        !self.awaits_rate
            && self.progress.attempts == 0
            && self.failures.is_settled()
            && self.window.as_deref().is_none_or(Window::is_settled)
    }

    /// Adds the round at `time`, in milliseconds, and returns its symptoms.
    pub(super) fn observe(
        &mut self,
        time: u64,
        now: Figures,
        mut purpose: Purpose,
        object: &dyn Fn() -> Object,
    ) -> impl Iterator<Item = Symptom> + use<> {
        let before = std::mem::replace(&mut self.counts, now.counts);
        let has_arrivals = now.published > std::mem::replace(&mut self.published, now.published);
        self.is_work_queue =
            purpose.may_keep_dead_letters && (self.is_work_queue || has_arrivals || now.consumers > 0);
        purpose.needs_no_consumers |= purpose.may_keep_dead_letters && !self.is_work_queue;
        self.failures.note(time, &before, &now);
        if self.delivered_at == 0 || now.counts.delivered != before.delivered {
            self.delivered_at = time;
        }
        let seconds = time.saturating_sub(self.delivered_at) as f64 / 1000.0;
        self.awaits_rate = purpose.delivery.rate.is_some_and(|rate| seconds * rate.per_second() < 1.0);
        self.progress.note(&before, &now);
        if time > self.delivered_at + ATTEMPT_INTERVAL {
            self.progress.attempts = 0;
        }
        if now.has_work() {
            self.window.get_or_insert_default().push(time, now);
        } else {
            self.window = None;
        }
        let round = Round { before, now, window: self.window.as_deref(), purpose, object };
        let lasting = if purpose.delivery.is_paused {
            // The consumers are not the cause of this backlog.
            [round.paused(), None, None, None, None]
        } else {
            [
                round.no_consumers().filter(|_| !self.awaits_rate),
                round.stalled(),
                round.falling_behind(),
                round.not_acknowledging(),
                round
                    .redeliveries()
                    .or_else(|| round.failing(self.progress.attempts))
                    .or_else(|| self.failures.endless_retries(&round)),
            ]
        };
        let stuck = [round.mqtt_stalled(), self.failures.stuck_letters(time, &round)];
        lasting.into_iter().chain(stuck).chain(round.events()).flatten()
    }
}

/// One round of one queue.
struct Round<'a> {
    before: Counts,
    now: Figures,
    window: Option<&'a Window>,
    purpose: Purpose,
    object: &'a dyn Fn() -> Object,
}

impl Round<'_> {
    fn growth(&self, count: fn(&Counts) -> u64) -> u64 {
        count(&self.now.counts).saturating_sub(count(&self.before))
    }

    fn symptom(&self, code: Code, summary: String, evidence: &[(&'static str, u64)]) -> Symptom {
        Symptom::new(code, (self.object)(), summary, evidence)
    }

    fn events(&self) -> [Option<Symptom>; 7] {
        let Purpose { is_part_of_retry, has_dead_letter_exchange, expects_discards, .. } = self.purpose;
        // With a short time to live, an abandoned queue is often empty, and `no_consumers` misses it.
        let expires_unread = !self.purpose.needs_no_consumers
            && self.now.ready + self.now.consumers + self.now.counts.delivered == 0;
        let unless = |is_normal: bool, count: fn(&Counts) -> u64| {
            let now = count(&self.now.counts);
            // A counter that has fallen has restarted with its node or leader, so all of its losses are new.
            if is_normal { 0 } else { now.checked_sub(count(&self.before)).unwrap_or(now) }
        };
        let refusal = if self.purpose.refuses_only_for_delays {
            "The queue refuses delayed messages, because those of all queues use their whole share of the broker's memory."
        } else {
            "The queue is full and refuses messages."
        };
        [
            (Code::LimitRefuses, refusal, self.growth(|it| it.refused)),
            (
                Code::LimitDrops,
                "The queue is full and drops its oldest messages.",
                unless(expects_discards, |it| it.displaced),
            ),
            (
                Code::Discards,
                "The queue discards messages that expire or fail, because it has no dead-letter exchange.",
                unless(expects_discards || has_dead_letter_exchange, |it| it.failed),
            ),
            (
                Code::DeadLetters,
                "Messages of the queue are being dead-lettered.",
                unless(is_part_of_retry && !expires_unread, |it| it.dead_lettered),
            ),
            (
                Code::AcknowledgementTimeouts,
                "Deliveries are not acknowledged in time, so their jobs may run again.",
                self.growth(|it| it.timed_out),
            ),
            (
                Code::RetriesDropped,
                "The queue drops duplicates that differ from their unacknowledged first copy. They may be retries.",
                unless(expects_discards, |it| it.duplicates_of_held),
            ),
            (
                Code::IdsForgotten,
                "The queue forgets deduplication ids early, so repeated publishes may be stored twice.",
                self.growth(|it| it.forgotten_ids),
            ),
        ]
        .map(|(code, summary, count)| {
            let is_full = matches!(code, Code::LimitRefuses | Code::LimitDrops);
            let action = (code == Code::LimitRefuses && self.purpose.refuses_only_for_delays).then_some(FREE_DELAYS);
            let action = action.or((is_full && self.purpose.delivery.is_paused).then_some(RESUME));
            let action = action.or((is_full && self.purpose.is_session).then_some(RECONNECT));
            Symptom::event(code, self.object, summary, count).map(|it| it.with_action(action))
        })
    }

    fn paused(&self) -> Option<Symptom> {
        let ready = self.now.ready;
        (ready > 0).then(|| {
            let summary = format!("The queue is paused, with {} waiting.", messages(ready));
            self.symptom(Code::QueuePaused, summary, &[("messages_ready", ready)])
        })
    }

    fn mqtt_stalled(&self) -> Option<Symptom> {
        let commands = self.now.commands;
        (commands > 0 && self.growth(|it| it.acknowledged) == 0).then(|| {
            let summary =
                "MQTT's wills and retained messages are not processed, so devices may be unable to connect.";
            self.symptom(Code::MqttStalled, summary.to_owned(), &[("commands", commands)])
        })
    }

    /// The policy key of the limit that has kept a minute's deliveries at `delivered`, if one has.
    fn reached_limit(&self, delivered: u64) -> Option<&'static str> {
        let DeliveryLimits { rate, max_unacked, max_unacked_per_key, .. } = self.purpose.delivery;
        let Figures { unacknowledged, consumers, .. } = self.now;
        // Samples are not exactly a minute apart, and a few acknowledged messages may await their replacements.
        let is_near = |count: u64, limit: u64| count >= limit - limit / 10;
        let of_rate =
            rate.is_some_and(|rate| is_near(delivered, rate.per_minute())).then_some(MAX_DELIVERY_RATE);
        let of_queue = max_unacked.is_some_and(|most| is_near(unacknowledged, most));
        // A consumer that holds nothing would get a message if any waiting key were below its limit.
        let of_key = self.purpose.has_blocked_keys
            || max_unacked_per_key.is_some_and(|most| (most..consumers).contains(&unacknowledged));
        of_rate.or(of_queue.then_some(MAX_UNACKED)).or(of_key.then_some(MAX_UNACKED_PER_KEY))
    }

    fn no_consumers(&self) -> Option<Symptom> {
        let Figures { ready, consumers, .. } = self.now;
        // A client that polls with basic.get is a consumer too.
        let is_unread = consumers == 0 && self.growth(|it| it.delivered) == 0;
        (ready > 0 && is_unread && !self.purpose.needs_no_consumers).then(|| {
            let summary = format!("The queue has {} and no consumers.", messages(ready));
            self.symptom(Code::NoConsumers, summary, &[("messages_ready", ready)])
        })
    }

    fn stalled(&self) -> Option<Symptom> {
        let Figures { ready, unacknowledged, consumers, .. } = self.now;
        // A rate below one delivery per minute explains a minute without any.
        let limit = self.reached_limit(0);
        let is_idle =
            self.growth(|it| it.delivered + it.acknowledged) == 0 && limit != Some(MAX_DELIVERY_RATE);
        // After a timeout, a hanging consumer holds no message, and gets none.
        let may_hang = unacknowledged > 0 || self.now.counts.timed_out > 0;
        (ready > 0 && may_hang && consumers > 0 && is_idle).then(|| {
            let mut summary = if unacknowledged > 0 {
                let held = messages(unacknowledged);
                format!("The consumers hold {held} and acknowledge none, with {ready} more waiting.")
            } else {
                format!("Deliveries have timed out, and the consumers take no more, with {ready} waiting.")
            };
            summary.extend(limit.map(|key| format!(" The queue is at its limit {key}.")));
            let evidence = [
                ("messages_ready", ready),
                ("messages_unacknowledged", unacknowledged),
                ("consumers", consumers),
            ];
            self.symptom(Code::ConsumersStalled, summary, &evidence).with_action(limit.and(Some(RAISE_LIMIT)))
        })
    }

    fn falling_behind(&self) -> Option<Symptom> {
        let (span, ready) = (self.window.filter(|it| it.always_had_backlog())?.span()?, self.now.ready);
        let (into, out) = (span.growth(|it| it.published), span.growth(|it| it.counts.delivered));
        let is_stalled = out + span.growth(|it| it.counts.acknowledged) == 0 && self.now.unacknowledged > 0;
        (span.growth(|it| it.ready) > 0 && !is_stalled).then(|| {
            let summary =
                format!("{into} messages per minute arrive and {out} are delivered; {ready} are waiting.");
            let evidence =
                [("messages_ready", ready), ("published_per_minute", into), ("delivered_per_minute", out)];
            let limit = self.reached_limit(out);
            let mut symptom = match limit {
                Some(key) => self.symptom(
                    Code::DeliveryLimited,
                    format!("The queue is at its limit {key}: {summary}"),
                    &evidence,
                ),
                None => self.symptom(Code::FallingBehind, summary, &evidence),
            };
            symptom.is_serious = ready > out;
            let may_be_key = self.purpose.delivery.max_unacked_per_key.is_some()
                && limit.is_none_or(|key| key == MAX_UNACKED_PER_KEY);
            let action = if self.purpose.has_blocked_keys { FREE_KEYS } else { CHECK_KEYS };
            symptom.with_action(may_be_key.then_some(action))
        })
    }

    /// It begins only while the consumers keep taking messages, because one long task is not a problem.
    fn not_acknowledging(&self) -> Option<Symptom> {
        let (span, Figures { unacknowledged, delayed, .. }) = (self.window?.span()?, self.now);
        (self.now.held() > 0 && span.growth(|it| it.counts.acknowledged) == 0).then(|| {
            let summary = format!(
                "The consumers take messages and acknowledge none: {unacknowledged} unacknowledged, {delayed} delayed."
            );
            let evidence = [("messages_unacknowledged", unacknowledged), ("messages_delayed", delayed)];
            let mut symptom = self.symptom(Code::NotAcknowledging, summary, &evidence);
            symptom.can_begin = span.keeps_growing(Figures::held) && span.keeps_growing(|it| it.to_acknowledge);
            symptom
        })
    }

    /// Covers attempts that are several rounds apart.
    fn failing(&self, attempts: u8) -> Option<Symptom> {
        let Figures { ready, unacknowledged, .. } = self.now;
        // Tools show dead letters by getting and requeuing them.
        (attempts >= FAILED_ATTEMPTS && !self.purpose.needs_no_consumers).then(|| {
            let summary = "Messages are delivered repeatedly, and none is acknowledged.";
            let evidence = [("messages_ready", ready), ("messages_unacknowledged", unacknowledged)];
            self.symptom(Code::Redeliveries, summary.to_owned(), &evidence)
        })
    }

    fn redeliveries(&self) -> Option<Symptom> {
        let (delivered, redelivered) = (self.growth(|it| it.delivered), self.growth(|it| it.redelivered));
        (redelivered > delivered / 2).then(|| {
            let summary = format!("{redelivered} of the last {delivered} deliveries were redeliveries.");
            self.symptom(
                Code::Redeliveries,
                summary,
                &[("delivered", delivered), ("redelivered", redelivered)],
            )
        })
    }
}
