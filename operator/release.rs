//! `fairlead-operator release`: removes Fairlead's finalizer from all resources, so that they can be deleted
//! without the operator.

use crate::context::FINALIZER;
use crate::controllers::remove_finalizer_from;
use crate::crd::{Exchange, Policy, Queue, User, Vhost};
use crate::error::Error;
use crate::kubernetes;
use crate::lease::Candidate;
use kube::api::{Api, ListParams};
use kube::core::ApiResource;
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tracing::info;

/// How often to try again with objects that others change meanwhile.
const TRIES: usize = 5;

/// Removes the finalizer from all objects. First it takes the lease, because an operator that still leads
/// would add the finalizers again.
///
/// # Errors
/// When the API server refuses.
pub async fn run() -> Result<(), Error> {
    let client = kubernetes::requests().await?;
    Candidate::new(client.clone(), "release".into()).take_by_force().await?;
    of_kind::<Queue>(&client).await?;
    of_kind::<Exchange>(&client).await?;
    of_kind::<Policy>(&client).await?;
    of_kind::<User>(&client).await?;
    of_kind::<Vhost>(&client).await
}

async fn of_kind<K>(client: &Client) -> Result<(), Error>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let kind = ApiResource::erase::<K>(&());
    let objects: Api<K> = Api::all(client.clone());
    for tried in 1.. {
        let held = match objects.list_metadata(&ListParams::default()).await {
            Ok(list) => {
                list.items.into_iter().filter(|object| object.finalizers().iter().any(|it| it == FINALIZER))
            }
            // The kind was deleted, and its objects with it.
            Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(()),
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
