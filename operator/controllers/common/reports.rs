//! Writes a resource's status, and publishes an event for a change of its state.

use crate::context::Context;
use crate::error::Error;
use crate::events::{self, EventType};
use crate::names::MANAGER;
use crate::status::Health;
use k8s_openapi::NamespaceResourceScope;
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::json;
use tracing::info;

/// Writes an object's whole status. It is no error if the object is gone.
///
/// # Errors
/// When the API server refuses.
pub async fn write_status<K>(context: &Context, object: &K, status: &impl Serialize) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let kind = ApiResource::erase::<K>(&());
    let objects: Api<DynamicObject> =
        Api::namespaced_with(context.client.clone(), &object.namespace().unwrap_or_default(), &kind);
    let patch = json!({ "apiVersion": kind.api_version, "kind": kind.kind, "status": status });
    let params = PatchParams::apply(MANAGER).force();
    match objects.patch_status(&object.name_any(), &params, &Patch::Apply(patch)).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop).map_err(Into::into),
    }
}

/// Reports a change of an object's state, as an event and in the log.
pub async fn report_change<K: Resource<DynamicType = ()>>(context: &Context, object: &K, health: &Health) {
    let Health { reason, message, .. } = health;
    info!(kind = %K::kind(&()), namespace = object.namespace(), name = object.name_any(), reason, message, "status changed");
    let event_type = if health.degraded { EventType::Warning } else { EventType::Normal };
    events::publish(&context.client, object, event_type, &health.reason, &health.message).await;
}
