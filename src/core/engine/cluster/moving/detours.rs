//! Holds the publishes for a closing queue on the publisher's node, until the cluster metadata says where they go.

use crate::cluster::context::Node;
use crate::cluster::link::Fate;
use crate::cluster::link::departures::as_publish;
use crate::cluster::link::peer::Unconfirmed;
use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::cluster::transaction::held_parts::pending_write;
use crate::cluster::wire::Record;
use crate::model::Place;
use crate::queue::Scratch;
use crate::runtime::Holder;
use crate::services::Services;
use crate::store::group::QueueHead;
use fairlead_cluster_api::LinkEnd;
use fairlead_kernel::command::RecordedEntry;
use fairlead_kernel::queue::{DiscardReason, Source};
use fairlead_kernel::session::Publish;
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Milliseconds after which any node proposes to reopen a closing queue, because its owner node may hang.
const CLOSED_AT_MOST: u64 = 5000;
/// All publishers of this node are blocked while it holds this many bytes.
const HELD_BYTES: u64 = 64 << 20;
/// The most publishes in one record of a link.
const PUBLISHES_PER_RECORD: usize = 256;

/// The names of a virtual host and of a queue in it.
type Names = (Arc<str>, Arc<str>);

#[derive(Default)]
pub(crate) struct Detours {
    /// Rank: above a queue and a peer.
    by_queue: Mutex<BTreeMap<QueueId, Detour>>,
    held_bytes: AtomicU64,
}

enum Detour {
    Closed {
        names: Names,
        held: Vec<HeldPublish>,
        reopen_at: Time,
    },
    /// Batches that began while the queue was closing go to this queue. `None` if it is deleted.
    Open(Option<QueueId>),
}

pub(crate) struct HeldPublish {
    pub(crate) entry: RecordedEntry,
    pub(crate) mandatory: bool,
    pub(crate) source: Source,
    pub(crate) confirm: Option<Unconfirmed>,
}

impl HeldPublish {
    fn body_bytes(&self) -> usize {
        self.entry.view().message.body.len()
    }
}

fn memory_of(publishes: &[HeldPublish]) -> u64 {
    let bytes = |it: &HeldPublish| size_of::<HeldPublish>() + it.entry.message.head.len() + it.body_bytes();
    publishes.iter().map(bytes).sum::<usize>() as u64
}

fn confirms_of(publishes: Vec<HeldPublish>) -> Vec<Unconfirmed> {
    publishes.into_iter().filter_map(|publish| publish.confirm).collect()
}

impl Detours {
    pub(crate) fn is_full(&self) -> bool {
        self.held_bytes.load(Ordering::Relaxed) > HELD_BYTES
    }

    pub(super) fn close(&self, queue: QueueId, head: &QueueHead, now: Time) {
        let mut all = self.by_queue.lock();
        if !matches!(all.get(&queue), Some(Detour::Closed { .. })) {
            let names = (Arc::clone(&head.host), Arc::clone(&head.name));
            let reopen_at = now.after_milliseconds(CLOSED_AT_MOST);
            all.insert(queue, Detour::Closed { names, held: Vec::new(), reopen_at });
        }
    }

    pub(crate) fn closed_queues(&self) -> Vec<(QueueId, Names)> {
        let closed = |(queue, detour): (&QueueId, &Detour)| match detour {
            Detour::Closed { names, .. } => Some((*queue, names.clone())),
            Detour::Open(_) => None,
        };
        self.by_queue.lock().iter().filter_map(closed).collect()
    }

    /// Removes the detours that no batch can use any more. Returns the queues that have been closing for too long.
    pub(super) fn tend(&self, services: &Services, now: Time) -> Vec<QueueId> {
        let (closing, mut overdue) = (services.queues().closing(), Vec::new());
        self.by_queue.lock().retain(|queue, detour| match detour {
            Detour::Closed { reopen_at, .. } => {
                if *reopen_at <= now {
                    *reopen_at = now.after_milliseconds(CLOSED_AT_MOST);
                    overdue.push(*queue);
                }
                true
            }
            Detour::Open(_) => closing.enter().contains(queue) || !closing.is_settled(),
        });
        overdue
    }

    /// Takes publishes for a queue that was closing when their batch began.
    pub(crate) fn hold(&self, node: &Node, queue: QueueId, publishes: Vec<HeldPublish>) {
        let Node { services, cluster } = node;
        match self.by_queue.lock().get_mut(&queue) {
            Some(Detour::Closed { held, .. }) => {
                let bytes = memory_of(&publishes);
                self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
                services.runtime().holder_changed(Holder::Departures, bytes.cast_signed());
                held.extend(publishes);
            }
            Some(Detour::Open(destination)) => pass_on(node, *destination, publishes),
            None => {
                count_silent(node, queue, &publishes, DiscardReason::Unavailable);
                cluster.links.conclude(
                    services,
                    confirms_of(publishes),
                    Fate::Refused,
                    services.clock().now(),
                );
            }
        }
    }

    pub(crate) fn open(&self, node: &Node, queue: QueueId, destination: Option<QueueId>) {
        // The lock keeps later publishes behind these.
        let mut all = self.by_queue.lock();
        if let Some(Detour::Closed { held, .. }) = all.insert(queue, Detour::Open(destination)) {
            let bytes = memory_of(&held);
            self.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
            node.services.runtime().holder_changed(Holder::Departures, -bytes.cast_signed());
            pass_on(node, destination, held);
        }
    }
}

/// Counts the publishes that do not reach their queue and have no confirm to report that.
fn count_silent(node: &Node, queue: QueueId, publishes: &[HeldPublish], reason: DiscardReason) {
    let lost = publishes.iter().filter(|publish| publish.confirm.is_none()).count() as u64;
    match node.services.queues().get(queue) {
        Some(cell) => cell.count_discarded(node.services.runtime(), reason, lost),
        None => node.services.runtime().discards().add(reason, lost),
    }
}

fn pass_on(node: &Node, destination: Option<QueueId>, mut publishes: Vec<HeldPublish>) {
    let Node { services, cluster } = node;
    let (nodes, now) = (cluster.nodes(), services.clock().now());
    let Some(queue) = destination else {
        services.runtime().discards().add(DiscardReason::QueueDeleted, publishes.len() as u64);
        return cluster.links.conclude(services, confirms_of(publishes), Fate::Taken, now);
    };
    let Some(place) = nodes.home_of(queue) else { return enqueue_held(node, queue, publishes) };
    let is_oversized =
        |it: &mut HeldPublish| matches!(place, Place::Group(_)) && it.body_bytes() > MAX_ENTRY_BODIES;
    let oversized: Vec<_> = publishes.extract_if(.., is_oversized).collect();
    count_silent(node, queue, &oversized, DiscardReason::Refused);
    let mut unsent = confirms_of(oversized);
    if let Some(peer) = nodes.peers.get(&place) {
        // All publishes of a batch have the same source.
        let runs = publishes.chunk_by_mut(|left, right| left.source == right.source);
        for some in runs.flat_map(|run| run.chunks_mut(PUBLISHES_PER_RECORD)) {
            let record = Record::Publish(vec![(queue, std::iter::once(0..some.len() as u32).collect())]);
            let publishes = some.iter_mut().map(|HeldPublish { entry, mandatory, source, confirm }| {
                (
                    Publish {
                        mandatory: *mandatory,
                        source: *source,
                        ..as_publish(&RecordedEntry::view(entry), now)
                    },
                    confirm.take(),
                )
            });
            unsent.extend(peer.publish(publishes, record, false));
        }
    } else {
        count_silent(node, queue, &publishes, DiscardReason::Unavailable);
    }
    unsent.extend(confirms_of(publishes));
    cluster.links.conclude(services, unsent, Fate::Unknown(LinkEnd::Lost), now);
}

/// Gives publishes to a queue of this node that has reopened, and confirms them when they are on disk.
fn enqueue_held(node: &Node, queue: QueueId, mut publishes: Vec<HeldPublish>) {
    let Node { services, cluster } = node;
    let (mut scratch, now) = (Box::<Scratch>::default(), services.clock().now());
    if let Some(cell) = services.queues().get(queue) {
        let mut entries: Vec<_> = publishes.iter().map(|publish| publish.entry.view()).collect();
        // A queue that is gone counts as deleted after it has received the messages.
        let _ = cell.enter(services.queues(), &mut scratch, now, |q| {
            // Transfers among other publishes must not be dropped as duplicates.
            let source = publishes
                .iter()
                .map(|it| it.source)
                .reduce(|all, it| if all == it { all } else { Source::Transfer });
            services.queues().admit(q, &mut entries, source.unwrap_or(Source::Client))
        });
        cell.count_refused(services.runtime(), &scratch.effects, |at| publishes[at].confirm.is_none());
    }
    let refused =
        scratch.effects.refused.iter().filter_map(|index| publishes[*index as usize].confirm.take());
    cluster.links.conclude(services, refused.collect(), Fate::Refused, now);
    let (written, confirms) = (pending_write(services, ()), confirms_of(publishes));
    let node = node.clone();
    cluster.tasks.spawn(Box::pin(async move {
        // The caller holds locks, under which this work must not be done.
        node.services.queues().follow_up(&mut scratch, now);
        let fate = if written.on_disk().await.is_ok() { Fate::Taken } else { Fate::Refused };
        node.cluster.links.conclude(&node.services, confirms, fate, node.services.clock().now());
    }));
}
