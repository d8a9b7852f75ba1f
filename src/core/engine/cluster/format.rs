//! Features that need a newer cluster format. An older node stops on an unknown variant and drops an unknown
//! field, so these changes are refused until every member is upgraded.

use crate::administration::{BRIDGE_TOPICS, Command};
use crate::model::{AdministeredChange, Limit};
use fairlead_auth::HashAlgorithm;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use fairlead_kernel::settings::{
    Argument, ConsumerSettings, Destination, ExchangeKind, Limits, Order, QueueKind, ROUTING_KEY, Setting,
};
use fairlead_kernel::topology::{AppliesTo, OBSERVE_ARGUMENT, PolicyDefinition, TopologyCommand};
use fairlead_kernel::{Sequence, Value};
use std::collections::BTreeSet;

/// The successor of format 1: replicated queues, backups, delays, and the calls about other nodes' clients. The formats
/// between them exist only in stored data, until all nodes have started.
pub(crate) const NINTH_FORMAT: u32 = 9;
/// The format that adds the account of discarded messages, and confirmed destructive actions.
pub(crate) const TENTH_FORMAT: u32 = 10;
/// The format that adds listing, cancelling and delivering delayed messages.
pub(crate) const ELEVENTH_FORMAT: u32 = 11;
/// The format that adds pausing queues, and the limits on delivery.
const TWELFTH_FORMAT: u32 = 12;
/// The format that adds deduplication, fair queues, timeout actions and changing a queue's arguments.
pub(crate) const THIRTEENTH_FORMAT: u32 = 13;
/// The format that adds streams, delayed exchanges and the SQL filters of AMQP 1.0.
const FOURTEENTH_FORMAT: u32 = 14;
/// The format that adds client ids, reserved queues, and last-value queues by routing key.
pub(crate) const FIFTEENTH_FORMAT: u32 = 15;
/// The format in which nodes repair each other's messages, count the disk space of streams, and report a disk that
/// hangs.
pub(crate) const SIXTEENTH_FORMAT: u32 = 16;

/// The format that the type of a new exchange or queue needs, and the name of that feature.
fn format_of_type(command: &TopologyCommand) -> Option<(u32, &'static str)> {
    match command {
        TopologyCommand::DeclareExchange { settings, .. } if settings.extensions.is_delayed => {
            Some((FOURTEENTH_FORMAT, "a delayed exchange"))
        }
        TopologyCommand::DeclareExchange { settings, .. } => {
            matches!(settings.kind, ExchangeKind::ModulusHash | ExchangeKind::JmsTopic)
                .then_some((NINTH_FORMAT, "this exchange type"))
        }
        TopologyCommand::DeclareQueue { settings, .. } if settings.counts_stored => {
            Some((SIXTEENTH_FORMAT, Limit::StoredBytes.name()))
        }
        TopologyCommand::DeclareQueue { settings, .. } if matches!(&settings.order, Order::LastValue { key } if key == ROUTING_KEY) => {
            Some((FIFTEENTH_FORMAT, "this last-value key"))
        }
        TopologyCommand::DeclareQueue { settings, .. } if settings.default_delivery_limit().is_some() => {
            Some((SIXTEENTH_FORMAT, "declarations.rabbitmq_4_quorum_defaults"))
        }
        TopologyCommand::DeclareQueue { settings, .. } if settings.kind == QueueKind::Stream => {
            Some((FOURTEENTH_FORMAT, "a stream"))
        }
        TopologyCommand::DeclareQueue { settings, .. } => {
            settings.delayed_exchange().map(|_| (FOURTEENTH_FORMAT, "a delayed exchange"))
        }
        _ => None,
    }
}

/// The feature of a change that format 1 cannot hold.
fn new_feature_of(change: &AdministeredChange) -> Option<String> {
    let of_policy =
        |policy: &PolicyDefinition| Some(format!("the policy key '{}'", policy.other_keys.first()?.0));
    match change {
        AdministeredChange::Policy(_, policy) | AdministeredChange::OperatorPolicy(_, _, Some(policy)) => {
            of_policy(policy)
        }
        AdministeredChange::User(_, user) if user.previous.is_some() => {
            Some("previous_password_seconds".to_owned())
        }
        AdministeredChange::User(_, user) => {
            let algorithm = user.hash?.algorithm();
            (algorithm != HashAlgorithm::Sha256).then(|| algorithm.name().to_owned())
        }
        AdministeredChange::VirtualHost(_, host) if host.protected => {
            Some("protected_from_deletion".to_owned())
        }
        AdministeredChange::VirtualHost(_, host) => {
            host.quorum_by_default.then(|| "default_queue_type".to_owned())
        }
        AdministeredChange::Annotation(..) => Some("an annotation".to_owned()),
        AdministeredChange::Basis(_)
        | AdministeredChange::NoVirtualHost(..)
        | AdministeredChange::NoUser(_)
        | AdministeredChange::Permission(..)
        | AdministeredChange::NoPermission(..)
        | AdministeredChange::NoPolicy(..)
        | AdministeredChange::Topics(..)
        | AdministeredChange::Limit(..)
        | AdministeredChange::OperatorPolicy(_, _, None)
        | AdministeredChange::GlobalParameter(..) => None,
    }
}

/// The fields of a bridge's definition that older nodes cannot read, with the format that adds each.
const BRIDGE_FIELDS: [(&str, u32); 6] = [
    ("keep_routing_key", TENTH_FORMAT),
    ("wait_for_room", TENTH_FORMAT),
    ("delete_with_source", TENTH_FORMAT),
    ("copy_stream", FOURTEENTH_FORMAT),
    ("migration", SIXTEENTH_FORMAT),
    ("refuse_self", SIXTEENTH_FORMAT),
];

/// A field of a bridge's definition that a node of this format cannot read. The definition is stored as compact JSON.
fn new_bridge_field(change: &AdministeredChange, format: u32) -> Option<&'static str> {
    let AdministeredChange::Annotation(key, Some(json)) = change else { return None };
    let mut fields = BRIDGE_FIELDS.into_iter().filter(|(_, since)| format < *since).map(|(field, _)| field);
    fields.find(|field| key.topic.starts_with(BRIDGE_TOPICS) && json.contains(&format!("\"{field}\":")))
}

fn observers_unavailable() -> Unavailable {
    Unavailable::Format(format!("the binding argument '{OBSERVE_ARGUMENT}'"))
}

/// Before format 16, a timeout is a failed delivery that returns no credit, and a revoked delivery names no entry.
fn fit_timeouts(request: &mut Request) {
    let forget_entries = |deliveries: &mut Vec<Unsettled>| {
        for revoked in deliveries.iter_mut().filter(|delivery| delivery.is_revoked()) {
            revoked.sequence = Sequence::REVOKED_WITHOUT_ENTRY;
        }
    };
    match request {
        Request::Settle { outcome: outcome @ Outcome::TimedOut, deliveries } => {
            *outcome = Outcome::Released { delivered: true };
            deliveries.retain(|delivery| !delivery.is_revoked());
            deliveries.iter_mut().for_each(|delivery| delivery.consumer = None);
        }
        Request::Settle { deliveries, .. }
        | Request::Modify { deliveries, .. }
        | Request::KeepDeliveries { deliveries }
        | Request::CloseSession { unsettled: deliveries, .. } => forget_entries(deliveries),
        Request::Commit { settlements } => settlements.iter_mut().for_each(|(_, it)| forget_entries(it)),
        _ => {}
    }
}

/// The format of a cluster at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Format(pub(crate) u32);

impl Format {
    pub(crate) fn require(self, format: u32, feature: &str) -> Result<(), Unavailable> {
        if self.0 < format { Err(Unavailable::Format(feature.to_owned())) } else { Ok(()) }
    }

    pub(crate) fn has_first_format(&self) -> bool {
        self.0 < NINTH_FORMAT
    }

    /// Refuses the feature, if there is one and the cluster has format 1.
    pub(crate) fn check_feature(&self, feature: Option<String>) -> Result<(), Unavailable> {
        feature
            .filter(|_| self.has_first_format())
            .map_or(Ok(()), |feature| Err(Unavailable::Format(feature)))
    }

    /// Refuses a queue argument or policy key that needs a newer format.
    fn check_setting(self, setting: Option<&Setting>, name: &str, value: &Value) -> Result<(), Unavailable> {
        let format = setting.map(|it| it.first_format(value)).filter(|format| *format >= NINTH_FORMAT);
        format.map_or(Ok(()), |format| self.require(format, &format!("the setting '{name}'")))
    }

    fn check_arguments(self, arguments: &[Argument]) -> Result<(), Unavailable> {
        arguments
            .iter()
            .try_for_each(|it| self.check_setting(Setting::of_argument(&it.name), &it.name, &it.value))
    }

    /// Replaces the parts of a request that older nodes do not know. The effect is the same, apart from retry delays
    /// and late acknowledgements.
    pub(crate) fn fit_request(&self, mut request: Request) -> Request {
        let is_below = |format| self.0 < format;
        let fit = |outcome: &mut Outcome| match outcome {
            Outcome::Nacked if is_below(NINTH_FORMAT) => *outcome = Outcome::Released { delivered: true },
            Outcome::Requeued if is_below(TENTH_FORMAT) => *outcome = Outcome::Returned,
            _ => {}
        };
        if is_below(SIXTEENTH_FORMAT) {
            fit_timeouts(&mut request);
        }
        match &mut request {
            Request::Settle { outcome, .. } => fit(outcome),
            Request::Modify { due, .. } if is_below(TENTH_FORMAT) => *due = None,
            Request::Subscribe { settings, .. } if is_below(FOURTEENTH_FORMAT) => {
                settings.lacks_prefetch = false
            }
            Request::Commit { settlements } => settlements.iter_mut().for_each(|(outcome, _)| fit(outcome)),
            _ => {}
        }
        request
    }

    pub(crate) fn check_commands(&self, commands: &[TopologyCommand]) -> Result<(), Unavailable> {
        for command in commands {
            if matches!(command, TopologyCommand::Bind(binding) if binding.observes())
                && self.0 < TENTH_FORMAT
            {
                return Err(observers_unavailable());
            }
            if let TopologyCommand::PauseQueue { .. } = command {
                self.require(TWELFTH_FORMAT, "pausing a queue")?;
            }
            if let TopologyCommand::UpdateQueue { update, .. } = command {
                self.require(THIRTEENTH_FORMAT, "changing the arguments of a queue")?;
                self.check_arguments(&update.arguments)?;
            }
            if let TopologyCommand::DeclareQueue { settings, .. } = command {
                self.check_arguments(&settings.arguments)?;
            }
        }
        commands.iter().try_for_each(|command| self.check_type(command))
    }

    fn check_type(self, command: &TopologyCommand) -> Result<(), Unavailable> {
        format_of_type(command).map_or(Ok(()), |(format, feature)| self.require(format, feature))
    }

    pub(crate) fn check_consumer(self, settings: &ConsumerSettings) -> Result<(), Unavailable> {
        let has_filters = settings.selector.as_ref().is_some_and(|selector| selector.has_filters());
        if has_filters { self.require(FOURTEENTH_FORMAT, "this filter") } else { Ok(()) }
    }

    pub(crate) fn check_changes(&self, changes: &[AdministeredChange]) -> Result<(), Unavailable> {
        for change in changes {
            if let AdministeredChange::Limit(_, limit @ Limit::StoredBytes, _) = change {
                self.require(SIXTEENTH_FORMAT, limit.name())?;
            }
            if let AdministeredChange::Policy(_, policy)
            | AdministeredChange::OperatorPolicy(_, _, Some(policy)) = change
            {
                for (key, value) in &policy.other_keys {
                    self.check_setting(Setting::of_policy_key(key), key, value)?;
                }
                if policy.applies_to == AppliesTo::Streams {
                    self.require(FOURTEENTH_FORMAT, "a policy for streams")?;
                }
            }
        }
        if let Some(field) = changes.iter().find_map(|change| new_bridge_field(change, self.0)) {
            return Err(Unavailable::Format(format!("the bridge field '{field}'")));
        }
        self.check_feature(changes.iter().find_map(new_feature_of))
    }

    /// In format 1, removes the keys without an effect from a policy, so that the rest of it can be set.
    pub(crate) fn fit_command(&self, mut command: Command) -> Command {
        if let Command::PutPolicy { policy, .. } | Command::PutOperatorPolicy { policy, .. } = &mut command
            && self.has_first_format()
        {
            policy.other_keys.retain(|(key, value)| {
                let limits = Limits::default().with_keys([(key.as_str(), value)]);
                limits.dead_letters_at_least_once == Some(true)
                    || limits.requeue_at_tail == Some(true)
                    || self.check_setting(Setting::of_policy_key(key), key, value).is_err()
            });
        }
        command
    }

    /// Removes the configured objects that need a newer format. They are declared when the format rises.
    pub(crate) fn fit_declarations(&self, commands: &mut Vec<TopologyCommand>) {
        if self.0 < TENTH_FORMAT {
            // Older nodes would route by these bindings.
            commands.retain(|command| match command {
                TopologyCommand::Bind(binding) if binding.observes() => {
                    let reason = observers_unavailable();
                    tracing::warn!(
                        exchange = binding.source,
                        "a configured binding is not created yet: {reason}"
                    );
                    false
                }
                _ => true,
            });
        }
        let mut postponed = BTreeSet::new();
        commands.retain(|command| match (command, self.check_type(command)) {
            (TopologyCommand::DeclareExchange { name, .. }, Err(reason)) => {
                tracing::warn!(exchange = &**name, "a configured exchange is not declared yet: {reason}");
                postponed.insert(Destination::Exchange(name.to_string()));
                false
            }
            (TopologyCommand::DeclareQueue { name, .. }, Err(reason)) => {
                tracing::warn!(queue = &**name, "a configured queue is not declared yet: {reason}");
                postponed.insert(Destination::Queue(name.to_string()));
                false
            }
            (TopologyCommand::Bind(binding), _) => {
                !postponed.contains(&binding.destination)
                    && !postponed.contains(&Destination::Exchange(binding.source.clone()))
            }
            _ => true,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::{ConsumerId, QueueId};

    #[test]
    fn older_nodes_get_timeouts_and_late_acknowledgements_in_their_own_form() {
        let held = Unsettled { queue: QueueId(1), sequence: Sequence(7), consumer: Some(ConsumerId(2)) };
        let settle = |outcome, deliveries| Request::Settle { outcome, deliveries };
        let failed = Outcome::Released { delivered: true };
        for (new, old) in [
            (
                settle(Outcome::TimedOut, vec![held, held.revoked()]),
                settle(failed, vec![Unsettled { consumer: None, ..held }]),
            ),
            (
                settle(Outcome::Accepted, vec![held, held.revoked()]),
                settle(Outcome::Accepted, vec![held, Unsettled { sequence: Sequence(1 << 63), ..held }]),
            ),
        ] {
            assert_eq!(Format(SIXTEENTH_FORMAT).fit_request(new.clone()), new);
            assert_eq!(Format(FIFTEENTH_FORMAT).fit_request(new), old);
        }
    }
}
