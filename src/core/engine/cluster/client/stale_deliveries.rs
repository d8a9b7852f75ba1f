//! Keeps the settlements of deliveries from a lost link away from the node's next link.
//!
//! A node requeues the deliveries of a link that ends, and after a restart it may give their sequences to other
//! messages. A client that stays connected still settles those deliveries. Each connection therefore counts the links
//! that it has lost to each node, and tags the sequence of every delivery with that count, its *generation*. A
//! delivery whose tag is not the present generation is stale.

use super::{Asked, Client};
use crate::cluster::wire::held::is_browsed;
use crate::model::Place;
use crate::session::Connection;
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use fairlead_kernel::{Refusal, Time};

impl Client {
    /// Removes the stale deliveries from a settlement or a commit, and the tags from the other deliveries.
    ///
    /// # Errors
    /// The request could complete a transaction that has lost some of its work. The connection is being closed.
    pub(super) fn remove_stale_deliveries(
        &self,
        connection: &mut Connection,
        asked: &mut Asked,
        now: Time,
    ) -> Result<(), Refusal> {
        let session = asked.session;
        match &mut asked.request {
            Request::Settle { outcome, deliveries } => {
                if let Some(place) = self.retain_current(deliveries)
                    && *outcome == Outcome::Accepted
                    && (connection.requester().sessions.branch_of(session).is_some()
                        || self.state.lock().branches.contains_key(&session))
                {
                    self.handle.disconnect(&self.cluster.nodes().away(place));
                }
                Ok(())
            }
            Request::Modify { deliveries, .. } | Request::KeepDeliveries { deliveries } => {
                self.retain_current(deliveries);
                Ok(())
            }
            Request::Commit { settlements } => {
                for (_, deliveries) in settlements.iter_mut() {
                    if let Some(place) = self.retain_current(deliveries) {
                        self.handle.disconnect(&self.cluster.nodes().away(place));
                    }
                }
                let Some(refusal) = self.handle.disconnected_for() else { return Ok(()) };
                // The adapter no longer has these deliveries, so the end of its session would not return them.
                for (_, deliveries) in settlements {
                    self.settle(connection, session, Outcome::Returned, deliveries, now);
                }
                Err(refusal)
            }
            // The client may have sent these before it is disconnected.
            Request::Branch { .. } => self.handle.disconnected_for().map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }

    /// Returns the place of a stale delivery, if there was one.
    fn retain_current(&self, deliveries: &mut Vec<Unsettled>) -> Option<Place> {
        let generations = self.handle.generations();
        if generations.is_empty() {
            return None;
        }
        let (nodes, mut stale) = (self.cluster.nodes(), None);
        deliveries.retain_mut(|delivery| {
            let Some(place) = nodes.home_of(delivery.queue) else { return true };
            let (sequence, tag) = delivery.sequence.split_tag();
            delivery.sequence = sequence;
            // A late acknowledgement can remove a message, so it must not reach another link either.
            let only_returns_credit = is_browsed(sequence) && sequence.revoked_entry().is_none();
            let is_current = only_returns_credit || tag == generations.get(&place).copied().unwrap_or(0);
            stale = stale.or((!is_current).then_some(place));
            is_current
        });
        stale
    }
}
