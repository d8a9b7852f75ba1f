//! A machine, and the broker process that runs on it.
//!
//! - `devices`: its disks and sockets.
//! - `scheduler`: its runtime.

mod devices;
mod scheduler;

use super::{Files, Port, configuration};
use crate::bug::Bug;
use crate::os::{self, Account, HEAP};
use crate::plan::Plan;
use crate::report::{Checked, note, violation};
use devices::{Uncharged, cluster_address};
use fairlead::embedded::{Embedded, Machine};
use fairlead_journal::backend::Backend;
use fairlead_journal::backend::simulated::{Disk, Faults, Random};
use fairlead_journal::{Keeper, Step, Writer};
use fairlead_sim::cluster::network::{Interface, Network};
use parking_lot::Mutex;
use scheduler::Scheduler;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use tokio::task::JoinHandle;

/// What is added to a node's number for the addresses of its ports in the simulated network.
const PORTS: [usize; 3] = [100, 200, 300];
/// How often the threads that poll do their work, in milliseconds.
const POLL_INTERVAL: u64 = 100;

pub struct Node {
    number: usize,
    configuration: String,
    volume_bytes: u64,
    disk_latency: u64,
    /// The journal's, and that of the cluster's log.
    disks: [Disk; 2],
    network: Arc<Mutex<Network>>,
    process: Option<Process>,
    random: Random,
    has_broken_disk: bool,
    pub is_paused: bool,
    pub is_disk_hung: bool,
    /// How far its wall clock is ahead, in milliseconds.
    pub clock_error: u64,
}

struct Process {
    scheduler: Scheduler,
    embedded: Embedded,
    journals: Vec<(Arc<Mutex<Writer>>, Keeper)>,
    ports: [Interface; 3],
    account: Account,
    exit_reason: Arc<OnceLock<String>>,
    clients: u16,
    next_poll: u64,
    /// When the disk can be used again, and whether it was used the last time.
    next_access: (u64, bool),
    /// Whether the threads that poll have yet to do their work.
    is_due: bool,
    is_maintaining: bool,
    /// Since when a write of a journal has waited for space.
    blocked_since: Option<u64>,
    /// The task that stops it.
    stopping: Option<JoinHandle<()>>,
}

impl Node {
    pub fn new(number: usize, plan: &Plan, network: &Arc<Mutex<Network>>, random: &mut Random) -> Node {
        let volume_bytes = plan.volume_bytes(number);
        Node {
            number,
            configuration: configuration(plan, number, cluster_address).to_string(),
            volume_bytes,
            disk_latency: plan.disk_latency.unwrap_or(0),
            disks: [(); 2].map(|()| Disk::new(random.below(u64::MAX), volume_bytes)),
            network: Arc::clone(network),
            process: None,
            random: Random::new(plan.seed + number as u64),
            has_broken_disk: false,
            is_paused: false,
            is_disk_hung: false,
            clock_error: 0,
        }
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub fn address(&self, port: Port) -> usize {
        PORTS[port as usize] + self.number
    }

    /// A process that stands still, or whose disk hangs, cannot end the wait.
    pub fn blocked_since(&self) -> Option<u64> {
        self.process.as_ref().filter(|_| !self.is_paused && !self.is_disk_hung)?.blocked_since
    }

    /// The most heap that the process has used, in bytes.
    pub fn peak_memory(&self) -> u64 {
        self.process.as_ref().map_or(0, |process| HEAP.peak(process.account))
    }

    pub fn memory_holders(&self) -> Vec<(&'static str, u64)> {
        self.process.as_ref().map_or_default(|process| process.embedded.broker.memory().report().holders)
    }

    pub fn start(&mut self) -> Checked {
        note(format_args!("node {} starts", self.number));
        let faults = Faults { lying_sync: Bug::SyncLies.is_planted(), ..Faults::default() };
        self.disks.iter().for_each(|disk| disk.set_faults(faults.clone()));
        let listen = |port| Interface::listen(&self.network, port + self.number);
        let (exit_reason, account) = (Arc::new(OnceLock::new()), HEAP.open_account());
        let fatal = Arc::clone(&exit_reason);
        let machine = Machine {
            journal: Arc::new(Uncharged(self.disks[0].clone())),
            volume_bytes: self.volume_bytes,
            cluster_log: Arc::new(Uncharged(self.disks[1].clone())),
            transport: Arc::new(Uncharged(listen(0))),
            address: SocketAddr::from(([192, 0, 2, 1 + self.number as u8], 5672)),
            fatal: Arc::new(move |reason| _ = fatal.set(reason.to_owned())),
        };
        os::set_clock_error(self.clock_error);
        let started = HEAP.charge(account, || {
            let scheduler = Scheduler::new()?;
            let embedded = {
                let _runtime = scheduler.enter();
                Embedded::start(&self.configuration, &machine)?
            };
            Ok::<_, Box<dyn std::error::Error>>((scheduler, embedded))
        });
        let (scheduler, mut embedded) =
            started.or_else(|error| violation("progress: a broker does not start", error))?;
        let journals: Vec<_> = embedded
            .journals
            .drain(..)
            .map(|(writer, keeper)| (Arc::new(Mutex::new(writer)), keeper))
            .collect();
        let writer = Arc::downgrade(&journals[0].0);
        embedded.broker.write_instead_of_waiting(Box::new(move || {
            let writer = writer.upgrade();
            let Some(mut writer) = writer.as_ref().and_then(|writer| writer.try_lock()) else { return };
            while matches!(writer.step(), Step::Durable(_)) {}
        }));
        embedded.broker.memory().set_probe(Box::new(move || Some(HEAP.used(account))));
        let ports = PORTS.map(listen);
        self.process = Some(Process {
            scheduler,
            embedded,
            journals,
            ports,
            account,
            exit_reason,
            clients: 0,
            next_poll: 0,
            next_access: (0, false),
            is_due: false,
            is_maintaining: false,
            blocked_since: None,
            stopping: None,
        });
        Ok(())
    }

    fn end(&mut self, is_silent: bool, loses_writes: bool) {
        for port in [0].into_iter().chain(PORTS) {
            self.network.lock().end_process(port + self.number, is_silent);
        }
        let seed = self.random.below(u64::MAX);
        self.disks =
            self.disks.each_ref().map(|disk| if loses_writes { disk.crash(seed) } else { disk.killed() });
        // The blocking thread races with the end of its runtime, so it reads the clock a varying number of times.
        os::without_time(|| self.process = None);
        self.has_broken_disk = false;
    }

    pub fn kill(&mut self) {
        self.end(false, false);
    }

    pub fn cut_power(&mut self) {
        self.end(true, true);
    }

    /// Tells the process to stop.
    pub fn stop(&mut self) {
        let Some(Process { scheduler, embedded, account, stopping, .. }) = &mut self.process else { return };
        let _runtime = scheduler.enter();
        *stopping = Some(HEAP.charge(*account, || tokio::spawn(embedded.stop())));
    }

    /// The process may end after this.
    pub fn break_disk(&mut self, faults: Faults) {
        self.disks[0].set_faults(faults);
        self.has_broken_disk = true;
    }

    pub fn replace_disk(&mut self, files: Files) -> Checked {
        self.disks = [(); 2].map(|()| Disk::new(self.random.below(u64::MAX), self.volume_bytes));
        let write = |(path, bytes): &(String, Vec<u8>)| {
            let file = self.disks[0].create(path.rsplit('/').next().unwrap_or(path))?;
            file.write_at(&[IoSlice::new(bytes)], 0).and_then(|_| file.sync_data())
        };
        let written = files.iter().try_for_each(write).and_then(|()| self.disks[0].sync_folder());
        written.or_else(|error| violation("truth: a backup does not fit on its volume", error))
    }

    /// Does the work that is due. Returns whether the disk was used, so that more work is likely.
    pub fn run(&mut self) -> Checked<bool> {
        let Some(process) = self.process.as_mut().filter(|_| !self.is_paused) else { return Ok(false) };
        os::set_clock_error(self.clock_error);
        let has_worked =
            HEAP.charge(process.account, || process.run((!self.is_disk_hung).then_some(self.disk_latency)));
        match process.exit_reason.get() {
            Some(_) if self.has_broken_disk => self.end(false, true),
            Some(reason) => return violation("progress: a broker exits", reason),
            None if process.stopping.as_ref().is_some_and(JoinHandle::is_finished) => {
                process.embedded.broker.close_storage();
                for (writer, _) in &process.journals {
                    while matches!(writer.lock().step(), Step::Durable(_)) {}
                }
                self.kill();
            }
            None => {}
        }
        Ok(has_worked)
    }
}

impl Process {
    /// Without a latency, the disk hangs.
    fn run(&mut self, disk_latency: Option<u64>) -> bool {
        self.accept_clients();
        self.scheduler.run_tasks();
        if self.next_poll <= os::now() {
            self.is_due = true;
            self.next_poll = os::now() + POLL_INTERVAL;
            self.scheduler.run_blocking_tasks();
            self.embedded.broker.memory().sample();
        }
        let Some(latency) = disk_latency else { return false };
        if self.next_access.0 <= os::now() {
            let is_due = std::mem::take(&mut self.is_due);
            self.next_access = (os::now() + latency, self.run_journal_threads(is_due));
        }
        self.next_access.1
    }

    fn accept_clients(&mut self) {
        let (_runtime, context) = (self.scheduler.enter(), &mut Context::from_waker(Waker::noop()));
        for (port, kind) in self.ports.iter().zip([Port::Amqp, Port::Http, Port::Remote]) {
            while let Poll::Ready((socket, _)) = port.poll_accept(context) {
                self.clients = self.clients.wrapping_add(1);
                let (peer, local) = match kind {
                    Port::Remote if self.clients.is_multiple_of(2) => ([127, 0, 0, 6], [192, 0, 2, 1]),
                    Port::Remote => ([198, 51, 100, 1], [192, 0, 2, 1]),
                    _ => ([127, 0, 0, 1], [127, 0, 0, 1]),
                };
                let accept =
                    if matches!(kind, Port::Http) { Embedded::accept_http } else { Embedded::accept };
                if self.stopping.is_none() {
                    accept(
                        &self.embedded,
                        Box::new(Uncharged(socket)),
                        (peer, self.clients).into(),
                        (local, 5672).into(),
                    );
                }
            }
        }
    }

    /// One step of each thread that serves a journal.
    fn run_journal_threads(&mut self, is_due: bool) -> bool {
        let (broker, mut has_worked, mut is_blocked) = (&self.embedded.broker, false, false);
        for (writer, keeper) in &mut self.journals {
            let step = writer.lock().step();
            if is_due && step == Step::Idle {
                writer.lock().rest();
            }
            has_worked |= matches!(step, Step::Durable(_));
            is_blocked |= step == Step::Blocked;
            if is_due || step != Step::Idle {
                // The keeper fails on a full disk, and tries again.
                let _ = keeper.step();
            }
        }
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or_else(os::now));
        has_worked |= broker.fetch_next(broker.clock().now());
        if is_due || self.is_maintaining {
            self.is_maintaining = broker.maintain_storage(broker.clock().now()).is_ok_and(|did| did);
        }
        has_worked || self.is_maintaining
    }
}
