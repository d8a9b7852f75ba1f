//! The fields of a request's body, and the arguments of declarations.
//!
//! Arguments keep their types, because a client finds a binding by comparing the listed arguments with its own.

use super::names;
use super::response::{Response, entry};
use crate::codec::{Encoded, Map, Value, Writer};
use crate::message::{put_value, to_value};
use fairlead_kernel::Value as Stored;

/// A map with known keys. A null value counts as a missing field.
pub(super) struct Body<'a>(Map<'a>);

impl<'a> Body<'a> {
    pub(super) fn new(body: Encoded<'a>, known: &[&str]) -> Result<Body<'a>, Response> {
        if !matches!(body.value(), Value::Map(_) | Value::Null) {
            return Err(Response::bad_request("expected a map as the body"));
        }
        for (key, _) in body.entries() {
            let key = key_text(key)?;
            if !known.contains(&key) {
                return Err(Response::bad_request(format!(
                    "unknown field '{key}', expected one of {}",
                    known.join(", ")
                )));
            }
        }
        Ok(Body(body.entries()))
    }

    fn field(&self, name: &str) -> Value<'a> {
        self.0.get(name).map_or(Value::Null, Encoded::value)
    }

    pub(super) fn flag(&self, name: &str, default: bool) -> Result<bool, Response> {
        match self.field(name) {
            Value::Null => Ok(default),
            Value::Boolean(flag) => Ok(flag),
            _ => Err(wrong_type(name, "a boolean")),
        }
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<String>, Response> {
        match self.field(name) {
            Value::Null => Ok(None),
            Value::String(text) | Value::Symbol(text) => names::bounded(text).map(Some),
            _ => Err(wrong_type(name, "a string")),
        }
    }

    pub(super) fn arguments(&self) -> Result<Vec<(String, Stored)>, Response> {
        match to_value(self.0.get("arguments").unwrap_or(Encoded::NULL)) {
            Some(Stored::Void) => Ok(Vec::new()),
            Some(Stored::Map(arguments)) => Ok(arguments),
            _ => Err(wrong_type(
                "arguments",
                "a map without deep nesting, whose keys are strings of at most 255 bytes",
            )),
        }
    }
}

fn wrong_type(name: &str, expected: &str) -> Response {
    Response::bad_request(format!("invalid value of '{name}', expected {expected}"))
}

fn key_text(key: Encoded<'_>) -> Result<&str, Response> {
    key.value().as_text().ok_or_else(|| Response::bad_request("expected strings as the keys of a map"))
}

pub(super) fn write_arguments(writer: &mut Writer<'_>, arguments: &[(String, Stored)]) {
    writer.map(|map| arguments.iter().for_each(|(name, value)| put_value(entry(map, name), value)));
}
