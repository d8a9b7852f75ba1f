//! Consistent-hash exchanges. Each destination has points on a ring. A message goes to the destination of the
//! first point at or after the message's hash.
//!
//! A destination has [`POINTS_PER_WEIGHT`] points for each unit of its weight. Their positions depend only on
//! its name. So a new binding takes over only the keys next to its points, and a queue that is declared again
//! gets the same keys as before. If a destination has several bindings, the one with the highest weight
//! counts.

pub use crate::exchange_kind::MAX_WEIGHT;

use super::{Matches, Routable, Target};
use crate::topology::{BindingRecord, canonical};
use crate::value::Value;
use rpds::RedBlackTreeMapSync;
use std::ops::Bound;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Points for each unit of weight. With this number, the shares of equal weights differ by about 12 %.
const POINTS_PER_WEIGHT: u64 = 64;

/// For the limit on bindings, a unit of weight counts as this many bindings, because its points take as much
/// memory.
pub(crate) const BINDINGS_PER_WEIGHT: u64 = 16;

/// The weight that a binding key gives. `None` if it is not a number from 1 to [`MAX_WEIGHT`].
pub(crate) fn weight(key: &str) -> Option<u32> {
    key.parse().ok().filter(|weight| (1..=MAX_WEIGHT).contains(weight))
}

/// The ring of one exchange.
#[derive(Clone, Debug)]
pub(crate) struct Ring {
    /// The points, each with the number of bindings that put it there.
    points: RedBlackTreeMapSync<(u64, Target), u32>,
    /// The header to hash instead of the routing key.
    header: Option<Box<str>>,
}

impl Ring {
    pub(super) fn new(header: Option<&str>) -> Ring {
        Ring { points: RedBlackTreeMapSync::new_sync(), header: header.map(Box::from) }
    }

    pub(super) fn insert(&mut self, binding: &BindingRecord) {
        for point in points(binding) {
            let count = self.points.get(&point).copied().unwrap_or(0);
            self.points.insert_mut(point, count + 1);
        }
    }

    pub(super) fn remove(&mut self, binding: &BindingRecord) {
        for point in points(binding) {
            match self.points.get(&point).copied() {
                Some(count) if count > 1 => self.points.insert_mut(point, count - 1),
                _ => {
                    self.points.remove_mut(&point);
                }
            }
        }
    }

    pub(super) fn route<'t>(&'t self, message: &Routable<'_>, matches: &mut Matches<'t, '_>) {
        let hash = match &self.header {
            Some(header) => {
                matches.volatile = true;
                hash_value(message.reader.header(message.head, header).as_ref())
            }
            None => xxh3_64(message.keys.first().unwrap_or(&"").as_bytes()),
        };
        let from = (hash, Target::FIRST);
        let next =
            self.points.range((Bound::Included(&from), Bound::Unbounded)).map(|(point, _)| point).next();
        if let Some((_, target)) = next.or_else(|| self.points.first().map(|(point, _)| point)) {
            matches.add(target);
        }
    }
}

/// The hash of a header's value. Text and bytes have the same hash as an equal routing key, and a missing
/// header that of an empty one.
fn hash_value(value: Option<&Value>) -> u64 {
    match value {
        None => xxh3_64(b""),
        Some(value) => match value.as_bytes() {
            Some(bytes) => xxh3_64(bytes),
            None => {
                let mut bytes = Vec::new();
                canonical::value(&mut bytes, value);
                xxh3_64(&bytes)
            }
        },
    }
}

fn points(binding: &BindingRecord) -> impl Iterator<Item = (u64, Target)> + '_ {
    let kind = matches!(binding.target, Target::Exchange(_));
    let base = xxh3_64_with_seed(binding.destination.as_bytes(), kind.into());
    let count = u64::from(weight(&binding.key).unwrap_or(0)) * POINTS_PER_WEIGHT;
    (0..count).map(move |index| (xxh3_64_with_seed(&base.to_le_bytes(), index), binding.target.clone()))
}
