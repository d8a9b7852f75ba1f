//! Runs the bridges of a broker, and answers for them.
//!
//! - `definitions`: validates and stores what clients define. `store`, `vault`: the stored form. `owner`: who may do what.
//! - `catalog`: the bridges that should exist. `placement`: the node that runs each.
//! - `supervisor`, `runner`: their tasks. `links`: the state of Qpid's links.
//! - `restored`: pauses the bridges of restored data.

mod catalog;
mod definitions;
mod links;
mod owner;
mod placement;
mod restored;
mod runner;
mod settings;
pub(crate) mod store;
mod supervisor;
mod vault;

pub use catalog::{Bridge, FederationLink, Interface, is_reserved};
pub use definitions::{Definitions, Error, Listed, Outcome, Prepared, Proposal, Start};
pub use links::{LinkMonitor, LinkState};
pub use owner::Owner;
pub use restored::holds_for_restore;
pub(crate) use settings::SharedSettings;
pub use settings::{ConfiguredBridge, Settings};
pub use store::StoreError;
pub use vault::VaultKey;

use crate::pump::{Key, State, Status};
use crate::route::Source;
use catalog::Catalog;
use fairlead_engine::Broker;
use fairlead_engine::events::Actor;
use fairlead_kernel::topology::Topology;
use parking_lot::Mutex;
use placement::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use store::Control;
use supervisor::Supervisor;
use tokio::task::JoinHandle;

/// What an operator can do with a bridge of any origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Stops it until it is resumed. Its buffer queue stays.
    Pause,
    /// Ends a pause. For a link of a paused federation upstream, this starts all links of that upstream.
    Resume,
    /// Reconnects it, or runs a finished bridge again.
    Restart,
}

/// A bridge with its status.
pub struct Observed {
    /// The bridge.
    pub bridge: Arc<Bridge>,
    /// Its status.
    pub status: Status,
    /// The node that it is placed on, where `Some(None)` is this one. `None` if no node has reported it.
    pub node: Option<Option<Arc<str>>>,
}

/// A bridge that is placed on this node.
struct Placed {
    bridge: Arc<Bridge>,
    status: Arc<Mutex<Status>>,
}

/// The versions of the engine's metadata and of the definitions.
type Versions = (u64, u64);

/// The bridges of one broker or node.
pub struct Bridges {
    broker: Arc<Broker>,
    settings: SharedSettings,
    definitions: Definitions,
    identity: Arc<OnceLock<Arc<str>>>,
    /// The last catalog, with the versions that it was built from.
    catalog: Mutex<Option<(Versions, Arc<Catalog>)>>,
    placed: Mutex<BTreeMap<Key, Placed>>,
    supervisor: Mutex<Option<JoinHandle<()>>>,
    is_stopping: AtomicBool,
}

impl std::fmt::Debug for Bridges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bridges").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl Bridges {
    /// Creates the service. Definitions can be stored at once, and nothing runs before [`Bridges::start`].
    #[must_use]
    pub fn new(broker: &Arc<Broker>, settings: Settings) -> Arc<Bridges> {
        let identity = Arc::new(
            settings.identity.as_deref().map_or_else(OnceLock::new, |it| Arc::<str>::from(it).into()),
        );
        let settings = SharedSettings::new(settings);
        Arc::new(Bridges {
            broker: Arc::clone(broker),
            definitions: Definitions::new(Arc::clone(broker), settings.clone()),
            settings,
            identity,
            catalog: Mutex::default(),
            placed: Mutex::default(),
            supervisor: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// Starts the bridges. `node` is this node's name in its cluster, and `listeners` are its AMQP addresses.
    pub fn start(self: &Arc<Self>, node: &str, listeners: Vec<SocketAddr>) {
        self.settings.replace(|settings| Settings { listeners, ..settings.clone() });
        let bridges = Arc::downgrade(self);
        self.broker.bridging().set_reporter(move |with_statuses| {
            serde_json::to_string(&bridges.upgrade()?.report(with_statuses)).ok()
        });
        *self.supervisor.lock() = Some(tokio::spawn(Supervisor::new(Arc::clone(self), node.into()).run()));
    }

    /// Stops all bridges, and waits until they have settled the messages in flight. That takes at most a few seconds.
    pub async fn stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.definitions.note_change();
        let supervisor = self.supervisor.lock().take();
        if let Some(supervisor) = supervisor {
            // A panic has been logged by its hook.
            drop(supervisor.await);
        }
    }

    /// Applies a reloaded configuration.
    pub fn reload(&self, settings: Settings) {
        self.settings.replace(|before| Settings { listeners: before.listeners.clone(), ..settings });
        self.definitions.note_change();
    }

    /// Whether the bridges of the definitions file start without being resumed.
    #[must_use]
    pub fn starts_imported(&self) -> bool {
        self.settings.load().start_imported
    }

    /// The definitions that clients have given.
    #[must_use]
    pub fn definitions(&self) -> &Definitions {
        &self.definitions
    }

    /// The name by which other brokers recognise this broker or cluster. `None` until a node has joined.
    #[must_use]
    pub fn identity(&self) -> Option<Arc<str>> {
        if self.identity.get().is_none() {
            let derived = self.broker.bridging().identity()?;
            self.identity.get_or_init(|| derived.into());
        }
        self.identity.get().cloned()
    }

    /// The cell that holds the identity once [`Bridges::identity`] has returned it.
    #[must_use]
    pub fn identity_cell(&self) -> Arc<OnceLock<Arc<str>>> {
        Arc::clone(&self.identity)
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    fn is_available(&self) -> bool {
        !self.is_stopping()
            && self.broker.bridging().incarnation().is_some()
            && !self.broker.node().is_some_and(|node| node.is_drained())
    }

    fn catalog(&self) -> Arc<Catalog> {
        let Some(identity) = self.identity() else { return Arc::default() };
        let versions =
            (self.broker.bridging().metadata_version(), self.definitions.version.load(Ordering::Acquire));
        let cached = self.catalog.lock().clone();
        if let Some((_, catalog)) =
            cached.filter(|(built_from, it)| *built_from == versions && it.has_current_links(&self.broker))
        {
            return catalog;
        }
        let catalog =
            Arc::new(Catalog::build(&self.broker, &self.definitions, &self.settings.load(), &identity));
        *self.catalog.lock() = Some((versions, Arc::clone(&catalog)));
        catalog
    }

    /// This runs in the task of a cluster link, so it does not build a catalog.
    fn report(&self, with_statuses: bool) -> Report {
        let catalog = self.catalog.lock().clone().map(|(_, catalog)| catalog);
        let own = catalog
            .iter()
            .flat_map(|it| it.bridges.values())
            .filter(|it| !it.is_shared)
            .map(|it| it.key.clone());
        let placed = self.placed.lock();
        let statuses = placed.iter().filter(|_| with_statuses);
        let statuses =
            statuses.map(|(key, it)| (key.clone(), it.bridge.revision.clone(), it.status.lock().clone()));
        Report { is_available: self.is_available(), own: own.collect(), statuses: statuses.collect() }
    }

    /// The bridges that are placed on this node.
    #[must_use]
    pub fn observe_here(&self) -> Vec<Observed> {
        let observe = |it: &Placed| observed(Arc::clone(&it.bridge), Some((None, it.status.lock().clone())));
        self.placed.lock().values().map(observe).collect()
    }

    /// All bridges that this node knows, as if no node had reported a status.
    #[must_use]
    pub fn without_statuses(&self) -> Vec<Observed> {
        self.catalog().bridges.values().map(|bridge| observed(Arc::clone(bridge), None)).collect()
    }

    /// All bridges that this node knows, with the statuses from the nodes that run them.
    pub async fn observe(&self) -> Vec<Observed> {
        let catalog = self.catalog();
        if catalog.bridges.is_empty() {
            return Vec::new();
        }
        let others = placement::ask_nodes(&self.broker, true).await;
        let others = others.into_iter().filter_map(|(node, report)| Some((Some(node), report?)));
        let mut statuses = BTreeMap::new();
        for (node, report) in others.chain([(None, self.report(true))]) {
            let located = |(key, revision, status)| ((key, revision), (node.clone(), status));
            statuses.extend(report.statuses.into_iter().map(located));
        }
        let observe = |bridge: &Arc<Bridge>| {
            let reported = statuses.remove(&(bridge.key.clone(), bridge.revision.clone()));
            let mut observed = observed(Arc::clone(bridge), reported);
            if self.is_held(bridge) {
                observed.status.error.get_or_insert_with(|| restored::EXPLANATION.to_owned());
            }
            observed
        };
        catalog.bridges.values().map(observe).collect()
    }

    /// The bridge with this virtual host and name.
    ///
    /// # Errors
    /// There is none.
    pub fn find(&self, key: &Key) -> Result<Arc<Bridge>, Error> {
        let found = self.catalog().bridges.get(key).cloned();
        found.ok_or_else(|| Error::NotFound(format!("bridge '{}' in virtual host '{}'", key.1, key.0)))
    }

    /// The federation links that a virtual host would have with this topology.
    #[must_use]
    pub fn links_with(&self, vhost: &Arc<str>, topology: &Topology) -> BTreeSet<Key> {
        Catalog::links(&self.broker, &self.definitions, &self.settings.load(), (vhost, topology))
    }

    /// Whether the end of a bridge deletes a buffer queue.
    #[must_use]
    pub fn deletes_buffer(&self, bridge: &Bridge) -> bool {
        let Ok(route) = &bridge.route else { return false };
        let is_kept = bridge.keeps_buffer || (self.is_held(bridge) && route.from.remote().is_some());
        matches!(route.source, Source::Exchange(_)) && !is_kept
    }

    /// Pauses, resumes or restarts a bridge for the client `by`.
    ///
    /// # Errors
    /// There is no such bridge, or the change cannot be stored.
    pub async fn act(&self, key: &Key, action: Action, by: &Actor) -> Result<(), Error> {
        let bridge = self.find(key)?;
        let what = match action {
            Action::Pause if bridge.paused => return Ok(()),
            Action::Resume if !bridge.paused => return Ok(()),
            Action::Pause => "bridge paused",
            Action::Resume => "bridge resumed",
            Action::Restart => "bridge restarted",
        };
        let change = |control: &mut Control| match action {
            Action::Pause => control.paused = true,
            // The count makes the status from before the pause obsolete.
            Action::Resume => (control.paused, control.restarts) = (false, control.restarts + 1),
            Action::Restart => {
                (control.finished, control.left, control.restarts) = (None, None, control.restarts + 1)
            }
        };
        self.change_control(key, change).await?;
        if action == Action::Resume {
            self.resume_definitions(&bridge).await?;
        }
        definitions::audit(Some(by), what, key, None);
        Ok(())
    }

    async fn change_control(&self, key: &Key, change: impl FnOnce(&mut Control)) -> Result<(), Error> {
        let key = store::control_key(key);
        let mut control: Control = store::read(&self.broker, &key).unwrap_or_default();
        change(&mut control);
        let control = Some(&control).filter(|control| **control != Control::default());
        store::write(&self.broker, vec![store::change(key, control)]).await?;
        self.definitions.note_change();
        Ok(())
    }
}

/// Combines a bridge with the status that a node has reported. A bridge without a task keeps its last counters.
fn observed(bridge: Arc<Bridge>, reported: Option<(Option<Arc<str>>, Status)>) -> Observed {
    let (node, status) = reported.unzip();
    let mut status = status.unwrap_or_default();
    let state = if bridge.paused {
        Some(State::Paused)
    } else if bridge.is_finished() {
        Some(State::Finished)
    } else {
        bridge.problem().map(|_| State::Retrying)
    };
    if let Some(state) = state {
        let Status {
            forwarded,
            parked,
            dropped,
            duplicates,
            failures,
            not_stored,
            repeated,
            missed,
            started_at,
            ..
        } = status;
        status = Status {
            state,
            error: bridge.problem().cloned(),
            forwarded,
            parked,
            dropped,
            duplicates,
            failures,
            not_stored,
            repeated,
            missed,
            started_at,
            ..Status::default()
        };
    }
    Observed { bridge, status, node }
}
