//! Moves frames between the application and one connection. This is the path of every message between nodes.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fairlead_consensus::Boxed;

use super::Session;
use super::window::{ASK, DATA, HEADER, Header};
use crate::Stream;
use crate::net::input::{Input, LARGE};
use crate::net::{Failure, KEEP_ALIVE, MAX_SILENT_PERIODS};

/// Other tasks get their turn after so many bytes were handed over.
const TURN_BYTES: usize = 32 << 10;

pub struct Pump<'a> {
    session: &'a mut Session,
    stream: Box<dyn Stream>,
    input: Input,
    /// Ready when the log is applied as far as the next frame needs it.
    behind: Option<Boxed<()>>,
    period: Duration,
    timer: Boxed<()>,
    heard: bool,
    silent_periods: u32,
    /// The flags of a header that has to be sent, with or without a frame.
    owed: Option<u8>,
    flushing: bool,
}

fn closed() -> Failure {
    Failure::Broken("the link is closed".into())
}

impl<'a> Pump<'a> {
    pub fn new(session: &'a mut Session, stream: Box<dyn Stream>) -> Self {
        let options = &session.shared.options;
        let period = (options.node_timeout / (MAX_SILENT_PERIODS + 1)).clamp(KEEP_ALIVE / 10, KEEP_ALIVE);
        let (input, timer) = (Input::new(HEADER, options.max_frame), session.shared.runtime.sleep(period));
        Self {
            session,
            stream,
            input,
            behind: None,
            period,
            timer,
            heard: false,
            silent_periods: 0,
            owed: None,
            flushing: false,
        }
    }

    pub async fn run(mut self) -> Failure {
        let failure = poll_fn(|context| self.step(context).err().map_or(Poll::Pending, Poll::Ready)).await;
        if self.heard {
            self.session.heard = self.session.shared.runtime.now();
        }
        failure
    }

    fn step(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        self.session.handle.waker.register(context.waker());
        if !self.flushing && self.session.handle.flushing.load(Ordering::Acquire) {
            (self.flushing, self.owed) = (true, Some(ASK));
        }
        self.receive(context)?;
        while self.timer.as_mut().poll(context).is_ready() {
            self.tick()?;
        }
        self.send(context)
    }

    fn tick(&mut self) -> Result<(), Failure> {
        let shared = &self.session.shared;
        let (now, timeout) = (shared.runtime.now(), shared.options.node_timeout);
        self.timer = shared.runtime.sleep(self.period);
        // The peer's period may be longer than this one, so silence is met with a question.
        *self.owed.get_or_insert(0) |= if self.heard { 0 } else { ASK };
        if std::mem::take(&mut self.heard) {
            (self.session.heard, self.silent_periods) = (now, 0);
        } else if self.behind.is_none() {
            self.silent_periods += 1;
        } else if now.saturating_sub(self.session.heard) >= timeout {
            return Err(Failure::Rejected(format!(
                "this node has lagged behind it in the Raft log for {timeout:?}"
            )));
        }
        if self.silent_periods >= MAX_SILENT_PERIODS { Err(Failure::Silent) } else { Ok(()) }
    }

    fn receive(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        let (session, mut bytes) = (&mut *self.session, 0);
        while bytes < TURN_BYTES {
            if self.behind.as_mut().is_some_and(|applied| applied.as_mut().poll(context).is_pending()) {
                return Ok(());
            }
            self.behind = None;
            let Poll::Ready(frame) = self.input.poll_frame(context, &mut *self.stream, &mut self.heard)?
            else {
                return Ok(());
            };
            let (Header { flags, index, received }, length) = (Header::of(frame), frame.len());
            if flags > DATA | ASK {
                return Err(Failure::Rejected(format!(
                    "it has sent a frame with the unknown flags {flags:#x}"
                )));
            }
            session.window.acknowledge(received)?;
            if index > session.shared.published.applied.load(Ordering::Acquire) {
                let shared = Arc::clone(&session.shared);
                self.behind =
                    Some(Box::pin(async move { shared.until(|state| state.applied >= index).await }));
                continue;
            }
            if flags & DATA == 0 {
                self.input.consume(length);
            } else {
                let gate = session.handle.gate.lock();
                let link = gate.as_ref().ok_or_else(closed)?;
                let taken = if length > LARGE {
                    link.receive_shared(&self.input.take(length).slice(HEADER..))
                } else {
                    link.receive(&frame[HEADER..]).inspect(|()| self.input.consume(length))
                };
                taken
                    .map_err(|error| Failure::Rejected(format!("it has sent an invalid message: {error}")))?;
                session.received += 1;
                session.traffic.received.fetch_add((length - HEADER) as u64, Ordering::Relaxed);
            }
            if flags & ASK != 0 {
                self.owed.get_or_insert(0);
            }
            bytes += length;
        }
        context.waker().wake_by_ref();
        Ok(())
    }

    fn send(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        let drained = self.take_frames(context)?;
        let Session { window, received, handle, shared, .. } = &mut *self.session;
        if let Some(flags) = self.owed.take_if(|_| window.is_written()) {
            window.push(Header { flags, index: 0, received: *received }, Bytes::new());
        }
        let written = window.poll_write(context, &mut *self.stream)?.is_ready();
        if written && (self.owed.is_some() || (!drained && window.has_room())) {
            context.waker().wake_by_ref();
        }
        if self.flushing && drained && window.is_empty() && !handle.flushed.swap(true, Ordering::AcqRel) {
            shared.changed.notify_waiters();
        }
        Ok(())
    }

    /// True if the application has no more.
    fn take_frames(&mut self, context: &mut Context<'_>) -> Result<bool, Failure> {
        let Session { window, received, handle, shared, traffic, .. } = &mut *self.session;
        let gate = handle.gate.lock();
        let link = gate.as_ref().ok_or_else(closed)?;
        while window.has_room() {
            let Poll::Ready(body) = link.poll_frame(context) else { return Ok(true) };
            let (length, limit) = (body.len(), shared.options.max_frame.min(u32::MAX as usize));
            if length > limit {
                return Err(Failure::Rejected(format!(
                    "an outgoing frame has {length} bytes; expected at most {limit}"
                )));
            }
            let flags = DATA | self.owed.take().unwrap_or(0) | if self.flushing { ASK } else { 0 };
            let index = shared.published.applying.load(Ordering::SeqCst);
            traffic.sent.fetch_add(length as u64, Ordering::Relaxed);
            window.push(Header { flags, index, received: *received }, body);
        }
        Ok(false)
    }
}
