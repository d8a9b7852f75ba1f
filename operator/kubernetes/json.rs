//! Measures and edits compact JSON texts without building their values, which can need a hundred times their length.

use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;

/// The position in a stream of JSON texts.
#[derive(Default)]
pub struct Position {
    /// The number of open lists and objects.
    pub depth: usize,
    /// Whether a string is open.
    pub is_in_string: bool,
    is_escaped: bool,
}

impl Position {
    /// Moves past the next byte.
    pub fn advance(&mut self, byte: u8) {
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

/// Estimates how many bytes of memory a text needs after parsing.
pub fn memory(text: &str) -> usize {
    let mut position = Position::default();
    let cost = |byte| {
        position.advance(byte);
        match (byte, position.is_in_string) {
            (b'{', false) => 512,
            (b'[' | b',', false) => 64,
            _ => 1,
        }
    };
    text.bytes().map(cost).sum()
}

/// The fields of an object, each as a JSON text.
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    /// Returns `None` if the text is not an object.
    pub fn parse(text: &str) -> Option<Self> {
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        Some(Self(fields.into_iter().map(|(key, value)| (key, value.get().to_owned())).collect()))
    }

    /// The text of a field, which is empty if the field is missing.
    pub fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// The value of a field, which is empty unless the field is a string.
    pub fn string(&self, key: &str) -> String {
        serde_json::from_str(self.text(key)).unwrap_or_default()
    }

    /// Sets a field to a JSON text.
    pub fn set(&mut self, key: &str, text: String) {
        self.0.insert(key.to_owned(), text);
    }

    /// Removes a field, if it exists.
    pub fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Empties the largest fields, until the others need at most `limit` bytes. Returns whether any was too large.
    pub fn abridge(&mut self, limit: usize) -> bool {
        let mut fields = Vec::from_iter(self.0.values_mut().map(|text| (memory(text), text)));
        fields.sort_by_key(|(bytes, _)| *bytes);
        let mut total = 0;
        for (bytes, text) in fields {
            total += bytes;
            // The type stays the same, so that a required field can still be parsed.
            let empty = ["{}", "[]", "\"\""].into_iter().find(|empty| text.starts_with(&empty[..1]));
            if let Some(empty) = empty.filter(|_| total > limit) {
                *text = empty.to_owned();
            }
        }
        total > limit
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, (key, text)) in self.0.iter().enumerate() {
            write!(f, "{}{}:{text}", if index == 0 { "" } else { "," }, Value::from(key.as_str()))?;
        }
        f.write_str("}")
    }
}
