//! Removes from a JSON stream what Kubernetes accepts, but the parser does not. One such object, in any namespace, would
//! otherwise fail every list and watch of its kind.
//!
//! - The innermost values of deeply nested fields. The broker allows far fewer levels, so it refuses what remains.
//! - The keys that the parser reserves for itself. They get the same spelling as in the broker's responses.

use super::json::Position;

/// The deepest level whose content is kept. The parser fails at 128.
const MAX_DEPTH: usize = 64;
/// The beginning of a reserved key.
const RESERVED: &[u8] = b"\"$serde_json::";

/// The state of one stream.
#[derive(Default)]
pub struct Sanitizer {
    position: Position,
    /// The number of bytes of [`RESERVED`] that have just been read.
    matched: usize,
}

impl Sanitizer {
    /// Returns the replacement of the next byte, or `None` if the byte is dropped.
    pub fn apply(&mut self, byte: u8) -> Option<u8> {
        let continues =
            RESERVED.get(self.matched) == Some(&byte) && (self.matched > 0 || !self.position.is_in_string);
        self.matched = if continues { self.matched + 1 } else { 0 };
        let depth_before = self.position.depth;
        self.position.advance(byte);
        let is_kept = depth_before.min(self.position.depth) <= MAX_DEPTH;
        is_kept.then_some(if self.matched == RESERVED.len() { b'_' } else { byte })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn read(text: &str) -> Value {
        let mut sanitizer = Sanitizer::default();
        serde_json::from_slice(&Vec::from_iter(text.bytes().filter_map(|it| sanitizer.apply(it)))).unwrap()
    }

    #[test]
    fn a_deep_value_leaves_its_neighbours_readable() {
        let text = json!(format!("\\\"{}\\", "[".repeat(200)));
        let whole = format!("[{text},{}{text}{},7]", "{\"a\":[".repeat(200), "]}".repeat(200));
        assert!(serde_json::from_str::<Value>(&whole).is_err());
        let read = read(&whole);
        assert_eq!((&read[0], &read[2]), (&text, &json!(7)));
    }

    #[test]
    fn a_reserved_key_is_renamed() {
        let renamed = json!({ "$serde_json:_private::RawValue": 1 });
        assert_eq!(read(r#"{"$serde_json::private::RawValue":1}"#), renamed);
    }
}
