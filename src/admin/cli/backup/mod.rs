//! `fairlead backup`: copies a running broker or cluster to a storage location, and restores it from there.
//! docs/decisions/0027-backups-to-object-storage.md explains the design.
//!
//! - `create`, `restore`: the two directions
//! - `verify`: checks a backup as a restore would
//! - `choice`: chooses the backup to read
//! - `stored_files`: reads the files of a backup without a copy on disk
//! - `source`: finds the brokers, and reads their exports
//! - `repository`: finds and deletes the backups in a location
//! - `identity`: tells the backups of different data apart
//! - `manifest`: the objects of one backup
//! - `storage`: reads and writes objects in a bucket or a directory
//! - `transfer`: copies parts concurrently, and shows the progress
//! - `outcome`: the result of a command, and the reasons for failures

mod choice;
mod create;
mod identity;
mod manifest;
mod outcome;
mod repository;
mod restore;
mod source;
mod storage;
mod stored_files;
mod transfer;
mod verify;

pub use restore::UNFINISHED_RESTORE;

use crate::{USAGE, report, table};
use clap::{Args, Subcommand};
use create::Create;
use outcome::{Failure, Outcome, Reason, printable};
use repository::Repository;
use restore::Restore;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use verify::Verify;

const LOCATION_HELP: &str = "s3://BUCKET/PREFIX, or a directory";

/// Create, list, verify or restore backups.
#[derive(Args, Debug)]
pub struct Backup {
    /// Print JSON instead of a table or a sentence
    #[arg(long, global = true)]
    json: bool,
    /// The command to run.
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Copy the data of a running broker or cluster to a location; this needs an administrator
    Create {
        #[command(flatten)]
        create: Create,
        #[command(flatten)]
        result: ResultFile,
    },
    /// List the complete backups in a location, oldest first
    List {
        #[arg(help = LOCATION_HELP)]
        location: String,
    },
    /// Read a stored backup, and check it as a restore would
    Verify {
        #[command(flatten)]
        verify: Verify,
        #[command(flatten)]
        result: ResultFile,
    },
    /// Build the data directory of a single broker from a backup
    Restore {
        #[command(flatten)]
        restore: Restore,
        #[command(flatten)]
        result: ResultFile,
    },
}

#[derive(Args, Debug)]
struct ResultFile {
    /// Write the result or the reason for a failure to this file, as one JSON object
    #[arg(long, value_name = "PATH")]
    result_file: Option<PathBuf>,
}

impl Backup {
    /// Runs the command.
    pub fn run(self) -> ExitCode {
        let output = match &self.action {
            Action::Create { create, result } => {
                self.finish("created", create.run(), result.result_file.as_deref())
            }
            Action::List { location } => self.list(location),
            Action::Verify { verify, result } => {
                self.finish("verified", verify.run(), result.result_file.as_deref())
            }
            Action::Restore { restore, result } => {
                self.finish("restored", restore.run(), result.result_file.as_deref())
            }
        };
        output.map_or_else(
            |failure| {
                eprintln!("error: {}", printable(&failure.message));
                if failure.reason == Reason::InvalidArgument {
                    ExitCode::from(USAGE)
                } else {
                    ExitCode::FAILURE
                }
            },
            |output| report(Ok(output)),
        )
    }

    fn list(&self, location: &str) -> Result<String, Failure> {
        let inventory = Repository::open(location)?.inventory()?;
        inventory.warn_about_unusable();
        let rows = Vec::from_iter(inventory.complete.iter().map(|backup| json!(backup)));
        if self.json {
            return Ok(format!("{}\n", Value::Array(rows)));
        }
        Ok(table::render(
            &["name", "started_at", "bytes", "nodes", "broker_version", "source", "data_id", "verified"],
            &rows,
        ))
    }

    /// Writes the result file, and returns the text for standard output.
    fn finish(
        &self,
        done: &str,
        result: Result<Outcome, Failure>,
        file: Option<&Path>,
    ) -> Result<String, Failure> {
        let json = format!("{}\n", outcome::to_json(&result));
        let written = file.map_or(Ok(()), |file| {
            std::fs::write(file, &json).map_err(|error| {
                Reason::InvalidArgument
                    .because(format!("cannot write the result to {}: {error}", file.display()))
            })
        });
        let Outcome { backup, location, skipped, .. } = result?;
        written?;
        if self.json {
            return Ok(json);
        }
        let (name, bytes, time, source) = (backup.name, backup.bytes, backup.started_at, backup.source);
        let without = skipped.map(|it| format!(", without the contents of {} damaged places", it.places));
        let without = without.unwrap_or_default();
        Ok(format!(
            "{done} the backup {name} in {location}: {bytes} bytes of {source}, as of {time}{without}\n"
        ))
    }
}
