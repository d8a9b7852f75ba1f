//! Explains why a broker's pod is not running, based on the status of pods and PersistentVolumeClaims.

use crate::error::Error;
use crate::resources::stateful_set;
use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use serde_json::Value;

/// The state of a single broker's pod.
pub enum PodState<'a> {
    /// The pod serves clients.
    Ready(&'a Pod),
    /// The pod does not serve clients, for this reason.
    Not(Error),
}

/// Finds the state of a cluster's pod. `set` is its StatefulSet, which has this image.
pub fn find_state<'a>(pods: &'a [Pod], set: &Value, image: &str) -> PodState<'a> {
    let Some(pod) = pods.iter().find(|pod| pod.metadata.deletion_timestamp.is_none()) else {
        return PodState::Not(Error::Waiting(match pods.first() {
            Some(pod) => format!("pod '{}' is terminating and will be replaced", pod.name_any()),
            None => "the pod does not exist yet; if this persists, run `kubectl describe statefulset` for the cause".into(),
        }));
    };
    if set["status"]["observedGeneration"] != set["metadata"]["generation"] || is_outdated(pod, set) {
        return PodState::Not(Error::Waiting(format!(
            "pod '{}' is being replaced by a pod with image {image}",
            pod.name_any()
        )));
    }
    match problem(pod, image) {
        Some(problem) => PodState::Not(problem),
        None if is_ready(pod) => PodState::Ready(pod),
        None => PodState::Not(Error::Waiting(format!("pod '{}' is starting", pod.name_any()))),
    }
}

/// Whether a pod has an older template than its StatefulSet.
pub fn is_outdated(pod: &Pod, set: &Value) -> bool {
    // Admission may have changed the pod, so it cannot be compared with its template.
    set["status"]["updateRevision"].as_str()
        != pod.labels().get("controller-revision-hash").map(String::as_str)
}

/// Whether a pod passes its readiness probe.
pub fn is_ready(pod: &Pod) -> bool {
    condition(pod, "Ready").is_some_and(|(holds, _)| holds)
}

/// Whether the Service sends clients to a pod.
pub fn serves(pod: &Pod) -> bool {
    is_ready(pod) && pod.metadata.deletion_timestamp.is_none()
}

/// Whether a pod's broker runs and has not been asked to stop.
pub fn is_running(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
        && container(pod).and_then(|it| it.state.as_ref()).is_some_and(|state| state.running.is_some())
}

/// The image of a pod's broker.
pub fn image(pod: &Pod) -> &str {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers
        .find(|it| it.name == stateful_set::CONTAINER)
        .and_then(|it| it.image.as_deref())
        .unwrap_or_default()
}

/// The status of the broker's container. Admission may have added others.
pub fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status
        .as_ref()?
        .container_statuses
        .as_ref()?
        .iter()
        .find(|status| status.name == stateful_set::CONTAINER)
}

/// The last words of a container that has failed, and its exit code.
pub fn last_failure(status: &ContainerStatus) -> Option<(i32, &str)> {
    let ended = [&status.state, &status.last_state]
        .into_iter()
        .find_map(|state| state.as_ref()?.terminated.as_ref())?;
    (ended.exit_code != 0)
        .then(|| (ended.exit_code, ended.message.as_deref().unwrap_or("no termination message").trim()))
}

/// Why a pod does not run this image, if that does not pass by itself.
pub fn problem(pod: &Pod, image: &str) -> Option<Error> {
    container(pod).and_then(|status| fault(pod, status, image)).or_else(|| {
        match condition(pod, "PodScheduled") {
            Some((false, Some(message))) => Some(Error::Pod {
                reason: "Unschedulable".into(),
                message: format!("pod '{}' cannot be scheduled: {message}", pod.name_any()),
            }),
            _ => None,
        }
    })
}

/// The problem that keeps a container from running, if it does not disappear by itself.
fn fault(pod: &Pod, status: &ContainerStatus, image: &str) -> Option<Error> {
    let waiting = status.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.clone().unwrap_or_default();
    let message = waiting.message.clone().unwrap_or_default();
    let pod = pod.name_any();
    let message = match &*reason {
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => {
            format!("cannot pull image {image}: {message}")
        }
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            format!("pod '{pod}' cannot start: {message}")
        }
        "CrashLoopBackOff" => {
            let (code, words) = last_failure(status).unwrap_or((0, "no termination message"));
            format!("the broker in pod '{pod}' exited with code {code}: {words}")
        }
        _ => return None,
    };
    Some(Error::Pod { reason, message })
}

fn condition<'a>(pod: &'a Pod, type_: &str) -> Option<(bool, Option<&'a str>)> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let found = conditions.iter().find(|condition| condition.type_ == type_)?;
    Some((found.status == "True", found.message.as_deref()))
}

/// A claim without a volume, and the StorageClass that it asks for.
pub fn unbound(claims: &[PersistentVolumeClaim]) -> Option<(String, Option<&str>)> {
    let pending = |claim: &&PersistentVolumeClaim| {
        claim.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Bound")
    };
    let claim = claims.iter().find(pending)?;
    Some((claim.name_any(), claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn problem_of(status: Value) -> String {
        let pod = json!({
            "metadata": { "name": "broker-0" },
            "spec": { "containers": [{ "name": "broker", "image": "a:1" }] },
            "status": status,
        });
        match find_state(&[serde_json::from_value(pod).unwrap()], &Value::Null, "a:1") {
            PodState::Ready(_) => "ready".into(),
            PodState::Not(error) => format!("{}: {error}", error.reason()),
        }
    }

    fn waiting(reason: &str, message: &str) -> Value {
        json!({ "containerStatuses": [{
            "name": "broker", "image": "", "imageID": "", "ready": false, "restartCount": 1,
            "state": { "waiting": { "reason": reason, "message": message } },
            "lastState": { "terminated": { "exitCode": 2, "message": "line 3: unknown key 'queue'\n" } },
        }] })
    }

    #[test]
    fn a_pod_that_cannot_start_is_reported_with_the_cause() {
        assert_eq!(
            problem_of(waiting("ErrImagePull", "not found")),
            "ErrImagePull: cannot pull image a:1: not found"
        );
        assert_eq!(
            problem_of(waiting("CreateContainerConfigError", "secret \"x\" not found")),
            "CreateContainerConfigError: pod 'broker-0' cannot start: secret \"x\" not found"
        );
        assert_eq!(
            problem_of(waiting("CrashLoopBackOff", "back-off")),
            "CrashLoopBackOff: the broker in pod 'broker-0' exited with code 2: line 3: unknown key 'queue'"
        );
        let condition =
            json!({ "type": "PodScheduled", "status": "False", "message": "0/3 nodes are available" });
        assert_eq!(
            problem_of(json!({ "conditions": [condition] })),
            "Unschedulable: pod 'broker-0' cannot be scheduled: 0/3 nodes are available"
        );
    }

    #[test]
    fn a_starting_pod_is_awaited_until_it_is_ready() {
        assert_eq!(problem_of(waiting("ContainerCreating", "")), "Waiting: pod 'broker-0' is starting");
        assert_eq!(problem_of(json!({ "conditions": [{ "type": "Ready", "status": "True" }] })), "ready");
    }
}
