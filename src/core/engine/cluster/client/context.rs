//! What the client connections of a node share.

use super::remote_consumers::SuspendedClients;
use crate::cluster::context::Cluster;
use crate::cluster::moving::Moving;
use crate::cluster::transaction::Transactions;
use crate::cluster::transaction::coordinator::OpenBranches;
use crate::runtime::LogLimit;
use crate::session::Connection;
use fairlead_kernel::Time;
use fairlead_kernel::session::{SessionEnd, Unsettled};
use parking_lot::Mutex;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct ClientContext {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) branches: OpenBranches,
    pub(crate) moving: Arc<Moving>,
    /// Connections whose clients have gone before their last requests were done. Rank: leaf.
    pub(crate) ending: Mutex<Vec<Ending>>,
    pub(crate) suspended: SuspendedClients,
    pub(crate) dropped_publishes: LogLimit,
}

/// A connection that ends when its last requests are done.
pub(super) type Ending = (Connection, Vec<Unsettled>, SessionEnd);

impl ClientContext {
    /// End the connections whose last requests are done by now. Returns whether that were all.
    pub(crate) fn end_connections(&self, now: Time) -> bool {
        let ready: Vec<_> = self
            .ending
            .lock()
            .extract_if(.., |(connection, ..)| connection.caller().outbox().take_nudge())
            .collect();
        ready.into_iter().for_each(|(mut connection, unsettled, end)| connection.end(&unsettled, end, now));
        self.ending.lock().is_empty()
    }
}
