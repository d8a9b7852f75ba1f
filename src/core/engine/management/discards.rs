//! Access to the account of discarded messages.

use super::Reports;
use crate::queue::Balance;
use crate::runtime::{DiscardCount, DiscardSite};
use fairlead_kernel::queue::DiscardReason;
use std::sync::Arc;

impl Reports {
    /// The numbers of messages that this process has discarded in one virtual host, or in all including deleted ones.
    /// The list is empty if the virtual host does not exist.
    #[must_use]
    pub fn discard_totals(&self, vhost: Option<&str>) -> Vec<(DiscardReason, u64)> {
        match vhost {
            Some(vhost) => {
                self.services.hosts().host(vhost).map(|it| it.discards.totals.read()).unwrap_or_default()
            }
            None => self.services.runtime().discards().read(),
        }
    }

    /// The names of the objects of a virtual host that have discarded messages most recently, with their counts.
    #[must_use]
    pub fn discard_counts(&self, vhost: &str) -> Vec<(Arc<str>, DiscardCount)> {
        self.services.hosts().host(vhost).map(|it| it.discards.counts()).unwrap_or_default()
    }

    /// The statistics with which the simulation checks the account. This locks each queue in turn.
    #[must_use]
    pub fn balance(&self) -> Balance {
        self.services.queues().balance()
    }

    /// Counts messages that a bridge has removed from its source without passing them on.
    pub fn count_bridge_discards(&self, vhost: &str, bridge: &str, messages: u64) {
        let services = &self.services;
        if let Some(host) = services.hosts().host(vhost) {
            host.count_discarded(
                services.runtime(),
                (DiscardSite::Bridge, bridge),
                DiscardReason::Bridge,
                messages,
            );
        }
    }
}
