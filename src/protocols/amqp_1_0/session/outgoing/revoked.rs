//! The deliveries that the broker has taken back before the client settled them.
//!
//! A transaction that settles one of them must not commit. Other settlements of unknown deliveries are harmless: they
//! are repeated, or concern messages that needed no settlement.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Beyond this number, the oldest ranges are joined. That can fail a commit needlessly, but forgets no delivery.
const MAX_RANGES: usize = 256;

/// A set of tags, as the first and the last tag of disjoint ranges.
#[derive(Default)]
pub(super) struct RevokedTags(BTreeMap<u64, u64>);

impl RevokedTags {
    pub(super) fn insert(&mut self, tag: u64) {
        match self.0.range_mut(..=tag).next_back() {
            Some((_, last)) if tag <= *last + 1 => *last = tag.max(*last),
            _ => _ = self.0.insert(tag, tag),
        }
        if self.0.len() > MAX_RANGES
            && let (Some((first, _)), Some((_, last))) = (self.0.pop_first(), self.0.pop_first())
        {
            self.0.insert(first, last);
        }
    }

    pub(super) fn overlaps(&self, tags: &RangeInclusive<u64>) -> bool {
        self.0.range(..=tags.end()).next_back().is_some_and(|(_, last)| last >= tags.start())
    }
}

#[cfg(test)]
mod tests {
    use super::{MAX_RANGES, RevokedTags};

    #[test]
    fn the_set_is_bounded_and_forgets_no_tag() {
        let mut revoked = RevokedTags::default();
        let tags = || (3..3000).filter(|tag| tag % 3 != 2);
        tags().for_each(|tag| revoked.insert(tag));
        assert_eq!(revoked.0.len(), MAX_RANGES);
        assert!(tags().all(|tag| revoked.overlaps(&(tag..=tag))));
        assert!([1..=2, 2996..=2996, 2999..=4000].iter().all(|tags| !revoked.overlaps(tags)));
    }
}
