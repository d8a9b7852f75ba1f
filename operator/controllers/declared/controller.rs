//! The generic controller for resources that declare an object in a broker. It checks that the BrokerCluster
//! exists, compares the broker's object with the spec, and corrects any difference.

use super::controller_context::{ControllerContext, rival};
use super::deferral::Deferrals;
use super::kind::{BrokerAccess, Declared, check_claim, within};
use super::turns::Turns;
use super::{deletion, resync, status_update};
use crate::context::{Context, Grant, Guarded};
use crate::controllers::common::{Stop, finalizers, live, watched};
use crate::controllers::tenants::quotas;
use crate::crd::{BrokerCluster, DeclaredStatus};
use crate::error::Error;
use crate::events::{self, EventType};
use crate::kubernetes::budget;
use crate::status::{self, Health, Rollout};
use futures::StreamExt;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::{ObjectMeta, PartialObjectMeta};
use kube::runtime::controller::Action;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, watcher};
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, warn};

/// The most warnings about one object that become events at a time.
const MAX_WARNING_EVENTS: usize = 10;
/// How long a bridge may fail before that fails a deployment, which may still be creating its queues or its remote broker.
const BRIDGE_STALLS_AFTER: Duration = Duration::from_mins(2);

/// Creates a controller that also reacts to changes of clusters.
pub fn create<K: Declared>(context: &Arc<Context>, stop: &Stop) -> Controller<Guarded<K>> {
    let (objects, changes) = watched::objects::<K>(&context.watches, &context.options.scope, &context.budget);
    let of_clusters = objects.clone();
    let clusters = watched::metadata::<BrokerCluster>(context, &watcher::Config::default());
    Controller::for_stream(changes, objects)
        .watches_stream(clusters, move |cluster| of_cluster(&of_clusters, &cluster))
        .graceful_shutdown_on(stop.clone())
}

/// The objects that belong to a cluster.
fn of_cluster<K: Declared>(
    objects: &Store<Guarded<K>>,
    cluster: &PartialObjectMeta<BrokerCluster>,
) -> Vec<ObjectRef<Guarded<K>>> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let belongs =
        |object: &Guarded<K>| object.0.as_ref().is_ok_and(|object| object.cluster() == (&*namespace, &*name));
    objects
        .state()
        .iter()
        .filter(|object| belongs(object))
        .map(|object| ObjectRef::from_obj(&**object))
        .collect()
}

/// Runs a controller until it is stopped.
pub async fn run<K: Declared>(
    controller: Controller<Guarded<K>>,
    context: &Arc<Context>,
    deferrals: &Arc<Deferrals>,
) {
    let controller_context = Arc::new(ControllerContext {
        context: Arc::clone(context),
        objects: controller.store(),
        turns: Turns::default(),
        deferrals: Arc::clone(deferrals),
    });
    controller
        .run(reconcile_in_turn::<K>, error_policy::<K>, controller_context)
        .for_each(async |_| ())
        .await;
}

fn error_policy<K: Declared>(
    object: Arc<Guarded<K>>,
    error: &Error,
    controller_context: Arc<ControllerContext<K>>,
) -> Action {
    let (kind, name, namespace) = (K::kind(&()), object.name_any(), object.namespace());
    controller_context.context.metrics.failed(&kind);
    warn!(%error, %kind, namespace, name, "reconciliation failed");
    let conditions = object.0.as_ref().ok().and_then(K::declared_status).map(|status| &*status.conditions);
    // Objects that fail together should not all try again at the same moment.
    let spread = Duration::from_millis(name.bytes().map(u64::from).sum::<u64>() * 37 % 2000);
    let so_since = status::progressing_for(conditions.unwrap_or_default(), Timestamp::now());
    Action::requeue(error.retry(so_since).max(Duration::from_secs(2)) + spread)
}

async fn reconcile_in_turn<K: Declared>(
    object: Arc<Guarded<K>>,
    controller_context: Arc<ControllerContext<K>>,
) -> Result<Action, Error> {
    let from = &*object.namespace().unwrap_or_default();
    // Objects without a grant share their turns. A namespace could otherwise get any number by inventing clusters.
    let has_grant = |(namespace, name): &(&str, &str)| {
        controller_context.context.cached_grant(namespace, name, from).is_some()
    };
    let cluster = object.0.as_ref().ok().map(K::cluster).filter(has_grant).unwrap_or_default();
    let _turn = controller_context.turns.wait(cluster, from).await;
    // Thousands of objects can wait for their turn, so the large future is allocated only now.
    Box::pin(reconcile(object, controller_context)).await
}

/// Checks one object, corrects the broker, and reports the result.
pub async fn reconcile<K: Declared>(
    object: Arc<Guarded<K>>,
    controller_context: Arc<ControllerContext<K>>,
) -> Result<Action, Error> {
    let context = &*controller_context.context;
    let _timer = context.metrics.reconciled(&K::kind(&()));
    if let Ok(object) = &object.0
        && let Some(action) = check_cached(context, object).await
    {
        return Ok(action);
    }
    let Some(found) = live::read(context, &object).await? else { return Ok(Action::await_change()) };
    let before = found.status();
    let object = match found.object {
        Ok(object) => object,
        Err(error) => return unreadable(context, &*object, found.metadata, &before, error).await,
    };
    let (namespace, cluster) = object.cluster();
    let grant = match context.grant(namespace, cluster, object.own_namespace()).await? {
        Ok(grant) => grant,
        // A change of the cluster wakes the object.
        Err(refusal) => {
            return release(context, &object, before, refusal).await.map(|()| Action::await_change());
        }
    };
    let object = &*match within(&grant, &object) {
        Ok(confined) => confined,
        // The grant is from the cache, which may lag behind the change that has woken the object.
        Err(refusal) => {
            return release(context, &object, before, refusal)
                .await
                .map(|()| Action::requeue(resync::next()));
        }
    };
    if object.meta().deletion_timestamp.is_some() {
        return deletion::clean_up(&controller_context, object).await;
    }
    finalizers::add_finalizer(context, object).await?;
    let mut status = before.clone();
    let generation = object.meta().generation.unwrap_or_default();
    quotas::set_condition(
        &mut status.conditions,
        &before.conditions,
        reached_quotas(context, &grant, object),
        generation,
    );
    let outcome = apply_spec(&controller_context, object, &grant, &mut status).await;
    report(context, object, &before, status, outcome).await
}

/// Describes the reached quotas of the virtual host of a tenant's object.
/// A user has those of all the tenant's virtual hosts.
fn reached_quotas(context: &Context, grant: &Grant, object: &impl Declared) -> Option<String> {
    let (Grant::Tenant(tenant), (own, _)) = (grant, object.name_in_broker()) else { return None };
    context.read_cluster(object.cluster(), |cluster| {
        quotas::describe(cluster.status.as_ref()?, |vhost| {
            tenant.has_vhost(vhost) && (own.is_empty() || own == vhost)
        })
    })
}

/// Checks an object by cached data only. Most checks find no change, and this way they need no request to the API
/// server.
async fn check_cached<K: Declared>(context: &Context, object: &K) -> Option<Action> {
    let (meta, (namespace, cluster)) = (object.meta(), object.cluster());
    let status = object.declared_status()?;
    let generation = meta.generation.unwrap_or_default();
    if budget::is_abridged(object) {
        let refusal = Health::from(&context.budget.check(object).err()?);
        let is_reported =
            status.observed_generation == generation && status::matches(&status.conditions, &refusal);
        return (is_reported && meta.deletion_timestamp.is_none()).then(|| Action::requeue(resync::next()));
    }
    let grant = context.cached_grant(namespace, cluster, object.own_namespace())?;
    let object = &*within(&grant, object).ok()?;
    if meta.deletion_timestamp.is_some()
        || !finalizers::has_finalizer(object)
        || matches!(&grant, Grant::Tenant(tenant) if object.check_references(tenant).is_err())
        || quotas::condition(&status.conditions).map(|it| &it.message)
            != reached_quotas(context, &grant, object).as_ref()
    {
        return None;
    }
    if context.is_down(namespace, cluster) {
        let error = Error::BrokerDown(cluster.into());
        let is_reported = status.observed_generation == generation
            && status::matches(&status.conditions, &Health::from(&error));
        return is_reported.then(|| wait_for_broker(object, &error));
    }
    if !status::is_ready(&status.conditions, generation) {
        return None;
    }
    match is_up_to_date(context, object, status).await {
        Ok(true) => Some(Action::requeue(resync::next())),
        Err(error) if error.is_broker_unavailable() => Some(wait_for_broker(object, &error)),
        Ok(false) | Err(_) => None,
    }
}

async fn is_up_to_date<K: Declared>(
    context: &Context,
    object: &K,
    status: &DeclaredStatus,
) -> Result<bool, Error> {
    let (namespace, cluster) = object.cluster();
    let broker = context.brokers.get(namespace, cluster).await?;
    let outcome = async {
        Ok(object
            .is_up_to_date(&BrokerAccess { context, broker: &broker, gate: &|| Err(Error::Deferred) })
            .await?
            && object.mark().cached(&broker).await?.is_none_or(|is_marked| is_marked == status.created)
            && object.warnings(&broker, status).await? == status.warnings)
    }
    .await;
    context.brokers.forget_after(namespace, cluster, &outcome).await;
    outcome
}

/// Waits for a broker that is away. The cluster's status reports this, and its objects do so only if it lasts.
/// When the broker is back, the cluster's status changes, which wakes them.
fn wait_for_broker<K: Declared>(object: &K, error: &Error) -> Action {
    debug!(%error, name = object.name_any(), "the broker is unavailable");
    Action::requeue(Duration::from_secs(5))
}

/// Makes the broker match the spec, and returns whether anything changed.
async fn apply_spec<K: Declared>(
    controller_context: &ControllerContext<K>,
    object: &K,
    grant: &Grant,
    status: &mut DeclaredStatus,
) -> Result<bool, Error> {
    let context = &*controller_context.context;
    let (namespace, cluster) = object.cluster();
    if let Grant::Tenant(tenant) = grant {
        object.check_references(tenant)?;
    }
    if context.is_down(namespace, cluster) {
        return Err(Error::BrokerDown(cluster.into()));
    }
    refuse_duplicate(controller_context, object)?;
    let broker = context.brokers.get(namespace, cluster).await?;
    let outcome = async {
        if let Grant::Tenant(tenant) = grant {
            quotas::require_limits(&broker.client, tenant).await?;
        }
        check_claim(&broker, object).await?;
        let gate = &|| controller_context.deferrals.check(context, object);
        let changed = object.apply(&BrokerAccess { context, broker: &broker, gate }, status).await?;
        let warnings = object.warnings(&broker, status).await?;
        for warning in
            warnings.iter().filter(|warning| !status.warnings.contains(warning)).take(MAX_WARNING_EVENTS)
        {
            events::publish(&context.client, object, EventType::Warning, "Suspicious", warning).await;
        }
        status.warnings = warnings;
        Ok(changed)
    }
    .await;
    context.brokers.forget_after(namespace, cluster, &outcome).await;
    outcome
}

/// Refuses an object if an older one declares the same thing in the broker. They would undo each other's changes for ever.
fn refuse_duplicate<K: Declared>(controller_context: &ControllerContext<K>, object: &K) -> Result<(), Error> {
    let Some((older, true)) = rival(controller_context, object) else { return Ok(()) };
    let (_, name) = object.name_in_broker();
    Err(Error::AlreadyExists(format!(
        "'{name}' is already declared by {} '{}' in namespace '{}'",
        K::kind(&()),
        older.name_any(),
        older.own_namespace()
    )))
}

/// Writes the status of an object if it has changed, and returns when to check it again.
async fn report<K: Declared>(
    context: &Context,
    object: &K,
    before: &DeclaredStatus,
    status: DeclaredStatus,
    outcome: Result<bool, Error>,
) -> Result<Action, Error> {
    let outcome = match outcome {
        // If the API server does not answer, the state is assumed to be as before.
        Err(error @ Error::Kubernetes(_)) => return Err(error),
        outcome => outcome,
    };
    let generation = object.meta().generation.unwrap_or_default();
    let was_ready = status::is_ready(&before.conditions, generation);
    let nothing_new = status == *before && status::is_known(&before.conditions, generation);
    let health = match &outcome {
        Ok(_) => Health::ready(object.ready_message(&status)),
        Err(error) if nothing_new && error.is_broker_unavailable() => {
            return Ok(wait_for_broker(object, error));
        }
        Err(error @ Error::BridgeFailing { .. })
            if status::degraded_for(&before.conditions, Timestamp::now()) < BRIDGE_STALLS_AFTER =>
        {
            Health { rollout: Rollout::Pending, ..Health::from(error) }
        }
        Err(error) => Health::from(error),
    };
    let is_same_password = status.binding == before.binding;
    let conditions = status_update::write(context, object, generation, before, status, &health).await?;
    let is_told = status::matches(&before.conditions, &health);
    if is_told && was_ready && matches!(outcome, Ok(true)) && is_same_password {
        let note = "restored the object in the broker, because it was missing or differed from the spec";
        events::publish(&context.client, object, EventType::Normal, "Restored", note).await;
    }
    Ok(match &outcome {
        Ok(_) => Action::requeue(resync::next()),
        Err(error) if error.is_temporary() => {
            Action::requeue(error.retry(status::progressing_for(&conditions, Timestamp::now())))
        }
        Err(_) => Action::requeue(resync::next()),
    })
}

/// Handles an object whose cluster does not exist or does not accept it. Its deletion changes nothing in the broker.
async fn release<K: Declared>(
    context: &Context,
    object: &K,
    before: DeclaredStatus,
    refusal: Error,
) -> Result<(), Error> {
    finalizers::remove_finalizer(context, object).await?;
    if object.meta().deletion_timestamp.is_none() {
        let status = DeclaredStatus { conditions: Vec::new(), ..before.clone() };
        report(context, object, &before, status, Err(refusal)).await?;
    }
    Ok(())
}

/// Reports that an object does not fit its kind or its memory budget. Its deletion changes nothing in the broker.
async fn unreadable<K: Declared>(
    context: &Context,
    object: &Guarded<K>,
    metadata: ObjectMeta,
    before: &DeclaredStatus,
    error: Error,
) -> Result<Action, Error> {
    if metadata.deletion_timestamp.is_some() {
        finalizers::remove_finalizer(context, object).await?;
        return Ok(Action::await_change());
    }
    let health = Health::from(&error);
    let generation = metadata.generation.unwrap_or_default();
    status_update::write(context, object, generation, before, before.clone(), &health).await?;
    // No event announces that the budget has room again.
    Ok(if budget::is_abridged(object) { Action::requeue(resync::next()) } else { Action::await_change() })
}

#[cfg(test)]
mod tests;
