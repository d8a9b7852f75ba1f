//! The security contexts of all pods that the operator creates. They meet the Pod Security level `restricted`.

use crate::crd::BrokerCluster;
use serde_json::{Value, json};

/// The user and the group in the broker's image.
const USER: u32 = 10001;

/// The security context of a pod.
pub fn of_pod(cluster: &BrokerCluster) -> Value {
    let mut context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    if !cluster.spec.run_as_platform_user {
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            context[field] = json!(USER);
        }
    }
    context
}

/// The security context of a container.
pub fn of_container() -> Value {
    json!({ "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } })
}
