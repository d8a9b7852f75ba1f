//! Lists the differences between an object in the broker and its spec, each with both values.

use crate::broker_client::FoundVhost;
use crate::crd::{Arguments, QueueType};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The differences found so far.
#[derive(Default)]
pub struct Differences(Vec<String>);

impl Differences {
    /// Compares a property.
    pub fn property(mut self, name: &str, there: impl Into<Value>, wanted: impl Into<Value>) -> Self {
        let (there, wanted) = (there.into(), wanted.into());
        if !is_equal(&there, &wanted) {
            self.0.push(format!("{name} is {there} in the broker and {wanted} in the spec"));
        }
        self
    }

    /// Compares arguments, each by its name.
    pub fn arguments(mut self, there: &Arguments, wanted: &Arguments) -> Self {
        let names: BTreeSet<&String> = there.keys().chain(wanted.keys()).collect();
        for name in names {
            let value = |of: &Arguments| of.get(name).cloned().unwrap_or_default();
            self = self.property(name, value(there), value(wanted));
        }
        self
    }

    /// Returns all differences.
    pub fn list(self) -> Vec<String> {
        self.0
    }
}

/// Compares the default queue type, if one is wanted.
pub fn compare_queue_type(there: &FoundVhost, wanted: Option<QueueType>) -> Differences {
    Differences::default().property(
        "defaultQueueType",
        wanted.and(there.default_queue_type.as_deref()),
        json!(wanted),
    )
}

/// Whether two values are equal for a broker. 1 and 1.0 are.
pub fn is_equal(there: &Value, wanted: &Value) -> bool {
    let mut both = [there.clone(), wanted.clone()];
    both.iter_mut().for_each(normalise);
    both[0] == both[1]
}

/// A text that is the same for all arguments that are equal for a broker.
pub fn canonical(mut arguments: Arguments) -> String {
    arguments.retain(|_, value| !value.is_null());
    arguments.values_mut().for_each(normalise);
    Value::Object(arguments.into_iter().collect()).to_string()
}

fn normalise(value: &mut Value) {
    match value {
        // The addition turns -0 into 0.
        Value::Number(_) => *value = Value::from(value.as_f64().unwrap_or_default() + 0.0),
        Value::Array(items) => items.iter_mut().for_each(normalise),
        Value::Object(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(normalise);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(value: Value) -> Arguments {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_difference_names_the_property_and_both_values() {
        let there = arguments(json!({ "x-max-length": 10, "x-queue-mode": "lazy" }));
        let wanted = arguments(json!({ "x-max-length": 20 }));
        let found = Differences::default().property("durable", true, false).arguments(&there, &wanted).list();
        assert_eq!(
            found,
            [
                "durable is true in the broker and false in the spec",
                "x-max-length is 10 in the broker and 20 in the spec",
                "x-queue-mode is \"lazy\" in the broker and null in the spec",
            ]
        );
    }

    #[test]
    fn numbers_are_compared_by_value() {
        let there = arguments(json!({ "a": [1, { "b": 2 }] }));
        for (number, is_same) in [(2.0, true), (2.5, false)] {
            let wanted = arguments(json!({ "a": [1.0, { "b": number }], "c": null }));
            assert_eq!(Differences::default().arguments(&there, &wanted).list().is_empty(), is_same);
            assert_eq!(canonical(there.clone()) == canonical(wanted), is_same);
        }
    }
}
