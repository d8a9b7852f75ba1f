//! Adds and removes the finalizer that keeps a deleted resource until the operator has cleaned up after it.

use crate::context::Context;
use crate::error::Error;
use crate::names::{FINALIZER, MANAGER};
use k8s_openapi::NamespaceResourceScope;
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Client, Resource, ResourceExt};
use serde_json::json;

/// Whether an object has our finalizer.
pub fn has_finalizer(object: &impl ResourceExt) -> bool {
    object.finalizers().iter().any(|name| name == FINALIZER)
}

/// Adds our finalizer to an object, because the broker is about to get something for it.
///
/// # Errors
/// When the API server refuses, as it does when the object has changed since.
pub async fn add_finalizer<K>(context: &Context, object: &K) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    if has_finalizer(object) {
        return Ok(());
    }
    let finalizers = object.finalizers().iter().cloned().chain([FINALIZER.to_owned()]).collect();
    write(&context.client, &ApiResource::erase::<K>(&()), object, finalizers).await
}

/// Removes our finalizer from an object.
///
/// # Errors
/// When the API server refuses, as it does when the object has changed since.
pub async fn remove_finalizer<K>(context: &Context, object: &K) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    remove_finalizer_from(&context.client, &ApiResource::erase::<K>(&()), object).await
}

/// Removes our finalizer from an object of any kind.
///
/// # Errors
/// When the API server refuses, as it does when the object has changed since.
pub async fn remove_finalizer_from(
    client: &Client,
    kind: &ApiResource,
    object: &impl ResourceExt,
) -> Result<(), Error> {
    let others: Vec<String> = object.finalizers().iter().filter(|name| *name != FINALIZER).cloned().collect();
    if others.len() == object.finalizers().len() {
        return Ok(());
    }
    write(client, kind, object, others).await
}

async fn write(
    client: &Client,
    kind: &ApiResource,
    object: &impl ResourceExt,
    finalizers: Vec<String>,
) -> Result<(), Error> {
    let namespace = object.namespace().unwrap_or_default();
    let objects: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, kind);
    // The whole list is written, so this must fail if another writer has changed it meanwhile.
    let version = object.resource_version();
    let patch = json!({ "metadata": { "finalizers": finalizers, "resourceVersion": version } });
    let params = PatchParams { field_manager: Some(MANAGER.into()), ..PatchParams::default() };
    match objects.patch_metadata(&object.name_any(), &params, &Patch::Merge(patch)).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop).map_err(Into::into),
    }
}
