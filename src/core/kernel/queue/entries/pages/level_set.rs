//! The priority levels that a page has entries of.

/// A set of priority levels, one bit for each. The default has only level 0, like the pages of a queue without priorities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelSet(pub [u64; 4]);

impl Default for LevelSet {
    fn default() -> LevelSet {
        LevelSet([1, 0, 0, 0])
    }
}

impl LevelSet {
    pub(crate) fn contains(self, level: u8) -> bool {
        self.0[usize::from(level / 64)] & 1 << (level % 64) != 0
    }

    pub(crate) fn iter(self) -> impl DoubleEndedIterator<Item = u8> {
        (0..=u8::MAX).filter(move |level| self.contains(*level))
    }
}

impl FromIterator<u8> for LevelSet {
    fn from_iter<I: IntoIterator<Item = u8>>(levels: I) -> LevelSet {
        let mut words = [0; 4];
        levels.into_iter().for_each(|level| words[usize::from(level / 64)] |= 1 << (level % 64));
        LevelSet(words)
    }
}
