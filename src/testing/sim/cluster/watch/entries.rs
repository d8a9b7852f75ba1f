//! Reads and rewrites the entries of a group's log, as the engine's `store::group::entry` lays them out.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;

const HEADER_BYTES: usize = 32;

/// One change of a group.
pub(crate) struct Item {
    /// The name of its variant.
    pub kind: String,
    /// Null if JSON cannot represent the fields.
    pub fields: Value,
    bytes: Vec<u8>,
}

impl Item {
    /// An item whose only field is a number.
    pub fn new(kind: &str, number: u64) -> Option<Item> {
        let bytes = rmp_serde::to_vec(&BTreeMap::from([(kind, number)])).ok()?;
        Some(Item { kind: kind.to_owned(), fields: number.into(), bytes })
    }

    /// The queue or the incarnation that the item is about.
    pub fn subject(&self) -> Option<u64> {
        self.fields.as_u64().or_else(|| self.fields.get(0)?.as_u64())
    }

    pub fn keeps_result_of_call(&self) -> bool {
        let response: Vec<u8> = serde_json::from_value(self.fields[1].clone()).unwrap_or_default();
        self.kind == "Keep" && response.windows(6).any(|bytes| bytes == b"Return")
    }

    pub fn deletes_queue(&self) -> bool {
        self.kind == "Command" && self.fields[1] == "Delete"
    }
}

impl std::fmt::Debug for Item {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.kind.as_str() {
            "Create" => write!(f, "Create [{}, {}]", self.fields[0], self.fields[1]["name"]),
            "Keep" => write!(f, "Keep {}", self.fields[0]),
            kind => write!(f, "{kind} {}", self.fields),
        }
    }
}

/// The data of an entry.
pub(crate) struct Contents {
    /// 0 if the entry begins a leader epoch.
    pub epoch: u64,
    /// The entry's number in its epoch.
    pub number: u64,
    pub items: Vec<Item>,
    /// The rest of the header, and the messages.
    middle: Bytes,
}

impl Contents {
    /// Returns `None` if the data is malformed.
    pub fn decode(data: &Bytes) -> Option<Contents> {
        let (front, length) = data.split_last_chunk::<8>()?;
        let start = front.len().checked_sub(u64::from_le_bytes(*length) as usize)?;
        let (header, _) = front.get(..start)?.get(..HEADER_BYTES)?.as_chunks::<8>();
        let (mut rest, mut items) = (&front[start..], Vec::new());
        while !rest.is_empty() {
            let whole = rest;
            let (kind, _) =
                rmp_serde::from_read::<_, BTreeMap<String, IgnoredAny>>(&mut rest).ok()?.pop_first()?;
            let bytes = whole[..whole.len() - rest.len()].to_vec();
            let fields =
                rmp_serde::from_slice::<Value>(&bytes).map_or(Value::Null, |mut it| it[&kind].take());
            items.push(Item { kind, fields, bytes });
        }
        let (epoch, number) = (u64::from_le_bytes(header[0]), u64::from_le_bytes(header[1]));
        Some(Contents { epoch, number, items, middle: data.slice(16..start) })
    }

    pub fn encode(&self) -> Bytes {
        let items: Vec<u8> = self.items.iter().flat_map(|item| item.bytes.iter().copied()).collect();
        let [epoch, number, length] = [self.epoch, self.number, items.len() as u64].map(u64::to_le_bytes);
        [&epoch[..], &number, &self.middle, &items, &length].concat().into()
    }
}

/// The epoch and the number of the last entry that took effect.
#[derive(Clone, Copy, Default)]
pub(crate) struct Chain(u64, u64);

impl Chain {
    /// Moves on to the entry with this index. Returns false if the entry is void, because one before it is
    /// missing.
    pub fn advance(&mut self, index: u64, contents: &Contents) -> bool {
        *self = match contents.epoch {
            0 => Chain(index, 0),
            epoch if (epoch, contents.number) == (self.0, self.1 + 1) => Chain(epoch, contents.number),
            _ => return false,
        };
        true
    }

    /// Renumbers an entry of the present epoch so that it takes effect.
    pub fn force(&mut self, index: u64, contents: &mut Contents) {
        if contents.epoch == self.0 && contents.epoch != 0 {
            contents.number = self.1 + 1;
        }
        self.advance(index, contents);
    }
}
