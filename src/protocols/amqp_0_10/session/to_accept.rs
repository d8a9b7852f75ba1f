//! The peer's transfers that require an accept, kept as ranges of numbers until they are complete.

use super::Completed;
use crate::codec::SequenceSetBuffer;

/// Transfers that wait for their acceptance.
#[derive(Debug, Default)]
pub(crate) struct ToAccept {
    /// The first and last number of each range, in order of arrival.
    ranges: Vec<(u64, u64)>,
}

impl ToAccept {
    /// Adds a transfer. Numbers only rise.
    #[inline]
    pub(crate) fn push(&mut self, number: u64) {
        match self.ranges.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => self.ranges.push((number, number)),
        }
    }

    /// Takes the completed transfers, as many as fit into a set.
    pub(crate) fn take_complete(&mut self, completed: &Completed) -> SequenceSetBuffer {
        let mut accepted = SequenceSetBuffer::default();
        let mut left = Vec::new();
        for (first, last) in std::mem::take(&mut self.ranges) {
            completed.split(first, last, |first, last, complete| {
                if !(complete && accepted.push(first as u32, last as u32)) {
                    left.push((first, last));
                }
            });
        }
        self.ranges = left;
        accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_transfers_are_accepted_together() {
        let (mut completed, mut to_accept) = (Completed::default(), ToAccept::default());
        (0..8).for_each(|_| to_accept.push(completed.next()));
        let mut accepted = |complete: &[u64]| -> Vec<(u32, u32)> {
            complete.iter().for_each(|number| completed.complete(*number));
            to_accept.take_complete(&completed).as_set().ranges().collect()
        };
        assert_eq!(accepted(&[]), []);
        assert_eq!(accepted(&[0, 1, 4]), [(0, 1), (4, 4)], "what is between them is not");
        assert_eq!(accepted(&[2, 6]), [(2, 2), (6, 6)]);
        assert_eq!(accepted(&[3, 5, 7]), [(3, 3), (5, 5), (7, 7)]);
        assert_eq!(accepted(&[]), []);
    }
}
