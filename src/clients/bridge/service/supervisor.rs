//! Starts and stops the tasks of the bridges that are placed on this node, so that they match the catalog.

use super::catalog::{Bridge, Catalog};
use super::placement::Nodes;
use super::{Bridges, Placed, restored, runner};
use crate::ends::{AllowedHost, Dialer, Grant};
use crate::pump::{Job, Key, Status};
use crate::route::When;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// How often changes from other nodes, policies and permissions are looked for.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The shortest time between two checks, so that many changes in a row are handled together.
const MIN_PAUSE: Duration = Duration::from_millis(20);
const ASK_NODES_EVERY: Duration = Duration::from_secs(1);
/// How often a cleanup is tried that no node has finished.
const CLEAN_UP_EVERY: Duration = Duration::from_secs(5);

/// Everything that a running bridge depends on. It restarts when this changes.
#[derive(PartialEq)]
struct Launch {
    job: Arc<Job>,
    grant: Grant,
    restarts: u64,
    /// Connections that are open must obey changed settings too.
    reach: Option<(Vec<AllowedHost>, Option<PathBuf>)>,
}

/// The supervisor's side of a running bridge.
struct Running {
    launch: Launch,
    follows_consumers: Arc<AtomicBool>,
    /// Its drop stops the bridge.
    _stop: oneshot::Sender<()>,
}

impl Running {
    /// Applies the changes that need no restart, and returns whether there are no others.
    fn update(&mut self, wanted: &Launch) -> bool {
        let (current, when) = (self.launch.job.route.when, wanted.job.route.when);
        if current != when && ![current, when].contains(&When::Once) {
            Arc::make_mut(&mut Arc::make_mut(&mut self.launch.job).route).when = when;
        }
        let is_same = self.launch == *wanted;
        if is_same {
            self.follows_consumers.store(when == When::Consumers, Ordering::Relaxed);
        }
        is_same
    }
}

struct Task {
    handle: JoinHandle<()>,
    /// `None` while it stops or cleans up.
    running: Option<Running>,
}

/// A bridge that is placed on this node, or whose task has not ended yet.
struct Slot {
    bridge: Arc<Bridge>,
    status: Arc<Mutex<Status>>,
    task: Option<Task>,
    /// Whether the bridge was placed here at the last check. This node then cleans up after its deletion.
    is_placed: bool,
    /// Whether a restore has paused the bridge. A buffer queue at a remote then belongs to the original broker.
    is_held: bool,
}

pub(super) struct Supervisor {
    bridges: Arc<Bridges>,
    node: Arc<str>,
    nodes: Nodes,
    asked_nodes: Option<Instant>,
    adopted_at: Option<Instant>,
    slots: BTreeMap<Key, Slot>,
    was_truncated: bool,
    hidden: BTreeSet<Key>,
}

impl Supervisor {
    pub(super) fn new(bridges: Arc<Bridges>, node: Arc<str>) -> Supervisor {
        Supervisor {
            bridges,
            node,
            nodes: Nodes::default(),
            asked_nodes: None,
            adopted_at: None,
            slots: BTreeMap::new(),
            was_truncated: false,
            hidden: BTreeSet::new(),
        }
    }

    /// Runs until the bridges are told to stop and all tasks have ended.
    pub(super) async fn run(mut self) {
        let bridges = Arc::clone(&self.bridges);
        while !bridges.is_stopping() {
            self.check().await;
            tokio::time::sleep(MIN_PAUSE).await;
            let is_changing =
                self.slots.values().any(|slot| slot.task.as_ref().is_some_and(|it| it.running.is_none()));
            let pause = if is_changing { MIN_PAUSE } else { CHECK_EVERY };
            drop(tokio::time::timeout(pause, bridges.definitions.changed.notified()).await);
        }
        let handles: Vec<_> =
            self.slots.into_values().filter_map(|slot| slot.task).map(|task| task.handle).collect();
        for handle in handles {
            // A panic has been logged by its hook.
            drop(handle.await);
        }
    }

    async fn check(&mut self) {
        let (bridges, broker) = (Arc::clone(&self.bridges), Arc::clone(&self.bridges.broker));
        self.slots.values_mut().for_each(|slot| drop(slot.task.take_if(|task| task.handle.is_finished())));
        // A node that has not joined has an outdated catalog, from which nothing may be concluded.
        let Some(identity) = bridges.identity().filter(|_| bridges.is_available()) else {
            self.slots.values_mut().for_each(Slot::displace);
            self.asked_nodes = None;
            return self.publish();
        };
        let catalog = bridges.catalog();
        if catalog.is_truncated && !self.was_truncated {
            tracing::warn!("some federation links are not started, because limits.bridges is reached");
        }
        self.was_truncated = catalog.is_truncated;
        for (vhost, bridge) in catalog.hidden.difference(&self.hidden) {
            tracing::warn!(
                vhost = &**vhost,
                bridge = &**bridge,
                "a stored bridge does not run, because a configured route has its name"
            );
        }
        self.hidden.clone_from(&catalog.hidden);
        if broker.is_node()
            && !(catalog.bridges.is_empty() && catalog.deleted.is_empty())
            && self.asked_nodes.is_none_or(|it| it.elapsed() >= ASK_NODES_EVERY)
        {
            self.nodes.refresh(&broker).await;
            self.asked_nodes = Some(Instant::now());
        }
        self.adopt_deleted(&catalog, &identity);
        self.remove_deleted(&catalog, &identity);
        catalog.bridges.values().for_each(|bridge| self.reconcile(bridge, &identity));
        self.publish();
    }

    /// Takes over the deleted bridges whose nodes have not cleaned up after them.
    fn adopt_deleted(&mut self, catalog: &Catalog, identity: &Arc<str>) {
        if catalog.deleted.is_empty() || self.adopted_at.is_some_and(|it| it.elapsed() < CLEAN_UP_EVERY) {
            return;
        }
        self.adopted_at = Some(Instant::now());
        for bridge in catalog.deleted.values().filter(|it| !catalog.bridges.contains_key(&it.key)) {
            let launch = launch_of(&self.bridges, bridge, identity);
            if self.nodes.is_placed_on(
                &self.node,
                bridge,
                launch.as_ref().map(|it| &*it.job),
                &self.bridges.broker,
            ) {
                // A restore may have paused it.
                let slot = Slot { is_held: bridge.paused, ..Slot::new(bridge) };
                self.slots.entry(bridge.key.clone()).or_insert(slot);
            }
        }
    }

    fn remove_deleted(&mut self, catalog: &Catalog, identity: &Arc<str>) {
        for slot in self.slots.values_mut().filter(|slot| !catalog.bridges.contains_key(&slot.bridge.key)) {
            slot.stop();
            // A link that is only left out for the limit is not deleted.
            if slot.task.is_none() && std::mem::take(&mut slot.is_placed) && !catalog.is_truncated {
                let deleted = catalog.deleted.get(&slot.bridge.key).unwrap_or(&slot.bridge);
                let launch = launch_of(&self.bridges, deleted, identity);
                let launch = launch.filter(|it| !slot.is_held || it.job.route.from.remote().is_none());
                let dialer = launch.map(|launch| dialer_of(&self.bridges, &launch));
                let handle = tokio::spawn(runner::clean_up(
                    Arc::clone(&self.bridges),
                    Arc::clone(&slot.bridge),
                    dialer,
                ));
                slot.task = Some(Task { handle, running: None });
            }
        }
    }

    fn reconcile(&mut self, bridge: &Arc<Bridge>, identity: &Arc<str>) {
        let (bridges, launch) = (&self.bridges, launch_of(&self.bridges, bridge, identity));
        if !self.nodes.is_placed_on(&self.node, bridge, launch.as_ref().map(|it| &*it.job), &bridges.broker) {
            return self.slots.get_mut(&bridge.key).into_iter().for_each(Slot::displace);
        }
        // The queue is in use on the old broker, even while its bridge is paused.
        if let Some(route) =
            launch.as_ref().map(|it| &it.job.route).filter(|it| it.is_migration && !bridge.is_finished())
            && let Some((vhost, queue)) = route.local_target_queue()
        {
            bridges.broker.bridging().keep_queue(vhost, queue);
        }
        let is_known =
            self.slots.get(&bridge.key).is_some_and(|slot| slot.bridge.problem() == bridge.problem());
        if let Some(error) = bridge.problem().filter(|_| !is_known) {
            tracing::warn!(vhost = &*bridge.key.0, bridge = &*bridge.key.1, error, "a bridge cannot run");
        }
        let slot = self.slots.entry(bridge.key.clone()).or_insert_with(|| Slot::new(bridge));
        let was_held = std::mem::replace(&mut slot.is_held, bridges.is_held(bridge));
        if slot.is_held && !was_held {
            tracing::warn!(
                vhost = &*bridge.key.0,
                bridge = &*bridge.key.1,
                "a bridge is {}",
                restored::EXPLANATION
            );
        }
        let wanted = launch.filter(|_| !bridge.paused && !bridge.is_finished());
        let is_running = match slot.task.as_mut().and_then(|task| task.running.as_mut()) {
            Some(running) => wanted.as_ref().is_some_and(|wanted| running.update(wanted)),
            None => wanted.is_none(),
        };
        (slot.bridge, slot.is_placed) = (Arc::clone(bridge), true);
        if is_running {
            return;
        }
        slot.stop();
        let Some(launch) = wanted else { return };
        // The previous task reports into its own status while it stops.
        slot.status = Arc::default();
        if slot.task.is_none() {
            let (stop, stopped) = oneshot::channel();
            let follows_consumers = Arc::new(AtomicBool::new(launch.job.route.when == When::Consumers));
            let (dialer, status) = (dialer_of(bridges, &launch), Arc::clone(&slot.status));
            let handle = tokio::spawn(runner::run(
                Arc::clone(bridges),
                Arc::clone(bridge),
                dialer,
                status,
                stopped,
                Arc::clone(&follows_consumers),
            ));
            slot.task =
                Some(Task { handle, running: Some(Running { launch, follows_consumers, _stop: stop }) });
        }
    }

    fn publish(&mut self) {
        self.slots.retain(|_, slot| slot.is_placed || slot.task.is_some());
        let placed = self.slots.iter().filter(|(_, slot)| slot.is_placed);
        let placed = placed.map(|(key, slot)| {
            (key.clone(), Placed { bridge: Arc::clone(&slot.bridge), status: Arc::clone(&slot.status) })
        });
        *self.bridges.placed.lock() = placed.collect();
    }
}

impl Slot {
    fn new(bridge: &Arc<Bridge>) -> Slot {
        Slot {
            bridge: Arc::clone(bridge),
            status: Arc::default(),
            task: None,
            is_placed: true,
            is_held: false,
        }
    }

    fn stop(&mut self) {
        self.task.iter_mut().for_each(|task| task.running = None);
    }

    fn displace(&mut self) {
        self.stop();
        self.is_placed = false;
    }
}

/// `None` if the bridge cannot run.
fn launch_of(bridges: &Bridges, bridge: &Bridge, identity: &Arc<str>) -> Option<Launch> {
    let (route, grant) = (Arc::clone(bridge.route.as_ref().ok()?), bridge.grant.clone().ok()?);
    let settings = bridges.settings.load();
    let reach = route.remotes().next().map(|_| (settings.allowed_hosts.clone(), settings.files.clone()));
    let job = Job {
        key: bridge.key.clone(),
        identity: Arc::clone(identity),
        route,
        skipped: bridge.skipped.clone(),
    };
    Some(Launch { job: Arc::new(job), grant, restarts: bridge.control.restarts, reach })
}

fn dialer_of(bridges: &Bridges, launch: &Launch) -> Dialer {
    let (broker, settings) = (Arc::clone(&bridges.broker), bridges.settings.clone());
    Dialer { broker, job: Arc::clone(&launch.job), grant: launch.grant.clone(), settings }
}
