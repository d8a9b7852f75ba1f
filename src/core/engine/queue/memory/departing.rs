//! The dead letters of one queue that wait to be sent. They count against the share of deliveries, so that no more
//! messages are read while the letters of many queues wait for the disk.

use crate::runtime::{Charge, Holder, MemoryAccount, OVERHEAD, Runtime};
use fairlead_kernel::effect::{DeadLetter, Effects};
use fairlead_kernel::message::Message;
use std::collections::VecDeque;

/// This exists while a task is sending the letters. There is only one at a time, so that they do not overtake each other.
#[derive(Debug, Default)]
pub(crate) struct DepartingLetters(Option<Box<Sending>>);

#[derive(Debug)]
struct Sending {
    /// In the order in which they died.
    letters: VecDeque<DeadLetter>,
    bytes: u64,
    account: MemoryAccount,
    charge: Charge,
}

fn memory_of(letter: &DeadLetter) -> u64 {
    let message = Message::view(&letter.message);
    (message.head.len() + message.body.len()) as u64 + 4 * OVERHEAD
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
            Box::new(Sending { letters: VecDeque::new(), bytes: 0, account, charge: Charge::default() })
        });
        sending.letters.extend(effects.dead_letters.drain(..));
        sending.bytes += bytes;
        sending.charge.set(&sending.account, sending.bytes);
        runtime.note_intake(bytes);
        is_first
    }

    /// Takes at most `most` letters, as far as they fit into `room`, and deducts their bytes from it. Returns `None` if no
    /// letter is left, which ends the task's turn to send.
    pub(crate) fn take(&mut self, most: usize, room: &mut u64) -> Option<Vec<DeadLetter>> {
        self.0.take_if(|sending| sending.letters.is_empty());
        let sending = self.0.as_mut()?;
        let fits =
            |letter: &&DeadLetter| room.checked_sub(memory_of(letter)).map(|left| *room = left).is_some();
        let count = sending.letters.iter().take(most).take_while(fits).count();
        let letters: Vec<_> = sending.letters.drain(..count).collect();
        sending.bytes -= letters.iter().map(memory_of).sum::<u64>();
        sending.charge.set(&sending.account, sending.bytes);
        Some(letters)
    }
}
