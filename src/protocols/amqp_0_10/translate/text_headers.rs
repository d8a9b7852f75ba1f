//! Finds, adds and edits headers in a header segment. All other headers keep their bytes.

use super::heads::{NO_BODY, message_properties, structs};
use super::values::put_value;
use crate::codec::writer::{put_str8, put_struct32};
use crate::codec::{Map, Reader, Value as Field, map_of};
use crate::spec::message::{DeliveryProperties, MessageProperties};
use fairlead_kernel::Value;
use fairlead_kernel::message::HeadEdit;

/// The text of a header, as a part of `head`. It is empty if the header has another type.
#[must_use]
pub fn text_header<'a>(head: &'a [u8], name: &str) -> Option<&'a [u8]> {
    match message_properties(head).application_headers?.get(name)? {
        Field::Text(text) => Some(text.as_bytes()),
        Field::Binary(text) => Some(text),
        _ => Some(&[]),
    }
}

/// A copy of `head` with one more header. `None` if its headers cannot be read.
#[must_use]
pub fn with_text_header(head: &[u8], name: &str, text: &str) -> Option<Vec<u8>> {
    let properties = message_properties(head);
    let given = properties.application_headers.unwrap_or_default();
    let count = given.entries().try_fold(0, |count, entry| entry.map(|_| count + 1)).ok()?;
    let headers = map_of(count + 1, |out| {
        put_str8(out, name);
        put_value(out, &Value::Text(text.to_owned()));
        // The entries follow their count.
        out.extend_from_slice(given.content().get(size_of::<u32>()..).unwrap_or_default());
    });
    let application_headers = Some(Map::from_content(&headers));
    Some(with_properties(head, &MessageProperties { application_headers, ..properties }))
}

/// See [`fairlead_kernel::HeadReader::edited`].
pub(super) fn edited(head: &[u8], edit: &HeadEdit) -> Option<Vec<u8>> {
    let mut properties = message_properties(head);
    let given = properties.application_headers.unwrap_or_default();
    given.entries().try_for_each(|entry| entry.map(drop)).ok()?;
    let headers = edited_headers(given, edit);
    properties.application_headers = Some(Map::from_content(&headers));
    properties.content_length =
        properties.content_length.map(|old| edit.body.as_ref().map_or(old, |body| body.len() as u64));
    let mut out = with_properties(head, &properties);
    let is_marked = structs(head).map_while(Result::ok).last().is_some_and(|last| last.code == 0);
    if is_marked && edit.body.is_some() && out.ends_with(&NO_BODY) {
        out.truncate(out.len() - NO_BODY.len());
    }
    Some(out)
}

/// The content of the edited map. It omits names that do not fit into a `str8`, and the given entries from the first
/// that cannot be read.
pub(super) fn edited_headers(given: Map<'_>, edit: &HeadEdit) -> Vec<u8> {
    let mut reader = Reader::new(given.content());
    // Entries are copied as bytes, because kernel values lack some of this protocol's types.
    let entries = (0..reader.uint32().unwrap_or(0)).map_while(|_| {
        let (entry, name, code) = (reader.rest(), reader.str8().ok()?, reader.uint8().ok()?);
        Field::read(code, &mut reader).ok()?;
        Some((name, &entry[..entry.len() - reader.rest().len()]))
    });
    let kept: Vec<_> = entries.filter(|(name, _)| !edit.changes(name)).collect();
    let added = edit.set.iter().filter(|(name, _)| name.len() <= usize::from(u8::MAX));
    map_of(kept.len() + added.clone().count(), |out| {
        kept.iter().for_each(|(_, entry)| out.extend_from_slice(entry));
        for (name, value) in added {
            put_str8(out, name);
            put_value(out, value);
        }
    })
}

fn with_properties(head: &[u8], properties: &MessageProperties<'_>) -> Vec<u8> {
    let others = || structs(head).map_while(Result::ok).filter(|it| it.code != MessageProperties::CODE);
    let mut out = Vec::new();
    others().filter(|it| it.code == DeliveryProperties::CODE).for_each(|it| put_struct32(&mut out, it));
    properties.put(&mut out);
    // The mark of a message without a body has to stay last.
    others().filter(|it| it.code != DeliveryProperties::CODE).for_each(|it| put_struct32(&mut out, it));
    out
}
