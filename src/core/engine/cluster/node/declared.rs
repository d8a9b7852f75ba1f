//! Proposals that come from the configuration and from administrators.

use super::handle::NodeHandle;
use super::planning::Planning;
use crate::administration::{Command, Configuration, Decide, Fault, MetadataLog, Outcome};
use crate::cluster::context::Node;
use crate::cluster::group::placement::Declarer;
use crate::cluster::map::{Change, Proposal};
use crate::lifecycle::old_users::implicit_access;
use crate::runtime::BoxFuture;
use crate::runtime::events::Actor;
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::QueueSettings;
use parking_lot::Mutex;

/// Most commands of a virtual host in one proposal.
const COMMANDS: usize = 1000;

/// Whether the configuration may declare something that the map lacks, and the proposal that has to be applied
/// before the next look. Rank: leaf.
#[derive(Default)]
pub(super) struct Declaring(Mutex<Option<u64>>);

impl Declaring {
    pub(super) fn is_due(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Have the janitor propose what the configuration declares.
    pub(crate) fn declare_soon(&self, node: &Node) {
        let Node { services, cluster } = node;
        let last = cluster.proposals.last();
        *self.0.lock() = Some(last);
        services.runtime().janitor().wake();
    }

    /// Propose what the configuration declares and the map lacks. When that is nothing, the node has joined.
    pub(crate) fn propose_declarations(&self, planning: &Planning, node: &Node) {
        let Node { services, cluster } = node;
        let Some(after) = *self.0.lock() else { return };
        if cluster.proposals.is_pending(after) {
            return;
        }
        let map = cluster.map.lock();
        if cluster.nodes().run.is_none() || planning.awaits_groups(cluster, &map, services.clock().now()) {
            return;
        }
        *self.0.lock() = None;
        let mut changes = Vec::new();
        if map.administered.basis.is_none() {
            changes.push(Change::Administered(services.metadata().load().records().collect()));
        }
        changes.extend(implicit_access(services, &map.administered).next().map(Change::Administered));
        for (host, mut commands) in Configuration(services).missing_declarations() {
            cluster.placer().retain_own_declarations(&mut commands);
            commands.truncate(COMMANDS);
            cluster.placer().place_queues(&mut commands, Declarer::Administrator);
            if !commands.is_empty() || !map.hosts.contains_key(&host) {
                changes.push(Change::Topology(host, commands));
            }
        }
        if changes.is_empty() {
            cluster.joined.send_replace(true);
        }
        for change in changes {
            cluster.proposals.propose(&Proposal::new(map.head.version, change), None);
            self.declare_soon(node);
        }
    }
}

impl MetadataLog for NodeHandle {
    /// Returns when every node has applied the changes.
    fn commit<'a>(
        &'a self,
        command: Command,
        decide: Decide<'a>,
        _by: Option<&'a Actor>,
    ) -> BoxFuture<'a, Result<Outcome, Fault>> {
        Box::pin(self.node.agree(move || {
            let basis = self.node.cluster.proposals.basis();
            let (outcome, changes) = decide(&command)?;
            Ok((outcome, (!changes.is_empty()).then(|| Proposal::new(basis, Change::Administered(changes)))))
        }))
    }

    fn check_available(&self) -> Result<(), Unavailable> {
        if self.node.cluster.has_joined() { Ok(()) } else { Err(Unavailable::NotJoined) }
    }

    fn has_node(&self, name: &str) -> bool {
        self.node.cluster.placer().node_named(name).is_some()
    }

    fn names_unknown_node(&self, settings: &QueueSettings) -> bool {
        matches!(self.node.cluster.placer().chosen_node(settings), Err(Refusal::UnknownNode(_)))
    }

    fn declares_directly(&self) -> bool {
        false
    }

    fn settings_changed(&self) {
        self.parts.declaring.declare_soon(&self.node);
    }
}
