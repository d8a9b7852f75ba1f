//! The stages through which the pods of a cluster pass when the encryption of their links is switched on or off.
//!
//! A pod's template selects the file of its stage from the Secret of `link_certificate`. A running pod therefore never
//! sees the settings of another stage, and the operator needs no memory of its progress.

use super::{link_certificate, member_pod};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

/// Where a pod has its certificate and the file of its stage.
pub const DIRECTORY: &str = "/etc/fairlead/link-tls";
/// The name of that volume.
pub const VOLUME: &str = "link-tls";

/// How a pod treats its links. Pods in neighbouring stages work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Plain,
    Optional,
    Required,
}

impl Stage {
    /// The key of the Secret with the configuration file of this stage.
    pub fn file(self) -> Option<&'static str> {
        match self {
            Stage::Plain => None,
            Stage::Optional => Some("optional.yaml"),
            Stage::Required => Some("required.yaml"),
        }
    }

    /// The stage of a StatefulSet's template.
    pub fn of_set(set: &Value) -> Stage {
        Stage::of_volumes(&set["spec"]["template"]["spec"]["volumes"])
    }

    /// The stages of those pods that are nodes of a cluster.
    pub fn of_members(pods: &[Pod]) -> Vec<Stage> {
        let specs = pods.iter().filter(|pod| member_pod::is_member(pod)).filter_map(|pod| pod.spec.as_ref());
        specs.map(|spec| Stage::of_volumes(&json!(spec.volumes))).collect()
    }

    fn of_volumes(volumes: &Value) -> Stage {
        let volume = volumes.as_array().into_iter().flatten().find(|volume| volume["name"] == VOLUME);
        let file = volume.and_then(|volume| volume["secret"]["items"][0]["key"].as_str());
        [Stage::Optional, Stage::Required].into_iter().find(|it| it.file() == file).unwrap_or(Stage::Plain)
    }

    /// The stage for the template. `wanted` is `spec.encryptLinks`, and `present` has the stages of the existing template
    /// and pods.
    pub fn next(wanted: Option<bool>, present: &[Stage]) -> Stage {
        let encrypts = wanted.unwrap_or_else(|| !present.contains(&Stage::Plain));
        let (goal, opposite) =
            if encrypts { (Stage::Required, Stage::Plain) } else { (Stage::Plain, Stage::Required) };
        if present.contains(&opposite) { Stage::Optional } else { goal }
    }

    /// Gives this stage to the template of a cluster's StatefulSet.
    pub fn apply_to(self, set: &mut Value, cluster: &str) {
        let Some(file) = self.file() else { return };
        let spec = &mut set["spec"]["template"]["spec"];
        // The key of the CA stays out of the pods.
        let items = [file, "ca.crt", "tls.crt", "tls.key"].map(|key| json!({ "key": key, "path": key }));
        let secret =
            json!({ "secretName": link_certificate::name(cluster), "defaultMode": 0o440, "items": items });
        member_pod::append(&mut spec["volumes"], [json!({ "name": VOLUME, "secret": secret })]);
        let container = &mut spec["containers"][0];
        let mount = json!({ "name": VOLUME, "mountPath": DIRECTORY, "readOnly": true });
        member_pod::append(&mut container["volumeMounts"], [mount]);
        member_pod::append(&mut container["args"], [json!("--config"), json!(DIRECTORY)]);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{snapshot, stateful_set};
    use super::Stage::{self, Optional, Plain, Required};
    use serde_json::json;

    #[test]
    fn no_pod_gets_a_stage_that_another_pod_cannot_connect_to() {
        for (wanted, present, next) in [
            (None, &[][..], Required),
            (None, &[Plain], Plain),
            (None, &[Required, Optional], Required),
            (Some(false), &[], Plain),
            (Some(true), &[Plain], Optional),
            (Some(true), &[Optional, Plain], Optional),
            (Some(true), &[Optional], Required),
            (Some(false), &[Optional, Required], Optional),
            (Some(false), &[Optional, Plain], Plain),
        ] {
            assert_eq!(Stage::next(wanted, present), next, "{wanted:?} {present:?}");
        }
    }

    #[test]
    fn only_another_stage_replaces_pods_with_plain_links() {
        let plain = stateful_set::clustered(&snapshot::cluster(json!({})), "a:1", 3);
        for stage in [Plain, Optional, Required] {
            let mut set = plain.clone();
            stage.apply_to(&mut set, "broker");
            assert_eq!(Stage::of_set(&set), stage);
            assert_eq!(stateful_set::replaces_pod(&set, &plain), stage != Plain);
        }
    }
}
