//! Reads frames into one reused buffer. A frame's header begins with the length of its body.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::ReadBuf;

use super::Failure;
use crate::Stream;

const SMALL: usize = 32 << 10;
/// A buffer that has grown beyond this is given back when it is not in use.
pub const LARGE: usize = 2 << 20;

pub struct Input {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    header: usize,
    max_body: usize,
}

impl Input {
    pub fn new(header: usize, max_body: usize) -> Self {
        Self { buffer: vec![0; SMALL], start: 0, end: 0, header, max_body }
    }

    /// The length of the next frame, as far as it is known.
    fn wanted(&self) -> Result<usize, Failure> {
        let body = self.buffer[self.start..self.end]
            .first_chunk()
            .map_or(0, |bytes| u32::from_be_bytes(*bytes) as usize);
        if body > self.max_body {
            return Err(Failure::Rejected(format!(
                "it has sent a frame of {body} bytes; expected at most {}",
                self.max_body
            )));
        }
        Ok(self.header + body)
    }

    /// The next frame with its header. It stays until it is consumed. `heard` is set when bytes have come.
    pub fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut dyn Stream,
        heard: &mut bool,
    ) -> Poll<Result<&[u8], Failure>> {
        loop {
            let wanted = self.wanted()?;
            if self.end - self.start >= wanted {
                return Poll::Ready(Ok(&self.buffer[self.start..self.start + wanted]));
            }
            if self.start > 0 {
                self.buffer.copy_within(self.start..self.end, 0);
                (self.start, self.end) = (0, self.end - self.start);
            }
            if wanted <= LARGE && self.end <= LARGE && self.buffer.len() > LARGE {
                self.buffer.truncate(LARGE);
                self.buffer.shrink_to_fit();
            }
            // Behind a long frame only the next header is read, so that little has to be moved.
            let limit = (wanted + self.header).max(SMALL);
            // The buffer grows with what has come, not with what is announced.
            if self.end == self.buffer.len() {
                self.buffer.resize(limit.min(self.end * 2), 0);
            }
            let limit = limit.min(self.buffer.len());
            let mut space = ReadBuf::new(&mut self.buffer[self.end..limit]);
            ready!(Pin::new(&mut *stream).poll_read(context, &mut space))?;
            if space.filled().is_empty() {
                return Poll::Ready(Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()));
            }
            self.end += space.filled().len();
            *heard = true;
        }
    }

    /// Consumes the next frame and gives the buffer away with it.
    pub fn take(&mut self, length: usize) -> Bytes {
        let frame = self.start..self.start + length;
        let mut rest = self.buffer[frame.end..self.end].to_vec();
        (self.start, self.end) = (0, rest.len());
        rest.resize(rest.len().max(SMALL), 0);
        Bytes::from(std::mem::replace(&mut self.buffer, rest)).slice(frame)
    }

    pub fn consume(&mut self, length: usize) {
        self.start += length;
    }
}
