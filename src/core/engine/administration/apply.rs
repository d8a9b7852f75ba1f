//! The last step of an administrative command: committed changes take effect in virtual hosts and queues. A
//! single broker and the nodes of a cluster use the same code.
//!
//! The deletion of a virtual host first hides it, which prevents further declarations in it. Then its
//! connections are closed, and its branches and queues are removed one by one. If the process exits before
//! that is complete, recovery finds the record of the deletion and removes the rest.

use crate::model::{AdministeredChange, AdministeredState, Settings};
use crate::queue::apply_commands;
use crate::runtime::events::Actor;
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::topology::VirtualHost;
use fairlead_kernel::Time;
use fairlead_kernel::topology::{
    BadPattern, Policy, PolicyDefinition, PolicyKind, Topology, TopologyCommand,
};
use parking_lot::MutexGuard;
use std::sync::Arc;

/// Compiles a stored policy. A pattern that another version has accepted may be invalid here.
pub(super) fn compile_stored(vhost: &str, kind: PolicyKind, definition: &PolicyDefinition) -> Option<Policy> {
    let compiled = Policy::new(definition.clone())
        .inspect_err(|error| tracing::warn!(vhost, "policy not applied: {error}"));
    compiled.ok().map(|policy| policy.of_kind(kind))
}

/// What a change does to the policies of a virtual host.
pub(super) struct PolicyChange<'a> {
    pub(super) vhost: &'a str,
    kind: PolicyKind,
    name: &'a str,
    definition: Option<&'a PolicyDefinition>,
}

impl<'a> PolicyChange<'a> {
    /// `None` if the change is not about a policy, or if the configuration has a policy with the same name.
    pub(super) fn of(change: &'a AdministeredChange, settings: &Settings) -> Option<PolicyChange<'a>> {
        let (vhost, kind, name, definition) = match change {
            AdministeredChange::Policy(vhost, policy) => {
                (vhost, PolicyKind::Regular, &*policy.name, Some(&**policy))
            }
            AdministeredChange::NoPolicy(vhost, name) => (vhost, PolicyKind::Regular, &**name, None),
            AdministeredChange::OperatorPolicy(vhost, name, policy) => {
                (vhost, PolicyKind::Operator, &**name, policy.as_deref())
            }
            _ => return None,
        };
        (!settings.has_policy(vhost, kind, name)).then_some(PolicyChange { vhost, kind, name, definition })
    }

    pub(super) fn command(&self, topology: &Topology) -> TopologyCommand {
        match (
            self.definition.and_then(|definition| compile_stored(self.vhost, self.kind, definition)),
            self.kind,
        ) {
            (Some(policy), _) => TopologyCommand::PutPolicy(policy),
            (None, PolicyKind::Regular) => TopologyCommand::DeletePolicy { name: self.name.to_owned() },
            (None, PolicyKind::Operator) => TopologyCommand::SetPolicies(
                topology.policies().iter().filter(|it| !it.is(self.kind, self.name)).cloned().collect(),
            ),
        }
    }
}

/// The right to change virtual hosts and policies, until it is dropped.
pub(crate) struct Applier<'a> {
    services: &'a Services,
    _lock: MutexGuard<'a, ()>,
}

impl<'a> Applier<'a> {
    pub(crate) fn lock(services: &'a Services) -> Applier<'a> {
        Applier { services, _lock: services.hosts().lock_changes() }
    }

    /// Applies a change that the metadata already has. Returns the number of ready messages that it deletes.
    pub(crate) fn apply(&self, change: &AdministeredChange, by: Option<&Actor>) -> u64 {
        match change {
            AdministeredChange::VirtualHost(name, _) => drop(self.ensure_host(name)),
            AdministeredChange::NoVirtualHost(name, _) => return self.remove_host(name, by),
            _ => {
                if let Some(policy) = PolicyChange::of(change, &self.services.settings())
                    && let Some(host) = self.services.hosts().host(policy.vhost)
                {
                    self.change_policies(&host, |topology| policy.command(topology));
                }
            }
        }
        0
    }

    fn change_policies(&self, host: &Arc<VirtualHost>, command: impl FnOnce(&Topology) -> TopologyCommand) {
        let change = host.change();
        let commands = vec![command(&change.current)];
        apply_commands(self.services.queues(), host, change, commands, self.services.clock().now());
    }

    /// Replaces all policies of a virtual host with those of the metadata and the configuration.
    pub(crate) fn renew_policies(&self, host: &Arc<VirtualHost>) {
        let settings = self.services.settings();
        let configured = settings.host(host.name()).map_or(&[][..], |declared| &declared.policies);
        // The patterns of the current settings are valid.
        let policies =
            all_policies(&self.services.metadata().load(), host.name(), configured).unwrap_or_default();
        self.change_policies(host, |_| TopologyCommand::SetPolicies(policies));
    }

    /// The virtual host with this name. It is created if it does not exist.
    pub(crate) fn ensure_host(&self, name: &str) -> Arc<VirtualHost> {
        let hosts = self.services.hosts();
        hosts.host(name).unwrap_or_else(|| {
            let (host, mut all) = (hosts.new_host(name.into()), (**hosts.load()).clone());
            all.insert(Arc::clone(host.name()), Arc::clone(&host));
            if self.services.settings().host(name).is_some() {
                self.renew_policies(&host);
            }
            hosts.publish(Arc::new(all));
            host
        })
    }

    /// Removes a virtual host with its connections and contents. Returns the number of ready messages in it.
    pub(crate) fn remove_host(&self, name: &str, by: Option<&Actor>) -> u64 {
        let (services, now) = (self.services, self.services.clock().now());
        let mut hosts = (**services.hosts().load()).clone();
        let Some(host) = hosts.remove(name) else { return 0 };
        let change = host.change();
        host.mark_gone();
        drop(change);
        services.hosts().publish(Arc::new(hosts));
        services.connections().close_in(&host);
        services.coordinator().end_branches_in(&host, now);
        let messages = run_blocking(|| self.delete_contents(&host, by, now));
        tracing::info!(vhost = name, messages, "virtual host deleted");
        messages
    }

    fn delete_contents(&self, host: &Arc<VirtualHost>, by: Option<&Actor>, now: Time) -> u64 {
        let (queues, before) = (self.services.queues(), arc_swap::Guard::into_inner(host.topology()));
        let emptying =
            queues.emptying_queues().in_host(host.name()).into_iter().map(|emptying| emptying.cell);
        let named = before.queues().filter_map(|record| queues.get(record.id()));
        let messages =
            emptying.chain(named).map(|cell| queues.delete_outright(&cell, by.cloned(), now)).sum();
        let after = Arc::new(Topology::new(self.services.settings().topology));
        let mut change = host.change();
        change.replace(Arc::clone(&after), Vec::new());
        change.publish();
        drop(change);
        self.services.hosts().emit_exchanges_gone(host, &before, &after);
        messages
    }
}

/// The policies of a virtual host. The configured ones come last, so that they replace others with the same
/// name.
pub(super) fn all_policies(
    state: &AdministeredState,
    vhost: &str,
    configured: &[PolicyDefinition],
) -> Result<Vec<Policy>, BadPattern> {
    let stored =
        state.policies_of(vhost).filter_map(|(kind, definition)| compile_stored(vhost, kind, definition));
    stored.map(Ok).chain(configured.iter().cloned().map(Policy::new)).collect()
}
