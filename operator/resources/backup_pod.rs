//! The pods that run `fairlead backup`, with the broker's image and with access to the storage.

use super::{
    DATA_DIRECTORY, HTTP_PORT, HTTPS_PORT, admin_secret, client_service, metadata, pod_security, stateful_set,
};
use crate::crd::{Backup, BackupStorage, BrokerCluster, Restore};
use kube::ResourceExt;
use serde_json::{Value, json};

/// The name of the container.
pub const CONTAINER: &str = "backup";
/// Where a pod has the volume for backups.
const VOLUME_DIRECTORY: &str = "/backups";

/// The parts of a pod that depend on its task.
#[derive(Default)]
struct Task {
    args: Vec<String>,
    env: Vec<Value>,
    volumes: Vec<Value>,
    mounts: Vec<Value>,
}

impl Task {
    /// Begins the command `fairlead backup ACTION LOCATION`.
    fn new(action: &str, storage: &BackupStorage) -> Self {
        let mut task = Self::default();
        task.args.extend(["backup", action, "--result-file=/dev/termination-log"].map(Into::into));
        if let Some(volume) = &storage.volume {
            task.args.push(format!("{VOLUME_DIRECTORY}/{}", volume.path));
            task.mount_claim("backups", &volume.claim_name, VOLUME_DIRECTORY);
        }
        let Some(s3) = &storage.s3 else { return task };
        task.args.push(format!("s3://{}/{}", s3.bucket, s3.prefix.trim_matches('/')));
        if let Some(region) = &s3.region {
            task.set("AWS_REGION", region);
        }
        if let Some(endpoint) = &s3.endpoint {
            task.set("AWS_ENDPOINT_URL_S3", endpoint);
            task.set("AWS_ALLOW_HTTP", &endpoint.starts_with("http:").to_string());
        }
        if let Some(secret) = &s3.ca_secret_name {
            task.trust("storage-ca", secret, "AWS_CA_BUNDLE");
        }
        if let Some(secret) = &s3.secret_name {
            for key in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
                task.set_from_secret(key, secret, key);
            }
        }
        task
    }

    fn set(&mut self, name: &str, value: &str) {
        // Kubernetes would replace $(NAME) with the value of another variable.
        self.env.push(json!({ "name": name, "value": value.replace('$', "$$") }));
    }

    fn set_from_secret(&mut self, name: &str, secret: &str, key: &str) {
        self.env
            .push(json!({ "name": name, "valueFrom": { "secretKeyRef": { "name": secret, "key": key } } }));
    }

    fn mount_claim(&mut self, name: &str, claim: &str, path: &str) {
        self.volumes.push(json!({ "name": name, "persistentVolumeClaim": { "claimName": claim } }));
        self.mounts.push(json!({ "name": name, "mountPath": path }));
    }

    /// Mounts only the key `ca.crt` of a Secret, and puts its path into a variable.
    fn trust(&mut self, name: &str, secret: &str, variable: &str) {
        let items = [json!({ "key": "ca.crt", "path": "ca.crt" })];
        self.volumes.push(json!({ "name": name, "secret": { "secretName": secret, "items": items } }));
        self.mounts.push(json!({ "name": name, "mountPath": format!("/etc/{name}"), "readOnly": true }));
        self.set(variable, &format!("/etc/{name}/ca.crt"));
    }

    /// The pod runs on the nodes that the brokers may use, because a new volume is created where it runs.
    fn into_spec(
        self,
        cluster: &BrokerCluster,
        image: &str,
        account: Option<&str>,
        resources: Value,
    ) -> Value {
        let placement = &cluster.spec.placement;
        json!({
            "serviceAccountName": account,
            // IRSA and EKS Pod Identity mount tokens of their own.
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": pod_security::of_pod(cluster),
            "imagePullSecrets": cluster.spec.image_pull_secrets,
            "nodeSelector": placement.node_selector,
            "tolerations": placement.tolerations,
            "affinity": { "nodeAffinity": placement.affinity.as_ref().map(|it| &it.node_affinity) },
            "volumes": self.volumes,
            "containers": [{
                "name": CONTAINER,
                "image": image,
                "imagePullPolicy": cluster.spec.image_pull_policy,
                "args": self.args,
                "env": self.env,
                "volumeMounts": self.mounts,
                "resources": resources,
                // A command that fails before it writes its result explains that only in its log.
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "securityContext": pod_security::of_container(),
            }],
        })
    }
}

/// The spec of a pod that takes a backup. `has_authority` says whether the cluster's TLS Secret has `ca.crt`.
pub fn create_spec(backup: &Backup, cluster: &BrokerCluster, image: &str, has_authority: bool) -> Value {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let mut task = Task::new("create", &backup.spec.storage);
    // Retention then never deletes the backups of another Backup in the same place.
    task.args.push(format!("--source={namespace}/{}", backup.name_any()));
    task.args.extend(backup.spec.keep.map(|keep| format!("--keep={keep}")));
    let (scheme, port) = if cluster.spec.tls.is_some() { ("https", HTTPS_PORT) } else { ("http", HTTP_PORT) };
    task.set("FAIRLEAD_URL", &format!("{scheme}://{}:{port}", client_service::host(&namespace, &name)));
    if let Some(secret) = cluster.spec.tls_secret().filter(|_| has_authority) {
        task.trust("broker-ca", secret, "FAIRLEAD_CACERT");
    }
    task.set_from_secret("FAIRLEAD_USER", &admin_secret::name(&name), "username");
    task.set_from_secret("FAIRLEAD_PASSWORD", &admin_secret::name(&name), "password");
    let resources =
        json!({ "requests": { "cpu": "100m", "memory": "128Mi" }, "limits": { "memory": "256Mi" } });
    let mut spec = task.into_spec(cluster, image, backup.spec.service_account_name.as_deref(), resources);
    spec["restartPolicy"] = json!("Never");
    spec
}

/// The name of the pod that restores a backup.
pub fn restore_name(cluster: &str) -> String {
    format!("{cluster}-restore")
}

/// Creates the pod that writes a backup to the first volume of a cluster.
pub fn restore_pod(cluster: &BrokerCluster, restore: &Restore, image: &str) -> Value {
    let name = cluster.name_any();
    let mut task = Task::new("restore", &restore.storage);
    task.args.push(DATA_DIRECTORY.into());
    task.args.extend(restore.backup.iter().map(|backup| format!("--name={backup}")));
    task.mount_claim(stateful_set::DATA, &stateful_set::claim_name(&name, 0), DATA_DIRECTORY);
    // Merging the copies of a cluster needs about as much memory as a broker with these messages.
    let mut spec = task.into_spec(
        cluster,
        image,
        restore.service_account_name.as_deref(),
        json!(cluster.spec.resources),
    );
    spec["restartPolicy"] = json!("OnFailure");
    let mut metadata = metadata(cluster, &restore_name(&name));
    // The Services must not select it.
    metadata["labels"]["app.kubernetes.io/component"] = json!("restore");
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        let restore =
            json!({ "storage": { "volume": { "claimName": "copies", "path": "shop" } }, "backup": "monday" });
        let cluster = snapshot::cluster(json!({ "restore": restore }));
        snapshot::check("restore_pod", &restore_pod(&cluster, cluster.spec.restore.as_ref().unwrap(), "a:1"));
    }
}
