//! Modulus-hash exchanges: the hash of the routing key, modulo the number of destinations, chooses one destination.
//! Binding keys are ignored.

use super::{Matches, Routable, Target};
use crate::topology::BindingRecord;
use rpds::RedBlackTreeMapSync;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_64;

/// The destinations of one exchange.
#[derive(Clone, Debug, Default)]
pub(crate) struct Modulus {
    /// The number of bindings of each destination. The order is by name, so that a key keeps its destination after a
    /// restart, and after the queues are declared again.
    destinations: RedBlackTreeMapSync<(Arc<str>, Target), u32>,
    /// The destinations by index. The first message after a change builds it, so that many bindings take linear time.
    table: OnceLock<Arc<[Target]>>,
}

impl Modulus {
    pub(super) fn insert(&mut self, binding: &BindingRecord) {
        let key = (Arc::clone(&binding.destination), binding.target.clone());
        let count = self.destinations.get(&key).copied().unwrap_or(0);
        self.destinations.insert_mut(key, count + 1);
        self.table.take();
    }

    pub(super) fn remove(&mut self, binding: &BindingRecord) {
        let key = (Arc::clone(&binding.destination), binding.target.clone());
        match self.destinations.get(&key).copied() {
            Some(count) if count > 1 => self.destinations.insert_mut(key, count - 1),
            _ => drop(self.destinations.remove_mut(&key)),
        }
        self.table.take();
    }

    pub(super) fn route<'t>(&'t self, message: &Routable<'_>, matches: &mut Matches<'t, '_>) {
        let table =
            self.table.get_or_init(|| self.destinations.keys().map(|(_, target)| target.clone()).collect());
        let hash = xxh3_64(message.keys.first().unwrap_or(&"").as_bytes());
        if let Some(index) = hash.checked_rem(table.len() as u64) {
            matches.add(&table[index as usize]);
        }
    }
}
