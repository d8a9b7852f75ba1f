//! `fairlead backup verify`, and the checks that it shares with `create` and `restore`. A stored backup is checked
//! where it is, so that no temporary space is needed.

use super::LOCATION_HELP;
use super::choice::Choice;
use super::manifest::{Manifest, Summary, damaged};
use super::outcome::{Failure, Outcome, Reason};
use super::repository::Repository;
use super::stored_files::{Proceed, StoredFiles};
use clap::Args;
use fairlead_engine::JOURNAL_FOLDER;
use fairlead_journal::{Backend, Error, Stopped};
use std::collections::BTreeSet;

#[derive(Args, Debug)]
#[group(skip)]
pub(super) struct Verify {
    #[arg(help = LOCATION_HELP)]
    location: String,
    #[command(flatten)]
    choice: Choice,
}

impl Verify {
    pub(super) fn run(&self) -> Result<Outcome, Failure> {
        self.choice.check()?;
        let repository = Repository::open(&self.location)?;
        let (name, manifest, warning) = self.choice.find(&repository)?;
        repository.check_parts(&name, &manifest)?;
        check_stored(&repository, (&name, &manifest), Box::new(|| Ok(())))?;
        let backup = Summary { verified: true, ..manifest.summary(&name) };
        Ok(Outcome {
            backup,
            location: repository.storage.location(),
            warning,
            other_data: None,
            skipped: None,
        })
    }
}

/// Reads every part of a backup, and checks every record of its journals.
pub(super) fn check_stored(
    repository: &Repository,
    (name, manifest): (&str, &Manifest),
    proceed: Proceed,
) -> Result<(), Failure> {
    let files = StoredFiles::new(repository, (name, manifest), proceed);
    for journal in journals(manifest) {
        let checked = check_journal(&files.directory(journal), manifest, journal);
        files.check_reads()?;
        checked.map_err(|error| refusal(name, journal, &error))?;
    }
    files.read_rest()
}

/// The directories of a backup that have a journal.
pub(super) fn journals(manifest: &Manifest) -> BTreeSet<&str> {
    let directories = manifest.files.iter().filter_map(|file| Some(file.path.rsplit_once('/')?.0));
    directories.filter(|path| path.rsplit('/').next() == Some(JOURNAL_FOLDER)).collect()
}

/// Checks that this version can open the journal in a directory of a backup, and that all its records are intact.
pub(super) fn check_journal(
    backend: &dyn Backend,
    manifest: &Manifest,
    directory: &str,
) -> Result<(), Error> {
    let report = Stopped::open(backend)?.verify();
    if let Some(error) = report.faults.into_iter().next() {
        return Err(error);
    }
    // Damage in the last batch looks like an incomplete write, but a backup has only what was synced.
    let Some(last) = report.segments.last() else { return Ok(()) };
    let (path, offset) = (format!("{directory}/{}", last.file), last.end.0 - last.first.0);
    match manifest.files.iter().find(|file| file.path == path && file.length > offset) {
        Some(file) => {
            let expected = format!("records up to offset {}", file.length);
            Err(Error::Corrupt { file: last.file.clone(), offset, expected })
        }
        None => Ok(()),
    }
}

/// The failure for the journal in this directory. In the backup of a cluster, the directory names the node.
pub(super) fn refusal(name: &str, directory: &str, error: &Error) -> Failure {
    match (error, directory.split_once('/')) {
        (Error::Version { .. }, _) => Reason::BackupUnsupported
            .because(format!("the backup {name} needs a newer version of Fairlead: {error}")),
        (_, Some((copy, _))) => damaged(name, format!("{copy}: {error}")),
        (_, None) => damaged(name, error),
    }
}
