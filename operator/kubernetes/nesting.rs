//! Limits the nesting of the API server's responses.
//!
//! Kubernetes accepts free-form fields that are nested more deeply than the JSON parser allows. One such resource, in any
//! namespace, would fail every list and watch of its kind. Its innermost values are therefore replaced by spaces. The broker
//! allows far fewer levels, so it refuses what remains.

use bytes::Bytes;

/// The deepest level whose content is kept. The parser fails at 128.
const MAX_DEPTH: usize = 64;

/// The position in a stream of JSON texts.
#[derive(Default)]
pub struct Nesting {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    /// Filters the next part of the stream. It copies the part only to change it.
    pub fn limit(&mut self, part: Bytes) -> Bytes {
        let mut changed = None;
        for (index, byte) in part.iter().enumerate() {
            let before = self.depth;
            match (byte, self.is_in_string) {
                _ if self.is_escaped => self.is_escaped = false,
                (b'\\', true) => self.is_escaped = true,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'{' | b'[', false) => self.depth += 1,
                (b'}' | b']', false) => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
            if before.min(self.depth) > MAX_DEPTH {
                changed.get_or_insert_with(|| part.to_vec())[index] = b' ';
            }
        }
        changed.map_or(part, Bytes::from)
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
        let mut nesting = Nesting::default();
        let limited = Vec::from_iter(whole.bytes().flat_map(|byte| nesting.limit(vec![byte].into())));
        let read: Value = serde_json::from_slice(&limited).unwrap();
        assert_eq!((&read[0], &read[2]), (&text, &json!(7)));
    }
}
