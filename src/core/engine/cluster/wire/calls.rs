//! Requests between nodes that have one result, and belong to no client connection.

use super::step::{Step, StepAnswer};
use crate::connections::IdClaim;
use crate::management::clients::{ClientQuery, Clients};
use crate::management::details::GroupDetails;
use crate::management::fair_keys::KeyReports;
use crate::management::operations::Operation;
use crate::management::search::{Discard, Found, Search};
use crate::management::streams::StreamRequest;
use crate::store::damage::exchange::{RepairAnswer, RepairRequest};
use crate::store::group::QueueCommand;
use fairlead_kernel::queue::StreamReport;
use fairlead_kernel::{QueueId, Sequence};
use serde::{Deserialize, Serialize};

/// A request, with the virtual host and the name of its queue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Figures,
    Groups(String, String),
    Operate(String, String, Operation),
    Transaction(Step),
    /// Does nothing, so a group answers when the earlier records are committed.
    Barrier,
    Clients(ClientQuery),
    /// A step of the backup with this number.
    Backup(u64, BackupStep),
    /// Commands for the copy of a queue that moves into a group.
    Copy(Box<CopyStep>),
    /// Succeeds if the receiver has sent all its work for this closing queue.
    Flush(QueueId),
    Search(Box<Search>),
    Discard(Box<Discard>),
    /// Lists this many keys of a fair queue.
    FairKeys(String, String, usize),
    /// Drops the ready messages of one key.
    DiscardKey(String, String, String),
    StreamReport(QueueId),
    Stream(QueueId, StreamRequest),
    ClaimClientId(IdClaim),
    Repair(RepairRequest),
}

/// The result of a call.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Returned {
    pub(crate) messages: u64,
    pub(crate) groups: Option<GroupDetails>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) transaction: Option<StepAnswer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) clients: Option<Box<Clients>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<Box<Result<BackupProgress, String>>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) found: Option<Box<Found>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<Box<KeyReports>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stream: Option<Box<StreamReport>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) repair: Option<Box<RepairAnswer>>,
    /// The bytes that the record has in place of messages.
    #[serde(skip)]
    pub(crate) data: Vec<u8>,
}

impl Returned {
    pub(crate) fn of_step(transaction: Option<StepAnswer>) -> Returned {
        Returned { transaction, ..Returned::default() }
    }
}

/// The steps of a backup. Every node finishes a step before any node gets the next.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum BackupStep {
    /// Creates this directory, checks that it is empty, and keeps the journal's segments from now on.
    Prepare(String),
    Pause,
    /// Takes the cluster metadata.
    Capture,
    /// Ends the pause. It is done if nothing has become durable meanwhile.
    Resume,
    Copy,
    Report,
}

/// How far a backup has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupProgress {
    /// The bytes of journals that are copied.
    pub copied_bytes: u64,
    /// The bytes of journals that are to be copied.
    pub total_bytes: u64,
    /// Whether the step has reached its goal.
    pub(crate) is_done: bool,
}

/// Commands for the copy of a queue. Each `Enqueue` or `Annotate` takes the next messages of the record.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopyStep {
    pub(crate) target: QueueId,
    /// The sequence that the copy must have reached. Otherwise its group has lost an earlier step.
    pub(crate) from: Sequence,
    pub(crate) commands: Vec<QueueCommand>,
}
