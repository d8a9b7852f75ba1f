//! Lists the keys of a fair queue, and discards the messages of one, on the node that runs the queue.

use super::action::{Action, Completion, change_queue, immediately};
use super::selection::LocalOperations;
use crate::queue::QueueCell;
use crate::runtime::run_blocking;
use crate::services::Services;
use fairlead_kernel::queue::FairKey;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{Refusal, Sequence};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

/// The most bytes of a key's name in a list.
const MAX_NAME: usize = 1024;

/// The keys of a fair queue that have the most ready messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReports {
    /// The number of all keys that have ready or unacknowledged messages.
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

/// Lists at most this many keys of the queue with this virtual host and name. It blocks while their names are read.
pub(crate) struct ListKeys(pub(crate) String, pub(crate) String, pub(crate) usize);

impl Action for ListKeys {
    type Output = KeyReports;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        let ListKeys(vhost, queue, count) = &self;
        let cell = LocalOperations(services).find_source(vhost, queue)?;
        let keys =
            cell.with_log(|queue, _| queue.contents().longest_keys(*count)).ok_or(Unavailable::Leader)?;
        let now = services.clock().now().0 / 1_000_000_000;
        let arrivals = cell.figures.arrivals.lock().clone().unwrap_or_default();
        let report = |key: &FairKey| {
            // A key whose oldest message has just left is not worth another attempt.
            let name = if key.is_shared {
                None
            } else {
                Some(key.name.clone().or_else(|| read_name(services, &cell, key))?)
            };
            let arrived = arrivals.time_of(key.oldest.sequence).filter(|_| key.ready.messages > 0);
            Some(KeyReport {
                is_exact: name
                    .as_ref()
                    .is_some_and(|name| name.len() <= MAX_NAME && str::from_utf8(name).is_ok()),
                name: name
                    .map(|name| String::from_utf8_lossy(&name[..name.len().min(MAX_NAME)]).into_owned()),
                ready: key.ready.messages,
                ready_bytes: key.ready.bytes,
                unacknowledged: key.unsettled,
                oldest_seconds: arrived.map_or(0, |seconds| now.saturating_sub(seconds.into())),
            })
        };
        Ok(immediately(KeyReports {
            total: keys.total,
            longest: run_blocking(|| keys.longest.iter().filter_map(report).collect()),
        }))
    }
}

fn read_name(services: &Services, cell: &Arc<QueueCell>, key: &FairKey) -> Option<Vec<u8>> {
    let mut name = None;
    services.store()?.read_messages((cell.host.name(), &cell.name), &[key.oldest], |messages| {
        name =
            messages.first().map(|(_, message)| cell.with_log(|queue, _| queue.contents().key_name(message)));
    });
    name
}

/// Drops the ready messages of a key, except those that arrive meanwhile. The virtual host and the queue come first.
pub(crate) struct DiscardKey(pub(crate) String, pub(crate) String, pub(crate) String);

impl Action for DiscardKey {
    type Output = u64;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        let DiscardKey(vhost, queue, key) = &self;
        change_queue(services, LocalOperations(services).find_queue(vhost, queue)?.id(), |cell| {
            let end = cell.with_log(|queue, _| queue.next_sequence());
            drop_key(services, cell, key, std::iter::once(Sequence(0)..end), u64::MAX)
        })
    }
}

/// Drops up to `most` ready messages of a key that are in these ranges, and returns their number.
pub(super) fn drop_key(
    services: &Services,
    cell: &Arc<QueueCell>,
    key: &str,
    ranges: impl Iterator<Item = Range<Sequence>>,
    most: u64,
) -> Result<u64, Refusal> {
    let mut messages = 0;
    for range in ranges {
        let mut from = Some(range.start);
        while let Some(start) = from {
            let purged = services.queues().step(cell, services.clock().now(), |q| {
                q.queue.purge_key(key.as_bytes(), start..range.end, most - messages, &mut q.turn)
            });
            let (count, next) = purged.map_err(|_| Unavailable::Leader)?;
            (messages, from) = (messages + count, next);
        }
    }
    Ok(messages)
}
