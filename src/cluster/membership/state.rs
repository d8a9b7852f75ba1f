//! The state shared by the tasks of a node.
//!
//! The lock order is: the application's `turn` lock, a link's gate, the state. The first two only serialise
//! calls into the application, and nothing that the application calls takes them. The state is never locked
//! during such a call.

use crate::problem::Problem;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fairlead_consensus::{Group, Members, Replicas, Runtime, Scope, Store, View};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use crate::clocks::Clocks;
use crate::founding::{Charter, Founding};
use crate::lease::{Given, Held, LEASE};
use crate::link::{LinkHandle, Traffic};
use crate::log::proposer::Proposal;
use crate::log::roster::{Command, Contact, Member, Roster};
use crate::net::conversation::Outgoing;
use crate::net::lanes::Caller;
use crate::net::messages::{Heartbeat, Report};
use crate::net::missing_peers::MissingPeers;
use crate::net::other_cluster::Outsiders;
use crate::rollback::OwnLog;
use crate::{Application, CommitTimes, NodeId, Options, RunId, Secrets, Transport};

/// The most warnings in one period of reports.
const MAX_WARNINGS: usize = 20;
/// How long a peer may report that it does not reach this node. The two directions are dialled at different times.
const ONE_WAY_FOR: Duration = Duration::from_secs(4);

pub struct Shared {
    /// The options at startup. `peers` and `secrets` have the values that are in effect.
    pub options: Options,
    /// Rank: leaf.
    pub peers: Mutex<Arc<BTreeMap<String, String>>>,
    /// Rank: leaf.
    pub secrets: Mutex<Secrets>,
    pub id: NodeId,
    /// The epoch of the journal above 32 random bits: a later process of a node has a higher number.
    pub process: u64,
    pub runtime: Arc<dyn Runtime>,
    pub transport: Arc<dyn Transport>,
    pub scope: Arc<Scope>,
    pub store: Arc<Store>,
    pub group: OnceLock<Group>,
    pub replicas: Arc<Replicas>,
    /// Who holds this has the turn to call the application.
    pub turn: Mutex<Arc<dyn Application>>,
    /// Only for the calls that may be made at any time.
    pub application: Arc<dyn Application>,
    pub state: Mutex<State>,
    /// Wakes all that wait for a condition, also when only time has passed.
    pub changed: Notify,
    pub published: Published,
}

/// What the path of messages reads without a lock.
#[derive(Default)]
pub struct Published {
    /// The last index that the application was given, or is being given.
    pub applying: AtomicU64,
    pub applied: AtomicU64,
    /// The integer of this node's `RunId`, or of `RunId::NONE`.
    pub run: AtomicU32,
    /// The end of the lease in microseconds of the runtime's clock.
    pub lease: AtomicU64,
}

#[derive(Default)]
pub struct State {
    pub id: NodeId,
    /// The time when this was locked.
    pub now: Duration,
    pub charter: Option<Charter>,
    pub founding: Founding,
    pub missing_peers: MissingPeers,
    pub outsiders: Outsiders,
    pub roster: Roster,
    /// The last journal position that each member has attested. Like the roster, this is committed state.
    pub attested_positions: BTreeMap<NodeId, u64>,
    pub applied: u64,
    pub applied_members: Members,
    /// When other members were last applied.
    pub members_since: Duration,
    pub view: View,
    /// The term on the disk when this process began. It leads only in later ones.
    pub first_term: u64,
    pub peers: BTreeMap<NodeId, Peer>,
    /// The newest format that each node has offered in a handshake with this process.
    pub offered_formats: BTreeMap<NodeId, u32>,
    pub own_log: OwnLog,
    pub clocks: Clocks,
    /// The run that the application was told of.
    pub run: Option<RunId>,
    /// By the peer's run.
    pub links: BTreeMap<RunId, Arc<LinkHandle>>,
    pub proposals: VecDeque<Proposal>,
    /// Nodes to admit or forget. Each is proposed once; who wants it asks again.
    pub requests: BTreeMap<NodeId, Command>,
    pub known: u64,
    /// Since when this node runs and sees a majority. Only then does the silence of a peer mean something.
    pub watching_since: Duration,
    pub stopping: Stopping,
    pub commit_times: CommitTimes,
    pub refused_connections: u64,
    /// What was logged in this period of reports.
    pub warnings: BTreeSet<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Stopping {
    #[default]
    No,
    Flushing,
    EndingRun,
}

/// Another node of the cluster.
#[derive(Default)]
pub struct Peer {
    pub contact: Contact,
    /// Whether a task dials it.
    pub dialled: bool,
    /// Makes that task dial now.
    pub redial: Arc<Notify>,
    /// The peer's highest incarnation whose address has refused a connection since the peer was last heard.
    pub refused_run: RunId,
    /// The peer's incarnation that this node's application was told has ended, before the log said so.
    pub unlinked_run: Option<RunId>,
    /// The highest index that the peer has reported as committed and on its disk.
    pub durable: u64,
    /// The highest durable position that the peer has reported for its engine's journal.
    pub position: u64,
    /// When the two nodes last reached each other, or its run began.
    pub last_sign: Duration,
    /// An operator has said that it never comes back.
    pub lost: bool,
    /// Its last incarnation when it said that it has committed data which this node lacks.
    pub newer_data_in: Option<RunId>,
    pub problem: Option<Problem>,
    pub traffic: Arc<Traffic>,
    pub process: Process,
}

/// The newest process of a peer.
#[derive(Default)]
pub struct Process {
    pub number: u64,
    pub format: Option<u32>,
    /// The durable position of its engine's journal when it started. `None` before its handshake.
    pub position_at_startup: Option<u64>,
    pub said_goodbye: bool,
    /// The open control connections that it has dialled.
    pub calls: usize,
    pub connection: Option<mpsc::Sender<Outgoing>>,
    /// The connection for the log entries of queue groups.
    pub log_connection: Option<Caller>,
    /// Since when and why that connection or a link cannot be opened, although the control connection works.
    pub dial_problem: Option<(Duration, Problem)>,
    /// Whether its last control connection has carried a handshake, and then nothing.
    pub stalls_after_handshake: bool,
    pub heard: Option<Duration>,
    pub heartbeat: Heartbeat,
    /// The last heartbeat that was sent over the connection.
    pub told: Option<Heartbeat>,
    /// The last report that was sent over the connection.
    pub sent_report: Report,
    /// The members that the peer does not reach. `None` before its first report.
    pub unheard: Option<BTreeSet<NodeId>>,
    /// Since when these members have included this node.
    pub unheard_since: Option<Duration>,
    pub given: Given,
    pub held: Held,
}

impl Shared {
    pub fn lock(&self) -> parking_lot::MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.now = self.runtime.now();
        state
    }

    /// Change the state, and wake all that wait.
    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.lock());
        self.changed.notify_waiters();
        result
    }

    /// Wait until the state gives a value.
    pub async fn wait_for<T>(&self, mut look: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = look(&mut self.lock()) {
                return found;
            }
            changed.await;
        }
    }

    /// Wait until a condition holds.
    pub async fn until(&self, condition: impl Fn(&State) -> bool) {
        self.wait_for(|state| condition(state).then_some(())).await;
    }

    /// Log a warning, unless it or too many others were logged lately.
    pub fn warn(&self, text: String) {
        let mut state = self.lock();
        let is_new = state.warnings.len() < MAX_WARNINGS && state.warnings.insert(text.clone());
        drop(state);
        if is_new {
            tracing::warn!("{text}");
        }
    }

    pub fn durable_position(&self) -> u64 {
        self.application.durable_position()
    }

    /// The configured addresses by name.
    pub fn configured_peers(&self) -> Arc<BTreeMap<String, String>> {
        Arc::clone(&self.peers.lock())
    }

    pub fn contact(&self) -> Contact {
        let name = self.options.name.clone();
        Contact { address: self.peers.lock().get(&name).cloned().unwrap_or_default(), name }
    }

    /// Where to dial a node. This node's configuration goes before what the other says of itself.
    pub fn route(&self, contact: &Contact) -> Contact {
        let address = self.peers.lock().get(&contact.name).unwrap_or(&contact.address).clone();
        Contact { name: contact.name.clone(), address }
    }
}

impl State {
    /// Whether a node is this one, or its heartbeats have arrived lately. Such a node runs.
    pub fn hears(&self, node: NodeId) -> bool {
        let heard = self.peers.get(&node).and_then(|peer| peer.process.heard);
        node == self.id || heard.is_some_and(|heard| self.now < heard + LEASE)
    }

    /// Whether this node hears a node, and can open connections to it. It reports all others to its peers.
    pub fn reaches(&self, node: NodeId) -> bool {
        let problem = self.peers.get(&node).and_then(|peer| peer.process.dial_problem.as_ref());
        self.hears(node) && problem.is_none_or(|(since, _)| self.now < *since + LEASE)
    }

    /// Whether this node and another one reach each other. Only then can they work together.
    pub fn sees(&self, node: NodeId) -> bool {
        let unheard_since = self.peers.get(&node).and_then(|peer| peer.process.unheard_since);
        self.reaches(node) && unheard_since.is_none_or(|since| self.now < since + ONE_WAY_FOR)
    }

    pub fn connection(&self, node: NodeId) -> Option<&mpsc::Sender<Outgoing>> {
        self.peers.get(&node)?.process.connection.as_ref().filter(|sender| !sender.is_closed())
    }

    pub fn has_majority(&self) -> bool {
        self.view.members.majority(|node| self.sees(NodeId(node)))
    }

    pub fn leads(&self) -> bool {
        self.view.leader == Some(self.id.0)
    }

    /// The leader, if the process that was elected is in sight.
    pub fn leader(&self) -> Option<NodeId> {
        let restarted = |peer: &Peer| peer.process.heartbeat.first_term >= self.view.term;
        let leader = self.view.leader.map(NodeId);
        leader.filter(|leader| self.sees(*leader) && !self.peers.get(leader).is_some_and(restarted))
    }

    /// This node in the roster, if its last run is of that process.
    pub fn own(&self, process: u64) -> Option<&Member> {
        self.roster.members.get(&self.id).filter(|member| member.process == process)
    }

    /// Whether the process of another member's last incarnation counts as exited.
    pub fn is_gone(&self, node: NodeId, member: &Member) -> bool {
        self.peers.get(&node).is_some_and(|Peer { refused_run, process, .. }| {
            member.run == RunId::NONE
                || (*refused_run >= member.run && self.confirms_refusal(node))
                || process.number > member.process
                || (process.number == member.process && process.said_goodbye)
        })
    }

    /// Whether a refused connection means that the node has exited. A firewall also refuses connections, so a majority
    /// has to miss the node. Without a majority in sight, this node's own evidence is all there is.
    fn confirms_refusal(&self, node: NodeId) -> bool {
        let misses = |voter| {
            let unheard = self.peers.get(&voter).and_then(|peer| peer.process.unheard.as_ref());
            voter != node && self.sees(voter) && unheard.is_none_or(|unheard| unheard.contains(&node))
        };
        !self.has_majority() || self.view.members.majority(|voter| misses(NodeId(voter)))
    }

    /// Whether this node has closed its link to an incarnation that has turned out to be alive. The application has
    /// acted on that end, so only a new incarnation of this node can link to the peer again.
    pub fn has_unlinked_a_live_peer(&self) -> bool {
        self.other_runs().any(|(node, member)| {
            self.peers.get(&node).is_some_and(|peer| peer.unlinked_run == Some(member.run))
                && self.hears(node)
                && !self.is_gone(node, member)
        })
    }

    /// The other members that have a run.
    pub fn other_runs(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        let members = self.roster.members.iter().map(|(node, member)| (*node, member));
        members.filter(|(node, member)| member.running && *node != self.id)
    }

    /// Make the peers follow the roster.
    pub fn update_peers(&mut self) {
        for (node, member) in self.roster.members.iter().filter(|(node, _)| **node != self.id) {
            let peer = self.peers.entry(*node).or_default();
            if member.process >= peer.process.number && peer.contact != member.contact {
                peer.contact = member.contact.clone();
            }
        }
        self.peers.retain(|node, _| !self.roster.forgotten.contains(node));
    }
}
