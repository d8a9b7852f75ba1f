//! Writes a BrokerCluster's Kubernetes objects with server-side apply. Unchanged objects are not written.

use crate::context::MANAGER;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::covers::covers;
use crate::resources::{config_map, labels};
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Client, Resource, ResourceExt};
use serde_json::{Value, json};

/// The annotation with the hash of what was last applied. It shows when a field is not wanted any more.
const APPLIED: &str = "fairlead.dev/applied";

/// Returns the existing object, if it belongs to the cluster.
///
/// # Errors
/// An object with this name belongs to somebody else, or still to an earlier cluster.
pub async fn find(
    client: &Client,
    cluster: &BrokerCluster,
    kind: &ApiResource,
    name: &str,
) -> Result<Option<DynamicObject>, Error> {
    let there = objects(client, cluster, kind).get_opt(name).await?;
    match there.as_ref().map(|there| owner(there, cluster)) {
        None | Some(Owner::Us) => Ok(there),
        Some(Owner::Predecessor) => Err(Error::Waiting(format!(
            "{} '{name}' of an earlier BrokerCluster '{}' is being deleted",
            kind.kind,
            cluster.name_any()
        ))),
        Some(Owner::Another) => Err(Error::AlreadyExists(format!(
            "{} '{name}' already exists and does not belong to this BrokerCluster: delete it, or use a different BrokerCluster name",
            kind.kind
        ))),
    }
}

/// Creates or updates an object.
///
/// # Errors
/// An object with this name belongs to somebody else, or the API server refuses.
pub async fn apply(
    client: &Client,
    cluster: &BrokerCluster,
    kind: &ApiResource,
    wanted: Value,
) -> Result<(), Error> {
    apply_over(client, cluster, kind, wanted, |_, _| ()).await
}

/// Creates or updates an object. `keep` may copy values from the existing one first.
///
/// # Errors
/// An object with this name belongs to somebody else, or the API server refuses.
pub async fn apply_over(
    client: &Client,
    cluster: &BrokerCluster,
    kind: &ApiResource,
    mut wanted: Value,
    keep: impl Fn(&mut Value, &Value),
) -> Result<(), Error> {
    let name = wanted["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    wanted["metadata"]["annotations"][APPLIED] = json!(config_map::sha256(&wanted.to_string()));
    if let Some(there) = find(client, cluster, kind, &name).await? {
        let there = serde_json::to_value(there).map_err(|error| Error::Unreadable(error.to_string()))?;
        keep(&mut wanted, &there);
        if covers(&there, &wanted) {
            return Ok(());
        }
    }
    let params = PatchParams::apply(MANAGER).force();
    objects(client, cluster, kind).patch(&name, &params, &Patch::Apply(wanted)).await?;
    Ok(())
}

/// Merges a change into the object that has the cluster's name.
///
/// # Errors
/// When the API server refuses.
pub async fn patch<K: Resource<DynamicType = ()>>(
    client: &Client,
    cluster: &BrokerCluster,
    change: Value,
) -> Result<(), Error> {
    let params = PatchParams { field_manager: Some(MANAGER.into()), ..PatchParams::default() };
    objects(client, cluster, &kind::<K>()).patch(&cluster.name_any(), &params, &Patch::Merge(change)).await?;
    Ok(())
}

/// Describes a built-in kind.
pub fn kind<K: Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

/// Deletes an object that the cluster does not need any more.
///
/// # Errors
/// An object with this name belongs to somebody else, or the API server refuses.
pub async fn remove(
    client: &Client,
    cluster: &BrokerCluster,
    kind: &ApiResource,
    name: &str,
) -> Result<(), Error> {
    if find(client, cluster, kind, name).await?.is_some() {
        objects(client, cluster, kind).delete(name, &DeleteParams::default()).await?;
    }
    Ok(())
}

fn objects(client: &Client, cluster: &BrokerCluster, kind: &ApiResource) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), &cluster.namespace().unwrap_or_default(), kind)
}

/// The owner of an object.
#[derive(Debug, PartialEq, Eq)]
enum Owner {
    /// The cluster: it is the owner, or there is no owner and the object has our labels.
    Us,
    /// A deleted cluster with the same name. Kubernetes is about to delete the object.
    Predecessor,
    /// Somebody else.
    Another,
}

fn owner(object: &DynamicObject, cluster: &BrokerCluster) -> Owner {
    let owner = object.owner_references().iter().find(|owner| owner.controller == Some(true));
    let is_ours = match owner {
        Some(owner) => Some(&owner.uid) == cluster.metadata.uid.as_ref(),
        None => {
            let labels = object.labels();
            labels::of(&cluster.name_any()).iter().all(|(name, value)| labels.get(*name) == Some(value))
        }
    };
    match owner {
        _ if is_ours => Owner::Us,
        Some(owner) if owner.kind == BrokerCluster::kind(&()) && owner.name == cluster.name_any() => {
            Owner::Predecessor
        }
        _ => Owner::Another,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::{pods_service, snapshot};

    #[test]
    fn objects_of_other_owners_are_not_changed() {
        let cluster = snapshot::cluster(json!({}));
        let object = |change: &dyn Fn(&mut Value)| -> DynamicObject {
            let mut object = pods_service::pods_service(&cluster);
            change(&mut object);
            serde_json::from_value(object).unwrap()
        };
        let whose = |change: &dyn Fn(&mut Value)| owner(&object(change), &cluster);
        assert_eq!(whose(&|_| ()), Owner::Us);
        assert_eq!(whose(&|it| it["metadata"]["ownerReferences"] = json!([])), Owner::Us);
        let uid = |it: &mut Value| it["metadata"]["ownerReferences"][0]["uid"] = json!("2");
        assert_eq!(whose(&uid), Owner::Predecessor);
        let other_kind = |it: &mut Value| {
            uid(it);
            it["metadata"]["ownerReferences"][0]["kind"] = json!("Release");
        };
        assert_eq!(whose(&other_kind), Owner::Another);
        let without_labels = |it: &mut Value| {
            it["metadata"]["ownerReferences"] = json!([]);
            it["metadata"]["labels"] = json!({ "app": "mine" });
        };
        assert_eq!(whose(&without_labels), Owner::Another);
    }
}
