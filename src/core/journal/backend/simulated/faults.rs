//! Faults, random numbers and a list of operations for the simulated disk.

/// Random numbers by SplitMix64. The same seed gives the same numbers everywhere.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// The numbers of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number below `bound`, which is not 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    /// True once in `times` on average.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }
}

/// What goes wrong, and when. All counts start now.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// One in this many writes is incomplete; 0 is none.
    pub short_write_one_in: u64,
    /// After this many writes, one fails with EIO.
    pub failing_write: Option<u64>,
    /// After this many reads, one fails with EIO.
    pub failing_read: Option<u64>,
    /// After this many syncs, one fails with EIO.
    pub failing_sync: Option<u64>,
    /// After this many writes, syncs and changes of names, the power is off, and everything fails.
    pub power_off_after: Option<u64>,
    /// Syncs report success and do nothing. No journal survives this; it tests the tests.
    pub lying_sync: bool,
}

/// An operation on the disk. Tests check the order of operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskOperation {
    /// Bytes were written to a file. Files are identified by number.
    Written {
        /// The number of the file.
        file: u64,
        /// Where the bytes were written.
        offset: u64,
        /// The number of bytes.
        length: u64,
    },
    /// A file was synced.
    Synced {
        /// The number of the file.
        file: u64,
    },
    /// The names were synced.
    FolderSynced,
}
