//! The Secret `NAME-admin`, with the operator's credentials and the configuration file that defines that user
//! in the broker.

use super::{labels, metadata, password};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::fields::text;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde_json::{Value, json};

/// The operator's user name in every broker.
const USER: &str = "fairlead-operator";
/// The name of the file that the broker reads.
pub const FILE: &str = "users.yaml";

/// A login.
pub struct Login {
    /// The user name.
    pub user: String,
    /// The password.
    pub password: String,
}

/// The name of the Secret.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-admin")
}

/// Creates the Secret. If its password changes, its file does too, and the broker reads that without a
/// restart.
///
/// # Errors
/// The file cannot be written as YAML.
pub fn admin_secret(cluster: &BrokerCluster, password: &str) -> Result<Value, Error> {
    let cluster_name = cluster.name_any();
    let mut metadata = metadata(cluster, &name(&cluster_name));
    metadata["labels"][labels::CLUSTER] = json!(cluster_name);
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": "Opaque",
        "stringData": { "username": USER, "password": password, FILE: users_yaml(cluster, password)? },
    }))
}

/// Creates the file for the broker.
///
/// # Errors
/// The file cannot be written as YAML.
pub fn users_yaml(cluster: &BrokerCluster, password: &str) -> Result<String, Error> {
    let salted_for = format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any());
    let users = json!({
        "users": [{
            "name": USER,
            "password_hash": password::hash(password, &salted_for),
            "tags": ["administrator"],
        }],
    });
    super::config_map::yaml(&users)
}

/// Reads the login from the Secret.
pub fn login(secret: &Secret) -> Option<Login> {
    Some(Login { user: text(secret, "username")?, password: text(secret, "password")? })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        snapshot::check("admin_secret", &admin_secret(&snapshot::cluster(json!({})), "secret").unwrap());
    }
}
