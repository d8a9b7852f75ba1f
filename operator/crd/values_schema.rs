//! Converts the specs of the CRDs to JSON Schema for the chart's values. Kubernetes drops unknown fields and
//! Helm 3 only warns about them, so the chart's schema must reject them.

use serde_json::{Map, Value, json};

/// The schemas by the names of their kinds.
pub fn schemas() -> Map<String, Value> {
    let schema = |definition: Value| {
        strict(&definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"])
    };
    super::definitions().into_iter().map(|it| (it.spec.names.kind.clone(), schema(json!(it)))).collect()
}

/// Keeps only the names of fields, and refuses other names. Kubernetes checks types and values.
fn strict(schema: &Value) -> Value {
    if let Some(properties) = schema["properties"].as_object() {
        let properties: Map<_, _> =
            properties.iter().map(|(name, schema)| (name.clone(), strict(schema))).collect();
        return json!({ "additionalProperties": false, "properties": properties });
    }
    match schema.get("items").map(strict) {
        Some(items) if items != json!({}) => json!({ "items": items }),
        _ => json!({}),
    }
}
