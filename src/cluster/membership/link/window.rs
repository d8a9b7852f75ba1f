//! The sending side of a link: frames are kept until they are acknowledged, and are written without a copy.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes};

use crate::Stream;
use crate::net::Failure;

pub const HEADER: usize = 21;
/// The flag of a frame of the application. Others only acknowledge.
pub const DATA: u8 = 1;
/// The flag that asks for an acknowledgement now.
pub const ASK: u8 = 2;
/// What keeping a frame costs besides its bytes.
const OVERHEAD: usize = 128;
/// The most frames in one write.
const MAX_FRAMES: usize = 16;
/// No further frame is taken while so many bytes wait for the connection. The application batches meanwhile.
const MAX_UNWRITTEN: usize = 128 << 10;

/// What follows the length of a frame.
pub struct Header {
    pub flags: u8,
    /// The receiver has to apply the log up to here first.
    pub index: u64,
    /// The number of frames that the sender has received.
    pub received: u64,
}

impl Header {
    /// The frame has at least `HEADER` bytes.
    pub fn of(frame: &[u8]) -> Self {
        let mut fields = &frame[4..HEADER];
        Self { flags: fields.get_u8(), index: fields.get_u64(), received: fields.get_u64() }
    }

    fn before(&self, body: Bytes) -> Frame {
        let mut header = [0; HEADER];
        let mut fields = &mut header[..];
        fields.put_u32(body.len() as u32);
        fields.put_u8(self.flags);
        fields.put_u64(self.index);
        fields.put_u64(self.received);
        Frame { header, body }
    }
}

struct Frame {
    header: [u8; HEADER],
    body: Bytes,
}

impl Frame {
    fn is_data(&self) -> bool {
        Header::of(&self.header).flags & DATA != 0
    }
}

#[derive(Default)]
pub struct Window {
    limit: usize,
    acknowledged: u64,
    /// Frames that are written and not acknowledged.
    written: VecDeque<Frame>,
    unwritten: VecDeque<Frame>,
    /// How much of the first of these is written.
    offset: usize,
    /// The cost of the application's frames in both lists.
    cost: usize,
    /// The cost of frames since the last one that asked for an acknowledgement.
    unasked: usize,
}

impl Window {
    pub fn new(limit: usize) -> Self {
        Self { limit: limit.max(1), ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.cost == 0
    }

    pub fn is_written(&self) -> bool {
        self.unwritten.is_empty()
    }

    pub fn has_room(&self) -> bool {
        self.cost < self.limit
            && self.unwritten.len() < MAX_FRAMES
            && self.unwritten.iter().map(|frame| frame.body.len()).sum::<usize>() < MAX_UNWRITTEN
    }

    pub fn push(&mut self, mut header: Header, body: Bytes) {
        if header.flags & DATA != 0 {
            self.cost += body.len() + OVERHEAD;
            self.unasked += body.len() + OVERHEAD;
            if self.unasked >= self.limit / 8 {
                header.flags |= ASK;
                self.unasked = 0;
            }
        }
        self.unwritten.push_back(header.before(body));
    }

    pub fn acknowledge(&mut self, received: u64) -> Result<(), Failure> {
        let sent = self.acknowledged + self.written.len() as u64;
        if received > sent {
            return Err(Failure::Rejected(format!(
                "it has acknowledged {received} frames; expected at most {sent}"
            )));
        }
        for frame in self.written.drain(..received.saturating_sub(self.acknowledged) as usize) {
            self.cost -= frame.body.len() + OVERHEAD;
            self.acknowledged += 1;
        }
        Ok(())
    }

    /// Go on behind what the peer has. False if it has acknowledged more since.
    pub fn rewind(&mut self, received: u64) -> Result<bool, Failure> {
        self.unwritten.retain(Frame::is_data);
        // What an earlier connection has carried may be in either list.
        self.written.append(&mut self.unwritten);
        self.acknowledge(received)?;
        std::mem::swap(&mut self.written, &mut self.unwritten);
        self.offset = 0;
        Ok(received == self.acknowledged)
    }

    pub fn poll_write(&mut self, context: &mut Context<'_>, stream: &mut dyn Stream) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            let mut slices = [IoSlice::new(&[]); 2 * MAX_FRAMES];
            let parts = self.unwritten.iter().flat_map(|frame| [&frame.header[..], &frame.body[..]]);
            slices.iter_mut().zip(parts).for_each(|(slice, part)| *slice = IoSlice::new(part));
            let mut slices = &mut slices[..2 * self.unwritten.len().min(MAX_FRAMES)];
            IoSlice::advance_slices(&mut slices, self.offset);
            match ready!(Pin::new(&mut *stream).poll_write_vectored(context, slices))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.offset += count,
            }
            while let Some(frame) =
                self.unwritten.pop_front_if(|frame| HEADER + frame.body.len() <= self.offset)
            {
                self.offset -= HEADER + frame.body.len();
                if frame.is_data() {
                    self.written.push_back(frame);
                }
            }
        }
        Pin::new(stream).poll_flush(context)
    }
}
