//! Reads responses as brokers of other versions might send them.

use crate::ErrorBody;
use crate::cluster::{Cluster, ClusterNode, Duty, NodeState, ProblemCode};
use crate::configuration::ConfigurationStatus;
use crate::exports::ExportSource;
use crate::objects::{Binding, DestinationType};
use crate::preview::Previewed;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Checks that `minimal` can be read, and that the objects at `pointers` accept more fields but not fewer.
fn assert_minimal<T: DeserializeOwned>(minimal: &Value, pointers: &[&str]) {
    T::deserialize(minimal).unwrap();
    for pointer in pointers {
        let mut newer = minimal.clone();
        newer.pointer_mut(pointer).unwrap()["added_later"] = json!([{ "a": 1 }]);
        T::deserialize(&newer).unwrap();
        for field in minimal.pointer(pointer).unwrap().as_object().unwrap().keys() {
            let mut partial = minimal.clone();
            partial.pointer_mut(pointer).unwrap().as_object_mut().unwrap().remove(field);
            assert!(T::deserialize(&partial).is_err(), "{pointer}/{field} has a default");
        }
    }
}

fn evacuated_node() -> Value {
    json!({
        "name": "a", "id": "1", "state": "down", "voter": true, "duty": "leaving",
        "replicas": 0, "leaderships": 0, "local_durable_queues": 0, "stop_blocker": null,
    })
}

fn cluster() -> Value {
    json!({
        "name": "a", "cluster": "c", "has_majority": true, "cut_off": false, "applied": 1,
        "nodes": [evacuated_node()],
        "groups": [{ "replicas": [{ "node": "a", "online": true, "voter": true }] }],
    })
}

#[test]
fn a_cluster_status_requires_only_the_fields_without_a_safe_default() {
    assert_minimal::<Cluster>(&cluster(), &["", "/nodes/0", "/groups/0", "/groups/0/replicas/0"]);
    let status = Cluster::deserialize(&cluster()).unwrap();
    assert!(status.groups[0].leader.is_none() && !status.groups[0].replicas[0].current);
    assert!(!status.nodes[0].has_lost_volume());
}

#[test]
fn unknown_phases_are_accepted() {
    let mut status = cluster();
    status["phase"] = json!("new");
    status["moves"] = json!([{ "vhost": "/", "name": "q", "phase": "new" }]);
    assert_eq!(Cluster::deserialize(&status).unwrap().moves.len(), 1);
}

#[test]
fn an_unknown_value_never_makes_a_node_removable() {
    let with_unknown = |field: &str| {
        let mut node = evacuated_node();
        node["problem_code"] = json!("disk_lost");
        node[field] = json!("new");
        ClusterNode::deserialize(&node).unwrap()
    };
    let node = with_unknown("zone");
    assert!(node.is_evacuated() && node.has_lost_volume());
    let node = with_unknown("duty");
    assert!(node.duty == Duty::Unknown && !node.is_evacuated());
    let node = with_unknown("state");
    assert!(node.state == NodeState::Unknown && !node.is_up() && !node.has_lost_volume());
    let node = with_unknown("problem_code");
    assert!(node.problem_code == Some(ProblemCode::Unknown) && !node.has_lost_volume());
}

#[test]
fn a_preview_without_a_total_is_not_read_as_harmless() {
    let preview = json!({ "would_lose": 0, "would_dead_letter": 0, "would_expire": 0, "queues": [{}] });
    assert_minimal::<Previewed>(&json!({ "preview": preview }), &["", "/preview"]);
}

#[test]
fn a_binding_may_have_an_unknown_destination_type() {
    let binding = json!({
        "vhost": "/", "source": "e", "destination": "d", "destination_type": "new",
        "routing_key": "", "properties_key": "~",
    });
    assert_minimal::<Binding>(&binding, &[""]);
    assert!(Binding::deserialize(&binding).unwrap().destination_type == DestinationType::Unknown);
}

#[test]
fn other_responses_require_only_their_essential_fields() {
    assert_minimal::<ErrorBody>(&json!({ "reason": "r" }), &[""]);
    let files = json!({ "files": [{ "name": "f", "sha256": "0" }] });
    assert_minimal::<ConfigurationStatus>(&files, &["", "/files/0"]);
    let members = json!([{ "name": "a", "address": "a:1", "up": true }]);
    let source = json!({ "name": "a", "version": "1", "members": members });
    assert_minimal::<ExportSource>(&source, &["", "/members/0"]);
}
