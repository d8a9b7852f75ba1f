//! The output buffer of a socket. Short pieces are copied together, long ones are shared.
//!
//! Adapters append bytes. The runtime writes the pieces with one vectored call, and says how many bytes were
//! written.

use crate::message::Body;
use bytes::Bytes;
use std::io::IoSlice;

/// Pieces of this length or more are shared instead of copied. Copying a shorter one costs less than an I/O
/// vector.
pub const SHARE_FROM: usize = 4096;
/// From this many written bytes on, they are dropped though others wait behind them.
const DROP_FROM: usize = 256 * 1024;

/// A queue of bytes. The caller limits it by [`Output::pending`].
#[derive(Debug, Default)]
pub struct Output {
    inline: Vec<u8>,
    /// Shared pieces, each with the number of inline bytes before it.
    shared: Vec<(usize, Bytes)>,
    /// Bytes of `inline` and `shared` that are not written yet.
    pending: usize,
    /// Bytes that are written.
    written: usize,
    /// Where the next write starts to look, so that it skips what is written.
    written_prefix: WrittenPrefix,
}

/// What is before the first shared piece that is not written whole.
#[derive(Clone, Copy, Debug, Default)]
struct WrittenPrefix {
    /// The number of shared pieces.
    shared: usize,
    /// Inline bytes.
    inline: usize,
    /// Bytes of both together.
    total: usize,
}

impl Output {
    /// Bytes that are not written yet.
    #[must_use]
    #[inline]
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Exchanges the buffer for copied bytes with an empty one. Does nothing while bytes are pending.
    #[inline]
    pub fn swap_buffer(&mut self, empty: &mut Vec<u8>) {
        debug_assert!(empty.is_empty());
        if self.pending == 0 {
            std::mem::swap(&mut self.inline, empty);
        }
    }

    /// Append by copying: `write` may only append to the vector.
    #[inline]
    pub fn inline(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let before = self.inline.len();
        write(&mut self.inline);
        self.pending += self.inline.len() - before;
    }

    /// Append shared bytes. Short ones are copied.
    pub fn share(&mut self, bytes: &Bytes) {
        self.pending += bytes.len();
        if bytes.len() < SHARE_FROM {
            self.inline.extend_from_slice(bytes);
        } else {
            self.shared.push((self.inline.len(), bytes.clone()));
        }
    }

    /// Append a message's body. Its long segments are shared.
    #[inline]
    pub fn put_body(&mut self, body: Body<'_>) {
        match body {
            Body::Slice(bytes) => self.inline(|out| out.extend_from_slice(bytes)),
            Body::Segments(segments) => segments.iter().for_each(|segment| self.share(segment)),
        }
    }

    /// Move everything from `other` to the end. Nothing of `other` may be written yet. Its buffers are freed.
    pub fn append(&mut self, other: &mut Output) {
        debug_assert_eq!(other.written, 0);
        let before = self.inline.len();
        self.inline.extend_from_slice(&other.inline);
        self.shared.extend(other.shared.drain(..).map(|(at, bytes)| (before + at, bytes)));
        self.pending += other.pending;
        *other = Output::default();
    }

    /// The pieces that are not written yet. None of them is empty.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let mut skip = self.written - self.written_prefix.total;
        let mut inline_from = self.written_prefix.inline;
        let ends = self.shared[self.written_prefix.shared..].iter().map(|(at, bytes)| (*at, &bytes[..]));
        ends.chain([(self.inline.len(), &[][..])])
            .flat_map(move |(at, shared)| [&self.inline[std::mem::replace(&mut inline_from, at)..at], shared])
            .filter_map(move |piece| {
                let dropped = skip.min(piece.len());
                skip -= dropped;
                (dropped < piece.len()).then(|| &piece[dropped..])
            })
    }

    /// Fill `slices` with the next pieces. Returns how many were filled.
    pub fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (slice, piece) in slices.iter_mut().zip(self.pieces()) {
            *slice = IoSlice::new(piece);
            filled += 1;
        }
        filled
    }

    /// Note that `count` more bytes are written. The buffers are used again once all is written, and freed if
    /// they have grown beyond `keep` bytes.
    pub fn advance(&mut self, count: usize, keep: usize) {
        self.written += count;
        self.pending -= count;
        if self.pending == 0 {
            self.inline.clear();
            self.inline.shrink_to(keep);
            self.shared.clear();
            self.shared.shrink_to(keep / size_of::<(usize, Bytes)>());
            self.written = 0;
            self.written_prefix = WrittenPrefix::default();
        } else {
            self.advance_prefix();
            // An output that is filled as fast as it is written never becomes empty.
            if self.written >= self.pending().max(DROP_FROM) {
                self.drop_written();
            }
        }
    }

    /// Remove what is written, except the beginning of a shared piece.
    #[cold]
    fn drop_written(&mut self) {
        let prefix = std::mem::take(&mut self.written_prefix);
        self.shared.drain(..prefix.shared);
        let next_shared = self.shared.first().map_or(self.inline.len(), |(at, _)| *at);
        let behind_prefix = (self.written - prefix.total).min(next_shared - prefix.inline);
        let inline = prefix.inline + behind_prefix;
        self.inline.drain(..inline);
        self.shared.iter_mut().for_each(|(at, _)| *at -= inline);
        self.written -= prefix.total + behind_prefix;
    }

    /// Move the prefix behind the shared pieces that are written whole.
    fn advance_prefix(&mut self) {
        for (at, bytes) in &self.shared[self.written_prefix.shared..] {
            let total = self.written_prefix.total + (at - self.written_prefix.inline) + bytes.len();
            if total > self.written {
                break;
            }
            self.written_prefix =
                WrittenPrefix { shared: self.written_prefix.shared + 1, inline: *at, total };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(output: &mut Output, step: usize) -> Vec<u8> {
        let mut out = Vec::new();
        while output.pending() > 0 {
            let mut slices = [IoSlice::new(&[]), IoSlice::new(&[]), IoSlice::new(&[])];
            let filled = output.slices(&mut slices);
            let mut taken = 0;
            for slice in &slices[..filled] {
                let part = slice.len().min(step - taken);
                out.extend_from_slice(&slice[..part]);
                taken += part;
            }
            output.advance(taken, 1024);
        }
        out
    }

    #[test]
    fn a_write_begins_at_the_first_slice_that_is_not_written() {
        let mut output = Output::default();
        let long = Bytes::from(vec![7u8; SHARE_FROM]);
        for _ in 0..10 {
            output.inline(|v| v.extend_from_slice(b"head"));
            output.share(&long);
        }
        let each = 4 + SHARE_FROM;
        output.advance(3 * each - 1, 1024);
        assert_eq!((output.written_prefix.shared, output.written_prefix.total), (2, 2 * each));
        output.advance(1, 1024);
        assert_eq!((output.written_prefix.shared, output.written_prefix.total), (3, 3 * each));
        output.advance(2, 1024);
        let mut slices = [IoSlice::new(&[]); 2];
        assert_eq!(output.slices(&mut slices), 2);
        assert_eq!((&slices[0][..], slices[1].len()), (&b"ad"[..], SHARE_FROM));
        output.advance(output.pending(), 1024);
        assert_eq!((output.pending(), output.written_prefix.shared), (0, 0));
    }

    #[test]
    fn an_output_that_never_becomes_empty_does_not_keep_what_is_written() {
        for body in [1000, SHARE_FROM + 1, 2 * DROP_FROM] {
            let (mut output, mut sent, mut received) = (Output::default(), Vec::new(), Vec::new());
            while sent.len() < 20 * DROP_FROM {
                while output.pending() < 10_000 {
                    let head = sent.len().to_be_bytes();
                    let bytes = Bytes::from_iter((sent.len()..).take(body).map(|at| (at % 251) as u8));
                    output.inline(|v| v.extend_from_slice(&head));
                    output.share(&bytes);
                    sent.extend(head.iter().chain(&bytes));
                }
                let mut slices = [IoSlice::new(&[])];
                output.slices(&mut slices);
                let count = slices[0].len().min(3001);
                received.extend_from_slice(&slices[0][..count]);
                output.advance(count, 1024);
                let shared: usize = output.shared.iter().map(|(_, bytes)| bytes.len()).sum();
                assert!(output.inline.len() + shared < 2 * (DROP_FROM + body), "bodies of {body}");
            }
            received.extend(drain(&mut output, 3001));
            assert!(received == sent, "bodies of {body}");
        }
    }

    #[test]
    fn order_is_kept_for_any_size_of_write() {
        for step in [1, 7, 4096, 100_000] {
            let mut output = Output::default();
            let long = Bytes::from(vec![7u8; SHARE_FROM]);
            output.inline(|v| v.extend_from_slice(b"head"));
            output.share(&long);
            output.share(&long);
            output.inline(|v| v.extend_from_slice(b"tail"));
            let mut behind = Output::default();
            behind.share(&Bytes::from_static(b"short"));
            output.append(&mut behind);
            assert_eq!(behind.pending(), 0);
            let mut expected = b"head".to_vec();
            expected.extend_from_slice(&long);
            expected.extend_from_slice(&long);
            expected.extend_from_slice(b"tailshort");
            assert_eq!(output.pending(), expected.len());
            assert!(drain(&mut output, step) == expected, "step {step}");
        }
    }
}
