//! Sorts a list by any column. The sort key is obtained by serialising only that column and parsing the result, so every
//! field of a response can be used for sorting.

use super::columns::{Columns, DEPTH};
use super::rates::{Ranges, Sampling};
use crate::answers::Fault;
use serde_json::Value;
use std::cmp::Ordering;

/// Appends the selected columns of the item with this index to a buffer.
pub(crate) type WriteItem<'a> = &'a dyn Fn(usize, &Columns, &Sampling, &mut Vec<u8>) -> Result<(), Fault>;

/// What an item is sorted by.
#[derive(PartialEq, PartialOrd)]
enum Key {
    /// The column is missing, null, a list or an object.
    Nothing,
    Flag(bool),
    Number(f64),
    Text(String),
}

/// Sorts the indexes of items by a column. Equal ones keep their order.
pub(crate) fn sorted(
    items: Vec<usize>,
    column: &str,
    ranges: Ranges,
    write: WriteItem<'_>,
) -> Result<Vec<usize>, Fault> {
    let (columns, sampling, mut json) = (Columns::parse(column)?, Sampling::new(ranges), Vec::new());
    let path: Vec<&str> = column.splitn(DEPTH, '.').collect();
    let mut keyed = Vec::with_capacity(items.len());
    for item in items {
        json.clear();
        write(item, &columns, &sampling, &mut json)?;
        let written: Value = serde_json::from_slice(&json).unwrap_or_default();
        let key = match path.iter().fold(&written, |value, name| &value[name]) {
            Value::Null | Value::Array(_) | Value::Object(_) => Key::Nothing,
            Value::Bool(flag) => Key::Flag(*flag),
            Value::Number(number) => number.as_f64().map_or(Key::Nothing, Key::Number),
            Value::String(text) => Key::Text(text.clone()),
        };
        keyed.push((key, item));
    }
    // JSON has no NaN, so all keys can be compared.
    keyed.sort_by(|(one, _), (other, _)| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    Ok(keyed.into_iter().map(|(_, item)| item).collect())
}
