//! Reads policies. Their keys have RabbitMQ's names.

use crate::config::declared::{UniqueNames, vhost};
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{boolean, choice, integer, key, name, text, word};
use fairlead_arguments::{QUEUE_ARGUMENTS, Values, policy_range};
use fairlead_kernel::settings::{Limits, QueueSettings};
use fairlead_kernel::topology::{AppliesTo, Policy, PolicyDefinition};

/// A policy of a virtual host, with a valid pattern.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VhostPolicy {
    /// The virtual host.
    pub vhost: String,
    /// The policy.
    pub definition: PolicyDefinition,
}

pub(crate) fn read_policies(root: &Section, vhosts: &[String]) -> Vec<VhostPolicy> {
    let once = UniqueNames::default();
    root.items("policies", &["vhost", "name"], |section| {
        let vhost = vhost(section, vhosts);
        let applies_to = section.optional("apply_to", choice(&AppliesTo::NAMES)).unwrap_or_default();
        let (limits, alternate, given) = section.section("definition", |definition| {
            let (limits, alternate) =
                (read_limits(definition), definition.optional("alternate-exchange", name));
            (limits, alternate, !definition.is_empty())
        });
        let definition = PolicyDefinition {
            name: section.required("name", name),
            pattern: section.required("pattern", text),
            applies_to,
            priority: section.optional("priority", integer(i32::MIN..=i32::MAX)).unwrap_or_default(),
            limits,
            alternate,
        };
        once.check(section, "policy", (&vhost, &definition.name));
        check_definition(section, &definition, given);
        VhostPolicy { vhost, definition }
    })
}

fn read_limits(definition: &Section) -> Limits {
    let mut queue = QueueSettings::default();
    for argument in &QUEUE_ARGUMENTS {
        if let Some(key) = argument.policy_key {
            read_limit(definition, key, argument.values, &mut queue);
        }
    }
    let limits = queue.limits;
    // A wrong or misspelt key was reported already.
    let exchange_is_given = definition.has("dead-letter-exchange") || !definition.has_only_known_keys();
    if limits.dead_letter_key.is_some() && !exchange_is_given {
        definition.fault("dead-letter-routing-key", "without dead-letter-exchange, expected both");
    }
    limits
}

fn read_limit(definition: &Section, name: &'static str, values: Values, queue: &mut QueueSettings) {
    match values {
        Values::Number(least, most, set) => {
            let number = definition.optional(name, integer(policy_range(least, most)));
            number.into_iter().for_each(|number| set(queue, number.unsigned_abs()));
        }
        Values::Text(set) => definition.optional(name, text).into_iter().for_each(|text| set(queue, text)),
        Values::Name(set) => definition.optional(name, key).into_iter().for_each(|text| set(queue, text)),
        Values::Flag(set) => definition.optional(name, boolean).into_iter().for_each(|flag| set(queue, flag)),
        Values::Word(words, set) => {
            definition.optional(name, word(words)).into_iter().for_each(|word| set(queue, word));
        }
    }
}

fn check_definition(section: &Section, definition: &PolicyDefinition, given: bool) {
    let for_queues = definition.limits != Limits::default();
    let for_exchanges = definition.alternate.is_some();
    if !given {
        section.fault("definition", "nothing, expected at least one key");
    }
    if for_exchanges && !definition.applies_to.has_exchanges() {
        section.fault("definition", "alternate-exchange is for exchanges, but apply_to is queues");
    }
    if for_queues && definition.applies_to == AppliesTo::Exchanges {
        section.fault("definition", "keys for queues, but apply_to is exchanges");
    }
    if let Err(bad) = Policy::new(definition.clone()) {
        section.fault(
            "pattern",
            format!("{:?} is no regular expression that can be used: {}", bad.pattern, bad.reason),
        );
    }
}
