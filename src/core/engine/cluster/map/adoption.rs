//! The adoption of a single broker's data by a new cluster. docs/decisions/0025-adoption-and-backup.md has
//! the reasons.
//!
//! The node bootstraps the cluster alone, and proposes everything that its journal defines as one change.
//! Until that change is applied, the node registers no queue and makes no checkpoint, and the cluster admits
//! no other node. The journal therefore stays that of a single broker, and a crash only repeats the proposal.

use super::{Change, Map, declarations};
use crate::model::LISTED_USERS;
use crate::model::{AdministeredChange, AdministeredState, AnnotationKey};
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_kernel::topology::{TopologyCommand, TopologySnapshot};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The incarnation that the ids of a single broker's queues name.
pub(crate) const ADOPTED_RUN: RunId = RunId(0);

/// The definitions of a single broker. This is part of the cluster format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Adoption {
    /// The node that has the broker's journal.
    pub(crate) node: NodeId,
    administered: Vec<AdministeredChange>,
    hosts: Vec<(Arc<str>, Vec<TopologyCommand>)>,
}

impl Adoption {
    /// The definitions in a journal that names no node. `None` if it has only what every broker creates.
    pub(crate) fn of(
        administered: &AdministeredState,
        hosts: &[(Arc<str>, TopologySnapshot)],
    ) -> Option<Adoption> {
        let adoption = Adoption {
            node: NodeId::default(),
            administered: administered.records().collect(),
            hosts: hosts.iter().map(|(name, all)| (Arc::clone(name), declarations(all.clone()))).collect(),
        };
        let is_default = |record: &AdministeredChange| match record {
            // The deletion of the built-in guest must outlast the adoption.
            AdministeredChange::Basis(basis) => !basis.guest_made || !administered.users.is_empty(),
            AdministeredChange::User(_, user) => user.is_default(),
            AdministeredChange::Annotation(key, _) => key.topic.starts_with(LISTED_USERS),
            _ => false,
        };
        (!adoption.administered.iter().all(is_default) || adoption.commands().next().is_some())
            .then_some(adoption)
    }

    /// Sets or deletes annotations as part of the adoption.
    pub(crate) fn annotate(&mut self, changes: Vec<(AnnotationKey, Option<Arc<str>>)>) {
        self.administered
            .extend(changes.into_iter().map(|(key, value)| AdministeredChange::Annotation(key, value)));
    }

    fn commands(&self) -> impl Iterator<Item = &TopologyCommand> {
        self.hosts.iter().flat_map(|(_, commands)| commands)
    }

    /// The number of queues that a single broker has declared.
    pub(crate) fn queues(&self) -> usize {
        let is_adopted = |command: &&TopologyCommand| matches!(command, TopologyCommand::DeclareQueue { id, .. } if RunId::of_number(id.0) == ADOPTED_RUN);
        self.commands().filter(is_adopted).count()
    }

    pub(crate) fn apply_to(&self, map: &mut Map) {
        map.head.runs.insert(ADOPTED_RUN, self.node);
        map.change(&Change::Administered(self.administered.clone()));
        for (host, commands) in &self.hosts {
            let topology = map.host(host);
            *topology = topology.apply_all(commands);
        }
    }
}
