//! The entries of a queue in its checkpoint: the metadata of messages that were recorded before it.
//!
//! A part begins with the queue's next sequence (8 bytes). The number of stored pages follows, and for each
//! page these numbers: first and last sequence, messages, bytes, hash, flags (1 redelivered, 2 arrivals, 4 delayed, 8 high,
//! 16 expiry, 32 levels),
//! the page's position, the number of segments, for each segment a position and a number of messages, and in a
//! stream the arrivals of the first and the last message. A page of delayed entries ends with its first due time, and
//! the time until which they are suspect. Up to format 10, a page with entries of priority level 1 continues with their
//! number. A page with expiring entries continues with the first expiry. One with levels other than 0 ends with a bit for
//! each level, in four numbers.
//! The entries follow. Numbers have seven bits per byte, lowest first, with the highest bit set where more
//! bytes follow:
//!
//! ```text
//! sequence delta | position delta, zigzag | body length
//! flags: 1 redelivered, 2 expires, 4 delivery count, 8 priority, 16 parts, 32 due, 64 key, 128 spilled;
//!   the optional fields follow:
//! expires | delivery count | priority | due | key XOR the previous key | number of parts,
//!   each part's position minus the entry's, zigzag
//! ```

use super::fields::Fields;
use fairlead_kernel::queue::{LevelSet, PageDelay, SavedEntry, SavedMessage, StoredPage};
use fairlead_kernel::{Sequence, Time};
use std::collections::HashMap;

/// A part is closed when it has this many bytes.
const PART: usize = 1 << 20;

const REDELIVERED: u64 = 1;
const EXPIRES: u64 = 2;
const COUNT: u64 = 4;
const PRIORITY: u64 = 8;
const PARTS: u64 = 16;
const DUE: u64 = 32;
const KEY: u64 = 64;
/// Only in a page: the message is transient, and belongs to the process that wrote it.
const SPILLED: u64 = 128;
/// The flag of a stored page that has times of arrival.
const ARRIVALS: u64 = 2;
/// The flag of a stored page of delayed entries.
const DELAYED: u64 = 4;
/// The flag with which format 10 marks a stored page that has entries of level 1.
const HIGH: u64 = 8;
/// The flag of a stored page with entries that expire.
const FIRST_EXPIRY: u64 = 16;
/// The flag of a stored page that lists its priority levels.
const LEVELS: u64 = 32;

/// The most stored pages in one part.
const PAGES_PER_PART: usize = 1024;

/// The fields of the previous entry, from which an entry records its differences.
#[derive(Default)]
pub(crate) struct Previous {
    sequence: u64,
    position: u64,
    key: u64,
}

/// Encode a page, which has only entries.
pub(crate) fn encode_page(entries: &[SavedEntry], parts_of: &HashMap<u64, Box<[u64]>>) -> Vec<u8> {
    let mut page = Vec::new();
    let mut before = Previous::default();
    for entry in entries {
        put_entry(&mut page, entry, &mut before, parts_of.get(&entry.position).map(|parts| &**parts));
    }
    page
}

/// The contents of a page.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) entries: Vec<SavedEntry>,
    /// Parts of bodies, by the position of their message.
    pub(crate) parts: HashMap<u64, Box<[u64]>>,
}

/// Decodes a page, without the spilled messages before the position `spilled_from`. Returns `None` if it is not a page.
pub(crate) fn decode_page(page: &[u8], spilled_from: u64) -> Option<Page> {
    // An entry takes at least four bytes.
    let mut read = Page { entries: Vec::with_capacity(page.len() / 4), ..Page::default() };
    decode_entries(Fields(page), |entry, parts| {
        if entry.is_spilled && entry.position < spilled_from {
            return;
        }
        if !parts.is_empty() {
            read.parts.insert(entry.position, parts.into());
        }
        read.entries.push(entry);
    })?;
    Some(read)
}

/// Encode the parts of a checkpoint. The stored pages come before the entries.
pub(crate) fn encode<'s>(
    next: Sequence,
    stored_pages: impl Iterator<Item = &'s StoredPage>,
    entries: impl Iterator<Item = SavedEntry>,
    parts_of: &HashMap<u64, Box<[u64]>>,
) -> Vec<Vec<u8>> {
    let begin = || next.0.to_le_bytes().to_vec();
    let mut parts = Vec::new();
    let mut part = begin();
    let stored_pages: Vec<&StoredPage> = stored_pages.collect();
    let mut chunks = stored_pages.chunks(PAGES_PER_PART);
    put_stored_pages(&mut part, chunks.next().unwrap_or_default());
    for chunk in chunks {
        parts.push(std::mem::replace(&mut part, begin()));
        put_stored_pages(&mut part, chunk);
    }
    let mut before = Previous::default();
    for entry in entries {
        if part.len() >= PART {
            parts.push(std::mem::replace(&mut part, begin()));
            put(&mut part, 0);
            before = Previous::default();
        }
        put_entry(&mut part, &entry, &mut before, parts_of.get(&entry.position).map(|parts| &**parts));
    }
    parts.push(part);
    parts
}

fn put_stored_pages(part: &mut Vec<u8>, stored_pages: &[&StoredPage]) {
    put(part, stored_pages.len() as u64);
    for stored_page in stored_pages {
        let StoredPage {
            first,
            last,
            messages,
            bytes,
            hash,
            redelivered,
            page,
            stored,
            arrivals,
            delay,
            levels,
            first_expiry,
            spilled: _,
        } = stored_page;
        let flags = flag(REDELIVERED, *redelivered)
            | flag(ARRIVALS, arrivals.is_some())
            | flag(DELAYED, delay.is_some())
            | flag(LEVELS, *levels != LevelSet::default())
            | flag(FIRST_EXPIRY, first_expiry.0 > 0);
        for number in [first.0, last.0, *messages, *bytes, *hash, flags, *page] {
            put(part, number);
        }
        put(part, stored.len() as u64);
        for (position, count) in stored {
            put(part, *position);
            put(part, *count);
        }
        arrivals.iter().flat_map(|(first, last)| [first, last]).for_each(|time| put(part, time.0));
        delay.iter().flat_map(|it| [it.first_due, it.suspect_until]).for_each(|time| put(part, time.0));
        if flags & FIRST_EXPIRY != 0 {
            put(part, first_expiry.0);
        }
        if flags & LEVELS != 0 {
            levels.0.iter().for_each(|word| put(part, *word));
        }
    }
}

fn get_stored_pages(fields: &mut Fields<'_>, mut each: impl FnMut(StoredPage)) -> Option<()> {
    for _ in 0..get(fields)? {
        let mut next = || get(fields);
        let (first, last) = (Sequence(next()?), Sequence(next()?));
        let (messages, bytes, hash, flags, page) = (next()?, next()?, next()?, next()?, next()?);
        let stored: Option<Vec<_>> = (0..next()?).map(|_| Some((get(fields)?, get(fields)?))).collect();
        let mut times = |flag| {
            if flags & flag == 0 { Some(None) } else { Some(Some((Time(get(fields)?), Time(get(fields)?)))) }
        };
        let arrivals = times(ARRIVALS)?;
        let delay = times(DELAYED)?.map(|(first_due, suspect_until)| PageDelay { first_due, suspect_until });
        let redelivered = flags & REDELIVERED != 0;
        let high = if flags & HIGH == 0 { 0 } else { get(fields)? };
        let first_expiry = Time(if flags & FIRST_EXPIRY == 0 { 0 } else { get(fields)? });
        let levels = match flags & LEVELS {
            0 => [(high < messages).then_some(0), (high > 0).then_some(1)].into_iter().flatten().collect(),
            _ => LevelSet([get(fields)?, get(fields)?, get(fields)?, get(fields)?]),
        };
        each(StoredPage {
            first,
            last,
            messages,
            bytes,
            hash,
            redelivered,
            page,
            stored: stored?,
            arrivals,
            delay,
            levels,
            first_expiry,
            spilled: None,
        });
    }
    Some(())
}

pub(crate) fn put_entry(
    part: &mut Vec<u8>,
    entry: &SavedEntry,
    previous: &mut Previous,
    parts: Option<&[u64]>,
) {
    put(part, entry.sequence.0 - previous.sequence);
    put_difference(part, entry.position, previous.position);
    let key_change = entry.key ^ previous.key;
    *previous = Previous { sequence: entry.sequence.0, position: entry.position, key: entry.key };
    let length = match entry.message {
        SavedMessage::Stored { length } => length,
        SavedMessage::Here(_) => 0,
    };
    put(part, length.into());
    let flags = flag(REDELIVERED, entry.redelivered)
        | flag(EXPIRES, entry.expires.0 != 0)
        | flag(COUNT, entry.delivery_count > 0)
        | flag(PRIORITY, entry.priority > 0)
        | flag(DUE, entry.due.0 != 0)
        | flag(KEY, key_change != 0)
        | flag(SPILLED, entry.is_spilled)
        | flag(PARTS, parts.is_some());
    put(part, flags);
    for (wanted, number) in [
        (EXPIRES, entry.expires.0),
        (COUNT, entry.delivery_count.into()),
        (PRIORITY, entry.priority.into()),
        (DUE, entry.due.0),
        (KEY, key_change),
    ] {
        if flags & wanted != 0 {
            put(part, number);
        }
    }
    if let Some(parts) = parts {
        put(part, parts.len() as u64);
        parts.iter().for_each(|at| put_difference(part, *at, entry.position));
    }
}

/// An item of a part of a checkpoint.
pub(crate) enum SavedItem {
    /// A page of entries.
    StoredPage(StoredPage),
    /// An entry, with the positions of its body's parts.
    Entry(SavedEntry, Vec<u64>),
}

/// Decode a part: return the next sequence, and pass items to `each`, stored pages first. Returns `None` if
/// it is not a part.
pub(crate) fn decode(part: &[u8], mut each: impl FnMut(SavedItem)) -> Option<Sequence> {
    let mut fields = Fields(part);
    let next = fields.long()?;
    get_stored_pages(&mut fields, |stored_page| each(SavedItem::StoredPage(stored_page)))?;
    decode_entries(fields, |entry, parts| each(SavedItem::Entry(entry, parts)))?;
    Some(Sequence(next))
}

pub(crate) fn decode_entries(
    mut fields: Fields<'_>,
    mut each: impl FnMut(SavedEntry, Vec<u64>),
) -> Option<()> {
    let (mut sequence, mut position, mut key) = (0_u64, 0, 0);
    while !fields.0.is_empty() {
        sequence = sequence.checked_add(get(&mut fields)?)?;
        position = get_difference(&mut fields, position)?;
        let length = u32::try_from(get(&mut fields)?).ok()?;
        let flags = get(&mut fields)?;
        let mut announced = |flag| if flags & flag == 0 { Some(0) } else { get(&mut fields) };
        let [expires, count, priority] = [announced(EXPIRES)?, announced(COUNT)?, announced(PRIORITY)?];
        let due = Time(announced(DUE)?);
        key ^= announced(KEY)?;
        let mut parts = Vec::new();
        for _ in 0..announced(PARTS)? {
            parts.push(get_difference(&mut fields, position)?);
        }
        let entry = SavedEntry {
            sequence: Sequence(sequence),
            expires: Time(expires),
            due,
            priority: u8::try_from(priority).ok()?,
            delivery_count: u16::try_from(count).ok()?,
            redelivered: flags & REDELIVERED != 0,
            position,
            is_spilled: flags & SPILLED != 0,
            key,
            message: SavedMessage::Stored { length },
        };
        each(entry, parts);
    }
    Some(())
}

fn flag(bit: u64, set: bool) -> u64 {
    if set { bit } else { 0 }
}

pub(crate) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn get(fields: &mut Fields<'_>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = fields.byte()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

fn put_difference(out: &mut Vec<u8>, number: u64, base: u64) {
    let difference = number.wrapping_sub(base).cast_signed();
    put(out, ((difference << 1) ^ (difference >> 63)).cast_unsigned());
}

fn get_difference(fields: &mut Fields<'_>, base: u64) -> Option<u64> {
    let zigzag = get(fields)?;
    let difference = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
    Some(base.wrapping_add(difference.cast_unsigned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: u64) -> SavedEntry {
        SavedEntry {
            key: (number / 2 % 3).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            sequence: Sequence(number * 3 + 1),
            expires: Time(if number.is_multiple_of(3) { u64::MAX - number } else { 0 }),
            due: Time(if number.is_multiple_of(13) { (1 << 60) + number } else { 0 }),
            priority: if number.is_multiple_of(5) { 9 } else { 0 },
            delivery_count: if number.is_multiple_of(7) { 300 } else { 0 },
            redelivered: number.is_multiple_of(2),
            position: if number.is_multiple_of(11) { 1 << 50 } else { 1000 + number * 77 },
            is_spilled: number.is_multiple_of(17),
            message: SavedMessage::Stored { length: number as u32 * 1000 },
        }
    }

    #[test]
    fn a_page_of_format_10_gives_its_levels_by_the_number_of_high_entries() {
        for (high, levels) in [(3, [0, 1]), (10, [1, 1])] {
            let (mut part, mut pages) = (Vec::new(), Vec::new());
            [1, 1, 10, 10, 100, 0, HIGH, 4096, 0, high].into_iter().for_each(|number| put(&mut part, number));
            get_stored_pages(&mut Fields(&part), |page| pages.push(page.levels)).unwrap();
            assert_eq!(pages, [levels.into_iter().collect()]);
        }
    }

    #[test]
    fn what_is_encoded_is_read_back_and_nothing_cut_short_is_taken_for_it() {
        let entries: Vec<SavedEntry> = (0..200_000).map(entry).collect();
        let parts_of: HashMap<u64, Box<[u64]>> = [(1077, vec![5, u64::MAX, 1077].into())].into();
        let stored_page = |first: u64| StoredPage {
            levels: [0, (first % 3 * 100) as u8].into_iter().collect(),
            first_expiry: Time(first % 7),
            arrivals: first.is_multiple_of(2).then_some((Time(first), Time(first << 20))),
            delay: first
                .is_multiple_of(3)
                .then_some(PageDelay { first_due: Time(first), suspect_until: Time(7) }),
            first: Sequence(first),
            last: Sequence(first + 9),
            messages: 10,
            bytes: 1 << 40,
            hash: u64::MAX - first,
            redelivered: first > 100,
            page: 77 * first,
            stored: vec![(first, 3), (first << 20, 7)],
            spilled: None,
        };
        let stored_pages = [stored_page(1), stored_page(200)];
        let parts = encode(Sequence(1 << 40), stored_pages.iter(), entries.iter().cloned(), &parts_of);
        assert!(parts.len() > 1 && parts.iter().all(|part| part.len() < PART + 200));
        let (mut read, mut cold) = (Vec::new(), Vec::new());
        for part in &parts {
            let head = decode(part, |saved| match saved {
                SavedItem::StoredPage(stored_page) => cold.push(stored_page),
                SavedItem::Entry(entry, parts) => {
                    assert_eq!(
                        parts.as_slice(),
                        parts_of.get(&entry.position).map_or(&[][..], |parts| parts)
                    );
                    read.push(entry);
                }
            });
            assert_eq!(head, Some(Sequence(1 << 40)));
        }
        assert!(read == entries);
        assert_eq!(cold, stored_pages);
        let page = decode_page(&encode_page(&entries, &parts_of), 0);
        assert!(page.is_some_and(|page| page.entries == entries && page.parts == parts_of));
        let restarted = decode_page(&encode_page(&entries, &parts_of), u64::MAX).unwrap();
        assert!(restarted.entries.iter().eq(entries.iter().filter(|entry| !entry.is_spilled)));
        let one = &encode(Sequence(2), stored_pages.iter(), std::iter::once(entry(0)), &HashMap::new())[0];
        let without_entry = encode(Sequence(2), stored_pages.iter(), std::iter::empty(), &HashMap::new());
        for length in (0..one.len()).filter(|length| *length != without_entry[0].len()) {
            assert_eq!(decode(&one[..length], |_| ()), None, "{length} bytes");
        }
    }
}
