//! The broker's settings, passed in at startup and at each reload. Their syntax is already validated.

use crate::model::access::DeclaredAccess;
use fairlead_auth::Authentication;
use fairlead_kernel::settings::TimeoutAction;
use fairlead_kernel::settings::{Binding, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::{PolicyDefinition, PolicyKind, TopologyBounds};

/// Settings of a broker. [`crate::Broker::reload`] says which of them a running broker takes.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Users, and how they log in.
    pub authentication: Authentication,
    /// Permissions and limits of users and virtual hosts.
    pub access: DeclaredAccess,
    /// Most connections.
    pub connections: u64,
    /// Most connections of one user.
    pub connections_per_user: u64,
    /// Most queues, exchanges and bindings of a virtual host.
    pub topology: TopologyBounds,
    /// Most bytes of publishes in an uncommitted transaction.
    pub transaction_bytes: u64,
    /// Most bytes of memory for all open transactions. They get less if others have used up the pool.
    pub transaction_memory: u64,
    /// The response to an acknowledgement timeout, unless the queue has its own.
    pub timeout_action: TimeoutAction,
    /// Most branches of distributed transactions in a virtual host.
    pub branches: u64,
    /// Most bytes in all branches of a virtual host, prepared or not.
    pub branch_bytes: u64,
    /// Most bytes of messages that are still arriving, over all connections.
    pub arriving_bytes: u64,
    /// The bytes that the whole process may use. Buffers without a setting of their own get shares of it.
    pub memory_limit: u64,
    /// Whether other nodes also deliver to this broker's consumers, so that its own deliveries get smaller shares.
    pub shares_consumers: bool,
    /// Whether transient messages go to disk when memory is short.
    pub spill_transient: bool,
    /// Bytes of messages above which publishers are stopped.
    pub memory_stop_above: u64,
    /// Bytes of messages above which queues leave their messages and entries to the journal, where they can.
    pub memory_page_out_above: u64,
    /// Bytes of messages that a queue holds in memory. Above, arriving messages stay on disk only, if they are
    /// recorded. A reload does not change this bound.
    pub queue_memory: u64,
    /// Bytes that may wait for the disk. Above, the broker stops reading connections that wait for some of
    /// them.
    pub journal_pending: u64,
    /// Virtual hosts, with what is declared in them. `/` exists even if it is not listed.
    pub virtual_hosts: Vec<DeclaredHost>,
    /// How the queue type in a declaration is treated.
    pub declarations: DeclarationRules,
    /// Whether recovered queues wait for [`crate::Broker::definitions_applied`]. Only a start reads this.
    pub awaits_definitions: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            authentication: Authentication::default(),
            access: DeclaredAccess::default(),
            connections: 65_536,
            connections_per_user: 65_536,
            topology: TopologyBounds { queues: 1_000_000, exchanges: 100_000, bindings: 10_000_000 },
            transaction_bytes: 256 << 20,
            transaction_memory: 2 << 30,
            timeout_action: TimeoutAction::default(),
            branches: 10_000,
            branch_bytes: 256 << 20,
            arriving_bytes: 1 << 30,
            memory_limit: 4 << 30,
            shares_consumers: false,
            spill_transient: true,
            memory_stop_above: 1 << 30,
            memory_page_out_above: 512 << 20,
            queue_memory: 16 << 20,
            journal_pending: 64 << 20,
            virtual_hosts: Vec::new(),
            declarations: DeclarationRules::default(),
            awaits_definitions: false,
        }
    }
}

/// How the queue type in a declaration is treated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeclarationRules {
    /// Whether durable queues without a type become quorum queues in new virtual hosts.
    pub quorum_by_default: bool,
    /// Whether an existing quorum queue may be declared as a classic one.
    pub relaxed_quorum_checks: bool,
    /// Whether new quorum queues get two priorities and a default delivery limit.
    pub rabbitmq_4_quorum_defaults: bool,
}

/// A virtual host as the settings declare it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeclaredHost {
    /// The virtual host's name.
    pub name: String,
    /// Exchanges by name, created where they are missing.
    pub exchanges: Vec<(String, ExchangeSettings)>,
    /// Queues by name, created where they are missing.
    pub queues: Vec<(String, QueueSettings)>,
    /// Bindings, created where they are missing.
    pub bindings: Vec<Binding>,
    /// All policies of the virtual host.
    pub policies: Vec<PolicyDefinition>,
}

impl Settings {
    /// What the settings declare in a virtual host.
    pub(crate) fn host(&self, name: &str) -> Option<&DeclaredHost> {
        self.virtual_hosts.iter().find(|host| host.name == name)
    }

    /// Whether the settings define this policy, so that administrators cannot change it.
    pub(crate) fn has_policy(&self, vhost: &str, kind: PolicyKind, name: &str) -> bool {
        kind == PolicyKind::Regular
            && self.host(vhost).is_some_and(|host| host.policies.iter().any(|it| it.name == name))
    }
}

/// The virtual host that always exists.
pub(crate) const DEFAULT_HOST: &str = "/";
