//! The symptoms of one queue, from its figures in two successive rounds.

use super::kinds::{Code, MINUTE};
use super::tracker::{Object, Symptom};
use fairlead_engine::report::QueueReport;

/// The figures of a queue in one round. The counters only rise, except that they restart with a new leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Figures {
    pub(super) ready: u64,
    pub(super) unacknowledged: u64,
    pub(super) consumers: u64,
    pub(super) published: u64,
    pub(super) delivered: u64,
    pub(super) acknowledged: u64,
    pub(super) redelivered: u64,
    pub(super) refused: u64,
    pub(super) displaced: u64,
    pub(super) dead_lettered: u64,
}

fn messages(count: u64) -> String {
    format!("{count} {}", if count == 1 { "message" } else { "messages" })
}

impl Figures {
    pub(super) fn of(report: &QueueReport) -> Figures {
        let QueueReport {
            ready,
            unacknowledged,
            consumers,
            published,
            delivered,
            acknowledged,
            redelivered,
            refused,
            displaced,
            dead_lettered,
            ..
        } = *report;
        Figures {
            ready,
            unacknowledged,
            consumers,
            published,
            delivered,
            acknowledged,
            redelivered,
            refused,
            displaced,
            dead_lettered,
        }
    }
}

/// What the topology says about the purpose of a queue.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Purpose {
    /// It keeps dead letters, or lets its messages wait until they expire.
    pub(super) needs_no_consumers: bool,
    /// Its dead letters are a step of a retry with a delay, and not failures.
    pub(super) is_part_of_retry: bool,
}

/// Two rounds of one queue.
pub(super) struct Change {
    pub(super) before: Figures,
    pub(super) now: Figures,
    pub(super) seconds: u64,
    pub(super) purpose: Purpose,
}

impl Change {
    fn growth(&self, figure: fn(&Figures) -> u64) -> u64 {
        figure(&self.now).saturating_sub(figure(&self.before))
    }

    pub(super) fn symptoms(&self, object: &dyn Fn() -> Object) -> impl Iterator<Item = Symptom> + use<> {
        let failures = if self.purpose.is_part_of_retry { 0 } else { self.growth(|it| it.dead_lettered) };
        [
            self.backlog(object),
            self.redeliveries(object),
            Symptom::event(
                Code::LimitRefuses,
                object,
                "The queue is full and refuses messages.",
                self.growth(|it| it.refused),
            ),
            Symptom::event(
                Code::LimitDrops,
                object,
                "The queue is full and drops its oldest messages.",
                self.growth(|it| it.displaced),
            ),
            Symptom::event(
                Code::DeadLetters,
                object,
                "Messages of the queue are being dead-lettered.",
                failures,
            ),
        ]
        .into_iter()
        .flatten()
    }

    fn backlog(&self, object: &dyn Fn() -> Object) -> Option<Symptom> {
        let Figures { ready, unacknowledged, consumers, .. } = self.now;
        let (delivered, has_grown) = (self.growth(|it| it.delivered), ready > self.before.ready);
        if ready == 0 {
            None
        } else if consumers == 0 {
            // A client that polls with basic.get is a consumer too.
            (delivered == 0 && !self.purpose.needs_no_consumers).then(|| {
                let summary = format!("The queue has grown to {} and has no consumers.", messages(ready));
                let mut symptom =
                    Symptom::new(Code::NoConsumers, object(), summary, &[("messages_ready", ready)]);
                symptom.can_begin = has_grown;
                symptom
            })
        } else if delivered == 0 {
            (unacknowledged > 0 && self.growth(|it| it.acknowledged) == 0).then(|| {
                let summary = format!(
                    "The consumers hold {} and acknowledge none, with {ready} more waiting.",
                    messages(unacknowledged)
                );
                let evidence = [
                    ("messages_ready", ready),
                    ("messages_unacknowledged", unacknowledged),
                    ("consumers", consumers),
                ];
                Symptom::new(Code::ConsumersStalled, object(), summary, &evidence)
            })
        } else {
            has_grown.then(|| {
                let per_minute = |count: u64| count.saturating_mul(MINUTE) / self.seconds.max(1);
                let (into, out) = (per_minute(self.growth(|it| it.published)), per_minute(delivered));
                let summary = format!(
                    "{into} messages per minute arrive and {out} are delivered; {ready} are waiting."
                );
                let evidence = [
                    ("messages_ready", ready),
                    ("published_per_minute", into),
                    ("delivered_per_minute", out),
                ];
                let mut symptom = Symptom::new(Code::FallingBehind, object(), summary, &evidence);
                symptom.is_serious = ready > out;
                symptom
            })
        }
    }

    fn redeliveries(&self, object: &dyn Fn() -> Object) -> Option<Symptom> {
        let (delivered, redelivered) = (self.growth(|it| it.delivered), self.growth(|it| it.redelivered));
        (redelivered > delivered / 2).then(|| {
            let summary = format!("{redelivered} of the last {delivered} deliveries were redeliveries.");
            Symptom::new(
                Code::Redeliveries,
                object(),
                summary,
                &[("delivered", delivered), ("redelivered", redelivered)],
            )
        })
    }
}
