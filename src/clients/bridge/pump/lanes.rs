//! Keeps one full queue from stopping the other subscribers of a local exchange.
//!
//! A refusal does not name its queue. The refused message is therefore sent to each of its queues through an outlet of
//! that queue's own, a lane, and only the full queue gets the retries. Later messages for a queue that is behind follow
//! through the lanes, which keeps their order.

use super::end::{Connector, Role};
use super::outlet::{Outcome, Outlet};
use super::{Job, open_link};
use crate::route::{Place, Source, Target};
use fairlead_engine::Broker;
use fairlead_kernel::{Message, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Context;

/// A message that needs more lanes is repeated for all its queues.
const MAX_LANES: usize = 1024;

/// A message that is in some lanes.
struct Split {
    message: Arc<Message>,
    /// The number of lanes that have no outcome for it yet.
    open: usize,
    stored_in: BTreeSet<Arc<str>>,
    /// Whether one of its queues was unbound or deleted, so that another may be responsible for it now.
    has_missed: bool,
}

pub(super) struct Lanes {
    broker: Arc<Broker>,
    job: Arc<Job>,
    connector: Arc<dyn Connector>,
    outlets: BTreeMap<Arc<str>, Outlet>,
    splits: BTreeMap<u64, Split>,
}

impl Lanes {
    pub(super) fn new(broker: Arc<Broker>, job: Arc<Job>, connector: Arc<dyn Connector>) -> Lanes {
        Lanes { broker, job, connector, outlets: BTreeMap::new(), splits: BTreeMap::new() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.splits.is_empty()
    }

    /// Takes a message that the target has refused. Returns false if it cannot be split.
    pub(super) fn take_refused(&mut self, number: u64, message: &Arc<Message>) -> bool {
        self.queues_of(message).is_some_and(|queues| self.split(number, message, queues))
    }

    /// Takes a new message if one of its queues is behind.
    pub(super) fn take_follower(&mut self, number: u64, message: &Arc<Message>) -> bool {
        if self.is_idle() {
            return false;
        }
        let queues = self.queues_of(message).unwrap_or_default();
        queues.iter().any(|queue| self.outlets.get(queue).is_some_and(|outlet| !outlet.is_idle()))
            && self.split(number, message, queues)
    }

    /// `None` unless the bridge copies to a local exchange. The messages of a source queue must not overtake each other.
    fn queues_of(&self, message: &Arc<Message>) -> Option<Vec<Arc<str>>> {
        let route = &self.job.route;
        match (&route.source, &route.to, &route.target) {
            (Source::Exchange(_), Place::Local(vhost), Target::Exchange { name: Some(name), .. })
                if !name.is_empty() =>
            {
                self.broker.bridging().queues_of(vhost, &Message::view(message), &self.job.skipped)
            }
            _ => None,
        }
    }

    fn split(&mut self, number: u64, message: &Arc<Message>, queues: Vec<Arc<str>>) -> bool {
        if self.outlets.len() + queues.len() > MAX_LANES {
            self.outlets.retain(|_, outlet| !outlet.is_idle());
        }
        let new = queues.iter().filter(|queue| !self.outlets.contains_key(*queue)).count();
        if queues.is_empty() || self.outlets.len() + new > MAX_LANES {
            return false;
        }
        self.splits.insert(
            number,
            Split {
                message: Arc::clone(message),
                open: queues.len(),
                stored_in: BTreeSet::new(),
                has_missed: false,
            },
        );
        for queue in queues {
            let outlet = self.outlets.entry(queue).or_insert_with_key(|queue| {
                let mut job = Job::clone(&self.job);
                job.skipped.only_queue = Some(Arc::clone(queue));
                Outlet::new(open_link(&self.broker, &Arc::new(job), &self.connector, Role::Target), None)
            });
            outlet.push(number, Arc::clone(message));
        }
        true
    }

    /// Appends the messages that all their queues have stored, and gives those that need a new route back to `target`.
    /// Returns whether anything has happened.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        target: &mut Outlet,
        outcomes: &mut Vec<(u64, Outcome)>,
    ) -> bool {
        let (mut parts, mut ended, mut is_busy) = (Vec::new(), Vec::new(), false);
        for (queue, outlet) in &mut self.outlets {
            is_busy |= outlet.poll(context, now, None, &mut parts) || !parts.is_empty();
            target.duplicates += std::mem::take(&mut outlet.duplicates);
            for (number, outcome) in parts.drain(..) {
                let Some(split) = self.splits.get_mut(&number) else { continue };
                split.open -= 1;
                split.has_missed |= outcome != Outcome::Stored;
                split.stored_in.extend((outcome == Outcome::Stored).then(|| Arc::clone(queue)));
                if split.open == 0 {
                    ended.extend(self.splits.remove_entry(&number));
                }
            }
        }
        for (number, split) in ended {
            let have_it = |queues: Vec<Arc<str>>| {
                !queues.is_empty() && queues.iter().all(|it| split.stored_in.contains(it))
            };
            if !split.has_missed || self.queues_of(&split.message).is_some_and(have_it) {
                outcomes.push((number, Outcome::Stored));
            } else {
                target.push(number, split.message);
            }
        }
        if self.is_idle() {
            self.outlets.clear();
        }
        is_busy
    }

    /// Why some messages wait.
    pub(super) fn problem(&self) -> Option<String> {
        self.outlets.iter().find_map(|(queue, outlet)| {
            let refusal =
                || format!("target: the queue '{queue}' is full or unavailable, or its disk has no room");
            outlet.link.error.clone().or_else(|| outlet.is_refusing().then(refusal))
        })
    }

    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        self.outlets.values().filter_map(|outlet| outlet.next_deadline(now)).min()
    }
}
