//! Memory for batches of publishes. A thread reuses it from one read to the next.

use fairlead_kernel::session::Publish;
use std::cell::Cell;

/// The largest batch of publishes. It is large enough to spread the cost of a lock, and small enough to stay
/// in the nearest cache.
pub const PUBLISH_BATCH: usize = 512;

thread_local! {
    static SPARE: Cell<Vec<Publish<'static>>> = const { Cell::new(Vec::new()) };
}

/// Returns an empty list that uses the memory of an earlier one.
pub fn borrow<'a>() -> Vec<Publish<'a>> {
    renew(SPARE.take())
}

/// Keeps the memory of a list for the next batch.
pub fn put_back(publishes: Vec<Publish<'_>>) {
    SPARE.set(renew(publishes));
}

/// Empties a list and changes its lifetime. The memory is kept, because a vector's own iterator is collected
/// into a vector of the same layout.
fn renew<'b>(mut publishes: Vec<Publish<'_>>) -> Vec<Publish<'b>> {
    publishes.clear();
    publishes.into_iter().map_while(|_| None).collect()
}
