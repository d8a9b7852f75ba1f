//! `cargo xtask sim`: builds the simulation in its own profile, optimised and with all assertions enabled,
//! and runs it.

use std::path::Path;
use std::process::Command;

use clap::Args;

use crate::machine;

/// The Cargo profile of the simulation.
pub const PROFILE: &str = "sim";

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

/// Run seeds of the simulation.
#[derive(Args)]
pub struct Arguments {
    /// What `fairlead-sim` takes: `--cluster`, `--devices`, `--damage`, `--streams`, `--seeds N`, `--from S`,
    /// `--seed X --trace`, `--twice`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Build and run.
///
/// # Errors
/// See [`SimError`].
pub fn run(arguments: &Arguments) -> Result<(), SimError> {
    let status =
        cargo(&machine::root(), "run").args(["--quiet", "--"]).args(&arguments.arguments).status()?;
    if status.success() { Ok(()) } else { Err(SimError::Failed) }
}

/// The Cargo command that builds or runs the simulation in [`PROFILE`].
pub fn cargo(root: &Path, action: &str) -> Command {
    let mut cargo = machine::cargo(root);
    cargo.args([action, "--locked", "--profile", PROFILE, "--package", "fairlead-sim"]);
    cargo
}
