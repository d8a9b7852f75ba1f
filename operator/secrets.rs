//! Creates Secrets with passwords, and adds missing keys to existing ones. It reads only Secrets with a
//! BrokerCluster's label, because other Secrets may belong to other applications. (`tls` reads the Secret
//! that `spec.tls` names.)

use crate::error::Error;
use crate::fields::text;
use crate::names::MANAGER;
use crate::resources::{labels, password};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

/// The password in a Secret.
pub struct Password {
    /// The password.
    pub text: String,
    /// The version of the Secret with this password.
    pub version: Option<String>,
    /// Whether the password was created just now, because there was none.
    pub is_new: bool,
}

/// Returns the Secret with this name, if it has the label of the cluster.
///
/// # Errors
/// When the API server does not answer.
pub async fn find(secrets: &Api<Secret>, name: &str, cluster: &str) -> Result<Option<Secret>, Error> {
    let label = format!("{}={cluster}", labels::CLUSTER);
    let params = ListParams::default().labels(&label).fields(&format!("metadata.name={name}"));
    Ok(secrets.list(&params).await?.items.pop())
}

/// Makes sure that a Secret exists and contains everything that `wanted` returns for its password. A new
/// Secret gets a random password.
///
/// # Errors
/// A Secret with this name belongs to somebody else, or the API server refuses.
pub async fn ensure(
    secrets: &Api<Secret>,
    name: &str,
    cluster: &str,
    wanted: impl Fn(&str) -> Result<Value, Error>,
) -> Result<Password, Error> {
    let there = find(secrets, name, cluster).await?;
    let (password, is_new) = match there.as_ref().and_then(|secret| text(secret, "password")) {
        Some(password) => (password, false),
        None => (password::random()?, true),
    };
    let wanted = wanted(&password)?;
    let Some(there) = there else {
        let made = make(secrets, wanted).await?;
        return Ok(Password { text: password, version: made.resource_version(), is_new });
    };
    let mut missing = wanted["stringData"].clone();
    if let Some(missing) = missing.as_object_mut() {
        let stored = |key: &str| there.data.as_ref()?.get(key).map(|value| value.0.as_slice());
        missing.retain(|key, value| stored(key) != value.as_str().map(str::as_bytes));
        if missing.is_empty() {
            return Ok(Password { text: password, version: there.resource_version(), is_new });
        }
    }
    let patch = json!({ "stringData": missing });
    let params = PatchParams { field_manager: Some(MANAGER.into()), ..PatchParams::default() };
    let completed = secrets.patch_metadata(name, &params, &Patch::Merge(patch)).await?;
    Ok(Password { text: password, version: completed.resource_version(), is_new })
}

/// Creates a Secret. One with the same name but without our label belongs to somebody else, and is left
/// alone.
///
/// # Errors
/// Those of [`ensure`].
pub async fn make(secrets: &Api<Secret>, wanted: Value) -> Result<Secret, Error> {
    let wanted: Secret =
        serde_json::from_value(wanted).map_err(|error| Error::Unreadable(error.to_string()))?;
    match secrets.create(&PostParams::default(), &wanted).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => {
            let label = wanted.labels().get(labels::CLUSTER).cloned().unwrap_or_default();
            Err(Error::AlreadyExists(format!(
                "Secret '{}' exists without the label {}={label}, so the operator does not use it: add the \
                 label to use its password, or delete the Secret",
                wanted.name_any(),
                labels::CLUSTER,
            )))
        }
        other => other.map_err(Into::into),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::fake_kubernetes;

    #[tokio::test]
    async fn what_a_secret_lacks_is_completed_for_its_own_password() {
        let server = fake_kubernetes::SharedServer::default();
        let secrets = Api::namespaced(fake_kubernetes::client(&server), "shop");
        let wanted = |password: &str| {
            let content = json!({ "password": password, "uri": format!("amqp://app:{password}@broker") });
            Ok(json!({ "metadata": { "name": "app" }, "stringData": content }))
        };
        let ensured = async || ensure(&secrets, "app", "broker", wanted).await.unwrap().text;
        let password = ensured().await;
        let place = "/api/v1/namespaces/shop/secrets/app";
        let before = server.lock().unwrap().objects[place]["data"].clone();
        fake_kubernetes::change(&server, place, json!({ "data": { "uri": null } }));
        assert_eq!([ensured().await, ensured().await], [&*password; 2]);
        let server = server.lock().unwrap();
        assert_eq!(server.objects[place]["data"], before);
        assert_eq!(server.writes, ["POST /api/v1/namespaces/shop/secrets", &format!("PATCH {place}")]);
    }
}
