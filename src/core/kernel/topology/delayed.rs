//! The holding queue of a delayed exchange: its name, its declaration, and what clients may do with it.

use super::{QueueDecision, Topology, TopologyCommand};
use crate::extensions::Extensions;
use crate::ids::{ConnectionId, QueueId};
use crate::refusal::Refusal;
use crate::settings::{ExchangeSettings, QueueKind, QueueSettings};
use std::sync::Arc;

const PREFIX: &str = "amq.delayed.";
const MAX_NAME_BYTES: usize = 255;

/// The name of the queue that holds the messages of a delayed exchange. A long name ends with a digest.
#[must_use]
pub fn holding_queue_name(exchange: &str) -> String {
    if PREFIX.len() + exchange.len() <= MAX_NAME_BYTES {
        return format!("{PREFIX}{exchange}");
    }
    let kept = &exchange[..exchange.floor_char_boundary(MAX_NAME_BYTES - PREFIX.len() - 33)];
    format!("{PREFIX}{kept}.{:032x}", xxhash_rust::xxh3::xxh3_128(exchange.as_bytes()))
}

impl Topology {
    /// Decides the declaration of the holding queue that an exchange needs. `None` if it needs none, or has it.
    ///
    /// The queue is durable even if the exchange is not, because a cluster keeps such an exchange when a node fails.
    ///
    /// # Errors
    /// Another queue has the name, or the virtual host is full.
    pub fn decide_holding_queue(
        &self,
        exchange: &str,
        settings: &ExchangeSettings,
        new_id: impl FnOnce() -> QueueId,
    ) -> Result<Option<QueueDecision>, Refusal> {
        if !settings.extensions.is_delayed || self.holding_queue(exchange).is_some() {
            return Ok(None);
        }
        let name = holding_queue_name(exchange);
        if self.queue(&name).is_some() {
            return Err(Refusal::Invalid(format!(
                "the delayed exchange needs the name of the existing queue '{name}'"
            )));
        }
        let extensions = Extensions { delayed_exchange: Some(exchange.into()), ..Extensions::default() };
        let settings = QueueSettings {
            kind: QueueKind::Quorum,
            durable: true,
            extensions: Some(Arc::new(extensions)),
            ..QueueSettings::default()
        };
        self.decide_declare_queue(&name, Some(&settings), ConnectionId(0), new_id()).map(Some)
    }

    /// The holding queue of an exchange.
    #[must_use]
    pub fn holding_queue(&self, exchange: &str) -> Option<&Arc<super::QueueRecord>> {
        self.queue(&holding_queue_name(exchange))
            .filter(|queue| queue.settings.delayed_exchange() == Some(exchange))
    }

    /// The holding queues that a later topology has lost with their exchanges.
    pub fn lost_holding_queues<'a>(
        &'a self,
        later: &'a Topology,
    ) -> impl Iterator<Item = &'a Arc<super::QueueRecord>> {
        let exchanges = (later.exchange_count() < self.exchange_count()).then(|| self.exchanges());
        let gone = exchanges.into_iter().flatten().filter(|it| it.settings.extensions.is_delayed);
        gone.filter(|it| later.exchange(&it.name).is_none()).filter_map(|it| self.holding_queue(&it.name))
    }

    /// Removes the holding queue of a deleted exchange. The exchange may have gone with its last binding, so no
    /// [`TopologyCommand`] names the queue.
    pub(super) fn delete_holding_queue(&mut self, exchange: &str) {
        if let Some(name) = self.holding_queue(exchange).map(|queue| Arc::clone(&queue.name)) {
            self.queues.remove_mut(&name);
        }
    }
}

impl QueueDecision {
    /// The command, if the queue must be created.
    #[must_use]
    pub fn into_command(self) -> Option<TopologyCommand> {
        match self {
            QueueDecision::Create(command) => Some(command),
            QueueDecision::Existing(_) => None,
        }
    }
}
