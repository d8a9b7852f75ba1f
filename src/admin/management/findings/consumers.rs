//! Finds single consumers that hold a full prefetch while the other consumers of their queue work.
//!
//! The time is measured per consumer. Per queue, several healthy consumers that take turns being busy would look stuck.

use super::kinds::{Code, MINUTE};
use super::tracker::{Object, Symptom};
use fairlead_engine::report::ConsumerReport;
use std::collections::BTreeMap;

const MINUTE_MS: u64 = MINUTE * 1000;
/// For this many milliseconds, a queue's new acknowledgements may be the consumer's own, reported late by another node.
const REPORTING_DELAY: u64 = 10_000;

/// A consumer with a full prefetch. Times are in milliseconds since 1970.
struct Watch {
    /// While this stays the same and the prefetch stays full, the consumer has settled nothing.
    delivered: u64,
    since: u64,
    queue_acknowledged: u64,
    others_worked_at: u64,
}

/// The consumers that were full in the previous round, by connection, channel and tag.
#[derive(Default)]
pub(super) struct FullConsumers(BTreeMap<(String, u16, String), Watch>);

impl FullConsumers {
    /// Takes the consumers that are full at `now`, each with the number of acknowledgements of its queue.
    pub(super) fn symptoms<'a>(
        &mut self,
        now: u64,
        full: impl Iterator<Item = (&'a ConsumerReport, u64)>,
    ) -> Vec<Symptom> {
        let (mut earlier, mut stuck) = (std::mem::take(&mut self.0), BTreeMap::<_, Vec<_>>::new());
        for (consumer, queue_acknowledged) in full {
            let key = (consumer.connection.clone(), consumer.channel, consumer.settings.tag.clone());
            let new =
                Watch { delivered: consumer.delivered, since: now, queue_acknowledged, others_worked_at: 0 };
            let mut watch = earlier.remove(&key).filter(|it| it.delivered == new.delivered).unwrap_or(new);
            let before = std::mem::replace(&mut watch.queue_acknowledged, queue_acknowledged);
            if queue_acknowledged > before && now > watch.since + REPORTING_DELAY {
                watch.others_worked_at = now;
            }
            if now >= watch.since + MINUTE_MS && now < watch.others_worked_at + MINUTE_MS {
                stuck.entry((&consumer.vhost, &consumer.queue)).or_default().push((watch.since, consumer));
            }
            self.0.insert(key, watch);
        }
        stuck.values().filter_map(|consumers| symptom(now, consumers)).collect()
    }
}

/// Names the consumer of a queue that has been stuck longest.
fn symptom(now: u64, stuck: &[(u64, &ConsumerReport)]) -> Option<Symptom> {
    let (since, consumer) = stuck.iter().min_by_key(|(since, _)| *since)?;
    let summary = format!(
        "The consumer '{}' on connection {} has a full prefetch and acknowledges nothing, while others work.",
        consumer.settings.tag, consumer.connection
    );
    let held = stuck.iter().filter_map(|(_, it)| it.settlements).map(|it| it.unacknowledged).sum();
    let evidence = [
        ("consumers", stuck.len() as u64),
        ("messages_unacknowledged", held),
        ("seconds", (now - since) / 1000),
    ];
    Some(Symptom::new(
        Code::ConsumerStuck,
        Object::new("queue", &consumer.vhost, &consumer.queue),
        summary,
        &evidence,
    ))
}
