//! Moves the output of a client that reads slowly, or not at all, to disk, and sends it from there in pieces.
//!
//! Such clients would otherwise hold the whole share of memory for deliveries, and all other consumers would wait for them.
//! The output is already encoded, so this works alike for all protocols. Its consumers regain no credit until it is sent.

use super::{OUTPUT_BOUND, OUTPUT_KEEP, Pump};
use crate::sessions::Sessions;
use fairlead_adapter::Adapter;
use fairlead_engine::SpilledOutput;
use fairlead_kernel::Time;
use fairlead_kernel::output::Output;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// A client is slow if it needs more than [`SLOW_PERIODS`] of these periods for its unwritten output.
const PERIOD: Duration = Duration::from_secs(1);
const SLOW_PERIODS: usize = 8;
/// Less output is not worth a write.
const WORTH_SPILLING: usize = 16 << 10;
/// The bytes that stay in memory, so that an attempt to write needs no read.
const KEPT: usize = 1 << 10;
/// Once so many bytes are on disk, no further deliveries are encoded. The consumers' windows are usually reached first.
const MOST_SPILLED: usize = 8 << 20;

/// The state of a connection whose socket has not accepted all of its output.
pub(super) struct Behind {
    period_ends: Time,
    written_in_period: usize,
    /// These bytes come before the connection's output in memory. `None` instead of an empty one.
    spilled: Option<SpilledOutput>,
    /// A copy of the first bytes of `spilled`.
    front: Output,
}

impl Behind {
    fn spilled_bytes(&self) -> usize {
        self.spilled.as_ref().map_or(0, SpilledOutput::pending)
    }

    fn shorten_front(&mut self) {
        let first = self.front.pieces().next().map(|piece| piece[..piece.len().min(KEPT)].to_vec());
        self.front = Output::default();
        self.front.inline(|out| out.extend(first.unwrap_or_default()));
    }
}

impl<A: Adapter, S: Sessions<A>> Pump<A, S> {
    /// The bytes of output that wait on disk.
    #[inline]
    pub(super) fn spilled(&self) -> usize {
        self.behind.as_ref().map_or(0, |behind| behind.spilled_bytes())
    }

    #[inline]
    pub(super) fn unwritten(&self) -> usize {
        self.output.pending() + self.spilled()
    }

    /// When [`Pump::spill_if_slow`] must be called.
    pub(super) fn spill_due(&self) -> Option<Time> {
        self.behind.as_ref().map(|behind| behind.period_ends)
    }

    /// Writes the first unwritten bytes, and returns their number.
    #[inline]
    pub(super) fn poll_write_next(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
    ) -> Poll<io::Result<usize>> {
        let count = if let Some(Behind { spilled: Some(spilled), front, .. }) = self.behind.as_deref_mut() {
            if front.pending() == 0 {
                front.share(&spilled.read()?);
            }
            let count = ready!(self.stream.poll_write_output(context, front, now))?;
            front.advance(count, 0);
            spilled.advance(count);
            count
        } else {
            let count = ready!(self.stream.poll_write_output(context, &self.output, now))?;
            self.output.advance(count, OUTPUT_KEEP);
            count
        };
        if let Some(behind) = &mut self.behind {
            behind.written_in_period += count;
            behind.spilled.take_if(|spilled| spilled.pending() == 0);
        }
        Poll::Ready(Ok(count))
    }

    #[inline]
    pub(super) fn spill_if_slow(&mut self, now: Time) {
        if self.output.pending() < WORTH_SPILLING && self.spilled() == 0 {
            self.behind = None;
        } else if self.spill_due().is_none_or(|due| due <= now) {
            self.begin_period(now);
        }
    }

    #[cold]
    fn begin_period(&mut self, now: Time) {
        let (unwritten, period_ends) = (self.unwritten(), now.after(PERIOD));
        let Some(behind) = &mut self.behind else {
            let front = Output::default();
            return self.behind =
                Some(Box::new(Behind { period_ends, written_in_period: 0, spilled: None, front }));
        };
        behind.period_ends = period_ends;
        if std::mem::take(&mut behind.written_in_period) * SLOW_PERIODS >= unwritten {
            return;
        }
        behind.shorten_front();
        if self.engine.are_deliveries_in_demand() {
            self.spill(now);
        }
    }

    /// Lets the disk take the output that an unbounded socket buffer would hold, and returns whether all of it fits. A worker
    /// that is busy with a long job is then not closed merely because other clients have the memory for sockets.
    #[cold]
    pub(super) fn absorb_unread(&mut self, now: Time) -> bool {
        let room = self.stream.withheld_send_size();
        if self.unwritten() >= room {
            return false;
        }
        if self.behind.is_none() {
            self.begin_period(now);
        }
        self.spill(now);
        if self.output.pending() >= WORTH_SPILLING || self.unwritten() >= room {
            return false;
        }
        // The socket would have accepted these bytes, so the queues may send more.
        self.engine.delivered(now);
        self.unread_since = self.unread_since.map(|since| since.after(PERIOD));
        true
    }

    /// Spills the output, and the deliveries that wait behind it.
    fn spill(&mut self, now: Time) {
        let mut has_spilled = false;
        while self.engine.may_spill_output() && !self.stream.needs_whole_frames() {
            self.owes_credit = true;
            while self.spilled() < MOST_SPILLED && self.output.pending() < OUTPUT_BOUND && self.take_next(now)
            {
            }
            let Some(behind) = self.behind.as_mut().filter(|_| self.output.pending() > 0) else { break };
            let Some(mut spilled) = behind.spilled.take().or_else(|| self.engine.new_spilled_output()) else {
                break;
            };
            let is_complete = spilled.append(&mut self.output);
            behind.spilled = (spilled.pending() > 0).then_some(spilled);
            has_spilled |= is_complete;
            if !is_complete {
                break;
            }
        }
        if has_spilled && self.output.pending() == 0 {
            self.engine.note_spilled_output();
        }
    }
}
