//! The tasks and Raft groups that the cluster layer runs for the engine.

use fairlead_cluster_api::replication::{Boxed, Replication};
use parking_lot::Mutex;
use std::sync::Arc;

/// `None` before the node starts and after it stops. Rank: leaf.
#[derive(Default)]
pub(crate) struct Tasks(Arc<Mutex<Option<Arc<dyn Replication>>>>);

/// Runs a function when the task that owns it ends, which is when the node stops.
pub(crate) struct OnStop<F: FnMut()>(pub(crate) F);

impl<F: FnMut()> Drop for OnStop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

impl Tasks {
    pub(crate) fn set_replication(&self, replication: Arc<dyn Replication>) {
        *self.0.lock() = Some(replication);
        // The cluster layer refers to the engine, so this reference must not outlive the node.
        let slot = Arc::clone(&self.0);
        let guard = OnStop(move || drop(slot.lock().take()));
        self.spawn(Box::pin(async move {
            std::future::pending::<()>().await;
            drop(guard);
        }));
    }

    pub(crate) fn replication(&self) -> Option<Arc<dyn Replication>> {
        self.0.lock().clone()
    }

    /// Runs a task until it ends or the node stops.
    pub(crate) fn spawn(&self, task: Boxed<()>) {
        if let Some(replication) = self.replication() {
            replication.spawn(task);
        }
    }
}
