//! The client commands of the `fairlead` binary.
//!
//! `ctl` uses the HTTP API of a running broker, and `journal` reads a broker's stored data. `backup` copies that data
//! to object storage or a directory, and back. The commands in `qpid` speak AMQP 0-10 to any broker, and those in
//! `rabbitmq` stand in for RabbitMQ's. `kubectl` is the plugin that runs `ctl` on Kubernetes.

mod api;
mod backup;
mod cluster;
mod ctl;
mod definitions;
pub mod escape;
mod journal;
pub mod kubectl;
mod objects;
mod qpid;
pub mod rabbitmq;
mod socket;
mod table;

pub use backup::UNFINISHED_RESTORE;

use api::CtlError;
use clap::Subcommand;
use escape::{escaped, is_invisible};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

/// The exit code for wrong arguments or a wrong configuration.
pub const USAGE: u8 = 2;
/// The exit code for a failed health check, a message that reached no queue, or a move or conversion that is incomplete.
pub const UNMET: u8 = 3;

/// Finds the data directory. It is given the command's `--data-dir`, and fails with the configuration's errors.
pub type FindDataDir<'a> = &'a dyn Fn(Option<String>) -> Result<PathBuf, String>;

/// Finds the Unix socket of the broker that this machine's configuration describes.
pub type FindSocket<'a> = &'a dyn Fn() -> Option<PathBuf>;

/// A client command.
#[derive(Debug, Subcommand)]
#[allow(missing_docs, reason = "a doc comment on a variant would replace the help text of its type")]
pub enum Tool {
    /// Inspect or manage a running broker
    Ctl(ctl::Ctl),
    /// Inspect the journal of a stopped broker, or take a snapshot of a running broker
    Journal(journal::Journal),
    /// Back up a running broker or cluster to object storage or a directory, or restore a backup
    Backup(backup::Backup),
    Config(qpid::Config),
    Stat(Box<qpid::Stat>),
    Send(Box<qpid::Send>),
    Receive(Box<qpid::Receive>),
    Spout(qpid::Spout),
    Drain(qpid::Drain),
}

impl Tool {
    /// Runs the command. Results go to standard output, and errors to standard error.
    pub fn run(self, find_data_dir: FindDataDir<'_>, find_socket: FindSocket<'_>) -> ExitCode {
        match self {
            Tool::Ctl(ctl) => report(ctl.run(find_socket)),
            Tool::Journal(journal) => journal.run(find_data_dir, find_socket),
            Tool::Backup(backup) => backup.run(),
            Tool::Config(config) => config.run(),
            Tool::Stat(stat) => stat.run(),
            Tool::Send(send) => send.run(),
            Tool::Receive(receive) => receive.run(),
            Tool::Spout(spout) => spout.run(),
            Tool::Drain(drain) => drain.run(),
        }
    }
}

fn report(result: Result<String, CtlError>) -> ExitCode {
    if let Err(error) = &result {
        eprintln!("error: {}", escaped(&error.to_string(), |it| it.is_control() || is_invisible(it)));
    }
    let (output, code) = match result {
        Ok(output) => (output, ExitCode::SUCCESS),
        Err(CtlError::Unmet { output, .. }) => (output, ExitCode::from(UNMET)),
        Err(CtlError::NotRedeclared(output)) => (output, ExitCode::FAILURE),
        Err(_) => return ExitCode::FAILURE,
    };
    let output = escaped(&output, |it| it.is_control() && it != '\n' || is_invisible(it));
    match io::stdout().write_all(output.as_bytes()) {
        // A reader such as `head` may go before the end.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            eprintln!("error: standard output: {error}");
            ExitCode::FAILURE
        }
        Ok(()) | Err(_) => code,
    }
}
