//! Gets the damaged messages and pages of this node's replicas from the other replicas.
//!
//! Only a group's leader declares a message lost, after every other replica has answered. The others then copy its verdict
//! like a message, so each loss is counted once.

use crate::cluster::context::Node;
use crate::cluster::link::peer::Peer;
use crate::cluster::wire::calls::Call;
use crate::lifecycle::maintenance::Running;
use crate::model::{Place, group_of};
use crate::runtime::run_blocking;
use crate::store::damage::exchange::{self, DamagedPage, NewPage, RepairAnswer, RepairRequest, Supplied};
use crate::store::damage::{RepairOutcome, Wanted};
use crate::store::{LiveState, Store};
use fairlead_kernel::queue::SavedEntry;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a leader waits for a replica that lacks an entry, because it may only be behind.
const MISSING_ENTRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Milliseconds before the next round, if this one has left something to do.
const RETRY_AFTER: u64 = 1000;
/// The most messages that one request names.
const REQUEST_MESSAGES: usize = 1024;

/// Starts one round of repairs at a time.
#[derive(Default)]
pub(super) struct Repairer {
    /// In nanoseconds. It is the maximum during a round.
    not_before: Arc<AtomicU64>,
}

/// Lets the next round begin when it is dropped, even if its task has never run.
struct Round {
    not_before: Arc<AtomicU64>,
    next: Time,
}

impl Round {
    fn pause(&mut self, now: Time, milliseconds: u64) {
        self.next = now.after_milliseconds(milliseconds);
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.not_before.store(self.next.0, Ordering::Release);
    }
}

impl Repairer {
    pub(super) fn run_due(&self, node: &Node, now: Time) {
        let (services, not_before) = (&node.services, Arc::clone(&self.not_before));
        let Some(store) = services.store().filter(|_| not_before.load(Ordering::Acquire) <= now.0) else {
            return;
        };
        if !store.repairs().has_wanted() || !node.cluster.has_joined() {
            return;
        }
        not_before.store(u64::MAX, Ordering::Release);
        let (own, store) = (node.clone(), Arc::clone(store));
        let mut round = Round { not_before, next: now };
        node.cluster.tasks.spawn(Box::pin(async move {
            let is_done = run_round(&own, &store).await;
            round.pause(own.services.clock().now(), if is_done { 0 } else { RETRY_AFTER });
        }));
    }
}

/// Returns whether it has concluded all records that were wanted.
async fn run_round(node: &Node, store: &Arc<Store>) -> bool {
    let mut by_queue = BTreeMap::<_, Vec<_>>::new();
    store.repairs().wanted().into_iter().for_each(|it| by_queue.entry(it.queue).or_default().push(it));
    let mut is_done = true;
    for (queue, wanted) in by_queue {
        let repair = Repair { node, store, queue, peers: other_replicas(node, queue) };
        is_done &= repair.messages(&wanted).await;
        for page in wanted.iter().filter(|it| it.sequence.is_none()) {
            is_done &= repair.page(page).await.is_some();
        }
    }
    is_done
}

/// The link to each other node with a replica of the queue, or `None` where there is no link.
fn other_replicas(node: &Node, queue: QueueId) -> Vec<Option<Arc<Peer>>> {
    let (nodes, known) = (node.cluster.nodes(), node.cluster.groups.known.load());
    let plan = group_of(queue).and_then(|group| known.layout.groups.get(&group));
    let others =
        plan.into_iter().flat_map(|plan| plan.nodes.values()).filter(|other| Some(**other) != nodes.own);
    others.map(|other| nodes.peers.get(&Place::Node(*other)).cloned()).collect()
}

/// The repairs of one queue.
struct Repair<'a> {
    node: &'a Node,
    store: &'a Store,
    queue: QueueId,
    peers: Vec<Option<Arc<Peer>>>,
}

/// The messages that no other replica has supplied so far.
#[derive(Default)]
struct Search {
    missing: BTreeSet<Sequence>,
    /// Those of them that a leader has declared lost.
    lost: BTreeSet<Sequence>,
    /// Those of them whose entries a replica lacks.
    absent: BTreeSet<Sequence>,
    /// Whether a replica has not answered.
    is_incomplete: bool,
}

impl Repair<'_> {
    fn state(&self) -> Running<'_> {
        Running(&self.node.services)
    }

    async fn ask(
        &self,
        peer: Option<&Arc<Peer>>,
        ranges: Vec<(Sequence, Sequence)>,
        with_messages: bool,
    ) -> Option<(RepairAnswer, Vec<u8>)> {
        let request = RepairRequest { queue: self.queue, ranges, with_messages };
        let returned = peer?.call(Call::Repair(request)).await.ok()?;
        Some((*returned.repair?, returned.data))
    }

    /// Asks one replica after the other, and passes each message that one of them has to `take`.
    async fn search(
        &self,
        missing: BTreeSet<Sequence>,
        mut take: impl FnMut(Sequence, &[u8]) + Send,
    ) -> Search {
        let mut search = Search { missing, ..Search::default() };
        for peer in &self.peers {
            let mut from = Some(Sequence(0));
            while let Some(first) = from {
                let asked = Vec::from_iter(search.missing.range(first..).take(REQUEST_MESSAGES).copied());
                if asked.is_empty() {
                    break;
                }
                let answer = self.ask(peer.as_ref(), asked.iter().map(|it| (*it, *it)).collect(), true).await;
                let last = answer.and_then(|(answer, data)| search.take(&asked, &answer, &data, &mut take));
                search.is_incomplete |= last.is_none();
                from = last.map(|last| Sequence(last.0 + 1));
                // Waiting for the disk keeps the copies from filling this node's memory.
                let _ = self.store.when_durable(self.store.last_appended()).await;
            }
        }
        search
    }

    /// Whether this node may conclude that no replica has something. One of them `may_be_behind`.
    fn may_give_up(&self, since: Time, may_be_behind: bool) -> bool {
        let services = &self.node.services;
        services.queues().led().get(self.queue).is_some()
            && (!may_be_behind || services.clock().now().since(since) >= MISSING_ENTRY_TIMEOUT)
    }

    /// The outcome for a message that is missing after a search, or `None` if that is not known yet.
    fn verdict(&self, search: &Search, sequence: Sequence, since: Time) -> Option<RepairOutcome> {
        if search.lost.contains(&sequence) {
            return Some(RepairOutcome::LostEverywhere);
        }
        let is_lost = !search.is_incomplete && self.may_give_up(since, search.absent.contains(&sequence));
        is_lost.then_some(RepairOutcome::Lost)
    }

    /// The wanted messages that the replica still needs, by sequence. The others are concluded.
    fn still_needed(&self, wanted: impl Iterator<Item = Wanted>) -> BTreeMap<Sequence, Wanted> {
        let wanted = Vec::from_iter(wanted.filter_map(|it| Some((it.sequence?, it))));
        let sequences = BTreeSet::from_iter(wanted.iter().map(|it| it.0));
        let ranges = Vec::from_iter(sequences.into_iter().map(|it| (it, it)));
        let own = run_blocking(|| exchange::list(self.store, &self.state(), self.queue, &ranges)).entries;
        let (needed, gone): (Vec<_>, Vec<_>) = wanted
            .into_iter()
            .partition(|(sequence, it)| own.get(sequence).is_some_and(|entry| entry.position == it.position));
        gone.into_iter().for_each(|(_, it)| self.store.repairs().conclude(it.position));
        needed.into_iter().collect()
    }

    /// Returns whether all of these messages are concluded.
    async fn messages(&self, wanted: &[Wanted]) -> bool {
        let (store, needed) = (self.store, self.still_needed(wanted.iter().copied()));
        let mut outcomes = Vec::new();
        let take = |sequence, message: &[u8]| {
            store.repairs().replace(store, needed[&sequence].position, Some(message));
            outcomes.push((sequence, RepairOutcome::FromReplica));
        };
        let search = self.search(needed.keys().copied().collect(), take).await;
        let mut is_done = true;
        for (sequence, wanted) in self.still_needed(search.missing.iter().map(|it| needed[it])) {
            let outcome = self.verdict(&search, sequence, wanted.since);
            outcome.inspect(|_| store.repairs().replace(store, wanted.position, None));
            outcomes.extend(outcome.map(|outcome| (sequence, outcome)));
            is_done &= outcome.is_some();
        }
        self.report(&outcomes);
        is_done
    }

    /// Returns `None` if the page is not concluded.
    async fn page(&self, wanted: &Wanted) -> Option<()> {
        let store = self.store;
        if let Some(page) =
            run_blocking(|| DamagedPage::find(store, &self.state(), self.queue, wanted.position))
        {
            let entries = self.entries_of(&page, wanted.since).await?;
            let (mut new, mut outcomes) = (NewPage::new(store, &page), Vec::new());
            let take = |sequence, message: &[u8]| {
                new.add(sequence, Some(message));
                outcomes.push((sequence, RepairOutcome::FromReplica));
            };
            let search = self.search(entries.iter().map(|entry| entry.sequence).collect(), take).await;
            for sequence in search.missing.iter().copied() {
                outcomes.push((sequence, self.verdict(&search, sequence, wanted.since)?));
                new.add(sequence, None);
            }
            run_blocking(|| new.install(&self.state(), entries))?;
            self.report(&outcomes);
        }
        store.repairs().conclude(wanted.position);
        Some(())
    }

    /// The entries that a damaged page had, from one replica or from what all of them can read.
    async fn entries_of(&self, page: &DamagedPage, since: Time) -> Option<Vec<SavedEntry>> {
        let (mut all, mut has_all_answers, mut may_be_behind) = (BTreeMap::new(), true, false);
        for peer in &self.peers {
            let answer = self.ask(peer.as_ref(), vec![(page.page.first, page.page.last)], false).await;
            let Some((answer, data)) = answer else {
                has_all_answers = false;
                continue;
            };
            let offered =
                BTreeMap::from_iter(exchange::decode(&data)?.into_iter().map(|(it, _)| (it.sequence, it)));
            if let Some(entries) = Some(page.select(&offered)).filter(|it| page.matches(it)) {
                return Some(entries);
            }
            may_be_behind |= !answer.has_damaged_page;
            all.extend(offered);
        }
        match page.select(&all) {
            // The entries that a leader has completed have no sizes.
            entries if entries.len() as u64 == page.page.messages => Some(entries),
            entries if has_all_answers && self.may_give_up(since, may_be_behind) => page.complete(entries),
            _ => None,
        }
    }

    /// Reports neighbours with the same outcome together.
    fn report(&self, outcomes: &[(Sequence, RepairOutcome)]) {
        for run in outcomes.chunk_by(|left, right| (left.0.0 + 1, left.1) == (right.0.0, right.1)) {
            self.state().report_repair(self.queue, run[0].0, run.len() as u64, run[0].1);
        }
    }
}

impl Search {
    /// Takes an answer, and returns the last of the `asked` sequences that it covers. `None` if it is malformed.
    fn take(
        &mut self,
        asked: &[Sequence],
        answer: &RepairAnswer,
        data: &[u8],
        take: &mut impl FnMut(Sequence, &[u8]),
    ) -> Option<Sequence> {
        let covered = &asked[..asked.partition_point(|sequence| *sequence <= answer.through)];
        let mut absent =
            BTreeSet::from_iter(covered.iter().copied().filter(|it| !answer.damaged.contains(it)));
        for (SavedEntry { sequence, .. }, message) in exchange::decode(data)? {
            absent.remove(&sequence);
            match message? {
                Supplied::Lost => drop(self.lost.insert(sequence)),
                Supplied::Message(message) if self.missing.remove(&sequence) => take(sequence, message),
                Supplied::Message(_) => {}
            }
        }
        if !answer.has_damaged_page {
            self.absent.append(&mut absent);
        }
        covered.last().copied()
    }
}
