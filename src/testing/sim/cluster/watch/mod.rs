//! Sits between the cluster layer and the engine of a process, and reports their calls to the invariants.
//!
//! Changes, snapshots and frames are prefixed with some numbers when they are sent. The prefix is removed
//! when they are received.

mod entries;
pub(super) mod replicas;

use crate::cluster::plan::Plan;
use crate::cluster::runtime::TrueTime;
use crate::cluster::{Bug, Counts};
use crate::disk::Seen;
use crate::message::MARK;
use crate::oracle::cluster::{agreed, once, placed, quorum};
use crate::oracle::{Checked, Violation, violated};
use crate::trace::Trace;
use bytes::Bytes;
use fairlead_cluster_api::replication::{GroupId, Replication};
use fairlead_cluster_api::{Agreed, AgreedLog, Application, Link, LinkEnd, NodeId, RunId, Unreadable};
use fairlead_engine::Broker;
use fairlead_journal::backend::simulated::Random;
use parking_lot::Mutex;
use replicas::{Group, WatchedReplication};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

/// Something that may cost clients what they have on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Link,
    Run,
    Process,
    /// The node's disks are gone.
    Disk,
    /// Reads of the node's disk have failed until now.
    Reads,
    /// A leader has begun an epoch in some group.
    Leader,
    /// Some group has logged that the node's clients hold no deliveries.
    Claims,
}

impl Loss {
    /// Whether it ends connections between nodes.
    pub fn disconnects(self) -> bool {
        matches!(self, Loss::Link | Loss::Run | Loss::Process)
    }
}

/// What becomes of a proposal that is reported as failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    Refused,
    Appended,
}

/// What all parts of a seed write to.
pub(crate) struct Witness {
    pub bug: Bug,
    /// The number of nodes that have bootstrapped the cluster.
    pub founders: usize,
    pub time: TrueTime,
    pub trace: Trace,
    pub counts: Mutex<Counts>,
    pub log: Mutex<agreed::Log>,
    /// For each node, what the disk of its log has synced.
    pub log_disks: Vec<Arc<Mutex<Seen>>>,
    /// For each node, what the disk of its queues has synced.
    pub queue_disks: Vec<Arc<Mutex<Seen>>>,
    /// Losses that the model has not heard of, with their nodes.
    pub losses: Mutex<Vec<(usize, Loss)>>,
    /// The first violation that was seen within a task.
    pub violation: Mutex<Option<Violation>>,
    pub groups: Mutex<BTreeMap<GroupId, Group>>,
    /// The nodes whose replicas have changed since their states were last compared.
    pub changed_replicas: Mutex<BTreeSet<usize>>,
    /// The number of nodes that were removed from the cluster.
    pub removed_nodes: AtomicU64,
    /// One in so many proposals of a group's leader fails. 0 is never.
    pub failing_proposal_one_in: AtomicU64,
    random: Mutex<Random>,
    links: AtomicU64,
}

impl Witness {
    pub fn new(&Plan { nodes, founders, .. }: &Plan, bug: Bug, trace: Trace, random: Random) -> Witness {
        Witness {
            bug,
            founders,
            time: TrueTime::default(),
            trace,
            counts: Mutex::default(),
            log: Mutex::default(),
            log_disks: (0..nodes).map(|_| Arc::default()).collect(),
            queue_disks: (0..nodes).map(|_| Arc::default()).collect(),
            losses: Mutex::default(),
            violation: Mutex::default(),
            groups: Mutex::default(),
            changed_replicas: Mutex::default(),
            removed_nodes: AtomicU64::new(0),
            failing_proposal_one_in: AtomicU64::new(0),
            random: Mutex::new(random),
            links: AtomicU64::new(0),
        }
    }

    /// Count something that has happened, and add it to the trace.
    pub fn note(&self, kind: &'static str, details: std::fmt::Arguments<'_>) {
        *self.counts.lock().0.entry(kind).or_default() += 1;
        self.trace.note(format_args!("{:>6} {kind}: {details}", self.time.now()));
    }

    /// Decides whether a proposal fails. That is more likely for an entry that keeps a response, which only a
    /// change of the leader puts to the test.
    pub fn proposal_failure(&self, keeps_response: bool) -> Option<Failure> {
        let (one_in, mut random) = (self.failing_proposal_one_in.load(Relaxed), self.random.lock());
        let fails = one_in != 0 && random.one_in(if keeps_response { one_in.div_ceil(3) } else { one_in });
        fails.then(|| if random.one_in(2) { Failure::Appended } else { Failure::Refused })
    }

    pub fn check(&self, checked: Checked) {
        if let Err(violation) = checked {
            self.violation.lock().get_or_insert(violation);
        }
    }
}

fn with_numbers<const N: usize>(numbers: [u64; N], bytes: &[u8]) -> Vec<u8> {
    [numbers.map(u64::to_le_bytes).as_flattened(), bytes].concat()
}

fn without_numbers<const N: usize>(bytes: &[u8]) -> Result<([u64; N], &[u8]), Unreadable> {
    let short = || Unreadable(format!("{} bytes; expected at least {N} numbers", bytes.len()));
    let (front, rest) = bytes.split_at_checked(8 * N).ok_or_else(short)?;
    Ok((std::array::from_fn(|at| u64::from_le_bytes(front.as_chunks().0[at])), rest))
}

/// The engine of one process.
pub(crate) struct WatchedEngine {
    pub node: usize,
    pub witness: Arc<Witness>,
    pub broker: Arc<Broker>,
    pub engine: Arc<dyn Application>,
    /// How many entries the engine has had.
    pub applied: Arc<AtomicU64>,
    /// The engine only has weak references to these, so that a killed process is freed.
    pub logs: Mutex<Vec<Arc<dyn AgreedLog>>>,
}

impl WatchedEngine {
    fn check_state(&self) {
        let Some((_, hash)) = self.broker.node().map(|node| node.map_hash()) else { return };
        self.witness.check(self.witness.log.lock().state(self.node, self.applied.load(Relaxed), hash));
    }
}

impl Application for WatchedEngine {
    fn check_identity(&self, node: NodeId, is_member: bool) -> Result<(), String> {
        self.engine.check_identity(node, is_member)
    }

    fn set_replication(&self, replication: Arc<dyn Replication>) {
        let witness = Arc::clone(&self.witness);
        self.engine.set_replication(Arc::new(WatchedReplication { node: self.node, witness, replication }));
    }

    fn durable_position(&self) -> u64 {
        self.engine.durable_position()
    }

    fn check_removal(&self, node: NodeId) -> Result<(), String> {
        self.engine.check_removal(node)
    }

    fn apply(&self, index: u64, agreed: Agreed<'_>) -> Result<(), Unreadable> {
        let (node, witness) = (self.node, &self.witness);
        let place = self.applied.fetch_add(1, Relaxed);
        let is_new = witness.log.lock().len() == place;
        witness.note("applied", format_args!("node {node}, index {index}, {}", agreed::describe(agreed)));
        witness.check(witness.log.lock().applied(node, place, index, agreed));
        match agreed {
            Agreed::Change(run, number, bytes) => {
                let ([_, mark], change) = without_numbers(bytes)?;
                witness.check(quorum::applied(&witness.log_disks, witness.founders, index, mark));
                if witness.bug != Bug::EntrySkipped || node != 1 || !index.is_multiple_of(7) {
                    self.engine.apply(index, Agreed::Change(run, number, change))?;
                }
            }
            Agreed::RunEnded(run) => {
                let ended = witness.log.lock().node_of(run);
                witness.losses.lock().extend(ended.filter(|_| is_new).map(|node| (node, Loss::Run)));
                if witness.bug != Bug::RunEndIgnored {
                    self.engine.apply(index, agreed)?;
                }
                if let Some(home) = ended {
                    witness.check(placed::run_ended(node, home, &self.broker.reports().queues()));
                }
            }
            Agreed::NodeForgotten(_) => {
                witness.removed_nodes.fetch_add(u64::from(is_new), Relaxed);
                self.engine.apply(index, agreed)?;
            }
            Agreed::RunBegan(..) | Agreed::FormatRaised(_) => self.engine.apply(index, agreed)?,
        }
        self.check_state();
        if witness.bug == Bug::AnswersEarly {
            self.engine.known_everywhere(index);
        }
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        with_numbers([self.applied.load(Relaxed)], &self.engine.snapshot())
    }

    fn restore(&self, snapshot: &[u8]) -> Result<(), Unreadable> {
        let ([applied], snapshot) = without_numbers(snapshot)?;
        self.witness.note("snapshot", format_args!("node {} restores {applied} entries", self.node));
        self.witness.check(agreed::restored(self.node, self.applied.swap(applied, Relaxed), applied));
        if self.witness.bug != Bug::SnapshotIgnored {
            self.engine.restore(snapshot)?;
        }
        self.check_state();
        Ok(())
    }

    fn begin(&self, run: RunId, log: Arc<dyn AgreedLog>) {
        self.witness.note("run", format_args!("node {} is {run:?}", self.node));
        let watched = WatchedLog { run, log: Arc::downgrade(&log), witness: Arc::clone(&self.witness) };
        self.logs.lock().push(log);
        self.engine.begin(run, Arc::new(watched));
    }

    fn known_everywhere(&self, index: u64) {
        self.witness.log.lock().known_everywhere(index);
        self.engine.known_everywhere(index);
    }

    fn open_link(&self, peer: RunId) -> Arc<dyn Link> {
        self.witness.note("link opened", format_args!("node {} to {peer:?}", self.node));
        Arc::new(WatchedLink {
            node: self.node,
            peer,
            number: self.witness.links.fetch_add(1, Relaxed),
            link: self.engine.open_link(peer),
            witness: Arc::clone(&self.witness),
            applied: Arc::clone(&self.applied),
            sent: AtomicU64::new(0),
            received: Mutex::default(),
        })
    }
}

struct WatchedLog {
    run: RunId,
    log: Weak<dyn AgreedLog>,
    witness: Arc<Witness>,
}

impl AgreedLog for WatchedLog {
    fn propose(&self, number: u64, change: Bytes) {
        // The disks know a change by this mark, as they know a message.
        let mark = [u64::from_le_bytes(MARK), self.run.first_number() + number];
        if let Some(log) = self.log.upgrade() {
            self.witness.note("proposed", format_args!("change {number} of {:?}", self.run));
            log.propose(number, with_numbers(mark, &change).into());
        }
    }

    fn is_cut_off(&self) -> bool {
        self.witness.bug != Bug::EndlessLease && self.log.upgrade().is_none_or(|log| log.is_cut_off())
    }

    fn has_majority(&self) -> bool {
        self.log.upgrade().is_some_and(|log| log.has_majority())
    }

    fn isolation(&self, node: NodeId) -> Option<fairlead_cluster::Isolation> {
        self.log.upgrade()?.isolation(node)
    }
}

struct WatchedLink {
    node: usize,
    peer: RunId,
    number: u64,
    link: Arc<dyn Link>,
    witness: Arc<Witness>,
    applied: Arc<AtomicU64>,
    sent: AtomicU64,
    received: Mutex<once::Frames>,
}

impl Link for WatchedLink {
    fn poll_frame(&self, context: &mut Context<'_>) -> Poll<Bytes> {
        self.link.poll_frame(context).map(|frame| {
            let numbers = [self.number, self.sent.fetch_add(1, Relaxed), self.applied.load(Relaxed)];
            with_numbers(numbers, &frame).into()
        })
    }

    fn receive(&self, frame: &[u8]) -> Result<(), Unreadable> {
        let ([link, number, applied], frame) = without_numbers(frame)?;
        let (node, peer, witness) = (self.node, self.peer, &self.witness);
        witness.note("frame", format_args!("node {node} from {peer:?}, {} bytes", frame.len()));
        witness.check(self.received.lock().received(node, link, number));
        witness.check(agreed::frame(node, self.applied.load(Relaxed), applied));
        if witness.bug == Bug::FrameRepeated && number % 8 == 7 {
            self.link.receive(frame)?;
        }
        // Few simulated frames are long enough to have their own buffer, so others take that path too.
        let result = if number % 4 == 3 {
            self.link.receive_shared(&Bytes::copy_from_slice(frame))
        } else {
            self.link.receive(frame)
        };
        result.inspect_err(|error| {
            witness
                .check(Err(violated("service", format!("node {node} refuses a frame of {peer:?}: {error}"))));
        })
    }

    fn close(&self, end: LinkEnd) {
        self.witness.note("link closed", format_args!("node {} to {:?}, {end:?}", self.node, self.peer));
        self.witness.losses.lock().push((self.node, Loss::Link));
        self.link.close(end);
    }
}
