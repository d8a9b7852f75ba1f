//! Replaces what the operating system gives a broker, so that the unchanged product is deterministic and measurable. The
//! replacements are global, so each plan runs in a process of its own. See docs/decisions/0058-whole-broker-simulation.md.
//!
//! - `allocator`: counts the heap of each simulated process.
//! - `libc_calls`: the clocks and the random numbers.

mod allocator;
mod libc_calls;

pub use allocator::Account;
use allocator::Counting;
pub use libc_calls::{advance_to, now, set_clock_error, simulate, without_time};

#[global_allocator]
pub static HEAP: Counting = Counting::new();

/// Does work whose memory belongs to no broker, such as that of a disk or a socket.
pub fn uncharged<R>(work: impl FnOnce() -> R) -> R {
    HEAP.charge(Account::UNCHARGED, work)
}
