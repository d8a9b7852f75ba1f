//! Finds, adds and edits headers in encoded properties. All other headers keep their types and values.

use super::heads::headers_of;
use super::put_value;
use crate::codec::{TableWriter, Value as Field};
use crate::spec::BasicProperties;
use fairlead_kernel::message::HeadEdit;

/// The text of a header, as a part of `head`. It is empty if the header has another type.
#[must_use]
pub fn text_header<'a>(head: &'a [u8], name: &str) -> Option<&'a [u8]> {
    match headers_of(head)?.get(name)? {
        Field::LongString(text) | Field::Bytes(text) => Some(text),
        _ => Some(&[]),
    }
}

/// A copy of `head` with one more header. `None` if `head` cannot be read.
#[must_use]
pub fn with_text_header(head: &[u8], name: &str, text: &str) -> Option<Vec<u8>> {
    let properties = BasicProperties::decode(head).ok()?;
    let mut headers = TableWriter::new();
    for (name, value) in properties.headers.unwrap_or_default() {
        headers.put(name, value);
    }
    headers.put_str(name, text);
    let mut out = Vec::new();
    BasicProperties { headers: Some(headers.as_table()), ..properties }.encode(&mut out);
    Some(out)
}

/// See [`fairlead_kernel::HeadReader::edited`].
pub(super) fn edited(head: &[u8], edit: &HeadEdit) -> Option<Vec<u8>> {
    let properties = BasicProperties::decode(head).ok()?;
    let mut headers = TableWriter::new();
    for (name, value) in properties.headers.unwrap_or_default().iter().filter(|(name, _)| !edit.changes(name))
    {
        headers.put(name, value);
    }
    edit.set.iter().for_each(|(name, value)| put_value(&mut headers, name, value));
    let mut out = Vec::new();
    BasicProperties { headers: Some(headers.as_table()), ..properties }.encode(&mut out);
    Some(out)
}
