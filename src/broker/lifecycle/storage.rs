//! Opens the journal and runs its threads. At shutdown the threads exit once everything is on disk.
//!
//! If a write fails, the process exits immediately: confirmed messages might be lost, so nothing more may be
//! confirmed. It also exits if one of these threads panics, because clients would wait for that thread
//! forever.

use super::{StartError, time_slice, translate};
use crate::config::Config;
use crate::logging;
use fairlead_engine::cluster::{NodeSettings, Traits};
use fairlead_engine::{Broker, Clock, JOURNAL_FOLDER, OpenError, Opened, Storage};
use fairlead_journal::{Error, Folder, Options, Progress};
use fairlead_kernel::message::HeadReaders;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

/// The threads of an open journal.
pub struct JournalThreads {
    threads: Vec<JoinHandle<()>>,
}

/// Opens a broker with everything that is stored in its data folder. `progress` shows how far the reading is.
///
/// # Errors
/// The stored data cannot be read, or the settings contradict it.
pub fn open(
    config: &Config,
    progress: Progress,
    readers: HeadReaders,
) -> Result<(Arc<Broker>, JournalThreads), StartError> {
    let folder = &config.data_dir;
    let failed = |source| StartError::Journal { folder: folder.clone(), source };
    let backend = Arc::new(Folder::new(folder.join(JOURNAL_FOLDER)).map_err(failed)?);
    let disk = backend.disk_bytes().map_err(failed)?;
    let options = Options { progress, ..config.journal.options(disk) };
    tracing::info!(
        disk,
        segment_size = options.segment_size,
        spare_segments = options.spares_most,
        keep_free = options.keep_free,
        stop_publishers_below = options.low_below,
        "disk space available to the journal, in bytes"
    );
    let fatal = Box::new(|error: &Error| {
        tracing::error!(
            %error,
            "cannot write the journal; exiting immediately so that no unwritten data is confirmed"
        );
        logging::abort();
    });
    let storage = Storage { backend, options, clock: Clock::from_machine(), fatal };
    let Opened { broker, writer, keeper, found } = open_engine(config, readers, storage)?;
    tracing::info!(
        records = found.records,
        bytes = found.bytes,
        milliseconds = found.took.as_millis() as u64,
        "journal read"
    );
    let [upkeep, reader, streams] = [&broker; 3].map(Arc::clone);
    let threads = vec![
        spawn("journal-writer", move || {
            if let Err(error) = time_slice::shorten() {
                tracing::debug!(
                    %error,
                    "cannot shorten the time slice of the journal writer; using the default"
                );
            }
            writer.run();
        })?,
        spawn("journal-keeper", move || keeper.run())?,
        spawn("journal-upkeep", move || upkeep.serve_upkeep())?,
        spawn("journal-reader", move || reader.serve_fetches())?,
        spawn("stream-reader", move || streams.serve_stream_reads())?,
    ];
    Ok((broker, JournalThreads { threads }))
}

/// Opens a single broker or a node, as the configuration says. The journal's threads do not run yet.
pub(super) fn open_engine(
    config: &Config,
    readers: HeadReaders,
    storage: Storage,
) -> Result<Opened, StartError> {
    let settings = translate::settings(config);
    let opened = match &config.cluster {
        None => Broker::open(settings, readers, storage),
        Some(cluster) => {
            let node = NodeSettings {
                place: cluster.place.clone(),
                adopt: cluster.adopt,
                replicate: cluster.replicate,
                traits: Traits { zone: cluster.zone.clone(), avoids_leading: !cluster.leads },
                node_timeout: Some(cluster.node_timeout),
                peers: cluster.peers.len(),
                retention: None,
                overlaps_small_entries: false,
                groups_per_node: None,
            };
            Broker::open_node(settings, readers, storage, node)
        }
    };
    opened.map_err(|error| match error {
        OpenError::Journal(source) => StartError::Journal { folder: config.data_dir.clone(), source },
        OpenError::Settings(error) => StartError::Settings(error),
        OpenError::Replicas => StartError::Replicas,
    })
}

pub(super) fn spawn(name: &'static str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    Builder::new().name(name.to_owned()).spawn(move || run(name, work, || logging::abort()))
}

/// Runs a thread's work, and calls `end` if it panics.
fn run(name: &str, work: impl FnOnce(), end: impl FnOnce()) {
    // The process ends after a panic, so nobody sees data that the panic left half changed.
    if catch_unwind(AssertUnwindSafe(work)).is_err() {
        tracing::error!(
            thread = name,
            "a journal thread has failed; exiting immediately so that clients do not wait forever"
        );
        end();
    }
}

/// Says what an operator can do about a journal that cannot be opened.
pub fn advice_for(error: &Error) -> &'static str {
    match error {
        Error::Locked { .. } => "stop the broker that uses it, or give this broker its own data_dir",
        Error::Corrupt { .. } | Error::Missing { .. } => {
            "nothing was changed: run `fairlead journal verify` to list the damage, and `fairlead journal \
             salvage` to copy what is readable, or restore a backup; in a cluster, replace this node's disk instead"
        }
        Error::Version { .. } => "nothing was changed: start the version that wrote it, or a later one",
        Error::Rejected { .. } => {
            "nothing was changed: `fairlead journal dump` shows the record; start the version that wrote it"
        }
        Error::Io { .. } => "nothing was confirmed: fix the I/O error and start again",
        Error::Options(_) => "fix the `journal` section of the configuration",
    }
}

impl JournalThreads {
    /// Waits until everything is on disk. No more data is accepted.
    pub fn finish(self, broker: &Broker) {
        broker.close_storage();
        for thread in self.threads {
            // A thread that fails ends the process, so there is no error to handle.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::run;
    use std::cell::Cell;

    #[test]
    fn a_panicking_thread_ends_the_process_and_a_finished_one_does_not() {
        for panics in [false, true] {
            let ended = Cell::new(false);
            run("a-thread", || assert!(!panics, "as the test wants it"), || ended.set(true));
            assert_eq!(ended.get(), panics);
        }
    }
}
