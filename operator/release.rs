//! `fairlead-operator release`: removes Fairlead's finalizer from all resources, so that they can be deleted
//! without the operator.

use crate::controllers::remove_finalizer_from;
use crate::crd::{Bridge, Exchange, Policy, Queue, User, Vhost};
use crate::error::Error;
use crate::kubernetes;
use crate::lease::{Candidate, RELEASE_IDENTITY};
use crate::names::FINALIZER;
use crate::scope::Scope;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::{Api, ListParams};
use kube::core::ApiResource;
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tracing::info;

/// How often to try again with objects that others change meanwhile.
const TRIES: usize = 5;

/// The arguments of the command.
#[derive(clap::Args)]
pub struct Release {
    /// The operator's service account. The Lease is deleted with it, so that a new installation can lead at once.
    #[arg(long, env = "FAIRLEAD_SERVICE_ACCOUNT")]
    service_account: Option<String>,
}

impl Release {
    /// Removes the finalizer from all objects. First it takes the lease, because an operator that still leads would
    /// add the finalizers again.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn run(&self, scope: &Scope) -> Result<(), Error> {
        let client = kubernetes::requests().await?;
        let accounts: Api<ServiceAccount> = Api::default_namespaced(client.clone());
        let owner = match &self.service_account {
            Some(name) => accounts.get(name).await?.owner_ref(&()),
            None => None,
        };
        Candidate::new(client.clone(), RELEASE_IDENTITY.into(), scope.clone()).take_by_force(owner).await?;
        of_kind::<Bridge>(&client, scope).await?;
        of_kind::<Queue>(&client, scope).await?;
        of_kind::<Exchange>(&client, scope).await?;
        of_kind::<Policy>(&client, scope).await?;
        of_kind::<User>(&client, scope).await?;
        of_kind::<Vhost>(&client, scope).await
    }
}

async fn of_kind<K>(client: &Client, scope: &Scope) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    for objects in scope.apis::<K>(client) {
        of_list(client, &objects).await?;
    }
    Ok(())
}

async fn of_list<K>(client: &Client, objects: &Api<K>) -> Result<(), Error>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let kind = ApiResource::erase::<K>(&());

    for tried in 1.. {
        let held = match objects.list_metadata(&ListParams::default()).await {
            Ok(list) => {
                list.items.into_iter().filter(|object| object.finalizers().iter().any(|it| it == FINALIZER))
            }
            // The kind or the namespace with our Role was deleted, and its objects with it.
            Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let (mut released, mut failed) = (0_u32, None);
        for object in held {
            match remove_finalizer_from(client, &kind, &object).await {
                Ok(()) => released += 1,
                Err(error) => failed = Some(error),
            }
        }
        info!(kind = kind.kind, released, "removed finalizers");
        match failed {
            Some(error) if tried == TRIES => return Err(error),
            Some(_) => {}
            None => return Ok(()),
        }
    }
    Ok(())
}
