//! The state of one kind's controller, and the search in it for resources that declare the same object.

use super::deferral::Deferrals;
use super::kind::{Declared, within};
use super::turns::Turns;
use crate::context::{Context, Guarded};
use kube::runtime::reflector::Store;
use std::sync::Arc;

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
