//! Filters a response of the API server while it arrives. The bytes pass `sanitizer`, and each complete object then
//! passes `trim`. A list is never held in its original size, because its items are trimmed one at a time.

use super::budget::Budget;
use super::json::Position;
use super::sanitizer::Sanitizer;
use super::trim;
use bytes::Bytes;
use std::sync::Arc;

/// The text before the first item of a list.
const ITEMS: &[u8] = b"\"items\":[";
/// The depth between the items of a list.
const ITEMS_DEPTH: usize = 2;

/// The state of one response, which is a stream of compact JSON texts.
#[derive(Default)]
pub struct Filter {
    /// Only the responses for watches have a budget.
    budget: Option<Arc<Budget>>,
    sanitizer: Sanitizer,
    position: Position,
    is_in_items: bool,
    /// The depth around the object that is being read, and its text so far.
    object: Option<(usize, Vec<u8>)>,
}

impl Filter {
    /// Creates the filter for a watch and its lists, or without a budget, for another request.
    pub fn new(budget: Option<Arc<Budget>>) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Filters the next part of the stream.
    pub fn apply(&mut self, part: &[u8]) -> Bytes {
        let mut output = Vec::new();
        for byte in part {
            if let Some(byte) = self.sanitizer.apply(*byte) {
                self.split(byte, &mut output);
            }
        }
        output.shrink_to_fit();
        output.into()
    }

    fn split(&mut self, byte: u8, output: &mut Vec<u8>) {
        let before = self.position.depth;
        self.position.advance(byte);
        let depth = self.position.depth;
        let opens = depth > before;
        self.is_in_items &= depth >= ITEMS_DEPTH;
        let between_objects = if self.is_in_items { ITEMS_DEPTH } else { 0 };
        if opens && byte == b'{' && before == between_objects {
            self.object = Some((before, Vec::new()));
        }
        let Some((outside, text)) = &mut self.object else { return output.push(byte) };
        text.push(byte);
        if opens && depth == ITEMS_DEPTH && text.ends_with(ITEMS) {
            self.is_in_items = true;
            output.append(text);
            self.object = None;
        } else if depth == *outside {
            let trimmed = str::from_utf8(text).ok().and_then(|text| match &self.budget {
                Some(budget) => trim::watched(text, budget),
                None => trim::requested(text),
            });
            output.extend_from_slice(trimmed.as_ref().map_or(text.as_slice(), String::as_bytes));
            self.object = None;
        }
    }
}

#[cfg(test)]
mod tests;
