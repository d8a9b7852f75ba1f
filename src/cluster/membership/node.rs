//! The public interface of a node: startup, status, operator commands and shutdown.

use crate::options::check_peers;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fairlead_consensus::codec::Codec;
use fairlead_consensus::{Group, GroupOptions, Replicas, Scope, Store};
use fairlead_journal::{Keeper, Writer};
use parking_lot::Mutex;

use crate::founding::{self, Charter, Identity};
use crate::groups::{self, GroupPeers};
use crate::log::host::LogHost;
use crate::log::{forget, leader, proposer};
use crate::net::messages::Request;
use crate::state::{Shared, State, Stopping};
use crate::{
    ClockReport, Error, LinkEnd, NodeId, Options, OtherCluster, Parts, Removal, RunId, Secrets, Status,
    clocks, driver, link, net, newer_data, rollback, status,
};

const FLUSH_WITHIN: Duration = Duration::from_millis(1500);
const END_RUN_WITHIN: Duration = Duration::from_secs(1);
const GOODBYE_WITHIN: Duration = Duration::from_millis(500);

/// A running node. It goes on when this is dropped.
#[derive(Clone)]
pub struct Node(pub(crate) Arc<Shared>);

/// A node, with the workers of its journal.
pub struct Started {
    /// The node.
    pub node: Node,
    /// Run it on a thread, or step it.
    pub writer: Writer,
    /// Run it on another thread, or step it.
    pub keeper: Keeper,
}

/// Read the node's folder, and start its tasks. The transport has to listen already.
///
/// # Errors
/// The options are wrong, or the folder cannot be used.
pub fn start(options: Options, parts: Parts) -> Result<Started, Error> {
    check_peers(&options.name, &options.peers)?;
    let storage = |error: fairlead_consensus::Error| Error::Storage(error.to_string());
    let Parts { runtime, transport, backend, application, fatal } = parts;
    let started = Arc::new(OnceLock::new());
    let scope = Scope::new(Arc::clone(&runtime), newer_data::tell_before(fatal, Arc::clone(&started)));
    let opened = Store::open(backend, options.journal.clone(), Arc::clone(&scope)).map_err(storage)?;
    let (id, charter) = match opened.store.identity().map(Identity::decode).transpose().map_err(storage)? {
        None => (NodeId(runtime.random().max(1)), None),
        Some(Identity::New { id }) => (id, None),
        Some(Identity::Member { id, name, charter }) if name == options.name => (id, Some(charter)),
        Some(Identity::OldCopy) => return Err(Error::Refused(rollback::old_copy(&options.name))),
        Some(Identity::Member { name, .. }) => {
            return Err(Error::Options(format!(
                "the data directory belongs to node {name}; expected the directory of node {}",
                options.name
            )));
        }
    };
    application.check_identity(id, charter.is_some()).map_err(Error::Refused)?;
    let first_term = opened.store.vote().map_or(0, |(term, _)| term);
    let mut state = State { id, first_term, ..State::default() };
    state.own_log.end_at_startup = opened.store.end();
    state.own_log.position_at_startup = application.durable_position();
    if let Some(charter) = &charter {
        adopt(&mut state, charter);
    }
    let shared = Arc::new_cyclic(|shared| Shared {
        peers: Mutex::new(Arc::new(options.peers.clone())),
        secrets: Mutex::new(options.secrets.clone()),
        options,
        id,
        process: u64::from(opened.epoch) << 32 | runtime.random() >> 32,
        runtime,
        transport,
        scope: Arc::clone(&scope),
        store: opened.store,
        group: Default::default(),
        replicas: Replicas::new(Arc::clone(&scope), Arc::new(GroupPeers(shared.clone()))),
        turn: Mutex::new(Arc::clone(&application)),
        application,
        state: Mutex::new(state),
        changed: Default::default(),
        published: Default::default(),
    });
    shared.turn.lock().set_replication(Arc::clone(&shared.replicas) as _);
    started.get_or_init(|| Arc::downgrade(&shared));
    clocks::compare(&shared);
    let node = Node(Arc::clone(&shared));
    scope.spawn(driver::tick(Arc::clone(&shared)));
    scope.spawn(async move {
        if let Err(error) = take_part(&shared, charter).await {
            shared.scope.fail(&format!("cannot start the Raft log: {error}"));
        }
    });
    Ok(Started { node, writer: opened.writer, keeper: opened.keeper })
}

fn adopt(state: &mut State, charter: &Charter) {
    charter.founders.iter().for_each(|(node, contact)| state.roster.admit(*node, contact));
    state.update_peers();
    state.charter = Some(charter.clone());
}

async fn take_part(shared: &Arc<Shared>, charter: Option<Charter>) -> Result<(), fairlead_consensus::Error> {
    let (id, scope, store, was_member) = (shared.id, &shared.scope, &shared.store, charter.is_some());
    let charter = if let Some(charter) = charter {
        charter
    } else {
        // Nobody hears of an identity or a cluster that a crash could take back.
        store.save_identity(Identity::New { id }.encode()).await?;
        scope.spawn(net::accept::run(Arc::clone(shared)));
        let charter = founding::find_cluster(shared).await;
        let identity = Identity::Member { id, name: shared.options.name.clone(), charter: charter.clone() };
        store.save_identity(identity.encode()).await?;
        shared.change(|state| adopt(state, &charter));
        tracing::info!("this node belongs to cluster {:016x}", charter.cluster);
        charter
    };
    let mut founders: Vec<_> =
        charter.founders.iter().map(|(node, contact)| (&contact.name, *node)).collect();
    founders.sort();
    let founders = founders.into_iter().take(leader::MAX_VOTERS).map(|(_, node)| node.0).collect();
    let options = GroupOptions { id: id.0, founders, snapshot_every: shared.options.snapshot_every };
    let group = Group::start(options, Arc::clone(store), Arc::new(LogHost(Arc::clone(shared)))).await?;
    shared.group.get_or_init(|| group.clone());
    if was_member {
        scope.spawn(net::accept::run(Arc::clone(shared)));
    }
    scope.spawn(driver::run(Arc::clone(shared)));
    scope.spawn(groups::watch_peers(Arc::clone(shared)));
    scope.spawn(rollback::check_at_startup(Arc::clone(shared)));
    scope.spawn(rollback::track_durable(Arc::clone(shared)));
    scope.spawn(rollback::stop_if_old_copy(Arc::clone(shared)));
    scope.spawn(proposer::run(Arc::clone(shared), group.clone()));
    scope.spawn(leader::elect(Arc::clone(shared), group.clone()));
    scope.spawn(leader::follow_roster(Arc::clone(shared), group));
    Ok(())
}

impl Node {
    /// The cluster as this node sees it.
    #[must_use]
    pub fn status(&self) -> Status {
        status::of(&self.0)
    }

    /// How the clocks of the members differ.
    #[must_use]
    pub fn clocks(&self) -> ClockReport {
        clocks::report(&self.0.lock())
    }

    /// The pairs of other nodes of which the first does not reach the second, although this node works with both.
    #[must_use]
    pub fn cuts_between_others(&self) -> Vec<(String, String)> {
        crate::reach::cuts_between_others(&self.0.lock())
    }

    /// The other cluster whose members keep connecting to this node, if there is one.
    #[must_use]
    pub fn other_cluster(&self) -> Option<OtherCluster> {
        let state = self.0.lock();
        state.charter.as_ref().and(net::other_cluster::caller(&state)).cloned()
    }

    /// Checks the Raft log on disk, and repairs it from memory. The call blocks while it reads, and the future waits for
    /// the repair.
    pub fn scrub_log(&self) -> impl Future<Output = ()> + Send + use<> {
        let repair = Arc::clone(&self.0.store).scrub();
        async move {
            // A journal that fails reports that itself.
            if let Some(repair) = repair
                && let Ok(error) = repair.await
            {
                tracing::warn!(
                    error,
                    "the Raft log was damaged, and is repaired from memory; replace the disk"
                );
            }
        }
    }

    /// Replaces the configured addresses. Open connections stay. A bootstrap that is in progress starts again.
    ///
    /// # Errors
    /// The list lacks this node, or is invalid.
    pub fn set_peers(&self, peers: BTreeMap<String, String>) -> Result<(), Error> {
        check_peers(&self.0.options.name, &peers)?;
        self.0.change(|_| *self.0.peers.lock() = Arc::new(peers));
        Ok(())
    }

    /// Replaces the secrets for new connections. Returns whether they have changed.
    pub fn set_secrets(&self, secrets: &Secrets) -> bool {
        std::mem::replace(&mut *self.0.secrets.lock(), secrets.clone()) != *secrets
    }

    /// Found the cluster without these silent nodes. The other waiting nodes follow.
    ///
    /// # Errors
    /// There is a cluster already, a name is unknown, or its node answers.
    pub fn found_without(&self, names: &[String]) -> Result<(), Error> {
        self.0.change(|state| founding::leave_out(&self.0, state, names))
    }

    /// Remove a node for good. With `lost`, this needs neither the end of its run nor a majority. Returns
    /// whether it was removed without a majority.
    ///
    /// # Errors
    /// The name is unknown, it would not be safe, or the others do not agree within 10 s.
    pub async fn forget(&self, name: &str, lost: bool) -> Result<bool, Error> {
        forget::forget(&self.0, name, lost).await
    }

    /// The first half of [`Node::forget`]. Afterwards the cluster has a majority, so the application can change its
    /// metadata before [`Node::finish_removal`].
    ///
    /// # Errors
    /// See [`Node::forget`].
    pub async fn begin_removal(&self, name: &str, lost: bool) -> Result<Removal, Error> {
        forget::begin(&self.0, name, lost).await
    }

    /// The second half of [`Node::forget`].
    ///
    /// # Errors
    /// The others do not agree within 10 s.
    pub async fn finish_removal(&self, removal: &Removal) -> Result<(), Error> {
        forget::finish(&self.0, removal).await
    }

    /// Flush the links, end the run, say goodbye, end all tasks and close the journal. This takes 3 s at most.
    pub async fn stop(&self) {
        let shared = &self.0;
        if !shared.scope.is_stopped() {
            leave(shared).await;
        }
        shared.scope.stop();
        shared.published.run.store(RunId::NONE.0, Ordering::Release);
        let _turn = shared.turn.lock();
        shared.lock().run = None;
        let peers: Vec<RunId> = shared.lock().links.keys().copied().collect();
        peers.into_iter().for_each(|peer| link::close(shared, peer, LinkEnd::Lost));
        shared.store.close();
    }
}

async fn leave(shared: &Arc<Shared>) {
    shared.change(|state| state.stopping = Stopping::Flushing);
    let flushed = |state: &State| state.links.values().filter(|link| !link.flush()).count() == 0;
    shared.runtime.within(FLUSH_WITHIN, shared.until(flushed)).await;
    // The others may have no majority without this node, so it ends its run itself.
    shared.change(|state| state.stopping = Stopping::EndingRun);
    let ended = |state: &State| {
        let is_running = state.own(shared.process).is_some_and(|own| own.running);
        !state.has_majority() || (!is_running && state.known == state.applied)
    };
    shared.runtime.within(END_RUN_WITHIN, shared.until(ended)).await;
    // Nobody waits for a node that has said goodbye, so it must not route.
    shared.published.run.store(RunId::NONE.0, Ordering::Release);
    let peers: Vec<NodeId> = shared.lock().peers.keys().copied().collect();
    let goodbyes = peers.into_iter().map(|node| net::dial::call(shared, node, Request::Goodbye));
    shared.runtime.within(GOODBYE_WITHIN, futures::future::join_all(goodbyes)).await;
}
