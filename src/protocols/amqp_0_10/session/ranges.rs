//! Turns a set of sequence numbers into ascending ranges that do not touch, within limits.
//!
//! A set may name the same numbers thousands of times. These ranges name each only once.

use crate::codec::{SequenceSet, extend};

/// The numbers of `set` from `low` to just before `high`, as ranges with an exclusive end. Numbers wrap
/// around, so `near` says which ones are meant.
pub(crate) fn ranges(set: SequenceSet<'_>, near: u64, (low, high): (u64, u64)) -> Vec<(u64, u64)> {
    let within = |(first, last): (u32, u32)| {
        // There is nothing below 0, and the decoder has refused inverted ranges.
        let last = extend(near, last)?;
        let first = extend(near, first).filter(|first| *first <= last).unwrap_or(0);
        let (first, behind) = (first.max(low), last.saturating_add(1).min(high));
        (first < behind).then_some((first, behind))
    };
    let mut ranges: Vec<(u64, u64)> = set.ranges().filter_map(within).collect();
    if ranges.len() > 1 {
        ranges.sort_unstable();
        ranges.dedup_by(|next, before| {
            let joins = next.0 <= before.1;
            if joins {
                before.1 = before.1.max(next.1);
            }
            joins
        });
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::SequenceSetBuffer;

    #[track_caller]
    fn check(given: &[(u32, u32)], near: u64, bounds: (u64, u64), expect: &[(u64, u64)]) {
        let set = SequenceSetBuffer::of(given);
        assert_eq!(ranges(set.as_set(), near, bounds), expect);
    }

    #[test]
    fn each_number_is_named_once_and_within_bounds() {
        check(&[(5, 6), (0, 3), (2, 4)], 4, (1, 9), &[(1, 7)]);
        check(&[(0, 2), (4, 4)], 4, (0, 9), &[(0, 3), (4, 5)]);
        check(&[(0, i32::MAX.cast_unsigned()); 8000], 10, (3, 20), &[(3, 20)]);
        check(&[(7, 9)], 4, (0, 7), &[]);
    }

    #[test]
    fn numbers_wrap() {
        let behind = (1 << 32) + 2;
        check(&[(u32::MAX - 1, 1)], 1 << 32, (0, u64::MAX), &[((1 << 32) - 2, behind)]);
        check(&[(u32::MAX - 1, 1)], 0, (0, 9), &[(0, 2)]);
    }
}
