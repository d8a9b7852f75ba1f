//! What a kind of resource provides to the generic controller.

use crate::brokers::Broker;
use crate::context::{Context, Grant};
use crate::controllers::common::Watched;
use crate::controllers::objects::ownership::Mark;
use crate::controllers::objects::preview::Gate;
use crate::controllers::tenants::confinement;
use crate::crd::{ClusterRef, DataDeletionPolicy, DeclaredStatus, Tenant};
use crate::error::Error;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::future::Future;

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

/// The order of deferred steps. A policy is written before those that it overrides, and is deleted after them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    PolicyWrite(Reverse<i32>),
    Unbind,
    PolicyDeletion(i32),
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
