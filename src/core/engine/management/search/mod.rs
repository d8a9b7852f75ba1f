//! Searches the messages of a queue for an operator.
//!
//! A [`Search`] is a bounded piece of work that keeps no state, so any node can send it to the queue's node. Its result
//! says where the next search continues. These types are part of the cluster format.
//!
//! - `scan`: walks over the entries, in memory and on disk
//! - `filter`: decides which messages match
//! - `message`: a message in a result
//! - `census`: counts the messages that are not ready
//! - `discard`: drops messages that were found

mod census;
mod discard;
mod filter;
mod message;
mod scan;

pub use census::{Census, MAX_HELD_RUNS};
pub use discard::{Discard, Discarded};
pub use filter::Filter;
pub use message::FoundMessage;

use crate::management::action::{Action, Completion, served_queue};

use crate::services::Services;
use fairlead_kernel::message::{DeathReason, Message};
use fairlead_kernel::queue::{Cursor, Seen};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::{QueueId, Refusal, Sequence};
use scan::Scan;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A result ends with the message that brings it to this many bytes.
const RESULT_BYTES: usize = 4 << 20;

/// The scope in which a sequence identifies one message. Another process may use the sequence again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// When the process that owns or leads the queue started, in nanoseconds since 1970.
    pub process: u64,
    /// The queue. It gets a new id when it is declared again.
    pub queue: QueueId,
}

impl Epoch {
    fn current(services: &Services, queue: QueueId) -> Epoch {
        Epoch { process: services.clock().started().0, queue }
    }
}

/// What a search returns of the matching messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Collect {
    /// The messages, with a part of each body.
    Messages {
        /// The first byte of the part.
        offset: usize,
        /// The maximum length of the part.
        length: usize,
    },
    /// Their sequences.
    Sequences,
    /// Their numbers by latest death.
    Deaths,
}

/// A request to examine a part of a queue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Search {
    /// The queue.
    pub queue: QueueId,
    /// The epoch of the positions in this request. In any other epoch, nothing is found.
    pub epoch: Option<Epoch>,
    /// Where to begin.
    pub from: Cursor,
    /// The messages to find.
    pub filter: Filter,
    /// What to return.
    pub collect: Collect,
    /// The maximum number of messages, sequences or different deaths.
    pub count: usize,
    /// No batch of entries but the first begins after this many milliseconds.
    pub milliseconds: u64,
}

/// The result of a [`Search`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Found {
    /// The queue's current epoch.
    pub epoch: Epoch,
    /// The result of [`Collect::Messages`].
    pub messages: Vec<FoundMessage>,
    /// The result of [`Collect::Sequences`].
    pub sequences: Vec<Sequence>,
    /// The result of [`Collect::Deaths`]. The key `None` counts the messages that are not dead letters.
    pub deaths: BTreeMap<Option<(Box<str>, DeathReason)>, u64>,
    /// Where to continue. `None` at the end of the queue.
    pub next: Option<Cursor>,
    /// The number of examined entries.
    pub scanned: u64,
    /// The filter's limit, or else the queue's next sequence.
    pub until: Sequence,
    /// The number of ready messages in the queue.
    pub ready: u64,
    /// The other messages at the same instant, unless the filter has a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub census: Option<Box<Census>>,
}

/// Searches on a thread that may block.
impl Action for Box<Search> {
    type Output = Found;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        let services = Arc::clone(services);
        let work = move || self.execute(&services);
        Ok(Box::pin(async {
            match tokio::runtime::Handle::try_current() {
                Ok(runtime) => runtime.spawn_blocking(work).await.map_err(|_| Refusal::ShuttingDown)?,
                Err(_) => work(),
            }
        }))
    }
}

impl Search {
    fn execute(&self, services: &Services) -> Result<Found, Refusal> {
        let cell = served_queue(services, self.queue)?;
        if services.queues().closing().enter().contains(&self.queue) {
            return Err(Unavailable::Moving.into());
        }
        let is_unlimited = self.filter.until.is_none_or(|until| until.0 == u64::MAX);
        let (end, ready, kind, census) = cell.with_log(|queue, _| {
            // A proposed message is not counted as ready, so it must be beyond the limit.
            let end = queue.state().next_applied_sequence();
            (end, queue.ready().messages, queue.kind(), is_unlimited.then(|| Census::take(queue)))
        });
        let found = Found {
            epoch: Epoch::current(services, self.queue),
            messages: Vec::new(),
            sequences: Vec::new(),
            deaths: BTreeMap::new(),
            next: Some(self.from),
            scanned: 0,
            until: self.filter.until.map_or(end, |until| until.min(end)),
            ready,
            census,
        };
        if self.count == 0 || self.epoch.is_some_and(|epoch| epoch != found.epoch) {
            return Ok(found);
        }
        let arrived = self.filter.arrived_from.filter(|_| kind == QueueKind::Stream);
        let sought = arrived
            .map(|time| Cursor { level: 0, sequence: cell.with_log(|queue, _| queue.seek_arrival(time)) });
        let mut scan =
            Scan::new(services, &cell, &self.filter, self.from.max(sought.unwrap_or(self.from)), found.until);
        let mut collector = Collector { search: self, services, kind, found, bytes: 0 };
        let next = collector.fill(&mut scan);
        // A queue that was deleted or handed over during the scan looks as if it had ended.
        if cell.with_log(|queue, _| queue.is_gone()) {
            return Err(Unavailable::Leader.into());
        }
        Ok(Found { next: next?, ..collector.found })
    }
}

struct Collector<'a> {
    search: &'a Search,
    services: &'a Services,
    kind: QueueKind,
    found: Found,
    /// The size of the collected messages.
    bytes: usize,
}

impl Collector<'_> {
    /// Collects until the result is full or the time is over. Returns where to continue, unless the queue has ended.
    fn fill(&mut self, scan: &mut Scan<'_>) -> Result<Option<Cursor>, Refusal> {
        let Search { collect, filter, milliseconds, .. } = self.search;
        let deadline = self.services.clock().now().after_milliseconds(*milliseconds);
        loop {
            let Some(batch) = scan.next_batch()? else { return Ok(None) };
            let positions: Vec<Cursor> = batch.iter().map(|seen| seen.cursor).collect();
            let omitted = if self.is_full() {
                positions.first().copied()
            } else if *collect == Collect::Sequences && !filter.reads_messages() {
                let room = self.search.count - self.found.sequences.len();
                self.found.sequences.extend(positions.iter().take(room).map(|position| position.sequence));
                positions.get(room).copied()
            } else {
                // A batch may be one message of a quarter of the memory limit.
                let _turn = self.services.queues().lock_for_search();
                self.add(scan.select(batch))
            };
            self.found.scanned +=
                positions.partition_point(|it| omitted.is_none_or(|omitted| *it < omitted)) as u64;
            if omitted.is_some() || self.services.clock().now() >= deadline {
                return Ok(omitted.or(Some(scan.cursor)));
            }
        }
    }

    fn is_full(&self) -> bool {
        let Found { messages, sequences, deaths, .. } = &self.found;
        messages.len() + sequences.len() + deaths.len() >= self.search.count || self.bytes >= RESULT_BYTES
    }

    /// Returns the position of the first message that does not fit.
    fn add(&mut self, selected: Vec<(Seen, Arc<Message>)>) -> Option<Cursor> {
        for (seen, message) in selected {
            if self.is_full() {
                return Some(seen.cursor);
            }
            match self.search.collect {
                Collect::Messages { offset, length } => {
                    let found = FoundMessage::new(&seen, message, self.kind).with_body_part(offset, length);
                    self.bytes += found.message.head.len() + Message::view(&found.message).body.len();
                    self.found.messages.push(found);
                }
                Collect::Sequences => self.found.sequences.push(seen.cursor.sequence),
                Collect::Deaths => {
                    let death = Message::view(&message).latest_death(self.services.readers());
                    *self.found.deaths.entry(death).or_default() += 1;
                }
            }
        }
        None
    }
}
