//! Finds a leading operator of another installation that manages some of the same namespaces.
//!
//! The role `edit` can write any Lease in its namespace. A Lease therefore counts only if the chart has a
//! ClusterRoleBinding for an operator in that namespace, which only an administrator of the cluster can create.

use super::{Holder, NAME, ObservedLease, RELEASE_IDENTITY, SCOPE, holder};
use crate::scope::Scope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{Api, ListParams};
use kube::core::Request;
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::HashMap;
use tracing::warn;

/// A Lease that was last renewed this long ago has expired, however much the clocks of the nodes differ. This saves
/// the wait for Leases that earlier installations have left.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_mins(10);

/// The label that the chart gives to the operator's ClusterRoleBinding.
const OPERATOR_LABEL: &str = "app.kubernetes.io/name=fairlead-operator";

/// The Leases in other namespaces.
pub struct Rivals {
    client: Client,
    scope: Scope,
    observed: HashMap<String, ObservedLease>,
    /// The namespace of the leader that was logged last.
    reported: Option<String>,
}

impl Rivals {
    /// Creates this for an operator with the given scope.
    pub fn new(client: Client, scope: Scope) -> Self {
        Self { client, scope, observed: HashMap::new(), reported: None }
    }

    /// Whether one of them leads.
    pub async fn lead(&mut self) -> Result<bool, kube::Error> {
        let params = ListParams::default().fields(&format!("metadata.name={NAME}"));
        let leases = list_readable(Api::<Lease>::all(self.client.clone()), &params).await?;
        let mut held = Vec::new();
        for lease in leases {
            let namespace = lease.namespace().unwrap_or_default();
            if namespace == self.client.default_namespace() || !self.is_relevant(&lease) {
                continue;
            }
            let observed = self.observed.entry(namespace.clone()).or_insert_with(ObservedLease::new);
            if let Holder::Other(_) = holder(&lease, RELEASE_IDENTITY, observed.unchanged_for(&lease)) {
                held.push(namespace);
            }
        }
        let leader = self.first_with_operator(held).await?;
        if let Some(namespace) = leader.as_ref().filter(|_| leader != self.reported) {
            warn!(
                namespace,
                "waiting, because the operator in another namespace manages the same resources: install this release with operator.enabled=false, or give both releases different operator.namespaces"
            );
        }
        self.reported = leader;
        Ok(self.reported.is_some())
    }

    /// Returns the first of these namespaces with an operator that may manage some of the same resources.
    async fn first_with_operator(&self, namespaces: Vec<String>) -> Result<Option<String>, kube::Error> {
        if namespaces.is_empty() {
            return Ok(None);
        }
        let params = ListParams::default().labels(OPERATOR_LABEL);
        let bindings = list_readable(Api::<ClusterRoleBinding>::all(self.client.clone()), &params).await?;
        let overlapping = bindings.iter().filter(|binding| self.overlaps(*binding));
        let subjects = overlapping.flat_map(|binding| binding.subjects.iter().flatten());
        let installed: Vec<&String> = subjects.filter_map(|subject| subject.namespace.as_ref()).collect();
        Ok(namespaces.into_iter().find(|namespace| installed.contains(&namespace)))
    }

    fn is_relevant(&self, lease: &Lease) -> bool {
        let renewed = lease.spec.as_ref().and_then(|spec| spec.renew_time.as_ref());
        self.overlaps(lease)
            && renewed.is_some_and(|at| Timestamp::now().duration_since(at.0) < ABANDONED_AFTER)
    }

    /// Whether an object names some of this operator's namespaces. Without the annotation, it stands for all.
    fn overlaps(&self, object: &impl ResourceExt) -> bool {
        let Ok(scope) = object.annotations().get(SCOPE).map_or("", String::as_str).parse();
        self.scope.overlaps(&scope)
    }
}

/// Lists the objects that can be read, so that an invalid one in another namespace has no effect.
async fn list_readable<K: Resource + DeserializeOwned>(
    api: Api<K>,
    params: &ListParams,
) -> Result<Vec<K>, kube::Error> {
    let request = Request::new(api.resource_url()).list(params).map_err(kube::Error::BuildRequest)?;
    let list: Value = api.into_client().request(request).await?;
    Ok(list["items"].as_array().into_iter().flatten().filter_map(|it| K::deserialize(it).ok()).collect())
}
