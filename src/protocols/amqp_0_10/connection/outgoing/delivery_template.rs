//! Keeps the frames of the last small delivery, as a template for the next similar delivery.
//!
//! ```text
//! | command: transfer, destination, modes | header segment | body frame's head |  body
//! '---------------------- kept, with the body's length overwritten ------------'
//! ```
//!
//! Messages often follow each other with the same subscription and header. The template then replaces about
//! ten small copies with one.

use crate::codec::frame::HEADER_SIZE;

/// The frames of the last small delivery.
#[derive(Debug, Default)]
pub(crate) struct DeliveryTemplate {
    /// Everything up to the body; empty if there is no template.
    frames: Vec<u8>,
    /// The publisher's header segment, from which the frames were made.
    head: Vec<u8>,
    redelivered: bool,
    /// The size that the message counts besides its body, in bytes.
    size: u64,
    /// Whether such a delivery needs no settlement and no credit.
    is_final: bool,
}

impl DeliveryTemplate {
    /// Removes the template.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.frames.clear();
    }

    /// Stores `frames` as the template. These are all bytes of a delivery up to its body, made from this
    /// header segment. `size` is what the delivery counts without its body.
    pub(crate) fn store(
        &mut self,
        frames: &[u8],
        (head, redelivered): (&[u8], bool),
        size: u64,
        is_final: bool,
    ) {
        self.frames.clear();
        self.frames.extend_from_slice(frames);
        self.head.clear();
        self.head.extend_from_slice(head);
        self.redelivered = redelivered;
        self.size = size;
        self.is_final = is_final;
    }

    /// Whether the template fits a message with this header.
    #[inline]
    pub(crate) fn fits(&self, head: &[u8], redelivered: bool) -> bool {
        !self.frames.is_empty() && self.redelivered == redelivered && self.head == head
    }

    /// The size that counts for a message with this body; `None` if its size does not matter.
    #[inline]
    pub(crate) fn size(&self, body: &[u8]) -> Option<u64> {
        (!self.is_final).then_some(self.size + body.len() as u64)
    }

    /// Writes a delivery of a message that the template [fits](Self::fits). Its body must fit into one frame.
    #[inline]
    pub(crate) fn put(&mut self, out: &mut Vec<u8>, body: &[u8]) {
        let length = (HEADER_SIZE + body.len()) as u16;
        if let Some([_, _, l0, l1, ..]) = self.frames.last_chunk_mut::<HEADER_SIZE>() {
            [*l0, *l1] = length.to_be_bytes();
        }
        out.reserve(self.frames.len() + body.len());
        out.extend_from_slice(&self.frames);
        out.extend_from_slice(body);
    }
}
