//! Generates the reference of the custom resources from the OpenAPI schemas in config/crds.
//!
//! The page describes each thing once. Fields and statuses that several kinds share have their own sections, and an
//! object whose fields were already listed refers to that place.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer};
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

/// Status fields in which the operator keeps its own state. The page only names them and their fields.
const BOOKKEEPING: [&str; 12] = [
    "status.binding.authoritySha256",
    "status.binding.protocols",
    "status.binding.resourceVersion",
    "status.bindings",
    "status.bridge.secretVersions",
    "status.clusterId",
    "status.dataId",
    "status.hasLimits",
    "status.hasTopicPermissions",
    "status.restricted",
    "status.savedBindings",
    "status.volumeId",
];

/// The length limits that the introduction states for all strings.
const USUAL_LENGTHS: [u64; 2] = [253, 255];

/// How many kinds must share a field of the spec for it to be a common field.
const MIN_SHARING_KINDS: usize = 3;

const INTRODUCTION: &str = "A field of a spec is optional unless it is marked as required. `[]` in a path stands \
    for each entry of a list. Unless another limit is given, a string field of a spec can have 255 characters, or \
    253 if it is a DNS name or a name in Kubernetes. `kubectl explain` describes the Kubernetes types and the \
    operator's own state. The keys of `spec.config` are in the [configuration reference](configuration.md).";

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

#[derive(Clone, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
struct Schema {
    #[serde(rename = "type")]
    type_: String,
    #[serde(rename = "x-kubernetes-int-or-string")]
    is_int_or_string: bool,
    #[serde(rename = "enum")]
    values: Vec<Option<String>>,
    #[serde(deserialize_with = "one_line")]
    description: String,
    default: Option<Value>,
    max_length: Option<u64>,
    max_items: Option<u64>,
    required: Vec<String>,
    properties: BTreeMap<String, Schema>,
    items: Option<Box<Schema>>,
    additional_properties: Option<Box<Schema>>,
}

/// Joins the lines of a doc comment, so that descriptions compare equal wherever their lines break.
fn one_line<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(String::deserialize(deserializer)?.split_whitespace().collect::<Vec<_>>().join(" "))
}

impl Definition {
    fn kind(&self) -> &str {
        &self.spec.names.kind
    }

    fn root(&self) -> &Schema {
        &self.spec.versions[0].schema.root
    }

    fn status(&self) -> Option<&Schema> {
        self.root().properties.get("status")
    }

    /// The fields of the spec, with "object" in place of the kind's noun so that those of two kinds can be equal.
    fn generic_fields(&self) -> Vec<GenericField> {
        let noun =
            if self.kind() == "Vhost" { "virtual host".to_owned() } else { self.kind().to_lowercase() };
        let Some(spec) = self.root().properties.get("spec") else { return Vec::new() };
        let generic = |(name, field): (&String, &Schema)| GenericField {
            name: name.clone(),
            schema: Schema { description: field.description.replace(&noun, "object"), ..field.clone() },
            is_required: spec.required.contains(name),
        };
        spec.properties.iter().map(generic).collect()
    }
}

/// A field of a spec whose description does not name its kind.
#[derive(PartialEq)]
struct GenericField {
    name: String,
    schema: Schema,
    is_required: bool,
}

/// Returns the page for these CRDs.
pub fn render(definitions: &[Definition]) -> String {
    let mut writer =
        Writer { page: Page::new("Custom resource reference", "config/crds"), listed: Vec::new() };
    let versions: BTreeSet<_> = definitions
        .iter()
        .map(|Definition { spec }| format!("{}/{}", spec.group, spec.versions[0].name))
        .collect();
    writer.page.paragraph(&format!("The API version is {}. {INTRODUCTION}", enumerate(versions)));

    let common = common_fields(definitions);
    if !common.is_empty() {
        let mut spec = Schema::default();
        for field in &common {
            spec.properties.insert(field.name.clone(), field.schema.clone());
            spec.required.extend(field.is_required.then(|| field.name.clone()));
        }
        writer.section(2, "Common fields", "spec", &spec);
    }
    let statuses = || definitions.iter().filter_map(Definition::status);
    let common_status = statuses().find(|status| statuses().filter(|other| other == status).count() > 1);
    for definition in definitions {
        writer.kind(definition, &common, common_status);
    }
    if let Some(status) = common_status {
        writer.section(2, "Common status", "status", status);
    }
    writer.page.finish()
}

/// Returns the fields that enough kinds share, with at most one for each name.
fn common_fields(definitions: &[Definition]) -> Vec<GenericField> {
    let fields = || definitions.iter().flat_map(Definition::generic_fields);
    let all: Vec<_> = fields().collect();
    let mut common: Vec<GenericField> = Vec::new();
    for field in fields() {
        let is_shared = all.iter().filter(|other| **other == field).count() >= MIN_SHARING_KINDS;
        if is_shared && common.iter().all(|other| other.name != field.name) {
            common.push(field);
        }
    }
    common
}

/// Writes the sections of the page.
struct Writer {
    page: Page,
    listed: Vec<Listed>,
}

/// An object whose fields are already on the page.
struct Listed {
    /// The object's schema, without the description and the default.
    fields: Schema,
    path: String,
    section: String,
}

/// The content of one section.
#[derive(Default)]
struct Section<'a> {
    title: &'a str,
    items: Vec<String>,
    bookkeeping: Vec<String>,
}

impl Writer {
    fn kind(&mut self, definition: &Definition, common: &[GenericField], common_status: Option<&Schema>) {
        let mut root = definition.root().clone();
        let mut text = format!("{}.", root.description);
        let mut shared = definition.generic_fields();
        shared.retain(|field| common.contains(field));
        if let Some(spec) = root.properties.get_mut("spec").filter(|_| !shared.is_empty()) {
            spec.properties.retain(|name, _| shared.iter().all(|field| field.name != *name));
            let paths = enumerate(shared.iter().map(|field| format!("spec.{}", field.name)));
            text += &format!(" Its [common fields](#common-fields) are {paths}.");
        }
        if common_status.is_some() && definition.status() == common_status {
            root.properties.remove("status");
            text += " It has the [common status](#common-status).";
        }
        self.page.heading(2, definition.kind());
        self.page.paragraph(&text);
        for (part, schema) in &root.properties {
            self.section(3, &format!("{} {part}", definition.kind()), part, schema);
        }
    }

    /// Adds a section with the fields of `part`, which is `spec` or `status`.
    fn section(&mut self, level: usize, title: &str, part: &str, schema: &Schema) {
        self.page.heading(level, title);
        // The first sentence only repeats the description of the kind.
        if let Some((_, rest)) = schema.description.split_once(". ") {
            self.page.paragraph(rest);
        }
        let mut section = Section { title, ..Section::default() };
        self.describe_fields(&mut section, part, schema);
        self.page.list(section.items);
        if !section.bookkeeping.is_empty() {
            self.page.paragraph(&format!(
                "The operator keeps its own state in {}.",
                enumerate(section.bookkeeping)
            ));
        }
    }

    /// Adds one list item for each field under `parent`, recursively.
    fn describe_fields(&mut self, section: &mut Section, parent: &str, schema: &Schema) {
        if let Some(entry) = &schema.items {
            return self.describe_fields(section, &format!("{parent}[]"), entry);
        }
        for (name, field) in &schema.properties {
            let path = format!("{parent}.{name}");
            if BOOKKEEPING.contains(&path.as_str()) {
                section.bookkeeping.extend(leaf_paths(path, field));
                continue;
            }
            let kubernetes_type =
                KUBERNETES_TYPES.iter().find(|(known, _)| *known == path).map(|(_, name)| *name);
            let facts = facts(&path, field, schema.required.contains(name), kubernetes_type);
            let item = format!("**`{path}`** ({facts}): {}", field.description);
            if kubernetes_type.is_some() {
                section.items.push(item);
            } else if let Some(earlier) = self.find_or_record(section.title, &path, field) {
                section.items.push(format!("{item} It has the fields of {earlier}."));
            } else {
                section.items.push(item);
                self.describe_fields(section, &path, field);
            }
        }
    }

    /// Returns a reference to an earlier object with the same fields. If there is none, records this object.
    fn find_or_record(&mut self, section: &str, path: &str, field: &Schema) -> Option<String> {
        let object = field.items.as_deref().unwrap_or(field);
        if object.properties.is_empty() {
            return None;
        }
        let fields = Schema { description: String::new(), default: None, ..object.clone() };
        let Some(earlier) = self.listed.iter().find(|listed| listed.fields == fields) else {
            self.listed.push(Listed { fields, path: path.to_owned(), section: section.to_owned() });
            return None;
        };
        if earlier.section == section {
            return Some(format!("`{}`", earlier.path));
        }
        let anchor = earlier.section.to_lowercase().replace(' ', "-");
        Some(format!("`{}` in [{}](#{anchor})", earlier.path, earlier.section))
    }
}

/// Returns the paths of the innermost fields at or below `path`.
fn leaf_paths(path: String, schema: &Schema) -> Vec<String> {
    match &schema.items {
        Some(entry) if !entry.properties.is_empty() => leaf_paths(format!("{path}[]"), entry),
        _ if schema.properties.is_empty() => vec![path],
        _ => schema
            .properties
            .iter()
            .flat_map(|(name, field)| leaf_paths(format!("{path}.{name}"), field))
            .collect(),
    }
}

/// Formats names as in "`a`, `b` and `c`".
fn enumerate(names: impl IntoIterator<Item = String>) -> String {
    let mut names: Vec<_> = names.into_iter().map(|name| format!("`{name}`")).collect();
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

/// Returns the type of a field. For a field that users write, it adds the limits and the default.
fn facts(path: &str, field: &Schema, is_required: bool, kubernetes_type: Option<&str>) -> String {
    let mut facts = vec![type_name(field, kubernetes_type)];
    if path.starts_with("spec.") {
        facts.extend(is_required.then(|| "required".to_owned()));
        match field.max_length {
            Some(most) if !USUAL_LENGTHS.contains(&most) => facts.push(format!("at most {most} characters")),
            None if facts[0] == "string" => facts.push("any length".to_owned()),
            _ => {}
        }
        facts.extend(field.max_items.map(|most| format!("at most {most} entries")));
        // The default of an object only repeats the defaults of its fields, if those are listed.
        if field.properties.is_empty() || kubernetes_type.is_some() {
            let default =
                field.default.as_ref().map(Value::to_string).filter(|text| text != "[]" && text != "{}");
            facts.extend(default.map(|default| format!("default `{default}`")));
        }
    }
    facts.join("; ")
}

fn type_name(schema: &Schema, kubernetes_type: Option<&str>) -> String {
    if let Some(entry) = &schema.items {
        let separator = if entry.values.is_empty() { " of" } else { ", each" };
        format!("list{separator} {}", type_name(entry, kubernetes_type))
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
        format!("one of {}", values.join(", "))
    }
}

#[cfg(test)]
mod tests;
