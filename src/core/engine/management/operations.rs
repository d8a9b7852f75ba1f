//! Operators' actions on a running broker: purging and moving messages, completing branches, closing
//! connections and taking snapshots.

use crate::management::action::{Action, Completion, Forward, immediately, when_written};
use crate::management::clients::{ClientQuery, Clients};
use crate::management::details::GroupDetails;
use crate::management::fair_keys::{DiscardKey, KeyReports, ListKeys};
use crate::management::search::{Discard, Found, Search};
use crate::management::selection::LocalOperations;
use crate::management::streams::{self, AskStream, ReportStream, StreamRequest};
use crate::queue::{Placement, QueueCell};
use crate::runtime::BoxFuture;
use crate::runtime::counters::Counter;
use crate::services::Services;
use crate::session::Connection;
use crate::store::{PendingWrite, Snapshot, SnapshotError};
use crate::transaction::BranchReport;
use fairlead_auth::needs::Right;
use fairlead_kernel::branch::BranchFault;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::queue::StreamReport;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::topology::QueueUse;
use std::time::Duration;

use fairlead_kernel::settings::Destination;
use fairlead_kernel::{QueueId, Refusal, Value};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;

/// A purge or a move as a value, which can be sent to the queue's node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Operation {
    /// The most messages to take; `None` takes all.
    pub most: Option<u64>,
    /// Take only messages that have this header with this value.
    pub header: Option<(String, Value)>,
    /// Where the messages go; `None` drops them. Through an exchange they go without their old trace.
    pub to: Option<Destination>,
}

/// The number of messages that an operation has taken. The result may not be on disk yet.
pub type Operated = PendingWrite<u64>;

/// An operation, after the virtual host and the name of its queue.
pub(crate) struct Operate(pub(crate) String, pub(crate) String, pub(crate) Operation);

impl Action for Operate {
    type Output = u64;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        LocalOperations(services).operate(&self.0, &self.1, &self.2).map(when_written)
    }
}

/// Describes the message groups of the queue with this virtual host and name.
pub(crate) struct ListGroups(pub(crate) String, pub(crate) String);

impl Action for ListGroups {
    type Output = Option<GroupDetails>;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        Ok(immediately(LocalOperations(services).groups(&self.0, &self.1)))
    }
}

/// Sends operators' requests to other nodes and to groups.
pub(crate) trait RemoteOperations:
    Forward<Operate>
    + Forward<ListGroups>
    + Forward<ListKeys>
    + Forward<DiscardKey>
    + Forward<ReportStream>
    + Forward<AskStream>
    + Forward<Box<Search>>
    + Forward<Box<Discard>>
    + Send
    + Sync
{
    /// See [`Operations::ask_other_nodes`].
    fn ask_other_nodes<'a>(
        &'a self,
        query: &'a ClientQuery,
        within: Duration,
    ) -> BoxFuture<'a, Vec<(Arc<str>, Option<Clients>)>>;

    /// The prepared branches that groups of replicas keep.
    fn prepared_branches(&self) -> BoxFuture<'_, Result<Vec<BranchReport>, Refusal>>;

    /// Ends one of those.
    fn end_branch<'a>(&'a self, name: (&'a str, &'a Xid), commit: bool)
    -> BoxFuture<'a, Result<(), Refusal>>;
}

/// Executes operators' actions. Those on queues work for the queues of any node.
pub struct Operations {
    services: Arc<Services>,
    remote: Option<Box<dyn RemoteOperations>>,
}

impl Operations {
    pub(crate) fn new(services: Arc<Services>, remote: Option<Box<dyn RemoteOperations>>) -> Operations {
        Operations { services, remote }
    }

    /// Runs an action here or at the owner of its queue. Even the leader's node calls the group, so that the action
    /// follows the node's earlier settlements.
    async fn run<A: Action>(&self, queue: QueueId, action: A) -> Result<A::Output, Refusal>
    where
        dyn RemoteOperations: Forward<A>,
    {
        match self.services.queues().get(queue).map(|cell| cell.placement()) {
            Some(Placement::Remote(owner)) => {
                self.remote.as_ref().ok_or(Unavailable::NotJoined)?.forward(owner, action).await
            }
            Some(Placement::Local) | None => action.run(&self.services)?.await,
        }
    }

    fn find_queue(&self, vhost: &str, queue: &str) -> Result<Arc<QueueCell>, Refusal> {
        LocalOperations(&self.services).find_queue(vhost, queue)
    }

    /// Purges or moves ready messages of a queue, oldest first. A move ends early if a target rejects a
    /// message.
    ///
    /// # Errors
    /// The queue or the target does not exist, or the queue's node is unavailable.
    pub async fn operate(
        &self,
        vhost: &str,
        queue: &str,
        operation: &Operation,
    ) -> Result<Operated, Refusal> {
        let cell = self.find_queue(vhost, queue)?;
        if cell.is_local() {
            return LocalOperations(&self.services).operate(vhost, queue, operation);
        }
        let action = Operate(vhost.into(), queue.into(), operation.clone());
        Ok(Operated::new(self.run(cell.id(), action).await?, None, None))
    }

    /// The id of a queue that a connection may search.
    ///
    /// # Errors
    /// The queue does not exist, or is exclusive to another connection.
    pub fn searchable(connection: &Connection, queue: &str) -> Result<QueueId, Refusal> {
        Ok(connection.caller().queue(queue)?.id())
    }

    /// Checks that a queue allows an operation.
    ///
    /// # Errors
    /// The queue does not exist, is a stream, or holds the messages of a delayed exchange.
    pub fn check_use(connection: &Connection, queue: &str, wanted: QueueUse) -> Result<(), Refusal> {
        connection.caller().permit(&[Right::Read.queue(queue)])?;
        connection.caller().queue(queue)?.check_use(wanted)
    }

    /// Executes a search on the node that owns or leads its queue.
    ///
    /// # Errors
    /// The queue is deleted or unavailable.
    pub async fn search(&self, search: Search) -> Result<Found, Refusal> {
        self.run(search.queue, Box::new(search)).await
    }

    /// Drops messages that a search has found. Returns their number when the result is on disk.
    ///
    /// # Errors
    /// See [`Operations::search`].
    pub async fn discard(&self, discard: Discard) -> Result<u64, Refusal> {
        self.run(discard.epoch.queue, Box::new(discard)).await
    }

    /// The stored offsets and the consumers of a stream.
    ///
    /// # Errors
    /// The queue does not exist, is no stream, or is unavailable.
    pub async fn stream_report(&self, vhost: &str, queue: &str) -> Result<StreamReport, Refusal> {
        let id = self.find_stream(vhost, queue)?.id();
        self.run(id, ReportStream(id)).await
    }

    /// Like [`Operations::stream_report`], but `None` unless this node runs the stream.
    #[must_use]
    pub fn local_stream_report(&self, vhost: &str, queue: &str) -> Option<StreamReport> {
        streams::report(&self.services, self.find_stream(vhost, queue).ok()?.id()).ok()
    }

    /// Executes a request on the node that runs a stream, and returns its result when that is on disk.
    ///
    /// # Errors
    /// The queue does not exist, is no stream, is unavailable, or refuses the request.
    pub async fn ask_stream(&self, vhost: &str, queue: &str, request: StreamRequest) -> Result<u64, Refusal> {
        let id = self.find_stream(vhost, queue)?.id();
        self.run(id, AskStream(id, request)).await
    }

    /// A stream exists only in a cluster whose nodes all understand the calls about it.
    fn find_stream(&self, vhost: &str, queue: &str) -> Result<Arc<QueueCell>, Refusal> {
        let cell = self.find_queue(vhost, queue)?;
        if cell.is_stream() {
            Ok(cell)
        } else {
            Err(Refusal::Invalid(format!("expected a stream, but found the queue '{queue}'")))
        }
    }

    /// The message groups of a queue. `None` if the queue does not exist or does not group its messages.
    pub async fn group_details(&self, vhost: &str, queue: &str) -> Option<GroupDetails> {
        self.run(self.find_queue(vhost, queue).ok()?.id(), ListGroups(vhost.into(), queue.into()))
            .await
            .ok()?
    }

    /// The `count` keys of a fair queue that have the most ready messages.
    ///
    /// # Errors
    /// The queue does not exist, or is unavailable.
    pub async fn fair_keys(&self, vhost: &str, queue: &str, count: usize) -> Result<KeyReports, Refusal> {
        self.run(self.find_queue(vhost, queue)?.id(), ListKeys(vhost.into(), queue.into(), count)).await
    }

    /// Drops the ready messages of one key of a fair queue. Returns their number when the result is on disk.
    ///
    /// # Errors
    /// The queue does not exist, or is unavailable.
    pub async fn discard_key(&self, vhost: &str, queue: &str, key: &str) -> Result<u64, Refusal> {
        let action = DiscardKey(vhost.into(), queue.into(), key.into());
        self.run(self.find_queue(vhost, queue)?.id(), action).await
    }

    /// The prepared branches of this broker, and those that the groups of its cluster keep, by virtual host
    /// and name.
    ///
    /// # Errors
    /// A group has no leader.
    pub async fn prepared_branches(&self) -> Result<Vec<BranchReport>, Refusal> {
        let mut branches = match &self.remote {
            Some(remote) => remote.prepared_branches().await?,
            None => Vec::new(),
        };
        branches.extend(self.services.coordinator().branch_reports());
        branches.sort_by(|left, right| (&left.vhost, &left.xid).cmp(&(&right.vhost, &right.xid)));
        Ok(branches)
    }

    /// Commits or rolls back a prepared branch in place of its transaction manager.
    ///
    /// # Errors
    /// The branch or its virtual host does not exist, the branch is not prepared, or its group has no leader.
    pub async fn end_branch(
        &self,
        vhost: &str,
        xid: &Xid,
        commit: bool,
    ) -> Result<PendingWrite<()>, Refusal> {
        match self.services.coordinator().end_branch_by_hand(vhost, xid, commit, self.services.clock().now())
        {
            Err(Refusal::Branch(BranchFault::Unknown)) => self
                .remote
                .as_ref()
                .ok_or(BranchFault::Unknown)?
                .end_branch((vhost, xid), commit)
                .await
                .map(|()| PendingWrite::new((), None, None)),
            ended => ended,
        }
    }

    /// Copies the data directory to an empty directory, from which another broker can start. This blocks
    /// until the copy is complete.
    ///
    /// # Errors
    /// See [`SnapshotError`]. Nothing is left in the directory.
    pub fn snapshot(&self, folder: &Path) -> Result<Snapshot, SnapshotError> {
        let store = self.services.store().ok_or(SnapshotError::NothingKept)?;
        if !self.services.queues().remote().journal_is_complete() {
            return Err(SnapshotError::Node);
        }
        let snapshot = store.copy_to(folder);
        self.services
            .counters()
            .add(if snapshot.is_ok() { Counter::SnapshotsMade } else { Counter::SnapshotsFailed }, 1);
        snapshot
    }

    /// Closes this broker's connection with this name, and tells its client the reason. Returns false if there is none.
    #[must_use]
    pub fn close_connection(&self, name: &str, reason: &str) -> bool {
        !self
            .ask_about_clients(&ClientQuery::Close { name: name.to_owned(), reason: reason.to_owned() })
            .closed
            .is_empty()
    }

    /// Lists or closes clients of this broker.
    #[must_use]
    pub fn ask_about_clients(&self, query: &ClientQuery) -> Clients {
        query.answer(&self.services)
    }

    /// Sends a request to the other nodes that this one is linked to. Returns each node's name with its answer,
    /// or with `None` if it has not answered in time.
    pub async fn ask_other_nodes(
        &self,
        query: &ClientQuery,
        within: Duration,
    ) -> Vec<(Arc<str>, Option<Clients>)> {
        let Some(remote) = &self.remote else { return Vec::new() };
        remote.ask_other_nodes(query, within).await
    }
}
