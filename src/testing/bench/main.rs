//! Load generator and comparison for AMQP, MQTT and STOMP brokers.
//!
//! ```text
//! cli -> runner: scenario x round x target -> scenario::* -> flow, fairlead-client -> broker
//!                                              |
//!                            measure: CPU time, memory (machine) -> report: table, JSON
//! ```
//!
//! Everything runs in one thread, pinned to one core; the broker is pinned to another.

mod amqp_0_10;
mod amqp_1_0;
mod cli;
mod cluster;
mod error;
mod flow;
mod folder;
mod http;
mod machine;
mod measure;
mod period;
mod program;
mod progress;
mod pubsub;
mod relay;
mod report;
mod runner;
mod scenario;
mod settings;
mod target;
mod tls;
mod wire;

use clap::Parser;
use cli::{Arguments, Broker, Command, Common, Compare};
use cluster::SecondNode;
use error::Error;
use machine::Machine;
use machine::pin::Pinned;
use machine::process::Process;
use runner::{Row, Runner};
use scenario::Scenario;
use std::process::ExitCode;
use target::{FairleadBinary, Place, Source};
use tls::Transport;
use tokio::runtime::Builder;
use tokio::task::LocalSet;
use wire::Protocol;

fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::List => {
            list();
            Ok(ExitCode::SUCCESS)
        }
        Command::Run(run) => measure(sources(&run.broker, Vec::new(), run.limit), &run.common),
        Command::Compare(compare) => {
            measure(sources(&compare.broker, peers(&compare), compare.limit), &compare.common)
        }
        Command::Limit(common) => measure(vec![usual(Place::Relay)], &common),
        Command::Relay => block_on(relay::run()).map(|()| ExitCode::SUCCESS),
    };
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn list() {
    for scenario in scenario::ALL {
        println!("{:<20} {}", scenario.name, scenario.summary);
    }
}

/// The broker by each transport, number of nodes and protocol that is wanted, then its peers and the relay.
fn sources(broker: &Broker, peers: Vec<Source>, limit: bool) -> Vec<Source> {
    let mut sources = Vec::new();
    for &transport in &broker.transport {
        let place = match &broker.binary {
            Some(path) => {
                let arguments = broker.binary_arg.clone();
                Place::Binary(FairleadBinary { path: path.clone(), arguments, peer: None, transport })
            }
            None => Place::Url(broker.url.clone()),
        };
        for &nodes in &broker.nodes {
            let second = || (nodes == 2).then_some(SecondNode::Started);
            let source = |&protocol| Source {
                place: place.clone(),
                protocol,
                second: second(),
                replicated: nodes == 3,
            };
            sources.extend(broker.protocol.iter().map(source));
        }
    }
    sources.extend(peers);
    sources.extend(limit.then_some(Place::Relay).map(usual));
    sources
}

/// What a broker is compared with: binaries first, then what runs already.
fn peers(compare: &Compare) -> Vec<Source> {
    let binaries = compare.peer_binary.iter().zip(1..).map(|(path, number)| {
        Place::Binary(FairleadBinary {
            path: path.clone(),
            arguments: Vec::new(),
            peer: Some(number),
            transport: Transport::Plain,
        })
    });
    let clusters = compare.peer_nodes.as_chunks().0.iter().cloned().map(|[first, second]| Source {
        second: Some(SecondNode::Url(Box::new(second))),
        ..usual(Place::Url(first))
    });
    let replicated = compare.broker.nodes.contains(&3);
    // An unknown scenario is reported when the measurement starts.
    let pubsub =
        Scenario::select(&compare.common.scenario).is_ok_and(|all| all.iter().any(|it| it.is_pubsub()));
    let rabbitmq = compare.rabbitmq.clone().map(|environment| Place::RabbitMq { environment, pubsub });
    binaries
        .map(|place| Source { replicated: compare.broker.nodes == [3], ..usual(place) })
        .chain(compare.peer.iter().cloned().map(Place::Url).map(usual))
        .chain(clusters)
        .chain(rabbitmq.map(|place| Source { replicated, ..usual(place) }))
        .chain(compare.mosquitto.clone().map(Place::Mosquitto).map(usual))
        .map(|source| Source { protocol: compare.peer_protocol, ..source })
        .collect()
}

fn usual(place: Place) -> Source {
    Source { place, protocol: Protocol::default(), second: None, replicated: false }
}

fn measure(sources: Vec<Source>, common: &Common) -> Result<ExitCode, Error> {
    let scenarios = Scenario::select(&common.scenario)?;
    let machine = Machine::this()?;
    let pin = if common.no_pin { None } else { Some(common.cores) };
    if let Some(cores) = pin
        && (cores.broker == cores.generator || cores.broker.max(cores.generator) >= machine.processors)
    {
        return Err(Error::Usage(format!(
            "cores {} and {} cannot be used: expected two different ones (or --no-pin) of {}",
            cores.broker,
            cores.generator,
            machine.describe()
        )));
    }
    eprintln!("{}", machine.describe());
    let _pinned = pin.map(|cores| Pinned::new(Process::this(), cores.generator)).transpose()?;
    let runner = Runner {
        sources: &sources,
        scenarios: &scenarios,
        settings: &common.settings,
        core: pin.map(|cores| cores.broker),
    };
    let rows = block_on(runner.run())?;
    print(&rows, common, &machine)
}

fn print(rows: &[Row], common: &Common, machine: &Machine) -> Result<ExitCode, Error> {
    let ratios = report::ratios(rows);
    println!("{}", report::table::results(rows));
    if !ratios.is_empty() {
        println!("{}", report::table::ratios(&ratios));
    }
    if let Some(path) = &common.json {
        report::json::write(path, rows, &ratios, common, machine)?;
    }
    let failed = rows.iter().any(|row| row.outcome.is_err());
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn block_on<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let runtime =
        Builder::new_current_thread().enable_all().build().map_err(Error::system("start a runtime"))?;
    LocalSet::new().block_on(&runtime, work)
}
