//! Sets of sequence numbers, as ranges. Numbers wrap around, so their order follows serial arithmetic (RFC
//! 1982).

use super::DecodeError;

/// The size of an encoded range, in bytes.
const RANGE: usize = 8;
/// The most ranges of a set. Its length has two bytes.
const RANGES_MAX: usize = (u16::MAX as usize) / RANGE;

/// The number closest to `near` whose lower 32 bits are `number`; `None` if that is below 0. Numbers wrap
/// around in the protocol, but are counted in 64 bits here.
#[must_use]
pub fn extend(near: u64, number: u32) -> Option<u64> {
    let distance = number.wrapping_sub(near as u32).cast_signed();
    near.checked_add_signed(distance.into())
}

/// An encoded set, whose ranges are complete and not inverted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SequenceSet<'a>(&'a [u8]);

impl<'a> SequenceSet<'a> {
    /// Checks an encoded set.
    ///
    /// # Errors
    /// [`DecodeError::SequenceSetLength`], [`DecodeError::InvertedRange`].
    pub fn new(bytes: &'a [u8]) -> Result<SequenceSet<'a>, DecodeError> {
        if !bytes.len().is_multiple_of(RANGE) {
            return Err(DecodeError::SequenceSetLength(bytes.len()));
        }
        let set = SequenceSet(bytes);
        match set.ranges().find(|(first, last)| last.wrapping_sub(*first) > i32::MAX.cast_unsigned()) {
            Some((first, last)) => Err(DecodeError::InvertedRange { first, last }),
            None => Ok(set),
        }
    }

    /// The first and last number of each range, in their encoded order.
    pub fn ranges(self) -> impl Iterator<Item = (u32, u32)> + 'a {
        self.0.as_chunks::<RANGE>().0.iter().map(|range| {
            let number = |at: usize| {
                range[at..].first_chunk().map_or(0, |number: &[u8; 4]| u32::from_be_bytes(*number))
            };
            (number(0), number(4))
        })
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The encoded set, without its length.
    #[must_use]
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }
}

/// A set that is being built.
#[derive(Clone, Debug, Default)]
pub struct SequenceSetBuffer(Vec<u8>);

impl SequenceSetBuffer {
    /// The set of these ranges.
    #[cfg(test)]
    #[track_caller]
    pub(crate) fn of(ranges: &[(u32, u32)]) -> SequenceSetBuffer {
        let mut set = SequenceSetBuffer::default();
        ranges.iter().for_each(|(first, last)| assert!(set.push(*first, *last), "they fit"));
        set
    }

    /// Adds a range; false if the set is full.
    pub fn push(&mut self, first: u32, last: u32) -> bool {
        if self.0.len() >= RANGES_MAX * RANGE {
            return false;
        }
        self.0.extend_from_slice(&first.to_be_bytes());
        self.0.extend_from_slice(&last.to_be_bytes());
        true
    }

    /// The set built so far.
    #[must_use]
    pub fn as_set(&self) -> SequenceSet<'_> {
        SequenceSet(&self.0)
    }
}
