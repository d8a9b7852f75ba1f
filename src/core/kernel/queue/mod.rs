//! A queue: state that is built from a log of commands, and dispatch to consumers.
//!
//! A step is one call such as [`Queue::admit`] or [`Queue::settle`]. It has four parts:
//! 1. Decide what happens, from the state and from what consumers hold.
//! 2. Give the [`Command`] to the log.
//! 3. Apply the command, now or when the log says so. No step relies on its commands being applied at once.
//! 4. Deliver ready entries to consumers with credit. The deliveries go into [`crate::effect::Effects`].
//!
//! The parts of a queue own their state, and know nothing of [`Queue`]:
//! - `entries`: what the queue stores, in memory and in pages. `paging` and `read_ahead` move it in between.
//! - `state`: what the log has made of the entries, and the commands that are proposed.
//! - `consumers`: the consumers with their credit, their turns and their selectors.
//! - `discipline`: which message is next. `stream` is the discipline whose consumers remove nothing.
//! - `gate`: whether that message may go.
//! - `deduplication`, `origins`: the ids by which a repeated publish, or a message from a bridge, is stored once.
//!
//! The methods of [`Queue`] combine them:
//! - `admission`: the one way into a queue.
//! - `dispatch`: gives messages to consumers.
//! - `outbound`: the one way from a queue into others.
//! - `steps`: the other operations. `steps/finish.rs` ends every step.
//! - `features`: delays, thresholds and Qpid's extensions.
//! - `snapshot`, `copying`, `leadership`, `reports`: what the store, the cluster and operators need.
//!
//! The logged state is hashed, and the store saves it as plain data. Everything else is lost with the process, and
//! rebuilt as consumers attach.
//!
//! A message that is dropped or dead-lettered first gets the state *leaving*: it is neither ready nor held by
//! a consumer. If it goes to another queue, it is in the outbound list until the target queues have it.

mod admission;
pub(crate) mod allowance;
mod consumers;
mod copying;
mod counters;
mod deduplication;
pub(crate) mod delivery_batch;
pub(crate) mod discards;
mod discipline;
mod dispatch;
pub(crate) mod entries;
mod features;
mod gate;
mod leadership;
pub mod lists;
mod origins;
mod outbound;
mod paging;
mod read_ahead;
mod recording;
mod reports;
mod snapshot;
mod state;
mod step_settings;
mod steps;
mod stream;
mod turn;

#[cfg(test)]
mod tests;

pub use crate::command::deduplication::IdChange;
pub use crate::command::origins::OriginChange;
pub use crate::command::stream::StreamChange;
pub use crate::effect::stream_read::{ReadSource, StreamRead};
pub use crate::ids::{Generation, OriginId};
pub use admission::Source;
pub use allowance::{Allowance, DelayAdmission, LARGE_MESSAGE, READ_AHEAD};
pub use copying::Uncopied;
pub use counters::{Counters, SeldomCounters};
pub use deduplication::Deduplication;
pub use delivery_batch::{DeliveryBatch, DeliveryCursor, Run, Slot};
pub use discards::DiscardReason;
pub use discipline::Discipline;
pub use discipline::fair::{FairKey, FairKeys};
pub use entries::contents::Contents;
pub use entries::lookup::cursor::{Ahead, Cursor, EntryState, Seen};
pub use entries::packed::is_worth_sharing;
pub use entries::pages::level_set::LevelSet;
pub use entries::pages::{PagePlace, ReleasedPages, SpilledPart, StoredPage};
pub use entries::saved::{SavedEntry, SavedMessage};
pub use entries::schedule::runs::{PageDelay, StoredRun};
pub use entries::schedule::spilling::RunRule;
pub use entries::sizing::Sizing;
pub use entries::volume::Volume;
pub use features::delays::DelayEnd;
pub use origins::Origins;
pub use outbound::messages::would_cycle;
pub use outbound::sending::{BatchReport, LetterAnswer, LetterAttempt, LetterBatch};
pub use outbound::{Cause, DeadLetter, Lane, LetterId};
pub use paging::Paging;
pub use paging::eviction::Activity;
pub use reports::{GROUPS_TOLD, GroupState};
pub use state::State;
pub use state::backlog::Backlog;
pub use state::census::Census;
pub use state::transactions::Part;
pub use steps::modify::{MAX_ANNOTATION_BYTES, Modification};
pub use steps::selection::Moving;
pub use stream::{MAX_STORED_OFFSETS, ReadAhead, ReaderReport, StreamExtent, StreamReport, copy_id};
pub use turn::{Attachment, Delivered, Got, NoWindows, QueueError, QueueGone, SharedWindows, Turn};

use crate::extensions::lowest_priority;
use crate::ids::{QueueId, Sequence, Time};
use crate::message::HeadReaders;
use crate::settings::{Limits, Order, QueueKind, QueueSettings};
use consumers::Consumers;
use entries::key_index::KeyIndex;
use features::extensions::Extended;
use gate::Gate;
use outbound::list::Outbound;
use std::sync::Arc;
use step_settings::StepSettings;

/// Memory that an empty queue may keep: about what its next few messages need.
const IDLE_MEMORY: usize = 6 * 1024;

/// One queue. The module's documentation says how it works.
pub struct Queue {
    settings: StepSettings,
    state: State,
    discipline: Discipline,
    gate: Gate,
    consumers: Consumers,
    extended: Extended,
    ids: Deduplication,
    origins: Origins,
    pending: steps::pending::PendingSettlements,
    outbound: Outbound,

    /// When the queue last had a consumer, a Get or a declaration.
    last_used: Time,
    /// When an empty queue gives its memory back; `Time(0)` is never.
    trim_at: Time,

    counters: Counters,
    /// Created when there is something to count.
    seldom_counters: Option<Box<SeldomCounters>>,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue")
            .field("id", &self.state.id)
            .field("name", self.name())
            .field("ready", &self.ready())
            .field("unsettled", &self.unsettled())
            .finish_non_exhaustive()
    }
}

impl Queue {
    /// Make an empty queue. `limits` are those in force, including the limits of a policy. Its idle time
    /// starts at `now`.
    #[must_use]
    pub fn new(
        id: QueueId,
        name: Arc<str>,
        settings: &QueueSettings,
        limits: &Limits,
        readers: HeadReaders,
        now: Time,
    ) -> Self {
        let levels = if let Order::Priority { levels } = settings.order { levels } else { 1 };
        let extensions = settings.extensions.as_deref();
        let centred = levels > 1 && extensions.is_some_and(|extensions| extensions.centred_levels);
        let mut state = State::new(id, limits, Sizing::of(settings, readers).map(Box::new));
        state.contents.key_index = extensions.and_then(|extensions| KeyIndex::new(extensions, readers));
        state.contents.mixes_levels = levels > 1;
        Queue {
            settings: StepSettings {
                name,
                readers,
                levels,
                lowest: if centred { lowest_priority(levels) } else { 0 },
                kind: settings.kind,
                tell_delivery_count: settings.kind == QueueKind::Quorum,
                browse_only: settings.browse_only || settings.kind == QueueKind::Stream,
                single_active: settings.single_active_consumer,
                auto_delete: settings.auto_delete,
            },
            state,
            discipline: Discipline::new(settings),
            gate: Gate::default(),
            consumers: Consumers::default(),
            extended: Extended::new(settings),
            ids: Deduplication::default(),
            origins: Origins::default(),
            pending: Default::default(),
            outbound: Outbound::default(),

            last_used: now,
            trim_at: Time(0),

            counters: Counters::default(),
            seldom_counters: None,
        }
    }

    /// The queue's identifier.
    #[must_use]
    pub fn id(&self) -> QueueId {
        self.state.id
    }

    /// The queue's name.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.settings.name
    }

    /// The logged state, and the commands that are proposed for it.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The logged state, for a store that restores or relocates it.
    pub fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// The entries and their messages.
    #[must_use]
    pub fn contents(&self) -> &Contents {
        &self.state.contents
    }

    /// The entries, for a store that loads or relocates them.
    pub fn contents_mut(&mut self) -> &mut Contents {
        &mut self.state.contents
    }

    /// The part that selects the next message.
    #[must_use]
    pub fn discipline(&self) -> &Discipline {
        &self.discipline
    }

    /// The ids by which a repeated publish is stored once.
    #[must_use]
    pub fn deduplication(&self) -> &Deduplication {
        &self.ids
    }

    /// The ids by which a message from a bridge is stored once.
    #[must_use]
    pub fn origins(&self) -> &Origins {
        &self.origins
    }

    /// Access for a store that moves entries and messages out of memory.
    #[inline]
    pub fn paging(&mut self) -> Paging<'_> {
        Paging { residency: self.discipline.residency(&self.consumers), state: &mut self.state }
    }

    /// The queue's type.
    #[must_use]
    pub fn kind(&self) -> QueueKind {
        self.settings.kind
    }

    /// Freezes or thaws the queue. A frozen queue takes messages and settlements, but does not deliver, expire, displace
    /// or delete anything by itself. Call [`Queue::tick`] after thawing it. An operator's pause is one of its limits.
    pub fn set_frozen(&mut self, frozen: bool) {
        if std::mem::replace(&mut self.state.frozen, frozen) && !frozen {
            self.resume_letters();
        }
    }

    /// Messages that wait for a consumer.
    #[must_use]
    pub fn ready(&self) -> Volume {
        self.state.contents.ready
    }

    /// Messages that are delivered and not settled.
    #[must_use]
    pub fn unsettled(&self) -> Volume {
        self.state.contents.unsettled
    }

    /// Messages on their way to the dead-letter exchange.
    #[must_use]
    pub fn leaving(&self) -> Volume {
        self.state.contents.leaving
    }

    /// Attached consumers.
    #[must_use]
    pub fn consumers(&self) -> usize {
        self.consumers.len()
    }

    /// How many of the consumers are browsers or have a negative priority, as federation links do.
    #[must_use]
    pub fn standby_consumers(&self) -> u32 {
        self.consumers.standby
    }

    /// Whether this consumer is served when it has credit. The consumer must be attached, and on a queue with
    /// a single active consumer it must be that one.
    #[must_use]
    pub fn is_active(&self, slot: Slot) -> bool {
        self.consumers.get(slot).is_some_and(|consumer| !consumer.suspended)
    }

    /// The slot of the single active consumer: `Some(None)` if there is none now, `None` if the queue serves
    /// all its consumers.
    #[must_use]
    pub fn single_active(&self) -> Option<Option<Slot>> {
        let served = || self.consumers.iter().find(|(slot, _)| self.is_active(*slot)).map(|(slot, _)| slot);
        self.settings.single_active.then(served)
    }

    /// What has happened in the queue so far.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Counts of rare events, if there were any.
    #[must_use]
    pub fn seldom_counters(&self) -> Option<&SeldomCounters> {
        self.seldom_counters.as_deref()
    }

    /// All messages in the queue, including those that consumers hold and those that are leaving or delayed.
    #[must_use]
    pub fn depth(&self) -> Volume {
        self.state.contents.depth()
    }

    /// The limits in force.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.state.limits
    }

    /// The sequence that the next entry gets. [`Queue::purge`] takes it as a mark.
    #[must_use]
    pub fn next_sequence(&self) -> Sequence {
        self.state.proposed
    }

    /// Whether no consumer holds a delivery and nothing is leaving. Deliveries that a prepared transaction
    /// will settle do not count. A deleted queue that is still handing on its messages is at rest: the flags
    /// of its entries are lost in any case.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        let accepted = self.state.parts.iter().flat_map(|(_, part)| &part.accepted);
        let prepared: u64 = accepted.map(|range| range.last.0 - range.first.0 + 1).sum();
        self.state.emptying || (self.leaving().messages == 0 && self.unsettled().messages <= prepared)
    }

    /// Whether the queue was deleted and nothing is left of it.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.state.is_gone()
    }

    /// Bytes that the queue takes: the struct itself, blocks and chunks as allocated, and each shared message
    /// in full.
    #[must_use]
    pub fn memory(&self) -> usize {
        size_of::<Queue>()
            + self.state.contents.memory()
            + self.state.contents.delayed_memory()
            + self.consumers.memory()
            + self.discipline.memory()
            + self.extended.memory()
            + self.ids.memory()
            + self.origins.memory()
            + self.outbound.memory()
    }

    /// Fails once the queue is deleted, even while it still hands on its messages. For steps that clients ask
    /// for.
    fn check_usable(&self) -> Result<(), QueueGone> {
        if self.is_gone() || self.state.emptying { Err(QueueGone) } else { Ok(()) }
    }

    /// Fails only when nothing is left of the queue. For steps that complete what the queue has begun.
    fn check_exists(&self) -> Result<(), QueueGone> {
        if self.is_gone() { Err(QueueGone) } else { Ok(()) }
    }
}
