//! Reads the JSON object of a RabbitMQ parameter. Each key is taken once, and the keys that are left are refused.

use super::short;
use crate::remote::{Endpoint, Remote};
use crate::route::{Arguments, Place};
use fairlead_kernel::{Origin, Value};
use serde_json::{Map, Value as Json};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// How deep arguments may be nested, as for AMQP clients.
const MAX_DEPTH: usize = 16;

/// The keys that have not been read yet. Errors do not repeat values, which may contain passwords.
pub(super) struct Fields(Map<String, Json>);

impl Fields {
    pub(super) fn of(name: &str, json: &Json) -> Result<Fields, String> {
        match json {
            Json::Object(fields) => Ok(Fields(fields.clone())),
            // Erlang's tools write an empty object as an empty list.
            Json::Array(items) if items.is_empty() => Ok(Fields(Map::new())),
            _ => Err(format!("{name} is not an object")),
        }
    }

    /// Adds the keys of `other`, which take precedence.
    pub(super) fn overlay(&mut self, other: Fields) {
        self.0.extend(other.0);
    }

    /// Renames a key of an older RabbitMQ, unless the current one is there.
    pub(super) fn alias(&mut self, old: &str, current: &str) {
        if let Some(value) = self.0.remove(old) {
            self.0.entry(current).or_insert(value);
        }
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Json> {
        self.0.remove(key).filter(|value| !value.is_null())
    }

    pub(super) fn ignore(&mut self, keys: &[&str]) {
        self.0.retain(|key, _| !keys.contains(&key.as_str()));
    }

    /// A string of up to 255 bytes.
    pub(super) fn text(&mut self, key: &str) -> Result<Option<String>, String> {
        let text = |value| {
            if let Json::String(text) = value {
                short(key, text, true)
            } else {
                Err(format!("{key} is not a string"))
            }
        };
        self.take(key).map(text).transpose()
    }

    /// A string that counts as missing if it is empty, as RabbitMQ's management UI sends it.
    pub(super) fn name(&mut self, key: &str) -> Result<Option<String>, String> {
        Ok(self.text(key)?.filter(|text| !text.is_empty()))
    }

    pub(super) fn word(&mut self, key: &str, words: &[&str]) -> Result<Option<String>, String> {
        match self.name(key)? {
            Some(word) if !words.contains(&word.as_str()) => Err(format!(
                "{key} is {word:?}, which is not supported; expected one of {}",
                words.join(", ")
            )),
            word => Ok(word),
        }
    }

    pub(super) fn flag(&mut self, key: &str) -> Result<bool, String> {
        self.take(key).map_or(Ok(false), |value| value.as_bool().ok_or(format!("{key} is not true or false")))
    }

    pub(super) fn number(&mut self, key: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, String> {
        let wrong = || format!("{key} is not a whole number from {} to {}", range.start(), range.end());
        self.take(key)
            .map(|value| value.as_u64().filter(|it| range.contains(it)).ok_or_else(wrong))
            .transpose()
    }

    pub(super) fn arguments(&mut self, key: &str) -> Result<Arguments, String> {
        self.take(key).map_or(Ok(Vec::new()), |json| arguments(key, &Fields::of(key, &json)?.0))
    }

    /// One URI or a list of them. A URI without a host means this broker.
    pub(super) fn place(&mut self, key: &str) -> Result<Place, String> {
        let wrong = || format!("{key} is missing or invalid, expected a URI or a list of URIs");
        let uris = match self.take(key).ok_or_else(wrong)? {
            Json::Array(uris) => uris,
            uri => vec![uri],
        };
        let parse = |uri: &Json| {
            Endpoint::parse(uri.as_str().ok_or_else(wrong)?).map_err(|error| format!("{key}: {error}"))
        };
        let endpoints = uris.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        match &endpoints[..] {
            [only] if only.host.is_empty() => Ok(Place::Local(only.vhost.clone())),
            _ => Ok(Place::Remote(Arc::new(
                Remote::new(Origin::Amqp091, endpoints).map_err(|error| format!("{key}: {error}"))?,
            ))),
        }
    }

    /// Refuses the first key that was not read.
    pub(super) fn finish(self) -> Result<(), String> {
        let unknown = self.0.iter().find(|(_, value)| !value.is_null());
        unknown.map_or(Ok(()), |(key, _)| Err(format!("the key '{key:.64}' is not supported")))
    }
}

/// Converts a JSON object to AMQP arguments.
pub(super) fn arguments(field: &str, json: &Map<String, Json>) -> Result<Arguments, String> {
    fn table(json: &Map<String, Json>, depth: usize) -> Option<Arguments> {
        json.iter()
            .map(|(name, it)| Some((Some(name.clone()).filter(|it| it.len() <= 255)?, value(it, depth)?)))
            .collect()
    }
    fn value(json: &Json, depth: usize) -> Option<Value> {
        let depth = depth.checked_sub(1)?;
        Some(match json {
            Json::Null => Value::Void,
            Json::Bool(flag) => Value::Boolean(*flag),
            Json::Number(number) => {
                number.as_i64().map(Value::Int64).or(number.as_f64().map(Value::Float64))?
            }
            Json::String(text) => Value::Text(text.clone()),
            Json::Array(items) => {
                Value::List(items.iter().map(|it| value(it, depth)).collect::<Option<_>>()?)
            }
            Json::Object(fields) => Value::Map(table(fields, depth)?),
        })
    }
    table(json, MAX_DEPTH).ok_or(format!(
        "{field} is invalid, expected at most {MAX_DEPTH} levels and names of at most 255 bytes"
    ))
}
