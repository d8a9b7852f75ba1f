//! Splits a definitions file into its sections, and parses these one object at a time. The parsed form of a whole file
//! would take tens of times its size.

use crate::answers::Fault;
use crate::api::fields::json_size::JsonSize;
use crate::api::{BODY_BYTES, Fields, kind_of};
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;

const MAX_SECTIONS: usize = 256;
const MAX_NAME_BYTES: usize = 256;

/// The top-level fields of a file, with their values still as text.
pub(super) struct Sections<'t>(BTreeMap<String, &'t str>);

fn no_json(error: serde_json::Error) -> Fault {
    Fault::Body(format!("the body is not valid JSON: {error}"))
}

/// Names the kind of a value without parsing or repeating it. It may contain passwords.
pub(super) fn wrong_kind(what: &str, json: &str, expected: &str) -> Fault {
    let sample = match json.bytes().next() {
        Some(b'{') => json!({}),
        Some(b'[') => json!([]),
        Some(b'"') => json!(""),
        Some(b't' | b'f') => json!(true),
        Some(b'n') => Value::Null,
        _ => json!(0),
    };
    Fault::Body(format!("{what} is {}, expected {expected}", kind_of(&sample)))
}

/// Parses one object of a section.
pub(super) fn parse_object(json: &str) -> Result<(Fields, JsonSize), Fault> {
    if json.len() > BODY_BYTES {
        return Err(Fault::Body(format!(
            "the object has {} bytes, expected at most {BODY_BYTES}",
            json.len()
        )));
    }
    let size = JsonSize::of(json.as_bytes());
    size.check()?;
    Ok((Fields::parse(json.as_bytes())?, size))
}

impl<'t> Sections<'t> {
    pub(super) fn parse(text: &'t str) -> Result<Sections<'t>, Fault> {
        if text.is_empty() {
            return Ok(Sections(BTreeMap::new()));
        }
        JsonSize::of(text.as_bytes()).check_depth()?;
        let whole = serde_json::from_str::<&RawValue>(text).map_err(no_json)?.get();
        if !whole.starts_with('{') {
            return Err(wrong_kind("the body", whole, "an object"));
        }
        serde_json::Deserializer::from_str(text).deserialize_map(Sections(BTreeMap::new())).map_err(no_json)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The JSON of a section, unless it is missing or null.
    pub(super) fn get(&self, name: &str) -> Option<&'t str> {
        self.0.get(name).copied().filter(|json| *json != "null")
    }

    /// Passes the index and the JSON of each item of a section to `visit`.
    pub(super) fn for_each(
        &self,
        name: &str,
        visit: impl FnMut(usize, &str) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let Some(json) = self.get(name) else { return Ok(()) };
        if !json.starts_with('[') {
            return Err(wrong_kind(name, json, "a list of objects"));
        }
        let mut fault = None;
        let read =
            serde_json::Deserializer::from_str(json).deserialize_seq(Items { visit, fault: &mut fault });
        read.map_err(|error| fault.unwrap_or_else(|| no_json(error)))
    }
}

impl<'t> Visitor<'t> for Sections<'t> {
    type Value = Sections<'t>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut fields: A) -> Result<Sections<'t>, A::Error> {
        while let Some((name, value)) = fields.next_entry::<&RawValue, &RawValue>()? {
            if self.0.len() == MAX_SECTIONS || name.get().len() > MAX_NAME_BYTES {
                let expected = format!(
                    "expected at most {MAX_SECTIONS} sections with names of at most {MAX_NAME_BYTES} bytes"
                );
                return Err(A::Error::custom(expected));
            }
            self.0.insert(serde_json::from_str(name.get()).map_err(A::Error::custom)?, value.get());
        }
        Ok(self)
    }
}

struct Items<'f, F> {
    visit: F,
    fault: &'f mut Option<Fault>,
}

impl<'t, F: FnMut(usize, &str) -> Result<(), Fault>> Visitor<'t> for Items<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'t>>(mut self, mut items: A) -> Result<(), A::Error> {
        for index in 0.. {
            let Some(item) = items.next_element::<&RawValue>()? else { break };
            if let Err(fault) = (self.visit)(index, item.get()) {
                *self.fault = Some(fault);
                return Err(A::Error::custom("stopped"));
            }
        }
        Ok(())
    }
}
