//! The generic controller for resources that declare an object in a broker. It checks that the BrokerCluster
//! exists, compares the broker's object with the spec, and corrects any difference.

use super::deferral::{Deferrals, Gate, Rank};
use super::ownership::Mark;
use super::tenants::{self, confinement, quotas};
use super::turns::Turns;
use super::watched::Watched;
use super::{Stop, finalizers, live, reports, resync, watched};
use crate::brokers::Broker;
use crate::context::{Context, Grant, Guarded};
use crate::crd::{BrokerCluster, ClusterRef, DataDeletionPolicy, DeclaredStatus, Tenant};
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

use std::borrow::Cow;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, warn};

/// The most warnings about one object that become events at a time.
const MAX_WARNING_EVENTS: usize = 10;
/// How long a bridge may fail before that fails a deployment, which may still be creating its queues or its remote broker.
const BRIDGE_STALLS_AFTER: Duration = Duration::from_mins(2);

/// The usual message of the conditions of a ready object.
pub const MATCHES_SPEC: &str = "the object in the broker matches the spec";

/// A kind whose objects exist in a broker.
pub trait Declared: Watched {
    /// Whether the objects have credentials or rights that may reach beyond one virtual host.
    const HAS_OWN_RIGHTS: bool = false;

    /// The reference to the cluster whose broker has the object.
    fn cluster_ref(&self) -> &ClusterRef;

    /// The namespace and the name of that cluster.
    fn cluster(&self) -> (&str, &str) {
        let ClusterRef { name, namespace } = self.cluster_ref();
        (namespace.as_deref().unwrap_or(self.own_namespace()), name)
    }

    /// The namespace of the resource.
    fn own_namespace(&self) -> &str {
        self.meta().namespace.as_deref().unwrap_or_default()
    }

    /// The object's virtual host, if it has one, and its name in the broker.
    fn name_in_broker(&self) -> (&str, &str);

    /// The resource as it applies to a tenant. This checks the immutable fields that identify the object, so the broker is
    /// never asked about a refused one.
    fn confine(&self, tenant: &Tenant) -> Result<Cow<'_, Self>, Error> {
        confinement::check_vhost(tenant, "spec.vhost", self.name_in_broker().0).map(|()| Cow::Borrowed(self))
    }

    /// Checks the other fields for a tenant. An object that an earlier spec has created can still be deleted.
    fn check_references(&self, _: &Tenant) -> Result<(), Error> {
        Ok(())
    }

    /// Whether the object belongs to a tenant's namespace, and never passes to or from another one.
    fn is_private(&self) -> bool {
        false
    }

    /// The status that was last written.
    fn declared_status(&self) -> Option<&DeclaredStatus>;

    /// What happens in the broker when the object is deleted.
    fn deletion(&self) -> DataDeletionPolicy;

    /// The message of the conditions while the object is ready.
    fn ready_message(&self, _: &DeclaredStatus) -> String {
        MATCHES_SPEC.into()
    }

    /// Whether the object in the broker matches the spec, according to the cached lists.
    fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> impl Future<Output = Result<bool, Error>> + Send;

    /// Makes the broker match the spec. Returns whether anything changed.
    fn apply(
        &self,
        access: &BrokerAccess<'_>,
        status: &mut DeclaredStatus,
    ) -> impl Future<Output = Result<bool, Error>> + Send;

    /// What is accepted, but is probably not meant so.
    fn warnings(
        &self,
        _: &Broker,
        _: &DeclaredStatus,
    ) -> impl Future<Output = Result<Vec<String>, Error>> + Send {
        async { Ok(Vec::new()) }
    }

    /// The mark that says that the operator has created it.
    fn mark(&self) -> Mark {
        Mark::new(&Self::plural(&()), self.name_in_broker())
            .of_tenant(self.is_private().then(|| self.own_namespace()))
    }

    /// The position of this resource among those with a deferred step.
    fn rank(&self) -> Rank {
        Rank::Unbind
    }

    /// Whether `remove` could lose messages if it preceded other changes of the same deployment.
    fn is_removal_risky(&self, _: &Broker, status: &DeclaredStatus) -> impl Future<Output = bool> + Send {
        std::future::ready(!status.bindings.is_empty())
    }

    /// Deletes from the broker what this object has created.
    fn remove(
        &self,
        broker: &Broker,
        status: &mut DeclaredStatus,
        if_empty: bool,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// Access to the broker that an object belongs to.
pub struct BrokerAccess<'a> {
    /// What all controllers share.
    pub context: &'a Context,

    /// The cluster's broker.
    pub broker: &'a Broker,

    /// Must be passed before a step that can lose messages.
    pub gate: Gate<'a>,
}

/// What the controller of a kind needs.
pub struct ControllerContext<K: Declared> {
    /// What all controllers share.
    pub context: Arc<Context>,
    /// All objects of the kind.
    pub objects: Store<Guarded<K>>,
    /// Limits the objects that are handled at the same time.
    pub turns: Turns,
    /// The deferred steps of all kinds.
    pub deferrals: Arc<Deferrals>,
}

/// Creates a controller that also reacts to changes of clusters.
pub fn controller<K: Declared>(context: &Arc<Context>, stop: &Stop) -> Controller<Guarded<K>> {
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
pub(super) async fn reconcile<K: Declared>(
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
        return finalizers::clean_up(&controller_context, object).await;
    }
    finalizers::add_finalizer(context, object).await?;
    let mut status = before.clone();
    let generation = object.meta().generation.unwrap_or_default();
    quotas::set_condition(
        &mut status.conditions,
        &before.conditions,
        quotas::of_object(context, &grant, object),
        generation,
    );
    let outcome = apply_spec(&controller_context, object, &grant, &mut status).await;
    report(context, object, &before, status, outcome).await
}

/// The resource as it applies under a grant.
pub(super) fn within<'a, K: Declared>(grant: &Grant, object: &'a K) -> Result<Cow<'a, K>, Error> {
    match grant {
        Grant::Everything => Ok(Cow::Borrowed(object)),
        Grant::Tenant(tenant) => object.confine(tenant),
    }
}

/// Refuses an object with rights of its own if it would pass to or from a tenant.
pub(super) async fn check_claim<K: Declared>(broker: &Broker, object: &K) -> Result<(), Error> {
    if K::HAS_OWN_RIGHTS {
        object.mark().check_claim(&broker.client, object.own_namespace()).await
    } else {
        Ok(())
    }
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
            != quotas::of_object(context, &grant, object).as_ref()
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
            tenants::require_limits(&broker.client, tenant).await?;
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

/// The oldest of the other objects that declare the same thing in the broker, and whether it is older than `object`.
pub(super) fn rival<K: Declared>(controller_context: &ControllerContext<K>, object: &K) -> Option<(K, bool)> {
    let (ControllerContext { context, objects, .. }, (namespace, cluster)) =
        (controller_context, object.cluster());
    let age = |object: &K| {
        let meta = object.meta();
        (meta.creation_timestamp.as_ref().map(|time| time.0), meta.uid.clone())
    };
    let (vhost, name) = object.name_in_broker();
    // A namespace that may not use the object must not block it, nor inherit it.
    let competes = |other: &K| {
        let is_neighbour = other.own_namespace() == object.own_namespace();
        let Some(grant) = context.cached_grant(namespace, cluster, other.own_namespace()) else {
            return is_neighbour && other.name_in_broker() == (vhost, name);
        };
        within(&grant, other).is_ok_and(|other| {
            other.name_in_broker() == (vhost, name)
                && (is_neighbour || !(other.is_private() || object.is_private()))
        })
    };
    let all = objects.state();
    let rivals = all.iter().filter_map(|other| other.0.as_ref().ok()).filter(|other| {
        // The name of a tenant's user lacks its prefix here.
        other.name_in_broker().0 == vhost
            && name.ends_with(other.name_in_broker().1)
            && other.cluster() == object.cluster()
            && other.meta().deletion_timestamp.is_none()
            && (other.own_namespace(), &other.meta().name) != (object.own_namespace(), &object.meta().name)
            && competes(other)
    });
    rivals.min_by_key(|other| age(other)).map(|oldest| (oldest.clone(), age(oldest) < age(object)))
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
    let conditions = reports::declared(context, object, generation, before, status, &health).await?;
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
    reports::declared(context, object, generation, before, before.clone(), &health).await?;
    // No event announces that the budget has room again.
    Ok(if budget::is_abridged(object) { Action::requeue(resync::next()) } else { Action::await_change() })
}

#[cfg(test)]
mod tests;
