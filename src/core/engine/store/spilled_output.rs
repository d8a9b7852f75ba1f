//! Encoded output that waits on disk for a client that does not read.

use super::Store;
use crate::runtime::run_blocking;
use bytes::Bytes;
use fairlead_journal::{ScratchPiece, Space};
use fairlead_kernel::output::Output;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

/// The most bytes of one read.
const PIECE: usize = 64 << 10;

/// A queue of bytes on disk.
pub struct SpilledOutput {
    store: Arc<Store>,
    pieces: VecDeque<ScratchPiece>,
    /// The bytes of the first piece that are written to the socket.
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

    /// Moves the bytes of `output` to the end, if the disk has ample room. Returns whether it has moved all. This blocks.
    pub fn append(&mut self, output: &mut Output) -> bool {
        let (journal, bytes) = (&self.store.journal, output.pending() as u64);
        // No consumer of a queue can free this space, so all of it leaves at least as much before the disk alarm.
        let before_alarm = journal.free_bytes().saturating_sub(journal.low_mark());
        if journal.space() != Space::Enough || journal.scratch_bytes() + 2 * bytes > before_alarm {
            return false;
        }
        run_blocking(|| {
            let mut buffer = Vec::with_capacity(PIECE);
            while output.pending() > 0 {
                buffer.clear();
                for part in output.pieces() {
                    buffer.extend_from_slice(&part[..part.len().min(PIECE - buffer.len())]);
                    if buffer.len() == PIECE {
                        break;
                    }
                }
                // The rest stays in memory. The journal reports a failing disk.
                let Ok(piece) = journal.write_scratch(&buffer) else { return false };
                self.pieces.push_back(piece);
                self.pending += buffer.len();
                output.advance(buffer.len(), 0);
            }
            true
        })
    }

    /// Reads the first bytes, which stay until [`SpilledOutput::advance`]. This blocks.
    ///
    /// # Errors
    /// The disk fails, or the file is damaged.
    pub fn read(&self) -> io::Result<Bytes> {
        let Some(piece) = self.pieces.front() else { return Ok(Bytes::new()) };
        Ok(Bytes::from(run_blocking(|| piece.read())?).slice(self.offset..))
    }

    /// Removes bytes that [`SpilledOutput::read`] has returned.
    pub fn advance(&mut self, count: usize) {
        (self.offset, self.pending) = (self.offset + count, self.pending - count);
        if self.pieces.pop_front_if(|piece| piece.length() == self.offset).is_some() {
            self.offset = 0;
        }
    }
}
