//! Splits pending outbound records into frames.

use super::{Record, Writer, write_record};
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::collections::VecDeque;

/// A frame ends with the record that makes it this long.
const FRAME: usize = 192 << 10;
/// A shorter frame is copied, so that it does not keep a whole buffer until the peer has acknowledged it.
const COPY_BELOW: usize = 32 << 10;
/// The most buffers that wait for their next use.
const SPARE_BUFFERS: usize = 16;

/// All links share these, because a node has dozens of links and few of them are busy at a time. Rank: leaf.
static SPARE: Mutex<Vec<BytesMut>> = Mutex::new(Vec::new());

/// A buffer that becomes a spare one when it is dropped.
#[derive(Debug)]
struct Buffer(BytesMut);

impl Buffer {
    fn take() -> Buffer {
        Buffer(SPARE.lock().pop().unwrap_or_else(|| BytesMut::with_capacity(2 * FRAME)))
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut spare = SPARE.lock();
        if spare.len() < SPARE_BUFFERS && self.0.capacity() <= 4 * FRAME {
            self.0.clear();
            spare.push(std::mem::take(&mut self.0));
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Frames {
    open: Option<Buffer>,
    full: VecDeque<Bytes>,
    full_bytes: usize,
}

impl Frames {
    /// Append a record. Returns the bytes of its messages.
    pub(crate) fn write<'m>(&mut self, write: impl FnOnce(&mut Writer<'_, 'm>) -> Record) -> u64 {
        let bytes = write_record(&mut self.open.get_or_insert_with(Buffer::take).0, write);
        if let Some(buffer) = self.open.take_if(|buffer| buffer.0.len() >= FRAME) {
            self.full_bytes += buffer.0.len();
            self.full.push_back(Bytes::from_owner(buffer));
        }
        bytes
    }

    /// Bytes in frames that are complete.
    pub(crate) fn full_bytes(&self) -> usize {
        self.full_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.full.is_empty() && self.open.is_none()
    }

    pub(crate) fn take(&mut self) -> Option<Bytes> {
        let full = self.full.pop_front().inspect(|frame| self.full_bytes -= frame.len());
        let cut = |buffer: Buffer| match buffer.0.len() {
            ..COPY_BELOW => Bytes::copy_from_slice(&buffer.0),
            _ => Bytes::from_owner(buffer),
        };
        full.or_else(|| self.open.take().map(cut))
    }
}
