//! Replaces those parts of the API server's responses by spaces that Kubernetes accepts, but the parser does not. One such
//! object, in any namespace, would otherwise fail every list and watch of its kind.
//!
//! - The innermost values of deeply nested fields. The broker allows far fewer levels, so it refuses what remains.
//! - For watches, which never use them, the managed fields. Their author can set a time that is out of range.

use bytes::Bytes;

/// The deepest level whose content is kept. The parser fails at 128.
const MAX_DEPTH: usize = 64;
const MANAGED_FIELDS: &[u8] = b"\"managedFields\":[";

/// The position in a stream of compact JSON texts.
#[derive(Default)]
pub struct Filter {
    drops_managed_fields: bool,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The number of bytes of [`MANAGED_FIELDS`] that have just been read.
    matched: usize,
    /// The depth of the list or object that is being emptied.
    emptied: Option<usize>,
}

impl Filter {
    pub fn new(drops_managed_fields: bool) -> Self {
        Self { drops_managed_fields, ..Self::default() }
    }

    /// Filters the next part of the stream. It copies the part only to change it.
    pub fn apply(&mut self, part: Bytes) -> Bytes {
        let mut changed = None;
        for (index, byte) in part.iter().enumerate() {
            self.read(*byte);
            let is_unwanted =
                self.depth > MAX_DEPTH || (self.drops_managed_fields && self.matched == MANAGED_FIELDS.len());
            match self.emptied {
                Some(depth) if self.depth >= depth => {
                    changed.get_or_insert_with(|| part.to_vec())[index] = b' '
                }
                _ => self.emptied = is_unwanted.then_some(self.depth),
            }
        }
        changed.map_or(part, Bytes::from)
    }

    fn read(&mut self, byte: u8) {
        let continues =
            MANAGED_FIELDS.get(self.matched) == Some(&byte) && (self.matched > 0 || !self.is_in_string);
        self.matched = if continues { self.matched + 1 } else { 0 };
        match (byte, self.is_in_string) {
            _ if self.is_escaped => self.is_escaped = false,
            (b'\\', true) => self.is_escaped = true,
            (b'"', _) => self.is_in_string = !self.is_in_string,
            (b'{' | b'[', false) => self.depth += 1,
            (b'}' | b']', false) => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_deep_value_leaves_its_neighbours_readable() {
        let text = json!(format!("\\\"{}\\", "[".repeat(200)));
        let whole = format!("[{text},{}{text}{},7]", "{\"a\":[".repeat(200), "]}".repeat(200));
        assert!(serde_json::from_str::<Value>(&whole).is_err());
        let mut filter = Filter::default();
        let limited = Vec::from_iter(whole.bytes().flat_map(|byte| filter.apply(vec![byte].into())));
        let read: Value = serde_json::from_slice(&limited).unwrap();
        assert_eq!((&read[0], &read[2]), (&text, &json!(7)));
    }
}
