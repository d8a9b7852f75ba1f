//! The target of a measurement: a broker at a URL, a fresh Fairlead from its binary, or the relay.
//!
//! - `source`: finds or starts a target with all its nodes.

mod source;

pub use source::{Place, Setup, Source};

use crate::amqp_0_10::Session;
use crate::amqp_1_0::Link;
use crate::cluster::{self, RabbitMq};
use crate::error::Error;
use crate::folder::Folder;
use crate::machine::listener::process_of;
use crate::machine::pin::{Pinned, on_core};
use crate::machine::process::Process;
use crate::program::Program;
use crate::settings::Settings;
use crate::tls::{self, Transport};
use crate::wire::{Protocol, Wire};
use fairlead_client::{Address, Connection, Consumer, Options};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

/// Counts the sessions of this process.
static SESSION: AtomicU32 = AtomicU32::new(0);

/// How to start a Fairlead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FairleadBinary {
    /// The program.
    pub path: PathBuf,
    /// What it is given beside its ports and data folder.
    pub arguments: Vec<String>,
    /// Its number among the binaries that another one is compared with: they may all say that they are the same version.
    pub peer: Option<usize>,
    /// How it is reached.
    pub transport: Transport,
}

/// A broker to be measured.
#[derive(Debug)]
pub struct Target {
    /// Its column's name.
    pub name: String,
    /// Where it listens.
    pub address: Address,
    /// How messages go through it.
    protocol: Protocol,
    /// The process that listens there, if it is on this machine and may be looked at.
    pub process: Option<Process>,
    /// The port of its metrics and health, if it was started here and has one.
    pub http: Option<u16>,
    /// The publishers' node, if this is one of a cluster.
    second: Option<Box<Target>>,
    /// The separate broker that a shovel takes its messages from.
    pub origin: Option<Box<Target>>,
    /// The other nodes, if this is the first of three.
    replicas: Option<Replicas>,
    // In this order: the core is given back before the program ends, and that before its folder goes.
    _pinned: Option<Pinned>,
    program: Option<Program>,
    launch: Option<Launch>,
    /// The files with which all nodes encrypt their links.
    link_certificates: Option<Folder>,
}

/// The nodes that hold the other replicas of a target's queues.
#[derive(Debug)]
enum Replicas {
    Fairlead(Vec<Target>),
    /// The whole cluster, including the target's own node.
    RabbitMq(RabbitMq),
}

/// How a Fairlead was started, and so can be again.
#[derive(Debug)]
struct Launch {
    binary: FairleadBinary,
    core: Option<usize>,
    /// It has a configuration of its own in its folder.
    configured: bool,
    folder: Folder,
}

impl Launch {
    fn start(&self) -> Result<Program, Error> {
        let mut command = Command::new(&self.binary.path);
        command.args(["--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir"]).arg(self.data());
        if self.configured {
            command.arg("--config").arg(self.configuration());
        }
        if self.binary.transport == Transport::Tls {
            command.arg("--config").arg(self.folder.path().join(tls::CONFIGURATION));
        }
        command.args(&self.binary.arguments);
        on_core(self.core, || Program::start(command, "Broker running"))
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn configuration(&self) -> PathBuf {
        self.folder.path().join("broker.yaml")
    }
}

impl Target {
    /// A broker that runs already.
    fn at(address: Address, core: Option<usize>) -> Result<Self, Error> {
        let process = process_of(address.port)?.filter(|_| is_local(&address)).map(Process::new);
        let pinned = match (process, core) {
            (Some(process), Some(core)) => Some(Pinned::new(process, core)?),
            _ => None,
        };
        Ok(Self { _pinned: pinned, ..Self::new(address.to_string(), address, process) })
    }

    /// A fresh Fairlead on free ports, with a data folder that goes with it.
    fn fairlead(
        binary: &FairleadBinary,
        core: Option<usize>,
        configuration: Option<&str>,
    ) -> Result<Self, Error> {
        let launch = Launch {
            binary: binary.clone(),
            core,
            configured: configuration.is_some(),
            folder: Folder::new()?,
        };
        if let Some(configuration) = configuration {
            let path = launch.configuration();
            std::fs::write(&path, configuration).map_err(|source| Error::File { path, source })?;
        }
        let tls =
            (binary.transport == Transport::Tls).then(|| tls::prepare(launch.folder.path())).transpose()?;
        let program = launch.start()?;
        let mut target = Self::started("fairlead", 0, Some(program.process()));
        target.address.tls = tls;
        target.launch = Some(launch);
        target.runs(program)?;
        Ok(target)
    }

    /// Takes over a Fairlead that has just been started.
    fn runs(&mut self, program: Program) -> Result<(), Error> {
        let listening = if self.address.tls.is_some() { "Listening for TLS" } else { "Listening" };
        self.address.port = program.number_after(&format!("{listening} on TCP/TCP6 port"))?;
        // An argument may have given it another address, or none.
        self.http = program.number_after("HTTP listening on 127.0.0.1:").ok();
        self.process = Some(program.process());
        self.program = Some(program);
        Ok(())
    }

    /// The relay, in a process of its own.
    fn relay(core: Option<usize>) -> Result<Self, Error> {
        let myself = std::env::current_exe().map_err(Error::system("find this program"))?;
        let mut command = Command::new(myself);
        command.arg("relay");
        let program = on_core(core, || Program::start(command, "relay ready"))?;
        let mut target =
            Self::started("relay", program.number_after("listening on port")?, Some(program.process()));
        target.program = Some(program);
        Ok(target)
    }

    fn started(name: &str, port: u16, process: Option<Process>) -> Self {
        let address = Address {
            host: Ipv4Addr::LOCALHOST.to_string(),
            port,
            user: "guest".to_owned(),
            password: "guest".to_owned(),
            vhost: "/".to_owned(),
            tls: None,
        };
        Self::new(name.to_owned(), address, process)
    }

    fn new(name: String, address: Address, process: Option<Process>) -> Self {
        Self {
            name,
            address,
            protocol: Protocol::default(),
            process,
            http: None,
            second: None,
            origin: None,
            replicas: None,
            _pinned: None,
            program: None,
            launch: None,
            link_certificates: None,
        }
    }

    /// The node that publishers use.
    pub fn for_publishers(&self) -> &Target {
        self.second.as_deref().unwrap_or(self)
    }

    /// The node where queues are declared.
    pub fn for_queues(&self, settings: &Settings) -> &Target {
        if settings.queues_with_publishers { self.for_publishers() } else { self }
    }

    /// This node, and the other two if it is the first of three Fairleads.
    pub fn nodes(&self) -> impl Iterator<Item = &Target> {
        let others = if let Some(Replicas::Fairlead(nodes)) = &self.replicas { &nodes[..] } else { &[] };
        [self].into_iter().chain(others)
    }

    /// Hands over the last of three Fairleads, so that it can be restarted while this one is in use.
    pub fn take_last_node(&mut self) -> Result<Target, Error> {
        let Some(Replicas::Fairlead(nodes)) = &mut self.replicas else { return Err(not_ours()) };
        nodes.pop().ok_or_else(not_ours)
    }

    /// What a broker that was started here has logged since the last call, and when.
    pub fn new_log_lines(&self) -> impl Iterator<Item = (Instant, String)> {
        self.program.iter().flat_map(Program::new_lines)
    }

    /// The processes of the other nodes, as far as they can be measured.
    pub fn other_processes(&self) -> Vec<Process> {
        match &self.replicas {
            Some(Replicas::Fairlead(nodes)) => nodes.iter().filter_map(|node| node.process).collect(),
            Some(Replicas::RabbitMq(cluster)) => cluster.processes().skip(1).collect(),
            None => self.second.iter().filter_map(|node| node.process).collect(),
        }
    }

    /// Whether it is a cluster of three nodes, whose queues must be replicated.
    pub fn is_replicated(&self) -> bool {
        self.replicas
            .as_ref()
            .is_some_and(|it| !matches!(it, Replicas::RabbitMq(nodes) if nodes.processes().count() == 1))
    }

    /// The port of the HTTP API of a broker that was started here.
    pub fn api_port(&self) -> Option<u16> {
        if let Some(Replicas::RabbitMq(cluster)) = &self.replicas { Some(cluster.http) } else { self.http }
    }

    /// The address for the MQTT client with this number. The clients use the nodes in turn.
    pub fn mqtt_address(&self, number: usize) -> Address {
        let ports = match &self.replicas {
            Some(Replicas::RabbitMq(cluster)) => cluster.mqtt.clone(),
            Some(Replicas::Fairlead(_)) | None => self.nodes().map(|it| it.address.port).collect(),
        };
        Address { port: ports[number % ports.len()], ..self.address.clone() }
    }

    /// The address for STOMP clients. Fairlead accepts them on its AMQP port, like MQTT clients.
    pub fn stomp_address(&self) -> Address {
        let port = if let Some(Replicas::RabbitMq(cluster)) = &self.replicas {
            cluster.stomp
        } else {
            self.address.port
        };
        Address { port, ..self.address.clone() }
    }

    /// In a cluster of three nodes, checks that each queue has three members.
    pub async fn check_replicas(&self, queues: &[String]) -> Result<(), Error> {
        if !self.is_replicated() {
            return Ok(());
        }
        let no_api = || {
            Error::Usage("--nodes 3 needs the HTTP API on 127.0.0.1 to check the queues' members".to_owned())
        };
        let port = self.api_port().ok_or_else(no_api)?;
        for queue in queues {
            cluster::check_members(&self.name, port, queue).await?;
        }
        Ok(())
    }

    /// The folder of a Fairlead that was started here; what it keeps is in it.
    pub fn folder(&self) -> Option<&Path> {
        self.launch.as_ref().map(|launch| launch.folder.path())
    }

    /// The core that a Fairlead that was started here is bound to, if it is to one.
    pub fn core(&self) -> Option<usize> {
        self.launch.as_ref()?.core
    }

    /// The data folder of a Fairlead that was started here.
    pub fn data(&self) -> Result<PathBuf, Error> {
        self.launch.as_ref().map(Launch::data).ok_or_else(not_ours)
    }

    /// Ends a Fairlead that was started here, by SIGKILL. Nothing can be asked of it until it is started again.
    pub fn kill(&mut self) -> Result<(), Error> {
        self.program.as_mut().ok_or_else(not_ours)?.kill()
    }

    /// Starts a Fairlead that was killed again, on what it has kept.
    pub fn start_again(&mut self) -> Result<(), Error> {
        let program = self.launch.as_ref().ok_or_else(not_ours)?.start()?;
        self.runs(program)
    }

    /// The moment just before it was started, if it was started here.
    pub fn started_at(&self) -> Option<Instant> {
        self.program.as_ref().map(|program| program.started)
    }

    /// Whether it says that it is a Fairlead.
    pub fn is_fairlead(&self) -> bool {
        self.name.to_ascii_lowercase().starts_with("fairlead")
    }

    /// Takes the broker's product for its name.
    async fn identify(&mut self) -> Result<(), Error> {
        let connection = self.connect(0).await?;
        if !connection.server().is_empty() {
            self.name = connection.server().to_owned();
        }
        connection.close().await.map_err(|source| self.failed(source))
    }

    /// How long it took from its start until it was ready, if it was started here.
    pub fn start_milliseconds(&self) -> Option<f64> {
        self.program.as_ref().map(|program| program.start_time.as_secs_f64() * 1e3)
    }

    /// Opens a connection with channel 1. `number` spreads many connections over loopback addresses.
    pub async fn connect(&self, number: usize) -> Result<Connection, Error> {
        let options = Options {
            source: self.source(number),
            name: format!("fairlead-bench {number}"),
            ..Options::default()
        };
        let opened = async {
            let mut connection = Connection::open(&self.address, &options).await?;
            connection.open_channel(1).await?;
            Ok(connection)
        };
        opened.await.map_err(|source| self.failed(source))
    }

    /// Opens a connection that consumes from a queue, with so many deliveries unacknowledged at most.
    pub async fn consumer(&self, queue: &str, prefetch: u16) -> Result<Connection, Error> {
        let mut connection = self.connect(0).await?;
        let started = async {
            connection.qos(1, prefetch).await?;
            connection.consume(1, &Consumer { queue, tag: "bench", no_ack: false, exclusive: false }).await
        };
        started.await.map_err(|source| self.failed(source))?;
        Ok(connection)
    }

    /// Opens a connection that messages go through, in the protocol that is measured.
    pub async fn wire(&self, number: usize) -> Result<Wire, Error> {
        // Session names and container ids must be unique.
        let name =
            format!("fairlead-bench.{}.{}", std::process::id(), SESSION.fetch_add(1, Ordering::Relaxed));
        let opened = match self.protocol {
            Protocol::Amqp091 => return self.connect(number).await.map(Wire::Amqp091),
            Protocol::Amqp010 => Session::open(&self.address, &name).await.map(Box::new).map(Wire::Amqp010),
            Protocol::Amqp100 => Link::open(&self.address, &name).await.map(Wire::Amqp100),
        };
        opened.map_err(|source| self.failed(source))
    }

    /// A client's error, with this target's name.
    pub fn failed(&self, source: fairlead_client::Error) -> Error {
        Error::Client { target: self.name.clone(), source }
    }

    /// One loopback address has some 28,000 ports, fewer while closed connections linger in them.
    pub fn source(&self, number: usize) -> Option<IpAddr> {
        const EACH: usize = 5_000;
        let host: Ipv4Addr = self.address.host.parse().ok()?;
        let last = 2 + number / EACH;
        (host.is_loopback() && number >= EACH).then(|| Ipv4Addr::new(127, 0, 0, last.min(250) as u8).into())
    }
}

fn is_local(address: &Address) -> bool {
    address.host == "localhost" || address.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn not_ours() -> Error {
    Error::Usage("only a broker that was started with --binary can be killed and restarted".to_owned())
}
