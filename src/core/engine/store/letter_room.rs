//! The disk space that dead letters may use.
//!
//! No alarm blocks them, so they wait by themselves when only the journal's reserve is left. A letter that a consumer
//! awaits may use the rest of the room, and extend into the reserve, because that consumer can then free space.

use fairlead_journal::{Claim, Journal, Reach, Space};

pub(crate) struct LetterRoom<'a> {
    journal: &'a Journal,
}

impl<'a> LetterRoom<'a> {
    pub(super) fn new(journal: &'a Journal) -> Self {
        LetterRoom { journal }
    }

    /// Adds the bytes of a dead letter to a claim. Returns false if the letter has to wait.
    pub(crate) fn admits(&self, claim: &mut Claim, bytes: u64, is_awaited: impl FnOnce() -> bool) -> bool {
        let in_reserve = self.journal.options().keep_free / 2;
        if self.journal.space() == Space::Full || (bytes > 0 && self.journal.room() < bytes + in_reserve) {
            is_awaited() && (bytes == 0 || claim.add(bytes, Reach::Overhang))
        } else {
            bytes == 0 || claim.add(bytes, Reach::Room)
        }
    }

    /// Whether the disk is full, or becomes so when the next segment begins.
    pub(crate) fn is_nearly_full(&self) -> bool {
        let reserve = self.journal.options().keep_free;
        self.journal.space() == Space::Full || self.journal.room() <= reserve + reserve / 4
    }
}
