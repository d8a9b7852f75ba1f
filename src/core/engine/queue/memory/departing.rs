//! The dead letters of one queue that are about to be sent. They count against the share of deliveries, so that no more
//! messages are read meanwhile. Letters that have to wait give that share back to the consumers who can end their wait: they
//! leave their bodies to their entries, and the rest counts as message memory.

use crate::queue::Stall;
use crate::runtime::{Charge, Holder, OVERHEAD, Runtime};
use fairlead_kernel::effect::{DeadLetter, Effects};
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Queue;
use std::collections::VecDeque;
use std::sync::Arc;

/// A shorter body is not worth reading again.
const UNLOAD_FROM: usize = 256;

/// This exists while a task is sending the letters. There is only one at a time, so that they do not overtake each other.
#[derive(Debug, Default)]
pub(crate) struct DepartingLetters(Option<Box<Sending>>);

#[derive(Debug, Default)]
struct Sending {
    /// In the order in which they died.
    letters: VecDeque<DepartingLetter>,
    /// The number of letters at the front that were unloaded if that was possible.
    examined: usize,
    bytes: u64,
    /// The letters in the share of deliveries, until one of them has had to wait.
    charge: Charge,
    /// The same letters as message memory, from then on.
    waiting_bytes: Option<u64>,
    stall: Stall,
}

/// The first letters of a queue, and how long they have waited. Drop this if all of them were sent.
pub(crate) struct TakenLetters {
    pub(super) letters: VecDeque<DepartingLetter>,
    pub(super) stall: Stall,
}

#[derive(Debug)]
pub(crate) struct DepartingLetter {
    pub(super) letter: DeadLetter,
    /// The length of the body if only its entry has it, or else 0.
    pub(super) unloaded: usize,
}

fn memory_of(letter: &DeadLetter) -> u64 {
    Message::view(&letter.message).content_bytes() as u64 + 4 * OVERHEAD
}

impl DepartingLetters {
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |sending| sending.letters.len())
    }

    /// Whether the list has letters, and one has had to wait. Only its sending task may take from an empty list.
    pub(crate) fn are_waiting(&self) -> bool {
        self.0.as_ref().is_some_and(|sending| sending.waiting_bytes.is_some() && !sending.letters.is_empty())
    }

    /// Puts the dead letters of a step behind the others. Returns true if the caller has to send them now.
    #[inline]
    pub(crate) fn collect(&mut self, runtime: &Runtime, queue: &mut Queue, effects: &mut Effects) -> bool {
        if effects.dead_letters.is_empty() {
            return false;
        }
        let (is_first, bytes) = (self.0.is_none(), effects.dead_letters.iter().map(memory_of).sum());
        let sending = self.0.get_or_insert_default();
        sending
            .letters
            .extend(effects.dead_letters.drain(..).map(|letter| DepartingLetter { letter, unloaded: 0 }));
        sending.bytes += bytes;
        sending.update(runtime, queue, 0);
        runtime.note_intake(bytes);
        is_first
    }

    /// Takes at most `most` letters. Returns `None` if no letter is left, which ends the task's turn to send.
    pub(crate) fn take(&mut self, runtime: &Runtime, most: usize) -> Option<TakenLetters> {
        self.0.take_if(|sending| sending.letters.is_empty());
        let sending = self.0.as_mut()?;
        let letters: VecDeque<_> = sending.letters.drain(..sending.letters.len().min(most)).collect();
        sending.examined = sending.examined.saturating_sub(letters.len());
        sending.bytes -= letters.iter().map(|it| memory_of(&it.letter)).sum::<u64>();
        sending.count(runtime);
        Some(TakenLetters { letters, stall: std::mem::take(&mut sending.stall) })
    }

    /// Returns letters that were taken and not sent.
    pub(crate) fn put_back(&mut self, runtime: &Runtime, queue: &mut Queue, taken: TakenLetters) {
        let Some(sending) = &mut self.0 else { return };
        let TakenLetters { letters, stall } = taken;
        sending.stall = stall;
        let count = letters.len();
        for it in letters.into_iter().rev() {
            sending.bytes += memory_of(&it.letter);
            sending.letters.push_front(it);
        }
        sending.examined = if sending.waiting_bytes.is_some() { sending.examined + count } else { 0 };
        sending.update(runtime, queue, count);
    }

    /// Lets all letters wait from now on. Returns whether that is new.
    pub(crate) fn begin_waiting(&mut self, runtime: &Runtime, queue: &mut Queue) -> bool {
        let Some(sending) = self.0.as_mut().filter(|it| it.waiting_bytes.is_none()) else { return false };
        sending.waiting_bytes = Some(0);
        sending.charge.clear();
        sending.update(runtime, queue, 0);
        true
    }
}

impl Sending {
    /// Unloads the new letters, and the `returned` ones at the front, if they have to wait.
    fn update(&mut self, runtime: &Runtime, queue: &mut Queue, returned: usize) {
        if self.waiting_bytes.is_some() {
            for index in (0..returned).chain(self.examined..self.letters.len()) {
                self.bytes -= self.letters[index].unload(queue);
            }
            self.examined = self.letters.len();
        }
        self.count(runtime);
    }

    fn count(&mut self, runtime: &Runtime) {
        match &mut self.waiting_bytes {
            None => self.charge.set(runtime.memory().account(Holder::Deliveries), self.bytes),
            Some(counted) => {
                let difference = self.bytes.wrapping_sub(std::mem::replace(counted, self.bytes));
                runtime.holder_changed(Holder::Departures, difference.cast_signed());
            }
        }
    }
}

impl DepartingLetter {
    /// Returns the bytes that the letter no longer holds.
    fn unload(&mut self, queue: &mut Queue) -> u64 {
        let length = Message::view(&self.letter.message).body.len();
        let can_unload = length >= UNLOAD_FROM && queue.can_rebuild_letters() && !queue.is_gone();
        let Some(sequence) = self.letter.sequence.filter(|_| can_unload) else { return 0 };
        queue.unload_dead_letter(sequence);
        let message = Arc::make_mut(&mut self.letter.message);
        // The head may be a part of the body's buffer.
        (message.head, message.body) = (message.head.to_vec().into(), Vec::new());
        self.unloaded = length;
        length as u64
    }
}
