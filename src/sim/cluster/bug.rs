//! Known cluster bugs, injected between the components of a node to check that the invariants detect them.

/// A bug of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bug {
    /// None.
    #[default]
    None,
    /// Entries of the log are acknowledged without a sync.
    LogNotSynced,
    /// One node confirms messages without a sync.
    QueueNotSynced,
    /// A power cut takes back the votes of a process.
    VoteForgotten,
    /// A node never thinks that it is cut off.
    EndlessLease,
    /// A change is answered as soon as the node that was asked has it.
    AnswersEarly,
    /// One node skips some entries of the log.
    EntrySkipped,
    /// A snapshot is acknowledged and not installed.
    SnapshotIgnored,
    /// The queues of a run outlive it.
    RunEndIgnored,
    /// Some frames of a link are taken twice.
    FrameRepeated,
    /// The publishes of a transaction are passed on last one first.
    BatchReversed,
    /// Publishes that were under way when a link was lost are confirmed.
    LossConfirmed,
    /// The redelivered flag is lost between two nodes.
    FlagLost,
}

impl Bug {
    /// All of them, each with the invariant that has to find it.
    pub const ALL: [(Bug, &str); 12] = [
        (Bug::LogNotSynced, "quorum"),
        (Bug::QueueNotSynced, "quorum"),
        (Bug::VoteForgotten, "elected"),
        (Bug::EndlessLease, "visible"),
        (Bug::AnswersEarly, "visible"),
        (Bug::EntrySkipped, "agreed"),
        (Bug::SnapshotIgnored, "agreed"),
        (Bug::RunEndIgnored, "placed"),
        (Bug::FrameRepeated, "once"),
        (Bug::BatchReversed, "order"),
        (Bug::LossConfirmed, "kept"),
        (Bug::FlagLost, "holders"),
    ];
}
