//! Explains why a broker's pod is not running, based on the status of pods and PersistentVolumeClaims.
//!
//! - `missing`: finds the causes that this status does not show.
//! - `task_pod`: runs a short-lived pod.

pub mod missing;
pub mod task_pod;

use crate::crd::MemoryKill;
use crate::error::Error;
use crate::fields::{condition, is_ready};
use crate::resources::{backup_pod, stateful_set};
use crate::status::Health;
use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStatus, Node, PersistentVolumeClaim, Pod,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::Value;

/// How long a sidecar must run to show that it can start.
const STABLE_AFTER: SignedDuration = SignedDuration::from_secs(5);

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
    match problem(pod) {
        Some(problem) => PodState::Not(problem),
        None if is_ready(pod) => PodState::Ready(pod),
        None => PodState::Not(Error::Waiting(match closed_gate(pod) {
            Some(gate) => format!("pod '{}' is waiting for {gate}", pod.name_any()),
            None => format!("pod '{}' is starting", pod.name_any()),
        })),
    }
}

/// Whether a pod has an older template than its StatefulSet.
pub fn is_outdated(pod: &Pod, set: &Value) -> bool {
    // Admission may have changed the pod, so it cannot be compared with its template.
    set["status"]["updateRevision"].as_str()
        != pod.labels().get("controller-revision-hash").map(String::as_str)
}

/// Describes the readiness gate, such as that of a load balancer, that holds back a pod whose containers are ready.
pub fn closed_gate(pod: &Pod) -> Option<String> {
    condition(pod, "ContainersReady").filter(|(holds, _)| *holds)?;
    pod.spec.as_ref()?.readiness_gates.iter().flatten().find_map(|gate| {
        let (is_open, message) = condition(pod, &gate.condition_type).unwrap_or_default();
        let message = message.unwrap_or("its controller has given no reason");
        (!is_open).then(|| format!("its readiness gate {} ({message})", gate.condition_type))
    })
}

/// Whether a pod's broker runs and has not been asked to stop.
pub fn is_running(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
        && container(pod).and_then(|it| it.state.as_ref()).is_some_and(|state| state.running.is_some())
}

/// The status of the container that runs Fairlead. Admission or an overlay may have added others.
pub fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status
        .as_ref()?
        .container_statuses
        .as_ref()?
        .iter()
        .find(|status| [stateful_set::CONTAINER, backup_pod::CONTAINER].contains(&&*status.name))
}

/// The last words of a container that has failed, and its exit code.
pub fn last_failure(status: &ContainerStatus) -> Option<(i32, &str)> {
    let ended = [&status.state, &status.last_state]
        .into_iter()
        .find_map(|state| state.as_ref()?.terminated.as_ref())?;
    (ended.exit_code != 0)
        .then(|| (ended.exit_code, ended.message.as_deref().unwrap_or("no termination message").trim()))
}

/// The termination message of a pod whose main container has succeeded.
pub fn result(pod: &Pod) -> Option<&str> {
    let ended = container(pod)?.state.as_ref()?.terminated.as_ref()?;
    (ended.exit_code == 0).then(|| ended.message.as_deref().unwrap_or_default())
}

/// The status of all containers, including init containers and those that an overlay has added.
fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists =
        pod.status.iter().flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists.flatten().flatten()
}

/// Whether the containers that an overlay has added keep running. One that exits would leave its pod unready.
pub fn are_sidecars_stable(pod: &Pod) -> bool {
    let is_stable = |status: &ContainerStatus| {
        let started = status.state.as_ref().and_then(|state| state.running.as_ref()?.started_at.as_ref());
        started.is_some_and(|at| Timestamp::now().duration_since(at.0) >= STABLE_AFTER)
    };
    let all = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    all.filter(|status| status.name != stateful_set::CONTAINER).all(is_stable)
}

/// When the broker was last killed for exceeding its memory limit, if that has ended its previous container.
pub fn killed_for_memory(pod: &Pod) -> Option<Timestamp> {
    let ended =
        container(pod)?.last_state.as_ref()?.terminated.as_ref().filter(|ended| is_out_of_memory(ended))?;
    Some(ended.finished_at.as_ref()?.0)
}

/// The kills for memory that the status of a pod still shows, for all its containers.
pub fn memory_kills(pod: &Pod) -> impl Iterator<Item = MemoryKill> {
    containers(pod).filter_map(|status| {
        let states = [&status.state, &status.last_state].into_iter().flatten();
        let ended = states.filter_map(|state| state.terminated.as_ref()).find(|it| is_out_of_memory(it))?;
        Some(MemoryKill {
            pod: pod.name_any(),
            container: status.name.clone(),
            at: ended.finished_at.clone()?,
        })
    })
}

fn is_out_of_memory(ended: &ContainerStateTerminated) -> bool {
    ended.reason.as_deref() == Some("OOMKilled")
}

/// Why a pod does not run, if that does not pass by itself.
pub fn problem(pod: &Pod) -> Option<Error> {
    containers(pod).find_map(|status| fault(pod, status)).or_else(|| match condition(pod, "PodScheduled") {
        Some((false, Some(message))) => Some(Error::Pod {
            reason: "Unschedulable".into(),
            message: format!("pod '{}' cannot be scheduled: {message}", pod.name_any()),
        }),
        _ => None,
    })
}

/// The problem that keeps a container from running, if it does not disappear by itself.
fn fault(pod: &Pod, status: &ContainerStatus) -> Option<Error> {
    let waiting = status.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.clone().unwrap_or_default();
    let message = waiting.message.clone().unwrap_or_default();
    let all =
        pod.spec.iter().flat_map(|spec| spec.containers.iter().chain(spec.init_containers.iter().flatten()));
    let image =
        all.filter(|it| it.name == status.name).find_map(|it| it.image.as_deref()).unwrap_or_default();
    let what = match &*status.name {
        stateful_set::CONTAINER => format!("the broker in pod '{}'", pod.name_any()),
        other => format!("container '{other}' in pod '{}'", pod.name_any()),
    };
    let ended = status.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let pod = pod.name_any();
    let message = match &*reason {
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => {
            format!("cannot pull image {image}: {message}")
        }
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            format!("pod '{pod}' cannot start: {message}")
        }
        "CrashLoopBackOff" if ended.is_some_and(is_out_of_memory) => {
            let message =
                format!("{what} is repeatedly killed for exceeding its memory limit: increase the limit");
            return Some(Error::Pod { reason: "OOMKilled".into(), message });
        }
        "CrashLoopBackOff" => {
            let (code, words) = last_failure(status).unwrap_or((0, "no termination message"));
            format!("{what} exited with code {code}: {words}")
        }
        _ => return None,
    };
    Some(Error::Pod { reason, message })
}

/// The name of the Kubernetes node that a pod is scheduled on.
pub fn host_name(pod: &Pod) -> Option<&String> {
    pod.spec.as_ref()?.node_name.as_ref()
}

/// Whether a Kubernetes node has stopped reporting that it is ready.
pub fn is_node_down(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|it| it.type_ == "Ready" && it.status != "True")
}

/// The state of a cluster whose pod is on a node that is down.
pub fn node_down(pod: &str, host: &str) -> Health {
    let message = format!(
        "pod '{pod}' is on Kubernetes node '{host}', which is not ready: start that node, or delete the Node object if the machine is gone for good"
    );
    Health::degraded("NodeDown", message)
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
            "spec": { "containers": [{ "name": "broker", "image": "a:1" }], "readinessGates": [{ "conditionType": "lb" }] },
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
        let mut killed = waiting("CrashLoopBackOff", "back-off");
        killed["containerStatuses"][0]["lastState"]["terminated"]["reason"] = json!("OOMKilled");
        assert!(
            problem_of(killed).starts_with("OOMKilled: the broker in pod 'broker-0' is repeatedly killed")
        );
        let condition =
            json!({ "type": "PodScheduled", "status": "False", "message": "0/3 nodes are available" });
        assert_eq!(
            problem_of(json!({ "conditions": [condition] })),
            "Unschedulable: pod 'broker-0' cannot be scheduled: 0/3 nodes are available"
        );
    }

    #[test]
    fn a_closed_readiness_gate_is_named() {
        let gate = json!({ "type": "lb", "status": "False", "message": "registering" });
        assert_eq!(
            problem_of(json!({ "conditions": [{ "type": "ContainersReady", "status": "True" }, gate] })),
            "Waiting: pod 'broker-0' is waiting for its readiness gate lb (registering)"
        );
    }

    #[test]
    fn a_starting_pod_is_awaited_until_it_is_ready() {
        assert_eq!(problem_of(waiting("ContainerCreating", "")), "Waiting: pod 'broker-0' is starting");
        assert_eq!(problem_of(json!({ "conditions": [{ "type": "Ready", "status": "True" }] })), "ready");
    }
}
