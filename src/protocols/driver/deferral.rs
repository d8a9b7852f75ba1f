//! Lets the other sessions of a connection continue while one session waits for the cluster.
//!
//! An adapter decodes nothing while a reply is outstanding, which keeps all frames of a connection in order. On a
//! cluster node a reply can take many seconds. After [`DEFER_AFTER`], the driver therefore *defers* the waiting
//! sessions: it stores their frames undecoded and passes the other frames on. A session's stored frames are decoded
//! when its replies have arrived.

use crate::Driver;
use crate::sessions::Sessions;
use fairlead_adapter::{Adapter, FrameScope};
use fairlead_engine::Connection;
use fairlead_kernel::{SessionId, Time};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A healthy cluster replies sooner, so it handles frames in the same order as a single broker.
const DEFER_AFTER: Duration = Duration::from_millis(200);
/// The connection is not read while its stored frames have this many bytes.
const MAX_STORED_BYTES: usize = 1 << 20;
/// The most frames that are inspected ahead of the adapter, which may stop at any of them.
const MAX_LOOKAHEAD: usize = 96;

/// The deferred sessions of a connection.
#[derive(Debug, Default)]
pub(crate) struct Deferral {
    /// When the sessions that now hold up the connection are deferred.
    due: Option<Time>,
    /// The stored frames of each deferred session.
    sessions: BTreeMap<SessionId, VecDeque<u8>>,
    stored_bytes: usize,
    /// Whether the next input has to wait until stored frames are decoded.
    is_input_held: bool,
}

impl Deferral {
    /// Whether a frame can be decoded before the stored ones.
    fn may_overtake(&self, scope: FrameScope) -> bool {
        match scope {
            FrameScope::Session(session) => !self.sessions.contains_key(&session),
            FrameScope::Heartbeat => true,
            FrameScope::Connection => self.stored_bytes == 0,
        }
    }
}

impl<A: Adapter, S: Sessions<A>> Driver<A, S> {
    #[inline]
    pub(crate) fn has_deferred_sessions(&self) -> bool {
        self.deferral.as_ref().is_some_and(|deferral| !deferral.sessions.is_empty())
    }

    /// Whether the socket must not be read until stored frames are decoded, or held settlements are executed.
    #[inline]
    pub(crate) fn is_input_held(&self) -> bool {
        self.held.blocks_input || self.deferral.as_ref().is_some_and(|deferral| deferral.is_input_held)
    }

    /// Holds the input back if frames are stored, and returns whether it does.
    pub(crate) fn hold_input(&mut self) -> bool {
        let Some(deferral) = &mut self.deferral else { return false };
        deferral.is_input_held = deferral.stored_bytes > 0;
        deferral.is_input_held
    }

    /// When [`Driver::defer_slow_sessions`] has to be called next.
    pub(crate) fn deferral_due(&self) -> Option<Time> {
        self.deferral.as_ref()?.due
    }

    /// Restarts the timeout, because the adapter has accepted input.
    #[inline]
    pub(crate) fn note_progress(&mut self) {
        if let Some(deferral) = &mut self.deferral {
            deferral.due = None;
        }
    }

    /// Defers the sessions that have held up the connection for too long. Returns whether there were any.
    #[inline]
    pub(crate) fn defer_slow_sessions(&mut self, now: Time) -> bool {
        let Some(deferral) = &mut self.deferral else { return false };
        if !self.adapter.may_defer_replies() {
            deferral.due = None;
            return false;
        }
        if now < *deferral.due.get_or_insert_with(|| now.after(DEFER_AFTER)) {
            return false;
        }
        deferral.due = None;
        for session in self.adapter.defer_replies() {
            deferral.sessions.entry(session).or_default();
        }
        true
    }

    /// Decodes the stored frames of sessions that have their replies. Returns whether anything has changed.
    #[cold]
    pub(crate) fn resume_deferred_sessions(&mut self, engine: &mut Connection, now: Time) -> bool {
        let Some(mut deferral) = self.deferral.take() else { return false };
        let before = (deferral.stored_bytes, deferral.sessions.len());
        deferral.sessions.retain(|session, frames| {
            if self.adapter.is_open() && !self.adapter.awaits_reply(*session) && !frames.is_empty() {
                let consumed = self.handle_frames(frames.make_contiguous(), engine, now);
                frames.drain(..consumed);
            }
            // A closing connection ignores the frames of its sessions.
            self.adapter.is_open() && (!frames.is_empty() || self.adapter.awaits_reply(*session))
        });
        deferral.stored_bytes = deferral.sessions.values().map(VecDeque::len).sum();
        let has_changed = before != (deferral.stored_bytes, deferral.sessions.len());
        deferral.is_input_held &= !has_changed;
        self.deferral = Some(deferral);
        has_changed
    }

    /// Stores the frames of deferred sessions and handles the others. Returns the bytes consumed.
    #[cold]
    pub(crate) fn handle_frames_beside_deferred(
        &mut self,
        bytes: &[u8],
        engine: &mut Connection,
        now: Time,
    ) -> usize {
        let Some(deferral) = &mut self.deferral else { return 0 };
        let mut stored = 0;
        while let Some((FrameScope::Session(session), length)) = self.adapter.peek_frame(&bytes[stored..])
            && let Some(frames) = deferral.sessions.get_mut(&session)
            && deferral.stored_bytes < MAX_STORED_BYTES
        {
            frames.extend(&bytes[stored..stored + length]);
            deferral.stored_bytes += length;
            stored += length;
        }
        let mut end = stored;
        for _ in 0..MAX_LOOKAHEAD {
            let Some((scope, length)) = self.adapter.peek_frame(&bytes[end..]) else { break };
            if !deferral.may_overtake(scope) {
                deferral.is_input_held = end == 0 && deferral.stored_bytes > 0;
                break;
            }
            end += length;
        }
        stored + if end > stored { self.handle_frames(&bytes[stored..end], engine, now) } else { 0 }
    }
}
