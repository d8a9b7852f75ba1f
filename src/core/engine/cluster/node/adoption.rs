//! Proposes the definitions of the single broker whose journal this node has. `map::adoption` explains the steps.

use crate::cluster::map::adoption::{ADOPTED_RUN, Adoption};
use crate::cluster::map::{Change, Map, Proposal};
use crate::cluster::proposals::Proposals;
use fairlead_cluster_api::Unreadable;
use parking_lot::Mutex;

/// The definitions, until the cluster metadata has them. Rank: leaf.
pub(super) struct PendingAdoption(pub(super) Mutex<Option<Adoption>>);

impl PendingAdoption {
    /// Proposes the adoption, if one is pending. Returns whether it is.
    pub(crate) fn propose(&self, proposals: &Proposals, map: &Map) -> bool {
        let Some(adoption) = self.0.lock().clone() else { return false };
        tracing::info!(queues = adoption.queues(), "importing the definitions of the single broker");
        proposals.propose(&Proposal::new(map.head.version, Change::Adoption(adoption)), None);
        true
    }

    /// Ends the pending adoption when the metadata has definitions. Returns whether it has ended now.
    ///
    /// # Errors
    /// The definitions are not those of this journal, so the node would delete the journal's queues.
    pub(crate) fn end(&self, map: &Map) -> Result<bool, Unreadable> {
        let mut pending = self.0.lock();
        let Some(adoption) = &*pending else { return Ok(false) };
        if map.head.runs.get(&ADOPTED_RUN) == Some(&adoption.node) {
            tracing::info!(
                queues = adoption.queues(),
                "the cluster has adopted the data of the single broker"
            );
        } else if map.administered.basis.is_none() {
            return Ok(false);
        } else if adoption.queues() > 0 {
            return Err(Unreadable(
                "the journal belongs to a single broker, but the `cluster` directory belongs to a cluster that \
                 has not adopted it; no message was changed: restore both directories from one copy, or delete \
                 the `cluster` directory to use the journal again"
                    .to_owned(),
            ));
        }
        // Otherwise this is the journal of a member, which records no identity.
        *pending = None;
        Ok(true)
    }
}
