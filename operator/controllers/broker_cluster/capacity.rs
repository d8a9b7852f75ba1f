//! Checks that changed pods would fit on a node that can reach their volumes. The check pod cannot show this, because
//! it runs beside the broker, with small requests and without the volume.

use super::claims;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::{quantity, stateful_set};
use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume,
};
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

const RESOURCES: [&str; 2] = ["cpu", "memory"];
/// All nodes of a large Kubernetes cluster would not fit into the operator's memory.
const NODES_PER_PAGE: u32 = 50;

/// What a pod requires of its node.
#[derive(PartialEq)]
struct Needs {
    labels: BTreeMap<String, String>,
    affinity: Option<NodeSelector>,
    /// The requests of all containers for each of [`RESOURCES`], in thousandths.
    amounts: [u64; 2],
}

impl Needs {
    fn of(set: &Value) -> Self {
        let spec = &set["spec"]["template"]["spec"];
        let sum = |name: &str| {
            let request = |container: &Value| {
                // A limit is also the request if there is no other.
                let amount =
                    ["requests", "limits"].iter().find_map(|it| container["resources"][it].get(name))?;
                amount.as_f64().or_else(|| quantity::value(amount.as_str()?))
            };
            thousandths(spec["containers"].as_array().into_iter().flatten().filter_map(request).sum())
        };
        let affinity = &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        Self {
            labels: BTreeMap::deserialize(&spec["nodeSelector"]).unwrap_or_default(),
            affinity: NodeSelector::deserialize(affinity).ok(),
            amounts: RESOURCES.map(sum),
        }
    }

    fn are_met_by(&self, node: &Node) -> bool {
        let allocatable = |name: &str| {
            quantity::value(&node.status.as_ref()?.allocatable.as_ref()?.get(name)?.0).map(thousandths)
        };
        self.labels.iter().all(|(key, value)| node.labels().get(key) == Some(value))
            && selects(self.affinity.as_ref(), node)
            && RESOURCES.into_iter().zip(self.amounts).all(|(name, amount)| Some(amount) <= allocatable(name))
    }
}

fn thousandths(amount: f64) -> u64 {
    (amount * 1000.0).round() as u64
}

/// Checks the pods of `set`, if they need something else than those of `existing`.
///
/// # Errors
/// One of the pods has no suitable node, or the API server does not answer.
pub async fn check(
    client: &Client,
    cluster: &BrokerCluster,
    set: &Value,
    existing: &Value,
) -> Result<(), Error> {
    let needs = Needs::of(set);
    // A node that is missing for another reason must not block, for example, a new image.
    if existing.is_null() || needs == Needs::of(existing) {
        return Ok(());
    }
    let mut unplaced = volume_affinities(client, cluster).await?;
    let mut page = Some(ListParams::default().limit(NODES_PER_PAGE));
    while let Some(params) = page.filter(|_| !unplaced.is_empty()) {
        let nodes = Api::<Node>::all(client.clone()).list(&params).await?;
        for node in nodes.iter().filter(|node| needs.are_met_by(node)) {
            unplaced.retain(|_, affinity| !selects(affinity.as_ref(), node));
        }
        page = nodes.metadata.continue_.filter(|it| !it.is_empty()).map(|it| params.continue_token(&it));
    }
    let Some(ordinal) = unplaced.into_keys().next() else { return Ok(()) };
    let (pod, [cpu, memory]) = (stateful_set::pod_name(&cluster.name_any(), ordinal), needs.amounts);
    let message = format!(
        "the broker was not restarted: no node that can reach the volume of pod '{pod}' matches its placement and has {cpu}m of CPU and {}Mi of memory; correct spec.resources or spec.placement",
        (memory / 1000) >> 20
    );
    Err(Error::Pod { reason: "Unschedulable".into(), message })
}

/// The nodes that can reach each volume, by the ordinal of its pod. `None` stands for all nodes.
async fn volume_affinities(
    client: &Client,
    cluster: &BrokerCluster,
) -> Result<BTreeMap<usize, Option<NodeSelector>>, Error> {
    let (volumes, mut affinities) = (Api::<PersistentVolume>::all(client.clone()), BTreeMap::new());
    for (ordinal, claim) in claims::list(client, cluster).await? {
        if let Some(name) = claim.spec.and_then(|spec| spec.volume_name) {
            let volume = volumes.get_opt(&name).await?;
            affinities.insert(ordinal, volume.and_then(|it| it.spec?.node_affinity?.required));
        }
    }
    Ok(affinities)
}

fn selects(selector: Option<&NodeSelector>, node: &Node) -> bool {
    let matches = |term: &NodeSelectorTerm| {
        let labels = term.match_expressions.iter().flatten().map(|it| holds(it, node.labels().get(&it.key)));
        // Kubernetes allows only the field `metadata.name`.
        let fields = term.match_fields.iter().flatten().map(|it| holds(it, node.metadata.name.as_ref()));
        // An empty term matches no node.
        labels.chain(fields).min().unwrap_or(false)
    };
    selector.is_none_or(|selector| selector.node_selector_terms.iter().any(matches))
}

fn holds(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| values.contains(value));
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    match (&*requirement.operator, number(value).zip(number(values.first()))) {
        ("In", _) => is_listed,
        ("NotIn", _) => !is_listed,
        ("Exists", _) => value.is_some(),
        ("DoesNotExist", _) => value.is_none(),
        ("Gt", Some((value, bound))) => value > bound,
        ("Lt", Some((value, bound))) => value < bound,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn fits(pod: Value) -> bool {
        let node = json!({
            "metadata": { "name": "one", "labels": { "zone": "a", "disks": "4" } },
            "status": { "allocatable": { "cpu": "1900m", "memory": "2Gi" } },
        });
        let needs = Needs::of(&json!({ "spec": { "template": { "spec": pod } } }));
        needs.are_met_by(&Node::deserialize(node).unwrap())
    }

    #[test]
    fn the_requests_of_all_containers_must_fit() {
        let with_sidecar = |resources| {
            let sidecar = json!({ "resources": { "requests": { "cpu": 0.5 } } });
            fits(json!({ "containers": [{ "resources": resources }, sidecar] }))
        };
        assert!(with_sidecar(json!({ "requests": { "cpu": "1.4" }, "limits": { "cpu": "64" } })));
        assert!(!with_sidecar(json!({ "requests": { "cpu": "1401m" } })));
        assert!(!with_sidecar(json!({ "limits": { "memory": "3Gi" } })));
    }

    #[test]
    fn selectors_and_affinities_match_as_in_kubernetes() {
        assert!(fits(json!({ "nodeSelector": { "zone": "a" } })));
        assert!(!fits(json!({ "nodeSelector": { "zone": "b" } })));
        let label = |key, operator, value| json!({ "matchExpressions": [{ "key": key, "operator": operator, "values": [value] }] });
        let named =
            json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": ["one"] }] });
        for (terms, expected) in [
            (json!([label("zone", "In", "b")]), false),
            (json!([label("zone", "In", "b"), named]), true),
            (json!([label("pool", "NotIn", "b")]), true),
            (json!([label("pool", "Exists", "")]), false),
            (json!([label("pool", "DoesNotExist", "")]), true),
            (json!([label("disks", "Gt", "3")]), true),
            (json!([label("disks", "Lt", "4")]), false),
            (json!([{}]), false),
        ] {
            let required =
                json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": terms } });
            assert_eq!(fits(json!({ "affinity": { "nodeAffinity": required } })), expected, "{terms}");
        }
    }
}
