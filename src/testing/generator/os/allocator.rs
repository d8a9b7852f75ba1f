//! An allocator that charges each block to the simulated process that has allocated it.

#![expect(unsafe_code, reason = "an allocator cannot be written in safe Rust")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};

const ACCOUNTS: usize = 1 << u8::BITS;

/// The owner of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account(u8);

impl Account {
    pub const UNCHARGED: Account = Account(0);
}

/// Appends the owner to each block of the system's allocator, because anybody may free the block.
pub struct Counting {
    current: AtomicU8,
    last_opened: AtomicU8,
    used: [AtomicU64; ACCOUNTS],
    peak: [AtomicU64; ACCOUNTS],
}

/// The bytes that glibc takes for a block.
fn cost(size: usize) -> u64 {
    ((size + 8 + 15) & !15).max(32) as u64
}

impl Counting {
    pub const fn new() -> Counting {
        Counting {
            current: AtomicU8::new(0),
            last_opened: AtomicU8::new(0),
            used: [const { AtomicU64::new(0) }; ACCOUNTS],
            peak: [const { AtomicU64::new(0) }; ACCOUNTS],
        }
    }

    /// Opens the account of a new process. A plan has far fewer processes than there are accounts.
    pub fn open_account(&self) -> Account {
        Account(self.last_opened.fetch_add(1, Relaxed) + 1)
    }

    /// Charges what any thread allocates during `work`. The simulation runs one thread at a time.
    pub fn charge<R>(&self, account: Account, work: impl FnOnce() -> R) -> R {
        let before = self.current.swap(account.0, Relaxed);
        let result = work();
        self.current.store(before, Relaxed);
        result
    }

    pub fn used(&self, account: Account) -> u64 {
        self.used[usize::from(account.0)].load(Relaxed)
    }

    pub fn peak(&self, account: Account) -> u64 {
        self.peak[usize::from(account.0)].load(Relaxed)
    }

    /// # Safety
    /// `block` is null, or has more than `size` bytes.
    unsafe fn add(&self, block: *mut u8, size: usize) -> *mut u8 {
        if block.is_null() {
            return block;
        }
        let owner = self.current.load(Relaxed);
        // SAFETY: the block has this byte.
        unsafe { block.add(size).write(owner) };
        if owner != Account::UNCHARGED.0 {
            let (owner, cost) = (usize::from(owner), cost(size));
            self.peak[owner].fetch_max(self.used[owner].fetch_add(cost, Relaxed) + cost, Relaxed);
        }
        block
    }

    fn subtract(&self, owner: u8, size: usize) {
        if owner != Account::UNCHARGED.0 {
            self.used[usize::from(owner)].fetch_sub(cost(size), Relaxed);
        }
    }
}

/// Nothing allocates nearly `isize::MAX` bytes. If it did, the owner would not fit, so the process ends.
fn with_owner(size: usize, align: usize) -> Layout {
    Layout::from_size_align(size + 1, align).unwrap_or_else(|_| std::process::abort())
}

// SAFETY: every call goes to `System`, with a layout that is one byte longer. Callers never see that byte.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the layout is not empty, and has room for the owner.
        unsafe { self.add(System.alloc(with_owner(layout.size(), layout.align())), layout.size()) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        unsafe { self.add(System.alloc_zeroed(with_owner(layout.size(), layout.align())), layout.size()) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block comes from this allocator, so it has the longer layout and an owner.
        unsafe {
            self.subtract(block.add(layout.size()).read(), layout.size());
            System.dealloc(block, with_owner(layout.size(), layout.align()));
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as in `dealloc` for the old block, and as in `alloc` for the new one.
        unsafe {
            let (owner, longer) = (block.add(layout.size()).read(), with_owner(size, layout.align()));
            let moved = System.realloc(block, with_owner(layout.size(), layout.align()), longer.size());
            if !moved.is_null() {
                self.subtract(owner, layout.size());
            }
            self.add(moved, size)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_credited_to_its_owner_whoever_frees_it() {
        let heap = Counting::new();
        let (first, second) = (heap.open_account(), heap.open_account());
        let layout = |size| Layout::from_size_align(size, 64).unwrap();
        // SAFETY: each block is used within its size, and is freed with its layout.
        unsafe {
            let block = heap.charge(first, || heap.alloc_zeroed(layout(1000)));
            block.write_bytes(7, 1000);
            assert_eq!((heap.used(first), block.addr() % 64), (1008, 0));
            let block = heap.charge(first, || heap.realloc(block, layout(1000), 5000));
            assert_eq!((heap.used(first), block.add(999).read()), (5008, 7));
            heap.charge(second, || heap.dealloc(block, layout(5000)));
        }
        assert_eq!((heap.used(first), heap.peak(first), heap.peak(second)), (0, 5008, 0));
    }
}
