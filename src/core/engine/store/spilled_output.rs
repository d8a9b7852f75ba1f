//! Encoded output that waits in the journal for a client that does not read. A restart ignores it.

use super::{SPILLED, Store, kind};
use crate::runtime::run_blocking;
use bytes::Bytes;
use fairlead_journal::{Part, Position, Reach, ReadError, Space};
use fairlead_kernel::output::Output;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The most bytes of one record, and therefore of one read.
const PIECE: usize = 64 << 10;

/// A queue of bytes on disk.
pub struct SpilledOutput {
    store: Arc<Store>,
    /// The position and the length of each record.
    pieces: VecDeque<(u64, usize)>,
    /// The bytes of the first record that are written to the socket.
    offset: usize,
    pending: usize,
}

impl SpilledOutput {
    pub(crate) fn new(store: Arc<Store>) -> SpilledOutput {
        SpilledOutput { store, pieces: VecDeque::new(), offset: 0, pending: 0 }
    }

    /// The bytes that are not written to the socket yet.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Moves the bytes of `output` to the end, as far as the disk has ample room. Returns whether it has moved all.
    pub fn append(&mut self, output: &mut Output) -> bool {
        let (store, bytes) = (&self.store, output.pending() as u64);
        // These records cannot be compacted, so together they leave half of the space before the disk alarm.
        let spilled = store.spilled_output.load(Ordering::Relaxed) + bytes;
        let (free, alarm_below) = store.free_bytes_and_mark();
        let is_ample = store.space() == Space::Enough && spilled + bytes < free.saturating_sub(alarm_below);
        let mut claim = store.claim();
        if !is_ample || !claim.add(bytes, Reach::Room) {
            return false;
        }
        // The journal holds a copy until it is written, so a large message goes in several calls.
        let mut budget = bytes.min(store.journal.options().batch_bytes as u64 * 8) as usize;
        while budget > 0 {
            let (mut parts, mut length) = (Vec::new(), 0);
            for piece in output.pieces() {
                let part = &piece[..piece.len().min(PIECE - length)];
                length += part.len();
                parts.push(Part::Slice(part));
                if length == PIECE {
                    break;
                }
            }
            let position = store.append_live(SPILLED, kind::BODY, &parts);
            if position == 0 {
                break;
            }
            self.pieces.push_back((position, length));
            self.pending += length;
            store.spilled_output.fetch_add(length as u64, Ordering::Relaxed);
            output.advance(length, 0);
            budget = budget.saturating_sub(length);
        }
        output.pending() == 0
    }

    /// Reads the first bytes, which stay until [`SpilledOutput::advance`]. This blocks.
    ///
    /// # Errors
    /// The disk fails, or the record is damaged.
    pub fn read(&self) -> Result<Bytes, ReadError> {
        let Some((position, _)) = self.pieces.front() else { return Ok(Bytes::new()) };
        Ok(run_blocking(|| self.store.journal.read_with_retries(Position(*position)))?.slice(self.offset..))
    }

    /// Removes bytes that [`SpilledOutput::read`] has returned.
    pub fn advance(&mut self, count: usize) {
        (self.offset, self.pending) = (self.offset + count, self.pending - count);
        if let Some(piece) = self.pieces.pop_front_if(|(_, length)| *length == self.offset) {
            self.release(piece);
            self.offset = 0;
        }
    }

    fn release(&self, (position, length): (u64, usize)) {
        self.store.release(position);
        self.store.spilled_output.fetch_sub(length as u64, Ordering::Relaxed);
    }
}

impl Drop for SpilledOutput {
    fn drop(&mut self) {
        self.pieces.iter().for_each(|piece| self.release(*piece));
    }
}
