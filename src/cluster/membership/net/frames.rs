//! The framing of log and snapshot connections.
//!
//! A frame has a 32-bit length, a 64-bit request number and a body. Bodies are written without copying. Each incoming
//! body gets an allocation of its own, because the engine keeps log entries for a long time.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use fairlead_consensus::{Boxed, MAX_GROUP_MESSAGE, Runtime};
use tokio::io::{AsyncReadExt, AsyncWrite};

use super::{Failure, KEEP_ALIVE, MAX_SILENT_PERIODS};
use crate::Stream;

const HEADER: usize = 12;
/// The request number of the empty frames that keep an idle connection open.
const KEEP_ALIVE_NUMBER: u64 = 0;
const READ_BUFFER: usize = 16 << 10;
/// Other tasks get their turn after this many bytes were read or written.
const TURN_BYTES: usize = 256 << 10;
const MAX_SLICES: usize = 64;

/// A frame whose body is being read.
struct Partial {
    number: u64,
    length: usize,
    body: Vec<u8>,
}

pub struct Frames {
    runtime: Arc<dyn Runtime>,
    stream: Box<dyn Stream>,
    input: BytesMut,
    partial: Option<Partial>,
    /// The bytes that were read since this task last yielded.
    read_in_turn: usize,
    output: VecDeque<Bytes>,
    timer: Boxed<()>,
    heard: bool,
    silent_periods: u32,
}

fn check_length(length: usize) -> Result<usize, Failure> {
    if length > MAX_GROUP_MESSAGE {
        return Err(Failure::Rejected(format!(
            "a frame has {length} bytes; expected at most {MAX_GROUP_MESSAGE}"
        )));
    }
    Ok(length)
}

fn yield_now<T>(context: &Context<'_>) -> Poll<T> {
    context.waker().wake_by_ref();
    Poll::Pending
}

impl Frames {
    pub fn new(runtime: Arc<dyn Runtime>, stream: Box<dyn Stream>) -> Self {
        Self {
            timer: runtime.sleep(KEEP_ALIVE),
            runtime,
            stream,
            input: BytesMut::new(),
            partial: None,
            read_in_turn: 0,
            output: VecDeque::new(),
            heard: false,
            silent_periods: 0,
        }
    }

    /// The next frame's request number and body.
    pub fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<(u64, Bytes), Failure>> {
        loop {
            if self.partial.is_none() && self.input.len() >= HEADER {
                let (length, number) = (check_length(self.input.get_u32() as usize)?, self.input.get_u64());
                let mut body = Vec::new();
                body.try_reserve_exact(length).map_err(|_| {
                    Failure::Rejected(format!("there is no memory for a frame of {length} bytes"))
                })?;
                body.put((&mut self.input).take(length));
                self.partial = Some(Partial { number, length, body });
            }
            match self.partial.take_if(|frame| frame.body.len() == frame.length) {
                Some(Partial { number: KEEP_ALIVE_NUMBER, .. }) => {}
                Some(Partial { number, body, .. }) => return Poll::Ready(Ok((number, body.into()))),
                None => ready!(self.poll_read(context))?,
            }
        }
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.read_in_turn >= TURN_BYTES {
            self.read_in_turn = 0;
            return yield_now(context);
        }
        let read = if let Some(Partial { length, body, .. }) = &mut self.partial {
            let wanted = (*length - body.len()).min(TURN_BYTES);
            pin!(self.stream.read_buf(&mut body.limit(wanted))).poll(context)
        } else {
            self.input.reserve(READ_BUFFER);
            pin!(self.stream.read_buf(&mut self.input)).poll(context)
        };
        let Poll::Ready(count) = read? else {
            self.read_in_turn = 0;
            return Poll::Pending;
        };
        (self.read_in_turn, self.heard) = (self.read_in_turn + count, true);
        Poll::Ready(if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    /// Queues a frame whose body is the concatenation of these parts.
    pub fn push(&mut self, number: u64, parts: Vec<Bytes>) -> Result<(), Failure> {
        let mut header = Vec::with_capacity(HEADER);
        header.put_u32(check_length(parts.iter().map(Bytes::len).sum())? as u32);
        header.put_u64(number);
        self.output.push_back(header.into());
        self.output.extend(parts.into_iter().filter(|part| !part.is_empty()));
        Ok(())
    }

    /// Whether the queued frames fill a write.
    pub fn is_full(&self) -> bool {
        self.output.len() >= MAX_SLICES
    }

    /// Writes and flushes the queued frames.
    pub fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut written = 0;
        while !self.output.is_empty() {
            if written >= TURN_BYTES {
                return yield_now(context);
            }
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            slices.iter_mut().zip(&self.output).for_each(|(slice, part)| *slice = IoSlice::new(part));
            let slices = &slices[..self.output.len().min(MAX_SLICES)];
            let mut count = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            written += count;
            while let Some(part) = self.output.pop_front_if(|part| part.len() <= count) {
                count -= part.len();
            }
            if let Some(part) = self.output.front_mut() {
                part.advance(count);
            }
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Sends keep-alive frames, and fails if the peer is silent. Any byte counts, so a long frame never times out.
    /// Returns whether a period has ended.
    pub fn keep_alive(&mut self, context: &mut Context<'_>) -> Result<bool, Failure> {
        let mut has_ended = false;
        while self.timer.as_mut().poll(context).is_ready() {
            (self.timer, has_ended) = (self.runtime.sleep(KEEP_ALIVE), true);
            self.silent_periods = if std::mem::take(&mut self.heard) { 0 } else { self.silent_periods + 1 };
            if self.silent_periods >= MAX_SILENT_PERIODS {
                return Err(Failure::Silent);
            }
            if self.output.is_empty() {
                self.push(KEEP_ALIVE_NUMBER, Vec::new())?;
            }
        }
        Ok(has_ended)
    }
}
