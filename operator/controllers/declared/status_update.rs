//! Writes the status of a resource that declares an object in a broker, unless too little has changed.

use crate::context::Context;
use crate::controllers::common::reports::{report_change, write_status};
use crate::controllers::tenants::quotas;
use crate::crd::DeclaredStatus;
use crate::error::Error;
use crate::status::{self, Health};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt};

/// The least time between two reports that differ only in their numbers of messages.
const RECOUNT_AFTER: SignedDuration = SignedDuration::from_secs(5);

/// Writes the status of an object that exists in a broker, for this generation of its spec, and publishes an
/// event if it has changed. Returns the new conditions.
///
/// # Errors
/// When the API server refuses.
pub async fn write<K>(
    context: &Context,
    object: &K,
    generation: i64,
    before: &DeclaredStatus,
    status: DeclaredStatus,
    health: &Health,
) -> Result<Vec<Condition>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let mut conditions = status::conditions(&before.conditions, health, generation, Timestamp::now());
    conditions.extend(quotas::condition(&status.conditions).cloned());
    let status = DeclaredStatus { observed_generation: generation, conditions, ..status };
    // Each write starts another check, which would find another number in a busy queue.
    if is_recount(before, &status) && was_just_written(object) {
        return Ok(status.conditions);
    }
    if status != *before {
        write_status(context, object, &status).await?;
    }
    if !status::matches(&before.conditions, health) {
        report_change(context, object, health).await;
    }
    Ok(status.conditions)
}

/// Whether an object still waits for messages to leave, and only its messages or statistics have changed.
fn is_recount(before: &DeclaredStatus, status: &DeclaredStatus) -> bool {
    let without_counts = |status: &DeclaredStatus| {
        let mut status = DeclaredStatus { statistics: None, ..status.clone() };
        status.conditions.iter_mut().for_each(|condition| condition.message.clear());
        status
    };
    status.conditions.iter().any(|it| ["NotEmpty", "WouldRemoveMessages", "Differs"].contains(&&*it.reason))
        && without_counts(before) == without_counts(status)
}

fn was_just_written(object: &impl ResourceExt) -> bool {
    let writes = object.managed_fields().iter().filter(|it| it.subresource.as_deref() == Some("status"));
    writes
        .filter_map(|it| it.time.as_ref())
        .any(|at| Timestamp::now().duration_since(at.0).abs() < RECOUNT_AFTER)
}
