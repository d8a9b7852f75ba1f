//! Carries out one step of a plan.

use super::observe::{Contacts, Inventory};
use super::plan::Step;
use super::state::State;
use crate::broker_client::BrokerClient;
use crate::controllers::common::apply;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::stateful_set;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::{Api, DeleteParams, Preconditions};
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::fmt::Debug;

/// The observations on which a step is based.
pub struct Executor<'a> {
    pub client: &'a Client,
    pub cluster: &'a BrokerCluster,
    pub inventory: &'a Inventory,
    pub contacts: &'a Contacts,
    pub state: &'a State,
}

impl Executor<'_> {
    /// Carries out a step.
    ///
    /// # Errors
    /// Kubernetes or the cluster has refused the step, or has not responded.
    pub async fn execute(&self, step: &Step) -> Result<(), Error> {
        match step {
            Step::Scale(size) => {
                // A pod exits if its file is missing, and a pod that is about to stop still needs its file.
                let files = self.state.size.max(*size);
                super::objects::write_members(self.client, self.cluster, self.inventory, files, false)
                    .await?;
                apply::patch::<StatefulSet>(
                    self.client,
                    self.cluster,
                    json!({ "spec": { "replicas": size } }),
                )
                .await
            }
            Step::Restart(ordinal) => self.delete(self.inventory.pods.get(ordinal)).await,
            Step::DeleteClaim(ordinal) => self.delete(self.inventory.claims.get(ordinal)).await,
            Step::Evacuate(name) => self.request("remove", name).await.map_err(|error| match error {
                Error::Refused(reason) => Error::Pod {
                    reason: "ScaleDownRefused".into(),
                    message: format!("pod '{name}' cannot leave the cluster: {reason}"),
                },
                other => other,
            }),
            Step::Resume(name) => self.request("resume", name).await,
            Step::Forget(name) => self.request("forget", name).await.map_err(|error| postponed(name, error)),
            Step::Abandon { members, is_forced } => self.abandon(members, *is_forced).await,
        }
    }

    /// Deletes the observed object, and never a newer one with the same name.
    async fn delete<K>(&self, object: Option<&K>) -> Result<(), Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    {
        let Some(object) = object else { return Ok(()) };
        let objects: Api<K> =
            Api::namespaced(self.client.clone(), &self.cluster.namespace().unwrap_or_default());
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid: object.uid(), resource_version: None });
        match objects.delete(&object.name_any(), &params).await {
            Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
            deleted => Ok(deleted.map(drop)?),
        }
    }

    fn broker(&self, name: &str) -> Option<&BrokerClient> {
        let contact = self.contacts.get(&stateful_set::ordinal(name)?)?;
        contact.as_ref().ok().map(|contact| &contact.broker.client)
    }

    /// Sends a request about a member to the node on whose view the step is based.
    async fn request(&self, operation: &str, name: &str) -> Result<(), Error> {
        let broker = self.state.view().and_then(|view| self.broker(&view.name)).ok_or_else(no_member)?;
        broker.post(&format!("/api/cluster/{operation}"), &json!({ "name": name })).await.map(drop)
    }

    /// Without a majority, only the node with the longest log accepts the removal, so each node is tried. That node
    /// refuses each request until it has one for every lost member.
    async fn abandon(&self, members: &[String], is_forced: bool) -> Result<(), Error> {
        let mut outcome = Err(no_member());
        for broker in self.state.views().filter_map(|view| self.broker(&view.name)) {
            for name in members {
                let body = json!({ "name": name, "lost": is_forced });
                let response = broker.post("/api/cluster/forget/redeclare", &body).await;
                outcome = response.map(drop).map_err(|error| postponed(name, error));
            }
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }
}

fn no_member() -> Error {
    Error::Waiting("no member of the cluster responds".into())
}

/// The cluster refuses a removal while it still considers the node alive, or while other replicas are unavailable.
fn postponed(name: &str, error: Error) -> Error {
    match error {
        Error::Refused(reason) => Error::Waiting(format!("the cluster cannot remove '{name}' yet: {reason}")),
        other => other,
    }
}
