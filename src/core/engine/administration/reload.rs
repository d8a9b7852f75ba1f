//! Applies new settings to a running broker, either completely or not at all.
//!
//! The declarations of every virtual host are first evaluated on a copy of its topology. Nothing changes
//! unless all of them succeed.
//!
//! - A declared object that is missing is created.
//! - An object that exists with different properties fails a reload. At startup it is left unchanged instead,
//!   because any client could otherwise prevent the broker from starting.
//! - An object that is no longer declared is kept, because clients may use it.
//! - Policies are replaced, and the affected queues are updated.

use crate::administration::apply::all_policies;
use crate::administration::commit::MetadataLog;
use crate::model::{DEFAULT_HOST, DeclaredHost, Settings, explain};
use crate::queue::apply_commands;
use crate::services::Services;
use crate::topology::{Decider, Hosts, VirtualHost};
use fairlead_kernel::topology::{BadPattern, QueueDecision, Topology, TopologyCommand};
use fairlead_kernel::{ConnectionId, Refusal, Time};
use std::sync::Arc;

/// The owner of what the settings declare: no connection has this id.
const SETTINGS_OWNER: ConnectionId = ConnectionId(0);

/// Why settings cannot be taken. Nothing has changed then.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SettingsError {
    /// A policy's pattern is wrong.
    #[error("virtual host '{host}': {error}")]
    Pattern {
        /// The virtual host.
        host: String,
        /// What is wrong.
        error: BadPattern,
    },
    /// A declaration contradicts what exists, or another declaration.
    #[error("virtual host '{host}': {what} '{name}' cannot be declared: {why}", why = explain(.refusal))]
    Declaration {
        /// The virtual host.
        host: String,
        /// `exchange`, `queue` or `binding from`.
        what: &'static str,
        /// The name that was declared.
        name: String,
        /// Why it cannot be declared.
        refusal: Box<Refusal>,
    },
}

/// Changes that bring a virtual host to what the settings declare.
struct Plan {
    commands: Vec<TopologyCommand>,
    /// The topology after these commands.
    topology: Topology,
    /// Declarations that cannot be done.
    refused: Vec<SettingsError>,
}

impl Plan {
    fn add(&mut self, command: TopologyCommand) {
        self.topology = self.topology.apply(&command);
        self.commands.push(command);
    }

    fn take(
        &mut self,
        decided: Result<Option<TopologyCommand>, Refusal>,
        refused: impl FnOnce(Refusal) -> SettingsError,
    ) {
        match decided {
            Ok(command) => command.into_iter().for_each(|command| self.add(command)),
            Err(refusal) => self.refused.push(refused(refusal)),
        }
    }

    /// Fail with the first declaration that cannot be done.
    fn check_refusals(self) -> Result<(), SettingsError> {
        self.refused.into_iter().next().map_or(Ok(()), Err)
    }
}

fn is_policies(command: &TopologyCommand) -> bool {
    matches!(command, TopologyCommand::SetPolicies(_))
}

/// Applies the declarations of the configuration file.
pub(crate) struct Configuration<'a>(pub(crate) &'a Services);

impl Configuration<'_> {
    /// Applies new settings. With `first`, declarations that conflict with recovered objects are only logged.
    pub(super) fn take_settings(
        &self,
        settings: Settings,
        log: &dyn MetadataLog,
        first: bool,
    ) -> Result<(), SettingsError> {
        let _reloading = self.0.hosts().lock_changes();
        let now = self.0.clock().now();
        let default = DeclaredHost { name: DEFAULT_HOST.to_owned(), ..DeclaredHost::default() };
        let implied =
            (!settings.virtual_hosts.iter().any(|host| host.name == DEFAULT_HOST)).then_some(default);
        let mut hosts = (**self.0.hosts().load()).clone();
        let others = self.other_hosts_with_policies(&hosts, &settings);
        let declared = implied.iter().chain(&settings.virtual_hosts).chain(&others);
        let declared: Vec<&DeclaredHost> = declared.collect();
        for host in &declared {
            hosts.entry(host.name.as_str().into()).or_insert_with_key(|name| {
                let topology = Topology::new(settings.topology);
                Arc::new(VirtualHost::new(Arc::clone(name), topology, self.0.store().cloned()))
            });
        }
        for host in &declared {
            let topology = hosts[host.name.as_str()].topology();
            let mut plan = self.plan(host, (**topology).clone())?;
            if first && !plan.refused.is_empty() {
                plan = self.plan(host, Topology::new(settings.topology))?;
            }
            plan.check_refusals()?;
        }
        self.0.hosts().publish(Arc::new(hosts.clone()));
        for host in &declared {
            self.apply_declarations(&hosts[host.name.as_str()], host, log.declares_directly(), now)?;
        }
        self.0.runtime().set_settings(settings);
        self.0.logins().make_guest();
        self.0.metadata().access_changed();
        log.settings_changed();
        Ok(())
    }

    /// Virtual hosts that the settings do not declare, and that have policies or are to have some.
    /// Administrators have made them all.
    fn other_hosts_with_policies(&self, hosts: &Hosts, settings: &Settings) -> Vec<DeclaredHost> {
        let administered = self.0.metadata().load();
        let is_declared = |name: &str| settings.virtual_hosts.iter().any(|host| host.name == name);
        let others = hosts.iter().filter(|(name, host)| {
            ***name != *DEFAULT_HOST
                && !is_declared(name)
                && (!host.topology().policies().is_empty() || administered.policies_of(name).next().is_some())
        });
        others.map(|(name, _)| DeclaredHost { name: name.to_string(), ..DeclaredHost::default() }).collect()
    }

    /// Plan the commands that bring `topology` to what the settings declare.
    fn plan(&self, declared: &DeclaredHost, topology: Topology) -> Result<Plan, SettingsError> {
        let (vhost, settings, administered) =
            (declared.name.as_str().into(), self.0.settings(), self.0.metadata().load());
        let policies = all_policies(&administered, &declared.name, &declared.policies);
        let policies =
            policies.map_err(|error| SettingsError::Pattern { host: declared.name.clone(), error })?;
        let mut plan = Plan { commands: Vec::new(), topology, refused: Vec::new() };
        plan.add(TopologyCommand::SetPolicies(policies));
        let refused = |what, name: &str| {
            let (host, name) = (declared.name.clone(), name.to_owned());
            move |refusal: Refusal| SettingsError::Declaration {
                host,
                what,
                name,
                refusal: Box::new(refusal),
            }
        };
        for (name, settings) in &declared.exchanges {
            let decided = plan.topology.decide_declare_exchange(name, Some(settings));
            let followers = decided.iter().flatten().flat_map(|it| plan.topology.decide_followers(it));
            let followers: Vec<_> = followers.collect();
            if decided.is_ok() {
                let holding = plan
                    .topology
                    .decide_holding_queue(name, settings, || self.0.queues().registry().next_id());
                plan.take(
                    holding.map(|it| it.and_then(QueueDecision::into_command)),
                    refused("exchange", name),
                );
            }
            plan.take(decided, refused("exchange", name));
            for follower in followers {
                match follower {
                    Ok(binding) => plan.add(binding),
                    // A client's subscription must not keep the broker from starting.
                    Err(refusal) => tracing::warn!(
                        "cannot bind a subscription to the topic {name:?} to the new exchange: {refusal}"
                    ),
                }
            }
        }
        for (name, queue) in &declared.queues {
            let decider = Decider {
                vhost: &vhost,
                topology: &plan.topology,
                settings: &settings,
                administered: &administered,
                connection: SETTINGS_OWNER,
            };
            let (queue, id) = (decider.with_defaults(name, queue), self.0.queues().registry().next_id());
            let decided = plan.topology.decide_declare_queue(name, Some(&queue), SETTINGS_OWNER, id);
            let decided = decided.map(|decision| decider.with_sizing(decision));
            plan.take(decided.map(QueueDecision::into_command), refused("queue", name));
        }
        for binding in &declared.bindings {
            let decided = plan.topology.decide_bind(binding, SETTINGS_OWNER);
            plan.take(decided, refused("binding from", &binding.source));
        }
        Ok(plan)
    }

    /// What the settings declare and each virtual host lacks, besides policies.
    pub(crate) fn missing_declarations(&self) -> Vec<(Arc<str>, Vec<TopologyCommand>)> {
        let missing = |declared: &DeclaredHost| {
            let host = self.0.hosts().host(&declared.name)?;
            let Plan { mut commands, refused, .. } = self.plan(declared, (**host.topology()).clone()).ok()?;
            commands.retain(|command| !is_policies(command));
            if commands.is_empty() {
                refused
                    .iter()
                    .for_each(|refused| tracing::warn!("{refused}; keeping the cluster's definition"));
            }
            Some((Arc::clone(host.name()), commands))
        };
        self.0.settings().virtual_hosts.iter().filter_map(missing).collect()
    }

    fn apply_declarations(
        &self,
        host: &Arc<VirtualHost>,
        declared: &DeclaredHost,
        declares_directly: bool,
        now: Time,
    ) -> Result<(), SettingsError> {
        let change = host.change();
        let Plan { mut commands, refused, .. } = self.plan(declared, (*change.current).clone())?;
        for refused in refused {
            // At a start, or when a client was quicker than the settings, it is too late to refuse them.
            tracing::warn!("{refused}; keeping the definition that clients created");
        }
        commands.retain(|command| declares_directly || is_policies(command));
        apply_commands(self.0.queues(), host, change, commands, now);
        Ok(())
    }
}
