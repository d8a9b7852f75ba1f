//! Applies a resource's deletionPolicy in the broker before the resource is deleted. If the broker no longer
//! exists, the finalizer is removed immediately.

use super::declared::{ControllerContext, Declared, check_claim, rival};
use super::reports;
use crate::context::Context;
use crate::crd::{DataDeletionPolicy, DeclaredStatus, UNOBSERVED};
use crate::error::{Error, backoff};
use crate::names::{FINALIZER, MANAGER};
use crate::status::Health;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::runtime::controller::Action;
use kube::{Client, Resource, ResourceExt};
use serde_json::json;
use std::time::Duration;

/// Kubernetes cannot cancel a deletion, so applying the resource again is not enough to keep its object.
const WAYS_OUT: &str = "it will be deleted when no message can be lost. To keep it, set spec.deletionPolicy to Retain, \
    wait until this resource is gone, and apply the original again. To delete it now, set that field to Delete";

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
    // The whole list is written, so this must fail if somebody has changed it meanwhile.
    let version = object.resource_version();
    let patch = json!({ "metadata": { "finalizers": finalizers, "resourceVersion": version } });
    let params = PatchParams { field_manager: Some(MANAGER.into()), ..PatchParams::default() };
    match objects.patch_metadata(&object.name_any(), &params, &Patch::Merge(patch)).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop).map_err(Into::into),
    }
}

/// Deletes from the broker what a deleted object has created, then removes our finalizer.
///
/// # Errors
/// When the API server refuses.
pub async fn clean_up<K: Declared>(controller: &ControllerContext<K>, object: &K) -> Result<Action, Error> {
    let context = &*controller.context;
    if !has_finalizer(object) {
        return Ok(Action::await_change());
    }
    let before = object.declared_status().cloned().unwrap_or_default();
    let mut status = before.clone();
    let outcome = match rival(controller, object) {
        Some((_, true)) => Ok(()),
        Some((successor, false)) => hand_over(context, &before, &successor).await,
        None => remove(controller, object, &mut status).await,
    };
    let Err(error) = outcome else {
        remove_finalizer(context, object).await?;
        return Ok(Action::await_change());
    };
    if matches!(error, Error::Kubernetes(_)) {
        return Err(error);
    }
    let generation = object.meta().generation.unwrap_or_default();
    reports::declared(context, object, generation, &before, status, &Health::from(&error)).await?;
    // The object may wait for others that are deleted with it, so it is tried again soon at first.
    let now = Timestamp::now();
    let deleted_at = object.meta().deletion_timestamp.as_ref().map_or(now, |time| time.0);
    let since = Duration::try_from(now.duration_since(deleted_at)).unwrap_or_default();
    Ok(Action::requeue(error.retry(since).min(backoff(since))))
}

/// Passes what a deleted object owns to another that declares the same. The broker sees no change, and the new status wakes
/// the successor.
async fn hand_over<K: Declared>(
    context: &Context,
    from: &DeclaredStatus,
    successor: &K,
) -> Result<(), Error> {
    let mut status = successor.declared_status().cloned().unwrap_or_default();
    status.created |= from.created;
    status.bindings.retain(|binding| !from.bindings.contains(binding));
    status.bindings.extend_from_slice(&from.bindings);
    status.conditions.clear();
    // kstatus would take a current generation without conditions for success.
    status.observed_generation = UNOBSERVED;
    reports::write_status(context, successor, &status).await
}

async fn remove<K: Declared>(
    controller: &ControllerContext<K>,
    object: &K,
    status: &mut DeclaredStatus,
) -> Result<(), Error> {
    let context = &*controller.context;
    let policy = object.deletion();
    let has_applied = status.created || !status.bindings.is_empty() || status.binding.is_some();
    let is_duplicate = status.conditions.iter().any(|condition| condition.reason == "AlreadyExists");
    if policy == DataDeletionPolicy::Retain || (is_duplicate && !has_applied) {
        return Ok(());
    }
    let (namespace, cluster) = object.cluster();
    let outcome = async {
        let broker = context.brokers.get(namespace, cluster).await?;
        match check_claim(&broker, object).await {
            Err(Error::NotAllowed(_)) => return Ok(()),
            checked => checked?,
        }
        object.mark().merge(&broker.client, &mut status.created).await?;
        if status.created || has_applied {
            if object.is_removal_risky(&broker, status).await {
                controller.deferrals.check(context, object)?;
            }
            match object.remove(&broker, status, policy == DataDeletionPolicy::DeleteIfEmpty).await {
                Err(Error::NotEmpty(reason)) => return Err(Error::NotEmpty(format!("{reason}; {WAYS_OUT}"))),
                removed => removed?,
            }
        }
        if status.created {
            object.mark().clear(&broker.client).await?;
        }
        Ok(())
    }
    .await;
    context.brokers.forget_after(namespace, cluster, &outcome).await;
    // An object that has never reached its broker does not wait for it.
    outcome.or_else(|error| {
        if error.is_broker_unavailable() && !has_applied && !status.created { Ok(()) } else { Err(error) }
    })
}
