//! Details of one virtual host's queues, exchanges and bindings, for AMQP 0-10's management.

use crate::management::published::Reports;
use crate::management::report::QueueReport;
pub use crate::topology::ExchangeTraffic;
use fairlead_kernel::queue::GroupState;
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, MatchMode};
use fairlead_kernel::topology::{ExchangeRecord, QueueRecord};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a request waits for connections that have not described themselves yet.
const PATIENCE: Duration = Duration::from_millis(250);

/// A queue's report, with the number of its bindings.
#[derive(Clone, Debug)]
pub struct QueueDetails {
    /// The queue's report, as the HTTP API has it.
    pub report: QueueReport,
    /// Bindings that lead to the queue, including the default exchange's.
    pub bindings: u64,
}

/// An exchange with its traffic.
#[derive(Clone, Debug)]
pub struct ExchangeDetails {
    /// The exchange's name.
    pub name: Arc<str>,
    /// The declared settings.
    pub settings: Arc<ExchangeSettings>,
    /// The number of bindings. The default exchange has one for each queue.
    pub bindings: u64,
    /// Messages that have come to the exchange.
    pub traffic: ExchangeTraffic,
}

/// The message groups of a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GroupDetails {
    /// The header that names a message's group.
    pub header: String,
    /// The first 10,000 groups, by name.
    pub groups: BTreeMap<Vec<u8>, GroupState>,
}

impl Reports {
    /// Wait briefly until every connection has described its present state.
    pub async fn connections_caught_up(&self) {
        self.services.connections().wait_for_descriptions(PATIENCE).await;
    }

    /// The queues of a virtual host, or only the one with that name.
    #[must_use]
    pub fn queue_details(&self, vhost: &str, name: Option<&str>) -> Vec<QueueDetails> {
        let Some(host) = self.services.hosts().host(vhost) else { return Vec::new() };
        let topology = host.topology();
        let queues = self.services.queues().load();
        let look = |record: &Arc<QueueRecord>| {
            let cell = queues.get(&record.id())?;
            let bindings = 1 + topology.bindings_of(record.name()).count() as u64;
            Some(QueueDetails { report: self.queue_report(&host, record, cell), bindings })
        };
        match name {
            Some(name) => topology.queue(name).and_then(look).into_iter().collect(),
            None => topology.queues().filter_map(look).collect(),
        }
    }

    /// The exchanges of a virtual host, or only the one with that name.
    #[must_use]
    pub fn exchange_details(&self, vhost: &str, name: Option<&str>) -> Vec<ExchangeDetails> {
        let Some(host) = self.services.hosts().host(vhost) else { return Vec::new() };
        let topology = host.topology();
        let look = |record: &Arc<ExchangeRecord>| ExchangeDetails {
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            bindings: match record.name().is_empty() {
                true => topology.queue_count() as u64,
                false => record.binding_count() as u64,
            },
            traffic: host.exchange_traffic(record.name()),
        };
        match name {
            Some(name) => topology.exchange(name).map(look).into_iter().collect(),
            None => topology.exchanges().map(look).collect(),
        }
    }

    /// The bindings of a virtual host that lead to queues, including the default exchange's.
    #[must_use]
    pub fn queue_bindings(&self, vhost: &str) -> Vec<Binding> {
        let Some(host) = self.services.hosts().host(vhost) else { return Vec::new() };
        let topology = host.topology();
        let implicit = topology.queues().map(|queue| Binding {
            source: String::new(),
            destination: Destination::Queue(queue.name().to_string()),
            key: queue.name().to_string(),
            match_mode: MatchMode::All,
            arguments: Vec::new(),
        });
        let declared = topology.bindings().map(fairlead_kernel::topology::BindingRecord::to_binding);
        implicit.chain(declared.filter(|it| matches!(it.destination, Destination::Queue(_)))).collect()
    }
}
