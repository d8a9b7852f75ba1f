//! Compares objects with the files in `snapshots/`. `FAIRLEAD_SNAPSHOTS=write cargo test -p
//! fairlead-operator` writes these files.

use crate::crd::{BrokerCluster, User};
use serde_json::{Value, json};
use std::path::Path;

/// Compares an object with its file.
pub fn check(name: &str, object: &Value) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("snapshots").join(format!("{name}.yaml"));
    let now = serde_yaml::to_string(object).unwrap();
    if std::env::var("FAIRLEAD_SNAPSHOTS").is_ok_and(|value| value == "write") {
        std::fs::write(&path, &now).unwrap();
    }
    let before = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(now, before, "{} differs from the generated object", path.display());
}

/// A cluster, as the API server would return it.
pub fn cluster(spec: Value) -> BrokerCluster {
    object("BrokerCluster", "broker", spec)
}

/// A user, as the API server would return it.
pub fn user(spec: Value) -> User {
    object("User", "orders", spec)
}

/// A resource of any of our kinds, as the API server would return it.
pub fn object<K: serde::de::DeserializeOwned>(kind: &str, name: &str, spec: Value) -> K {
    serde_json::from_value(json!({
        "apiVersion": "fairlead.dev/v1alpha1",
        "kind": kind,
        "metadata": { "name": name, "namespace": "shop", "uid": "1b4e28ba-2fa1-11d2-883f-0016d3cca427" },
        "spec": spec,
    }))
    .unwrap()
}
