//! Dry runs: commands are decided in order on a private copy of the metadata, and nothing is committed.
//!
//! Commands cannot be undone: for example, a policy may already have dropped messages. A list of commands
//! that must be applied atomically is therefore tried first.

use super::Outcome;
use crate::administration::apply::PolicyChange;
use crate::administration::command::Command;
use crate::administration::decide::View;
use crate::administration::decide::users::Credentials;
use crate::administration::fault::Fault;
use crate::administration::topology_request::TopologyRequest;
use crate::model::{AdministeredChange, AdministeredState, Settings};
use crate::services::Services;
use crate::topology::Decider;
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{ConnectionId, QueueId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The metadata and the topologies as they would be after the commands so far.
#[derive(Debug)]
pub struct Trial {
    settings: Arc<Settings>,
    state: AdministeredState,
    hosts: BTreeMap<Arc<str>, Arc<Topology>>,
    next_queue: QueueId,
    keeps_administrator: bool,
}

impl Trial {
    pub(super) fn of(services: &Services, keeps_administrator: bool) -> Trial {
        let hosts = services.hosts().load();
        Trial {
            settings: Arc::clone(&services.settings()),
            state: (**services.metadata().load()).clone(),
            hosts: hosts
                .iter()
                .map(|(name, host)| (Arc::clone(name), Arc::clone(&host.topology())))
                .collect(),
            next_queue: services.queues().registry().next_id(),
            keeps_administrator,
        }
    }

    /// The same state without any queues, exchanges, bindings and policies.
    #[must_use]
    pub fn without_topologies(mut self) -> Trial {
        self.hosts
            .values_mut()
            .for_each(|topology| *topology = Arc::new(Topology::new(self.settings.topology)));
        self
    }

    /// A virtual host's topology after the commands so far.
    #[must_use]
    pub fn topology(&self, vhost: &str) -> Option<Arc<Topology>> {
        self.hosts.get(vhost).cloned()
    }

    /// Tries a command. Passwords are only validated, and queue deletions cannot be tried.
    ///
    /// # Errors
    /// The command would fail after those that were tried before it.
    pub fn try_out(&mut self, command: &Command) -> Result<Outcome, Fault> {
        if let Some(request) = TopologyRequest::of(command) {
            return self.try_request(&request);
        }
        let Trial { settings, state, hosts, keeps_administrator, .. } = &*self;
        let (outcome, changes) =
            View { settings, state, hosts, new_user: 0, keeps_administrator: *keeps_administrator }
                .decide(command, Credentials::for_trial(command).as_ref())?;
        changes.iter().for_each(|change| self.apply(change));
        Ok(outcome)
    }

    fn try_request(&mut self, request: &TopologyRequest) -> Result<Outcome, Fault> {
        let (vhost, topology) = self.hosts.get_key_value(&*request.vhost).ok_or_else(|| request.no_host())?;
        request.check(topology)?;
        self.next_queue.0 += 1;
        let decider = Decider {
            vhost,
            topology,
            settings: &self.settings,
            administered: &self.state,
            connection: ConnectionId(0),
        };
        let decision = decider
            .decide(&request.request, || self.next_queue)
            .map_err(|refusal| request.fault(refusal, topology, None))?;
        let outcome = request.outcome(!decision.commands.is_empty())?;
        self.hosts.insert(Arc::clone(vhost), Arc::new(topology.apply_all(&decision.commands)));
        Ok(outcome)
    }

    fn apply(&mut self, change: &AdministeredChange) {
        self.state.apply(change);
        match change {
            AdministeredChange::VirtualHost(name, _) => {
                self.hosts
                    .entry(Arc::clone(name))
                    .or_insert_with(|| Arc::new(Topology::new(self.settings.topology)));
            }
            AdministeredChange::NoVirtualHost(name, _) => drop(self.hosts.remove(name)),
            _ => {
                if let Some(policy) = PolicyChange::of(change, &self.settings)
                    && let Some(topology) = self.hosts.get_mut(policy.vhost)
                {
                    *topology = Arc::new(topology.apply(&policy.command(topology)));
                }
            }
        }
    }
}
