//! Nodes, their disks, and the network between them. Node 0 is `c0` at the address `0`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use fairlead_consensus::unless;
use fairlead_journal::backend::simulated::Disk;
use fairlead_journal::{Keeper, Step, Writer};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};

use super::toy::{Memory, Toy};
use crate::{
    Boxed, DialError, Incoming, Node, NodeState, Options, Parts, Runtime, Status, Stream, Transport,
};

#[derive(Default)]
pub struct Network {
    listeners: Mutex<BTreeMap<usize, mpsc::UnboundedSender<Incoming>>>,
    /// Nothing passes from the first to the second.
    pub cuts: Mutex<BTreeSet<(usize, usize)>>,
    /// For each piece of at most 64 KiB.
    pub delay: Mutex<Duration>,
    pub reset: Notify,
    pub random: Mutex<DefaultHasher>,
    /// Nodes whose disks finish nothing.
    pub hanging: Mutex<BTreeSet<usize>>,
    /// Seconds that a node's wall clock is ahead.
    pub ahead: Mutex<BTreeMap<usize, u64>>,
    /// Nodes that keep their connections, but cannot dial.
    pub without_names: Mutex<BTreeSet<usize>>,
    epoch: std::sync::OnceLock<Instant>,
}

impl Network {
    pub fn random(&self) -> u64 {
        let mut random = self.random.lock();
        random.write_u8(1);
        random.finish()
    }

    pub fn listen(&self, at: usize) -> mpsc::UnboundedReceiver<Incoming> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.listeners.lock().insert(at, sender);
        receiver
    }

    async fn passable(&self, from: usize, to: usize) {
        let delay = *self.delay.lock();
        if !delay.is_zero() {
            sleep(delay).await;
        }
        while self.cuts.lock().contains(&(from, to)) {
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn relay(
        &self,
        from: usize,
        to: usize,
        mut input: impl AsyncRead + Unpin,
        mut output: impl AsyncWrite + Unpin,
    ) {
        let mut buffer = vec![0; 64 << 10];
        loop {
            let count = input.read(&mut buffer).await.unwrap();
            self.passable(from, to).await;
            if count == 0 || output.write_all(&buffer[..count]).await.is_err() {
                return;
            }
        }
    }

    pub async fn connect(self: Arc<Self>, from: usize, to: usize) -> Result<Box<dyn Stream>, DialError> {
        if self.without_names.lock().contains(&from) {
            return Err(DialError::Failed("the name does not resolve".into()));
        }
        self.passable(from, to).await;
        self.passable(to, from).await;
        let ((near, left), (right, far)) = (duplex(50_001), duplex(50_001));
        let stream = Box::pin(async { Ok(Box::new(far) as Box<dyn Stream>) });
        let incoming = Incoming { from: format!("{from}:1"), stream };
        self.listeners.lock().get(&to).and_then(|to| to.send(incoming).ok()).ok_or(DialError::Refused)?;
        tokio::spawn(async move {
            let (left, right) = (split(left), split(right));
            let both = unless(self.relay(from, to, left.0, right.1), self.relay(to, from, right.0, left.1));
            unless(both, self.reset.notified()).await;
        });
        Ok(Box::new(near))
    }
}

#[derive(Clone)]
struct Machine {
    at: usize,
    network: Arc<Network>,
    began: Instant,
    incoming: Arc<Mutex<mpsc::UnboundedReceiver<Incoming>>>,
    workers: Arc<Mutex<Option<(Writer, Keeper)>>>,
}

impl Transport for Machine {
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>> {
        Box::pin(Arc::clone(&self.network).connect(self.at, address.parse().unwrap()))
    }

    fn accept(&self) -> Boxed<Incoming> {
        let incoming = Arc::clone(&self.incoming);
        Box::pin(poll_fn(move |context| incoming.lock().poll_recv(context).map(Option::unwrap)))
    }
}

impl Runtime for Machine {
    /// The disk works whenever a task has run.
    fn spawn(&self, mut task: Boxed<()>) {
        let Self { at, network, workers, .. } = self.clone();
        tokio::spawn(poll_fn(move |context| {
            let result = task.as_mut().poll(context);
            if let Some((writer, keeper)) =
                workers.lock().as_mut().filter(|_| !network.hanging.lock().contains(&at))
            {
                while let Step::Durable(_) = writer.step() {
                    keeper.step().unwrap();
                }
            }
            result
        }));
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn wall_clock(&self) -> Duration {
        let ahead = self.network.ahead.lock().get(&self.at).copied().unwrap_or(0);
        self.network.epoch.get_or_init(Instant::now).elapsed() + Duration::from_secs(ahead)
    }

    fn sleep_until(&self, deadline: Duration) -> Boxed<()> {
        Box::pin(tokio::time::sleep_until(self.began + deadline))
    }

    fn random(&self) -> u64 {
        self.network.random()
    }
}

pub struct Process {
    node: Node,
    toy: Toy,
    machine: Machine,
}

#[derive(Default)]
pub struct World {
    /// The number of configured peers.
    pub size: usize,
    pub network: Arc<Network>,
    pub disks: BTreeMap<usize, Disk>,
    /// The durable position of each node's engine journal.
    pub positions: BTreeMap<usize, Arc<AtomicU64>>,
    pub processes: BTreeMap<usize, Process>,
    pub fatal: Arc<Mutex<Vec<String>>>,
}

impl World {
    pub fn new(size: usize) -> Self {
        Self { size, ..Self::default() }
    }

    pub async fn founded(size: usize) -> Self {
        let mut world = Self::new(size);
        (0..size).for_each(|at| world.start(at));
        world.until(300, Self::is_whole).await;
        world
    }

    pub fn start(&mut self, at: usize) {
        self.start_with(at, |_| {});
    }

    pub fn start_with(&mut self, at: usize, change: impl FnOnce(&mut Options)) {
        let peers = (0..self.size).chain([at]).map(|at| (format!("c{at}"), at.to_string())).collect();
        let mut options = Options::new(format!("c{at}"), peers);
        (options.secrets.current, options.snapshot_every, options.link_window) =
            (b"secret".into(), 16, 300_000);
        (options.journal.first_segment_size, options.journal.segment_size, options.journal.record_most) =
            (32 << 10, 32 << 10, 8 << 10);
        change(&mut options);
        let (network, incoming) = (Arc::clone(&self.network), Arc::new(Mutex::new(self.network.listen(at))));
        let machine = Machine { at, network, began: Instant::now(), incoming, workers: Arc::default() };
        let toy = Toy(Arc::default(), Arc::clone(self.positions.entry(at).or_default()));
        let fatal = Arc::clone(&self.fatal);
        let parts = Parts {
            runtime: Arc::new(machine.clone()),
            transport: Arc::new(machine.clone()),
            backend: Arc::new(self.disks.entry(at).or_insert_with(|| Disk::new(1, 1 << 30)).clone()),
            application: Arc::new(toy.clone()),
            fatal: Arc::new(move |reason| fatal.lock().push(reason.into())),
        };
        let started = crate::start(options, parts).unwrap();
        *machine.workers.lock() = Some((started.writer, started.keeper));
        self.processes.insert(at, Process { node: started.node, toy, machine });
    }

    /// End a process, and lose what it has not synced.
    pub fn kill(&mut self, at: usize) {
        let process = self.processes.remove(&at).unwrap();
        process.node.0.scope.stop();
        process.machine.workers.lock().take();
        self.network.listeners.lock().remove(&at);
        self.disks.insert(at, self.disks[&at].crash(self.network.random()));
    }

    pub fn isolate(&self, at: usize) {
        self.network.cuts.lock().extend(self.disks.keys().flat_map(|other| [(at, *other), (*other, at)]));
    }

    pub fn heal(&self) {
        self.network.cuts.lock().clear();
        self.network.hanging.lock().clear();
    }

    pub fn node(&self, at: usize) -> &Node {
        &self.processes[&at].node
    }

    pub fn toy(&self, at: usize) -> MutexGuard<'_, Memory> {
        self.processes[&at].toy.0.lock()
    }

    pub fn status(&self, at: usize) -> Status {
        self.node(at).status()
    }

    pub fn leader(&self) -> usize {
        *self.processes.keys().max_by_key(|at| self.status(**at).leads_in_term).unwrap()
    }

    pub fn has_warned(&self, at: usize, text: &str) -> bool {
        self.node(at).0.lock().warnings.iter().any(|line| line.contains(text))
    }

    /// Whether all processes have runs and links, and have nothing left to agree on.
    pub fn is_whole(&self) -> bool {
        self.processes.keys().map(|at| self.status(*at)).all(|status| {
            let up = status
                .nodes
                .iter()
                .filter(|node| node.state == NodeState::Up && node.applied == status.applied);
            up.filter(|node| node.linked || node.name == status.name).count() == self.processes.len()
                && status.leader.is_some()
                && (status.cut_off, status.pending_changes, status.known_everywhere)
                    == (false, 0, status.applied)
        })
    }

    /// No node has failed, and none routes without a change that was answered.
    fn check(&self) {
        assert_eq!(*self.fatal.lock(), Vec::<String>::new());
        let answered = self.processes.keys().map(|at| self.toy(*at).answered()).max().unwrap_or(0);
        for toy in self.processes.keys().map(|at| self.toy(*at)) {
            assert!(
                toy.is_cut_off() || toy.changes.len() >= answered,
                "run {} routes by an old map",
                toy.run.0
            );
        }
    }

    /// Let so many simulated milliseconds pass.
    pub async fn pass(&self, millis: u64) {
        let end = Instant::now() + Duration::from_millis(millis);
        self.until(millis, |_| Instant::now() >= end).await;
    }

    /// Wait for a condition, at most so many simulated milliseconds.
    pub async fn until(&self, millis: u64, condition: impl Fn(&Self) -> bool) {
        let (began, limit) = (Instant::now(), Duration::from_millis(millis));
        while !condition(self) {
            self.check();
            let all =
                || self.processes.keys().map(|at| format!("\n{:?}", self.status(*at))).collect::<String>();
            assert!(began.elapsed() <= limit, "not within {limit:?}: {}", all());
            sleep((began.elapsed() / 10).clamp(Duration::from_millis(1), Duration::from_millis(20))).await;
        }
    }

    /// Propose a change, and wait until it is known everywhere.
    pub async fn change(&self, at: usize, millis: u64) {
        let before = self.toy(at).changes.len();
        self.toy(at).propose("change");
        self.until(millis, |world| world.toy(at).answered() > before).await;
    }
}

/// The seeds of the tests with random faults. `CLUSTER_SEEDS=100..200` chooses others.
fn seeds() -> std::ops::Range<u64> {
    let seeds = std::env::var("CLUSTER_SEEDS").unwrap_or("1..3".into());
    seeds.split_once("..").map(|(first, end)| first.parse().unwrap()..end.parse().unwrap()).unwrap()
}

/// Run on a runtime of its own, whose tasks are dropped afterwards.
pub fn paused<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(work)
}

/// Runs a scenario with every seed. The first seed runs twice, and must give the same result.
pub fn with_each_seed<T: PartialEq + std::fmt::Debug, F: Future<Output = T>>(scenario: impl Fn(u64) -> F) {
    let run = |seed| {
        println!("seed {seed}");
        paused(scenario(seed))
    };
    let seeds = seeds();
    assert_eq!(run(seeds.start), run(seeds.start));
    seeds.skip(1).for_each(|seed| drop(run(seed)));
}
