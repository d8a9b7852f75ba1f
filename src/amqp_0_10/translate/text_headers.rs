//! Finds and adds a string header in a header segment. All other headers keep their bytes.

use super::heads::{message_properties, structs};
use super::values::put_value;
use crate::codec::writer::{put_str8, put_struct32};
use crate::codec::{Map, Value as Field, map_of};
use crate::spec::message::{DeliveryProperties, MessageProperties};
use fairlead_kernel::Value;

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
    let others = || structs(head).map_while(Result::ok).filter(|it| it.code != MessageProperties::CODE);
    let mut out = Vec::new();
    others().filter(|it| it.code == DeliveryProperties::CODE).for_each(|it| put_struct32(&mut out, it));
    MessageProperties { application_headers: Some(Map::from_content(&headers)), ..properties }.put(&mut out);
    // The mark of a message without a body has to stay last.
    others().filter(|it| it.code != DeliveryProperties::CODE).for_each(|it| put_struct32(&mut out, it));
    Some(out)
}
