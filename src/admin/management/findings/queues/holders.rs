//! Finds consumers that hold messages and settle none for a long time.
//!
//! A large prefetch moves the backlog into the consumers, so that no message is ready. The time is measured per consumer,
//! so neither new deliveries nor the work of other consumers restart it.

use crate::AppState;
use crate::cluster::clients::Scope;
use crate::findings::kinds::{Code, MINUTE};
use crate::findings::tracker::{Object, Symptom};
use fairlead_engine::report::ConsumerReport;
use std::collections::BTreeMap;

/// The milliseconds between two checks, per consumer. A check lists all consumers, so this limits its share of a core.
const PAUSE_PER_CONSUMER: u64 = 5;
const ACTION: &str = "Check whether the consumer hangs or forgets to acknowledge. Closing its connection requeues the \
    messages. If it holds scheduled tasks or batches, set message-age-warning above their time.";

/// How many messages a consumer must hold, and for how many milliseconds, to count as hung.
#[derive(Clone, Copy)]
pub(in crate::findings) struct Threshold {
    pub(in crate::findings) held: u64,
    time: u64,
}

impl Threshold {
    /// `age` is the queue's `message-age-warning`. A single delivery is a long job, behind which no message waits. Unless
    /// the owner has said how long jobs take, so are the deliveries of a worker with several threads.
    pub(in crate::findings) fn new(age: Option<u64>) -> Threshold {
        age.map_or(Threshold { held: 10, time: 3 * MINUTE * 1000 }, |time| Threshold { held: 2, time })
    }
}

/// The thresholds of the queues whose consumers hold messages.
pub(in crate::findings) type Thresholds = BTreeMap<Object, Threshold>;

/// A consumer that holds messages.
#[derive(Clone, Copy)]
struct Watch {
    held: u64,
    settled: u64,
    /// The first check with this number of settlements, in milliseconds since 1970.
    since: u64,
}

/// The result of the last check.
#[derive(Default)]
pub(in crate::findings) struct Holders {
    /// By connection, channel and tag.
    watches: BTreeMap<(String, u16, String), Watch>,
    symptoms: BTreeMap<Object, Symptom>,
    /// In milliseconds since 1970.
    next_check: u64,
}

impl Holders {
    /// Asks all nodes for their consumers, if a queue needs it and a check is due at `now`.
    pub(in crate::findings) async fn check(&mut self, state: &AppState, thresholds: &Thresholds, now: u64) {
        if thresholds.is_empty() {
            *self = Holders { next_check: self.next_check, ..Holders::default() };
        } else if now >= self.next_check {
            let consumers = Scope::cluster().consumers(state).await;
            self.next_check = now + consumers.len() as u64 * PAUSE_PER_CONSUMER;
            self.observe(state, consumers.iter().map(|it| &**it), thresholds, now);
        }
    }

    fn observe<'a>(
        &mut self,
        state: &AppState,
        consumers: impl Iterator<Item = &'a ConsumerReport>,
        thresholds: &Thresholds,
        now: u64,
    ) {
        let earlier = std::mem::take(&mut self.watches);
        let mut queues = BTreeMap::<Object, Vec<_>>::new();
        for consumer in consumers {
            let queue = Object::new("queue", &consumer.vhost, &consumer.queue);
            let Some(&threshold) = thresholds.get(&queue) else { continue };
            let held = consumer.settlements.map_or(0, |it| it.unacknowledged);
            if held < threshold.held {
                continue;
            }
            let key = (consumer.connection.clone(), consumer.channel, consumer.settings.tag.clone());
            let settled = consumer.delivered.saturating_sub(held);
            let since = earlier.get(&key).filter(|it| it.settled == settled).map_or(now, |it| it.since);
            let watch = Watch { held, settled, since };
            self.watches.insert(key, watch);
            if now.saturating_sub(since) > threshold.time {
                queues.entry(queue).or_default().push((watch, consumer));
            }
        }
        self.symptoms.clear();
        for (queue, overdue) in queues {
            self.symptoms.extend(symptom(state, &queue, &overdue, now).map(|it| (queue, it)));
        }
    }

    /// Adds the symptoms that no other rule has found, because those rules name the limit that is reached.
    pub(in crate::findings) fn add_symptoms(&self, symptoms: &mut Vec<Symptom>) {
        let mut own = self.symptoms.clone();
        for (queue, code) in symptoms.iter().map(Symptom::key) {
            if own.get(queue).is_some_and(|it| it.key().1 == code) {
                own.remove(queue);
            }
        }
        symptoms.extend(own.into_values());
    }
}

/// Names the consumer that has been overdue longest.
fn symptom(
    state: &AppState,
    queue: &Object,
    overdue: &[(Watch, &ConsumerReport)],
    now: u64,
) -> Option<Symptom> {
    let (Watch { held, since, .. }, consumer) = overdue.iter().min_by_key(|(watch, _)| watch.since)?;
    let report = state.source.queue(&consumer.vhost, &consumer.queue)?;
    let seconds = (now - since) / 1000;
    let summary = format!(
        "The consumer '{}' on connection {} holds {held} messages and has settled none for {seconds} s.",
        consumer.settings.tag, consumer.connection
    );
    let evidence = [
        ("messages_unacknowledged", overdue.iter().map(|(watch, _)| watch.held).sum()),
        ("messages_ready", report.ready),
        ("consumers", overdue.len() as u64),
        ("seconds", seconds),
    ];
    let code =
        if overdue.len() as u64 == report.consumers { Code::ConsumersStalled } else { Code::ConsumerStuck };
    let mut symptom = Symptom::new(code, queue.clone(), summary, &evidence).with_action(Some(ACTION));
    symptom.is_serious = seconds >= MINUTE;
    Some(symptom)
}
