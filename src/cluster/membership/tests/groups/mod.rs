//! Queue groups on whole nodes, with logs in memory. The replica on node `n` has the id `n + 1`.

mod bad_input;
mod failover;
mod faults;
mod formats;
mod host;
mod members;
mod old_copies;
mod replication;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::world::World;
use crate::NodeId;
use crate::replication::{GroupId, Replica, ReplicaHost, ReplicaId, ReplicaOptions};
use host::{Contents, Host, Memory};

fn id(at: usize) -> ReplicaId {
    ReplicaId(at as u64 + 1)
}

fn ids(nodes: impl IntoIterator<Item = usize>) -> BTreeSet<ReplicaId> {
    nodes.into_iter().map(id).collect()
}

struct Group {
    id: GroupId,
    founders: BTreeSet<ReplicaId>,
    nodes: Arc<Mutex<BTreeMap<ReplicaId, NodeId>>>,
    running: BTreeMap<usize, (Host, Arc<dyn Replica>)>,
    /// The disks of the replicas that do not run.
    disks: BTreeMap<usize, Contents>,
    /// The longest state that any replica has had.
    history: Mutex<Vec<Bytes>>,
}

impl Group {
    fn new(number: u8, size: usize) -> Self {
        Self {
            id: GroupId(number),
            founders: ids(0..size),
            nodes: Arc::default(),
            running: BTreeMap::new(),
            disks: BTreeMap::new(),
            history: Mutex::default(),
        }
    }

    /// Starts a group on the first nodes, with node 0 as its leader.
    async fn founded(world: &World, number: u8, size: usize) -> Self {
        let mut group = Self::new(number, size);
        (0..size).for_each(|at| group.start(world, at));
        let follows_node_0 = |group: &Self| {
            group.replica(0).campaign();
            (0..size).all(|at| group.memory(at).view.leader == Some(id(0))) && group.has_converged()
        };
        group.until(world, 100, follows_node_0).await;
        group
    }

    fn start(&mut self, world: &World, at: usize) {
        self.nodes.lock().insert(id(at), world.node(at).0.id);
        let host = Host::new(self.disks.remove(&at).unwrap_or_default(), Arc::clone(&self.nodes));
        let replication = world.toy(at).replication.clone().unwrap();
        replication.spawn(Box::pin(host.clone().run_disk()));
        let options = ReplicaOptions { group: self.id, id: id(at), founders: self.founders.clone() };
        self.running.insert(at, (host.clone(), replication.start(options, Arc::new(host))));
    }

    /// Stops a replica, and loses its unsynced writes.
    fn stop(&mut self, at: usize) {
        let (host, replica) = self.running.remove(&at).unwrap();
        replica.stop();
        self.disks.insert(at, host.memory.lock().durable.clone());
    }

    fn kill(&mut self, world: &mut World, at: usize) {
        world.kill(at);
        self.stop(at);
    }

    fn restart(&mut self, world: &mut World, at: usize) {
        world.start(at);
        self.start(world, at);
    }

    fn host(&self, at: usize) -> &Host {
        &self.running[&at].0
    }

    fn memory(&self, at: usize) -> MutexGuard<'_, Memory> {
        self.host(at).memory.lock()
    }

    fn replica(&self, at: usize) -> &dyn Replica {
        &*self.running[&at].1
    }

    fn leads(&self, at: usize) -> bool {
        self.memory(at).view.leader == Some(id(at))
    }

    /// The node that reports itself as the leader of the highest term.
    fn leader(&self) -> Option<usize> {
        self.running.keys().copied().filter(|at| self.leads(*at)).max_by_key(|at| self.memory(*at).view.term)
    }

    fn applied(&self, at: usize) -> usize {
        self.memory(at).contents.state.len()
    }

    fn applied_index(&self, at: usize) -> Option<u64> {
        self.memory(at).contents.applied.last.map(|id| id.index)
    }

    /// Whether every running replica has applied the leader's whole log.
    fn has_converged(&self) -> bool {
        self.leader().is_some_and(|leader| {
            let last = self.host(leader).stored().last;
            self.running.keys().all(|at| self.memory(*at).contents.applied.last == last)
        })
    }

    /// Asserts that every state is a prefix of the longest state that has ever existed.
    fn check(&self) {
        let mut history = self.history.lock();
        for at in self.running.keys() {
            let state = &self.memory(*at).contents.state;
            // Long entries are compared by their first bytes, because this runs at every step.
            let agree =
                |(a, b): (&Bytes, &Bytes)| a.len() == b.len() && a.iter().take(32).eq(b.iter().take(32));
            assert!(state.iter().zip(history.iter()).all(agree), "node {at} has diverged");
            let known = history.len();
            history.extend(state.iter().skip(known).cloned());
        }
    }

    /// Waits at most this many simulated milliseconds for a condition.
    async fn until(&self, world: &World, millis: u64, condition: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + Duration::from_millis(millis);
        let is_met = |_: &World| {
            self.check();
            let is_met = condition(self);
            assert!(is_met || Instant::now() <= deadline, "not within {millis} ms: {}", self.describe());
            is_met
        };
        world.until(millis + 100, is_met).await;
    }

    fn describe(&self) -> String {
        let describe = |at: &usize| {
            let stored = self.host(*at).stored();
            format!("\nnode {at}: {:?} {stored:?}", self.memory(*at).view)
        };
        self.running.keys().map(describe).collect()
    }

    /// Proposes an entry, and waits until the leader has applied it.
    async fn commit(&self, world: &World, millis: u64, data: impl Into<Bytes>) {
        let (leader, data) = (self.leader().unwrap(), data.into());
        let before = self.applied(leader);
        self.replica(leader).propose(data.clone());
        self.until(world, millis, |group| group.memory(leader).contents.state[before..].contains(&data))
            .await;
    }

    /// Purges a replica's applied entries.
    async fn purge(&self, world: &World, at: usize) {
        let index = self.applied_index(at);
        self.replica(at).purge(index.unwrap());
        self.until(world, 600, |group| group.memory(at).contents.purged.map(|id| id.index) == index).await;
    }
}

async fn three_replicas() -> (World, Group) {
    let world = World::founded(3).await;
    let group = Group::founded(&world, 0, 3).await;
    (world, group)
}
