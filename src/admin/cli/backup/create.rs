//! `fairlead backup create`: copies the exports of all brokers to the storage, reads them back, and then writes
//! the manifest.

use super::LOCATION_HELP;
use super::identity::OtherData;
use super::manifest::{self, File, Header, MANIFEST, Manifest, OWNER, PARTS_PREFIX, Summary};
use super::outcome::{Failure, Outcome, Reason, printable, shortened};
use super::repository::Repository;
use super::source::{Export, Source};
use super::transfer::Transfer;
use super::verify::check_stored;
use crate::api::Target;
use clap::Args;
use serde::Serialize;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};
use tokio::signal::unix::{SignalKind, signal};

/// How long the command waits for another backup to end. The export of a killed command lasts for 30 s.
const WAIT_FOR_OTHER: Duration = Duration::from_secs(45);
const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[group(skip)]
pub(super) struct Create {
    #[arg(help = LOCATION_HELP)]
    location: String,
    /// The name of the backup; if it exists, nothing is copied [default: the time and a random suffix]
    #[arg(long)]
    name: Option<String>,
    /// After a success, delete all but the newest N backups of the same source and data id
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// A label that separates these backups from others in the location [default: the identity of the broker]
    #[arg(long, value_name = "LABEL")]
    source: Option<String>,
    /// The URL of one cluster node; repeatable [default: --url, with the host of the node's cluster address]
    #[arg(long, value_name = "NAME=URL")]
    node_url: Vec<String>,
    #[command(flatten)]
    target: Target,
}

/// One attempt to write a backup.
struct Attempt<'a> {
    repository: &'a Repository,
    name: &'a str,
    header: Header,
    /// A random number, which also identifies the exports.
    id: u64,
    /// The directory with the parts.
    parts: String,
    interruption: Interruption,
}

fn now() -> String {
    humantime::format_rfc3339_millis(SystemTime::now()).to_string()
}

impl Create {
    pub(super) fn run(&self) -> Result<Outcome, Failure> {
        let invalid = |message: &str| Reason::InvalidArgument.because(message);
        self.name.as_deref().map(manifest::check_name).transpose()?;
        if self.source.as_deref().is_some_and(|label| !manifest::is_source(label)) {
            return Err(invalid("--source is invalid, expected 1 to 506 bytes without control characters"));
        }
        let urls =
            self.node_url.iter().map(|it| it.split_once('=').map(|(name, url)| (name.into(), url.into())));
        let urls: Vec<_> =
            urls.collect::<Option<_>>().ok_or(invalid("--node-url is invalid, expected NAME=URL"))?;
        let id = getrandom::u64()
            .map_err(|error| Reason::Interrupted.because(format!("no random number: {error}")))?;
        let name = self.name.clone().unwrap_or_else(|| {
            let second = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
            format!("{}-{:06x}", second.replace(['-', ':'], ""), id >> 40)
        });
        let repository = Repository::open(&self.location)?;
        let backup = self.find_or_create(&repository, &name, id, &urls)?;
        let inventory = repository.inventory();
        let other_data = inventory.as_ref().ok().and_then(|it| OtherData::find(&backup, &it.complete));
        other_data.iter().for_each(|other| eprintln!("warning: {}", other.warning()));
        let pruned = self.keep.map_or(Ok(()), |keep| repository.prune(inventory?, &backup, keep.get()));
        let warning = pruned.err().map(|it| shortened(&format!("cannot delete old backups: {}", it.message)));
        warning.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(Outcome { backup, location: repository.storage.location(), warning, other_data, skipped: None })
    }

    fn find_or_create(
        &self,
        repository: &Repository,
        name: &str,
        id: u64,
        urls: &[(String, String)],
    ) -> Result<Summary, Failure> {
        let source = match (Source::find(&self.target, urls), &self.source) {
            // Repeating a command that has succeeded needs no broker.
            (Err(failure), Some(label)) => {
                return existing(repository, name, &Header::new(label, None))?.ok_or(failure);
            }
            (source, _) => source?,
        };
        let header = Header::new(self.source.as_ref().unwrap_or(&source.identity), source.data_id.clone());
        if let Some(backup) = existing(repository, name, &header)? {
            return Ok(backup);
        }
        let (parts, interruption) = (format!("{PARTS_PREFIX}{id:016x}"), Interruption::watch());
        Attempt { repository, name, header, id, parts, interruption }.run(&source)
    }
}

/// The backup with this name, if an earlier command has completed it.
fn existing(repository: &Repository, name: &str, own: &Header) -> Result<Option<Summary>, Failure> {
    let Some(manifest) = repository.manifest(name)? else { return Ok(None) };
    if manifest.header.source != own.source {
        let other = &manifest.header.source;
        return Err(
            Reason::NameInUse.because(format!("the backup {name} belongs to another source, {other}"))
        );
    }
    if let (Some(other), Some(own)) = (&manifest.header.data_id, &own.data_id)
        && other != own
    {
        let message =
            format!("the backup {name} has the data id {other}, but the broker has {own}; use another name");
        return Err(Reason::NameInUse.because(message));
    }
    repository.check_parts(name, &manifest)?;
    if !manifest.verified {
        check_stored(repository, (name, &manifest), Box::new(|| Ok(())))?;
    }
    eprintln!("the backup {name} is already complete");
    Ok(Some(Summary { verified: true, ..manifest.summary(name) }))
}

impl Attempt<'_> {
    fn run(&self, source: &Source) -> Result<Summary, Failure> {
        let (started_at, mut exports) = self.reserve(source)?;
        let files = exports.iter().map(Export::files).collect::<Result<Vec<_>, _>>()?;
        // The reservation excludes other backups of this broker, so their parts are leftovers.
        match self.repository.sweep(&self.header, &self.parts) {
            Err(failure) if failure.reason == Reason::StorageUnreachable => return Err(failure),
            Err(failure) => eprintln!("warning: cannot delete leftovers: {}", printable(&failure.message)),
            Ok(()) => {}
        }
        let manifest = self.upload(&mut exports, files).and_then(|files| {
            let (header, parts) = (self.header.clone(), self.parts.clone());
            let (broker_version, nodes) = (source.version.clone(), source.nodes);
            let manifest =
                Manifest { header, started_at, broker_version, nodes, parts, files, verified: true };
            self.repository.check_parts(self.name, &manifest)?;
            let interruption = self.interruption.clone();
            check_stored(self.repository, (self.name, &manifest), Box::new(move || interruption.check()))
                .map(|()| manifest)
        });
        let manifest = manifest.inspect_err(|failure| {
            exports.clear();
            if failure.reason != Reason::StorageUnreachable {
                self.clean_up();
            }
        })?;
        // After a failure, the manifest may exist all the same. The next backup finds out, and deletes unused parts.
        self.repository.storage.create(&format!("{}/{MANIFEST}", self.name), encode(&manifest)?)?;
        // Another command may have completed a backup with this name meanwhile.
        match self.repository.manifest(self.name)? {
            Some(stored) if stored.parts == self.parts => return Ok(manifest.summary(self.name)),
            Some(_) => self.clean_up(),
            None => {}
        }
        existing(self.repository, self.name, &self.header)?.ok_or_else(|| {
            Reason::StorageError.because("the storage has accepted the manifest, but does not have it")
        })
    }

    /// Returns the exports, and a time before their moment.
    fn reserve(&self, source: &Source) -> Result<(String, Vec<Export>), Failure> {
        let (until, mut show) = (Instant::now() + WAIT_FOR_OTHER, crate::journal::progress());
        loop {
            self.interruption.check()?;
            let time = now();
            match source.reserve(self.id) {
                Err(failure) if failure.reason == Reason::BackupInProgress && Instant::now() < until => {
                    show("waiting for another backup of this broker to end");
                    thread::sleep(CHECK_EVERY);
                }
                result => return Ok((time, result?)),
            }
        }
    }

    /// Copies the files of each export, and adds their checksums. Only the last export stays reserved.
    fn upload(&self, exports: &mut Vec<Export>, lists: Vec<Vec<File>>) -> Result<Vec<File>, Failure> {
        let (storage, directory) = (&self.repository.storage, format!("{}/{}", self.name, self.parts));
        storage.put(&format!("{directory}/{OWNER}"), encode(&self.header)?)?;
        let mut transfer = Transfer::new("uploaded", lists.iter().flatten().map(|file| file.length).sum());
        let (mut all, mut first_number) = (Vec::new(), 0);
        for mut files in lists {
            let parts = Vec::from_iter(manifest::parts_of(&files));
            let checksums = transfer.run(&parts, |part| {
                self.interruption.check()?;
                let bytes = exports[0].read(part)?;
                let checksum = manifest::checksum(&bytes);
                storage.put(
                    &format!("{directory}/{}", manifest::part_name(first_number + part.number)),
                    bytes,
                )?;
                Ok(checksum)
            })?;
            parts.iter().zip(checksums).for_each(|(part, checksum)| files[part.file].sha256.push(checksum));
            first_number += parts.len();
            all.append(&mut files);
            if exports.len() > 1 {
                exports.remove(0);
            }
        }
        Ok(all)
    }

    fn clean_up(&self) {
        if let Err(failure) = self.repository.delete_parts(self.name, &self.parts) {
            eprintln!("warning: cannot delete the uploaded parts: {}", printable(&failure.message));
        }
    }
}

/// The JSON of an object that a restore can read again.
fn encode(value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    let bytes = serde_json::to_vec(value).ok().filter(|bytes| bytes.len() as u64 <= manifest::OBJECT_BYTES);
    bytes.ok_or_else(|| {
        Reason::BackupUnsupported.because("the backup is too large: its manifest exceeds 32 MiB")
    })
}

/// Records SIGTERM and SIGINT, so that the command can release the brokers and delete its parts. A second signal
/// ends the process.
#[derive(Clone, Default)]
struct Interruption(Arc<AtomicBool>);

impl Interruption {
    fn watch() -> Interruption {
        let interruption = Interruption::default();
        let flag = Arc::clone(&interruption.0);
        let listen = async move {
            let (mut terminate, mut interrupt) =
                (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
            loop {
                tokio::select! {
                    _ = terminate.recv() => {}
                    _ = interrupt.recv() => {}
                }
                if flag.swap(true, Ordering::Relaxed) {
                    std::process::exit(1);
                }
            }
        };
        // If this fails, a signal ends the process at once, and the next backup deletes the parts.
        thread::spawn(|| -> std::io::Result<()> {
            tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(listen)
        });
        interruption
    }

    fn check(&self) -> Result<(), Failure> {
        if self.0.load(Ordering::Relaxed) {
            return Err(Reason::Interrupted.because("a signal has stopped the backup"));
        }
        Ok(())
    }
}
