//! What a reconciliation of a BrokerCluster has found out, even if it then fails.

use crate::crd::BrokerClusterStatus;
use crate::error::Error;
use crate::status::{Fact, Health};

/// The findings of one reconciliation.
#[derive(Default)]
pub struct Findings {
    /// The new status, without its conditions.
    pub status: BrokerClusterStatus,
    /// Whether clients are served. This is reported whatever else is wrong.
    pub serves: bool,
    /// Whether the Service for clients is known to be missing.
    pub lacks_service: bool,
    /// The condition `QuorumHealthy`, for a cluster of several brokers.
    pub quorum: Option<Fact>,
    /// Whether any one member of a cluster can stop without stopping a replicated queue.
    pub is_redundant: bool,
    /// Whether a rolling update has stopped at a pod that cannot start.
    pub has_update_failed: bool,
    /// Problems that do not keep the operator from its other steps.
    troubles: Vec<Health>,
}

impl Findings {
    /// Begins with the previous status.
    pub fn new(before: &BrokerClusterStatus) -> Self {
        Self { status: BrokerClusterStatus { warnings: Vec::new(), ..before.clone() }, ..Self::default() }
    }

    /// Records a problem, unless another pod has reported the same.
    pub fn report(&mut self, trouble: Health) {
        if !self.troubles.contains(&trouble) {
            self.troubles.push(trouble);
        }
    }

    /// Whether a problem with this reason was recorded.
    pub fn has_reported(&self, reason: &str) -> bool {
        self.troubles.iter().any(|trouble| trouble.reason == reason)
    }

    /// Records a warning, unless another pod has reported the same.
    pub fn warn(&mut self, warning: String) {
        if !self.status.warnings.contains(&warning) {
            self.status.warnings.push(warning);
        }
    }

    /// Records the failure of a step on which no other step depends.
    ///
    /// # Errors
    /// The API server did not answer, so the outcome is unknown.
    pub fn tolerate<T>(&mut self, outcome: Result<T, Error>) -> Result<Option<T>, Error> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(error @ Error::Kubernetes(_)) => Err(error),
            Err(error) => {
                self.report(Health::from(&error));
                Ok(None)
            }
        }
    }

    /// Combines the outcome of the main steps with the problems.
    pub fn health(&self, main: Health) -> Health {
        self.troubles.iter().cloned().fold(Health { ready: self.serves, ..main }, Health::and)
    }
}
