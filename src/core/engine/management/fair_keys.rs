//! Lists the keys of a fair queue, and discards the messages of one, on the node that runs the queue.

use super::operations::Operated;
use super::selection::LocalOperations;
use crate::queue::QueueCell;
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::with_recorded_position;
use fairlead_kernel::queue::FairKey;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{Refusal, Sequence};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The most bytes of a key's name in a list.
const MAX_NAME: usize = 1024;

/// The keys of a fair queue that have the most ready messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReports {
    /// The number of all keys that have ready messages.
    pub total: u64,
    /// The longest keys, in descending order.
    pub longest: Vec<KeyReport>,
}

/// A key of a fair queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReport {
    /// The key's name. `None` stands for all keys beyond the queue's limit.
    pub name: Option<String>,
    /// False if the name is shortened, or is not UTF-8.
    pub is_exact: bool,
    /// The number of ready messages.
    pub ready: u64,
    /// Their size in bytes.
    pub ready_bytes: u64,
    /// The number of messages that are delivered and not acknowledged.
    pub unacknowledged: u64,
    /// The oldest ready message has waited at least this long.
    pub oldest_seconds: u64,
}

/// Lists at most `count` keys. This blocks while their names are read from disk.
pub(crate) fn list(
    services: &Services,
    vhost: &str,
    queue: &str,
    count: usize,
) -> Result<KeyReports, Refusal> {
    let cell = LocalOperations(services).find_source(vhost, queue)?;
    let keys = cell.with_log(|queue, _| queue.longest_keys(count)).ok_or(Unavailable::Leader)?;
    let now = services.clock().now().0 / 1_000_000_000;
    let arrivals = cell.figures.rare().arrivals.lock().clone();
    let report = |key: &FairKey| {
        // A key whose oldest message has just left is not worth another attempt.
        let name = if key.is_shared {
            None
        } else {
            Some(key.name.clone().or_else(|| read_name(services, &cell, key))?)
        };
        let arrived = arrivals.iter().find(|(next, _)| key.oldest.sequence < *next);
        Some(KeyReport {
            is_exact: name
                .as_ref()
                .is_some_and(|name| name.len() <= MAX_NAME && str::from_utf8(name).is_ok()),
            name: name.map(|name| String::from_utf8_lossy(&name[..name.len().min(MAX_NAME)]).into_owned()),
            ready: key.ready.messages,
            ready_bytes: key.ready.bytes,
            unacknowledged: key.unsettled,
            oldest_seconds: arrived.map_or(0, |(_, seconds)| now.saturating_sub((*seconds).into())),
        })
    };
    Ok(KeyReports {
        total: keys.total,
        longest: run_blocking(|| keys.longest.iter().filter_map(report).collect()),
    })
}

fn read_name(services: &Services, cell: &Arc<QueueCell>, key: &FairKey) -> Option<Vec<u8>> {
    let mut name = None;
    services.store()?.read_messages((cell.host.name(), &cell.name), &[key.oldest], |messages| {
        name = messages.first().map(|(_, message)| cell.with_log(|queue, _| queue.key_name(message)));
    });
    name
}

/// Drops the ready messages of a key, except those that arrive meanwhile.
pub(crate) fn discard(services: &Services, vhost: &str, queue: &str, key: &str) -> Result<Operated, Refusal> {
    let closing = services.queues().closing().enter();
    let cell = LocalOperations(services).find_source(vhost, queue)?;
    if closing.contains(&cell.id()) {
        return Err(Unavailable::Moving.into());
    }
    let (mut from, end, mut messages) =
        (Some(Sequence(0)), cell.with_log(|queue, _| queue.next_sequence()), 0);
    let (result, recorded) = run_blocking(|| {
        with_recorded_position(|| {
            while let Some(start) = from {
                let (count, next) = services
                    .queues()
                    .step(&cell, services.clock().now(), |q| {
                        q.queue.purge_key(key.as_bytes(), start..end, &mut q.turn)
                    })
                    .map_err(|_| Unavailable::Leader)?;
                (messages, from) = (messages + count, next);
            }
            Ok::<(), Refusal>(())
        })
    });
    result.map(|()| Operated::new(messages, services.store(), recorded))
}
