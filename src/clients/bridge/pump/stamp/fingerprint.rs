//! Tells a message that a bridge has forwarded from a new one that only has its headers.
//!
//! Services copy the headers of a request to their answer, including the trace that detects loops. Each hop therefore
//! records checksums of the routing key and the body, and a trace counts only while they match. A part that can change
//! on the way is left out, because a false difference would let a message circulate for ever.

use fairlead_kernel::message::HeadReader;
use fairlead_kernel::properties::BodyKind;
use fairlead_kernel::{Message, Value};
use std::sync::Arc;

/// Its value is `KEY.BODY`, where each part is a hexadecimal checksum or empty.
pub(crate) const HEADER: &str = "x-bridge-fingerprint";

#[derive(Clone, Copy, Default)]
pub(crate) struct Fingerprint {
    key: Option<u32>,
    body: Option<u32>,
}

impl Fingerprint {
    /// A map or a list is left out, because each protocol has its own encoding for it.
    pub(crate) fn of_body(message: &Arc<Message>, reader: &dyn HeadReader) -> Fingerprint {
        let view = Message::view(message);
        let is_opaque =
            reader.body_kind(&view) != BodyKind::Sections && reader.structured_body(&view).is_none();
        let checksum = || message.body.iter().fold(0, |sum, part| crc32c::crc32c_append(sum, part));
        Fingerprint { key: None, body: is_opaque.then(checksum) }
    }

    /// An empty key is left out, because an AMQP 1.0 broker may replace it by the subject.
    pub(super) fn with_key(self, key: &str) -> Fingerprint {
        Fingerprint { key: (!key.is_empty()).then(|| crc32c::crc32c(key.as_bytes())), ..self }
    }

    /// Whether this header was certainly written for another message.
    pub(super) fn differs_from(self, header: &Value) -> bool {
        self.contradicts(Fingerprint::from_header(header))
    }

    pub(crate) fn from_header(header: &Value) -> Fingerprint {
        let text = String::from_utf8_lossy(header.as_bytes().unwrap_or_default());
        let mut parts = text.split('.').map(|part| u32::from_str_radix(part, 16).ok());
        Fingerprint { key: parts.next().flatten(), body: parts.next().flatten() }
    }

    /// Whether the two certainly belong to different messages.
    pub(crate) fn contradicts(self, other: Fingerprint) -> bool {
        [other.key, other.body]
            .into_iter()
            .zip([self.key, self.body])
            .any(|pair| matches!(pair, (Some(recorded), Some(own)) if recorded != own))
    }

    pub(super) fn to_header(self) -> (String, Value) {
        let parts = [self.key, self.body].map(|part| part.map(|it| format!("{it:x}")).unwrap_or_default());
        (HEADER.to_owned(), Value::Text(parts.join(".")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parts_that_both_sides_know_can_differ() {
        let print = |key, body| Fingerprint { key: None, body }.with_key(key);
        let (_, header) = print("a", Some(1)).to_header();
        let others = [("a", Some(1)), ("", Some(1)), ("a", None), ("b", Some(1)), ("a", Some(2))];
        assert_eq!(
            others.map(|(key, body)| print(key, body).differs_from(&header)),
            [false, false, false, true, true]
        );
        for unknown in [print("", None).to_header().1, Value::Text("x.y.z".to_owned()), Value::Void] {
            assert!(!print("a", Some(1)).differs_from(&unknown));
        }
    }
}
