//! Bindings that only observe: their queues get a copy of each matching message, but they do not count as routes.
//!
//! An exchange keeps them in a router of their own, so they cannot influence the choice among its other bindings.

use super::{BindingRecord, Bindings, Topology};
use crate::ids::QueueId;
use crate::refusal::{BadBinding, Refusal};
use crate::router::{Matches, Routable, Router, Target};
use crate::settings::{Binding, Destination, ExchangeKind, ExchangeSettings};
use crate::value::Value;
use std::sync::Arc;

/// The binding argument that makes a binding an observer if it is `true`.
pub const OBSERVE_ARGUMENT: &str = "x-fairlead-observe";

impl Binding {
    /// Whether this binding only observes.
    #[must_use]
    pub fn observes(&self) -> bool {
        matches!(self.destination, Destination::Queue(_))
            && self
                .arguments
                .iter()
                .any(|(name, value)| name == OBSERVE_ARGUMENT && *value == Value::Boolean(true))
    }

    /// Refuses a binding that looks like an observer but would route.
    pub(super) fn check_observe_argument(&self) -> Result<(), Refusal> {
        if !self.observes() && self.arguments.iter().any(|(name, _)| name == OBSERVE_ARGUMENT) {
            return Err(Refusal::BadBinding(BadBinding::Observer));
        }
        Ok(())
    }
}

/// The observing bindings of one exchange, in the form of ordinary bindings.
#[derive(Clone, Debug)]
pub(super) struct Observers {
    pub(super) bindings: Bindings,
    router: Router,
}

impl Observers {
    pub(super) fn new(settings: &ExchangeSettings) -> Observers {
        let router = match settings.kind {
            ExchangeKind::Direct
            | ExchangeKind::Fanout
            | ExchangeKind::Topic
            | ExchangeKind::Headers
            | ExchangeKind::JmsTopic => Router::new(settings),
            // These types choose one binding, but every observer needs a copy.
            ExchangeKind::ConsistentHash | ExchangeKind::ModulusHash | ExchangeKind::Random => {
                Router::Fanout(Default::default())
            }
        };
        Observers { bindings: Bindings::new_sync(), router }
    }

    pub(super) fn insert(&mut self, binding: &BindingRecord) {
        // A headers exchange must not look for the argument in messages.
        let arguments =
            binding.arguments.iter().filter(|(name, _)| name != OBSERVE_ARGUMENT).cloned().collect();
        let binding = Arc::new(BindingRecord { arguments, observes: false, ..binding.clone() });
        self.router.insert(&binding);
        self.bindings.insert_mut(binding);
    }

    pub(super) fn remove(&mut self, binding: &BindingRecord) {
        let Some(stored) = self.bindings.get(binding) else { return };
        self.router.remove(stored);
        self.bindings.remove_mut(binding);
    }

    /// Adds the observers of a message to `queues`, and returns the number of steps. The observers of all exchanges
    /// share a step limit of their own, so that they cannot make a publish fail.
    #[cold]
    pub(super) fn find(all: &[&Observers], message: &Routable<'_>, queues: &mut Vec<QueueId>) -> u64 {
        let mut matches = Matches::new(queues);
        for observers in all {
            observers.router.route("", &observers.bindings, message, &mut matches);
        }
        matches.steps()
    }
}

impl Topology {
    /// Whether a queue has bindings, and all of them only observe.
    #[must_use]
    pub fn only_observes(&self, queue: QueueId) -> bool {
        let target = Target::Queue(queue);
        // The first source answers the question for an ordinary queue, however many bindings it has.
        let first = self.incoming.range((target.clone(), Arc::<str>::default())..).next();
        first.is_some_and(|((found, source), _)| {
            *found == target && self.exchanges.get(source).is_some_and(|it| it.observers.is_some())
        }) && self.sources_of(&target).iter().filter_map(|source| self.exchanges.get(source)).all(
            |exchange| {
                let bindings = exchange
                    .bindings
                    .range::<BindingRecord, _>(BindingRecord::first_of(&exchange.name, &target)..);
                bindings.take_while(|it| it.target == target).all(|it| it.observes)
            },
        )
    }
}
