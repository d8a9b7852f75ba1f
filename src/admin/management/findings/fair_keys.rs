//! Finds out whether the backlog of a fair queue belongs to keys that are at `max-unacked-per-key`.

use super::tracker::Object;
use crate::AppState;
use crate::cluster::clients::Scope;
use futures::future::join_all;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tokio::time::timeout;

/// The most queues that one round asks. Those with the longest backlogs are chosen.
const MAX_REQUESTS: usize = 16;
/// The number of keys that are examined.
const KEYS: usize = 16;
/// The most keys or consumers that a finding names.
const MAX_NAMED: usize = 3;

/// A queue with a limit per key whose backlog has a symptom.
pub(super) struct Suspect {
    pub(super) queue: Object,
    pub(super) ready: u64,
    pub(super) limit: u64,
}

/// The queues that their limit per key holds up, each with sentences that name the keys and the consumers.
pub(super) type BlockedKeys = BTreeMap<Object, String>;

pub(super) async fn blocked(state: &AppState, suspects: &mut [Suspect]) -> BlockedKeys {
    suspects.sort_by_key(|it| Reverse(it.ready));
    let requests = Vec::from_iter(suspects.iter().take(MAX_REQUESTS).map(|it| examine(state, it)));
    join_all(requests).await.into_iter().flatten().collect()
}

async fn examine(state: &AppState, suspect: &Suspect) -> Option<(Object, String)> {
    let (Suspect { queue, ready, limit }, operations) = (suspect, state.broker.operations());
    let request = operations.fair_keys(queue.vhost(), &queue.name, KEYS);
    let mut keys = timeout(super::REQUEST_TIMEOUT, request).await.ok()?.ok()?.longest;
    keys.retain(|key| key.ready > 0 && key.unacknowledged >= *limit);
    if keys.iter().map(|key| key.ready).sum::<u64>() < ready - ready / 10 {
        return None;
    }
    let (mut consumers, _) = Scope::cluster().clients_of_queue(state, queue.vhost(), &queue.name).await;
    consumers.retain(|it| it.settlements.is_some_and(|it| it.unacknowledged > 0));
    consumers.sort_by_key(|it| it.settlements.and_then(|it| it.last_at));
    let keys = keys.iter().map(|key| match &key.name {
        Some(name) => format!("{name:?} with {} waiting", key.ready),
        None => format!("those beyond x-max-fair-keys with {} waiting", key.ready),
    });
    let holders = consumers.iter().map(|it| format!("'{}' on connection {}", it.settings.tag, it.connection));
    let text =
        [sentence("Keys at the limit", keys), sentence("Consumers that hold messages", holders)].concat();
    Some((queue.clone(), text))
}

fn sentence(title: &str, items: impl Iterator<Item = String>) -> String {
    let list = Vec::from_iter(items.take(MAX_NAMED)).join(", ");
    if list.is_empty() { list } else { format!(" {title}: {list}.") }
}
