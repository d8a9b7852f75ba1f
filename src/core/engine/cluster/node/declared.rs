//! Proposals that come from the configuration and from administrators.

use super::Node;
use crate::administration::{Command, Configuration, Decide, Fault, MetadataLog, Outcome};
use crate::cluster::Cluster;
use crate::cluster::map::{Change, Proposal};
use crate::runtime::BoxFuture;
use crate::runtime::events::Actor;
use crate::services::Services;
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::QueueSettings;

/// Most commands of a virtual host in one proposal.
const COMMANDS: usize = 1000;

impl Cluster {
    /// Have the janitor propose what the configuration declares.
    pub(crate) fn declare_soon(&self, services: &Services) {
        let last = self.proposals.last();
        *self.declaring.lock() = Some(last);
        services.runtime().janitor().wake();
    }

    /// Propose what the configuration declares and the map lacks. When that is nothing, the node has joined.
    pub(crate) fn propose_declarations(&self, services: &Services) {
        let Some(after) = *self.declaring.lock() else { return };
        if !self.is_following() || self.proposals.is_pending(after) {
            return;
        }
        let map = self.map.lock();
        if self.nodes.load().run.is_none() || self.awaits_groups(&map, services.clock().now()) {
            return;
        }
        *self.declaring.lock() = None;
        let mut changes = Vec::new();
        if map.administered.basis.is_none() {
            changes.push(Change::Administered(services.metadata().load().records().collect()));
        }
        for (host, mut commands) in Configuration(services).missing_declarations() {
            self.fit_declarations(&mut commands);
            self.retain_own_declarations(&mut commands);
            commands.truncate(COMMANDS);
            self.place_queues(&self.nodes.load(), &mut commands);
            if !commands.is_empty() || !map.hosts.contains_key(&host) {
                changes.push(Change::Topology(host, commands));
            }
        }
        if changes.is_empty() {
            self.joined.send_replace(true);
        }
        for change in changes {
            self.proposals.propose(&Proposal::new(map.head.version, change), None);
            self.declare_soon(services);
        }
    }
}

impl MetadataLog for Node {
    /// Returns when every node has applied the changes.
    fn commit<'a>(
        &'a self,
        command: Command,
        decide: Decide<'a>,
        _by: Option<&'a Actor>,
    ) -> BoxFuture<'a, Result<Outcome, Fault>> {
        Box::pin(self.agree(move || {
            let basis = self.cluster.proposals.basis();
            let (outcome, changes) = decide(&self.cluster.fit_command(command.clone()))?;
            self.cluster.check_changes(&changes)?;
            Ok((outcome, (!changes.is_empty()).then(|| Proposal::new(basis, Change::Administered(changes)))))
        }))
    }

    fn check_available(&self) -> Result<(), Unavailable> {
        if self.cluster.has_joined() { Ok(()) } else { Err(Unavailable::NotJoined) }
    }

    fn names_unknown_node(&self, settings: &QueueSettings) -> bool {
        matches!(self.cluster.chosen_node(&self.cluster.nodes.load(), settings), Err(Refusal::UnknownNode(_)))
    }

    fn declares_directly(&self) -> bool {
        false
    }

    fn settings_changed(&self) {
        self.cluster.declare_soon(&self.services);
    }
}
