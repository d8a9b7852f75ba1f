//! Limits the memory that the resources of one namespace take in the operator's caches.
//!
//! `trim` charges each resource before it is parsed. A resource that does not fit reaches the cache without its large
//! fields, and its controller reports it instead of applying it. Small resources always fit, so that a large neighbour
//! never affects them. Only a ResourceQuota limits their number.

use crate::error::Error;
use kube::{Resource, ResourceExt};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The annotation of a cached resource whose large fields are empty. It never exists in Kubernetes.
pub(super) const ABRIDGED: &str = "fairlead.dev/abridged";
/// The bytes of each resource that are not charged.
const FREE_BYTES: usize = 32 << 10;
/// The spare bytes that a refused resource needs. Without them, its next conditions could get it refused again.
const MARGIN_BYTES: usize = 16 << 10;

/// Identifies a resource.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

impl Key {
    /// BrokerClusters have a separate account, so that the queues next to one cannot stop its reconciliation.
    fn account(&self) -> (&str, bool) {
        (&self.namespace, self.kind == "BrokerCluster")
    }
}

#[derive(Clone, Copy)]
struct Charge {
    bytes: usize,
    is_admitted: bool,
}

type Charges = HashMap<Key, Charge>;

/// The large resources of all namespaces.
pub struct Budget {
    limit_mib: usize,
    charges: Mutex<Charges>,
}

/// Whether a cached resource lacks its large fields.
pub fn is_abridged(cached: &impl ResourceExt) -> bool {
    cached.annotations().contains_key(ABRIDGED)
}

impl Budget {
    /// Creates a budget of this many MiB per namespace.
    pub fn new(limit_mib: usize) -> Self {
        Self { limit_mib, charges: Mutex::default() }
    }

    /// Checks that a cached resource may be applied. A refused one is admitted if it fits now.
    ///
    /// # Errors
    /// The resource exceeds the budget of its namespace.
    pub fn check<K: Resource<DynamicType = ()>>(&self, cached: &K) -> Result<(), Error> {
        if !is_abridged(cached) {
            return Ok(());
        }
        let (kind, namespace) = (K::kind(&()).into_owned(), cached.namespace().unwrap_or_default());
        let (key, mut charges) = (Key { kind, namespace, name: cached.name_any() }, self.lock());
        if charges.get(&key).copied().is_some_and(|it| self.charge(&mut charges, key, it.bytes)) {
            return Ok(());
        }
        Err(Error::Unreadable(format!(
            "the large resources of this namespace need more than {} MiB of the operator's memory, so this one is not \
             applied: shrink or delete some of them, or increase the chart's operator.namespaceMemoryMiB",
            self.limit_mib
        )))
    }

    /// Releases the resources of a kind before they are listed again, because their deletions may have been missed.
    pub fn reset(&self, kind: &str, namespace: Option<&str>) {
        self.lock().retain(|key, _| key.kind != kind || namespace.is_some_and(|it| it != key.namespace));
    }

    /// Records the current size of a resource, and returns whether it fits.
    pub(super) fn admit(&self, key: Key, bytes: usize) -> bool {
        if bytes <= FREE_BYTES {
            self.release(&key);
            return true;
        }
        self.charge(&mut self.lock(), key, bytes - FREE_BYTES)
    }

    pub(super) fn release(&self, key: &Key) {
        self.lock().remove(key);
    }

    fn charge(&self, charges: &mut Charges, key: Key, bytes: usize) -> bool {
        let margin = if charges.remove(&key).is_some_and(|it| !it.is_admitted) { MARGIN_BYTES } else { 0 };
        let others = charges.iter().filter(|(other, it)| it.is_admitted && other.account() == key.account());
        let used: usize = others.map(|(_, it)| it.bytes).sum();
        let is_admitted = used + bytes + margin <= self.limit_mib.saturating_mul(1 << 20);
        charges.insert(key, Charge { bytes, is_admitted });
        is_admitted
    }

    fn lock(&self) -> MutexGuard<'_, Charges> {
        self.charges.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
