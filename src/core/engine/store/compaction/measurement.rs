//! Corrects the live bytes of segments in the background, by naming the records that queues and replicas still need.
//! See docs/decisions/0046-live-bytes.md.

use super::contents::{messages_outside_pages, pages_within};
use crate::store::live_state::LiveState;
use crate::store::records::entries::{Page, decode_page};
use crate::store::{Store, if_present, message_records};
use fairlead_journal::{Measured, Measurement, Position, ReadError, SegmentId, SegmentUsage, Space};
use fairlead_kernel::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// A segment is measured when its counts have not changed for this long.
const QUIET_FOR: Duration = Duration::from_secs(1);
/// A segment that keeps changing is measured at this interval, unless space is low.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// Releases are ignored while they cannot amount to one in this many of a segment's live bytes.
const PRECISION: u64 = 32;
/// The bytes that measurements may read per second, with enough space and with too little.
const RATES: (u64, u64) = (16 << 20, 256 << 20);
/// Visiting a queue or an entry counts as reading this many bytes.
const VISIT_BYTES: u64 = 64;

/// Decides when each segment is measured.
#[derive(Debug, Default)]
pub(in crate::store) struct Schedule {
    segments: BTreeMap<SegmentId, Watched>,
    not_before: Time,
}

#[derive(Debug)]
struct Watched {
    usage: SegmentUsage,
    changed_at: Time,
    /// Since when the live bytes are uncertain.
    uncertain_since: Option<Time>,
    /// The number of releases that leave them certain enough. An append resets it, because its size is unknown.
    tolerated: u64,
}

impl Watched {
    fn update(&mut self, usage: SegmentUsage, now: Time) {
        if usage.live + usage.unmeasured != self.usage.live + self.usage.unmeasured {
            self.tolerated = 0;
        }
        if std::mem::replace(&mut self.usage, usage) != usage {
            self.changed_at = now;
        }
        self.uncertain_since =
            (usage.unmeasured > self.tolerated).then(|| self.uncertain_since.unwrap_or(now));
    }
}

impl Schedule {
    /// The segment that has been uncertain longest, among those that are due.
    fn next(&mut self, all: Vec<SegmentUsage>, space: Space, now: Time) -> Option<SegmentId> {
        let mut before = std::mem::take(&mut self.segments);
        for usage in all {
            let new = Watched { usage, changed_at: now, uncertain_since: None, tolerated: 0 };
            self.segments
                .entry(usage.id)
                .or_insert(before.remove(&usage.id).unwrap_or(new))
                .update(usage, now);
        }
        let longest_wait = if space == Space::Enough { LONGEST_WAIT } else { QUIET_FOR };
        let due = self.segments.values_mut().filter(|it| {
            it.uncertain_since.is_some_and(|since| {
                now.since(it.changed_at.max(since)) >= QUIET_FOR || now.since(since) >= longest_wait
            })
        });
        // This pause also follows a measurement that fails.
        self.not_before = now.after(QUIET_FOR / 2);
        let next = due.min_by_key(|it| it.uncertain_since)?;
        next.uncertain_since = None;
        Some(next.usage.id)
    }
}

/// Measures one segment, if that is due. Returns whether it was.
///
/// # Errors
/// A page or a header cannot be read. The segment keeps its estimate.
pub(in crate::store) fn measure_next(
    store: &Store,
    state: &impl LiveState,
    now: Time,
) -> Result<bool, ReadError> {
    let (schedule, space) = (&mut store.schedules.lock().measurements, store.journal.space());
    if now < schedule.not_before {
        return Ok(false);
    }
    let Some(segment) = schedule.next(store.journal.usage(), space, now) else { return Ok(false) };
    let Some((measured, cost)) = measure(store, state, segment)? else { return Ok(false) };
    if let Some(watched) = schedule.segments.get_mut(&segment) {
        (watched.usage.unmeasured, watched.tolerated) =
            (0, measured.bytes / PRECISION / measured.largest.max(1));
    }
    let rate = if space == Space::Enough { RATES.0 } else { RATES.1 };
    schedule.not_before = now.after_milliseconds(1 + cost * 1000 / rate);
    tracing::debug!(segment = segment.0, bytes = measured.bytes, "measured a segment's live bytes");
    Ok(true)
}

/// Corrects the live bytes of a segment, unless it was recycled. Also returns the cost, in bytes that were read.
pub(super) fn measure(
    store: &Store,
    state: &impl LiveState,
    segment: SegmentId,
) -> Result<Option<(Measured, u64)>, ReadError> {
    let Some(mut measurement) = store.journal.measure(segment) else { return Ok(None) };
    let (pages, visits) = add_from_memory(state, &mut measurement);
    let page_bytes = add_from_pages(store, pages, &mut measurement)?;
    let measured = measurement.finish()?;
    let cost = visits * VISIT_BYTES + page_bytes + measured.read;
    Ok(Some((measured, cost)))
}

/// Adds the records that are named in memory. Returns the pages that concern the segment, and the number of queues
/// and entries.
fn add_from_memory(state: &impl LiveState, measurement: &mut Measurement) -> (Vec<u64>, u64) {
    // Records pass from a log to its queues, so visiting the logs first misses none.
    state.visit_replicas(&mut |log, _, _| log.records().for_each(|record| measurement.add(Position(record))));
    let (mut pages, mut visits) = (Vec::new(), 0);
    for (_, cell) in state.queues() {
        visits += 1;
        state.with_log(&cell, |queue, log| {
            let Some(journaled) = log.journaled_mut() else { return };
            pages.extend(pages_within(queue, |position| measurement.covers(Position(position))));
            for (message, _) in messages_outside_pages(queue) {
                visits += 1;
                message_records(message, &journaled.parts)
                    .for_each(|record| measurement.add(Position(record)));
            }
        });
    }
    (pages, visits)
}

/// Adds these pages and their messages. Returns the bytes that were read.
fn add_from_pages(store: &Store, pages: Vec<u64>, measurement: &mut Measurement) -> Result<u64, ReadError> {
    let mut bytes = 0;
    for page in pages.into_iter().map(Position) {
        let Some(payload) = if_present(store.journal.read(page))? else { continue };
        bytes += payload.len() as u64;
        measurement.add_known(page, payload.len());
        let Page { entries, parts } = decode_page(&payload, store.opened_at).unwrap_or_default();
        let records = entries.iter().flat_map(|entry| message_records(entry.position, &parts));
        records.for_each(|record| measurement.add(Position(record)));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(live: u64, unmeasured: u64) -> Vec<SegmentUsage> {
        vec![SegmentUsage { id: SegmentId(7), live, unmeasured }]
    }

    /// The seconds of one minute at which a segment with this usage is due.
    fn due(space: Space, usage_at: impl Fn(u64) -> Vec<SegmentUsage>) -> Vec<u64> {
        let mut schedule = Schedule::default();
        let at = |second| Time(1).after(Duration::from_secs(second));
        (0..60).filter(|second| schedule.next(usage_at(*second), space, at(*second)).is_some()).collect()
    }

    #[test]
    fn a_segment_is_measured_after_releases_when_it_is_quiet_or_has_waited_long() {
        assert_eq!(due(Space::Enough, |second| usage(1 + second, 0)), [0; 0]);
        assert_eq!(due(Space::Enough, |second| usage(100 - second.min(5), second.min(5)))[0], 6);
        assert_eq!(due(Space::Enough, |second| usage(100 - second, second)), [31]);
        assert_eq!(due(Space::Low, |second| usage(100 - second, second))[..2], [2, 4]);
    }
}
