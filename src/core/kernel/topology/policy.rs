//! Policies set limits for queues and alternates for exchanges whose names match a pattern.
//!
//! They also affect queues and exchanges that exist already. A [`PolicyDefinition`] becomes a [`Policy`] if
//! its pattern compiles. The [`Topology`](super::Topology) has the policies in the order of precedence. The
//! first one that applies to a name is selected, and its effect is kept in the record of the queue or
//! exchange. Of the operator policies, the first one that applies to a queue is also selected, and can only
//! lower its limits.

use crate::pattern::Pattern;
use crate::settings::{
    Conflict, InvalidValue, Limits, Overflow, QueueKind, QueueSettings, Reservation, Role, Setting,
    is_parking_queue,
};
use crate::value::Value;
use serde::{Deserialize, Serialize};
use std::ops::Deref;
use std::sync::Arc;

/// The most bytes that a pattern may compile to.
const PATTERN_SIZE: usize = 256 * 1024;

/// What a policy can apply to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AppliesTo {
    /// Queues and exchanges.
    #[default]
    All,
    /// Queues.
    Queues,
    /// Exchanges.
    Exchanges,
    /// Classic queues.
    ClassicQueues,
    /// Quorum queues.
    QuorumQueues,
    /// Streams.
    Streams,
}

impl AppliesTo {
    /// The name of each value.
    pub const NAMES: [(&str, AppliesTo); 6] = [
        ("queues", AppliesTo::Queues),
        ("exchanges", AppliesTo::Exchanges),
        ("all", AppliesTo::All),
        ("classic_queues", AppliesTo::ClassicQueues),
        ("quorum_queues", AppliesTo::QuorumQueues),
        ("streams", AppliesTo::Streams),
    ];

    /// Whether exchanges are meant.
    #[must_use]
    pub fn has_exchanges(self) -> bool {
        matches!(self, AppliesTo::All | AppliesTo::Exchanges)
    }

    /// Whether queues of this kind are meant.
    #[must_use]
    pub fn has_queues(self, kind: QueueKind) -> bool {
        match self {
            AppliesTo::All | AppliesTo::Queues => true,
            AppliesTo::Exchanges => false,
            AppliesTo::ClassicQueues => kind == QueueKind::Classic,
            AppliesTo::QuorumQueues => kind == QueueKind::Quorum,
            AppliesTo::Streams => kind == QueueKind::Stream,
        }
    }
}

/// The two sets of policies. Each has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind {
    /// A policy that the users of a virtual host may set.
    Regular,
    /// An operator policy: upper limits for queues, which no declaration and no regular policy can raise.
    Operator,
}

/// A policy as an operator defines it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PolicyDefinition {
    /// The name of the policy, unique in its virtual host.
    pub name: String,
    /// A regular expression. It matches a name if it is found anywhere in it.
    pub pattern: String,
    /// What the policy applies to.
    pub applies_to: AppliesTo,
    /// If several policies match a name, the one with the highest priority is in force. With equal priorities
    /// it is the first by name.
    pub priority: i32,
    /// Limits for queues.
    pub limits: Limits,
    /// For exchanges: the exchange that gets unroutable messages.
    pub alternate: Option<String>,
    /// The keys that no other field holds, as they were given: those of [`Limits::with_keys`], and those without an
    /// effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_keys: Vec<(String, Value)>,
}

impl PolicyDefinition {
    /// Adds the key of a setting.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn set(&mut self, setting: &Setting, value: Value) -> Result<(), InvalidValue> {
        if !setting.store_key(&value, &mut self.limits)? {
            self.other_keys.extend(setting.policy_key().map(|key| (key.to_owned(), value)));
        }
        Ok(())
    }

    /// The limits, including those that only [`Self::other_keys`] holds.
    #[must_use]
    pub fn all_limits(&self) -> Limits {
        self.limits.clone().with_keys(self.other_keys.iter().map(|(key, value)| (key.as_str(), value)))
    }
}

/// A policy's pattern is not a regular expression, or is too large.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("policy '{policy}': pattern '{pattern}' is not a regular expression: {reason}")]
pub struct BadPattern {
    /// The policy's name.
    pub policy: String,
    /// The policy's pattern.
    pub pattern: String,
    /// What is wrong with the pattern.
    pub reason: String,
}

fn compile(pattern: &str) -> Result<Pattern, String> {
    Pattern::new(pattern, PATTERN_SIZE, false)
}

/// Whether a pattern is a valid regular expression of acceptable size.
///
/// # Errors
/// What is wrong with the pattern, as text for people.
pub fn check_pattern(pattern: &str) -> Result<(), String> {
    compile(pattern).map(drop)
}

/// A policy with its pattern compiled. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Policy {
    definition: Arc<PolicyDefinition>,
    pattern: Pattern,
    kind: PolicyKind,
}

impl Policy {
    /// Compile the pattern.
    ///
    /// # Errors
    /// The pattern is not a regular expression, or it is too large.
    pub fn new(definition: PolicyDefinition) -> Result<Policy, BadPattern> {
        match compile(&definition.pattern) {
            Ok(pattern) => {
                Ok(Policy { definition: Arc::new(definition), pattern, kind: PolicyKind::Regular })
            }
            Err(reason) => Err(BadPattern { policy: definition.name, pattern: definition.pattern, reason }),
        }
    }

    /// The same policy as one of that kind.
    #[must_use]
    pub fn of_kind(self, kind: PolicyKind) -> Policy {
        Policy { kind, ..self }
    }

    /// Whether this is a regular policy or an operator policy.
    #[must_use]
    pub fn kind(&self) -> PolicyKind {
        self.kind
    }

    /// Whether this is the policy of that kind and name.
    #[must_use]
    pub fn is(&self, kind: PolicyKind, name: &str) -> bool {
        self.kind == kind && self.name == name
    }

    /// Whether the pattern is found in the name. False if that would take too many steps.
    fn is_for(&self, name: &str) -> bool {
        self.pattern.is_found_in(name) == Ok(true)
    }

    /// Whether the pattern would take too many steps for that name. The policy then does not apply to it.
    #[must_use]
    pub fn gives_up_on(&self, name: &str) -> bool {
        self.may_give_up() && self.pattern.is_found_in(name).is_err()
    }

    /// Whether there may be names for which the pattern takes too many steps.
    #[must_use]
    pub fn may_give_up(&self) -> bool {
        self.pattern.may_give_up()
    }

    /// Whether the policy matches a queue. Another policy may still take precedence.
    #[must_use]
    pub fn applies_to_queue(&self, name: &str, settings: &QueueSettings) -> bool {
        let is_exempt = (self.kind == PolicyKind::Regular && is_parking_queue(name))
            || settings.reservation == Some(Reservation::State);
        self.applies_to.has_queues(settings.kind) && !is_exempt && self.is_for(name)
    }

    pub(super) fn applies_to_exchange(&self, name: &str) -> bool {
        self.kind == PolicyKind::Regular && self.applies_to.has_exchanges() && self.is_for(name)
    }
}

impl Deref for Policy {
    type Target = PolicyDefinition;

    fn deref(&self) -> &PolicyDefinition {
        &self.definition
    }
}

impl PartialEq for Policy {
    fn eq(&self, other: &Self) -> bool {
        self.definition == other.definition && self.kind == other.kind
    }
}

/// Sort policies in the order of precedence. If a name is given twice, the last one counts.
pub(super) fn in_order(policies: impl IntoIterator<Item = Policy>) -> Arc<[Policy]> {
    let mut ordered: Vec<Policy> = Vec::new();
    for policy in policies {
        ordered.retain(|other| !other.is(policy.kind, &policy.name));
        ordered.push(policy);
    }
    ordered
        .sort_by(|left, right| right.priority.cmp(&left.priority).then_with(|| left.name.cmp(&right.name)));
    ordered.into()
}

/// The limits of a queue under its policy and its operator policy.
#[must_use]
pub fn effective_limits(
    name: &str,
    settings: &QueueSettings,
    policies: [Option<&PolicyDefinition>; 2],
) -> Limits {
    resolve_limits(name, settings, policies).0
}

/// The [`effective_limits`], and the conflicts in which a setting has yielded.
#[must_use]
pub fn resolve_limits(
    name: &str,
    settings: &QueueSettings,
    policies: [Option<&PolicyDefinition>; 2],
) -> (Limits, Vec<&'static Conflict>) {
    let (role, mut limits, [regular, operator]) =
        (Role::of(name, settings), settings.declared_limits(), policies);
    let length = |limits: &Limits| (limits.max_messages, limits.max_bytes);
    if let (Role::Subscription, Some(policy)) = (role, regular) {
        // The declared length limits are only the broker's defaults.
        limits.max_messages = policy.limits.max_messages.or(limits.max_messages);
        limits.max_bytes = policy.limits.max_bytes.or(limits.max_bytes);
    }
    policies.iter().flatten().for_each(|policy| limits.merge(&policy.all_limits(), role));
    limits.retention.take_if(|_| role != Role::Stream);
    if settings.default_delivery_limit().is_some() && limits.overflow == Some(Overflow::DropHead) {
        // In RabbitMQ 4, the policy of a quorum queue overrides the declared overflow, and so prevents the drop.
        limits.overflow = regular.and_then(|policy| policy.limits.overflow).or(limits.overflow);
    }
    match role {
        // A reader holds no message back, so it has no acknowledgement timeout.
        Role::Stream => limits.consumer_timeout = Some(0),
        Role::Holding => limits.dead_letters_at_least_once = Some(true),
        // The client has no way to fail a delivery.
        Role::Subscription | Role::State => (limits.delivery_limit, limits.consumer_timeout) = (None, None),
        // An operator policy must not drop the only copy of a message.
        Role::Parking if length(&limits) != length(&settings.limits) => {
            limits.overflow = Some(Overflow::Reject)
        }
        Role::Quorum if limits.delivery_limit.is_none() => {
            // A limit of -1 exists only as the argument or key itself.
            let mut keys = policies.iter().flatten().flat_map(|policy| &policy.other_keys);
            let is_unlimited = settings.argument("x-delivery-limit").is_some()
                || keys.any(|(key, _)| key == "delivery-limit");
            limits.delivery_limit = settings.default_delivery_limit().filter(|_| !is_unlimited);
        }
        Role::Classic | Role::Quorum | Role::Parking => {}
    }
    limits.ceiling = settings.fair_key().and(operator).map(|policy| Box::new(length(&policy.limits)));
    let conflicts = settings.resolve_conflicts(&mut limits);
    (limits, conflicts)
}
