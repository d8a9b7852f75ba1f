//! The wire form of a queue's statistics.

use crate::queue::{Arrivals, Figures, RareCounters};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The position of `Figures::oldest_ready`, which follows the [`fields`].
const OLDEST_READY: usize = 34;
/// The position of the [`later_fields`].
const LATER: usize = 35;
/// The position of two lists: the summary of the [`Arrivals`], and the standbys of a stream. Each begins with its length
/// plus 1, or is a single 0 if it is unknown.
const LISTS: usize = 46;

/// The values in the order of [`fields`]. A reader ignores values that it does not know, and keeps those that
/// the sender does not have.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Statistics(Vec<u64>);

impl Statistics {
    pub(crate) fn of(figures: &Figures) -> Statistics {
        let arrivals = figures.arrivals.lock().clone();
        let oldest_ready = figures.oldest_ready.load(Ordering::Relaxed);
        let standbys = figures.has_rare().then(|| figures.rare().stream.standbys.lock().clone());
        let lists = [arrivals.map(|it| it.summary(oldest_ready)), standbys.filter(|it| !it.is_empty())];
        let last = last_fields(figures.rare()).map(|field| field.load(Ordering::Relaxed));
        let listed = lists.len() + lists.iter().flatten().map(Vec::len).sum::<usize>();
        let mut values = Vec::with_capacity(LISTS + listed + last.len());
        values.extend(fields(figures, figures.rare()).map(|field| field.load(Ordering::Relaxed)));
        values.push(oldest_ready.into());
        values.extend(later_fields(figures.rare()).map(|field| field.load(Ordering::Relaxed)));
        for list in lists {
            values.push(list.as_ref().map_or(0, |it| it.len() as u64 + 1));
            values.extend(list.unwrap_or_default());
        }
        values.extend(last);
        Statistics(values)
    }

    /// Updates the statistics of the queue's proxy.
    pub(crate) fn store_in(&self, figures: &Figures) {
        let mut rest = self.0.get(LISTS..).unwrap_or_default();
        let (arrivals, standbys) = (take_list(&mut rest), take_list(&mut rest));
        let store = |rare: &RareCounters| {
            fields(figures, rare)
                .zip(&self.0)
                .chain(later_fields(rare).into_iter().zip(self.0.iter().skip(LATER)))
                .chain(last_fields(rare).into_iter().zip(rest))
                .for_each(|(field, value)| field.store(*value, Ordering::Relaxed));
        };
        // A proxy also allocates its rare counters only when it needs them.
        let received = RareCounters::default();
        store(&received);
        if figures.has_rare() || standbys.is_some() || !are_zero(&received) {
            let rare = figures.rare_for_update();
            store(rare);
            *rare.stream.standbys.lock() = standbys.unwrap_or_default().to_vec();
        }
        let oldest_ready = self.0.get(OLDEST_READY).map_or(0, |it| *it as u32);
        // A new leader reports no age until its first sample, for which it needs the arrivals of its proxy.
        let is_known = arrivals.is_some() || oldest_ready != 0 || figures.depth.get().messages == 0;
        if is_known {
            figures.oldest_ready.store(oldest_ready, Ordering::Relaxed);
            *figures.arrivals.lock() = arrivals.map(Arrivals::from_summary);
        }
    }
}

/// Removes one of the [`LISTS`] from the front.
fn take_list<'a>(values: &mut &'a [u64]) -> Option<&'a [u64]> {
    let length = usize::try_from(values.split_off_first()?.checked_sub(1)?).ok()?;
    values.split_off(..length)
}

fn are_zero(rare: &RareCounters) -> bool {
    static ZERO: LazyLock<Figures> = LazyLock::new(Figures::default);
    let mut all = fields(&ZERO, rare).chain(later_fields(rare)).chain(last_fields(rare));
    all.all(|it| it.load(Ordering::Relaxed) == 0)
}

/// The statistics that follow the [`LISTS`].
fn last_fields(rare: &RareCounters) -> [&AtomicU64; 2] {
    [&rare.expiring, &rare.prepared_bytes]
}

fn later_fields(rare: &RareCounters) -> [&AtomicU64; 11] {
    let stream = &rare.stream;
    [
        &rare.delayed,
        &rare.next_due,
        &rare.forgotten_ids,
        &stream.first_offset,
        &stream.next_offset,
        &stream.oldest,
        &stream.skipped,
        &rare.duplicates,
        &rare.duplicates_of_held,
        &rare.timed_out,
        &rare.ignored_acknowledgements,
    ]
}

/// The statistics that other nodes receive. Add new ones to the [`last_fields`].
fn fields<'a>(all: &'a Figures, rare: &'a RareCounters) -> impl Iterator<Item = &'a AtomicU64> {
    let left = &rare.unconsumed;
    let held = [&all.ready, &all.ready_bytes, &all.unsettled, &all.unsettled_bytes, &all.consumers];
    let sent = [&all.published, &all.delivered, &all.to_acknowledge, &all.accepted, &all.redelivered];
    let more = [&all.memory, &all.returned, &all.entered_bytes, &left.exhausted, &left.dead_lettered];
    let dropped = [&left.rejected, &left.purged, &left.refused, &left.expired, &left.displaced];
    let volumes = [&all.depth, &all.recovered, &rare.transacted_in, &rare.transacted_out];
    let volumes = volumes.into_iter().flat_map(|volume| [&volume.messages, &volume.bytes]);
    let rare = [&rare.replaced, &rare.moved, &rare.browsed, &rare.acquired, &all.served];
    [held, sent, more, dropped].into_iter().flatten().chain(volumes).chain(rare).chain([&all.unstored_bytes])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_reaches_a_proxy_alone_and_can_return_to_zero() {
        let zeros = Statistics::of(&Figures::default());
        for position in 0..LISTS {
            let (proxy, mut sent) = (Figures::default(), Statistics(zeros.0.clone()));
            zeros.store_in(&proxy);
            assert!(!proxy.has_rare());
            for value in [7, 0] {
                sent.0[position] = value;
                sent.store_in(&proxy);
                assert_eq!(Statistics::of(&proxy).0, sent.0);
                assert_eq!(Statistics::of(&Figures::default()).0, zeros.0);
            }
        }
    }

    /// `Record::Figures` sends the statistics as a bare list, so their order is part of the cluster format.
    #[test]
    fn statistics_keep_their_positions_on_a_link() {
        let all = Figures::default();
        Statistics(Vec::from_iter((1..=46).chain([3, 70, 80, 2, 90, 91, 92, 99]))).store_in(&all);
        let (left, rare) = (&all.rare().unconsumed, all.rare());
        let first = [
            &[&all.ready, &all.ready_bytes, &all.unsettled, &all.unsettled_bytes, &all.consumers][..],
            &[&all.published, &all.delivered, &all.to_acknowledge, &all.accepted, &all.redelivered],
            &[&all.memory, &all.returned, &all.entered_bytes, &left.exhausted, &left.dead_lettered],
            &[&left.rejected, &left.purged, &left.refused, &left.expired, &left.displaced],
            &[&all.depth.messages, &all.depth.bytes, &all.recovered.messages, &all.recovered.bytes],
            &[&rare.transacted_in.messages, &rare.transacted_in.bytes],
            &[&rare.transacted_out.messages, &rare.transacted_out.bytes],
            &[&rare.replaced, &rare.moved, &rare.browsed, &rare.acquired, &all.served],
        ];
        let found: Vec<u64> = first.concat().iter().map(|value| value.load(Ordering::Relaxed)).collect();
        assert_eq!(found, Vec::from_iter(1..=33));
        assert_eq!(Statistics::of(&all).0[..33], found);
        assert_eq!(all.unstored_bytes.load(Ordering::Relaxed), 34);
        assert_eq!(Statistics::of(&all).0[34..], Vec::from_iter((35..=46).chain([3, 70, 80, 2, 90, 91, 92])));
    }
}
