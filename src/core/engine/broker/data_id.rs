//! The identity of a broker's data. docs/decisions/0034-data-identity.md explains the design.

use super::Broker;
use crate::administration::{AnnotationKey, Command, Fault};
use crate::store::NotOnDisk;
use std::sync::Arc;

/// The most annotations in one command.
const CHANGES_PER_COMMAND: usize = 100;

/// Why a restore was not recorded.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// An annotation was refused.
    #[error(transparent)]
    Refused(#[from] Fault),
    /// The journal stopped first.
    #[error(transparent)]
    NotOnDisk(#[from] NotOnDisk),
}

/// The annotation with the random number of the latest restore.
fn restore_key() -> AnnotationKey {
    AnnotationKey { topic: "data/".into(), vhost: Arc::default(), name: "restore".into() }
}

impl Broker {
    /// Identifies the data of this broker or cluster. It is `None` while a node has not joined.
    ///
    /// The first 16 hexadecimal digits are fixed when an empty broker first starts, and all copies share them. Restored
    /// data also has a `-` and 8 digits, which change with every restore.
    #[must_use]
    pub fn data_id(&self) -> Option<String> {
        self.bridging().incarnation()?;
        let seed = self.services.metadata().load().basis?.seed;
        let origin = fairlead_auth::scram::fingerprint(b"data", seed);
        Some(match self.administration.annotation(&restore_key()) {
            Some(restore) => format!("{origin:.16}-{restore}"),
            None => format!("{origin:.16}"),
        })
    }

    /// Gives restored data a new [id](Self::data_id) from the number `random`, and changes these annotations.
    ///
    /// A single broker waits until that is on disk. A node must not have started yet. It adds the changes to the data
    /// that its cluster will adopt, so that no node ever sees the data without them. After the adoption, it does nothing.
    ///
    /// # Errors
    /// The changes cannot be stored.
    pub async fn record_restore(
        &self,
        random: u32,
        mut changes: Vec<(AnnotationKey, Option<Arc<str>>)>,
    ) -> Result<(), RestoreError> {
        changes.push((restore_key(), Some(format!("{random:08x}").into())));
        if let Some(node) = &self.node {
            node.annotate_adoption(changes);
            return Ok(());
        }
        for some in changes.chunks(CHANGES_PER_COMMAND) {
            self.administration.administer(Command::Annotate(some.to_vec()), None).await?.on_disk().await?;
        }
        Ok(())
    }
}
