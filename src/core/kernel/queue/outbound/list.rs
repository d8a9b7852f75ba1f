//! The letters of one queue, and the lanes in which they wait. Most queues never have any, and pay one pointer.

use super::{Cause, DeadLetter, Lane, LetterId};
use crate::ids::{QueueId, Sequence, Time};
use crate::message::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The pause between the attempts of a lane, in milliseconds. It doubles while no letter leaves the lane.
const MIN_PAUSE: u64 = 5;
const MAX_PAUSE: u64 = 1000;
/// The memory of a letter and of its place in one lane, with the unused parts of their trees.
const LETTER_BYTES: usize = 2 * size_of::<(LetterId, Letter)>();
const PLACE_BYTES: usize = 2 * size_of::<LetterId>();

#[derive(Debug)]
pub(crate) enum Content {
    Entry(Sequence),
    /// The message has no entry, because the queue has refused it.
    Built(Box<DeadLetter>),
}

#[derive(Debug)]
pub(crate) struct Letter {
    pub(super) content: Content,
    pub(super) cause: Cause,
    pub(super) died: Time,
    /// Whether a restart would make the entry an ordinary message again.
    pub(super) needs_mark: bool,
    pub(super) was_routed: bool,
    /// Its lanes, its attempt, and the targets to which it is in flight.
    pub(super) open: u32,
    pub(super) reached: Vec<QueueId>,
}

#[derive(Debug, Default)]
pub(crate) struct Waiting {
    letters: BTreeSet<LetterId>,
    /// Where the next attempt begins, if the letters take turns.
    pub(super) resumes_at: LetterId,
    pub(super) due: Time,
    pause: u64,
    /// Whether the pause ends when the store has read messages.
    pub(super) is_reading: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Outbound {
    list: Option<Box<List>>,
}

#[derive(Debug, Default)]
pub(super) struct List {
    pub(super) letters: BTreeMap<LetterId, Letter>,
    pub(super) lanes: BTreeMap<Lane, Waiting>,
    /// No id is given twice, so that a late answer of a target cannot reach another letter.
    next: u64,
    /// The memory that the letters have outside their tree.
    heap_bytes: usize,
}

impl Letter {
    pub(super) fn new(content: Content, cause: Cause, died: Time) -> Letter {
        Letter { content, cause, died, needs_mark: false, was_routed: false, open: 0, reached: Vec::new() }
    }

    pub(super) fn sequence(&self) -> Option<Sequence> {
        match self.content {
            Content::Entry(sequence) => Some(sequence),
            Content::Built(_) => None,
        }
    }

    fn heap_bytes(&self) -> usize {
        let message = match &self.content {
            Content::Entry(_) => 0,
            Content::Built(it) => {
                size_of::<(DeadLetter, Message)>() + Message::view(&it.message).content_bytes()
            }
        };
        message + self.reached.capacity() * size_of::<QueueId>()
    }
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.letters.is_empty()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pause > 0
    }

    /// Whether the letters wait for more than their turn: for a target, for memory or for disk space.
    pub(super) fn is_held_up(&self, lane: Lane) -> bool {
        !self.is_empty() && (lane != Lane::New || (self.is_paused() && !self.is_reading))
    }

    /// The letters in the order of their next attempts.
    pub(super) fn in_order(&self) -> impl Iterator<Item = LetterId> {
        self.letters.range(self.resumes_at..).chain(self.letters.range(..self.resumes_at)).copied()
    }

    pub(super) fn wait_longer(&mut self, now: Time) {
        self.pause = (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        self.due = now.after_milliseconds(self.pause);
    }

    /// Notes that letters leave the lane, so that its next pause is the shortest.
    pub(super) fn note_progress(&mut self) {
        self.pause = 0;
    }
}

impl List {
    /// Puts a letter into a lane, unless it is there. A lane that was empty pauses first, unless it is for new letters.
    pub(super) fn join(&mut self, lane: Lane, id: LetterId, now: Time) {
        let Some(letter) = self.letters.get_mut(&id) else { return };
        let waiting = self.lanes.entry(lane).or_default();
        if lane != Lane::New && waiting.is_empty() && waiting.due <= now {
            waiting.wait_longer(now);
        }
        letter.open += u32::from(waiting.letters.insert(id));
    }

    /// Takes a letter out of a lane for an attempt, which keeps it open.
    pub(super) fn begin_attempt(&mut self, lane: Lane, id: LetterId) {
        self.lanes.get_mut(&lane).into_iter().for_each(|waiting| _ = waiting.letters.remove(&id));
    }

    /// Undoes [`List::begin_attempt`].
    pub(super) fn cancel_attempt(&mut self, lane: Lane, id: LetterId) {
        if let Some(letter) = self.letters.get_mut(&id) {
            letter.open -= u32::from(!self.lanes.entry(lane).or_default().letters.insert(id));
        }
    }

    /// Changes a letter, and counts its memory again.
    pub(super) fn edit<R>(&mut self, id: LetterId, edit: impl FnOnce(&mut Letter) -> R) -> Option<R> {
        let letter = self.letters.get_mut(&id)?;
        let before = letter.heap_bytes();
        let result = edit(letter);
        self.heap_bytes = self.heap_bytes + letter.heap_bytes() - before;
        Some(result)
    }

    pub(super) fn remove(&mut self, id: LetterId) -> Option<Letter> {
        let letter = self.letters.remove(&id)?;
        if letter.open > 0 {
            self.lanes.values_mut().for_each(|waiting| _ = waiting.letters.remove(&id));
        }
        self.heap_bytes -= letter.heap_bytes();
        Some(letter)
    }

    /// The lane whose attempt is due first.
    pub(super) fn next_lane(&self) -> Option<(Lane, &Waiting)> {
        let lanes = self.lanes.iter().filter(|(_, waiting)| !waiting.is_empty());
        lanes.min_by_key(|(_, waiting)| waiting.due).map(|(lane, waiting)| (*lane, waiting))
    }
}

impl Outbound {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.list.as_ref().map_or(0, |list| list.letters.len())
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        self.list.as_ref().map_or(0, |list| {
            let places: usize = list.lanes.values().map(|waiting| waiting.letters.len()).sum();
            list.letters.len() * LETTER_BYTES + places * PLACE_BYTES + list.heap_bytes
        })
    }

    /// When the next attempt is due.
    #[inline]
    pub(crate) fn due(&self) -> Option<Time> {
        self.list.as_ref()?.next_lane().map(|(_, waiting)| waiting.due)
    }

    /// Whether any lane [is held up](Waiting::is_held_up).
    pub(crate) fn is_waiting(&self) -> bool {
        let mut lanes = self.list.iter().flat_map(|list| &list.lanes);
        lanes.any(|(lane, waiting)| waiting.is_held_up(*lane))
    }

    pub(super) fn list(&self) -> Option<&List> {
        self.list.as_deref()
    }

    pub(super) fn list_mut(&mut self) -> Option<&mut List> {
        self.list.as_deref_mut()
    }

    /// Adds a letter that is in no lane.
    pub(super) fn add(&mut self, letter: Letter) -> (LetterId, &mut List) {
        let list = self.list.get_or_insert_default();
        let id = LetterId(list.next);
        list.next += 1;
        list.heap_bytes += letter.heap_bytes();
        list.letters.insert(id, letter);
        (id, list)
    }

    pub(super) fn push(&mut self, letter: Letter) {
        let (id, list) = self.add(letter);
        list.join(Lane::New, id, Time(0));
    }

    pub(crate) fn clear(&mut self) {
        self.list.iter_mut().for_each(|list| **list = List { next: list.next, ..List::default() });
    }

    pub(super) fn free_if_empty(&mut self) {
        if self.len() == 0 {
            self.clear();
        }
    }

    /// Ends the pauses of the lanes that wait for the store.
    pub(crate) fn note_read(&mut self) {
        let lanes = self.list.iter_mut().flat_map(|list| list.lanes.values_mut());
        lanes.filter(|it| it.is_reading).for_each(|waiting| waiting.due = Time(0));
    }
}
