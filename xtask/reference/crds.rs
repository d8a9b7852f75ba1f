//! Generates the reference of the custom resources from the OpenAPI schemas in config/crds.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::page::Page;

/// Fields whose types Kubernetes defines. The page names the type instead of listing its fields.
const KUBERNETES_TYPES: [(&str, &str); 6] = [
    ("spec.imagePullSecrets", "LocalObjectReference"),
    ("spec.placement.affinity", "Affinity"),
    ("spec.placement.tolerations", "Toleration"),
    ("spec.placement.topologySpreadConstraints", "TopologySpreadConstraint"),
    ("spec.resources", "ResourceRequirements"),
    ("status.conditions", "Condition"),
];

const INTRODUCTION: &str = "This page lists the fields of Fairlead's custom resources. A field is optional unless \
    it is marked as required. `[]` in a path stands for each entry of a list. For the fields of a Kubernetes type, \
    use `kubectl explain`, as in `kubectl explain brokercluster.spec.resources`. The keys of `spec.config` are in \
    the [configuration reference](configuration.md).";

/// The parts of a CustomResourceDefinition that the page uses.
#[derive(Deserialize)]
pub struct Definition {
    spec: Spec,
}

#[derive(Deserialize)]
struct Spec {
    group: String,
    names: Names,
    versions: [Version; 1],
}

#[derive(Deserialize)]
struct Names {
    kind: String,
}

#[derive(Deserialize)]
struct Version {
    name: String,
    schema: Validation,
}

#[derive(Deserialize)]
struct Validation {
    #[serde(rename = "openAPIV3Schema")]
    root: Schema,
}

#[derive(Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
struct Schema {
    #[serde(rename = "type")]
    type_: String,
    #[serde(rename = "x-kubernetes-int-or-string")]
    is_int_or_string: bool,
    #[serde(rename = "enum")]
    values: Vec<Option<String>>,
    description: String,
    default: Option<Value>,
    max_length: Option<u64>,
    max_items: Option<u64>,
    required: Vec<String>,
    properties: BTreeMap<String, Schema>,
    items: Option<Box<Schema>>,
    additional_properties: Option<Box<Schema>>,
}

/// Returns the page for these CRDs.
pub fn render(definitions: &[Definition]) -> String {
    let mut page = Page::new("Custom resource reference", "config/crds");
    page.paragraph(INTRODUCTION);
    let kinds = definitions.iter().map(|definition| &definition.spec.names.kind);
    page.list(kinds.map(|kind| format!("[{kind}](#{})", kind.to_lowercase())));
    // Several CRDs share their status schema, which is listed only once.
    let mut listed: Vec<(&Schema, String)> = Vec::new();
    for Definition { spec: Spec { group, names: Names { kind }, versions: [version] } } in definitions {
        let root = &version.schema.root;
        page.heading(2, kind);
        page.paragraph(&format!("{}. API version: `{group}/{}`.", root.description, version.name));
        for (part, schema) in &root.properties {
            page.heading(3, &format!("{kind} {part}"));
            if let Some((_, link)) = listed.iter().find(|(other, _)| *other == schema) {
                page.paragraph(&format!("The fields are the same as in {link}."));
                continue;
            }
            page.paragraph(&schema.description);
            page.list(describe_fields(part, schema));
            listed.push((schema, format!("[{kind} {part}](#{}-{part})", kind.to_lowercase())));
        }
    }
    page.finish()
}

/// Returns one list item for each field under `parent`, recursively.
fn describe_fields(parent: &str, schema: &Schema) -> Vec<String> {
    if let Some(entry) = &schema.items {
        return describe_fields(&format!("{parent}[]"), entry);
    }
    let mut items = Vec::new();
    for (name, field) in &schema.properties {
        let path = format!("{parent}.{name}");
        let kubernetes_type =
            KUBERNETES_TYPES.iter().find(|(known, _)| *known == path).map(|(_, name)| *name);
        let mut facts = vec![type_name(field, kubernetes_type)];
        facts.extend(schema.required.contains(name).then(|| "required".to_owned()));
        facts.extend(field.max_length.map(|most| format!("at most {most} characters")));
        facts.extend(field.max_items.map(|most| format!("at most {most} entries")));
        // The default of an object only repeats the defaults of its fields, if those are listed.
        if field.properties.is_empty() || kubernetes_type.is_some() {
            facts.extend(field.default.as_ref().map(|default| format!("default `{default}`")));
        }
        items.push(format!("**`{path}`** ({}): {}", facts.join("; "), field.description));
        if kubernetes_type.is_none() {
            items.extend(describe_fields(&path, field));
        }
    }
    items
}

fn type_name(schema: &Schema, kubernetes_type: Option<&str>) -> String {
    if let Some(entry) = &schema.items {
        format!("list of {}", type_name(entry, kubernetes_type))
    } else if let Some(name) = kubernetes_type {
        format!("Kubernetes `{name}`")
    } else if let Some(value) = &schema.additional_properties {
        format!("map of {}", type_name(value, None))
    } else if schema.is_int_or_string {
        "integer or string".to_owned()
    } else if schema.values.is_empty() {
        schema.type_.clone()
    } else {
        let values: Vec<_> = schema.values.iter().flatten().map(|value| format!("`{value}`")).collect();
        format!("{}, one of {}", schema.type_, values.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_have_their_type_limits_and_default() {
        let schema = json!({ "properties": {
            "a": { "type": "array", "maxItems": 2, "default": [], "description": "A.", "items": {
                "type": "object",
                "required": ["b"],
                "properties": { "b": { "type": "string", "maxLength": 9, "description": "B." } },
            } },
            "c": { "type": "string", "enum": ["X", "Y", null], "default": "X", "description": "C." },
            "resources": { "type": "object", "description": "R.", "properties": { "limits": {} } },
        } });
        assert_eq!(
            describe_fields("spec", &serde_json::from_value(schema).unwrap()),
            [
                "**`spec.a`** (list of object; at most 2 entries; default `[]`): A.",
                "**`spec.a[].b`** (string; required; at most 9 characters): B.",
                "**`spec.c`** (string, one of `X`, `Y`; default `\"X\"`): C.",
                "**`spec.resources`** (Kubernetes `ResourceRequirements`): R.",
            ]
        );
    }

    #[test]
    fn a_shared_schema_is_listed_once() {
        let definition = |kind| {
            let status = json!({ "properties": { "a": { "type": "boolean" } } });
            let schema = json!({ "openAPIV3Schema": { "properties": { "status": status } } });
            let versions = json!([{ "name": "v1", "schema": schema }]);
            let spec = json!({ "group": "g", "names": { "kind": kind }, "versions": versions });
            serde_json::from_value(json!({ "spec": spec })).unwrap()
        };
        let page = render(&["One", "Two"].map(definition));
        assert_eq!(page.matches("`status.a`").count(), 1);
        assert!(
            page.ends_with("### Two status\n\nThe fields are the same as in [One status](#one-status).\n")
        );
    }
}
