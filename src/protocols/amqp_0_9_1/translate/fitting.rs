//! Shrinks message properties so that they fit into one frame.
//!
//! Properties cannot be split over frames. A client that gets a longer frame than agreed closes its
//! connection; then the message would return to its queue, and disconnect the next client.

use super::overlay::delivered_head;
use super::values::{put_value, table_of};
use crate::codec::table::BYTES_MAX;
use crate::codec::{Table, TableWriter};
use crate::spec::BasicProperties;
use fairlead_kernel::Value;
use fairlead_kernel::message::Overlay;
use fairlead_kernel::stream::OFFSET;

/// The header with the number of headers that were omitted.
const OMITTED_HEADERS: &str = "x-omitted-headers";
/// The most bytes in translated headers. The rest of a table is left for the headers that the broker adds.
const TRANSLATED_BYTES_MAX: usize = BYTES_MAX - (16 << 10);

/// Encodes the headers of another protocol. Properties whose table exceeds the codec's limits could not be decoded
/// again, so this omits the headers that are nested too deeply, and then the largest. A header reports their number.
pub(super) fn table_within_limits(headers: &[(String, Value)]) -> TableWriter {
    let size_of =
        |table: &TableWriter| Some(Table::validate(table.as_table().as_bytes()).ok()?.as_bytes().len());
    let whole = table_of(headers);
    if size_of(&whole).is_some_and(|size| size <= TRANSLATED_BYTES_MAX) {
        return whole;
    }
    let sized = |header| Some((size_of(&table_of(std::slice::from_ref(header)))?, header));
    let mut valid: Vec<_> = headers.iter().filter_map(sized).collect();
    valid.sort_by_key(|(size, _)| *size);
    let (mut table, mut omitted) = (TableWriter::new(), headers.len());
    for (size, (name, value)) in valid {
        if name != OMITTED_HEADERS && table.as_table().as_bytes().len() + size <= TRANSLATED_BYTES_MAX {
            put_value(&mut table, name, value);
            omitted -= 1;
        }
    }
    table.put_i32(OMITTED_HEADERS, omitted.try_into().unwrap_or(i32::MAX));
    table
}

/// Returns the properties to deliver instead of `head`. If they are longer than `most` bytes, the records of
/// dead-lettering are left out: first all but the latest, then that one too. If even this is not enough, they
/// stay complete.
pub(crate) fn fitting_head(
    head: &[u8],
    overlay: Option<&Overlay>,
    delivery_count: Option<u16>,
    most: usize,
) -> Vec<u8> {
    let whole = delivered_head(head, overlay, delivery_count);
    let Some(overlay) = overlay.filter(|overlay| whole.len() > most && !overlay.deaths.is_empty()) else {
        return whole;
    };
    let shortened = |deaths: usize| {
        let deaths = overlay.deaths.iter().take(deaths).cloned().collect();
        let overlay = Overlay { deaths, first_death: None, ..overlay.clone() };
        delivered_head(head, Some(&overlay), delivery_count)
    };
    [1, 0].into_iter().map(shortened).find(|head| head.len() <= most).unwrap_or(whole)
}

/// Omits headers, the largest first, until the properties have at most `max_bytes`, and adds their number to
/// a header. A stream's offset is omitted last.
pub(crate) fn without_largest_headers(head: &[u8], max_bytes: usize) -> Vec<u8> {
    let properties = BasicProperties::decode(head).unwrap_or_default();
    let sized =
        |(name, value)| (TableWriter::new().put(name, value).as_table().as_bytes().len(), name, value);
    let mut fields: Vec<_> = properties.headers.unwrap_or_default().iter().map(sized).collect();
    fields.sort_by_key(|(size, name, _)| (*name != OFFSET, *size));
    let earlier = properties.headers.and_then(|headers| headers.get(OMITTED_HEADERS)?.as_integer());
    let mut omitted = earlier.and_then(|count| u16::try_from(count).ok()).map_or(0, i32::from);
    let (mut headers, mut shortened) = (TableWriter::new(), Vec::new());
    let mut length = head.len() + TableWriter::new().put_i32(OMITTED_HEADERS, 0).as_table().as_bytes().len();
    while length > max_bytes
        && let Some((size, ..)) = fields.pop()
    {
        length = length.saturating_sub(size);
        omitted += 1;
    }
    for (_, name, value) in fields.into_iter().filter(|(_, name, _)| *name != OMITTED_HEADERS) {
        headers.put(name, value);
    }
    headers.put_i32(OMITTED_HEADERS, omitted);
    BasicProperties { headers: Some(headers.as_table()), ..properties }.encode(&mut shortened);
    shortened
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::ids::Time;
    use fairlead_kernel::message::{Death, DeathReason};

    #[test]
    fn deaths_are_left_out_until_the_head_fits() {
        let death = |queue: &str| Death {
            count: 1,
            reason: DeathReason::Rejected,
            queue: queue.into(),
            time: Time(0),
            exchange: "".into(),
            routing_keys: vec![queue.into()],
            original_expiry: None,
        };
        let deaths = vec![death("work"), death("retry")];
        let first_death = Some(("retry".into(), DeathReason::Rejected, "".into()));
        let overlay = Overlay { deaths, first_death, ..Overlay::default() };
        let mut headers = TableWriter::new();
        headers.put_str("trace", &"x".repeat(300));
        let mut head = Vec::new();
        BasicProperties { headers: Some(headers.as_table()), ..Default::default() }.encode(&mut head);
        let deaths_in = |most| {
            let fitting = fitting_head(&head, Some(&overlay), None, most);
            let headers = BasicProperties::decode(&fitting).unwrap().headers.unwrap();
            assert!(headers.get("trace").is_some());
            let deaths = headers.get("x-death").and_then(|deaths| Some(deaths.as_array()?.iter().count()));
            (fitting.len() <= most, deaths)
        };
        let whole = delivered_head(&head, Some(&overlay), None).len();
        assert_eq!(deaths_in(whole), (true, Some(2)));
        assert_eq!(deaths_in(whole - 1), (true, Some(1)));
        assert_eq!(deaths_in(head.len()), (true, None));
        assert_eq!(deaths_in(head.len() - 1), (false, Some(2)));
    }
}
