//! `fairlead backup restore`: downloads a backup into a staging directory inside the data directory, checks it, and
//! moves the journal into place.
//!
//! A broker refuses a data directory that has the staging directory, so it is created first and deleted last.

use super::LOCATION_HELP;
use super::choice::Choice;
use super::manifest::{self, Manifest, damaged};
use super::outcome::{Failure, Outcome, Reason, SkippedTotals, printable};
use super::repository::Repository;
use super::storage;
use super::transfer::Transfer;
use super::verify::{check_journal, journals, refusal};
use crate::journal::{READERS, describe_skipped, progress};
use clap::Args;
use fairlead_engine::cluster::{MergeError, Skipped, merge_backup, salvage_queues};
use fairlead_engine::{JOURNAL_FOLDER, mark_as_copy};
use fairlead_journal::{Backend, Error, Folder, ReadOnlyFolder, Stopped};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

/// The directory that marks a data directory as incomplete while a backup is restored into it.
pub const UNFINISHED_RESTORE: &str = "restore.unfinished";
/// The file that records which backup a data directory was restored from.
const RECEIPT: &str = "restored.json";

#[derive(Args, Debug)]
#[group(skip)]
pub(super) struct Restore {
    #[arg(help = LOCATION_HELP)]
    location: String,
    /// The data directory to create; it must be new or empty
    #[arg(value_name = "DATA_DIRECTORY")]
    directory: PathBuf,
    #[command(flatten)]
    choice: Choice,
    /// Restore what can be read and list the rest, instead of failing for a damaged backup
    #[arg(long)]
    skip_damaged: bool,
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Failure + use<> {
    let path = path.to_owned();
    move |error| {
        let reason =
            if storage::is_full(&error) { Reason::DataDirectoryFull } else { Reason::DataDirectoryError };
        reason.because(format!("cannot {action} {}: {error}", path.display()))
    }
}

fn sync(path: &Path) -> Result<(), Failure> {
    File::open(path).and_then(|file| file.sync_all()).map_err(failed("sync", path))
}

fn remove_tree(path: &Path) -> Result<(), Failure> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("delete", path)(error)),
        _ => Ok(()),
    }
}

impl Restore {
    pub(super) fn run(&self) -> Result<Outcome, Failure> {
        self.choice.check()?;
        let location = storage::canonical(&self.location)?;
        let (directory, staging) = (&self.directory, self.directory.join(UNFINISHED_RESTORE));
        fs::create_dir_all(directory).map_err(failed("create", directory))?;
        let lock = File::open(directory).map_err(failed("open", directory))?;
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            let message = format!("another restore into {} is in progress", directory.display());
            return Err(Reason::DataDirectoryError.because(message));
        }
        let outcome = match self.earlier_result(&location)? {
            Some(outcome) => outcome,
            None => {
                let work = staging.join("work");
                remove_tree(&work)?;
                fs::create_dir_all(&work).map_err(failed("create", &work))?;
                sync(directory)?;
                // The first failure says more than a failure to free the space could.
                self.restore(location, &work).inspect_err(|_| drop(remove_tree(&work)))?
            }
        };
        remove_tree(&staging)?;
        sync(directory)?;
        Ok(outcome)
    }

    /// The result of an earlier run of this command, or `None` if the directory has no data.
    fn earlier_result(&self, location: &str) -> Result<Option<Outcome>, Failure> {
        let directory = &self.directory;
        let refuse = |found: String| {
            let message =
                format!("{} {found}, expected an empty directory; nothing was changed", directory.display());
            Err(Reason::DataDirectoryNotEmpty.because(message))
        };
        let receipt = fs::read(directory.join(RECEIPT)).ok();
        let receipt = receipt.and_then(|bytes| serde_json::from_slice::<Outcome>(&bytes).ok());
        if let Some(outcome) = receipt.filter(|_| directory.join(JOURNAL_FOLDER).exists()) {
            let backup = &outcome.backup;
            if outcome.location != location || !self.choice.allows(backup) {
                return refuse(format!(
                    "was restored from the backup {} in {}",
                    backup.name, outcome.location
                ));
            }
            eprintln!("the backup {} is already restored; nothing was changed", printable(&backup.name));
            self.warn_of_newer(&backup.name);
            return Ok(Some(outcome));
        }
        for entry in fs::read_dir(directory).map_err(failed("list", directory))? {
            let entry = entry.map_err(failed("list", directory))?;
            // A broker that was killed leaves its socket behind.
            let (name, is_socket) = (entry.file_name(), entry.file_type().is_ok_and(|it| it.is_socket()));
            if !is_socket
                && !["lost+found", UNFINISHED_RESTORE, RECEIPT].iter().any(|allowed| name == *allowed)
            {
                return refuse(format!("contains {}", name.display()));
            }
        }
        Ok(None)
    }

    /// A pod repeats its restore at each start, which must neither fail nor wait for long if the storage is unavailable.
    fn warn_of_newer(&self, restored: &str) {
        const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
        let (location, choice, (sender, receiver)) =
            (self.location.clone(), self.choice.clone(), mpsc::channel());
        std::thread::spawn(move || {
            let newest = Repository::open(&location).and_then(|it| choice.find(&it));
            sender.send(newest.ok().map(|(name, ..)| name))
        });
        match receiver.recv_timeout(SEARCH_TIMEOUT).ok().flatten() {
            Some(name) if name == restored => {}
            Some(name) => eprintln!(
                "warning: the newest backup is {}, which needs an empty directory",
                printable(&name)
            ),
            None => eprintln!("warning: cannot search the location for a newer backup"),
        }
    }

    fn restore(&self, location: String, work: &Path) -> Result<Outcome, Failure> {
        let repository = Repository::open(&self.location)?;
        let (name, manifest, warning) = self.choice.find(&repository)?;
        // Each record has a checksum of its own, by which the intact ones of a damaged part are found.
        let uses_damaged_parts = self.skip_damaged || manifest.nodes > 0;
        if !uses_damaged_parts {
            repository.check_parts(&name, &manifest)?;
        }
        let backup = manifest.summary(&name);
        check_space(work, backup.bytes)?;
        let (copy, merged) = (work.join("copy"), work.join("merged"));
        download(&repository, (&name, &manifest), &copy, uses_damaged_parts)?;
        let (directory, skipped) = self.build((&name, &manifest), &copy, &merged)?;
        skipped.iter().for_each(|skipped| eprintln!("{}", describe_skipped(skipped)));
        let messages = skipped.iter().filter_map(|it| it.messages).sum();
        let skipped = (!skipped.is_empty()).then_some(SkippedTotals { places: skipped.len(), messages });
        let (journal, outcome) = (
            directory.join(JOURNAL_FOLDER),
            Outcome { backup, location, warning, other_data: None, skipped },
        );
        mark_as_copy(&journal).map_err(failed("mark", &journal))?;
        let receipt = self.directory.join(RECEIPT);
        let written =
            File::create(&receipt).and_then(|mut file| writeln!(file, "{}", serde_json::json!(outcome)));
        written.map_err(failed("write", &receipt))?;
        sync(&receipt)?;
        sync(&self.directory)?;
        fs::rename(&journal, self.directory.join(JOURNAL_FOLDER)).map_err(failed("move", &journal))?;
        sync(&self.directory)?;
        eprintln!("any stored bridges will start paused; `fairlead ctl bridges resume --all` starts them");
        Ok(outcome)
    }

    /// Checks the downloaded `copy`. Returns the directory with the journal to use, and what that lacks.
    fn build<'p>(
        &self,
        (name, manifest): (&str, &Manifest),
        copy: &'p Path,
        target: &'p Path,
    ) -> Result<(&'p Path, Vec<Skipped>), Failure> {
        if manifest.nodes > 0 {
            check_formats((name, manifest), copy)?;
            let merged = merge_backup(copy, target, self.skip_damaged, READERS, &mut progress());
            return Ok((target, merged.map_err(|error| failure_of(name, error))?.skipped));
        }
        eprintln!("checking the journal");
        let journal = copy.join(JOURNAL_FOLDER);
        let Err(error) = check_journal(&ReadOnlyFolder::new(&journal), manifest, JOURNAL_FOLDER) else {
            return Ok((copy, Vec::new()));
        };
        if !self.skip_damaged || matches!(error, Error::Version { .. }) {
            return Err(refusal(name, JOURNAL_FOLDER, &error));
        }
        let salvaged = salvage_queues(&journal, target, false, READERS, &mut progress());
        let (mut skipped, cause) =
            (salvaged.map_err(|error| failure_of(name, error))?.skipped, error.to_string());
        // A salvage takes damage at the very end for an incomplete write.
        if !skipped.iter().any(|it| it.cause.ends_with(&cause)) {
            skipped.push(Skipped {
                cause: format!("records that may have been needed: {cause}"),
                ..Skipped::default()
            });
        }
        Ok((target, skipped))
    }
}

fn check_space(work: &Path, needed: u64) -> Result<(), Failure> {
    match Folder::new(work).ok().and_then(|folder| folder.free_bytes().ok()) {
        Some(free) if free < needed => Err(Reason::DataDirectoryFull.because(format!(
            "the backup has {needed} bytes, but the data directory has only {free} free bytes"
        ))),
        _ => Ok(()),
    }
}

/// Writes the files of a backup to `target`, and compares the checksums of their parts.
fn download(
    repository: &Repository,
    (name, manifest): (&str, &Manifest),
    target: &Path,
    uses_damaged_parts: bool,
) -> Result<(), Failure> {
    let paths = Vec::from_iter(manifest.files.iter().map(|file| target.join(&file.path)));
    let directories = BTreeSet::from_iter(paths.iter().filter_map(|path| path.parent()));
    for directory in &directories {
        fs::create_dir_all(directory).map_err(failed("create", directory))?;
    }
    for (path, file) in paths.iter().zip(&manifest.files) {
        File::create_new(path).and_then(|new| new.set_len(file.size)).map_err(|error| {
            match error.kind() {
                ErrorKind::AlreadyExists => damaged(name, format!("its manifest lists {} twice", file.path)),
                _ => failed("create", path)(error),
            }
        })?;
    }
    let parts = Vec::from_iter(manifest::parts_of(&manifest.files));
    Transfer::new("downloaded", manifest.summary(name).bytes).run(&parts, |part| {
        let ((bytes, damage), path) =
            (repository.read_part_as_it_is((name, manifest), part)?, &paths[part.file]);
        match damage {
            Some(damage) if uses_damaged_parts && path.extension().is_some_and(|it| it == "segment") => {
                eprintln!("warning: {}", printable(&damage.message));
            }
            damage => damage.map_or(Ok(()), Err)?,
        }
        let file = File::options().write(true).open(path);
        // Syncing each part limits the dirty pages, which count against a container's memory.
        let written =
            file.and_then(|file| file.write_all_at(&bytes, part.offset).and_then(|()| file.sync_all()));
        written.map_err(failed("write", path))
    })?;
    directories.into_iter().try_for_each(sync)
}

/// A merge cannot tell a newer format from damage.
fn check_formats((name, manifest): (&str, &Manifest), copies: &Path) -> Result<(), Failure> {
    for journal in journals(manifest) {
        if let Err(error @ Error::Version { .. }) = Stopped::open(&ReadOnlyFolder::new(copies.join(journal)))
        {
            return Err(refusal(name, journal, &error));
        }
    }
    Ok(())
}

fn failure_of(name: &str, error: MergeError) -> Failure {
    match error {
        MergeError::Backup { cause, .. } => damaged(name, cause),
        MergeError::Target(_) | MergeError::Write(_) => {
            let is_full =
                ["disk is full", "No space left"].iter().any(|words| error.to_string().contains(words));
            let reason = if is_full { Reason::DataDirectoryFull } else { Reason::DataDirectoryError };
            reason.because(format!("cannot write the data directory: {error}"))
        }
    }
}
