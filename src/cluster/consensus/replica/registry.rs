//! The replicas of a node, and the routing of other nodes' requests to them.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::{Replica, ReplicaHost, ReplicaId, ReplicaOptions, Replication};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::commands::{Command, Handle};
use super::instance::{self, Instance, Local, Node};
use super::messages::{Address, Reply, Request};
use super::{Lane, Peers, Sender, answer, snapshot};
use crate::codec::Codec;
use crate::{Boxed, Error, Scope};

/// How many snapshots a node sends at a time, and how many it receives.
const MAX_SNAPSHOTS: usize = 2;

/// Runs the replicas of one node.
pub struct Replicas {
    scope: Arc<Scope>,
    node: Arc<Node>,
    /// The last replica that was started in each group. The handle of a stopped replica has no instance.
    groups: Mutex<BTreeMap<u8, Arc<Handle>>>,
}

impl Replicas {
    /// Creates a node's empty set of replicas. They end with the scope.
    pub fn new(scope: Arc<Scope>, peers: Arc<dyn Peers>) -> Arc<Self> {
        let (outgoing_snapshots, incoming_snapshots) =
            (Semaphore::new(MAX_SNAPSHOTS), Semaphore::new(MAX_SNAPSHOTS));
        let node = Arc::new(Node { peers, outgoing_snapshots, incoming_snapshots });
        Arc::new(Self { scope, node, groups: Mutex::default() })
    }

    /// Begins to answer the requests of one connection.
    pub fn session(self: &Arc<Self>, sender: Sender, lane: Lane) -> Session {
        Session { replicas: Arc::clone(self), sender, lane, snapshot: None }
    }

    /// Reports that the result of [`Peers::is_alive`] may have changed.
    pub fn liveness_changed(&self) {
        self.handles().iter().filter_map(|handle| handle.instance()).for_each(|it| it.local.change(|_| {}));
    }

    /// Reports that a node has become reachable, so that leaders and candidates retry at once.
    pub fn reached(&self, node: NodeId) {
        self.handles().iter().for_each(|handle| handle.send(Command::Reached(node)));
    }

    fn handles(&self) -> Vec<Arc<Handle>> {
        self.groups.lock().values().cloned().collect()
    }

    fn find(&self, address: Address) -> Option<Arc<Instance>> {
        self.groups
            .lock()
            .get(&address.group)?
            .instance()
            .filter(|instance| instance.local.address == address)
    }
}

impl Replication for Replicas {
    fn start(&self, options: ReplicaOptions, host: Arc<dyn ReplicaHost>) -> Arc<dyn Replica> {
        let ReplicaOptions { group, id: ReplicaId(replica), .. } = options;
        let ((sender, commands), published) = (mpsc::unbounded_channel(), Arc::new(OnceLock::new()));
        let local = Arc::new(Local {
            address: Address { group: group.0, replica },
            host,
            node: Arc::clone(&self.node),
            scope: self.scope.child(),
            commands: sender.clone(),
            state: Mutex::default(),
            changed: Default::default(),
            first_retained: Default::default(),
            purging: Arc::default(),
            received_snapshot: Mutex::default(),
        });
        let handle = Arc::new(Handle::new(Arc::clone(&local.scope), sender, Arc::downgrade(&published)));
        let replaced = self.groups.lock().insert(group.0, Arc::clone(&handle));
        replaced.inspect(|older| older.stop());
        Arc::clone(&local.scope).spawn(async move {
            if let Err(reason) = instance::run(Arc::clone(&local), options, published, commands).await {
                local.fail(&format!("cannot start Raft: {reason}"));
            }
        });
        handle
    }

    fn spawn(&self, task: Boxed<()>) {
        self.scope.spawn(task);
    }
}

/// Answers the requests of one connection. Dropping it cancels the connection's snapshot transfer.
pub struct Session {
    replicas: Arc<Replicas>,
    sender: Sender,
    lane: Lane,
    snapshot: Option<snapshot::Transfer>,
}

impl Session {
    /// Passes a request to its replica, and returns the reply. Requests take effect in the order of the calls.
    ///
    /// # Errors
    /// The request is invalid. The connection must be closed.
    pub fn answer(&mut self, request: Bytes) -> Result<Boxed<Bytes>, Error> {
        let (address, request) = <(Address, Request)>::decode(request)?;
        request.check(address, self.lane)?;
        let (reply_to, reply) = oneshot::channel();
        // Wherever `reply_to` is dropped, the request is refused.
        if let Some(instance) = self.replicas.find(address) {
            match self.lane {
                Lane::Control | Lane::Log => answer::begin(instance, self.sender, request, reply_to),
                Lane::Snapshot => self
                    .snapshot
                    .get_or_insert_with(|| snapshot::Transfer::begin(instance))
                    .push(address, request, reply_to)?,
            }
        }
        Ok(Box::pin(async move { reply.await.unwrap_or(Reply::Refused).encode() }))
    }
}
