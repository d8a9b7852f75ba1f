//! The MQTT client ids whose connections to this node keep being replaced.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_mqtt::owner::queues_of;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The takeovers in a series after which it is reported. A device that changes its network causes one.
const MIN_TAKEOVERS: u64 = 5;
/// The most milliseconds between the takeovers of one series.
const MAX_INTERVAL: u64 = 30_000;

/// A virtual host and a client id.
type Client = (Arc<str>, Arc<str>);

/// The length of each current series, and the time of its last round.
#[derive(Default)]
pub(super) struct Takeovers(BTreeMap<Client, (u64, u64)>);

impl Takeovers {
    pub(super) fn symptoms(&mut self, state: &AppState, now: u64) -> Vec<Symptom> {
        for (client, count) in state.broker.hosting().drain_takeovers() {
            let series = self.0.entry(client).or_default();
            *series = (series.0 + count, now);
        }
        self.0.retain(|_, (_, last)| now <= *last + MAX_INTERVAL);
        let symptom = |((vhost, id), &(count, _)): (&Client, &(u64, u64))| {
            let [queue, _] = queues_of(id);
            let summary = format!("The MQTT client id {id:?} was taken over {count} times in a row.");
            Symptom::new(
                Code::ClientIdContested,
                Object::new("queue", vhost, &queue.into()),
                summary,
                &[("takeovers", count)],
            )
        };
        self.0.iter().filter(|(_, (count, _))| *count >= MIN_TAKEOVERS).map(symptom).collect()
    }
}
