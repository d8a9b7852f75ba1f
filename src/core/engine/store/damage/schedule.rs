//! Decides when the journal is scrubbed, and when each damaged segment is examined.

use crate::store::Store;
use fairlead_journal::{DamagedSegment, Journal, Position, SegmentId};
use fairlead_kernel::Time;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The first pass of the scrub leaves a new process this long for its clients' backlog.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(60);
/// The most bytes that one step of the scrub checks.
const STEP_BYTES: u64 = 2 << 20;
/// How far the scrub makes up for steps that have come late.
const CATCHING_UP: Duration = Duration::from_millis(200);
/// The pause between two examinations of a segment doubles from half a second, this many times.
const DOUBLINGS: u32 = 7;

#[derive(Debug, Default)]
pub(in crate::store) struct Scrub {
    /// What the present pass has left.
    left: Option<Range<Position>>,
    next_pass: Option<Time>,
    next_step: Time,
}

impl Scrub {
    /// Takes the next step, if that is due. Returns whether it was.
    pub(in crate::store) fn advance(&mut self, journal: &Journal, now: Time) -> bool {
        let (rate, interval) = (journal.options().scrub_rate, journal.options().scrub_interval);
        let next_pass = *self.next_pass.get_or_insert(now.after(interval.min(FIRST_PASS_AFTER)));
        if self.left.is_none() && rate > 0 && next_pass <= now {
            (self.left, self.next_pass) = (Some(Position(0)..journal.durable()), Some(now.after(interval)));
        }
        let Some(left) = self.left.clone().filter(|_| self.next_step <= now) else { return false };
        let step = journal.scrub(left.clone(), STEP_BYTES.min(rate));
        self.left = step.map(|(next, _)| next..left.end);
        let Some((_, bytes)) = step else {
            tracing::debug!(position = left.end.0, "the scrub has checked the whole journal");
            return false;
        };
        let from = if now.since(self.next_step) > CATCHING_UP { now } else { self.next_step };
        self.next_step = from.after(Duration::from_secs_f64(bytes as f64 / rate as f64));
        true
    }
}

/// For each damaged segment, how often it was examined, and when that is due again.
#[derive(Debug, Default)]
pub(in crate::store) struct Rounds(BTreeMap<SegmentId, (u32, Time)>);

impl Rounds {
    /// The damaged segment to examine now. This also logs the segments that are new, and those that are gone.
    pub(in crate::store) fn next(&mut self, store: &Store, now: Time) -> Option<DamagedSegment> {
        let (damaged, repairs) = (store.journal.damaged_segments(), store.repairs());
        for (segment, _) in self.0.extract_if(.., |id, _| damaged.iter().all(|it| it.id != *id)) {
            tracing::info!(segment = segment.0, "a damaged journal file is no longer needed");
        }
        repairs.release_unneeded(store);
        if !repairs.has_wanted() && repairs.has_progressed.swap(false, Ordering::Relaxed) {
            self.0.values_mut().for_each(|round| *round = (0, now));
        }
        for segment in &damaged {
            self.0.entry(segment.id).or_insert_with(|| {
                repairs.damage_found.fetch_add(1, Ordering::Relaxed);
                let (segment, error) = (segment.id.0, &segment.cause);
                tracing::warn!(
                    segment,
                    error,
                    "a journal file is damaged; its messages are checked and moved"
                );
                (0, now)
            });
        }
        let (id, (count, due)) =
            self.0.iter_mut().min_by_key(|(_, (_, due))| *due).filter(|it| it.1.1 <= now)?;
        (*count, *due) = ((*count + 1).min(DOUBLINGS), now.after_milliseconds(500 << *count));
        damaged.into_iter().find(|segment| segment.id == *id)
    }
}
