//! Writes what the broker has added to a message into its headers when it is delivered.
//!
//! Most deliveries contain the properties unchanged. They are only rebuilt if there is something to add or to
//! hide.

use crate::codec::properties::has_header;
use crate::codec::{Table, TableWriter};
use crate::spec::BasicProperties;
use crate::spec::basic_properties::HEADERS;
use fairlead_kernel::message::{Death, HeaderValue, Overlay, is_death_header};
use fairlead_kernel::stream::OFFSET;

/// The header with routing keys that consumers must not see.
const BCC: &str = "BCC";

/// The header with the records of dead-lettering. Ours replace the publisher's, which they continue.
const DEATHS: &str = "x-death";

const DELIVERY_COUNT: &str = "x-delivery-count";

/// Whether `head` has to be changed before it is delivered. `tell_count` means that the delivery count has to
/// be added.
#[inline]
pub(crate) fn needs_rewriting(head: &[u8], overlay: Option<&Overlay>, tell_count: bool) -> bool {
    if overlay.is_some() || tell_count {
        return true;
    }
    // The first two bytes are the flags, and most messages have no headers at all.
    let has_headers = head.first().is_some_and(|flags| u16::from_be_bytes([*flags, 0]) & HEADERS != 0);
    has_headers && has_header(head, BCC)
}

/// The properties to deliver instead of `head`.
pub(crate) fn delivered_head(head: &[u8], overlay: Option<&Overlay>, delivery_count: Option<u16>) -> Vec<u8> {
    let nothing = Overlay::default();
    let overlay = overlay.unwrap_or(&nothing);
    let mut properties = BasicProperties::decode(head).unwrap_or_default();
    if overlay.expiry_removed {
        properties.expiration = None;
    }
    let headers = headers(properties.headers, overlay, delivery_count);
    if properties.headers.is_some() || !headers.as_table().is_empty() {
        properties.headers = Some(headers.as_table());
    }
    let mut out = Vec::with_capacity(head.len() + headers.as_table().as_bytes().len());
    properties.encode(&mut out);
    out
}

/// The properties with the offset of a delivery from a stream, which replaces the publisher's header of that name.
pub(crate) fn with_stream_offset(head: &[u8], offset: u64) -> Vec<u8> {
    let (properties, mut headers) = (BasicProperties::decode(head).unwrap_or_default(), TableWriter::new());
    for (name, value) in properties.headers.unwrap_or_default().iter().filter(|(name, _)| *name != OFFSET) {
        headers.put(name, value);
    }
    headers.put_i64(OFFSET, offset.cast_signed());
    let mut out = Vec::with_capacity(head.len() + 32);
    BasicProperties { headers: Some(headers.as_table()), ..properties }.encode(&mut out);
    out
}

fn headers(given: Option<Table<'_>>, overlay: &Overlay, delivery_count: Option<u16>) -> TableWriter {
    let mut headers = TableWriter::new();
    for (name, value) in given.unwrap_or_default() {
        let hidden = name == BCC
            || (name == "CC" && overlay.extra_keys_removed)
            || (!overlay.deaths.is_empty() && (name == DEATHS || is_death_header(name)))
            || (delivery_count.is_some() && name == DELIVERY_COUNT)
            || overlay.headers.iter().any(|(header, _)| **header == *name);
        if !hidden {
            headers.put(name, value);
        }
    }
    if !overlay.deaths.is_empty() {
        headers.put_array(DEATHS, |array| {
            for death in &overlay.deaths {
                array.push_table(|table| put_death(table, death));
            }
        });
        for (name, text) in overlay.death_headers() {
            headers.put_str(name, text);
        }
    }
    for (name, value) in &overlay.headers {
        match value {
            HeaderValue::Number(number) => {
                headers.put_i64(name, i64::try_from(*number).unwrap_or(i64::MAX));
            }
            HeaderValue::Text(text) => {
                headers.put_str(name, text);
            }
        }
    }
    if let Some(count) = delivery_count {
        headers.put_i64(DELIVERY_COUNT, count.into());
    }
    headers
}

fn put_death(table: &mut TableWriter, death: &Death) {
    table.put_i64("count", i64::try_from(death.count).unwrap_or(i64::MAX));
    table.put_str("reason", death.reason.name());
    table.put_str("queue", &death.queue);
    table.put_timestamp("time", death.time.seconds());
    table.put_str("exchange", &death.exchange);
    table.put_array("routing-keys", |keys| {
        for key in &death.routing_keys {
            keys.push_str(key);
        }
    });
    if let Some(expiry) = death.original_expiry {
        table.put_str("original-expiration", &expiry.to_string());
    }
}
