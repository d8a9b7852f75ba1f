//! A machine, and the broker process that runs on it.
//!
//! - `devices`: its disks and sockets.
//! - `scheduler`: its runtime.

mod devices;
mod scheduler;

use crate::os::{self, Account, HEAP};
use crate::plan::{MIB, Plan, User};
use crate::report::{Checked, note, violation};
use devices::{Uncharged, cluster_address};
use fairlead::embedded::{Embedded, Machine};
use fairlead_journal::backend::simulated::{Disk, Random};
use fairlead_journal::{Keeper, Step, Writer};
use fairlead_sim::cluster::network::{Interface, Network};
use parking_lot::Mutex;
use scheduler::Scheduler;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

/// What is added to a node's number for the addresses of its ports in the simulated network.
pub const AMQP_PORT: usize = 100;
pub const HTTP_PORT: usize = 200;
/// How often the threads that poll do their work, in milliseconds.
const POLL_INTERVAL: u64 = 100;

pub struct Node {
    number: usize,
    configuration: String,
    volume_bytes: u64,
    /// The journal's, and that of the cluster's log.
    disks: [Disk; 2],
    network: Arc<Mutex<Network>>,
    process: Option<Process>,
    pub is_paused: bool,
    /// How far its wall clock is ahead, in milliseconds.
    pub clock_error: u64,
}

struct Process {
    scheduler: Scheduler,
    embedded: Embedded,
    journals: Vec<(Arc<Mutex<Writer>>, Keeper)>,
    ports: [Interface; 2],
    account: Account,
    exit_reason: Arc<OnceLock<String>>,
    clients: u16,
    next_poll: u64,
    is_maintaining: bool,
}

/// The defaults, apart from the plan's limits and users.
fn configuration(plan: &Plan, node: usize) -> String {
    let mut configuration = json!({
        "memory": {"limit": plan.memory_mib * MIB},
        "listeners": {"busy_poll": false},
        "authentication": {"plain_without_tls": true},
        "users": [
            {"name": User::Administrator.name(), "password": User::PASSWORD, "tags": ["administrator"]},
            {"name": User::Reader.name(), "password": User::PASSWORD, "tags": ["management"], "permissions": [{"vhost": "/", "read": ".*"}]},
        ],
    });
    if plan.nodes > 1 {
        let peers: serde_json::Map<_, _> =
            (0..plan.nodes).map(|peer| (format!("n{peer}"), json!(cluster_address(peer)))).collect();
        configuration["cluster"] =
            json!({"name": format!("n{node}"), "listen": cluster_address(node), "peers": peers});
    }
    configuration.to_string()
}

impl Node {
    pub fn new(number: usize, plan: &Plan, network: &Arc<Mutex<Network>>, random: &mut Random) -> Node {
        let volume_bytes = plan.volume_mib * MIB;
        Node {
            number,
            configuration: configuration(plan, number),
            volume_bytes,
            disks: [(); 2].map(|()| Disk::new(random.below(u64::MAX), volume_bytes)),
            network: Arc::clone(network),
            process: None,
            is_paused: false,
            clock_error: 0,
        }
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// The heap of the process now and at its peak, in bytes.
    pub fn memory(&self) -> (u64, u64) {
        self.process
            .as_ref()
            .map_or((0, 0), |process| (HEAP.used(process.account), HEAP.peak(process.account)))
    }

    pub fn start(&mut self) -> Checked {
        note(format_args!("node {} starts", self.number));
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
        let ports = [AMQP_PORT, HTTP_PORT].map(listen);
        self.process = Some(Process {
            scheduler,
            embedded,
            journals,
            ports,
            account,
            exit_reason,
            clients: 0,
            next_poll: 0,
            is_maintaining: false,
        });
        Ok(())
    }

    /// Ends the process. With a seed for torn writes, the power fails.
    pub fn kill(&mut self, power_cut: Option<u64>) {
        for port in [0, AMQP_PORT, HTTP_PORT] {
            self.network.lock().end_process(port + self.number, power_cut.is_some());
        }
        self.disks = self
            .disks
            .each_ref()
            .map(|disk| power_cut.map_or_else(|| disk.killed(), |seed| disk.crash(seed)));
        self.process = None;
    }

    /// Does the work that is due. Returns whether the disk was used, so that more work is likely.
    pub fn run(&mut self) -> Checked<bool> {
        let Some(process) = self.process.as_mut().filter(|_| !self.is_paused) else { return Ok(false) };
        os::set_clock_error(self.clock_error);
        let has_worked = HEAP.charge(process.account, || process.run());
        process
            .exit_reason
            .get()
            .map_or(Ok(has_worked), |reason| violation("progress: a broker exits", reason))
    }
}

impl Process {
    fn run(&mut self) -> bool {
        self.accept_clients();
        self.scheduler.run_tasks();
        let is_due = self.next_poll <= os::now();
        if is_due {
            self.next_poll = os::now() + POLL_INTERVAL;
            self.scheduler.run_blocking_tasks();
            self.embedded.broker.memory().sample();
        }
        self.run_journal_threads(is_due)
    }

    fn accept_clients(&mut self) {
        let (_runtime, context) = (self.scheduler.enter(), &mut Context::from_waker(Waker::noop()));
        for (port, accept) in self.ports.iter().zip([Embedded::accept, Embedded::accept_http]) {
            while let Poll::Ready((socket, _)) = port.poll_accept(context) {
                self.clients = self.clients.wrapping_add(1);
                accept(&self.embedded, Box::new(Uncharged(socket)), ([198, 51, 100, 1], self.clients).into());
            }
        }
    }

    /// One step of each thread that serves a journal.
    fn run_journal_threads(&mut self, is_due: bool) -> bool {
        let (broker, mut has_worked) = (&self.embedded.broker, false);
        for (writer, keeper) in &mut self.journals {
            let step = writer.lock().step();
            if is_due && step == Step::Idle {
                writer.lock().rest();
            }
            has_worked |= matches!(step, Step::Durable(_));
            if is_due || step != Step::Idle {
                // The keeper fails on a full disk, and tries again.
                let _ = keeper.step();
            }
        }
        has_worked |= broker.fetch_next(broker.clock().now());
        if is_due || self.is_maintaining {
            self.is_maintaining = broker.maintain_storage(broker.clock().now()).is_ok_and(|did| did);
        }
        has_worked || self.is_maintaining
    }
}
