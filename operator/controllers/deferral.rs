//! Defers a step that can lose messages until the rest of its deployment has been applied.
//!
//! Kubernetes delivers the resources of one apply separately and in any order, so the broker could pass through a state
//! that loses messages although neither the old nor the new manifests do. Nothing marks the end of an apply. A step
//! therefore waits until its siblings, the resources of the same virtual host, have stopped changing and are applied.
//!
//! A deferred resource has completed its harmless steps, and delays only those of a later [`Rank`], so there is no cycle.

use super::declared::{Declared, within};
use super::finalizers::has_finalizer;
use crate::context::{Context, Guarded};
use crate::error::Error;
use crate::status;
use kube::ResourceExt;
use kube::runtime::reflector::Store;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long no sibling must have changed.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// The longest wait for siblings, which may never become ready. It exceeds their longest retry interval.
const SIBLING_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for an earlier rank. It is longer, so that steps that time out together keep their order.
const RANK_TIMEOUT: Duration = Duration::from_mins(1);
/// A step that has not been retried for this long is complete or abandoned.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// Fails with `Error::Deferred` while a resource must not take a step that can lose messages.
pub type Gate<'a> = &'a (dyn Fn() -> Result<(), Error> + Sync);

/// The order of deferred steps. A policy is written before those that it overrides, and is deleted after them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    PolicyWrite(Reverse<i32>),
    Unbind,
    PolicyDeletion(i32),
}

/// The state of the resources of one virtual host.
#[derive(Default)]
struct Siblings {
    /// The sum of the generations, which changes with every new or edited spec.
    generations: i64,
    has_unapplied: bool,
    has_earlier_rank: bool,
}

/// The resource that is about to take a step.
struct Step<'a> {
    uid: Option<&'a str>,
    cluster: (&'a str, &'a str),
    vhost: &'a str,
    rank: Rank,
}

struct Wait {
    began: Instant,
    checked: Instant,
    quiet_since: Instant,
    generations: i64,
    /// It stays set, so that a step that then waits for a queue to drain keeps reporting that reason.
    is_over: bool,
}

impl Wait {
    fn new(now: Instant) -> Self {
        Self { began: now, checked: now, quiet_since: now, generations: 0, is_over: false }
    }

    fn update(&mut self, siblings: &Siblings, now: Instant) {
        if self.generations != siblings.generations {
            (self.generations, self.quiet_since) = (siblings.generations, now);
        }
        let is_settled = !siblings.has_unapplied && now - self.quiet_since >= QUIET_PERIOD;
        self.is_over = if siblings.has_earlier_rank {
            now - self.began >= RANK_TIMEOUT
        } else {
            is_settled || now - self.began >= SIBLING_TIMEOUT
        };
    }
}

type Scan = Box<dyn Fn(&Context, &Step<'_>, &mut Siblings) + Send + Sync>;

/// The deferred steps of all controllers. After a restart of the operator, each wait begins again.
#[derive(Default)]
pub struct Deferrals {
    kinds: Vec<Scan>,
    /// The key is the resource's UID and generation.
    waits: Mutex<HashMap<(String, i64), Wait>>,
}

impl Deferrals {
    /// Adds a kind whose resources count as siblings.
    pub fn with<K: Declared>(mut self, store: Store<Guarded<K>>) -> Self {
        self.kinds.push(Box::new(move |context, step, siblings| {
            for other in store.state().iter().filter_map(|it| it.0.as_ref().ok()) {
                if is_sibling(context, step, other) {
                    siblings.add(other, step.rank);
                }
            }
        }));
        self
    }

    /// The [`Gate`] of a resource. The first call for a generation starts the wait.
    pub fn check<K: Declared>(&self, context: &Context, object: &K) -> Result<(), Error> {
        let mut waits = self.waits.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        waits.retain(|_, wait| now - wait.checked < FORGET_AFTER);
        let key = (object.uid().unwrap_or_default(), object.meta().generation.unwrap_or_default());
        let wait = waits.entry(key).or_insert_with(|| Wait::new(now));
        wait.checked = now;
        if !wait.is_over {
            let step = Step {
                uid: object.meta().uid.as_deref(),
                cluster: object.cluster(),
                vhost: object.name_in_broker().0,
                rank: object.rank(),
            };
            let mut siblings = Siblings::default();
            for scan in &self.kinds {
                scan(context, &step, &mut siblings);
            }
            wait.update(&siblings, now);
        }
        if wait.is_over { Ok(()) } else { Err(Error::Deferred) }
    }
}

/// A namespace that may not use the virtual host must not delay its changes.
fn is_sibling<K: Declared>(context: &Context, step: &Step<'_>, other: &K) -> bool {
    let (namespace, cluster) = step.cluster;
    other.cluster() == step.cluster
        && other.name_in_broker().0 == step.vhost
        && other.meta().uid.as_deref() != step.uid
        && context
            .cached_grant(namespace, cluster, other.own_namespace())
            .is_some_and(|grant| within(&grant, other).is_ok())
}

impl Siblings {
    fn add<K: Declared>(&mut self, other: &K, rank: Rank) {
        let generation = other.meta().generation.unwrap_or_default();
        // The end of a deletion must not restart the quiet period of the other deletions.
        if other.meta().deletion_timestamp.is_none() {
            self.generations = self.generations.wrapping_add(generation);
        } else if !has_finalizer(other) {
            return;
        }
        let current = other.declared_status().filter(|it| it.observed_generation == generation);
        let conditions = current.map(|it| &*it.conditions).unwrap_or_default();
        if conditions.iter().any(|it| it.reason == Error::Deferred.reason()) {
            self.has_earlier_rank |= other.rank() < rank;
        } else {
            self.has_unapplied |= !status::is_known(conditions, generation);
        }
    }
}
