//! Routes a message through the exchanges of a snapshot.
//!
//! The exchange gives the targets of its matching bindings, or its alternate if no binding matches. Exchanges
//! among the targets are asked in turn, each once. The result is a list of queues, sorted and without
//! duplicates.

use super::observers::Observers;
use super::{ExchangeRecord, Topology};
use crate::delay::{EXCHANGE_DELAY, exchange_delay};
use crate::ids::QueueId;
use crate::refusal::{Bound, Refusal, Resource};
use crate::router::{Matches, Routable, STEPS_MAX};
use crate::settings::RESERVED_EXCHANGES;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The queues that a message goes to, sorted and each once. It is used again for the next message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    queues: Vec<QueueId>,
    observers: Vec<QueueId>,
    /// Why a delayed exchange has refused the last message, and the name of that exchange.
    refused: Option<Box<(String, Arc<str>)>>,
    /// Set while the broker itself publishes, because there is then no client to receive a refusal.
    is_internal: bool,
}

impl Targets {
    /// The queues.
    #[must_use]
    pub fn queues(&self) -> &[QueueId] {
        &self.queues
    }

    /// The further queues that get a copy, because their bindings observe an exchange on the route.
    #[must_use]
    pub fn observers(&self) -> &[QueueId] {
        &self.observers
    }

    /// Remove all queues, and keep the memory.
    pub fn clear(&mut self) {
        self.queues.clear();
        self.observers.clear();
    }
}

/// What is known of a routing answer besides its queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Routed {
    /// With this, the answer can be kept for its exchange and key. `None` if the answer depends on the
    /// message (headers, random choice, several keys) or on queues that come and go (the default exchange as
    /// an alternate), or if the exchange or an observer must see each message.
    pub memo: Option<RouteMemo>,
    /// The number of steps that routing took: see [`STEPS_MAX`].
    pub steps: u64,
    /// Whether the exchange [remembers](crate::extensions::ExchangeExtensions) messages.
    pub remembers: bool,
}

/// What [`Topology::memo_valid`] needs to check a kept answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteMemo {
    /// The version of the topology.
    topology: u64,
    dependency: Dependency,
}

/// What a kept answer depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dependency {
    /// The version of the exchange. It changes when an exchange that it leads to changes.
    Exchange(u64),
    /// The queue that the default exchange found for the key.
    Queue(Option<QueueId>),
}

impl Topology {
    /// Find the queues for a message that a client publishes to `exchange`, and add them to `targets`.
    ///
    /// # Errors
    /// `NotFound` if the exchange does not exist, `Internal` if clients cannot publish to it, `TooMany` if routing takes too
    /// many steps, `Invalid` if a delayed exchange refuses the message. `targets` does not change then.
    pub fn route(
        &self,
        exchange: &str,
        message: &Routable<'_>,
        targets: &mut Targets,
    ) -> Result<Routed, Refusal> {
        self.route_avoiding(exchange, message, None, targets)
    }

    /// Like [`Topology::route`], but does not follow bindings to the `avoided` exchanges.
    ///
    /// # Errors
    /// Those of [`Topology::route`].
    pub fn route_avoiding(
        &self,
        exchange: &str,
        message: &Routable<'_>,
        avoided: Option<&BTreeSet<String>>,
        targets: &mut Targets,
    ) -> Result<Routed, Refusal> {
        let found = self.check_publish(exchange)?;
        self.route_from(found, message, avoided, targets).ok_or_else(|| {
            match targets.refused.take().map(|it| *it) {
                Some((problem, exchange)) => {
                    Refusal::Invalid(format!("{problem}, for exchange '{exchange}'"))
                }
                None => Refusal::TooMany { bound: Bound::RoutingSteps, limit: STEPS_MAX },
            }
        })
    }

    /// Whether an exchange passes a message to its alternate exchange, because none of its own bindings matches.
    #[must_use]
    pub fn uses_alternate(&self, exchange: &str, message: &Routable<'_>) -> bool {
        self.exchanges.get(exchange).filter(|it| it.alternate().is_some()).is_some_and(|exchange| {
            let mut queues = Vec::new();
            let mut matches = Matches::new(&mut queues);
            exchange.router.route(&exchange.name, &exchange.bindings, message, &mut matches);
            !matches.matched
        })
    }

    /// The exchange, if clients may publish to it.
    ///
    /// # Errors
    /// `NotFound` if the exchange does not exist, `Internal` if clients cannot publish to it.
    pub fn check_publish(&self, exchange: &str) -> Result<&ExchangeRecord, Refusal> {
        match self.exchanges.get(exchange) {
            None => Err(Refusal::NotFound(Resource::Exchange, exchange.to_owned())),
            Some(found) if found.settings.internal => Err(Refusal::Internal(exchange.to_owned())),
            Some(found) => Ok(found),
        }
    }

    /// Find the queues for a message that the broker itself publishes, for example a dead letter. Such a
    /// message may go to an internal exchange. `None` if there is no such exchange, or routing takes too many
    /// steps.
    pub fn route_internally(
        &self,
        exchange: &str,
        message: &Routable<'_>,
        targets: &mut Targets,
    ) -> Option<Routed> {
        let found = self.exchanges.get(exchange)?;
        targets.is_internal = true;
        let routed = self.route_from(found, message, None, targets);
        targets.is_internal = false;
        routed
    }

    /// Like [`Topology::route_avoiding`], for an exchange that the caller has looked up in this snapshot. Returns
    /// `None` if routing takes too many steps, or a delayed exchange refuses the message.
    pub fn route_from(
        &self,
        first: &ExchangeRecord,
        message: &Routable<'_>,
        avoided: Option<&BTreeSet<String>>,
        targets: &mut Targets,
    ) -> Option<Routed> {
        let before = targets.queues.len();
        let dependency = if first.name.is_empty() {
            self.default_route(message, !targets.is_internal, &mut targets.queues);
            Dependency::Queue(
                message.keys.first().and_then(|key| self.queues.get(*key)).map(|queue| queue.id),
            )
        } else {
            Dependency::Exchange(first.version)
        };
        let mut matches = Matches::new(&mut targets.queues);
        let mut observed = Vec::new();
        if !first.name.is_empty() {
            let checks_delay = !targets.is_internal;
            targets.refused =
                self.walk(first, message, (avoided, checks_delay), &mut matches, &mut observed).err();
            if targets.refused.is_some() {
                targets.queues.truncate(before);
                return None;
            }
        }
        if matches.is_exhausted() {
            targets.queues.truncate(before);
            return None;
        }
        let mut steps = matches.steps();
        let remembers = first.settings.extensions.remembers();
        let stable = !matches.volatile && message.keys.len() == 1 && !remembers && observed.is_empty();
        if targets.queues.len() > 1 {
            targets.queues.sort_unstable();
            targets.queues.dedup();
        }
        if !observed.is_empty() {
            steps += Observers::find(&observed, message, &mut targets.observers);
            targets.observers.sort_unstable();
            targets.observers.dedup();
            targets.observers.retain(|queue| targets.queues.binary_search(queue).is_err());
        }
        let memo = stable.then_some(RouteMemo { topology: self.version, dependency });
        Some(Routed { memo, steps, remembers })
    }

    fn walk<'t>(
        &'t self,
        first: &'t ExchangeRecord,
        message: &Routable<'_>,
        (avoided, checks_delay): (Option<&BTreeSet<String>>, bool),
        matches: &mut Matches<'t, '_>,
        observed: &mut Vec<&'t Observers>,
    ) -> Result<(), Box<(String, Arc<str>)>> {
        let mut seen = BTreeSet::new();
        let mut exchange = first;
        loop {
            matches.matched = exchange.settings.extensions.is_delayed
                && self.hold(exchange, message, checks_delay, matches)?;
            if !matches.matched {
                if let Some(observers) = &exchange.observers {
                    observed.push(observers);
                }
                exchange.router.route(&exchange.name, &exchange.bindings, message, matches);
            }
            if matches.is_exhausted() {
                return Ok(());
            }
            if let Some(avoided) = avoided {
                matches.exchanges.retain(|name| !avoided.contains(*name));
            }
            if !matches.matched {
                matches.exchanges.extend(exchange.alternate());
            }
            if matches.exchanges.is_empty() {
                return Ok(());
            }
            seen.insert(&*exchange.name);
            loop {
                let Some(name) = matches.exchanges.pop() else { return Ok(()) };
                match self.exchanges.get(name) {
                    Some(_) if name.is_empty() => {
                        matches.volatile = true;
                        self.default_route(message, false, matches.queues);
                    }
                    Some(next) if !seen.contains(name) && !name.starts_with(RESERVED_EXCHANGES) => {
                        exchange = next;
                        break;
                    }
                    _ => {}
                }
            }
        }
    }

    /// Sends a message that asks for a delay to the holding queue of a delayed exchange. Returns whether it does.
    #[cold]
    fn hold(
        &self,
        exchange: &ExchangeRecord,
        message: &Routable<'_>,
        checks_delay: bool,
        matches: &mut Matches<'_, '_>,
    ) -> Result<bool, Box<(String, Arc<str>)>> {
        matches.volatile = true;
        let refuse = |problem: String| Box::new((problem, Arc::clone(&exchange.name)));
        let delay = exchange_delay(message.reader.header(message.head, EXCHANGE_DELAY));
        match delay {
            Ok(Some(_)) => {}
            Err(invalid) if checks_delay => return Err(refuse(invalid.to_string())),
            Ok(None) | Err(_) => return Ok(false),
        }
        let lost =
            || refuse("the holding queue was lost, and the next declaration creates a new one".to_owned());
        matches.queues.push(self.holding_queue(&exchange.name).ok_or_else(lost)?.id);
        Ok(true)
    }

    /// Route by the default exchange: to the queue whose name is the key.
    fn default_route(&self, message: &Routable<'_>, is_direct: bool, queues: &mut Vec<QueueId>) {
        let named = message.keys.iter().filter_map(|key| self.queues.get(*key));
        // The engine checks who publishes to a reserved queue, which it cannot do for a dead letter or an alternate.
        let named = named.filter(|queue| is_direct || queue.settings.reservation.is_none());
        // A holding queue would pass the message to its exchange, to which the publisher may have no access.
        queues
            .extend(named.filter(|queue| queue.settings.delayed_exchange().is_none()).map(|queue| queue.id));
    }

    /// The version of an exchange. It changes whenever an answer of the exchange, or of one that it leads to,
    /// may have changed. Two exchanges with the same name never have the same version.
    #[must_use]
    pub fn exchange_version(&self, name: &str) -> Option<u64> {
        self.exchanges.get(name).map(|exchange| exchange.version)
    }

    /// Whether an answer that was kept for `exchange` and `key` is still right. This takes at most one
    /// look-up, and none if the topology has not changed. A valid memo is updated, so that the look-up is not
    /// repeated.
    #[must_use]
    pub fn memo_valid(&self, exchange: &str, key: &str, memo: &mut RouteMemo) -> bool {
        if memo.topology == self.version {
            return true;
        }
        let valid = match memo.dependency {
            Dependency::Exchange(version) => self.exchange_version(exchange) == Some(version),
            Dependency::Queue(id) => self.queues.get(key).map(|queue| queue.id) == id,
        };
        if valid {
            memo.topology = self.version;
        }
        valid
    }
}
