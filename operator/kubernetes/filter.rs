//! Removes those parts of the API server's responses that Kubernetes accepts, but the operator cannot parse or hold. One such
//! object, in any namespace, would otherwise fail every list and watch of its kind.
//!
//! - The innermost values of deeply nested fields. The broker allows far fewer levels, so it refuses what remains.
//! - For watches, which never use them, the managed fields. Their author can set a time that is out of range.
//! - The keys that the parser reserves for itself. They get the same spelling as in the broker's responses.
//! - A spec of our own kinds that needs too much memory. A string replaces it, so the resource is reported as invalid.

use bytes::Bytes;

/// The deepest level whose content is kept. The parser fails at 128.
const MAX_DEPTH: usize = 64;
/// The most memory for a parsed spec, which is enough for 1,000 bindings with arguments.
const MAX_SPEC_BYTES: usize = 2 << 20;
const TOO_LARGE: &[u8] = b"\"too large: a spec may need at most 2 MiB of memory, or about 3,500 mappings\"";
/// The texts that the filter looks for outside of strings.
const PATTERNS: [&[u8]; 4] =
    [b"\"managedFields\":[", b"\"$serde_json::", b"\"apiVersion\":\"fairlead.dev/", b"\"spec\":{"];

/// The position in a stream of compact JSON texts.
#[derive(Default)]
pub struct Filter {
    drops_managed_fields: bool,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The number of bytes of each of [`PATTERNS`] that have just been read.
    matched: [usize; 4],
    /// The depth of the list or object that is being emptied.
    emptied: Option<usize>,
    /// Whether the stream has our own kinds. Their keys are sorted, so this is known before the first spec.
    has_own_kinds: bool,
    spec: Option<Spec>,
}

/// A spec that is held back until its size is known.
struct Spec {
    depth: usize,
    text: Vec<u8>,
    /// An estimate of its memory after parsing.
    bytes: usize,
}

impl Filter {
    pub fn new(drops_managed_fields: bool) -> Self {
        Self { drops_managed_fields, ..Self::default() }
    }

    /// Filters the next part of the stream.
    pub fn apply(&mut self, part: Bytes) -> Bytes {
        let mut output = Vec::with_capacity(part.len());
        for byte in Vec::from(part) {
            let [is_managed_fields, is_reserved, is_own_kind, is_spec] = self.read(byte);
            if self.emptied.is_some_and(|depth| self.depth >= depth) {
                continue;
            }
            let is_unwanted = self.depth > MAX_DEPTH || (self.drops_managed_fields && is_managed_fields);
            self.emptied = is_unwanted.then_some(self.depth);
            // A deeper occurrence is a reference to an owner.
            self.has_own_kinds |= is_own_kind && self.depth <= 2;
            if is_spec && self.has_own_kinds && self.spec.is_none() {
                self.spec = Some(Spec { depth: self.depth, text: Vec::new(), bytes: 0 });
            }
            self.write(if is_reserved { b'_' } else { byte }, &mut output);
        }
        output.shrink_to_fit();
        output.into()
    }

    /// Returns which of [`PATTERNS`] end with this byte.
    fn read(&mut self, byte: u8) -> [bool; 4] {
        let mut ends = [false; 4];
        if byte == b'"' || self.matched != [0; 4] {
            for ((pattern, matched), ends) in PATTERNS.iter().zip(&mut self.matched).zip(&mut ends) {
                let continues = pattern.get(*matched) == Some(&byte) && (*matched > 0 || !self.is_in_string);
                *matched = if continues { *matched + 1 } else { 0 };
                *ends = *matched == pattern.len();
            }
        }
        match (byte, self.is_in_string) {
            _ if self.is_escaped => self.is_escaped = false,
            (b'\\', true) => self.is_escaped = true,
            (b'"', _) => self.is_in_string = !self.is_in_string,
            (b'{' | b'[', false) => self.depth += 1,
            (b'}' | b']', false) => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        ends
    }

    fn write(&mut self, byte: u8, output: &mut Vec<u8>) {
        let Some(spec) = &mut self.spec else { return output.push(byte) };
        spec.bytes += match (byte, self.is_in_string) {
            (b'{', false) => 512,
            (b'[' | b',', false) => 64,
            _ => 1,
        };
        let fits = spec.bytes <= MAX_SPEC_BYTES;
        if fits {
            spec.text.push(byte);
        }
        if self.depth < spec.depth {
            output.extend_from_slice(if fits { spec.text.as_slice() } else { TOO_LARGE });
            self.spec = None;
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
