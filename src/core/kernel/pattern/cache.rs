//! Limits the total memory of compiled patterns.
//!
//! Each pattern has a [`Slot`] for its matcher, which is compiled on first use. The [`Cache`] records the memory of all
//! slots, and empties the oldest when the total exceeds its limit. An empty slot is filled again by the next search, so no
//! result depends on the cache. A search locks the cache only if its matcher is new or has grown.

use super::matcher::Matcher;
use super::{Syntax, TooManySteps};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// A pattern's matcher, with the bytes that the cache has recorded for it.
pub(super) type Slot = Mutex<Option<(Matcher, usize)>>;

pub(super) struct Cache {
    max_bytes: usize,
    charges: Mutex<Charges>,
}

/// The recorded memory, oldest first. A charge can outlast its matcher, so the total is an upper bound.
struct Charges {
    queue: VecDeque<(Weak<Slot>, usize)>,
    total: usize,
}

/// No thread holds two of these locks at once.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cache {
    pub(super) const fn new(max_bytes: usize) -> Cache {
        Cache { max_bytes, charges: Mutex::new(Charges { queue: VecDeque::new(), total: 0 }) }
    }

    /// Searches a name with the matcher in `slot`, which belongs to `syntax`.
    pub(super) fn search(&self, syntax: &Syntax, slot: &Arc<Slot>, name: &str) -> Result<bool, TooManySteps> {
        let mut content = lock(slot);
        if content.is_none() {
            *content = Matcher::new(syntax).map(|matcher| (matcher, 0));
        }
        let (matcher, charged) = content.as_mut().ok_or(TooManySteps)?;
        let (found, bytes) = (matcher.is_found_in(name), matcher.bytes());
        if bytes > *charged {
            // The margin covers spare capacity, and lets a matcher grow without a charge for each search.
            let added = bytes + bytes / 2 - *charged;
            *charged += added;
            drop(content);
            self.charge(slot, added);
        }
        found
    }

    fn charge(&self, slot: &Arc<Slot>, bytes: usize) {
        let (mut charges, mut evicted) = (lock(&self.charges), Vec::new());
        charges.queue.push_back((Arc::downgrade(slot), bytes));
        charges.total += bytes;
        while charges.total > self.max_bytes
            && let Some((oldest, freed)) = charges.queue.pop_front()
        {
            charges.total -= freed;
            evicted.extend(oldest.upgrade());
        }
        drop(charges);
        for slot in evicted {
            *lock(&slot) = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Pattern;
    use super::*;

    fn bytes(pattern: &Pattern) -> usize {
        lock(&pattern.slot).as_ref().map_or(0, |(matcher, _)| matcher.bytes())
    }

    #[test]
    fn many_large_patterns_stay_within_the_limit_and_keep_their_results() {
        let cache = Cache::new(1 << 20);
        let patterns = Vec::from_iter((0..24).map(|number| {
            let tail = [r"\w{3}", "[ab]{3,2000}", "(?!c)[ab]{3}"][number % 3];
            Pattern::new(&format!("^{number}-{tail}$"), 256 << 10, false).unwrap()
        }));
        assert_eq!(patterns.iter().map(bytes).sum::<usize>(), 0);
        for (number, pattern) in patterns.iter().enumerate().cycle().take(48) {
            let search = |name: &str| cache.search(&pattern.syntax, &pattern.slot, name);
            assert_eq!((search(&format!("{number}-aba")), search("0-ab")), (Ok(true), Ok(false)));
            assert!((1..=1 << 20).contains(&patterns.iter().map(bytes).sum::<usize>()));
        }
        assert_eq!(bytes(&patterns[0]), 0);
    }

    #[test]
    fn scratch_memory_is_small_for_many_states_and_many_groups() {
        for text in ["a[ab]{20}c".to_owned(), format!(r"\b{}c", "(a)".repeat(1000))] {
            let pattern = Pattern::new(&text, 256 << 10, false).unwrap();
            for number in 0..500_u64 {
                let bits = format!("{:b}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                assert_eq!(pattern.is_found_in(&bits.replace('0', "a").replace('1', "b")), Ok(false));
                assert!(bytes(&pattern) < 256 << 10);
            }
        }
    }
}
