//! Splits pending outbound records into frames.

use super::{Record, Writer, write_record};
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;

/// A frame ends with the record that makes it this long.
const FRAME: usize = 192 << 10;
/// A shorter frame is copied, so that it does not keep a whole buffer until the peer has acknowledged it.
const COPY_BELOW: usize = 32 << 10;
/// Most buffers that are used again.
const BUFFERS: usize = 12;

#[derive(Debug, Default)]
pub(crate) struct Frames {
    /// The cluster format in which records are written.
    pub(crate) format: u32,
    open: BytesMut,
    full: VecDeque<Bytes>,
    full_bytes: usize,
    /// Earlier frames. Their memory is used again when the cluster layer has dropped them.
    used: VecDeque<Bytes>,
    /// Whether a long frame was cut since the last call of `rest`.
    busy: bool,
}

impl Frames {
    /// Append a record. Returns the bytes of its messages.
    pub(crate) fn write<'m>(&mut self, write: impl FnOnce(&mut Writer<'_, 'm>) -> Record) -> u64 {
        let bytes = write_record(&mut self.open, self.format, write);
        if self.open.len() >= FRAME {
            let frame = self.cut();
            self.full_bytes += frame.len();
            self.full.push_back(frame);
        }
        bytes
    }

    /// Bytes in frames that are complete.
    pub(crate) fn full_bytes(&self) -> usize {
        self.full_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.full.is_empty() && self.open.is_empty()
    }

    pub(crate) fn take(&mut self) -> Option<Bytes> {
        let full = self.full.pop_front().inspect(|frame| self.full_bytes -= frame.len());
        full.or_else(|| (!self.open.is_empty()).then(|| self.cut()))
    }

    fn cut(&mut self) -> Bytes {
        if self.open.len() < COPY_BELOW {
            let frame = Bytes::copy_from_slice(&self.open);
            self.open.clear();
            return frame;
        }
        self.busy = true;
        let free = self.used.pop_front_if(|frame| frame.is_unique());
        let mut next = free.map_or_else(|| BytesMut::with_capacity(2 * FRAME), BytesMut::from);
        next.clear();
        let frame = std::mem::replace(&mut self.open, next).freeze();
        if self.used.len() < BUFFERS && frame.len() <= 4 * FRAME {
            self.used.push_back(frame.clone());
        }
        frame
    }

    /// Give up memory that only a busy link needs.
    pub(crate) fn rest(&mut self) {
        if !std::mem::take(&mut self.busy) {
            self.used.clear();
        }
    }
}
