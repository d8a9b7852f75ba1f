//! A per-connection cache of recent routes, from `(exchange, key)` to queues.
//!
//! A lookup tries one slot of a hash table. The topology determines
//! whether a cached route is still valid. The table grows only for connections that use many keys.

use crate::queue::QueueCell;
use crate::topology::ExchangeCounters;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::topology::{RouteMemo, Topology};
use std::sync::Arc;

/// Room that a connection keeps for the list of counting routes.
const COUNTING_KEPT: usize = 8;

/// The smallest and the largest size of the table.
const SMALLEST: usize = 8;
const LARGEST: usize = 1024;
/// The routes of an exchange with at most this many bindings do not make the table grow beyond this size. In a larger one
/// they would leave the CPU's cache between their uses, and reading them would cost more than routing again.
const FEW_BINDINGS: usize = 64;

/// A cached route.
#[derive(Debug)]
pub(crate) struct Route {
    exchange: Box<str>,
    key: Box<str>,
    memo: RouteMemo,
    /// The queues; empty if messages reach none.
    pub(crate) cells: Box<[Arc<QueueCell>]>,
    /// The index of each queue's group in the batch with the number `batch`.
    pub(crate) groups: Vec<u32>,
    pub(crate) batch: u64,
    /// Messages of that batch that took this route.
    counted: Volume,
    figures: Arc<ExchangeCounters>,
}

impl Route {
    fn pass_count_on(&mut self) {
        if self.counted.messages > 0 {
            self.figures.count(std::mem::take(&mut self.counted), !self.cells.is_empty());
        }
    }

    /// Counts more messages of the current batch.
    #[inline]
    pub(crate) fn count(&mut self, volume: Volume) {
        self.counted += volume;
    }
}

/// The cached routes of a connection.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    table: Vec<Option<Box<Route>>>,
    /// The hash of each route in the table, so that a miss reads no route.
    hashes: Vec<u32>,
    /// The place of the route that was found or kept last.
    last: usize,
    /// Places of the routes that count messages of the current batch.
    counting: Vec<u16>,
}

impl RouteCache {
    /// The cached route for this exchange and key, if it still holds.
    #[inline]
    pub(crate) fn find(&mut self, topology: &Topology, exchange: &str, key: &str) -> Option<&mut Route> {
        let hash = hash_names(exchange, key);
        let place = self.place(hash);
        if self.hashes.get(place) != Some(&hash) || !is_for(self.table.get(place), exchange, key) {
            return None;
        }
        self.last = place;
        let route = self.table.get_mut(place)?.as_deref_mut()?;
        topology.memo_valid(exchange, key, &mut route.memo).then_some(route)
    }

    /// Let the latest route count messages of the current batch.
    pub(crate) fn begin_count(&mut self) {
        self.counting.push(self.last as u16);
    }

    /// Pass the counts of a batch that has ended to the exchanges.
    pub(crate) fn end_counts(&mut self) {
        for place in self.counting.drain(..) {
            if let Some(Some(route)) = self.table.get_mut(usize::from(place)) {
                route.pass_count_on();
            }
        }
        self.counting.shrink_to(COUNTING_KEPT);
    }

    /// Cache a route.
    pub(crate) fn keep(
        &mut self,
        topology: &Topology,
        (exchange, key): (&str, &str),
        memo: RouteMemo,
        cells: Vec<Arc<QueueCell>>,
        figures: Arc<ExchangeCounters>,
    ) {
        let hash = hash_names(exchange, key);
        let mut place = self.place(hash);
        // The default exchange has no explicit bindings, and searches all queues.
        let is_cheap = || {
            !exchange.is_empty()
                && topology.exchange(exchange).is_some_and(|it| it.binding_count() <= FEW_BINDINGS)
        };
        let may_grow = || self.table.len() < if is_cheap() { FEW_BINDINGS } else { LARGEST };
        if self.table.is_empty() || (self.table[place].is_some() && may_grow()) {
            self.end_counts();
            self.grow();
            place = self.place(hash);
        }
        (self.last, self.hashes[place]) = (place, hash);
        if let Some(before) = &mut self.table[place] {
            before.pass_count_on();
        }
        self.table[place] = Some(Box::new(Route {
            exchange: exchange.into(),
            key: key.into(),
            memo,
            groups: vec![0; cells.len()],
            cells: cells.into(),
            batch: 0,
            counted: Volume::default(),
            figures,
        }));
    }

    fn grow(&mut self) {
        let size = if self.table.is_empty() { SMALLEST } else { self.table.len() * 2 };
        let before = std::mem::take(&mut self.table);
        self.table.resize_with(size, || None);
        let hashes = std::mem::replace(&mut self.hashes, vec![0; size]);
        for (route, hash) in before.into_iter().zip(hashes).filter(|(route, _)| route.is_some()) {
            let place = self.place(hash);
            (self.table[place], self.hashes[place]) = (route, hash);
        }
    }

    fn place(&self, hash: u32) -> usize {
        // The table's size is a power of two, or zero.
        hash as usize & self.table.len().wrapping_sub(1)
    }
}

#[inline]
fn is_for(place: Option<&Option<Box<Route>>>, exchange: &str, key: &str) -> bool {
    match place {
        Some(Some(route)) => same_text(&route.key, key) && same_text(&route.exchange, exchange),
        _ => false,
    }
}

/// Compare short texts. An empty one is not worth the call to compare memory.
#[inline]
fn same_text(left: &str, right: &str) -> bool {
    left.len() == right.len() && (left.is_empty() || left == right)
}

fn hash_names(exchange: &str, key: &str) -> u32 {
    let hash = hash_bytes(hash_bytes(0, exchange.as_bytes()), key.as_bytes());
    // The last bytes of a key affect only the highest bits, and the table uses the lowest.
    (hash >> 32) as u32 ^ (hash >> 54) as u32
}

/// Multiply and rotate over eight bytes at a time: enough to spread keys over a table.
fn hash_bytes(seed: u64, bytes: &[u8]) -> u64 {
    let step = |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(0x517C_C1B7_2722_0A95);
    let mut hash = step(seed, bytes.len() as u64);
    for chunk in bytes.as_chunks().0 {
        hash = step(hash, u64::from_le_bytes(*chunk));
    }
    let short = || bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
    step(hash, bytes.last_chunk().map_or_else(short, |tail| u64::from_le_bytes(*tail)))
}
