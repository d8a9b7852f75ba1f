//! Typical traffic through the replicated queues of three nodes, whose clients use the leaders' node.
//!
//! The journals are real files, because callgrind does not count the work of the OS, but would count that of a simulated
//! disk. Checkpoints and compaction do not run.

mod runtime;

use crate::engine::{Client, NOW, readers, settings};
use crate::typical::TypicalClient;
use fairlead_bench::typical::TOPICS;
use fairlead_cluster::{Options, Parts, Runtime};
use fairlead_engine::cluster::NodeSettings;
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Clock, ClockHand, Storage};
use fairlead_journal::backend::Folder;
use fairlead_journal::{Keeper, Step, Writer};
use fairlead_kernel::Time;
use runtime::{Executor, Interface, Network};
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The simulated milliseconds that the nodes get to form their cluster. They end at [`NOW`].
const STARTUP: u64 = 10_000;
/// The simulated milliseconds of a round, which give 128,000 messages per second.
const ROUND: u64 = 5;
/// The simulated milliseconds for the reply to a request, and for the last acknowledgements.
const REPLY: u64 = 50;
/// The simulated milliseconds between two runs of the engines' timers.
const TIMERS: u128 = 100;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Runs this many rounds. Returns the number of messages.
pub fn run(rounds: u32) -> Result<u64, String> {
    let directory = std::env::temp_dir().join(format!("fairlead-instructions-{}", std::process::id()));
    let failed = |error| format!("{}: {error}", directory.display());
    std::fs::create_dir(&directory).map_err(failed)?;
    let messages = run_in(&directory, rounds).map_err(|error| error.to_string());
    std::fs::remove_dir_all(&directory).map_err(failed)?;
    messages
}

fn run_in(directory: &Path, rounds: u32) -> Outcome<u64> {
    let mut cluster = Cluster::start(directory)?;
    let broker = Arc::clone(&cluster.nodes[0].0);
    let mut client = TypicalClient::connect(&broker, true, &mut || cluster.run_for(REPLY))?;
    for _ in 0..rounds {
        client.publish();
        for _ in 0..ROUND {
            cluster.run_for(1)?;
            client.receive();
        }
        client.acknowledge();
    }
    cluster.run_for(REPLY)?;
    let messages = u64::from(rounds) * client.count();
    check_work(&broker, messages)?;
    Ok(messages)
}

/// A count is worthless if messages were lost, or were not replicated.
fn check_work(broker: &Broker, messages: u64) -> Result<(), String> {
    let [confirmed, acknowledged] =
        [Counter::Confirmed, Counter::Acknowledged].map(|it| broker.counters().get(it));
    if [confirmed, acknowledged] != [messages; 2] {
        return Err(format!(
            "of {messages} messages, {confirmed} were confirmed and {acknowledged} acknowledged"
        ));
    }
    let groups = broker.node().into_iter().flat_map(|node| node.groups());
    let complete = groups.filter(|group| {
        group.leads && group.replicas.iter().filter(|it| it.voter && it.is_current()).count() == NAMES.len()
    });
    match complete.map(|group| group.queues).sum::<usize>() {
        queues if queues == TOPICS.len() => Ok(()),
        queues => {
            Err(format!("the clients' node leads only {queues} queues that have three current replicas"))
        }
    }
}

struct Cluster {
    executor: Arc<Executor>,
    hand: ClockHand,
    nodes: Vec<(Arc<Broker>, fairlead_cluster::Node)>,
    journals: Vec<(Writer, Keeper)>,
}

impl Cluster {
    fn start(directory: &Path) -> Outcome<Self> {
        let hand = ClockHand::at(Time(NOW.0 - STARTUP * 1_000_000));
        let mut cluster =
            Self { executor: Arc::new(Executor::new()), hand, nodes: Vec::new(), journals: Vec::new() };
        let network = Network::default();
        for name in NAMES {
            cluster.add_node(name, &directory.join(name), &network)?;
        }
        cluster.run_for(STARTUP)?;
        Ok(cluster)
    }

    fn add_node(&mut self, name: &str, directory: &Path, network: &Network) -> Outcome<()> {
        let storage = Storage {
            backend: Arc::new(Folder::new(directory.join("journal"))?),
            options: fairlead_journal::Options { segment_size: 32 << 20, ..Default::default() },
            clock: Clock::simulated(&self.hand, self.executor.random()),
            fatal: Box::new(|error| eprintln!("{error}")),
        };
        let node = NodeSettings { peers: NAMES.len(), ..NodeSettings::default() };
        let opened = Broker::open_node(settings(), readers(), storage, node)?;
        let parts = Parts {
            runtime: self.executor.clone(),
            transport: Arc::new(Interface::listen(network, name)),
            backend: Arc::new(Folder::new(directory.join("cluster"))?),
            application: opened.broker.node().ok_or("the broker is not a node")?.application(),
            fatal: Arc::new(|reason| eprintln!("{reason}")),
        };
        let peers = NAMES.map(|name| (name.to_owned(), name.to_owned())).into();
        let started = fairlead_cluster::start(Options::new(name.to_owned(), peers), parts)?;
        self.nodes.push((opened.broker, started.node));
        self.journals.extend([(opened.writer, opened.keeper), (started.writer, started.keeper)]);
        Ok(())
    }

    /// The network and the disks take no simulated time.
    fn run_for(&mut self, milliseconds: u64) -> Result<(), String> {
        for _ in 0..milliseconds {
            self.hand.advance(1);
            self.executor.advance(Duration::from_millis(1));
            if self.executor.now().as_millis().is_multiple_of(TIMERS) {
                for (broker, _) in &self.nodes {
                    broker.run_due(self.hand.now());
                }
            }
            self.executor.run_until_idle();
            while self.write_journals()? {
                self.executor.run_until_idle();
            }
        }
        Ok(())
    }

    /// Returns whether anything was written.
    fn write_journals(&mut self) -> Result<bool, String> {
        let mut has_written = false;
        for (writer, keeper) in &mut self.journals {
            if let Step::Durable(_) = writer.step() {
                keeper.step().map_err(|error| error.to_string())?;
                has_written = true;
            }
        }
        Ok(has_written)
    }
}
