//! The custom resources of `fairlead.dev/v1alpha1`, one per file. `fairlead-operator crds` generates the CRDs
//! from these types.
//!
//! The doc comments of fields become the descriptions in `kubectl explain` and in docs/reference/crds.md.
//! Comments on enum variants do not, so a field's comment explains its values. After a change, run `cargo
//! xtask crds` and `cargo xtask reference`.

mod backup;
mod bridge;
mod broker_cluster;
mod broker_cluster_status;
mod columns;
mod common;
mod exchange;
mod limits;
mod policy;
mod queue;
mod queue_statistics;
mod service;
mod tenant;
mod user;
pub mod values_schema;
mod vhost;

pub use backup::{Backup, BackupStatus, BackupStorage, CompleteBackup, Restore};
pub use bridge::{AppliedBridge, Bridge, BridgeSpec, QueueType, Remote};
pub use broker_cluster::{BrokerCluster, BrokerClusterSpec};
pub use broker_cluster_status::{BrokerClusterStatus, Configuration, Endpoints, MemoryKill};
pub use common::{AdoptionPolicy, Arguments, Binding, ClusterRef, DataDeletionPolicy, DeclaredStatus};
pub use common::{EffectiveAccess, Protocol, SavedBinding, SecretName, UpdatePolicy};
pub use exchange::{Exchange, ExchangeType};
pub use limits::{ClientLimits, VhostLimits};
pub use policy::Policy;
pub use queue::Queue;
pub use queue_statistics::QueueStatistics;
pub use service::Service;
pub use tenant::Tenant;
pub use user::{Access, Permission, TopicPermission, User};
pub use vhost::Vhost;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{CustomResourceDefinition, JSON};
use kube::CustomResourceExt;

/// The `observedGeneration` of a status that describes no spec yet.
pub const UNOBSERVED: i64 = -1;

/// The definitions of all kinds.
pub fn definitions() -> [CustomResourceDefinition; 8] {
    let cluster = ("Cluster", ".spec.clusterRef.name");
    [
        columns::with(
            BrokerCluster::crd(),
            &[
                ("Replicas", ".spec.replicas"),
                ("Ready-Replicas", ".status.readyReplicas"),
                ("Quorum", ".status.conditions[?(@.type==\"QuorumHealthy\")].status"),
                ("Version", ".status.version"),
                ("AMQP", ".status.endpoints.amqp"),
            ],
        ),
        columns::with(Vhost::crd(), &[cluster]),
        columns::with(Exchange::crd(), &[cluster, ("Type", ".spec.type")]),
        columns::with(
            Queue::crd(),
            &[
                cluster,
                ("Messages", ".status.statistics.messages"),
                ("Consumers", ".status.statistics.consumers"),
                ("Replicas", ".status.statistics.replicas"),
            ],
        ),
        columns::with(Policy::crd(), &[cluster, ("Pattern", ".spec.pattern")]),
        columns::with(
            User::crd(),
            &[cluster, ("Secret", ".status.binding.name"), ("Access", ".status.access")],
        ),
        columns::with(Bridge::crd(), &[cluster, ("State", ".status.bridge.state")]),
        columns::with(
            Backup::crd(),
            &[cluster, ("Schedule", ".spec.schedule"), ("Last-Backup", ".status.lastBackup.name")],
        ),
    ]
    .map(labelled)
    .map(with_initial_status)
}

/// Gives a new resource a status that matches no generation. Without one, kstatus would consider it complete.
fn with_initial_status(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    let schemas =
        definition.spec.versions.iter_mut().filter_map(|it| it.schema.as_mut()?.open_api_v3_schema.as_mut());
    for status in schemas.filter_map(|schema| schema.properties.as_mut()?.get_mut("status")) {
        status.default = Some(JSON(serde_json::json!({ "observedGeneration": UNOBSERVED })));
    }
    definition
}

/// Adds a label by which the definitions are found together, for example to delete them.
fn labelled(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    definition.metadata.labels = Some([("app.kubernetes.io/part-of".into(), "fairlead".into())].into());
    definition
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    /// Calls `look` with every schema inside this one, and with its path.
    fn walk(path: &str, schema: &Value, look: &mut impl FnMut(&str, &Value)) {
        look(path, schema);
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            walk(&format!("{path}.{name}"), property, look);
        }
        if schema["items"].is_object() {
            walk(&format!("{path}[]"), &schema["items"], look);
        }
    }

    #[test]
    fn every_field_of_our_own_has_a_description() {
        for definition in definitions() {
            let definition = serde_json::to_value(definition).unwrap();
            let kind = definition["spec"]["names"]["kind"].as_str().unwrap();
            let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            for part in ["spec", "status"] {
                walk(part, &schema["properties"][part], &mut |path, schema| {
                    let says = schema["description"].as_str().is_some_and(|words| !words.is_empty());
                    // The description of a list also describes its items.
                    assert!(says || path.ends_with("[]"), "{kind}: {path} has no description");
                });
            }
        }
    }

    #[test]
    fn every_kind_shows_its_health_in_lists() {
        for definition in definitions() {
            let version = &definition.spec.versions[0];
            let columns: Vec<&str> =
                version.additional_printer_columns.iter().flatten().map(|column| &*column.name).collect();
            for column in ["Ready", "Reason", "Age"] {
                assert!(columns.contains(&column), "{}: {columns:?}", definition.spec.names.kind);
            }
        }
    }

    #[test]
    fn the_files_in_config_are_current() {
        let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/crds");
        assert_eq!(directory.read_dir().unwrap().count(), definitions().len());
        for definition in definitions() {
            let path = directory.join(format!("{}.yaml", definition.spec.names.plural));
            let generated = crate::resources::config_map::yaml(&definition).unwrap();
            let stored = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(stored.trim_end() == generated.trim_end(), "{}: run `cargo xtask crds`", path.display());
        }
    }
}
