//! An ordered set for sequences that are mostly close together, such as those of a backlog that dispatch has to skip.

use crate::ids::Sequence;
use std::collections::BTreeMap;

const WIDTH: u64 = u64::BITS as u64;

/// Each word has the bits of 64 consecutive sequences. No word is zero.
#[derive(Debug, Default)]
pub(crate) struct SequenceSet {
    words: BTreeMap<u64, u64>,
    len: usize,
}

fn split(sequence: Sequence) -> (u64, u64) {
    (sequence.0 / WIDTH, 1 << (sequence.0 % WIDTH))
}

impl SequenceSet {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The approximate size in bytes. The nodes of a tree are about half full.
    pub(crate) fn memory(&self) -> usize {
        self.words.len() * 2 * size_of::<(u64, u64)>()
    }

    /// Returns whether the sequence is new.
    pub(crate) fn insert(&mut self, sequence: Sequence) -> bool {
        let (number, bit) = split(sequence);
        let word = self.words.entry(number).or_default();
        let is_new = *word & bit == 0;
        *word |= bit;
        self.len += usize::from(is_new);
        is_new
    }

    /// Returns whether the set had the sequence.
    pub(crate) fn remove(&mut self, sequence: Sequence) -> bool {
        let (number, bit) = split(sequence);
        let Some(word) = self.words.get_mut(&number).filter(|word| **word & bit != 0) else { return false };
        *word &= !bit;
        if *word == 0 {
            self.words.remove(&number);
        }
        self.len -= 1;
        true
    }

    /// The sequences from this one on, in order.
    pub(crate) fn starting_at(&self, first: Sequence) -> impl Iterator<Item = Sequence> {
        let (first_number, first_bit) = split(first);
        self.words.range(first_number..).flat_map(move |(&number, &word)| {
            let wanted = if number == first_number { word & !(first_bit - 1) } else { word };
            let rests = std::iter::successors(Some(wanted), |rest| Some(rest & rest.wrapping_sub(1)));
            rests
                .take_while(|rest| *rest != 0)
                .map(move |rest| Sequence(number * WIDTH + u64::from(rest.trailing_zeros())))
        })
    }

    #[inline]
    pub(crate) fn first(&self) -> Option<Sequence> {
        self.words
            .first_key_value()
            .map(|(number, word)| Sequence(number * WIDTH + u64::from(word.trailing_zeros())))
    }

    pub(crate) fn last(&self) -> Option<Sequence> {
        self.words.last_key_value().map(|(number, word)| Sequence(number * WIDTH + u64::from(word.ilog2())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn it_equals_an_ordinary_set(steps in prop::collection::vec((any::<bool>(), 0..260_u64), 0..200)) {
            let (mut set, mut model) = (SequenceSet::default(), BTreeSet::new());
            for (is_added, number) in steps {
                // The highest sequences are included.
                let sequence = Sequence(number.wrapping_sub(70));
                match is_added {
                    true => prop_assert_eq!(set.insert(sequence), model.insert(sequence)),
                    false => prop_assert_eq!(set.remove(sequence), model.remove(&sequence)),
                }
                prop_assert!(set.starting_at(sequence).eq(model.range(sequence..).copied()));
                prop_assert_eq!((set.len(), set.first(), set.last()), (model.len(), model.first().copied(), model.last().copied()));
            }
        }
    }
}
