//! The columns that `kubectl get` prints for each custom resource.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceColumnDefinition, CustomResourceDefinition,
};

/// The priority of columns that are always shown.
const ALWAYS: Option<i32> = None;
/// The priority of columns that only `kubectl get -o wide` shows.
const WIDE: Option<i32> = Some(1);

/// Adds columns to a kind, each with its name and path, and those that all kinds have.
pub fn with(mut definition: CustomResourceDefinition, own: &[(&str, &str)]) -> CustomResourceDefinition {
    let ready = |field: &str| format!(".status.conditions[?(@.type==\"Ready\")].{field}");
    let mut columns: Vec<_> = own.iter().map(|(name, path)| column(name, "string", path, ALWAYS)).collect();
    columns.extend([
        column("Ready", "string", &ready("status"), ALWAYS),
        column("Reason", "string", &ready("reason"), ALWAYS),
        column("Message", "string", &ready("message"), WIDE),
        column("Age", "date", ".metadata.creationTimestamp", ALWAYS),
    ]);
    for version in &mut definition.spec.versions {
        version.additional_printer_columns = Some(columns.clone());
    }
    definition
}

fn column(name: &str, type_: &str, path: &str, priority: Option<i32>) -> CustomResourceColumnDefinition {
    CustomResourceColumnDefinition {
        name: name.into(),
        type_: type_.into(),
        json_path: path.into(),
        priority,
        ..CustomResourceColumnDefinition::default()
    }
}
