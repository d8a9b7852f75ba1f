//! Logs names for which a policy's pattern exceeds its step limit. The policy does not apply to such names.
//!
//! Each topology change is checked: new names against the patterns that can exceed the limit, and new
//! policies against all names. Any client can declare such names, so only the 1st, 2nd, 4th, 8th and so on
//! are logged.

use fairlead_kernel::topology::{AppliesTo, Policy, Topology, TopologyCommand};
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of names that patterns gave up on.
#[derive(Debug, Default)]
pub(crate) struct SkippedNames(AtomicU64);

impl SkippedNames {
    /// Check what these commands have changed in the topology.
    pub(crate) fn check_changes(&self, vhost: &str, topology: &Topology, commands: &[TopologyCommand]) {
        if !topology.policies().iter().any(Policy::may_give_up) {
            return;
        }
        for command in commands {
            match command {
                TopologyCommand::DeclareQueue { name, settings, .. } => {
                    self.check_name(vhost, name, |to| to.has_queues(settings.kind), topology.policies());
                }
                TopologyCommand::DeclareExchange { name, .. } => {
                    self.check_name(vhost, name, AppliesTo::has_exchanges, topology.policies());
                }
                TopologyCommand::PutPolicy(policy) => {
                    self.check_all_names(vhost, topology, std::slice::from_ref(policy))
                }
                TopologyCommand::SetPolicies(policies) => self.check_all_names(vhost, topology, policies),
                _ => {}
            }
        }
    }

    fn check_all_names(&self, vhost: &str, topology: &Topology, policies: &[Policy]) {
        if !policies.iter().any(Policy::may_give_up) {
            return;
        }
        for queue in topology.queues() {
            self.check_name(vhost, queue.name(), |to| to.has_queues(queue.settings().kind), policies);
        }
        for exchange in topology.exchanges() {
            self.check_name(vhost, exchange.name(), AppliesTo::has_exchanges, policies);
        }
    }

    fn check_name(&self, vhost: &str, name: &str, is_meant: impl Fn(AppliesTo) -> bool, policies: &[Policy]) {
        let concerned = policies.iter().filter(|policy| is_meant(policy.applies_to));
        for policy in concerned.filter(|policy| policy.gives_up_on(name)) {
            let names = self.0.fetch_add(1, Ordering::Relaxed) + 1;
            if names.is_power_of_two() {
                tracing::warn!(
                    vhost,
                    policy = policy.name,
                    name,
                    names,
                    "the policy does not apply: matching its pattern against the name takes too many steps"
                );
            }
        }
    }

    /// The number of such names so far.
    #[cfg(test)]
    pub(crate) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
