//! Refuses publishes that the disk has no room for.
//!
//! The disk alarm blocks publishers long before that. But a large message, or one batch for many queues, can be larger
//! than the margin of a small disk, and would then hold up the records that free space.

use crate::model::group_of;
use crate::queue::{BatchScratch, QueueCell};
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use crate::session::publish::batch::Batch;
use crate::store::{SHARE_FROM, Store};
use fairlead_journal::{Claim, Purpose, with_padding};
use fairlead_kernel::queue::{DiscardReason, Source};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::Publish;
use fairlead_kernel::settings::Reservation;
use fairlead_kernel::{MessageView, Refusal};
use std::collections::{BTreeMap, BTreeSet};

/// The bytes of a record besides its message, including its share of a page.
const RECORD_BYTES: u64 = 128;
/// A batch that needs at most one part in this many of the room needs no claim, even if each thread has one.
const NEGLIGIBLE: u64 = 64;
/// A connection is read in small pieces while there is room for fewer than this many of its widest batches.
const WIDE_BATCHES: u64 = 4;
/// A batch of up to this many bytes is not refused for the sake of a checkpoint. The alarm blocks its publisher next.
const SMALL_BATCH: u64 = 2 << 20;
/// A retained value, such as a will, may use the reserve up to this many bytes.
const SMALL_VALUE: usize = 64 << 10;
/// A replicated message needs room for this many further copies, because other leaders fill the same disks at the same
/// time. An entry that no follower has room for would hold up its group.
const OTHER_LEADERS: u64 = 3;

/// What a connection's batches need of the disk.
#[derive(Debug, Default)]
pub(crate) struct DiskRoom {
    /// The bytes of the largest batch that went to several queues.
    widest_batch: u64,
}

/// The publishes of a batch that do not fit.
struct Excess {
    /// In ascending order.
    publishes: Vec<u32>,
    refusal: Refusal,
}

impl DiskRoom {
    /// Whether the connection should be read in small pieces, so that the alarm can block it between two batches.
    #[inline]
    pub(crate) fn is_scarce(&self, caller: &Caller) -> bool {
        self.widest_batch > 0
            && caller.services.store().is_some_and(|store| store.room() / WIDE_BATCHES < self.widest_batch)
    }

    /// Claims room for a placed batch, and takes the publishes that do not fit out of it. They are nacked.
    #[inline]
    pub(super) fn admit(&mut self, batch: &mut Batch<'_, '_>, lists: &mut BatchScratch) -> Option<Claim> {
        let (claim, excess) = self.claim(batch, lists)?;
        if let Some(excess) = excess {
            withdraw(batch, lists, &excess);
        }
        Some(claim)
    }

    /// Claims room for a placed transaction, or refuses all of it.
    pub(super) fn admit_whole(&mut self, batch: &mut Batch<'_, '_>, lists: &BatchScratch) -> Option<Claim> {
        let (claim, excess) = self.claim(batch, lists)?;
        if let Some(excess) = excess {
            batch.refuse_all(&excess.refusal);
        }
        Some(claim)
    }

    #[inline]
    fn claim(&mut self, batch: &Batch<'_, '_>, lists: &BatchScratch) -> Option<(Claim, Option<Excess>)> {
        let store = batch.caller.services.store()?;
        let at_most = |publish: u32| record_bytes(&batch.publishes[publish as usize].message, true);
        let bytes: u64 = lists.assignments.iter().map(|it| at_most(it.publish)).sum();
        // Dead letters from another node would be lost if they were refused.
        (bytes > store.room() / NEGLIGIBLE && batch.publishes[0].source == Source::Client)
            .then(|| self.claim_each(batch, lists, store))
    }

    #[cold]
    fn claim_each(
        &mut self,
        batch: &Batch<'_, '_>,
        lists: &BatchScratch,
        store: &Store,
    ) -> (Claim, Option<Excess>) {
        let (needs, mut claim, room) = (bytes_of_each(batch, lists), store.claim(), store.room());
        let bytes = needs.iter().sum();
        let purpose = if is_protocol_state(batch, lists) {
            Purpose::Release
        } else if bytes <= SMALL_BATCH {
            Purpose::SmallGrowth
        } else {
            Purpose::Growth
        };
        if lists.assignments.len() > needs.len() {
            self.widest_batch = self.widest_batch.max(bytes);
        }
        let Some(first) = needs.iter().position(|bytes| *bytes > 0 && !claim.add(*bytes, purpose)) else {
            return (claim, None);
        };
        // Later messages must not overtake a refused one.
        let publishes: Vec<u32> =
            (first..needs.len()).filter(|at| needs[*at] > 0).map(|at| at as u32).collect();
        if let Some(withheld) = batch.caller.services.runtime().pressure().log_limit().pass(batch.now) {
            let (connection, messages) = (batch.caller.entry.name(), publishes.len());
            // A forwarded connection has no address.
            let refused = lists.assignments.iter().find(|it| it.publish as usize == first);
            let queue = refused.map(|it| &*lists.groups[it.group as usize].cell.name);
            tracing::warn!(
                connection,
                queue,
                messages,
                bytes,
                room,
                withheld,
                "messages are refused: the disk has no room for them"
            );
        }
        (claim, Some(Excess { publishes, refusal: Refusal::TooMany { bound: Bound::Disk, limit: room } }))
    }
}

/// Whether a batch only updates the state of a protocol, which may use the reserve. MQTT's subscribers cannot connect, or
/// receive with QoS 2, without that.
///
/// A client's message names an exchange, or is committed together with its session's state. Only the owner of MQTT's state
/// sends origin ids to these queues. The caller cannot tell any of this, because it may be a forwarded connection.
#[cold]
fn is_protocol_state(batch: &Batch<'_, '_>, lists: &BatchScratch) -> bool {
    let is_update = |Publish { message, transacted, .. }: &Publish<'_>| {
        if message.exchange.is_empty() {
            !transacted || batch.publishes.len() == 1
        } else {
            message.origin_id().is_some() && message.body.len() <= SMALL_VALUE
        }
    };
    let has_state = |cell: &QueueCell| {
        cell.host
            .topology()
            .queue(&cell.name)
            .is_some_and(|it| it.settings().reservation == Some(Reservation::State))
    };
    lists.groups.iter().all(|group| has_state(&group.cell)) && batch.publishes.iter().all(is_update)
}

fn record_bytes(message: &MessageView<'_>, has_body: bool) -> u64 {
    let body = if has_body { message.body.len() } else { 0 };
    RECORD_BYTES + (message.exchange.len() + message.routing_key.len() + message.head.len() + body) as u64
}

/// The bytes that each publish adds to this node's journal. The node is assumed to have a replica of every group.
fn bytes_of_each(batch: &Batch<'_, '_>, lists: &BatchScratch) -> Vec<u64> {
    let records = |cell: &QueueCell| match group_of(cell.id()) {
        Some(_) => [true; 2],
        None if cell.is_local() => cell.with_log(|_, log| [false, true].map(|it| log.records_message(it))),
        None => [false; 2],
    };
    let by_persistence: Vec<[bool; 2]> = lists.groups.iter().map(|group| records(&group.cell)).collect();
    let (mut needs, mut shared_bodies) = (vec![0; batch.publishes.len()], BTreeSet::new());
    let mut in_groups = BTreeMap::new();
    for assignment in &lists.assignments {
        let (queue, message) = (assignment.group as usize, batch.entry(assignment.publish).message);
        if by_persistence[queue][usize::from(message.persistent)] {
            let group = group_of(lists.groups[queue].cell.id());
            let is_shared = message.shared.is_some() && (group.is_some() || message.body.len() >= SHARE_FROM);
            let bytes =
                record_bytes(&message, !is_shared || shared_bodies.insert((assignment.publish, group)));
            needs[assignment.publish as usize] += with_padding(bytes);
            if let Some(group) = group {
                *in_groups.entry((assignment.publish as usize, group)).or_insert(0) += bytes;
            }
        }
    }
    // The publisher's node allows for the last leader, which decides after the other groups have stored their copies. So
    // that leader does not refuse what the others have accepted.
    let mut largest = vec![0; needs.len()];
    in_groups.into_iter().for_each(|((publish, _), bytes)| largest[publish] = bytes.max(largest[publish]));
    needs.iter_mut().zip(largest).for_each(|(need, bytes)| *need += OTHER_LEADERS * bytes);
    needs
}

#[cold]
fn withdraw(batch: &mut Batch<'_, '_>, lists: &mut BatchScratch, excess: &Excess) {
    for assignment in
        lists.assignments.extract_if(.., |it| excess.publishes.binary_search(&it.publish).is_ok())
    {
        lists.groups[assignment.group as usize].count -= 1;
    }
    for index in excess.publishes.iter().map(|index| *index as usize) {
        batch.count_if_silent(&batch.publishes[index], DiscardReason::Refused);
        batch.report_refusal(index, excess.refusal.clone());
    }
    batch.caller.services.counters().add(Counter::Refused, excess.publishes.len() as u64);
    lists.refused.extend(&excess.publishes);
}
