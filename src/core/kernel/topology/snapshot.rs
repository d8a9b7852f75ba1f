//! A topology as plain data.

use super::{Policy, Topology, TopologyBounds, TopologyCommand};
use crate::ids::QueueId;
use crate::settings::{Binding, ExchangeSettings, QueueSettings};
use std::sync::Arc;

/// The content of a topology. Indices and effective values are computed again from it.
#[derive(Clone, Debug, PartialEq)]
pub struct TopologySnapshot {
    /// The number of commands that were applied.
    pub version: u64,
    /// Policies, in the order of precedence.
    pub policies: Vec<Policy>,
    /// Exchanges by name, without the predeclared ones.
    pub exchanges: Vec<(Arc<str>, Arc<ExchangeSettings>)>,
    /// Queues by name.
    pub queues: Vec<(QueueId, Arc<str>, Arc<QueueSettings>)>,
    /// Bindings by source.
    pub bindings: Vec<Binding>,
}

impl Topology {
    /// This topology as plain data.
    #[must_use]
    pub fn snapshot(&self) -> TopologySnapshot {
        let declared = self.exchanges.values().filter(|exchange| !exchange.system);
        TopologySnapshot {
            version: self.version,
            policies: self.policies.to_vec(),
            exchanges: declared.map(|it| (Arc::clone(&it.name), Arc::clone(&it.settings))).collect(),
            queues: self
                .queues
                .values()
                .map(|queue| (queue.id, Arc::clone(&queue.name), Arc::clone(&queue.settings)))
                .collect(),
            bindings: self.bindings().map(super::BindingRecord::to_binding).collect(),
        }
    }

    /// The topology that a snapshot was taken of. Later commands of the log can be applied to it.
    #[must_use]
    pub fn restore(bounds: TopologyBounds, snapshot: TopologySnapshot) -> Topology {
        let TopologySnapshot { version, policies, exchanges, queues, bindings } = snapshot;
        let mut topology = Topology::new(bounds);
        topology.apply_one(&TopologyCommand::SetPolicies(policies));
        for (name, settings) in exchanges {
            topology.apply_one(&TopologyCommand::DeclareExchange { name, settings });
        }
        for (id, name, settings) in queues {
            topology.apply_one(&TopologyCommand::DeclareQueue { id, name, settings });
        }
        for binding in bindings {
            topology.apply_one(&TopologyCommand::Bind(binding));
        }
        topology.set_version(version);
        topology
    }
}
