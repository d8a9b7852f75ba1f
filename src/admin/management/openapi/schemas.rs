//! Collects the JSON Schemas of request and response types, and adapts them for client generators.

use schemars::generate::SchemaSettings;
use schemars::transform::transform_subschemas;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

const REFERENCE_PREFIX: &str = "#/components/schemas/";

/// The named schemas of the document.
pub(crate) struct Schemas {
    /// There are two generators because an `Option` field may be absent from a request, but is null in a response.
    requests: SchemaGenerator,
    responses: SchemaGenerator,
    /// The names of the schemas in which any field may be absent.
    partial: BTreeSet<String>,
}

impl Schemas {
    pub(super) fn new() -> Schemas {
        let settings =
            SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
        Schemas {
            requests: settings.clone().for_deserialize().into_generator(),
            responses: settings.for_serialize().into_generator(),
            partial: BTreeSet::new(),
        }
    }

    /// A reference to the schema of a request type.
    pub(super) fn request<T: JsonSchema>(&mut self) -> Value {
        adapted(self.requests.subschema_for::<T>())
    }

    /// The schema of a request type itself, instead of a reference to it.
    pub(super) fn request_definition<T: JsonSchema>(&mut self) -> Value {
        // The schema is also listed under its name, from which generated clients get a type.
        self.request::<T>();
        adapted(T::json_schema(&mut self.requests))
    }

    /// The schema of a response type, or a reference if the type has a name.
    pub(crate) fn response<T: JsonSchema>(&mut self) -> Value {
        adapted(self.responses.subschema_for::<T>())
    }

    /// Like [`Schemas::response`], but no field of `T` or of a type inside it is marked as required.
    pub(crate) fn partial_response<T: JsonSchema>(&mut self) -> Value {
        let schema = self.response::<T>();
        self.partial.extend(self.referenced_by(&schema));
        schema
    }

    /// The names of the response schemas that `schema` refers to, directly or indirectly.
    pub(crate) fn referenced_by(&self, schema: &Value) -> BTreeSet<String> {
        let (mut names, mut pending) = (BTreeSet::new(), vec![schema]);
        while let Some(value) = pending.pop() {
            pending.extend(value.as_array().into_iter().flatten());
            pending.extend(value.as_object().into_iter().flat_map(Map::values));
            if let Some(name) = value.as_str().and_then(|text| text.strip_prefix(REFERENCE_PREFIX))
                && names.insert(name.to_owned())
            {
                pending.extend(self.responses.definitions().get(name));
            }
        }
        names
    }

    /// All named schemas. A type that is used in both directions is described as a response.
    pub(super) fn finish(mut self) -> Map<String, Value> {
        let mut all = self.requests.take_definitions(false);
        all.extend(self.responses.take_definitions(false));
        for (name, value) in &mut all {
            let Ok(schema) = <&mut Schema>::try_from(value) else { continue };
            adapt(schema);
            if self.partial.contains(name)
                && let Some(required) = schema.remove("required")
            {
                schema.insert("x-required-without-columns".to_owned(), required);
            }
        }
        all
    }
}

fn adapted(mut schema: Schema) -> Value {
    adapt(&mut schema);
    schema.to_value()
}

/// Replaces Rust's number formats by those of OpenAPI, and removes null from the types of optional fields.
///
/// An optional field that can also be null says so with `#[schemars(extend("nullable" = true))]`.
fn adapt(schema: &mut Schema) {
    match schema.remove("format") {
        Some(format) if format != "double" => _ = schema.insert("format".to_owned(), "int64".into()),
        _ => {}
    }
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    for (name, field) in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
        let Some(field) = field.as_object_mut() else { continue };
        if field.remove("nullable").is_none() && !required.iter().any(|it| it == name) {
            remove_null(field);
        }
    }
    transform_subschemas(&mut adapt, schema);
}

fn remove_null(field: &mut Map<String, Value>) {
    field.retain(|_, value| !value.is_null());
    for keyword in ["type", "enum", "anyOf"] {
        let Some(Value::Array(choices)) = field.get_mut(keyword) else { continue };
        choices.retain(|it| !it.is_null() && it != "null" && it["type"] != "null");
        match (keyword, choices.as_slice()) {
            ("type", [only]) => field[keyword] = only.clone(),
            ("anyOf", [Value::Object(only)]) => {
                let mut only = only.clone();
                field.remove(keyword);
                only.append(field);
                *field = only;
            }
            _ => {}
        }
    }
}

/// The schema of a string that is one of these words. It lets a schema use the table that validates the field.
pub(crate) fn one_of<'a>(words: impl IntoIterator<Item = &'a str>) -> Schema {
    json_schema!({ "type": "string", "enum": words.into_iter().collect::<Vec<_>>() })
}
