//! A map from numbers to items, for numbers that are added and mostly removed in ranges.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Items in runs of consecutive numbers, so that the cost of the tree is paid per run and not per item.
#[derive(Debug)]
pub(crate) struct Numbered<T> {
    /// By their first number. No run is empty.
    runs: BTreeMap<u64, Vec<T>>,
}

impl<T> Default for Numbered<T> {
    fn default() -> Self {
        Numbered { runs: BTreeMap::new() }
    }
}

impl<T> Numbered<T> {
    /// Adds items with consecutive numbers from `first` on. None of these numbers may be in use.
    pub(crate) fn insert(&mut self, first: u64, items: Vec<T>) {
        if !items.is_empty() {
            self.runs.insert(first, items);
        }
    }

    /// The lowest number.
    pub(crate) fn first(&self) -> Option<u64> {
        self.runs.keys().next().copied()
    }

    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        let (first, run) = self.runs.range(..=number).next_back()?;
        run.get(usize::try_from(number - first).ok()?)
    }

    /// Removes the items with these numbers, and returns them in order.
    pub(crate) fn take(&mut self, numbers: RangeInclusive<u64>) -> Vec<T> {
        self.split_before(*numbers.start());
        self.split_before(numbers.end().saturating_add(1));
        let mut runs = self.runs.extract_if(numbers, |_, _| true).map(|(_, run)| run);
        let mut taken = runs.next().unwrap_or_default();
        taken.extend(runs.flatten());
        taken
    }

    fn split_before(&mut self, number: u64) {
        if let Some((first, run)) = self.runs.range_mut(..number).next_back()
            && number - first < run.len() as u64
        {
            let tail = run.split_off((number - first) as usize);
            // The first part may wait for much longer than the second.
            run.shrink_to_fit();
            self.runs.insert(number, tail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_two_ranges_take_exactly_their_items() {
        let ranges = || (0..12).flat_map(|from| (from..12).chain([u64::MAX]).map(move |to| from..=to));
        for (one, other) in ranges().flat_map(|one| ranges().map(move |other| (one.clone(), other))) {
            let (mut numbered, mut model) = (Numbered::default(), Vec::new());
            for run in [1..5, 5..6, 6..6, 8..11] {
                numbered.insert(run.start, run.clone().collect());
                model.extend(run);
            }
            for numbers in [one.clone(), other.clone()] {
                let expected: Vec<u64> = model.extract_if(.., |number| numbers.contains(number)).collect();
                assert_eq!(numbered.take(numbers), expected, "{one:?} and {other:?}");
                assert_eq!(numbered.first(), model.first().copied());
                assert!((0..12).filter_map(|number| numbered.get(number)).eq(&model));
                assert!(numbered.runs.values().flatten().eq(&model));
            }
        }
    }
}
