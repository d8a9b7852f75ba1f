//! Memory for output. A thread lends it to a connection for one iteration.
//!
//! A socket usually accepts all output at once. The connections of a thread then encode into the same buffer, which
//! stays in the CPU's cache. A connection keeps a buffer only while it has unwritten bytes in it.

use fairlead_kernel::output::Output;
use std::cell::RefCell;

/// The number of buffers that a thread keeps. The further ones replace those that slow readers have kept.
const SPARE_BUFFERS: usize = 4;

thread_local! {
    static SPARE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// Gives an empty output the buffer that was used last.
pub fn lend(output: &mut Output) {
    if output.pending() == 0
        && let Some(mut buffer) = SPARE.with_borrow_mut(Vec::pop)
    {
        output.swap_buffer(&mut buffer);
    }
}

/// Takes the buffer of an output, unless it has unwritten bytes.
pub fn take_back(output: &mut Output) {
    let mut buffer = Vec::new();
    output.swap_buffer(&mut buffer);
    SPARE.with_borrow_mut(|spare| {
        if buffer.capacity() > 0 && spare.len() < SPARE_BUFFERS {
            spare.push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::IoSlice;

    /// Runs one iteration in which the socket accepts `accepted` bytes. Returns the unwritten bytes before the write, and
    /// their address.
    fn iteration(output: &mut Output, bytes: &[u8], accepted: usize) -> (Vec<u8>, usize) {
        lend(output);
        output.inline(|out| out.extend_from_slice(bytes));
        let mut slices = [IoSlice::new(&[])];
        output.slices(&mut slices);
        let offered = (slices[0].to_vec(), slices[0].as_ptr().addr());
        output.advance(accepted, 1024);
        take_back(output);
        offered
    }

    #[test]
    fn connections_share_a_buffer_unless_one_has_unwritten_bytes() {
        let (mut fast, mut slow) = (Output::default(), Output::default());
        let (_, shared) = iteration(&mut fast, b"first", 5);
        assert_eq!(iteration(&mut slow, b"stuck", 2), (b"stuck".to_vec(), shared));
        let (offered, other) = iteration(&mut fast, b"other", 5);
        assert!(offered == b"other" && other != shared);
        assert_eq!(iteration(&mut slow, b"!", 4).0, b"uck!");
        assert_eq!(iteration(&mut fast, b"again", 5), (b"again".to_vec(), shared));
    }
}
