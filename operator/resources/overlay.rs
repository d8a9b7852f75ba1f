//! Merges a user's overlay into a generated object. Mappings are merged by key, and lists of named entries by name.
//! All other values are replaced.

use super::quantity;
use crate::error::Error;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

/// Merges an overlay into an object. A null value is ignored, because Helm and kubectl remove some of them.
pub fn merge(object: &mut Value, overlay: &Map<String, Value>) {
    for (key, value) in overlay.iter().filter(|(_, value)| !value.is_null()) {
        if !object.is_object() {
            *object = json!({});
        }
        match (&mut object[key], value) {
            (there, Value::Object(overlay)) => merge(there, overlay),
            (Value::Array(there), Value::Array(entries)) if has_named_entries(key) => {
                merge_list(key, there, entries)
            }
            (there, value) => *there = value.clone(),
        }
    }
}

fn has_named_entries(list: &str) -> bool {
    ["containers", "env", "imagePullSecrets", "ports", "volumeMounts", "volumes"].contains(&list)
}

fn merge_list(list: &str, there: &mut Vec<Value>, entries: &[Value]) {
    // One volume can be mounted several times.
    let key = if list == "volumeMounts" { "mountPath" } else { "name" };
    for entry in entries {
        match (there.iter_mut().find(|old| old[key] == entry[key]), entry) {
            (Some(old), Value::Object(overlay)) => merge(old, overlay),
            _ => there.push(entry.clone()),
        }
    }
}

/// Checks that an object with its overlay is a valid `K`. Server-side apply would report a mistake as an internal
/// error.
///
/// # Errors
/// Names the first unknown field or invalid value, below `field`.
pub fn check<K: DeserializeOwned + Serialize>(field: &str, object: &Value) -> Result<(), Error> {
    let typed: K = serde_path_to_error::deserialize(object)
        .map_err(|error| Error::Unreadable(format!("{field}.{error}")))?;
    check_fields(field, object, &json!(typed))
}

/// `known` is the same object without its unknown fields.
fn check_fields(path: &str, given: &Value, known: &Value) -> Result<(), Error> {
    match given {
        Value::Null => Ok(()),
        _ if known.is_null() => Err(refuse(path, "only fields that Kubernetes knows; check the spelling")),
        Value::Object(fields) => fields.iter().try_for_each(|(key, given)| {
            let field = format!("{path}.{key}");
            let is_quantity = key == "sizeLimit" || path.ends_with(".requests") || path.ends_with(".limits");
            match known[key].as_str() {
                Some(amount) if is_quantity => quantity::check_one(field, amount),
                _ => check_fields(&field, given, &known[key]),
            }
        }),
        Value::Array(entries) => entries.iter().enumerate().try_for_each(|(index, given)| {
            let label = given["name"].as_str().map_or_else(|| index.to_string(), ToOwned::to_owned);
            check_fields(&format!("{path}[{label}]"), given, &known[index])
        }),
        _ => Ok(()),
    }
}

/// Checks the metadata of an overlay, which may only add labels and annotations.
///
/// # Errors
/// Names the first other field, or the first label of the operator.
pub fn check_metadata(field: &str, overlay: &Map<String, Value>) -> Result<(), Error> {
    let keys = |value: Option<&Value>| {
        value.and_then(Value::as_object).into_iter().flat_map(Map::keys).cloned().collect::<Vec<_>>()
    };
    if let Some(key) = overlay.keys().find(|key| !["metadata", "spec"].contains(&key.as_str())) {
        return Err(refuse(&format!("{field}.{key}"), "only metadata and spec"));
    }
    let metadata = overlay.get("metadata");
    if let Some(key) = keys(metadata).iter().find(|key| !["labels", "annotations"].contains(&key.as_str())) {
        return Err(refuse(&format!("{field}.metadata.{key}"), "only labels and annotations"));
    }
    let ours = super::labels::of("");
    match keys(metadata.map(|it| &it["labels"])).iter().find(|label| ours.contains_key(label.as_str())) {
        Some(label) => Err(refuse(
            &format!("{field}.metadata.labels.{label}"),
            "no value, because the operator finds its objects by this label",
        )),
        None => Ok(()),
    }
}

/// The error for a field that an overlay must not set.
pub fn refuse(field: &str, expected: &str) -> Error {
    Error::Invalid { field: field.into(), value: "set".into(), expected: expected.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_entries_are_merged_and_other_lists_are_replaced() {
        let mut object = json!({ "env": [{ "name": "A", "value": "1" }], "args": ["a"], "kept": 1 });
        let overlay = json!({ "env": [{ "name": "B" }, { "name": "A", "value": "2" }], "args": ["b"], "kept": null, "new": { "a": 1 } });
        merge(&mut object, overlay.as_object().unwrap());
        let expected = json!({ "env": [{ "name": "A", "value": "2" }, { "name": "B" }], "args": ["b"], "kept": 1, "new": { "a": 1 } });
        assert_eq!(object, expected);
    }
}
