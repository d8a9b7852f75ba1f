//! The interface that decides where the requests and publishes of a connection are executed.

use crate::queue::{BatchScratch, Owner, QueueCell, Scratch};
use crate::runtime::outbox::Outbox;
use crate::session::caller::Caller;
use crate::session::connection::Connection;
use crate::session::publish::batch::Batch;
use crate::session::table::SessionTable;
use fairlead_kernel::session::{Event, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal, SessionId, Time};
use std::sync::Arc;
use std::task::{Context, Poll};

/// The parts of a connection that a dispatcher can use in the middle of a batch.
pub(crate) struct Requester<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) sessions: &'a mut SessionTable,
}

/// Each connection has its own dispatcher. The default methods execute everything on this broker.
pub(crate) trait Dispatcher: std::fmt::Debug + Send + Sync {
    /// Creates the dispatcher for another connection.
    fn for_outbox(&self, outbox: &Arc<Outbox>) -> Arc<dyn Dispatcher>;

    /// Checks that a connection may open a virtual host now.
    fn admit(&self, _connection: ConnectionId) -> Result<(), Refusal> {
        Ok(())
    }

    /// Executes a permitted request. The result is as for [`Connection::execute`].
    fn execute(
        &self,
        connection: &mut Connection,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        connection.execute_locally(session, request, now)
    }

    /// Continues a waiting request, after the connection's outbox was nudged.
    fn resume(&self, _connection: &mut Connection, _now: Time) {}

    /// Sends the publishes of a batch to the queues of other nodes. The local queues already have theirs.
    fn forward(&self, _sessions: &mut SessionTable, _batch: &mut Batch<'_, '_>, _lists: &mut BatchScratch) {}

    /// Sends publishes to the node that keeps the exchange histories. Returns false if that is this node.
    fn relay(
        &self,
        _sessions: &mut SessionTable,
        _indexes: &[u32],
        _batch: &mut Batch<'_, '_>,
        _scratch: &mut Scratch,
    ) -> bool {
        false
    }

    /// Removes queues that were lost with their node and are still in the topology.
    fn retain_existing(&self, _cells: &mut Vec<Arc<QueueCell>>) {}

    /// Checks that a transaction with this many publishes and these queues can end on this node.
    fn check_transaction(&self, _publishes: usize, _lists: &BatchScratch) -> Result<(), Refusal> {
        Ok(())
    }

    /// Sends a transacted publish to its branch if that is on another node, and returns whether it is.
    fn publish_in_branch(
        &self,
        _requester: &mut Requester<'_>,
        _publish: &Publish<'_>,
    ) -> Result<bool, Refusal> {
        Ok(false)
    }

    /// Returns credit to a consumer of another node's queue.
    fn grant(&self, _connection: ConnectionId, _owner: Owner, _consumer: ConsumerId, _bytes: u64) {}

    /// Tells other nodes that the client has taken their large answers to Gets.
    fn report_read_gets(&self, _connection: ConnectionId) {}

    /// Whether the connection has published to a node that may have no capacity left.
    fn has_published(&self) -> bool {
        false
    }

    /// Ready when the nodes that the connection uses can take more. If the adapter `obeys_alarms` by itself, an alarm is
    /// only reported to it.
    fn poll_room(
        &self,
        _connection: ConnectionId,
        _obeys_alarms: bool,
        _context: &mut Context<'_>,
    ) -> Poll<()> {
        Poll::Ready(())
    }

    /// Stops deliveries to the connection's consumers on other nodes.
    fn begin_leaving(&self, _connection: ConnectionId) {}

    /// Removes the connection's consumers on other nodes, and requeues their deliveries.
    fn drop_consumers(&self, _caller: &Caller) {}

    /// Prepares the end of a connection. Returns false if the dispatcher has taken it over, to end it after
    /// its pending requests.
    fn end(
        &self,
        _connection: &mut Connection,
        _unsettled: &[Unsettled],
        _end: SessionEnd,
        _now: Time,
    ) -> bool {
        true
    }
}

/// The dispatcher of a single broker.
#[derive(Debug)]
pub(crate) struct LocalDispatcher;

impl Dispatcher for LocalDispatcher {
    fn for_outbox(&self, _outbox: &Arc<Outbox>) -> Arc<dyn Dispatcher> {
        // A shared instance would make all threads contend for its reference count.
        Arc::new(LocalDispatcher)
    }
}
