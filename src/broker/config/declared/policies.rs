//! Reads policies. Their keys have RabbitMQ's names.

use crate::config::declared::arguments::any_value;
use crate::config::declared::{UniqueNames, vhost};
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{boolean, choice, integer, key, name, text, word};
use fairlead_arguments::compatibility::{Place, Treatment};
use fairlead_arguments::{QUEUE_ARGUMENTS, Values, is_kept_as_given, policy_range};
use fairlead_bridge::definition::federation::POLICY_KEYS;
use fairlead_kernel::Value;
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
        let ((limits, other_keys), alternate, given) = section.section("definition", |definition| {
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
            other_keys,
        };
        once.check(section, "policy", (&vhost, &definition.name));
        check_definition(section, &definition, given);
        VhostPolicy { vhost, definition }
    })
}

/// Reads the limits, and the keys that are kept as they were given.
fn read_limits(definition: &Section) -> (Limits, Vec<(String, Value)>) {
    let (mut queue, mut other_keys) = (QueueSettings::default(), Vec::new());
    for argument in &QUEUE_ARGUMENTS {
        if let Some(key) = argument.policy_key {
            other_keys.extend(
                read_limit(definition, key, argument.values, &mut queue).map(|value| (key.to_owned(), value)),
            );
        }
    }
    // Keys without an effect are not asked for unless they are there, so that errors do not offer them.
    let inert =
        [Treatment::Harmless, Treatment::Planned].into_iter().flat_map(|it| Place::PolicyKey.names(it));
    for key in inert.chain(POLICY_KEYS).filter(|key| definition.names(key)) {
        other_keys.extend(definition.optional(key, any_value).map(|value| (key.to_owned(), value)));
    }
    other_keys.sort_by(|left, right| left.0.cmp(&right.0));
    (queue.limits, other_keys)
}

/// Stores one key in `queue`. Returns its value if no limit holds it.
fn read_limit(
    definition: &Section,
    name: &'static str,
    values: Values,
    queue: &mut QueueSettings,
) -> Option<Value> {
    match values {
        Values::Number(least, most, set) => {
            let number = definition.optional(name, integer(policy_range(least, most)))?;
            match u64::try_from(number) {
                Ok(_) if is_kept_as_given(name) => return Some(Value::Int64(number)),
                Ok(number) => set(queue, number),
                // A limit of -1 is none.
                Err(_) => return Some(Value::Int64(number)),
            }
        }
        Values::Rate => return definition.optional(name, super::arguments::rate),
        Values::Age => return definition.optional(name, super::arguments::age),
        Values::Text(set) => set(queue, definition.optional(name, text)?),
        Values::Name(set) => set(queue, definition.optional(name, key)?),
        Values::Flag(set) => set(queue, definition.optional(name, boolean)?),
        Values::Word(words, set) => {
            let index = definition.optional(name, word(words))?;
            set(queue, index);
            return is_kept_as_given(name).then(|| Value::Text(words[index].to_owned()));
        }
    }
    None
}

fn check_definition(section: &Section, definition: &PolicyDefinition, given: bool) {
    let for_queues = definition.limits != Limits::default();
    let for_exchanges = definition.alternate.is_some();
    if !given {
        section.fault("definition", "empty, expected at least one key");
    }
    if for_exchanges && !definition.applies_to.has_exchanges() {
        section.fault("definition", "alternate-exchange is for exchanges, but apply_to is queues");
    }
    if for_queues && definition.applies_to == AppliesTo::Exchanges {
        section.fault("definition", "has keys for queues, but apply_to is exchanges");
    }
    if let Err(bad) = Policy::new(definition.clone()) {
        section
            .fault("pattern", format!("{:?} is not a valid regular expression: {}", bad.pattern, bad.reason));
    }
}
