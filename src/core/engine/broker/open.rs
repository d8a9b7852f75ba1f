//! Starts a broker from its journal.

use crate::administration::SettingsError;
use crate::broker::Broker;
use crate::cluster::{Adoption, NodeSettings, Parts};
use crate::lifecycle::Startup;
use crate::lifecycle::old_users::implicit_access;
use crate::model::{AdministeredState, Settings};
use crate::runtime::Clock;
use crate::store::group::RecoveredGroup;
use crate::store::{Fatal, Recovered, recover};
use crate::topology::VirtualHost;
use fairlead_cluster_api::NodeId;
use fairlead_journal::{Backend, Keeper, Options, Writer};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::topology::Topology;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The disk storage of a broker.
pub struct Storage {
    /// The disk.
    pub backend: Arc<dyn Backend>,
    /// The journal's options.
    pub options: Options,
    /// The broker's clock.
    pub clock: Clock,
    /// Called when nothing can be written any more. The process then has to end, and say why.
    pub fatal: Fatal,
}

/// Why a broker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] fairlead_journal::Error),
    /// The settings contradict themselves, or what is recorded.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// A single broker cannot serve the replicas in the journal.
    #[error(
        "the data directory has replicated queues, which a single broker would discard; expected the `cluster` section of the node that it belongs to"
    )]
    Replicas,
}

/// A broker whose journal is open.
pub struct Opened {
    /// The broker.
    pub broker: Arc<Broker>,
    /// The journal's writer, to be run on a thread of its own or stepped.
    pub writer: Writer,
    /// The journal's keeper, to be run on a thread of its own or stepped.
    pub keeper: Keeper,
    /// What the journal has found on the disk.
    pub found: fairlead_journal::Recovered,
}

impl Broker {
    /// Creates a broker with the contents of its storage and the declarations of its settings. `readers` read
    /// the message heads of all protocols. Nothing is confirmed until the journal's writer runs.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(settings: Settings, readers: HeadReaders, storage: Storage) -> Result<Opened, OpenError> {
        let Storage { backend, options, clock, fatal } = storage;
        let Recovered {
            store,
            writer,
            keeper,
            administered,
            hosts: recorded,
            queues,
            next_queue,
            next_transaction,
            found,
            skipped: _,
        } = recover(backend, options, fatal, readers, clock.now())?;
        if queues.groups.values().any(RecoveredGroup::has_queues) {
            return Err(OpenError::Replicas);
        }
        let mut topologies: BTreeMap<_, _> = administered
            .hosts
            .keys()
            .map(|name| (Arc::clone(name), Topology::new(settings.topology)))
            .collect();
        topologies.extend(
            recorded
                .into_iter()
                .map(|(name, snapshot)| (name, Topology::restore(settings.topology, snapshot))),
        );
        let host = |(name, topology)| {
            (Arc::clone(&name), Arc::new(VirtualHost::new(name, topology, Some(Arc::clone(&store)))))
        };

        let broker =
            Broker::assemble(&settings, (readers, clock), Some(Arc::clone(&store)), administered, None);
        let services = &broker.services;
        services.logins().record_basis();
        services.queues().registry().continue_at(next_queue);
        services.queues().continue_transactions_at(next_transaction);
        services.hosts().publish(Arc::new(topologies.into_iter().map(host).collect()));
        // The policies come before the queues, which would otherwise act on the wrong limits.
        broker.administration.take_settings(settings, true)?;
        let state = Arc::clone(&services.metadata().load());
        implicit_access(services, &state).for_each(|changes| services.metadata().record(&changes));
        Startup(services).register_queues(queues);
        if store.node().is_some() {
            // The cluster does not know what happens here from now on, so the node must not rejoin with this
            // journal.
            store.record_node(NodeId(0));
        }
        broker.resume_queues_if_ready(services.clock().now());
        Ok(Opened { broker, writer, keeper, found })
    }

    /// Creates a node of a cluster. Its storage contains only its own queues. They are registered when the
    /// node has the cluster's metadata.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_node(
        settings: Settings,
        readers: HeadReaders,
        storage: Storage,
        node: NodeSettings,
    ) -> Result<Opened, OpenError> {
        let Storage { backend, options, clock, fatal } = storage;
        let Recovered { store, writer, keeper, administered, hosts, mut queues, found, .. } =
            recover(backend, options, fatal, readers, clock.now())?;
        let adoption = store.node().is_none().then(|| Adoption::of(&administered, &hosts)).flatten();
        // From an empty state, the node would record a new seed and a new guest over those of a single broker.
        let administered = if adoption.is_some() { administered } else { AdministeredState::default() };
        queues.note_recorded(hosts);
        let broker = Broker::assemble(
            &settings,
            (readers, clock),
            Some(store),
            administered,
            Some(Parts::new(node, queues, adoption)),
        );
        broker.services.logins().record_basis();
        broker.administration.take_settings(settings, true)?;
        Ok(Opened { broker, writer, keeper, found })
    }
}
