//! Decides which messages a search finds.

use fairlead_kernel::message::{Body, DeathReason, HeaderValue, Overlay};
use fairlead_kernel::queue::{Cursor, EntryState};
use fairlead_kernel::selector::{MessageProperties, Operand, Properties, Selector};
use fairlead_kernel::{Sequence, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Conditions that must all hold for a message.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Filter {
    /// The state of its entry.
    pub state: EntryState,
    /// Its position is one of these.
    pub ids: Option<BTreeSet<Cursor>>,
    /// Its sequence is lower than this one.
    pub until: Option<Sequence>,
    /// A selector, which also sees the headers that the broker adds to a delivery.
    pub selector: Option<Selector>,
    /// Its routing key.
    pub routing_key: Option<String>,
    /// A part of its body.
    pub body_contains: Option<String>,
    /// The queue of its latest death.
    pub died_in: Option<String>,
    /// The reason of its latest death.
    pub reason: Option<DeathReason>,
    /// Its position is in none of these runs, which come from a [`Census`](super::Census) of the same epoch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spared: Vec<(Cursor, Cursor)>,
    /// Its due time is at least the first of these times, and before the second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due: Option<(Time, Time)>,
    /// It has arrived in its stream at this time or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived_from: Option<Time>,
}

impl Filter {
    /// Whether a condition depends on the contents of a message.
    #[must_use]
    pub fn reads_messages(&self) -> bool {
        self.selector.is_some()
            || self.routing_key.is_some()
            || self.body_contains.is_some()
            || self.needs_death()
    }

    /// The sequence below which neither `until` nor `spared` excludes a message. `None` without `until`.
    #[must_use]
    pub fn first_excluded(&self) -> Option<Sequence> {
        Some(self.spared.iter().map(|(first, _)| first.sequence).fold(self.until?, Sequence::min))
    }

    pub(super) fn spares(&self, position: Cursor) -> bool {
        self.spared.iter().any(|(first, last)| (*first..=*last).contains(&position))
    }

    pub(super) fn includes_due_time(&self, due: Option<Time>) -> bool {
        self.due.is_none_or(|(from, until)| due.is_some_and(|due| (from..until).contains(&due)))
    }

    fn needs_death(&self) -> bool {
        self.died_in.is_some() || self.reason.is_some()
    }

    pub(super) fn selects(&self, properties: &MessageProperties<'_>) -> bool {
        let message = &properties.message;
        let is_wanted = |(queue, reason): (Box<str>, DeathReason)| {
            self.died_in.as_deref().is_none_or(|it| *it == *queue)
                && self.reason.is_none_or(|it| it == reason)
        };
        self.routing_key.as_ref().is_none_or(|key| key == message.routing_key)
            && (!self.needs_death() || message.latest_death(properties.readers).is_some_and(is_wanted))
            && self
                .selector
                .as_ref()
                .is_none_or(|selector| selector.selects(&AsDelivered(properties), &mut 0))
            && self.body_contains.as_ref().is_none_or(|text| body_contains(message.body, text))
    }
}

/// The properties of a message as an operator sees them.
struct AsDelivered<'a>(&'a MessageProperties<'a>);

impl Properties for AsDelivered<'_> {
    fn effort(&self) -> usize {
        self.0.effort()
    }

    fn property(&self, name: &str) -> Option<Operand<'_>> {
        self.0
            .message
            .overlay
            .and_then(|overlay| added_header(overlay, name))
            .or_else(|| self.0.property(name))
    }
}

fn added_header<'a>(overlay: &'a Overlay, name: &str) -> Option<Operand<'a>> {
    if let Some(text) = overlay.death_header(name) {
        return Some(Operand::Text(text.into()));
    }
    match &overlay.headers.iter().find(|(header, _)| **header == *name)?.1 {
        HeaderValue::Number(number) => i64::try_from(*number).ok().map(Operand::Exact),
        HeaderValue::Text(text) => Some(Operand::Text((&**text).into())),
    }
}

fn body_contains(body: Body<'_>, text: &str) -> bool {
    // A match is valid UTF-8, and the search in strings takes linear time.
    let contains = |bytes: &[u8]| bytes.utf8_chunks().any(|chunk| chunk.valid().contains(text));
    let segments = match body {
        Body::Slice(slice) => return contains(slice),
        Body::Segments(segments) => segments,
    };
    // The bytes around the start of a segment, for matches that span segments.
    let mut seam = Vec::new();
    segments.iter().any(|segment| {
        let (start, rest) = segment.split_at(segment.len().min(text.len()));
        seam.extend_from_slice(start);
        let is_found = contains(&seam) || contains(segment);
        seam.extend_from_slice(&rest[rest.len().saturating_sub(text.len())..]);
        seam.drain(..seam.len().saturating_sub(text.len()));
        is_found
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn text_is_found_across_segments_of_any_size() {
        let body = [b"\xff\xc3 some ", "grüne".as_bytes(), b"\x80 bytes"].concat();
        for size in 1..=body.len() {
            let segments: Vec<_> = body.chunks(size).map(Bytes::copy_from_slice).collect();
            assert!(body_contains(Body::Segments(&segments), "grüne"), "{size}");
            assert!(!body_contains(Body::Segments(&segments), "ne b"), "{size}");
        }
    }
}
