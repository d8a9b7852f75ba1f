//! Random exchanges: the message's seed chooses one binding. All have the same chance.

use super::{Matches, Target};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// One target for each binding, sorted. So the choice does not depend on the order in which the bindings were
/// made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Random(Arc<[Target]>);

impl Random {
    pub(super) fn insert(&mut self, target: &Target) {
        let at = self.0.partition_point(|other| other < target);
        let (before, after) = self.0.split_at(at);
        self.0 = before.iter().chain(std::iter::once(target)).chain(after).cloned().collect();
    }

    pub(super) fn remove(&mut self, target: &Target) {
        if let Ok(at) = self.0.binary_search(target) {
            let (before, after) = self.0.split_at(at);
            self.0 = before.iter().chain(&after[1..]).cloned().collect();
        }
    }

    pub(super) fn route<'t>(&'t self, exchange: &str, seed: u64, matches: &mut Matches<'t, '_>) {
        matches.volatile = true;
        // The hash includes the exchange's name, so that two random exchanges in a row choose independently.
        let number = u128::from(xxh3_64_with_seed(exchange.as_bytes(), seed));
        // The upper half of the product is a number below the length.
        let at = (number * self.0.len() as u128) >> 64;
        if let Some(target) = usize::try_from(at).ok().and_then(|at| self.0.get(at)) {
            matches.add(target);
        }
    }
}
