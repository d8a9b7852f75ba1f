//! Commands that a queue has given to its log, and that are not applied yet.
//!
//! Decisions must take them into account. A queue whose log applies at once has none, and does no work for
//! them.

use crate::command::{
    Activation, Apply, Command, CommandLog, DropReason, SequenceRange, count_of, sequences_of,
};
use crate::delivery_limits::DeliveryLimits;
use crate::ids::{Sequence, Time};
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::FETCHING;
use crate::queue::entries::key_index::KeyVolumes;
use crate::queue::entries::pages::StoredPage;
use crate::queue::entries::saved::SavedEntry;
use crate::queue::entries::volume::Volume;
use crate::queue::state::State;
use crate::settings::Limits;
use crate::settings::deduplication::{DeduplicationSettings, Retention};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Milliseconds for which reads from the store or a commit may postpone expiry and length limits.
pub(crate) const MAX_OFFER: u64 = 2000;

/// What the proposed commands will change. They are applied in their order, and no others between them.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    commands: u64,
    /// How many of the commands have to be applied before the next delivery.
    before_delivery: u64,
    /// How many of the commands have to be applied until no `Unschedule` is left.
    until_unscheduled: u64,
    /// The new messages, including those of transactions.
    volume: Volume,
    /// The number of messages that will be delayed. `volume` does not include them.
    delayed: u64,
    /// The part of `delayed` that are failed deliveries.
    retries: u64,
    /// The part of `delayed` that is outside transactions.
    scheduled: u64,
    /// The part of `scheduled` that a proposed purge will drop.
    unscheduled: u64,
    /// The new sequences of the entries of each `Activate`.
    activations: VecDeque<SequenceRange>,
    parts: BTreeMap<u64, ProposedPart>,
    /// The end of each proposed enqueue with its messages by key, in a fair queue that refuses messages when it is full.
    keys: VecDeque<(Sequence, KeyVolumes)>,
    /// The limits that were proposed last.
    limits: Option<Limits>,
    /// The first sequence and the time of each command whose messages need [`State::offer_at`].
    immediate: VecDeque<(Sequence, Time)>,
    /// The first sequence of the stored page that was last found unreadable.
    lost_page: Option<Sequence>,
    /// The first and last sequence of each stored page that a purge or an expiry drops.
    purged_pages: BTreeMap<Sequence, Sequence>,
}

/// The part of a transaction as it will be when all proposed commands are applied.
#[derive(Debug, Default)]
struct ProposedPart {
    commands: u64,
    entries: u64,
    accepted: Vec<SequenceRange>,
}

fn transaction_of(command: &Command<'_>) -> Option<u64> {
    match *command {
        Command::TxPart { transaction, .. }
        | Command::TxCommit { transaction, .. }
        | Command::TxRollback { transaction } => Some(transaction),
        Command::Enqueue { .. }
        | Command::Settle { .. }
        | Command::Requeue { .. }
        | Command::Drop { .. }
        | Command::Configure { .. }
        | Command::Origins(_)
        | Command::Ids(_)
        | Command::Stream(_)
        | Command::Suspect { .. }
        | Command::Redeliver { .. }
        | Command::Annotate { .. }
        | Command::Retry { .. }
        | Command::Activate { .. }
        | Command::Unschedule { .. }
        | Command::Delete => None,
    }
}

impl State {
    /// Logs a command that changes only the part of the queue that has decided it. Returns whether that part has to
    /// apply it now.
    pub(crate) fn record_for_part(&mut self, command: &Command<'_>, log: &mut impl CommandLog) -> bool {
        let is_applied_now = log.record(self.id, command) == Apply::Now;
        if !is_applied_now {
            self.proposals.get_or_insert_default().commands += 1;
        }
        is_applied_now
    }

    /// The messages that are proposed, including those of transactions.
    pub(crate) fn proposed_volume(&self) -> Volume {
        self.proposals.as_ref().map_or_else(Volume::default, |proposals| proposals.volume)
    }

    /// The proposed messages of a fair queue's key.
    pub(crate) fn proposed_of_key(&self, hash: u64) -> Volume {
        let enqueues = self.proposals.iter().flat_map(|proposals| &proposals.keys);
        enqueues.filter_map(|(_, volumes)| volumes.get(&hash)).fold(Volume::default(), |sum, it| sum + *it)
    }

    /// Notes the keys of a proposed enqueue, if the queue's limit needs them.
    fn note_proposed_keys(&mut self, command: &Command<'_>) {
        if let Command::Enqueue { entries, .. } = command
            && self.contents.key_index.is_some()
            && self.refuses_when_full()
        {
            let volumes = self.contents.key_volumes(entries);
            self.proposals.get_or_insert_default().keys.push_back((self.proposed, volumes));
        }
    }

    /// How many messages the proposed commands will delay.
    pub(crate) fn proposed_delayed(&self) -> u64 {
        self.proposals.as_ref().map_or(0, |proposals| proposals.delayed)
    }

    /// For a purge: the number of messages whose delay is proposed, unless an earlier purge has taken them.
    pub(crate) fn take_proposed_delays(&mut self) -> u64 {
        self.proposals
            .as_mut()
            .map_or(0, |it| it.scheduled - std::mem::replace(&mut it.unscheduled, it.scheduled))
    }

    /// Takes the new sequences of the delayed entries whose activation is proposed.
    pub(crate) fn take_proposed_activations(&mut self) -> Vec<SequenceRange> {
        self.proposals.iter_mut().flat_map(|proposals| proposals.activations.drain(..)).collect()
    }

    /// Whether a proposed command will make messages available that later ones must not overtake. Only consumers cause
    /// such commands, so the wait ends by itself.
    #[inline]
    pub(crate) fn delivery_waits(&self) -> bool {
        self.proposals.as_ref().is_some_and(|proposals| proposals.before_delivery > 0)
    }

    /// Whether a stored page is unreadable, and only waits for the command that drops it.
    pub(crate) fn page_is_lost(&self, first: Sequence) -> bool {
        self.proposals.as_ref().is_some_and(|proposals| proposals.lost_page == Some(first))
    }

    /// Whether a proposed purge or expiry already drops this entry with its stored page. The page may have been loaded
    /// since.
    pub(crate) fn page_is_purged(&self, sequence: Sequence) -> bool {
        let page = self.proposals.as_ref().and_then(|it| it.purged_pages.range(..=sequence).next_back());
        page.is_some_and(|(_, last)| sequence <= *last)
    }

    /// The limits once all proposed commands are applied.
    pub(crate) fn proposed_limits(&self) -> &Limits {
        self.proposals.as_ref().and_then(|proposals| proposals.limits.as_ref()).unwrap_or(&self.limits)
    }

    /// How many entries a transaction enqueues, and which it accepts, once all proposed commands are applied.
    pub(crate) fn proposed_part(&self, transaction: u64) -> (u64, &[SequenceRange]) {
        if let Some(part) = self.proposals.as_ref().and_then(|proposals| proposals.parts.get(&transaction)) {
            return (part.entries, &part.accepted);
        }
        self.parts.get(transaction).map_or((0, &[]), |part| (part.entries.len() as u64, &part.accepted))
    }

    /// Whether a transaction will settle that entry, once all proposed commands are applied.
    pub(crate) fn will_accept(&self, sequence: Sequence) -> bool {
        let applied = self.parts.iter().map(|(transaction, _)| transaction);
        let proposed = self.proposals.iter().flat_map(|proposals| proposals.parts.keys());
        let mut accepted = applied.chain(proposed).flat_map(|transaction| self.proposed_part(*transaction).1);
        accepted.any(|range| range.first <= sequence && sequence <= range.last)
    }

    /// The ready and unsettled messages and those of open transactions, with the ones that proposed commands will add
    /// or delay.
    pub(crate) fn undecided_messages(&self) -> u64 {
        let applied = self.parts.iter().map(|(transaction, _)| transaction);
        let proposed = self.proposals.iter().flat_map(|proposals| proposals.parts.keys());
        let transactions: BTreeSet<&u64> = applied.chain(proposed).collect();
        let prepared: u64 = transactions.into_iter().map(|it| self.proposed_part(*it).0).sum();
        let dropped = self.contents.stored_pages().filter(|page| self.page_is_purged(page.last));
        let ready = self.contents.ready.messages - dropped.map(|page| page.messages).sum::<u64>();
        let retries = self.proposals.as_ref().map_or(0, |proposals| proposals.retries);
        ready + self.contents.unsettled.messages + prepared + retries + (self.proposed.0 - self.next.0)
    }

    /// The new messages of a command that have no delay, and the number of messages that it delays.
    pub(crate) fn volume_of(&self, command: &Command<'_>) -> (Volume, u64) {
        let entries = match *command {
            Command::Enqueue { entries, .. } | Command::TxPart { entries, .. } => entries,
            Command::Retry { ids, .. } => return (Volume::default(), count_of(ids)),
            _ => &[],
        };
        let mut volume = Volume::default();
        for entry in entries.iter().filter(|entry| !entry.is_delayed()) {
            volume += Volume { messages: 1, bytes: self.contents.size_of(&entry.message) };
        }
        (volume, entries.len() as u64 - volume.messages)
    }

    /// Notes a command that the log will apply later. With `has_groups`, a settlement can free other messages.
    #[inline(never)]
    pub(crate) fn note_proposed(&mut self, command: &Command<'_>, has_groups: bool, now: Time) {
        self.note_proposed_keys(command);
        let (volume, delayed) = self.volume_of(command);
        let proposals = self.proposals.get_or_insert_default();
        proposals.commands += 1;
        proposals.volume += volume;
        proposals.delayed += delayed;
        if transaction_of(command).is_none() {
            proposals.scheduled += delayed;
        }
        if matches!(command, Command::Retry { .. }) {
            proposals.retries += delayed;
        }
        let frees_group = matches!(
            command,
            Command::Settle { .. }
                | Command::TxCommit { .. }
                | Command::Drop { reason: DropReason::Rejected, .. }
        );
        if matches!(command, Command::Requeue { .. }) || (frees_group && has_groups) {
            proposals.before_delivery = proposals.commands;
        }
        if let Command::Drop { ids: [range], reason: DropReason::Unreadable } = command
            && self.contents.stored_pages.iter().any(|page| page.first == range.first)
        {
            proposals.lost_page = Some(range.first);
        }
        if let Command::Drop { ids, reason: DropReason::Purged | DropReason::Expired } = command {
            let pages = &self.contents.stored_pages;
            let dropped =
                ids.iter().filter(|it| pages.binary_search_by_key(&it.first, |page| page.first).is_ok());
            proposals.purged_pages.extend(dropped.map(|range| (range.first, range.last)));
        }
        if let Command::Unschedule { .. } = command {
            proposals.until_unscheduled = proposals.commands;
        }
        if let Command::Configure { limits } = command {
            proposals.limits = Some(Limits::clone(limits));
        }
        if let Command::Enqueue { first, entries } = command
            && entries.iter().any(|entry| entry.expires == now)
        {
            proposals.immediate.push_back((*first, now));
        }
        if let Command::Activate { ids, activation } = command {
            let first = activation.first;
            proposals
                .activations
                .push_back(SequenceRange { first, last: Sequence(first.0 + count_of(ids) - 1) });
        }
        // Nobody holds a settled entry, so it cannot be settled again or given back.
        if let Command::Settle { ids, .. } = command {
            self.for_each(ids, Contents::mark_leaving);
        }
        if let Some(transaction) = transaction_of(command) {
            self.note_proposed_part(transaction, command, volume.messages + delayed);
        }
    }

    /// Notes a proposed command of a transaction, which adds this many entries.
    fn note_proposed_part(&mut self, transaction: u64, command: &Command<'_>, entries: u64) {
        let part = self.proposals.get_or_insert_default().parts.entry(transaction).or_insert_with(|| {
            self.parts.get(transaction).map_or_else(ProposedPart::default, |part| ProposedPart {
                commands: 0,
                entries: part.entries.len() as u64,
                accepted: part.accepted.clone(),
            })
        });
        part.commands += 1;
        if let Command::TxPart { accepted, .. } = command {
            part.entries += entries;
            return part.accepted.extend_from_slice(accepted);
        }
        part.entries = 0;
        let accepted = std::mem::take(&mut part.accepted);
        if matches!(command, Command::TxCommit { .. }) {
            self.for_each(&accepted, Contents::mark_leaving);
        }
    }

    /// Whether a proposed command may remove this delayed entry.
    pub(crate) fn may_unschedule(&self, entry: &SavedEntry) -> bool {
        self.proposals.as_ref().is_some_and(|it| it.until_unscheduled > 0)
            && self.contents.schedule.as_ref().is_some_and(|it| it.is_reserved(entry))
    }

    /// Whether an activation's messages may be dropped unless a consumer takes them immediately.
    pub(crate) fn needs_offer(&self, ids: &[SequenceRange], activation: Activation) -> bool {
        let mut entries = sequences_of(ids).filter_map(|sequence| self.contents.delayed(sequence));
        self.limits.max_messages.or(self.limits.max_bytes).is_some()
            || entries.any(|entry| activation.expiry_of(entry) == activation.at)
    }

    /// Begins the offer for the entries that were just logged. It begins again if the log applies their command later.
    pub(crate) fn begin_offer(&mut self, first: Sequence, at: Time) {
        if self.offer_at.0 == 0 {
            self.offer_at = at;
        }
        if let Some(proposals) = &mut self.proposals {
            proposals.immediate.push_back((first, at));
        }
    }

    /// Whether an offer waits for the store to read the next message.
    #[inline]
    pub(crate) fn offer_awaits_store(&mut self, now: Time) -> bool {
        self.offer_at.0 != 0
            && now < self.offer_at.after_milliseconds(MAX_OFFER)
            && self.contents.next_ready().is_some_and(|index| self.contents.at(index).has(FETCHING))
    }

    /// Removes the oldest proposed command, whose [volume](State::volume_of) was taken before it was applied.
    pub(crate) fn note_applied(&mut self, command: &Command<'_>, (volume, delayed): (Volume, u64)) {
        if let Some(proposals) = &mut self.proposals
            && let Some((_, published)) = proposals.immediate.pop_front_if(|it| it.0 < self.next)
            && self.offer_at.0 == 0
        {
            self.offer_at = published;
        }
        let Some(mut proposals) = self.proposals.take().filter(|proposals| proposals.commands > 1) else {
            return;
        };
        proposals.commands -= 1;
        if let Command::Drop { ids, .. } = command {
            ids.iter().for_each(|range| _ = proposals.purged_pages.remove(&range.first));
        }
        proposals.before_delivery = proposals.before_delivery.saturating_sub(1);
        proposals.until_unscheduled = proposals.until_unscheduled.saturating_sub(1);
        proposals.volume -= volume;
        proposals.delayed -= delayed;
        if transaction_of(command).is_none() {
            proposals.scheduled -= delayed;
            proposals.unscheduled = proposals.unscheduled.saturating_sub(delayed);
        }
        if matches!(command, Command::Retry { .. }) {
            proposals.retries -= delayed;
        }
        proposals.keys.pop_front_if(|(end, _)| *end <= self.next);
        proposals.activations.pop_front_if(|range| range.first < self.next);
        if let Some(transaction) = transaction_of(command)
            && let Some(part) = proposals.parts.get_mut(&transaction)
        {
            part.commands -= 1;
            if part.commands == 0 {
                proposals.parts.remove(&transaction);
            }
        }
        self.proposals = Some(proposals);
    }

    /// The position of the page to load next, whether it was asked for or not. A page that has proved
    /// unreadable is not named again.
    #[must_use]
    pub fn next_page(&mut self) -> Option<u64> {
        let contents = &mut self.contents;
        let page =
            if contents.mixes_levels { contents.awaited_page() } else { contents.stored_pages.front() }?.page;
        self.page_to_load(page).map(|_| page)
    }

    /// The page at this position, if the queue can load it now.
    #[must_use]
    pub fn page_to_load(&self, page: u64) -> Option<&StoredPage> {
        self.contents
            .stored_pages
            .get(self.contents.loadable(page)?)
            .filter(|it| !self.page_is_lost(it.first))
    }

    /// These do not wait for the log, so that a pause is in effect when its request is answered.
    #[inline]
    pub(crate) fn delivery_limits(&self) -> Option<&DeliveryLimits> {
        self.proposed_limits().delivery.as_deref()
    }

    pub(crate) fn max_unacked_per_key(&self) -> u64 {
        self.delivery_limits().and_then(|limits| limits.max_unacked_per_key).unwrap_or(u64::MAX)
    }

    /// These do not wait for the log, so that a change is in effect when its request is answered.
    #[inline]
    pub(crate) fn deduplication_settings(&self) -> Option<&DeduplicationSettings> {
        self.proposed_limits().deduplication.as_deref()
    }

    /// How long the queue remembers ids. `None` if it does not drop repeated publishes.
    #[must_use]
    #[inline]
    pub fn id_retention(&self) -> Option<Retention> {
        self.deduplication_settings()?.retention()
    }
}
