//! Defers a step that can lose messages until the rest of its deployment has been applied.
//!
//! Kubernetes delivers the resources of one apply separately and in any order, so the broker could pass through a state
//! that loses messages although neither the old nor the new manifests do. Nothing marks the end of an apply. A step
//! therefore waits until its siblings, the resources of the same virtual host, have stopped changing and are applied.
//!
//! A deferred resource has completed its harmless steps, and delays only those of a later [`Rank`], so there is no cycle.

use super::kind::{Declared, Rank, within};
use crate::context::{Context, Guarded};
use crate::controllers::common::finalizers::has_finalizer;
use crate::error::Error;
use crate::status;
use kube::ResourceExt;
use kube::runtime::reflector::Store;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long no sibling must have changed.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// The longest wait for siblings, which may never become ready. It exceeds their longest retry interval.
const SIBLING_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for an earlier rank. It is longer, so that steps that time out together keep their order.
const RANK_TIMEOUT: Duration = Duration::from_mins(1);
/// How long the waiting steps of a virtual host share one scan. A scan for each step would take quadratic time.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// A step that has not been retried for this long is complete or abandoned.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// The namespace and name of a BrokerCluster, and one of its virtual hosts.
type Host = (String, String, String);

/// The state of the resources of one virtual host at one time.
struct Siblings {
    scanned: Instant,
    /// The sum of the generations, which changes with every new or edited spec.
    generations: i64,
    /// The UIDs of up to two resources that are not applied, because one of them may be the one that asks.
    unapplied: Vec<String>,
    /// The lowest rank of a deferred step.
    earliest_rank: Option<Rank>,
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

    fn update(&mut self, uid: &str, rank: Rank, siblings: &Siblings, now: Instant) {
        if self.generations != siblings.generations {
            (self.generations, self.quiet_since) = (siblings.generations, now);
        }
        let is_quiet = siblings.scanned.saturating_duration_since(self.quiet_since) >= QUIET_PERIOD;
        self.is_over = if siblings.earliest_rank.is_some_and(|earliest| earliest < rank) {
            now - self.began >= RANK_TIMEOUT
        } else {
            (is_quiet && siblings.unapplied.iter().all(|it| it == uid)) || now - self.began >= SIBLING_TIMEOUT
        };
    }
}

type Scan = Box<dyn Fn(&Context, &Host, &mut Siblings) + Send + Sync>;

/// The deferred steps of all controllers. After a restart of the operator, each wait begins again.
#[derive(Default)]
pub struct Deferrals {
    kinds: Vec<Scan>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The key is the resource's UID and generation.
    waits: HashMap<(String, i64), Wait>,
    scans: HashMap<Host, Siblings>,
}

impl State {
    /// Adds an attempt of a step, and returns whether it may proceed. `scan` runs unless there is a recent result.
    fn check(
        &mut self,
        (uid, generation): (String, i64),
        (host, rank): (Host, Rank),
        now: Instant,
        scan: impl FnOnce(&Host, &mut Siblings),
    ) -> bool {
        let is_recent = |siblings: &Siblings| now - siblings.scanned < SCAN_INTERVAL;
        if !self.scans.get(&host).is_some_and(is_recent) {
            self.scans.retain(|_, siblings| is_recent(siblings));
            self.waits.retain(|_, wait| now - wait.checked < FORGET_AFTER);
        }
        let wait = self.waits.entry((uid.clone(), generation)).or_insert_with(|| Wait::new(now));
        wait.checked = now;
        if !wait.is_over {
            let siblings = self.scans.entry(host).or_insert_with_key(|host| {
                let mut siblings =
                    Siblings { scanned: now, generations: 0, unapplied: Vec::new(), earliest_rank: None };
                scan(host, &mut siblings);
                siblings
            });
            wait.update(&uid, rank, siblings, now);
        }
        wait.is_over
    }
}

impl Deferrals {
    /// Adds a kind whose resources count as siblings.
    pub fn with<K: Declared>(mut self, store: Store<Guarded<K>>) -> Self {
        self.kinds.push(Box::new(move |context, host, siblings| {
            for other in store.state().iter().filter_map(|it| it.0.as_ref().ok()) {
                if belongs_to(context, host, other) {
                    siblings.add(other);
                }
            }
        }));
        self
    }

    /// The `Gate` of a resource. The first call for a generation starts the wait.
    pub fn check<K: Declared>(&self, context: &Context, object: &K) -> Result<(), Error> {
        let key = (object.uid().unwrap_or_default(), object.meta().generation.unwrap_or_default());
        let (namespace, cluster) = object.cluster();
        let host = (namespace.to_owned(), cluster.to_owned(), object.name_in_broker().0.to_owned());
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let may_proceed = state.check(key, (host, object.rank()), Instant::now(), |host, siblings| {
            self.kinds.iter().for_each(|scan| scan(context, host, siblings));
        });
        if may_proceed { Ok(()) } else { Err(Error::Deferred) }
    }
}

/// A namespace that may not use the virtual host must not delay its changes.
fn belongs_to<K: Declared>(context: &Context, (namespace, cluster, vhost): &Host, resource: &K) -> bool {
    resource.cluster() == (namespace, cluster)
        && resource.name_in_broker().0 == vhost
        && context
            .cached_grant(namespace, cluster, resource.own_namespace())
            .is_some_and(|grant| within(&grant, resource).is_ok())
}

impl Siblings {
    fn add<K: Declared>(&mut self, other: &K) {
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
            self.earliest_rank = self.earliest_rank.into_iter().chain([other.rank()]).min();
        } else if !status::is_known(conditions, generation) && self.unapplied.len() < 2 {
            self.unapplied.extend(other.uid());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cmp::Reverse;

    fn check(state: &mut State, uid: &str, now: Instant, scan: impl FnOnce(&mut Siblings)) -> bool {
        state.check((uid.into(), 1), (Host::default(), Rank::Unbind), now, |_, siblings| scan(siblings))
    }

    /// The whole seconds until the step of `own` may proceed, if each scan finds the same.
    fn seconds_waited(scan: impl Fn(&mut Siblings)) -> u64 {
        let (mut state, start) = (State::default(), Instant::now());
        (0..100).find(|it| check(&mut state, "own", start + Duration::from_secs(*it), &scan)).unwrap()
    }

    #[test]
    fn a_step_waits_for_other_resources_and_earlier_ranks_but_not_for_itself() {
        assert_eq!(seconds_waited(|it| it.unapplied = vec!["own".into()]), QUIET_PERIOD.as_secs());
        assert_eq!(seconds_waited(|it| it.earliest_rank = Some(Rank::Unbind)), QUIET_PERIOD.as_secs());
        let both = || vec!["own".into(), "other".into()];
        assert_eq!(seconds_waited(|it| it.unapplied = both()), SIBLING_TIMEOUT.as_secs());
        let earlier = Some(Rank::PolicyWrite(Reverse(0)));
        assert_eq!(seconds_waited(|it| it.earliest_rank = earlier), RANK_TIMEOUT.as_secs());
    }

    #[test]
    fn waiting_steps_share_a_scan() {
        let (mut state, start, mut scans) = (State::default(), Instant::now(), 0);
        for (now, may_proceed) in [(start, false), (start + QUIET_PERIOD, true)] {
            for uid in 0..1000 {
                assert_eq!(check(&mut state, &uid.to_string(), now, |_| scans += 1), may_proceed);
            }
        }
        assert_eq!(scans, 2);
    }

    #[test]
    fn a_scan_from_before_the_end_of_the_quiet_period_does_not_end_a_wait() {
        let (mut state, start) = (State::default(), Instant::now());
        assert!(!check(&mut state, "own", start, |_| ()));
        assert!(!check(&mut state, "other", start + (QUIET_PERIOD - SCAN_INTERVAL / 2), |_| ()));
        assert!(!check(&mut state, "own", start + QUIET_PERIOD, |_| ()));
    }
}
