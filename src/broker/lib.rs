//! The broker and its command line tools. This is a library, so that the simulation can run the same code.
//!
//! - `aliases`: the kubectl plugin, and RabbitMQ's programs, which the binary stands in for.
//! - `cli`: the commands.
//! - `cluster`: sockets and files of a cluster node.
//! - `config`: reads the configuration.
//! - `failover`: tells AMQP 0-10 clients the addresses of the cluster's nodes.
//! - `lifecycle`: starts, reloads and stops the broker.
//! - `manifests`: converts the resources of RabbitMQ's operators.
//! - `net`: accepts connections and detects their protocol.
//! - `logging`: writes log lines.

mod aliases;
mod cli;
mod cluster;
mod config;
mod failover;
mod lifecycle;
mod logging;
mod manifests;
mod net;

pub use lifecycle::embedded;

use clap::Parser;
use std::process::ExitCode;

/// The arguments that start the broker. They are parsed first, so that startup does not spend time and memory
/// on the definitions of all other commands.
#[derive(Parser)]
struct Start {
    #[command(flatten)]
    overrides: config::Overrides,
}

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    if let Some(code) = aliases::run() {
        return code;
    }
    let cli::Arguments { overrides, command } = match Start::try_parse() {
        Ok(Start { overrides }) => cli::Arguments { overrides, command: None },
        Err(_) => cli::Arguments::parse(),
    };
    match command {
        Some(command) => command.run(overrides),
        None => start(&overrides),
    }
}

/// Runs the broker until it is told to stop.
fn start(overrides: &config::Overrides) -> ExitCode {
    let config = match config::load(overrides) {
        Ok(config) => config,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(fairlead_cli::USAGE);
        }
    };
    let levels = match logging::start(&config.logging) {
        Ok(levels) => levels,
        Err(error) => {
            eprintln!("error: cannot start logging: {error}");
            return ExitCode::FAILURE;
        }
    };
    let export = match fairlead_traces::start(&config.traces) {
        Ok(export) => export,
        Err(error) => {
            logging::log_start_error(&error);
            logging::finish();
            return ExitCode::FAILURE;
        }
    };
    let code = lifecycle::run(config, overrides, &levels).unwrap_or_else(|error| {
        logging::log_start_error(&error);
        if error.is_configuration_error() { ExitCode::from(fairlead_cli::USAGE) } else { ExitCode::FAILURE }
    });
    if let Some(export) = export {
        export.finish();
    }
    logging::finish();
    code
}
