//! Keeps the frames of the last small delivery, as a template for the next similar delivery.
//!
//! ```text
//! | basic.deliver ... tag, redelivered ... | header: body size, properties | body frame's head |  body  end
//! '------------------------------ kept, with the parts that are named overwritten -------------'
//! ```
//!
//! Messages often follow each other with the same consumer, exchange and routing key. The template then
//! replaces about ten small copies with one.

use crate::codec::frame::HEAD_SIZE;
use crate::spec::FRAME_END;

/// The frames of the last small delivery.
#[derive(Debug, Default)]
pub(crate) struct DeliveryTemplate {
    /// Everything up to the body; empty if there is no template.
    frames: Vec<u8>,
    /// The position of the delivery tag. The redelivered flag follows it.
    tag_at: usize,
    /// The position of the properties. The body's size stands before them.
    head_at: usize,
    head_length: usize,
}

impl DeliveryTemplate {
    /// Removes the template.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.frames.clear();
    }

    /// Stores `frames` as the template. These are all bytes of a delivery up to its body, which is not empty.
    /// The delivery tag is at `tag_at`, and `head_length` is the length of the properties.
    #[inline]
    pub(crate) fn store(&mut self, frames: &[u8], tag_at: usize, head_length: usize) {
        self.frames.clear();
        self.frames.extend_from_slice(frames);
        self.tag_at = tag_at;
        self.head_length = head_length;
        self.head_at = frames.len().saturating_sub(head_length + 1 + HEAD_SIZE);
    }

    /// Whether the template fits a message with these properties and this body.
    #[inline]
    pub(crate) fn fits(&self, head: &[u8], body: &[u8]) -> bool {
        !self.frames.is_empty() && self.head_length == head.len() && !body.is_empty()
    }

    /// Writes a delivery of a message that the template [fits](Self::fits).
    #[inline(always)]
    pub(crate) fn put(&self, out: &mut Vec<u8>, tag: u64, redelivered: bool, head: &[u8], body: &[u8]) {
        let size = body.len() as u64;
        // The copy is patched, because reading a template that was just patched would stall the CPU.
        let start = out.len();
        out.extend_from_slice(&self.frames);
        out.extend_from_slice(body);
        out.push(FRAME_END);
        let (method, content) = out[start..start + self.frames.len()].split_at_mut(self.head_at);
        if let Some((tag_bytes, [flag, ..])) = method[self.tag_at..].split_first_chunk_mut() {
            *tag_bytes = tag.to_be_bytes();
            *flag = u8::from(redelivered);
        }
        if let Some(size_bytes) = method.last_chunk_mut() {
            *size_bytes = size.to_be_bytes();
        }
        let (properties, rest) = content.split_at_mut(self.head_length);
        match (properties, head) {
            // Most messages have no properties at all.
            ([first, second], [one, two]) => (*first, *second) = (*one, *two),
            (properties, head) => properties.copy_from_slice(head),
        }
        if let Some(size_bytes) = rest.last_chunk_mut() {
            *size_bytes = (size as u32).to_be_bytes();
        }
    }
}
