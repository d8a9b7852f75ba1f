//! Applies a resource's deletionPolicy in the broker before the resource is deleted. If the broker no longer
//! exists, the finalizer is removed immediately.

use super::controller_context::{ControllerContext, rival};
use super::kind::{Declared, check_claim};
use super::status_update;
use crate::context::Context;
use crate::controllers::common::finalizers::{has_finalizer, remove_finalizer};
use crate::controllers::common::reports;
use crate::crd::{DataDeletionPolicy, DeclaredStatus, UNOBSERVED};
use crate::error::{Error, backoff};
use crate::status::Health;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use std::time::Duration;

/// Kubernetes cannot cancel a deletion, so applying the resource again is not enough to keep its object.
const WAYS_OUT: &str = "it will be deleted when no message can be lost. To keep it, set spec.deletionPolicy to Retain, \
    wait until this resource is gone, and apply the original again. To delete it now, set that field to Delete";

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
    status_update::write(context, object, generation, &before, status, &Health::from(&error)).await?;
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
