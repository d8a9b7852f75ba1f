//! The labels of a BrokerCluster's objects. They must not change, because a StatefulSet's selector is
//! immutable.

use std::collections::BTreeMap;

/// The label of Secrets that the operator reads. Its value is the cluster's name.
pub const CLUSTER: &str = "fairlead.dev/cluster";
/// The selector for everything that this operator has created.
pub const MANAGED: &str = "app.kubernetes.io/managed-by=fairlead-operator";

/// The labels that select a cluster's pods.
pub fn selecting(cluster: &str) -> BTreeMap<&'static str, String> {
    [
        ("app.kubernetes.io/name", "fairlead".to_owned()),
        ("app.kubernetes.io/instance", cluster.to_owned()),
        ("app.kubernetes.io/component", "broker".to_owned()),
    ]
    .into()
}

/// All labels of a cluster's object.
pub fn of(cluster: &str) -> BTreeMap<&'static str, String> {
    let mut labels = selecting(cluster);
    labels.insert("app.kubernetes.io/managed-by", "fairlead-operator".to_owned());
    labels
}

/// The selector for the objects of a cluster, in the API server's syntax.
pub fn selector(cluster: &str) -> String {
    of(cluster).iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
}
