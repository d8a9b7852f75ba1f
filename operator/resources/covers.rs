//! Checks whether an existing object already contains all desired fields, to avoid needless writes. Like the
//! API server, it treats empty values as missing.

use serde_json::Value;

/// Whether everything that is wanted is there. Additions by others and by the API server's defaults do not matter.
pub fn covers(there: &Value, wanted: &Value) -> bool {
    first_difference(there, wanted).is_none()
}

/// The path of the first wanted value that is not there, such as `.spec.containers[0].image`.
pub fn first_difference(there: &Value, wanted: &Value) -> Option<String> {
    match (there, wanted) {
        (Value::Object(_), Value::Object(wanted)) => wanted
            .iter()
            .find_map(|(key, wanted)| Some(format!(".{key}{}", first_difference(&there[key], wanted)?))),
        (Value::Array(there), Value::Array(wanted)) if there.len() == wanted.len() => {
            let mut pairs = there.iter().zip(wanted).enumerate();
            pairs.find_map(|(index, (there, wanted))| {
                Some(format!("[{index}]{}", first_difference(there, wanted)?))
            })
        }
        // The API server leaves out what is empty.
        (Value::Null, wanted) => (!is_empty(wanted)).then(String::new),
        (there, wanted) => (there != wanted).then(String::new),
    }
}

/// Removes everything that is empty from a value.
pub fn without_empty(value: Value) -> Value {
    match value {
        Value::Object(entries) => {
            let entries = entries.into_iter().map(|(key, value)| (key, without_empty(value)));
            Value::Object(entries.filter(|(_, value)| !is_empty(value)).collect())
        }
        other => other,
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn defaults_and_the_additions_of_others_are_no_difference() {
        let there = json!({ "a": 1, "default": true, "list": [{ "b": 2, "default": 3 }] });
        assert!(covers(
            &there,
            &json!({ "a": 1, "list": [{ "b": 2 }], "none": null, "empty": {}, "no": [] })
        ));
    }

    #[test]
    fn empty_values_are_ignored_at_every_depth() {
        let value = json!({ "a": { "b": [], "c": { "d": null } }, "e": { "f": 0, "g": {} } });
        assert_eq!(without_empty(value), json!({ "e": { "f": 0 } }));
    }

    #[test]
    fn another_value_or_length_is_a_difference() {
        let there = json!({ "a": 1, "list": [1, 2] });
        for wanted in [json!({ "a": 2 }), json!({ "list": [1] }), json!({ "b": false }), json!({ "a": null })]
        {
            assert!(!covers(&there, &wanted), "{wanted}");
        }
    }
}
