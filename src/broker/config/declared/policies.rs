//! Reads policies. Their keys have RabbitMQ's names.

use crate::config::declared::arguments::{any_value, describe_invalid};
use crate::config::declared::{UniqueNames, vhost};
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{choice, integer, name, text};
use fairlead_arguments::compatibility::{Place, Treatment};
use fairlead_bridge::definition::federation::POLICY_KEYS;
use fairlead_kernel::settings::{Limits, SETTINGS, ValueSource};
use fairlead_kernel::topology::{AppliesTo, Policy, PolicyDefinition};
use std::cell::RefCell;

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
        let (keys, given) = section.section("definition", |keys| (read_keys(keys), !keys.is_empty()));
        let definition = PolicyDefinition {
            name: section.required("name", name),
            pattern: section.required("pattern", text),
            applies_to,
            priority: section.optional("priority", integer(i32::MIN..=i32::MAX)).unwrap_or_default(),
            ..keys
        };
        once.check(section, "policy", (&vhost, &definition.name));
        check_definition(section, &definition, given);
        VhostPolicy { vhost, definition }
    })
}

/// Returns a policy that has only its keys.
fn read_keys(definition: &Section) -> PolicyDefinition {
    let policy = RefCell::new(PolicyDefinition::default());
    for setting in SETTINGS {
        let Some(key) = setting.policy_key() else { continue };
        definition.optional(key, |value| {
            let invalid = |_| describe_invalid(value, setting.values, ValueSource::Policy);
            // The section keeps the returned value, to find the changes of a reload.
            any_value(value)
                .and_then(|it| policy.borrow_mut().set(setting, it.clone()).map_err(invalid).and(Ok(it)))
        });
    }
    let mut policy = policy.into_inner();
    // Keys without an effect are not asked for unless they are there, so that errors do not offer them.
    let inert =
        [Treatment::Harmless, Treatment::Planned].into_iter().flat_map(|it| Place::PolicyKey.names(it));
    for key in inert.chain(POLICY_KEYS).filter(|key| definition.names(key)) {
        policy.other_keys.extend(definition.optional(key, any_value).map(|value| (key.to_owned(), value)));
    }
    policy.other_keys.sort_by(|left, right| left.0.cmp(&right.0));
    PolicyDefinition { alternate: definition.optional("alternate-exchange", name), ..policy }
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
