//! Known broker bugs, injected between the simulation and the engine to check that the invariants detect
//! them.

use fairlead_kernel::queue::DiscardReason;

/// A bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bug {
    /// None.
    #[default]
    None,
    /// The disk says that a file is synced, and it is not.
    SyncLies,
    /// The disk says that names are synced, and they are not.
    FolderSyncLies,
    /// A publish is confirmed when it is taken, not when it is on disk.
    ConfirmsEarly,
    /// An acknowledgement is taken, and never carried out.
    AcksForgotten,
    /// A transaction is carried out one publish at a time.
    TransactionInPieces,
    /// A rollback commits.
    RollbackCommits,
    /// The publishes of a batch are taken last one first.
    BatchReversed,
    /// A durable queue is kept in memory only.
    QueueNotKept,
    /// A deletion is answered, and not carried out.
    DeletionForgotten,
    /// What a consumer rejects is dropped, its dead-letter exchange forgotten.
    DeadLetterLost,
    /// What a branch publishes is there before the branch is committed.
    BranchInPieces,
    /// A branch is said to be prepared, and is not.
    PrepareForgotten,
    /// A dead letter without a route is dropped without being counted.
    DiscardUncounted,
    /// An expired message is counted twice.
    DiscardCountedTwice,
}

impl Bug {
    /// All of them.
    pub const ALL: [Bug; 14] = [
        Bug::SyncLies,
        Bug::FolderSyncLies,
        Bug::ConfirmsEarly,
        Bug::AcksForgotten,
        Bug::TransactionInPieces,
        Bug::RollbackCommits,
        Bug::BatchReversed,
        Bug::QueueNotKept,
        Bug::DeletionForgotten,
        Bug::DeadLetterLost,
        Bug::BranchInPieces,
        Bug::PrepareForgotten,
        Bug::DiscardUncounted,
        Bug::DiscardCountedTwice,
    ];

    /// The number of discards that a broker with this bug would report.
    pub(crate) fn counted(self, reason: DiscardReason, messages: u64) -> u64 {
        match (self, reason) {
            (Bug::DiscardUncounted, DiscardReason::DeadLetterUnroutable) => 0,
            (Bug::DiscardCountedTwice, DiscardReason::Expired) => 2 * messages,
            _ => messages,
        }
    }
}
