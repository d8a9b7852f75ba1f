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
    /// One node applies the entries of a group that follow a missing one.
    ChainIgnored,
    /// A replica's vote is acknowledged, and written only with the next vote.
    GroupVoteNotSynced,
    /// A leader that loses its group confirms the entries that it has proposed.
    FormerLeaderConfirms,
    /// A message that one replica cannot read is dropped from all of them.
    UnreadableDropped,
    /// A group does not log the publishes that it refuses, so the next leader confirms them.
    RefusalNotLogged,
    /// A leader requeues the deliveries of a source without logging that their claims are void.
    VoidClaimAccepted,
    /// A leader delivers above the logged horizon.
    HorizonIgnored,
    /// A get is answered without waiting for the connection's earlier publishes.
    GetOvertakes,
    /// A group forgets a deleted queue while the cluster metadata still has it.
    TombstoneMissing,
    /// One place accepts the commit of a transaction after its client's process has ended.
    LateCommitAccepted,
    /// A replicated queue ignores its priorities, its message groups and its single active consumer.
    FeatureIgnored,
    /// A node reports ready whichever links are cut.
    CutsIgnored,
}

impl Bug {
    /// All of them, each with the invariant that has to find it.
    pub const ALL: [(Bug, &str); 24] = [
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
        (Bug::ChainIgnored, "agreed"),
        (Bug::GroupVoteNotSynced, "elected"),
        (Bug::FormerLeaderConfirms, "quorum"),
        (Bug::UnreadableDropped, "kept"),
        (Bug::RefusalNotLogged, "quorum"),
        (Bug::VoidClaimAccepted, "holders"),
        (Bug::HorizonIgnored, "holders"),
        (Bug::GetOvertakes, "visible"),
        (Bug::TombstoneMissing, "placed"),
        (Bug::LateCommitAccepted, "tokens"),
        (Bug::FeatureIgnored, "features"),
        (Bug::CutsIgnored, "ready"),
    ];
}
