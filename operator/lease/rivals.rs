//! Finds a leading operator of another installation that manages some of the same namespaces.

use super::{Holder, NAME, ObservedLease, RELEASE_IDENTITY, SCOPE, holder};
use crate::crd::BrokerCluster;
use crate::scope::Scope;
use k8s_openapi::api::coordination::v1::Lease;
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
        let leases = match list_readable(Api::<Lease>::all(self.client.clone()), &params).await {
            // An installation with the permissions of an earlier chart must keep working.
            Err(kube::Error::Api(status)) if status.code == 403 => {
                warn!("cannot check for other installations of the operator: upgrade the chart");
                return Ok(false);
            }
            leases => leases?,
        };
        let mut leader = None;
        for lease in leases {
            let namespace = lease.namespace().unwrap_or_default();
            if namespace == self.client.default_namespace() || !self.is_relevant(&lease) {
                continue;
            }
            let observed = self.observed.entry(namespace.clone()).or_insert_with(ObservedLease::new);
            if let Holder::Other(_) = holder(&lease, RELEASE_IDENTITY, observed.unchanged_for(&lease))
                && !self.is_of_tenant(&namespace).await
            {
                leader = Some(namespace);
            }
        }
        if let Some(namespace) = leader.as_ref().filter(|_| leader != self.reported) {
            warn!(
                namespace,
                "waiting, because the operator in another namespace manages the same resources: install this release with operator.enabled=false, or give both releases different operator.namespaces"
            );
        }
        self.reported = leader;
        Ok(self.reported.is_some())
    }

    /// A tenant can create a Lease of any name, and must not be able to stop the operator with it.
    async fn is_of_tenant(&self, namespace: &str) -> bool {
        for api in self.scope.apis::<BrokerCluster>(&self.client) {
            let clusters = list_readable(api, &ListParams::default()).await.unwrap_or_default();
            if clusters.iter().any(|cluster| cluster.spec.tenant_of(namespace).is_some()) {
                return true;
            }
        }
        false
    }

    fn is_relevant(&self, lease: &Lease) -> bool {
        let Ok(scope) = lease.annotations().get(SCOPE).map_or("", String::as_str).parse();
        let renewed = lease.spec.as_ref().and_then(|spec| spec.renew_time.as_ref());
        self.scope.overlaps(&scope)
            && renewed.is_some_and(|at| Timestamp::now().duration_since(at.0) < ABANDONED_AFTER)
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
