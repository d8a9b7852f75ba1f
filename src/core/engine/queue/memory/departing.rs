//! The dead letters of one queue that wait to be sent. They count against the share of deliveries, so that no more
//! messages are read while the letters of many queues wait for the disk. Letters that wait for disk space leave their
//! bodies in the journal, because the consumers that can free space need that share.

use crate::queue::Stall;
use crate::runtime::{Charge, Holder, MemoryAccount, OVERHEAD, Runtime};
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

#[derive(Debug)]
struct Sending {
    /// In the order in which they died.
    letters: VecDeque<DepartingLetter>,
    /// The number of letters at the front that were unloaded if that was possible.
    examined: usize,
    bytes: u64,
    account: MemoryAccount,
    charge: Charge,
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
    /// The length of the body if only the journal has it, or else 0.
    pub(super) unloaded: usize,
}

fn memory_of(letter: &DeadLetter) -> u64 {
    Message::view(&letter.message).content_bytes() as u64 + 4 * OVERHEAD
}

impl DepartingLetters {
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |sending| sending.letters.len())
    }

    /// Puts the dead letters of a step behind those that wait. Returns true if the caller has to send them now.
    #[inline]
    pub(crate) fn collect(&mut self, runtime: &Runtime, effects: &mut Effects) -> bool {
        if effects.dead_letters.is_empty() {
            return false;
        }
        let (is_first, bytes) = (self.0.is_none(), effects.dead_letters.iter().map(memory_of).sum());
        let sending = self.0.get_or_insert_with(|| {
            let account = runtime.memory().account(Holder::Deliveries).clone();
            Box::new(Sending {
                letters: VecDeque::new(),
                examined: 0,
                bytes: 0,
                account,
                charge: Charge::default(),
                stall: Stall::default(),
            })
        });
        sending
            .letters
            .extend(effects.dead_letters.drain(..).map(|letter| DepartingLetter { letter, unloaded: 0 }));
        sending.bytes += bytes;
        sending.charge.set(&sending.account, sending.bytes);
        runtime.note_intake(bytes);
        is_first
    }

    /// Takes at most `most` letters. Returns `None` if no letter is left, which ends the task's turn to send.
    pub(crate) fn take(&mut self, most: usize) -> Option<TakenLetters> {
        self.0.take_if(|sending| sending.letters.is_empty());
        let sending = self.0.as_mut()?;
        let letters: VecDeque<_> = sending.letters.drain(..sending.letters.len().min(most)).collect();
        sending.examined = sending.examined.saturating_sub(letters.len());
        sending.bytes -= letters.iter().map(|it| memory_of(&it.letter)).sum::<u64>();
        sending.charge.set(&sending.account, sending.bytes);
        Some(TakenLetters { letters, stall: std::mem::take(&mut sending.stall) })
    }

    /// Returns letters that were taken and not sent. If `queue` is given, all letters then wait without their bodies, as
    /// far as the journal has those. Returns whether that has freed memory.
    pub(crate) fn put_back(&mut self, taken: TakenLetters, queue: Option<&mut Queue>) -> bool {
        let Some(sending) = &mut self.0 else { return false };
        let TakenLetters { letters, stall } = taken;
        sending.stall = stall;
        let count = letters.len();
        for it in letters.into_iter().rev() {
            sending.bytes += memory_of(&it.letter);
            sending.letters.push_front(it);
        }
        sending.examined += count;
        let before = sending.bytes;
        if let Some(queue) = queue {
            for index in (0..count).chain(sending.examined..sending.letters.len()) {
                sending.bytes -= sending.letters[index].unload(queue);
            }
            sending.examined = sending.letters.len();
        } else {
            sending.examined = 0;
        }
        sending.charge.set(&sending.account, sending.bytes);
        sending.bytes < before
    }
}

impl DepartingLetter {
    /// Returns the bytes that the letter no longer holds.
    fn unload(&mut self, queue: &mut Queue) -> u64 {
        let length = Message::view(&self.letter.message).body.len();
        if length < UNLOAD_FROM || !self.letter.sequence.is_some_and(|it| queue.unload_dead_letter(it)) {
            return 0;
        }
        let message = Arc::make_mut(&mut self.letter.message);
        // The head may be a part of the body's buffer.
        (message.head, message.body) = (message.head.to_vec().into(), Vec::new());
        self.unloaded = length;
        length as u64
    }
}
