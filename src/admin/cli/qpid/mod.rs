//! The tools of Apache Qpid, with their own options and output. They speak AMQP 0-10 to any broker.
//!
//! Each tool connects, works, and prints line by line to standard output. Errors go to standard error. The
//! exit code is then 1, or 2 if the arguments are wrong.
//!
//! - `config`, `stat`, `send`, `receive`, `spout`, `drain`: the tools.
//! - `objects`: reads managed objects. `display`: tables.
//! - `python`: writes values as Python 2 does, since some of the original tools are Python programs.
//! - `words`: options that several tools share.

mod config;
mod display;
mod drain;
mod objects;
mod python;
mod receive;
mod send;
mod spout;
mod stat;
mod words;

pub use config::Config;
pub use drain::Drain;
pub use receive::Receive;
pub use send::Send;
pub use spout::Spout;
pub use stat::Stat;

use super::USAGE;
use fairlead_client::amqp_0_10::messaging::NodeAddress;
use fairlead_client::amqp_0_10::{Address, AddressError, Connection, Error, Options};
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

/// The address of a broker on this machine.
const DEFAULT_BROKER: &str = "localhost:5672";

/// Why a tool failed.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// The arguments are wrong.
    #[error("{0}")]
    Usage(String),
    /// The broker's address cannot be read.
    #[error("{0}")]
    Broker(#[from] AddressError),
    /// The broker refused, or the connection failed.
    #[error("{0}")]
    Client(#[from] Error),
    /// There was no connection in time.
    #[error("cannot connect to {address}: no response within {seconds} s")]
    NoAnswer {
        /// The broker's address.
        address: String,
        /// How long the tool has waited.
        seconds: u64,
    },
    /// Standard input or output failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A problem that a tool has found, in its own words.
    #[error("{0}")]
    Found(String),
}

/// Connects to a broker, with the tool's name.
async fn connect(broker: &str, tool: &str, patience: Option<u64>) -> Result<Connection, ToolError> {
    let address: Address = broker.parse()?;
    let options = Options { process: format!("fairlead {tool}"), ..Options::default() };
    let opening = Connection::open(&address, &options);
    let Some(seconds) = patience else { return Ok(opening.await?) };
    match timeout(Duration::from_secs(seconds), opening).await {
        Ok(opened) => Ok(opened?),
        Err(_) => Err(ToolError::NoAnswer { address: address.to_string(), seconds }),
    }
}

/// Reads an address for messages.
fn node(text: &str) -> Result<NodeAddress, ToolError> {
    text.parse().map_err(|error| ToolError::Client(Error::Address(error)))
}

/// Runs a tool. Ctrl-C ends it silently.
fn run(tool: &str, work: impl Future<Output = Result<ExitCode, ToolError>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(async {
        tokio::select! {
            result = work => result,
            _ = tokio::signal::ctrl_c() => Ok(ExitCode::SUCCESS),
        }
    });
    match result {
        Ok(code) => code,
        // Whoever read the output has stopped reading, which is no error.
        Err(ToolError::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            let code = if is_usage(&error) { ExitCode::from(USAGE) } else { ExitCode::FAILURE };
            eprintln!("fairlead {tool}: {error}");
            code
        }
    }
}

fn is_usage(error: &ToolError) -> bool {
    match error {
        ToolError::Usage(_) | ToolError::Broker(_) | ToolError::Client(Error::Address(_)) => true,
        ToolError::Client(_) | ToolError::NoAnswer { .. } | ToolError::Io(_) | ToolError::Found(_) => false,
    }
}

/// Prints a line without buffering it.
fn print_line(line: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(line)?;
    out.write_all(b"\n")?;
    out.flush()
}
