//! Finds the volume claims of a BrokerCluster by the ordinals of their pods.

use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::{labels, stateful_set};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};
use std::collections::BTreeMap;

/// Lists the volume claims of a cluster. They outlive the BrokerCluster.
pub async fn list(
    client: &Client,
    cluster: &BrokerCluster,
) -> Result<BTreeMap<usize, PersistentVolumeClaim>, Error> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &namespace);
    let claims = claims.list(&ListParams::default().labels(&labels::selector(&name))).await?.items;
    Ok(by_ordinal(claims, |ordinal| stateful_set::claim_name(&name, ordinal)))
}

/// Leaves out objects that only have the cluster's labels, such as a copy of a claim.
pub fn by_ordinal<K: ResourceExt>(objects: Vec<K>, name: impl Fn(usize) -> String) -> BTreeMap<usize, K> {
    let entry = |object: K| {
        let ordinal = stateful_set::ordinal(&object.name_any())?;
        (name(ordinal) == object.name_any()).then_some((ordinal, object))
    };
    objects.into_iter().filter_map(entry).collect()
}
