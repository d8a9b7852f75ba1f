//! `cargo xtask sim` and `cargo xtask plans`: build a simulation in its own profile, optimised and with all assertions
//! enabled, and run it.

use std::path::Path;
use std::process::Command;

use clap::Args;

use crate::machine;

/// The Cargo profile of the simulation.
pub const PROFILE: &str = "sim";

/// The package and the binary of the handwritten scenarios.
pub const SCENARIOS: &str = "fairlead-sim";
/// The package and the binary of the generator of plans.
pub const GENERATOR: &str = "fairlead-generator";

/// What can go wrong.
#[derive(Debug, thiserror::Error)]
pub enum SimError {
    /// cargo could not be started.
    #[error("cargo: {0}")]
    Cargo(#[from] std::io::Error),
    /// It does not build, or a seed fails.
    #[error("the simulation failed; its words are above")]
    Failed,
}

/// The arguments of a simulation.
#[derive(Args)]
pub struct Arguments {
    /// Passed to the simulation, such as `--seeds N`, `--from S`, `--twice` or `--seed X --trace`. `-- --help` lists all.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Build and run.
///
/// # Errors
/// See [`SimError`].
pub fn run(package: &str, arguments: &Arguments) -> Result<(), SimError> {
    let status = cargo(&machine::root(), "run", package)
        .args(["--quiet", "--"])
        .args(&arguments.arguments)
        .status()?;
    if status.success() { Ok(()) } else { Err(SimError::Failed) }
}

/// The Cargo command that builds or runs the simulation in [`PROFILE`].
pub fn cargo(root: &Path, action: &str, package: &str) -> Command {
    let mut cargo = machine::cargo(root);
    cargo.args([action, "--locked", "--profile", PROFILE, "--package", package]);
    cargo
}
