//! Writes JSON objects member by member, and leaves out the columns that were not asked for. A tree of values
//! for each of ten thousand queues would take much time and memory.

use super::plain::Shaped;
use super::rates::Ranges;
use crate::answers::{Answer, Fault};
use axum::Extension;
use axum::http::header;
use axum::response::IntoResponse;
use serde::Serialize;
use serde_json::Value;

/// The most columns that a request may name.
const COLUMNS: usize = 100;
/// The most parts of a column's name. Further dots belong to the last part.
pub(super) const DEPTH: usize = 8;
/// The most samples in an answer. They take about 20 MB.
const SAMPLES: usize = 500_000;

/// The members that are wanted of an object, each with those that are wanted of it. None means all.
#[derive(Debug, Default)]
pub(crate) struct Columns(Vec<(String, Columns)>);

impl Columns {
    /// Reads a list like `name,message_stats.publish`.
    pub(crate) fn parse(list: &str) -> Result<Columns, Fault> {
        let names = list.split(',').filter(|name| !name.is_empty());
        let count = names.clone().count();
        if count > COLUMNS {
            return Err(Fault::Address(format!("{count} columns are named, expected at most {COLUMNS}")));
        }
        let mut columns = Columns::default();
        names.for_each(|name| columns.add(&name.splitn(DEPTH, '.').collect::<Vec<_>>()));
        Ok(columns)
    }

    fn add(&mut self, path: &[&str]) {
        let Some((first, rest)) = path.split_first() else { return self.0.clear() };
        match self.0.iter_mut().find(|(name, _)| name == first) {
            Some((_, whole)) if whole.0.is_empty() => {}
            Some((_, inner)) => inner.add(rest),
            None => {
                let mut inner = Columns::default();
                inner.add(rest);
                self.0.push(((*first).to_owned(), inner));
            }
        }
    }

    fn of(&self, member: &str) -> Option<&Columns> {
        if self.0.is_empty() {
            return Some(self);
        }
        self.0.iter().find(|(name, _)| name == member).map(|(_, inner)| inner)
    }
}

/// An answer that is being written.
pub(crate) struct Output {
    pub(crate) bytes: Vec<u8>,
    pub(super) ranges: Ranges,
    /// How many samples were looked up.
    pub(super) samples: usize,
}

impl Output {
    pub(crate) fn new(ranges: Ranges) -> Output {
        Output { bytes: Vec::new(), ranges, samples: 0 }
    }

    /// Writes an object, and refuses to go on if the answer has too many samples.
    pub(crate) fn item(
        &mut self,
        columns: &Columns,
        write: impl FnOnce(&mut Object<'_>),
    ) -> Result<(), Fault> {
        self.object(columns, write);
        if self.samples > SAMPLES {
            return Err(Fault::Address(format!(
                "the answer would have more than {SAMPLES} samples, expected a page, fewer columns or a shorter age"
            )));
        }
        Ok(())
    }

    pub(crate) fn answer(self) -> Answer {
        Ok(([(header::CONTENT_TYPE, "application/json")], Extension(Shaped), self.bytes).into_response())
    }

    fn object(&mut self, columns: &Columns, write: impl FnOnce(&mut Object<'_>)) {
        self.separate();
        self.bytes.push(b'{');
        write(&mut Object { output: self, columns });
        self.bytes.push(b'}');
    }

    /// Writes a comma if a value came before.
    fn separate(&mut self) {
        if !matches!(self.bytes.last(), None | Some(b'{' | b'[' | b':')) {
            self.bytes.push(b',');
        }
    }

    fn plain(&mut self, value: impl Serialize) {
        // Memory takes every write, and no value here has a key that is not text.
        let _ = serde_json::to_writer(&mut self.bytes, &value);
    }

    fn tree(&mut self, columns: &Columns, value: &Value) {
        let is_filtered = !columns.0.is_empty();
        if is_filtered && value.is_object() {
            return self.object(columns, |object| object.members(value));
        }
        self.separate();
        let Some(items) = value.as_array().filter(|_| is_filtered) else { return self.plain(value) };
        self.bytes.push(b'[');
        items.iter().for_each(|item| self.tree(columns, item));
        self.bytes.push(b']');
    }
}

/// An object that is being written.
pub(crate) struct Object<'a> {
    pub(super) output: &'a mut Output,
    columns: &'a Columns,
}

impl<'a> Object<'a> {
    /// Begins a member if it is wanted. Its name is one of ours, and needs no escapes.
    fn begin(&mut self, name: &'static str) -> Option<&'a Columns> {
        let columns = self.columns.of(name)?;
        self.output.separate();
        self.output.bytes.push(b'"');
        self.output.bytes.extend_from_slice(name.as_bytes());
        self.output.bytes.extend_from_slice(b"\":");
        Some(columns)
    }

    /// Writes a member that has no columns of its own.
    pub(crate) fn put(&mut self, name: &'static str, value: impl Serialize) {
        if self.begin(name).is_some() {
            self.output.plain(value);
        }
    }

    /// Whether no column is left out.
    pub(super) fn is_whole(&self) -> bool {
        self.columns.0.is_empty()
    }

    /// Writes a number between two pieces of JSON, whatever columns are wanted.
    pub(super) fn put_between(&mut self, [before, after]: [&str; 2], number: u64) {
        self.output.separate();
        self.output.bytes.extend_from_slice(before.as_bytes());
        self.output.plain(number);
        self.output.bytes.extend_from_slice(after.as_bytes());
    }

    /// Writes a member that is an object.
    pub(crate) fn object(&mut self, name: &'static str, write: impl FnOnce(&mut Object<'_>)) {
        if let Some(columns) = self.begin(name) {
            self.output.object(columns, write);
        }
    }

    /// Writes a member with any name and any value.
    pub(crate) fn member(&mut self, name: &str, value: &Value) {
        if let Some(columns) = self.columns.of(name) {
            self.output.separate();
            self.output.plain(name);
            self.output.bytes.push(b':');
            self.output.tree(columns, value);
        }
    }

    /// Writes all members of another object.
    pub(crate) fn members(&mut self, other: &Value) {
        other.as_object().into_iter().flatten().for_each(|(name, value)| self.member(name, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn columns_reach_into_objects_and_lists() {
        let all = json!({ "a\"": "{", "b": { "c": 1, "d": 2 }, "l": [{ "c": 1, "d": 2 }, [3], 4] });
        for (columns, expected) in [
            ("", all.clone()),
            ("a\",none", json!({ "a\"": "{" })),
            ("b.c,l.d", json!({ "b": { "c": 1 }, "l": [{ "d": 2 }, [3], 4] })),
            ("b.c,b", json!({ "b": all["b"] })),
            ("b,b.c", json!({ "b": all["b"] })),
        ] {
            let mut output = Output::new(Ranges::default());
            output.item(&Columns::parse(columns).unwrap(), |object| object.members(&all)).unwrap();
            assert_eq!(serde_json::from_slice::<Value>(&output.bytes).unwrap(), expected, "{columns}");
        }
    }

    #[test]
    fn an_answer_with_too_many_samples_is_refused() {
        let mut output = Output::new(Ranges::default());
        let mut add = |samples| output.item(&Columns::default(), |object| object.output.samples += samples);
        assert!(add(SAMPLES).is_ok());
        assert!(add(1).unwrap_err().to_string().contains("expected a page"));
    }
}
