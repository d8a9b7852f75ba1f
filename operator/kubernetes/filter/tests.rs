//! Tests what remains of responses, and how the budget follows them.

use super::super::budget::is_abridged;
use super::*;
use crate::crd::Queue;
use serde_json::{Map, Value, json};

fn filtered(budget: Option<&Arc<Budget>>, response: &Value) -> Value {
    let (mut filter, text) = (Filter::new(budget.cloned()), format!("{response}\n"));
    let output = Vec::from_iter(text.as_bytes().chunks(1000).flat_map(|part| filter.apply(part)));
    assert!(output.ends_with(b"}\n"));
    serde_json::from_slice(&output).unwrap()
}

fn queue(namespace: &str, name: &str, bytes: usize) -> Value {
    json!({
        "apiVersion": "fairlead.dev/v1alpha1",
        "kind": "Queue",
        "metadata": { "name": name, "namespace": namespace },
        "spec": { "clusterRef": { "name": "broker" }, "vhost": "own", "arguments": { "a": "x".repeat(bytes) } },
    })
}

fn event(budget: &Arc<Budget>, type_: &str, object: Value) -> Queue {
    serde_json::from_value(
        filtered(Some(budget), &json!({ "type": type_, "object": object }))["object"].take(),
    )
    .unwrap()
}

fn many_labels() -> Value {
    Map::from_iter((0..20_000).map(|number| (format!("l{number}"), json!("")))).into()
}

#[test]
fn ordinary_responses_are_unchanged() {
    let mut item = queue("shop", "a", 10);
    item["spec"]["arguments"] = json!({ "items": [{ "text": "\"items\":[{\\" }], "object": {} });
    let list = json!({ "items": [item, item], "kind": "QueueList", "metadata": { "continue": "next" } });
    let error = json!({ "type": "ERROR", "object": { "kind": "Status", "metadata": {}, "code": 410 } });
    let budget = Arc::new(Budget::new(1));
    for response in [list, item, error, json!({ "items": [] }), json!({ "keys": [{ "kty": "RSA" }] })] {
        assert_eq!(filtered(None, &response), response);
        assert_eq!(filtered(Some(&budget), &response), response);
    }
}

#[test]
fn a_list_keeps_only_the_budget_of_each_namespace() {
    let budget = Arc::new(Budget::new(1));
    let mut items = Vec::from_iter((0..20).map(|number| queue("ads", &format!("q{number}"), 400_000)));
    items.extend([queue("ads", "small", 20_000), queue("shop", "large", 400_000)]);
    let mut list = filtered(Some(&budget), &json!({ "items": items }));
    assert!(list.to_string().len() < 1_300_000);
    let queues: Vec<Queue> = serde_json::from_value(list["items"].take()).unwrap();
    let admitted = queues.iter().filter(|it| budget.check(*it).is_ok());
    assert_eq!(
        Vec::from_iter(admitted.filter_map(|it| it.metadata.name.as_deref())),
        ["q0", "q1", "small", "large"]
    );
    assert_eq!(queues[2].spec.vhost, "own", "a refused resource still claims its name in the broker");
}

#[test]
fn a_refused_resource_is_admitted_when_another_shrinks_or_disappears() {
    let changes: [fn(&Arc<Budget>); 3] = [
        |budget| drop(event(budget, "MODIFIED", queue("ads", "first", 10))),
        |budget| drop(event(budget, "DELETED", queue("ads", "first", 700_000))),
        |budget| {
            budget.reset("Queue", None);
            event(budget, "ADDED", queue("ads", "second", 700_000));
        },
    ];
    for change in changes {
        let budget = Arc::new(Budget::new(1));
        for type_ in ["ADDED", "MODIFIED"] {
            assert!(!is_abridged(&event(&budget, type_, queue("ads", "first", 700_000))));
        }
        let second = event(&budget, "ADDED", queue("ads", "second", 700_000));
        budget.reset("Queue", Some("shop"));
        budget.reset("User", None);
        assert!(budget.check(&second).unwrap_err().to_string().contains("more than 1 MiB"));
        change(&budget);
        budget.check(&second).unwrap();
        assert!(is_abridged(&event(&budget, "ADDED", queue("ads", "third", 700_000))));
    }
}

#[test]
fn a_status_is_charged_and_a_broker_cluster_has_its_own_account() {
    let budget = Arc::new(Budget::new(1));
    let with_status = |name| {
        let mut queue = queue("ads", name, 10);
        queue["status"] = json!({ "created": true, "warnings": ["x".repeat(700_000)] });
        event(&budget, "ADDED", queue).status.unwrap()
    };
    let (first, second) = (with_status("first"), with_status("second"));
    assert_eq!((first.warnings.len(), second.warnings.len(), second.created), (1, 0, true));
    let mut cluster = queue("ads", "broker", 700_000);
    cluster["kind"] = json!("BrokerCluster");
    assert!(filtered(Some(&budget), &cluster) == cluster);
}

#[test]
fn a_watch_of_any_kind_keeps_only_small_metadata() {
    let owners = json!([{ "kind": "User", "name": "app" }]);
    let secret = json!({ "metadata": {
        "name": "a",
        "annotations": { "a": "b" },
        "labels": many_labels(),
        "managedFields": [{ "time": "9999-12-31T23:59:59Z" }],
        "ownerReferences": owners,
    } });
    let list = filtered(Some(&Arc::new(Budget::new(1))), &json!({ "items": [secret] }));
    assert_eq!(list["items"][0]["metadata"], json!({ "name": "a", "labels": {}, "ownerReferences": owners }));
}

#[test]
fn a_huge_spec_or_huge_metadata_makes_a_resource_invalid() {
    let with = |part: &str, field: &str, value| {
        let mut queue = queue("ads", "a", 10);
        queue[part][field] = value;
        let read = filtered(None, &queue);
        assert!(read.to_string().len() < 1000);
        serde_json::from_value::<Queue>(read).map(drop).map_err(|error| error.to_string())
    };
    let mappings = json!({ "a": vec![json!({ "a": 0 }); 5_000] });
    assert!(with("spec", "arguments", mappings.clone()).unwrap_err().contains("too large: a spec"));
    assert!(with("metadata", "labels", many_labels()).unwrap_err().contains("too large: labels"));
    assert_eq!(with("metadata", "managedFields", json!([{ "fieldsV1": mappings }])), Ok(()));
}
