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

use crate::broker::Broker;
use crate::model::explain::explain;
use crate::model::settings::{DeclaredHost, Settings};
use crate::topology::virtual_host::VirtualHost;
use crate::topology::virtual_hosts::Hosts;
use fairlead_kernel::topology::{BadPattern, Policy, QueueDecision, Topology, TopologyCommand};
use fairlead_kernel::{ConnectionId, Refusal, Time};
use std::sync::Arc;

/// The virtual host that always exists.
pub(crate) const DEFAULT_HOST: &str = "/";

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

impl Broker {
    /// Take new settings, except the bounds of virtual hosts that exist. Open connections stay, even if their
    /// user is gone.
    ///
    /// # Errors
    /// Some declaration cannot be done. Nothing has changed then.
    pub fn reload(&self, settings: Settings) -> Result<(), SettingsError> {
        self.take_settings(settings, false)
    }

    /// Take settings at a start, when virtual hosts are as clients have left them.
    ///
    /// # Errors
    /// The settings contradict themselves, whatever clients have left.
    pub(crate) fn take_first_settings(&self, settings: Settings) -> Result<(), SettingsError> {
        self.take_settings(settings, true)
    }

    fn take_settings(&self, settings: Settings, first: bool) -> Result<(), SettingsError> {
        let _reloading = self.hosts().lock_changes();
        let now = self.clock().now();
        let default = DeclaredHost { name: DEFAULT_HOST.to_owned(), ..DeclaredHost::default() };
        let implied =
            (!settings.virtual_hosts.iter().any(|host| host.name == DEFAULT_HOST)).then_some(default);
        let mut hosts = (**self.hosts().load()).clone();
        let others = self.other_hosts_with_policies(&hosts, &settings);
        let declared = implied.iter().chain(&settings.virtual_hosts).chain(&others);
        let declared: Vec<&DeclaredHost> = declared.collect();
        for host in &declared {
            hosts.entry(host.name.as_str().into()).or_insert_with_key(|name| {
                let topology = Topology::new(settings.topology);
                Arc::new(VirtualHost::new(Arc::clone(name), topology, self.store().cloned()))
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
        self.hosts().publish(Arc::new(hosts.clone()));
        for host in &declared {
            self.apply_declarations(&hosts[host.name.as_str()], host, now)?;
        }
        self.runtime().set_settings(settings);
        self.user_administration().make_guest();
        self.access_changed();
        self.cluster().into_iter().for_each(|cluster| cluster.declare_soon(self));
        Ok(())
    }

    /// Virtual hosts that the settings do not declare, and that have policies or are to have some.
    /// Administrators have made them all.
    fn other_hosts_with_policies(&self, hosts: &Hosts, settings: &Settings) -> Vec<DeclaredHost> {
        let administered = self.metadata().load();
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
        let policies = declared.policies.iter().cloned().map(Policy::new).collect::<Result<_, _>>();
        let of_file: Vec<Policy> =
            policies.map_err(|error| SettingsError::Pattern { host: declared.name.clone(), error })?;
        // The last of several policies with one name is in force.
        let mut policies = self.administered_policies(&declared.name);
        policies.extend(of_file);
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
            plan.take(decided, refused("exchange", name));
        }
        for (name, settings) in &declared.queues {
            let id = self.queues().registry().next_id();
            let typed = self.metadata().with_default_type(&declared.name, &plan.topology, name, settings);
            let decided = plan.topology.decide_declare_queue(
                name,
                typed.as_ref().or(Some(settings)),
                SETTINGS_OWNER,
                id,
            );
            let decided = decided.map(|decision| match decision {
                QueueDecision::Create(command) => Some(command),
                QueueDecision::Existing(_) => None,
            });
            plan.take(decided, refused("queue", name));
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
            let host = self.hosts().host(&declared.name)?;
            let Plan { mut commands, refused, .. } = self.plan(declared, (**host.topology()).clone()).ok()?;
            commands.retain(|command| !is_policies(command));
            if commands.is_empty() {
                refused
                    .iter()
                    .for_each(|refused| tracing::warn!("{refused}; keeping the cluster's definition"));
            }
            Some((Arc::clone(host.name()), commands))
        };
        self.settings().virtual_hosts.iter().filter_map(missing).collect()
    }

    /// Put the policies of administrators and of the settings in force in a virtual host.
    pub(crate) fn renew_policies(&self, name: &str) {
        let _reloading = self.hosts().lock_changes();
        let policies =
            self.settings().virtual_hosts.iter().find(|it| it.name == name).map(|it| it.policies.clone());
        let declared = DeclaredHost {
            name: name.to_owned(),
            policies: policies.unwrap_or_default(),
            ..DeclaredHost::default()
        };
        // This cannot fail: the patterns of the settings in force have been checked.
        self.hosts().host(name).map(|host| self.apply_declarations(&host, &declared, self.clock().now()));
    }

    fn apply_declarations(
        &self,
        host: &Arc<VirtualHost>,
        declared: &DeclaredHost,
        now: Time,
    ) -> Result<(), SettingsError> {
        let mut change = host.change();
        let before = Arc::clone(&change.current);
        let Plan { mut commands, refused, .. } = self.plan(declared, (*before).clone())?;
        for refused in refused {
            // At a start, or when a client was quicker than the settings, it is too late to refuse them.
            tracing::warn!("{refused}; keeping the definition that clients created");
        }
        if self.cluster().is_some() {
            // The rest is proposed to the cluster.
            commands.retain(is_policies);
        }
        change.prepare(commands.clone());
        for command in &commands {
            if let TopologyCommand::DeclareQueue { name, .. } = command {
                self.queues().create_cell(host, &change.current, name, now);
            }
        }
        change.publish();
        let after = Arc::clone(&change.current);
        drop(change);
        self.queues().reconfigure_changed(&before, &after, now);
        Ok(())
    }
}
