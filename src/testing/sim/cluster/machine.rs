//! The machine of one node: two disks, and the process that runs on them until it ends.

use super::Bug;
use super::model::NUMBERING;
use super::network::{Interface, Network};
use super::plan::Plan;
use super::runtime::Executor;
use super::watch::{WatchedEngine, Witness};
use crate::disk::Watched;
use crate::message::Heads;
use crate::oracle::{Checked, violated};
use fairlead_cluster::{FORMAT, Node, OLDEST_FORMAT, Options, Parts, Runtime, Secrets};
use fairlead_engine::auth::Authentication;
use fairlead_engine::cluster::NodeHandle;
use fairlead_engine::cluster::NodeSettings;
use fairlead_engine::{Broker, Clock, ClockHand, DeclaredHost, Settings, Storage};
use fairlead_journal::backend::simulated::{Disk, Faults, Random};
use fairlead_journal::{Keeper, Step, Writer};
use fairlead_kernel::Time;
use fairlead_kernel::extensions::ExchangeExtensions;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::settings::{ExchangeKind, ExchangeSettings};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The longest time between two calls of the engine's timers, in milliseconds.
const TICK: u64 = 250;
/// How long a process that is shutting down waits for the handover of its groups.
const HANDOVER_WITHIN: Duration = Duration::from_secs(3);
const QUEUES: usize = 0;
const LOG: usize = 1;

/// Why a process ends by itself.
pub(crate) enum Exit {
    Stopped,
    Failed(String),
}

/// The threads of a journal.
struct Threads {
    writer: Writer,
    keeper: Keeper,
    due: Option<u64>,
}

pub(crate) struct Process {
    pub broker: Arc<Broker>,
    pub handle: NodeHandle,
    pub node: Node,
    pub engine: Arc<WatchedEngine>,
    pub exit: Arc<Mutex<Option<Exit>>>,
    pub paused: bool,
    pub stopping: bool,
    /// The power goes in the middle of one of the next writes.
    pub power_fails: bool,
    /// Which of the disks finish no write.
    pub hanging: [bool; 2],
    executor: Arc<Executor>,
    hand: ClockHand,
    journals: [Threads; 2],
    next_tick: u64,
}

pub(crate) struct Machine {
    pub process: Option<Process>,
    /// Whether the machine offers only the format of the previous release. The end of its first process upgrades it.
    pub is_outdated: bool,
    /// Reads the messages of the seed's clients.
    pub readers: HeadReaders,
    number: usize,
    disks: [Disk; 2],
    /// Only for [`Bug::VoteForgotten`].
    log_at_start: Option<Disk>,
    witness: Arc<Witness>,
}

/// Small segments, so that a short run fills some.
fn journal_options() -> fairlead_journal::Options {
    fairlead_journal::Options {
        segment_size: 48 << 10,
        first_segment_size: 8 << 10,
        record_most: 32 << 10,
        batch_bytes: 4 << 10,
        share_from: 256,
        spares_most: 1,
        spare_for: Duration::ZERO,
        keep_free: 0,
        low_below: 0,
        ..fairlead_journal::Options::default()
    }
}

fn host_with_numbering() -> DeclaredHost {
    let settings = ExchangeSettings {
        kind: ExchangeKind::Direct,
        durable: true,
        auto_delete: false,
        internal: false,
        alternate: None,
        hash_header: None,
        extensions: ExchangeExtensions {
            is_delayed: false,
            sequence_header: Some("n".to_owned()),
            keeps_last: false,
        },
        arguments: Vec::new(),
    };
    DeclaredHost {
        name: "/".to_owned(),
        exchanges: vec![(NUMBERING.to_owned(), settings)],
        ..DeclaredHost::default()
    }
}

fn empty_disks(random: &mut Random) -> [Disk; 2] {
    [QUEUES, LOG].map(|_| Disk::new(random.below(u64::MAX), 1 << 30))
}

impl Machine {
    pub fn new(number: usize, plan: &Plan, witness: &Arc<Witness>, random: &mut Random) -> Machine {
        let (disks, is_outdated) = (empty_disks(random), plan.outdated == Some(number));
        Machine {
            process: None,
            is_outdated,
            readers: HeadReaders::uniform(&Heads),
            number,
            disks,
            log_at_start: None,
            witness: Arc::clone(witness),
        }
    }

    pub fn replace_disks(&mut self, random: &mut Random) {
        self.disks = empty_disks(random);
    }

    /// The disk with the journal of the queues.
    pub fn queue_disk(&self) -> &Disk {
        &self.disks[QUEUES]
    }

    fn backend(&self, disk: usize) -> Arc<Watched> {
        let witness = &self.witness;
        let (seen, lies) = match disk {
            LOG => (&witness.log_disks, witness.bug == Bug::LogNotSynced),
            _ => (&witness.queue_disks, witness.bug == Bug::QueueNotSynced && self.number == 1),
        };
        let bug = if lies { crate::Bug::SyncLies } else { crate::Bug::None };
        Arc::new(Watched::new(
            self.disks[disk].clone(),
            bug,
            witness.trace.clone(),
            Arc::clone(&seen[self.number]),
        ))
    }

    pub fn start(&mut self, plan: &Plan, network: &Arc<Mutex<Network>>, random: &mut Random) -> Checked {
        let number = self.number;
        let failed = |error: String| violated("service", format!("node {number} does not start: {error}"));
        self.witness.note("start", format_args!("node {number}"));
        let executor = Arc::new(Executor::new(&self.witness.time, random));
        let hand = ClockHand::at(Time(0).after(executor.wall_clock()));
        let exit = Arc::new(Mutex::new(None));
        let (of_engine, of_layer) = (Arc::clone(&exit), Arc::clone(&exit));
        let storage = Storage {
            backend: self.backend(QUEUES),
            options: fairlead_journal::Options {
                scrub_interval: Duration::from_secs(if plan.scrubs_often { 1 } else { 3600 }),
                ..journal_options()
            },
            clock: Clock::simulated(&hand, random.below(u64::MAX)),
            fatal: Box::new(move |error| *of_engine.lock() = Some(Exit::Failed(error.to_string()))),
        };
        let authentication = Authentication { disabled: true, ..Authentication::default() };
        let queue_memory = if random.one_in(3) { 512 } else { 16 << 20 };
        let virtual_hosts = Vec::from_iter((plan.exchange == NUMBERING).then(host_with_numbering));
        let settings = Settings { authentication, queue_memory, virtual_hosts, ..Settings::default() };
        let options = self.options(plan);
        let node = NodeSettings {
            place: plan.place.map(|node| node.to_string()),
            adopt: false,
            replicate: plan.replicate,
            traits: plan.traits(self.number),
            node_timeout: Some(options.node_timeout),
            peers: options.peers.len(),
            retention: plan.retention,
            overlaps_small_entries: plan.overlaps_small_entries,
            groups_per_node: plan.groups_per_node,
        };
        let opened = Broker::open_node(settings, self.readers, storage, node)
            .map_err(|error| failed(error.to_string()))?;
        let handle = opened.broker.node().cloned().ok_or_else(|| failed("it is no node".to_owned()))?;
        let engine = Arc::new(WatchedEngine {
            node: number,
            witness: Arc::clone(&self.witness),
            broker: Arc::clone(&opened.broker),
            engine: handle.application(),
            applied: Arc::default(),
            logs: Mutex::default(),
        });
        let parts = Parts {
            runtime: executor.clone(),
            transport: Arc::new(Interface::listen(network, number)),
            backend: self.backend(LOG),
            application: engine.clone(),
            fatal: Arc::new(move |reason| *of_layer.lock() = Some(Exit::Failed(reason.to_owned()))),
        };
        let started = fairlead_cluster::start(options, parts).map_err(|error| failed(error.to_string()))?;
        self.log_at_start = (self.witness.bug == Bug::VoteForgotten).then(|| self.disks[LOG].killed());
        let journals = [(opened.writer, opened.keeper), (started.writer, started.keeper)];
        self.process = Some(Process {
            broker: opened.broker,
            handle,
            node: started.node,
            engine,
            exit,
            paused: false,
            stopping: false,
            power_fails: false,
            hanging: [false; 2],
            executor,
            hand,
            journals: journals.map(|(writer, keeper)| Threads { writer, keeper, due: None }),
            next_tick: 0,
        });
        Ok(())
    }

    fn options(&self, plan: &Plan) -> Options {
        let known = 0..plan.founders.max(self.number + 1);
        let peers = known.map(|node| (node.to_string(), node.to_string())).collect();
        Options {
            secrets: Secrets { current: b"the secret of a simulated cluster".to_vec(), previous: None },
            node_timeout: Duration::from_millis(plan.node_timeout),
            formats: OLDEST_FORMAT..=if self.is_outdated { OLDEST_FORMAT } else { FORMAT },
            link_window: plan.link_window,
            snapshot_every: plan.snapshot_every,
            journal: journal_options(),
            ..Options::new(self.number.to_string(), peers)
        }
    }

    /// Let the power go in the middle of one of the next writes.
    pub fn fail_soon(&mut self, random: &mut Random) {
        let Some(process) = &mut self.process else { return };
        process.power_fails = true;
        let faults = Faults { power_off_after: Some(random.below(8)), ..Faults::default() };
        self.disks[random.below(2) as usize].set_faults(faults);
    }

    /// End the process. Nothing that it does from here on reaches the disks.
    pub fn end_process(&mut self, power_cut: bool, random: &mut Random) {
        for disk in &mut self.disks {
            *disk = if power_cut { disk.crash(random.below(u64::MAX)) } else { disk.killed() };
        }
        if let Some(older) = self.log_at_start.take().filter(|_| power_cut) {
            self.disks[LOG] = older;
        }
        if self.process.take().is_some_and(|process| process.power_fails) {
            self.witness.log_disks[self.number].lock().add_found(&self.disks[LOG]);
        }
        // A replica may acknowledge the entries that it recovers, although their sync was never seen.
        if self.witness.bug != Bug::QueueNotSynced {
            self.witness.queue_disks[self.number].lock().add_found(&self.disks[QUEUES]);
        }
        self.is_outdated = false;
    }
}

impl Process {
    /// The time by this process's clock.
    pub fn now(&self) -> Time {
        let behind = Time(0).after(self.executor.wall_clock()).since(self.hand.now());
        self.hand.advance(behind.as_millis() as u64);
        self.hand.now()
    }

    /// Whether new clients are let in.
    pub fn serves(&self) -> bool {
        !self.paused && !self.stopping && self.broker.has_joined()
    }

    /// The true time at which there is something to do.
    pub fn next_due(&self) -> Option<u64> {
        let disks = self
            .journals
            .iter()
            .zip(self.hanging)
            .filter_map(|(journal, hangs)| journal.due.filter(|_| !hangs));
        disks.chain(self.executor.next_due()).chain([self.next_tick]).min().filter(|_| !self.paused)
    }

    /// Have the journals' writers look for work soon.
    pub fn wake_writers(&mut self, time: u64, random: &mut Random) {
        for journal in &mut self.journals {
            journal.due.get_or_insert_with(|| time + random.below(6));
        }
    }

    /// Do some of what is due.
    pub fn step(&mut self, time: u64, random: &mut Random) {
        let now = self.now();
        let mut worked = (0..=random.below(8)).take_while(|_| self.executor.step()).count() > 0;
        for (journal, hangs) in self.journals.iter_mut().zip(self.hanging) {
            if journal.due.take_if(|due| *due <= time && !hangs).is_some()
                && matches!(journal.writer.step(), Step::Durable(_))
            {
                worked = true;
                // The keeper fails only when the power has gone, which the writer reports.
                let _ = journal.keeper.step();
            }
        }
        worked |= !self.hanging[QUEUES] && self.broker.fetch_next(now);
        if self.next_tick <= time {
            let wait = self.broker.run_due(now).map_or(TICK, |next| next.since(now).as_millis() as u64);
            self.next_tick = time + wait.clamp(1, TICK);
            worked = true;
            // These fail only when the power has gone, or while the disk cannot be read.
            if random.one_in(30) {
                let _ = self.broker.checkpoint();
            }
            if random.one_in(2) {
                let _ = self.broker.maintain_storage(now);
            }
        }
        if worked {
            self.wake_writers(time, random);
        }
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.executor.spawn(Box::pin(task));
    }

    /// Hands the groups over, and leaves the cluster. The clients have gone.
    pub fn stop(&mut self) {
        self.stopping = true;
        let (node, exit) = (self.node.clone(), Arc::clone(&self.exit));
        let (handle, executor) = (self.handle.clone(), Arc::clone(&self.executor));
        self.spawn(async move {
            let end = executor.now() + HANDOVER_WITHIN;
            handle.leave_groups();
            while !handle.has_left_groups() && executor.now() < end {
                executor.sleep_until(executor.now() + Duration::from_millis(10)).await;
            }
            node.stop().await;
            exit.lock().get_or_insert(Exit::Stopped);
        });
    }

    /// Write all that is left after the goodbye.
    pub fn close_storage(&mut self) {
        self.broker.close_storage();
        for journal in &mut self.journals {
            while matches!(journal.writer.step(), Step::Durable(_)) {}
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.executor.kill();
        self.engine.logs.lock().clear();
        self.handle.end_run();
    }
}
