//! Bugs that a plan can plant in its disks and clients, to show that the oracles can fail.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ValueEnum)]
pub enum Bug {
    /// The disks report a sync, and do nothing.
    SyncLies,
    /// Clients do not send their acknowledgements.
    AcksForgotten,
    /// Clients handle the deliveries of one read in reverse order.
    DeliveriesReversed,
    /// An MQTT client forgets the packet ids that it has received when it reconnects.
    ReceivedIdsForgotten,
    /// An MQTT client forgets its unfinished publishes when it reconnects, and uses their packet ids again.
    SentIdsForgotten,
    /// An MQTT client always asks for a clean start.
    SessionDiscarded,
    /// A will does not replace the retained status of its client.
    WillNotRetained,
    /// A revocation is confirmed, and not carried out.
    RevocationForgotten,
    /// A user that is deleted and created again keeps its identity.
    UserIdReused,
    /// An empty pattern for reading matches every name.
    EmptyPatternMatches,
}

pub static PLANTED: OnceLock<Option<Bug>> = OnceLock::new();

impl Bug {
    pub fn is_planted(self) -> bool {
        PLANTED.get() == Some(&Some(self))
    }
}
