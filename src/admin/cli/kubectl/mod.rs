//! `kubectl fairlead`: reaches a broker's HTTP API with the user's own rights in Kubernetes.
//!
//! - `kubernetes`: runs kubectl, to find the broker's pods and its login.
//! - `tunnel`: a port forward to one pod.
//! - `console`: serves the console on this machine, with a link that logs in.
//! - `report`, `redact`: the support archive.

mod console;
mod kubernetes;
mod redact;
mod report;
mod tunnel;

use crate::api::CtlError;
use crate::ctl::Action;
use clap::{Parser, Subcommand};
use kubernetes::Kubernetes;
use std::process::ExitCode;
use tunnel::Tunnel;

/// The file name under which kubectl finds the plugin.
pub const PROGRAM: &str = "kubectl-fairlead";

/// Inspect or manage a Fairlead broker on Kubernetes, with your own rights there.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, bin_name = "kubectl fairlead", version)]
struct Plugin {
    #[command(flatten)]
    kubernetes: Kubernetes,
    /// Print the broker's JSON instead of a table or a sentence
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Open the web console in a browser, and serve it until you press Ctrl+C
    Console(console::Console),
    /// Write a support archive without secrets or message bodies; the exit code is 3 if a part is missing
    Report(report::Report),
    /// Run a command of `fairlead ctl`; the word `ctl` is optional
    #[command(subcommand)]
    Ctl(Action),
    #[command(flatten)]
    Direct(Action),
}

/// Runs the plugin with the arguments of this process.
pub fn run() -> ExitCode {
    let Plugin { kubernetes, json, command } = Plugin::parse();
    let connect = || {
        let broker = kubernetes.find_broker()?;
        let login = kubernetes.login(&broker)?;
        Tunnel::open(&kubernetes, broker.running_pod()?, &login)
    };
    crate::report(match command {
        Command::Console(console) => connect().and_then(|tunnel| console.run(tunnel)),
        Command::Report(report) => report.run(&kubernetes),
        Command::Ctl(action) | Command::Direct(action) => {
            connect().and_then(|tunnel| action.run(&tunnel.api()?, json))
        }
    })
}

/// The error for an operation, such as "list pods", with its cause.
fn cannot(operation: impl Into<String>, reason: impl ToString) -> CtlError {
    CtlError::Plugin { operation: operation.into(), reason: reason.to_string() }
}

/// 128 random bits in hexadecimal.
fn random_name() -> Result<String, CtlError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| cannot("get random bytes", error))?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}
