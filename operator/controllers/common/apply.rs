//! Writes the Kubernetes objects of a BrokerCluster or a Backup with server-side apply.
//! Unchanged objects are not written.

use crate::error::Error;
use crate::names::MANAGER;
use crate::resources::covers::covers;
use crate::resources::{config_map, labels};
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Client, Resource, ResourceExt};
use serde_json::{Value, json};

/// The annotation with the hash of what was last applied. It shows when a field is not wanted any more.
const APPLIED: &str = "fairlead.dev/applied";

/// A resource that owns Kubernetes objects.
pub trait Parent: Resource<DynamicType = ()> {
    /// The name of its kind.
    fn kind_name(&self) -> String {
        Self::kind(&()).into_owned()
    }
}

impl<K: Resource<DynamicType = ()>> Parent for K {}

/// Returns the existing object, if it belongs to the parent.
///
/// # Errors
/// An object with this name belongs to somebody else, or still to an earlier parent.
pub async fn find(
    client: &Client,
    parent: &impl Parent,
    kind: &ApiResource,
    name: &str,
) -> Result<Option<DynamicObject>, Error> {
    let there = objects(client, parent, kind).get_opt(name).await?;
    match there.as_ref().map(|there| owner(there, parent)) {
        None | Some(Owner::Us) => Ok(there),
        Some(Owner::Predecessor) => Err(Error::Waiting(format!(
            "{} '{name}' of an earlier {} '{}' is being deleted",
            kind.kind,
            parent.kind_name(),
            parent.name_any()
        ))),
        Some(Owner::Another) => Err(Error::AlreadyExists(format!(
            "{0} '{name}' already exists and does not belong to this {1}: delete it, or use a different {1} name",
            kind.kind,
            parent.kind_name()
        ))),
    }
}

/// Creates or updates an object, and returns it as the API server has it.
///
/// # Errors
/// An object with this name belongs to somebody else, or the API server refuses.
pub async fn apply(
    client: &Client,
    parent: &impl Parent,
    kind: &ApiResource,
    wanted: Value,
) -> Result<DynamicObject, Error> {
    apply_over(client, parent, kind, wanted, |_, _| ()).await
}

/// Like [`apply`], but `keep` may copy values from the existing one first.
///
/// # Errors
/// An object with this name belongs to somebody else, or the API server refuses.
pub async fn apply_over(
    client: &Client,
    parent: &impl Parent,
    kind: &ApiResource,
    mut wanted: Value,
    keep: impl Fn(&mut Value, &Value),
) -> Result<DynamicObject, Error> {
    let name = wanted["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    wanted["metadata"]["annotations"][APPLIED] = json!(config_map::sha256(&wanted.to_string()));
    if let Some(found) = find(client, parent, kind, &name).await? {
        let there = serde_json::to_value(&found).map_err(|error| Error::Unreadable(error.to_string()))?;
        keep(&mut wanted, &there);
        // An added key makes a Service select no pod. The selector is atomic, so the write below replaces all of it.
        let has_other_selector =
            kind.kind == "Service" && there["spec"]["selector"] != wanted["spec"]["selector"];
        if covers(&there, &wanted) && !has_other_selector {
            return Ok(found);
        }
    }
    let params = PatchParams::apply(MANAGER).force();
    Ok(objects(client, parent, kind).patch(&name, &params, &Patch::Apply(wanted)).await?)
}

/// Merges a change into the object that has the parent's name.
///
/// # Errors
/// When the API server refuses.
pub async fn patch<K: Resource<DynamicType = ()>>(
    client: &Client,
    parent: &impl Parent,
    change: Value,
) -> Result<(), Error> {
    patch_named::<K>(client, parent, &parent.name_any(), change).await
}

/// Merges a change into an object in the parent's namespace.
///
/// # Errors
/// When the API server refuses.
pub async fn patch_named<K: Resource<DynamicType = ()>>(
    client: &Client,
    parent: &impl Parent,
    name: &str,
    change: Value,
) -> Result<(), Error> {
    let params = PatchParams { field_manager: Some(MANAGER.into()), ..PatchParams::default() };
    objects(client, parent, &kind::<K>()).patch(name, &params, &Patch::Merge(change)).await?;
    Ok(())
}

/// Describes a built-in kind.
pub fn kind<K: Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

/// Deletes an object that the parent does not need any more. An object with that name that belongs to somebody
/// else stays.
///
/// # Errors
/// When the API server refuses.
pub async fn remove(
    client: &Client,
    parent: &impl Parent,
    kind: &ApiResource,
    name: &str,
) -> Result<(), Error> {
    let objects = objects(client, parent, kind);
    let is_due = |there: &DynamicObject| {
        owner(there, parent) == Owner::Us && there.metadata.deletion_timestamp.is_none()
    };
    if objects.get_opt(name).await?.as_ref().is_some_and(is_due) {
        match objects.delete(name, &DeleteParams::background()).await {
            Err(kube::Error::Api(status)) if status.is_not_found() => {}
            deleted => drop(deleted?),
        }
    }
    Ok(())
}

fn objects(client: &Client, parent: &impl Parent, kind: &ApiResource) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), &parent.namespace().unwrap_or_default(), kind)
}

/// The owner of an object.
#[derive(Debug, PartialEq, Eq)]
enum Owner {
    /// The parent: it is the owner, or there is no owner and the object has our labels.
    Us,
    /// A deleted parent with the same name. Kubernetes is about to delete the object.
    Predecessor,
    /// Somebody else.
    Another,
}

fn owner(object: &DynamicObject, parent: &impl Parent) -> Owner {
    let owner = object.owner_references().iter().find(|owner| owner.controller == Some(true));
    let is_ours = match owner {
        Some(owner) => Some(&owner.uid) == parent.meta().uid.as_ref(),
        None => {
            let labels = object.labels();
            labels::of(&parent.name_any()).iter().all(|(name, value)| labels.get(*name) == Some(value))
        }
    };
    match owner {
        _ if is_ours => Owner::Us,
        Some(owner) if owner.kind == parent.kind_name() && owner.name == parent.name_any() => {
            Owner::Predecessor
        }
        _ => Owner::Another,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::fake_kubernetes;
    use crate::resources::{pods_service, snapshot};
    use k8s_openapi::api::core::v1::Service;

    #[tokio::test]
    async fn the_stored_object_is_returned_whether_or_not_it_is_written() {
        let (server, cluster) = (fake_kubernetes::SharedServer::default(), snapshot::cluster(json!({})));
        let (client, kind) = (fake_kubernetes::client(&server), kind::<Service>());
        let applied = async || apply(&client, &cluster, &kind, pods_service::pods_service(&cluster)).await;
        assert!(applied().await.unwrap().annotations().contains_key(APPLIED));
        let path = server.lock().unwrap().objects.keys().next().unwrap().clone();
        fake_kubernetes::change(&server, &path, json!({ "metadata": { "uid": "7" } }));
        assert_eq!(applied().await.unwrap().uid().as_deref(), Some("7"));
        assert_eq!(server.lock().unwrap().writes.len(), 1);
        fake_kubernetes::change(&server, &path, json!({ "spec": { "selector": { "added": "key" } } }));
        applied().await.unwrap();
        assert_eq!(server.lock().unwrap().writes.len(), 2);
    }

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
