//! Recognises transfer frames that repeat the previous one, so that they need no decoding.

use crate::codec::code;
use crate::message::has_binary_body;

/// The standard's limit for a delivery tag, in bytes.
const MAX_TAG: usize = 32;

/// A valid frame without its delivery id, its delivery tag and its binary body, which may all have any bytes.
pub(super) struct Pattern<'a> {
    before_id: &'a [u8],
    tag_length: u8,
    after_tag: &'a [u8],
    size: usize,
}

impl<'a> Pattern<'a> {
    /// `tag` and `head` are parts of `frame`, and the body follows the head. The id must have its four-byte form.
    pub(super) fn of(frame: &'a [u8], id: u32, tag: &[u8], head: &[u8]) -> Option<Pattern<'a>> {
        let offset = |part: &[u8]| part.as_ptr().addr().checked_sub(frame.as_ptr().addr());
        let (tag_start, body_start) = (offset(tag)?, offset(head)? + head.len());
        let pattern = Pattern {
            before_id: frame.get(..tag_start.checked_sub(6)?)?,
            tag_length: tag.len() as u8,
            after_tag: frame.get(tag_start + tag.len()..body_start)?,
            size: frame.len(),
        };
        let is_usable = tag.len() <= MAX_TAG && pattern.before_id.last() == Some(&code::UINT);
        (is_usable && pattern.body_of(frame, id).is_some() && has_binary_body(head)).then_some(pattern)
    }

    /// The body of the frame at the start of `bytes`, if that matches and has the delivery id `id`.
    #[inline]
    pub(super) fn body_of(&self, bytes: &'a [u8], id: u32) -> Option<&'a [u8]> {
        let [a, b, c, d] = id.to_be_bytes();
        let (found, rest) = bytes.get(..self.size)?.strip_prefix(self.before_id)?.split_first_chunk()?;
        let rest = rest
            .get(usize::from(self.tag_length)..)
            .filter(|_| *found == [a, b, c, d, code::BINARY_8, self.tag_length])?;
        rest.strip_prefix(self.after_tag)
    }
}
