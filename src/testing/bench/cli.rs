//! The command line.

use crate::settings::Settings;
use crate::tls::Transport;
use crate::wire::Protocol;
use clap::{Args, Parser, Subcommand};
use fairlead_client::Address;
use std::path::PathBuf;

/// Load generator and comparison tool for AMQP 0-9-1, 0-10 and 1.0, MQTT and STOMP brokers.
///
/// Local brokers are found by their port and pinned to one core, and the generator is pinned to another. CPU
/// time and memory are measured for the broker's process.
#[derive(Debug, Parser)]
#[command(name = "fairlead-bench", version)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the scenarios
    List,
    /// Measure one broker
    Run(Run),
    /// Measure a broker and its peers alternately, in one call
    Compare(Compare),
    /// Measure the relay, which only copies bytes, to find the upper limit of this machine and generator
    Limit(Common),
    /// Run as the relay
    #[command(hide = true)]
    Relay,
}

/// Arguments of `run`.
#[derive(Args, Debug)]
pub struct Run {
    #[command(flatten)]
    pub broker: Broker,
    /// Measure the relay too
    #[arg(long)]
    pub limit: bool,
    #[command(flatten)]
    pub common: Common,
}

/// Arguments of `compare`.
#[derive(Args, Debug)]
pub struct Compare {
    #[command(flatten)]
    pub broker: Broker,
    /// A running broker to compare with; may be repeated
    #[arg(long, value_name = "URL")]
    #[arg(required_unless_present_any = ["peer_binary", "peer_nodes", "rabbitmq", "mosquitto"])]
    pub peer: Vec<Address>,
    /// Another Fairlead binary to start and compare with, such as an older version; may be repeated. The
    /// results call the first one `peer 1`. --binary-arg does not apply to it. It has three nodes if --nodes is only 3
    #[arg(long, value_name = "FILE")]
    pub peer_binary: Vec<PathBuf>,
    /// Two running nodes of one cluster to compare with: consumers use the first, publishers the second
    #[arg(long, num_args = 2, value_name = "URL")]
    pub peer_nodes: Vec<Address>,
    /// A conda environment with rabbitmq-server to start and compare with: one node, or three with --nodes 3
    #[arg(long, value_name = "DIRECTORY")]
    pub rabbitmq: Option<PathBuf>,
    /// A conda environment with mosquitto to start and compare with in the mqtt-* scenarios
    #[arg(long, value_name = "DIRECTORY")]
    pub mosquitto: Option<PathBuf>,
    /// The protocol to use with the peers
    #[arg(long, value_enum, default_value = "0-9-1", value_name = "PROTOCOL")]
    pub peer_protocol: Protocol,
    /// Measure the relay too
    #[arg(long)]
    pub limit: bool,
    #[command(flatten)]
    pub common: Common,
}

/// The broker that is measured.
#[derive(Args, Debug)]
pub struct Broker {
    /// A running broker: amqp://user:password@host:port/vhost, or amqps://...?cacertfile=FILE[&certfile=FILE&keyfile=FILE]
    #[arg(long, default_value = "amqp://guest:guest@127.0.0.1:5672", value_name = "URL")]
    pub url: Address,
    /// A Fairlead binary to start on free ports instead; memory is then measured on fresh processes
    #[arg(long, conflicts_with = "url", value_name = "FILE")]
    pub binary: Option<PathBuf>,
    /// The protocol to use. If repeated, all are measured in turn, and the first is compared with the others
    #[arg(long, value_enum, default_value = "0-9-1", value_name = "PROTOCOL")]
    pub protocol: Vec<Protocol>,
    /// The transport to the broker of --binary. If given twice, both are measured in turn and compared
    #[arg(long, value_enum, default_value = "plain", requires = "binary", conflicts_with = "url")]
    pub transport: Vec<Transport>,
    /// Number of nodes of --binary to start. With 2, publishers use one node and consumers the other, both on
    /// the broker's core, and only transient flows and latency are run. With 3, only persistent-* and
    /// typical-replicated* are run, on quorum queues that must have three members, and mqtt-idle. If given
    /// twice, both are measured in turn and compared
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u8).range(1..=3))]
    #[arg(requires = "binary", conflicts_with = "url")]
    pub nodes: Vec<u8>,
    /// An argument for --binary, such as --binary-arg=--config=FILE; may be repeated
    #[arg(long, requires = "binary", allow_hyphen_values = true, value_name = "ARGUMENT")]
    pub binary_arg: Vec<String>,
}

/// Arguments of all measurements.
#[derive(Args, Debug)]
pub struct Common {
    /// A scenario name, or a prefix that selects several [default: all except those that `list` marks "only
    /// when named"]
    #[arg(long, value_name = "NAME")]
    pub scenario: Vec<String>,
    /// Write all measurements to this file as JSON
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// The cores of broker and generator
    #[arg(long, default_value = "0,1", value_parser = cores, value_name = "BROKER,GENERATOR")]
    pub cores: Cores,
    /// Do not pin processes to cores
    #[arg(long, conflicts_with = "cores")]
    pub no_pin: bool,
    #[command(flatten)]
    pub settings: Settings,
}

/// Where broker and generator run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cores {
    /// The broker's core.
    pub broker: usize,
    /// The generator's core.
    pub generator: usize,
}

fn cores(text: &str) -> Result<Cores, String> {
    let numbers = text.split_once(',').and_then(|(broker, generator)| {
        Some(Cores { broker: broker.trim().parse().ok()?, generator: generator.trim().parse().ok()? })
    });
    numbers.ok_or_else(|| "expected two numbers such as 0,1".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory;
        Arguments::command().debug_assert();
    }

    #[test]
    fn a_comparison_reads_as_documented() {
        let words = ["fairlead-bench", "compare", "--peer", "amqp://127.0.0.1:5673", "--limit", "--ack"];
        let Command::Compare(compare) = Arguments::try_parse_from(words).unwrap().command else {
            panic!("not a comparison")
        };
        assert_eq!(compare.peer[0].port, 5673);
        assert!(compare.limit && compare.common.settings.ack);
        assert_eq!(compare.common.cores, Cores { broker: 0, generator: 1 });
    }

    #[test]
    fn a_comparison_needs_a_peer_of_either_kind() {
        let parse = |words: &[&str]| {
            Arguments::try_parse_from(["fairlead-bench", "compare"].iter().chain(words)).is_ok()
        };
        assert!(!parse(&["--binary", "new"]));
        assert!(parse(&["--binary", "new", "--peer-binary", "old", "--peer-binary", "older"]));
        assert!(parse(&["--peer-binary", "old", "--peer", "amqp://127.0.0.1:5673"]));
    }
}
