//! `cargo xtask test`: sets up what the tests need, builds the broker, and runs the workspace's own tests and
//! every foreign client's suite, each against a fresh broker.
//!
//! What cannot be set up is named and skipped; under `CI=true` that is a failure. Cases that fail today and
//! are known to are in `known_failures.txt` with their reason: they are counted apart, and one that passes
//! is named, to be taken off. The last line is the count.

mod broker;
mod outcome;
mod reports;
mod set_up;
mod suites;
mod within;

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use clap::builder::PossibleValuesParser;
use outcome::{KnownFailures, Outcome};
use suites::{Suite, Target};

use crate::image::BROKER;
use crate::machine::{self, MachineError};

/// What can go wrong.
#[derive(Debug, thiserror::Error)]
pub enum TestError {
    /// What was needed of the machine.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// A suite did not end.
    #[error("{what} did not end within {} s; its output is in {log}", suites::TIME.as_secs())]
    Endless {
        /// Which.
        what: String,
        /// Where.
        log: PathBuf,
    },
    /// The broker did not come up.
    #[error("the broker did not start: {0}")]
    Broker(String),
    /// Cases failed, or could not be run under CI.
    #[error("tests failed")]
    Failed,
    /// A line of the list that is not `suite case  # reason`.
    #[error("known_failures.txt:{0}: expected `suite case  # reason`")]
    KnownFailures(usize),
}

/// Run the tests.
#[derive(Args)]
pub struct Arguments {
    /// Only this suite.
    #[arg(long, value_parser = PossibleValuesParser::new(suites::ALL.iter().map(|suite| suite.name)))]
    suite: Option<String>,
    /// The cases that take minutes, too: .ci/run leaves them out.
    #[arg(long)]
    long: bool,
    /// Run the clients' suites against this broker instead of ours, for example amqp://guest:guest@127.0.0.1:5672/.
    #[arg(long)]
    peer: Option<String>,
}

/// Run them all.
///
/// # Errors
/// What could not be done, or that cases failed.
pub fn run(arguments: &Arguments) -> Result<(), TestError> {
    let root = machine::root();
    let ci = std::env::var("CI").is_ok_and(|value| value == "true");
    let logs = machine::logs(&root)?;
    let known = KnownFailures::read(&root.join("tests/conformance/known_failures.txt"))?;
    let binary;
    let (suites, target): (&[Suite], _) = match &arguments.peer {
        Some(url) => (&suites::AGAINST_PEER, Target::Peer(url)),
        None => {
            println!("build the broker ...");
            // The one that the image has, too.
            machine::step(&logs, "broker", &mut BROKER.cargo(&root, "release"))?;
            binary = BROKER.path(&root, "release");
            (&suites::ALL, Target::Fresh(&binary))
        }
    };
    let mut total = Outcome::default();
    let is_wanted = |suite: &&Suite| match &arguments.suite {
        Some(only) => only == suite.name,
        None => arguments.long || !suites::LONG.contains(&suite.name),
    };
    for suite in suites.iter().filter(is_wanted) {
        println!("{}: set up ...", suite.name);
        if let Err(error) = (suite.set_up)(&root, &logs) {
            println!("{}: cannot be set up, skipped: {error}", suite.name);
            total.not_set_up += 1;
            continue;
        }
        println!("{}: run ...", suite.name);
        let begun = Instant::now();
        let outcome = match suite.run(&root, &logs, &target, arguments.long) {
            Ok(outcome) if arguments.peer.is_none() => outcome.judged(suite.name, &known),
            Ok(outcome) => outcome.judged(suite.name, &KnownFailures::default()),
            Err(error) => Outcome::of_failure(suite.name, &error),
        };
        if !outcome.is_good() {
            show_failures(&logs.join(format!("{}.log", suite.name)));
        }
        println!("{}: {outcome} ({} s)", suite.name, begun.elapsed().as_secs());
        total.add(suite.name, outcome);
    }
    println!("{total}");
    match total.is_good() && !(ci && total.not_set_up > 0) {
        true => Ok(()),
        false => Err(TestError::Failed),
    }
}

/// Print what a log says of failures: where only this output is kept, it must say what happened.
fn show_failures(log: &Path) {
    const LINES: usize = 60;
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let of_cargo = reports::cargo_failures(&text);
    let lines: Vec<&str> = if of_cargo.is_empty() { text.lines().collect() } else { of_cargo };
    println!("from {}:", log.display());
    for line in &lines[lines.len().saturating_sub(LINES)..] {
        println!("    {line}");
    }
}

fn io(what: &Path, source: std::io::Error) -> TestError {
    machine::io(what, source).into()
}
