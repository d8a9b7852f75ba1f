//! The topology's record of each exchange, queue and binding. These records are shared, and never change in
//! place.

use super::observers::Observers;
use crate::ids::{ConnectionId, QueueId};
use crate::refusal::{Refusal, Resource};
use crate::router::{Router, Target};
use crate::settings::{Binding, Destination, ExchangeSettings, Limits, MatchMode, QueueKind, QueueSettings};
use crate::value::Value;
use rpds::RedBlackTreeSetSync;
use std::cmp::Ordering;
use std::sync::Arc;

/// The bindings of one exchange, by target, key and identity.
pub(crate) type Bindings = RedBlackTreeSetSync<Arc<BindingRecord>>;

/// A queue as declared, with the effect of policies.
#[derive(Clone, Debug)]
pub struct QueueRecord {
    pub(super) id: QueueId,
    pub(super) name: Arc<str>,
    pub(super) settings: Arc<QueueSettings>,
    /// The names of the policy and the operator policy in force, if there is either.
    pub(super) policies: Option<Box<PolicyNames>>,
    /// The limits in force, if a policy changes the declared ones.
    pub(super) merged: Option<Arc<Limits>>,
}

/// The policies that apply to a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PolicyNames {
    pub(super) regular: Option<Arc<str>>,
    pub(super) operator: Option<Arc<str>>,
}

/// The operations that streams or holding queues do not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueUse {
    /// Consuming from the queue, binding it, changing it, deleting it, or naming it as the target of a move.
    Ordinary,
    /// Taking one message.
    Get,
    /// Dropping messages.
    Purge,
    /// Taking ready messages out of the queue.
    Move,
}

impl QueueRecord {
    /// Checks that this kind of queue allows an operation.
    ///
    /// # Errors
    /// `Forbidden` for a holding queue, and `Unsupported` for a stream.
    pub fn check_use(&self, wanted: QueueUse) -> Result<(), Refusal> {
        let name = &self.name;
        if let Some(exchange) = self.settings.delayed_exchange().filter(|_| wanted != QueueUse::Purge) {
            return Err(Refusal::Forbidden(format!(
                "access to queue '{name}', which holds the messages of the delayed exchange '{exchange}',"
            )));
        }
        let operation = match wanted {
            _ if self.settings.kind != QueueKind::Stream => return Ok(()),
            QueueUse::Ordinary => return Ok(()),
            QueueUse::Get => "basic.get",
            QueueUse::Purge => "queue.purge",
            QueueUse::Move => "removing messages",
        };
        Err(Refusal::Unsupported(format!("{operation} not supported by stream queues queue '{name}'")))
    }

    /// The queue's id.
    #[must_use]
    pub fn id(&self) -> QueueId {
        self.id
    }

    /// The queue's name.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The settings of the declaration.
    #[must_use]
    pub fn settings(&self) -> &Arc<QueueSettings> {
        &self.settings
    }

    /// The limits in force, from the declaration and the policy.
    #[must_use]
    pub fn effective_limits(&self) -> &Limits {
        self.merged.as_deref().unwrap_or(&self.settings.limits)
    }

    /// The name of the operator policy in force, if any.
    #[must_use]
    pub fn operator_policy(&self) -> Option<&str> {
        self.policies.as_ref()?.operator.as_deref()
    }

    /// The name of the policy in force, if any.
    #[must_use]
    pub fn policy(&self) -> Option<&str> {
        self.policies.as_ref()?.regular.as_deref()
    }

    /// Whether the queue is exclusive to another connection.
    #[must_use]
    pub fn is_locked_for(&self, connection: ConnectionId) -> bool {
        self.settings.exclusive.is_some_and(|owner| owner != connection)
    }
}

/// An exchange as declared, with its bindings and their index.
#[derive(Clone, Debug)]
pub struct ExchangeRecord {
    pub(super) name: Arc<str>,
    pub(super) settings: Arc<ExchangeSettings>,
    pub(super) system: bool,
    pub(super) policy: Option<Arc<str>>,
    /// The alternate exchange in force.
    pub(super) alternate: Option<Arc<str>>,
    pub(super) version: u64,
    pub(super) bindings: Bindings,
    pub(super) router: Router,
    /// The index of the bindings that only observe, if there are any. `router` does not have them.
    pub(super) observers: Option<Box<Observers>>,
}

impl ExchangeRecord {
    /// The exchange's name; empty for the default exchange.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The settings of the declaration.
    #[must_use]
    pub fn settings(&self) -> &Arc<ExchangeSettings> {
        &self.settings
    }

    /// Whether the exchange is predeclared. Such exchanges cannot be deleted.
    #[must_use]
    pub fn is_system(&self) -> bool {
        self.system
    }

    /// The name of the policy in force, if any.
    #[must_use]
    pub fn policy(&self) -> Option<&str> {
        self.policy.as_deref()
    }

    /// The exchange that gets messages that this one cannot route. The declaration comes before the policy.
    #[must_use]
    pub fn alternate(&self) -> Option<&str> {
        self.alternate.as_deref()
    }

    /// The exchange's bindings, in a fixed order.
    pub fn bindings(&self) -> impl Iterator<Item = &BindingRecord> {
        self.bindings.iter().map(|binding| &**binding)
    }

    /// The number of the exchange's bindings.
    #[must_use]
    pub fn binding_count(&self) -> usize {
        self.bindings.size()
    }

    /// The bindings that route messages, without those that only observe.
    pub fn routes(&self) -> impl Iterator<Item = &BindingRecord> {
        self.bindings().filter(|binding| !binding.observes)
    }

    /// The number of [`ExchangeRecord::routes`].
    #[must_use]
    pub fn route_count(&self) -> usize {
        self.bindings.size() - self.observers.as_ref().map_or(0, |observers| observers.bindings.size())
    }

    /// Lets a new binding share equal arguments with one of the last bindings. The subscriptions of many clients have
    /// only a few different arguments, so this saves memory without needing an index.
    pub(super) fn share_arguments(&self, new: &mut BindingRecord) {
        const CANDIDATES: usize = 4;
        if new.arguments.is_empty() {
            return;
        }
        // The identity ignores the order of arguments, and their equality ignores the sign of a zero.
        let is_same = |it: &&Arc<BindingRecord>| it.identity == new.identity && it.arguments == new.arguments;
        if let Some(other) = self.bindings.iter().rev().take(CANDIDATES).find(is_same) {
            (new.arguments, new.identity) = (Arc::clone(&other.arguments), Arc::clone(&other.identity));
        }
    }

    pub(super) fn insert(&mut self, binding: Arc<BindingRecord>) {
        if binding.observes {
            self.observers.get_or_insert_with(|| Box::new(Observers::new(&self.settings))).insert(&binding);
        } else {
            self.router.insert(&binding);
        }
        self.bindings.insert_mut(binding);
    }

    pub(super) fn remove(&mut self, binding: &BindingRecord) {
        let Some(stored) = self.bindings.get(binding) else { return };
        match &mut self.observers {
            Some(observers) if stored.observes => observers.remove(stored),
            _ => self.router.remove(stored),
        }
        self.observers.take_if(|observers| observers.bindings.is_empty());
        self.bindings.remove_mut(binding);
    }
}

/// A binding.
#[derive(Clone, Debug)]
pub struct BindingRecord {
    pub(crate) source: Arc<str>,
    pub(crate) destination: Arc<str>,
    pub(crate) target: Target,
    pub(crate) key: Arc<str>,
    pub(crate) match_mode: MatchMode,
    /// See [`Binding::observes`].
    pub(crate) observes: bool,
    pub(crate) arguments: Arc<[(String, Value)]>,
    /// Match mode and arguments in a form to compare: see [`super::canonical::binding_identity`].
    pub(super) identity: Arc<[u8]>,
}

impl BindingRecord {
    /// The exchange that routes.
    #[must_use]
    pub fn source(&self) -> &str {
        &self.source
    }

    /// The kind of the destination, and its name.
    #[must_use]
    pub fn destination(&self) -> (Resource, &str) {
        match self.target {
            Target::Queue(_) => (Resource::Queue, &self.destination),
            Target::Exchange(_) => (Resource::Exchange, &self.destination),
        }
    }

    /// The binding key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// For headers exchanges: which arguments must match.
    #[must_use]
    pub fn match_mode(&self) -> MatchMode {
        self.match_mode
    }

    /// The arguments in the order in which the client gave them.
    #[must_use]
    pub fn arguments(&self) -> &[(String, Value)] {
        &self.arguments
    }

    /// The binding as the client asked for it.
    #[must_use]
    pub fn to_binding(&self) -> Binding {
        let destination = self.destination.to_string();
        Binding {
            source: self.source.to_string(),
            destination: match self.target {
                Target::Queue(_) => Destination::Queue(destination),
                Target::Exchange(_) => Destination::Exchange(destination),
            },
            key: self.key.to_string(),
            match_mode: self.match_mode,
            arguments: self.arguments.to_vec(),
        }
    }

    /// A record that comes before all bindings of `source` to `target`.
    pub(super) fn first_of(source: &Arc<str>, target: &Target) -> BindingRecord {
        BindingRecord {
            source: Arc::clone(source),
            destination: Arc::default(),
            target: target.clone(),
            key: Arc::default(),
            match_mode: MatchMode::All,
            observes: false,
            arguments: Arc::default(),
            identity: Arc::default(),
        }
    }
}

impl Ord for BindingRecord {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.target, &self.key, &self.identity, &self.source).cmp(&(
            &other.target,
            &other.key,
            &other.identity,
            &other.source,
        ))
    }
}

impl PartialOrd for BindingRecord {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for BindingRecord {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for BindingRecord {}
