//! Publishes to queues on other nodes. Each node receives a message once, with the list of its target queues.
//!
//! A publish is confirmed when all target nodes have confirmed it and the local queues have written it to
//! disk.

use super::context::ClientContext;
use super::copy_window::CopyWindow;
use super::lost_publishes::{report_lost_publishes, stored_elsewhere, watch_silent_publishes};
use crate::cluster::context::Node;
use crate::cluster::link::Fate;
use crate::cluster::link::confirm::{Confirm, Publisher};
use crate::cluster::link::handle::ClientHandle;
use crate::cluster::link::nodes::{Nodes, owner_of};
use crate::cluster::link::peer::{Peer, Unconfirmed, further_copies};
use crate::cluster::moving::detours::HeldPublish;
use crate::cluster::settings::MAX_ENTRY_BODIES;
use crate::cluster::wire::Record;
use crate::model::{Place, group_of};
use crate::queue::{BatchScratch, Scratch};
use crate::runtime::budget;
use crate::runtime::counters::Counter;
use crate::session::{Batch, FoundQueues, Role, RoutedTargets, SessionTable, count_message, find_queues};
use crate::store::recorded_so_far;
use crate::topology::VirtualHost;
use fairlead_cluster_api::LinkEnd;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::refusal::{Bound, Unavailable};
use fairlead_kernel::session::Publish;
use fairlead_kernel::{QueueId, Refusal, Time};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Where a part of a batch goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Way {
    Place(Place),
    /// It waits on this node, because its queue is closing.
    Detour(QueueId),
}

/// The part of a batch that goes to one node.
struct Share<'a> {
    /// Its queues, each with the indexes of its publishes in the batch.
    queues: Vec<(QueueId, Cow<'a, [u32]>)>,
    /// For each publish of the batch that goes there: whether one of its queues is durable.
    durable: Vec<Option<bool>>,
}

impl Share<'_> {
    /// The queues, each with the indexes of its publishes among those that go to the node.
    fn targets(&self) -> RoutedTargets {
        let count_before = |sent: &mut u32, it: &Option<bool>| {
            Some(std::mem::replace(sent, *sent + u32::from(it.is_some())))
        };
        let before: Vec<u32> = self.durable.iter().scan(0, count_before).collect();
        let ranges = |indexes: &[u32]| -> Vec<Range<u32>> {
            let rows = indexes.chunk_by(|left, right| left + 1 == *right);
            rows.map(|row| before[row[0] as usize]..before[row[0] as usize] + row.len() as u32).collect()
        };
        self.queues.iter().map(|(queue, indexes)| (*queue, ranges(indexes))).collect()
    }
}

/// The `oversized` publishes are left out for groups, and so is a queue that has no other publishes.
fn shares<'a>(
    lists: &'a BatchScratch,
    batch: &Batch<'_, '_>,
    oversized: &[u32],
    nodes: &Nodes,
) -> BTreeMap<Way, Share<'a>> {
    let (mut shares, mut rest) = (BTreeMap::new(), lists.ordered.as_slice());
    for group in &lists.groups {
        let indexes = rest.split_off(..group.count as usize).unwrap_or_default();
        let (way, is_durable) = match owner_of(&group.cell) {
            _ if batch.closing.contains(&group.cell.id()) => (Way::Detour(group.cell.id()), true),
            Some(home) if !nodes.has_gone(&group.cell) => (Way::Place(home.place), home.durable),
            Some(_) | None => continue,
        };
        let mut indexes = Cow::Borrowed(indexes);
        if !oversized.is_empty() && matches!(way, Way::Place(Place::Group(_))) {
            indexes.to_mut().retain(|index| !oversized.contains(index));
            if indexes.is_empty() {
                continue;
            }
        }
        let share = shares
            .entry(way)
            .or_insert_with(|| Share { queues: Vec::new(), durable: vec![None; batch.publishes.len()] });
        indexes.iter().for_each(|index| *share.durable[*index as usize].get_or_insert(false) |= is_durable);
        share.queues.push((group.cell.id(), indexes));
    }
    shares
}

/// The publishes of one connection to other places.
pub(super) struct Publishing {
    context: Arc<ClientContext>,
    handle: Arc<ClientHandle>,
    /// The peers that the connection has published to since they last had room.
    pub(super) used: Mutex<BTreeMap<Place, Arc<Peer>>>,
    pub(super) copies: Mutex<CopyWindow>,
    /// The places that the connection has published to since its last `Request::AwaitPublishes`.
    pub(super) unawaited: Mutex<BTreeSet<Place>>,
    /// Whether the sequencer may not have routed all publishes of the connection yet.
    pub(super) has_relayed: AtomicBool,
}

impl Publishing {
    pub(super) fn new(context: &Arc<ClientContext>, handle: &Arc<ClientHandle>) -> Publishing {
        let (context, handle) = (Arc::clone(context), Arc::clone(handle));
        Publishing {
            context,
            handle,
            used: Mutex::default(),
            copies: Mutex::default(),
            unawaited: Mutex::default(),
            has_relayed: AtomicBool::new(false),
        }
    }

    /// Refuses the publishes that are too large for their replicated queues, and returns them.
    fn refuse_oversized(&self, batch: &mut Batch<'_, '_>, lists: &mut BatchScratch) -> Vec<u32> {
        let limit = batch.caller.services().runtime().memory().share(budget::COPIES_FOR_GROUPS);
        let (publishes, mut oversized) = (batch.publishes, Vec::new());
        let may_be_too_large =
            |length| length > MAX_ENTRY_BODIES || (length * lists.groups.len()) as u64 > limit;
        for (index, publish) in (0..).zip(publishes).filter(|(_, it)| may_be_too_large(it.message.body.len()))
        {
            let (length, groups) = (publish.message.body.len(), groups_of(index, lists));
            if groups > 0 && length > MAX_ENTRY_BODIES {
                self.context.cluster.links.note_oversized(&publish.message, batch.now);
            } else if (length * groups) as u64 > limit {
                batch.report_refusal(index as usize, Refusal::TooMany { bound: Bound::Memory, limit });
            } else {
                continue;
            }
            batch.caller.services().counters().add(Counter::Refused, 1);
            batch.count_if_silent(publish, DiscardReason::Refused);
            oversized.push(index);
        }
        lists.refused.extend(&oversized);
        oversized
    }

    /// Send the publishes of a batch to other nodes. This node's queues have got theirs.
    pub(crate) fn forward_publishes(
        &self,
        sessions: &mut SessionTable,
        batch: &mut Batch<'_, '_>,
        lists: &mut BatchScratch,
    ) {
        let (nodes, count) = (self.context.cluster.nodes(), batch.publishes.len());
        if nodes.is_cut_off() {
            // They may have missed a queue that this node does not know.
            let routed = (0..).zip(batch.publishes).filter(|(_, it)| !(it.independent && it.transacted));
            lists.refused.extend(routed.map(|(index, _): (u32, _)| index));
            if matches!(batch.caller.role(), Role::Client)
                && batch.publishes.iter().any(|it| it.message.origin.traits().resends_after_reconnect)
            {
                self.handle.disconnect(&Unavailable::Majority.into());
            }
        }
        if lists.groups.iter().any(|group| nodes.has_gone(&group.cell)) {
            let mut reached = BTreeMap::new();
            for assignment in &lists.assignments {
                *reached.entry(assignment.publish).or_insert(false) |=
                    !nodes.has_gone(&lists.groups[assignment.group as usize].cell);
            }
            reached
                .iter()
                .filter(|(_, reached)| !**reached)
                .for_each(|(index, _)| batch.unroutable(*index as usize));
        }
        let oversized = self.refuse_oversized(batch, lists);
        let shares = shares(lists, batch, &oversized, &nodes);
        if shares.is_empty() {
            return;
        }
        if shares.keys().any(|way| matches!(way, Way::Place(place) if !nodes.peers.contains_key(place))) {
            report_lost_publishes(batch, lists, &nodes);
        }
        // For each publish, the number of shares that have it and are not sent yet.
        let mut unsent: Vec<usize> = (0..count)
            .map(|index| shares.values().filter(|it| it.durable[index].is_some()).count())
            .collect();
        let mut forwarded: Vec<bool> = unsent.iter().map(|shares| *shares > 0).collect();
        let mut confirms = confirms(sessions, batch, &forwarded);
        lists.refused.iter().for_each(|index| confirms[*index as usize].iter_mut().for_each(Confirm::refuse));
        for (way, share) in shares {
            self.send_share(batch, &nodes, way, &share, |index| {
                unsent[index] -= 1;
                if unsent[index] == 0 {
                    confirms[index].take()
                } else {
                    confirms[index].as_mut().map(Confirm::split)
                }
            });
            if let Way::Place(place @ Place::Node(_)) = way
                && let Some(peer) = nodes.peers.get(&place)
            {
                // A queue that is not durable ends with its node, so its messages are not missed.
                let sent = (0..count).filter(|index| share.durable[*index] == Some(true));
                watch_silent_publishes(peer, sessions, batch, sent, || stored_elsewhere(batch, lists));
            }
        }
        forwarded.iter_mut().zip(&lists.forwarded).for_each(|(forwarded, relayed)| *forwarded |= relayed);
        lists.forwarded = forwarded;
    }

    fn send_share(
        &self,
        batch: &Batch<'_, '_>,
        nodes: &Nodes,
        way: Way,
        share: &Share<'_>,
        mut confirm_of: impl FnMut(usize) -> Option<Confirm>,
    ) {
        let publishes = share.durable.iter().enumerate().filter_map(|(index, durable)| {
            let durable = (*durable)?;
            // The other node refuses a mandatory message if one of its queues has just gone. An operator's move
            // needs that, and a client does not expect it.
            let mandatory = batch.publishes[index].mandatory && batch.caller.role().is_unlisted();
            Some((index, mandatory, confirm_of(index).map(|confirm| Unconfirmed::Publish(confirm, durable))))
        });
        match way {
            Way::Place(place) => {
                let publishes = publishes.map(|(index, mandatory, confirm)| {
                    (
                        Publish {
                            message: batch.entry(index as u32).message,
                            mandatory,
                            ..batch.publishes[index]
                        },
                        confirm,
                    )
                });
                self.send_publishes(batch, nodes, place, publishes, Record::Publish(share.targets()));
            }
            Way::Detour(queue) => {
                let held = publishes.map(|(index, mandatory, confirm)| HeldPublish {
                    entry: (&batch.entry(index as u32)).into(),
                    source: batch.publishes[index].source,
                    mandatory,
                    confirm,
                });
                let node = Node {
                    services: batch.caller.shared_services(),
                    cluster: Arc::clone(&self.context.cluster),
                };
                self.context.moving.detours.hold(&node, queue, held.collect());
            }
        }
    }

    /// Send the publishes with these indexes to the home of their exchanges. They are checked, counted and returned
    /// here. The home gets even those that reach no queue, to number and keep them.
    pub(crate) fn relay_publishes(
        &self,
        sessions: &mut SessionTable,
        (home, host): (Place, &VirtualHost),
        indexes: &[u32],
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) {
        let (mut forwarded, mut relayed) = (vec![false; batch.publishes.len()], Vec::new());
        for index in indexes.iter().map(|index| *index as usize) {
            let mut publish = batch.publishes[index];
            match self.find_existing_queues(&publish, batch, scratch) {
                Ok(found) => {
                    count_message(batch.caller, &publish.message, !found.cells.is_empty());
                    if found.cells.is_empty() {
                        batch.unroutable(index);
                        publish.mandatory = false;
                    }
                    forwarded[index] = true;
                    relayed.push((index, publish));
                }
                Err(refusal) => batch.refuse(index, refusal),
            }
        }
        let mut confirms = confirms(sessions, batch, &forwarded);
        let nodes = self.context.cluster.nodes();
        let publishes = relayed.into_iter().map(|(index, publish)| {
            (publish, confirms[index].take().map(|confirm| Unconfirmed::Publish(confirm, true)))
        });
        self.send_publishes(batch, &nodes, home, publishes, Record::Relay(Arc::clone(host.name())));
        if let Some(peer) = nodes.peers.get(&home) {
            let sent = (0..forwarded.len()).filter(|index| forwarded[*index]);
            watch_silent_publishes(peer, sessions, batch, sent, || vec![false; forwarded.len()]);
        }
        self.has_relayed.store(true, Ordering::Relaxed);
        scratch.batch.forwarded = forwarded;
    }

    /// The queues of a publish, except those that were lost with their node and are still in the topology.
    pub(super) fn find_existing_queues(
        &self,
        publish: &Publish<'_>,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> Result<FoundQueues, Refusal> {
        let mut found = find_queues(publish, batch, scratch)?;
        let nodes = self.context.cluster.nodes();
        found.cells.retain(|cell| !nodes.has_gone(cell));
        Ok(found)
    }

    /// Logs a refused publish whose client has not asked for a confirm.
    fn warn_of_dropped(&self, node: Place, publish: &Publish<'_>, now: Time) {
        if let Some(withheld) = self.context.dropped_publishes.pass(now) {
            let (exchange, routing_key) = (publish.message.exchange, publish.message.routing_key);
            let reason = self.context.cluster.nodes().away(node).to_string();
            tracing::warn!(
                exchange,
                routing_key,
                reason,
                withheld,
                "a message that was published without confirms is lost"
            );
        }
    }

    /// Sends a record with publishes, or refuses them if the node is away.
    ///
    /// `nodes` must be the snapshot that they were routed with. If their link has ended since then, they get the same
    /// result as the publishes that were already on their way.
    fn send_publishes<'m>(
        &self,
        batch: &Batch<'_, '_>,
        nodes: &Nodes,
        node: Place,
        publishes: impl Iterator<Item = (Publish<'m>, Option<Unconfirmed>)>,
        record: Record,
    ) {
        let (services, now) = (batch.caller.services(), batch.now);
        let peer = nodes.peers.get(&node);
        let unsent = if let Some(peer) = peer {
            self.used.lock().insert(node, Arc::clone(peer));
            self.unawaited.lock().insert(node);
            if let (Place::Group(_), copies @ 1..) = (node, further_copies(&record)) {
                self.copies.lock().add(peer, copies);
            }
            peer.publish(publishes, record, batch.loss_ends_session() && services.runtime().has_format_17())
        } else {
            let refuse = |(publish, waiting): (Publish<'_>, Option<Unconfirmed>)| {
                services.counters().add(Counter::Refused, 1);
                if waiting.is_none() {
                    self.warn_of_dropped(node, &publish, now);
                    batch.count_if_silent(&publish, DiscardReason::Unavailable);
                }
                waiting
            };
            publishes.filter_map(refuse).collect()
        };
        let end = peer.and_then(|peer| peer.end()).unwrap_or(LinkEnd::Lost);
        self.context.cluster.links.conclude(services, unsent, Fate::Unknown(end), now);
    }
}

/// The number of replication groups that a publish is routed to.
fn groups_of(publish: u32, lists: &BatchScratch) -> usize {
    let own = lists.assignments.iter().filter(|it| it.publish == publish);
    own.filter_map(|it| group_of(lists.groups[it.group as usize].cell.id())).collect::<BTreeSet<_>>().len()
}

/// The confirms of the publishes that are forwarded and want one.
fn confirms(sessions: &mut SessionTable, batch: &Batch<'_, '_>, forwarded: &[bool]) -> Vec<Option<Confirm>> {
    let mut last: Option<Arc<Publisher>> = None;
    let confirm = |(publish, forwarded): (&Publish<'_>, &bool)| {
        let (number, session) = (publish.confirm.filter(|_| *forwarded)?, publish.session);
        last.take_if(|last| last.session != session);
        let publisher = last.get_or_insert_with(|| {
            let ended = sessions.open(session).ended_flag();
            Arc::new(Publisher {
                outbox: Arc::clone(batch.caller.outbox()),
                session,
                ended,
                position: recorded_so_far(),
                relayed: batch.caller.role().is_forwarded(),
                reports_duplicates: batch.caller.reports_duplicates(),
                reports_shortages: publish.independent && batch.loss_ends_session(),
            })
        });
        Some(Confirm::new(publisher, number))
    };
    batch.publishes.iter().zip(forwarded).map(confirm).collect()
}
