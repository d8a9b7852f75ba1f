//! One node's part in a backup.

use super::COPY_PREFIX;
use super::export::Export;
use super::manifest::Manifest;
use crate::cluster::context::Cluster;
use crate::cluster::map::Map;
use crate::cluster::wire::calls::{BackupProgress, BackupStep};
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::{Store, prepare_folder};
use fairlead_cluster_api::NodeId;
use fairlead_journal::{KeptSegments, Pause, Position};
use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause of a journal. A leader hands its groups over when one sync takes twice as long.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// A node gives a backup up if its copy has not begun after this time, because the coordinator may be gone.
const BEGIN_WITHIN: Duration = Duration::from_secs(60);
const REPLACED: &str = "it has restarted, or another backup has replaced this one";

type Report = Arc<Mutex<Result<BackupProgress, String>>>;

/// The backup in which this node has last taken part, with its number. Rank: above the map.
#[derive(Default)]
pub(crate) struct Participant(Mutex<Option<(u64, Stage)>>);

enum Stage {
    Cutting(Box<Cut>),
    Copying(Report),
}

struct Cut {
    /// `None` if the copy is exported.
    folder: Option<PathBuf>,
    segments: KeptSegments,
    until: Time,
    pause: Option<Pause>,
    map: Option<Map>,
    position: Option<Position>,
    absent: Vec<NodeId>,
}

impl Participant {
    /// Executes a step of the backup with this number.
    pub(crate) fn take(
        &self,
        (services, cluster): (&Services, &Cluster),
        number: u64,
        step: BackupStep,
    ) -> Result<BackupProgress, String> {
        let store =
            services.store().filter(|_| cluster.has_joined()).ok_or("it has not joined the cluster")?;
        if let BackupStep::Prepare(folder) = step {
            let folder = PathBuf::from(folder);
            return run_blocking(|| {
                prepare_folder(&folder).map_err(|error| error.to_string())?;
                self.prepare(store, number, Some(folder), services.clock().now())
            });
        }
        let mut current = self.0.lock();
        let (_, stage) = current.as_mut().filter(|(own, _)| *own == number).ok_or(REPLACED)?;
        let cut = match stage {
            Stage::Copying(report) => return report.lock().clone(),
            Stage::Cutting(cut) => cut,
        };
        match step {
            BackupStep::Pause if cut.pause.is_none() => cut.pause = Some(store.pause(PAUSE)),
            BackupStep::Capture => cut.map = Some(cluster.map.lock().clone()),
            BackupStep::Resume => cut.position = cut.pause.take().and_then(Pause::end),
            BackupStep::Copy => {
                let report = Arc::new(Mutex::new(Ok(BackupProgress::default())));
                if let Stage::Cutting(cut) = std::mem::replace(stage, Stage::Copying(Arc::clone(&report))) {
                    let store = Arc::clone(store);
                    tokio::task::spawn_blocking(move || cut.copy_and_report(&store, number, &report));
                }
                return Ok(BackupProgress::default());
            }
            BackupStep::Prepare(_) | BackupStep::Pause | BackupStep::Report => {}
        }
        Ok(BackupProgress { is_done: cut.position.is_some(), ..BackupProgress::default() })
    }

    /// Keeps the journal's segments for a backup. Without a directory, it ends with [`Participant::export`].
    pub(crate) fn prepare(
        &self,
        store: &Store,
        number: u64,
        folder: Option<PathBuf>,
        now: Time,
    ) -> Result<BackupProgress, String> {
        let (segments, until) = (store.keep_segments(), now.after(BEGIN_WITHIN));
        let mut current = self.0.lock();
        if let Some((_, Stage::Copying(report))) = &*current
            && report.lock().as_ref().is_ok_and(|progress| !progress.is_done)
        {
            return Err("it is still copying its journal for another backup".to_owned());
        }
        let cut = Cut { folder, segments, until, pause: None, map: None, position: None, absent: Vec::new() };
        *current = Some((number, Stage::Cutting(Box::new(cut))));
        Ok(BackupProgress::default())
    }

    /// Records for the manifest which members take no part. Returns the metadata at the moment of the backup.
    pub(super) fn note_absent(&self, number: u64, absent: &[NodeId]) -> Result<Map, String> {
        let mut current = self.0.lock();
        let Some((_, Stage::Cutting(cut))) = current.as_mut().filter(|(own, _)| *own == number) else {
            return Err(REPLACED.to_owned());
        };
        cut.absent = absent.to_vec();
        cut.map.clone().ok_or_else(|| REPLACED.to_owned())
    }

    /// Ends the steps of a backup whose journals were paused together, and returns this node's copy.
    pub(crate) fn export(&self, store: &Store, number: u64) -> Result<Export, String> {
        let cut = self.end(number).ok_or(REPLACED)?;
        let manifest = cut.manifest(store, number)?;
        Ok(Export::of_node(store.export_until(Position(manifest.position)), &manifest))
    }

    /// Frees the segments of a backup that has not begun to copy.
    pub(crate) fn cancel(&self, number: u64) {
        self.end(number);
    }

    fn end(&self, number: u64) -> Option<Box<Cut>> {
        match self.0.lock().take_if(|(own, stage)| *own == number && matches!(stage, Stage::Cutting(_)))? {
            (_, Stage::Cutting(cut)) => Some(cut),
            (_, Stage::Copying(_)) => None,
        }
    }

    /// Frees the segments of a backup that its coordinator has abandoned.
    pub(crate) fn run_due(&self, now: Time) {
        self.0.lock().take_if(|(_, stage)| matches!(stage, Stage::Cutting(cut) if cut.until <= now));
    }
}

impl Cut {
    fn copy_and_report(self, store: &Store, number: u64, report: &Report) {
        let result = self.copy(store, number, report);
        drop(self.segments);
        let folder = self.folder.unwrap_or_default();
        let (mut report, folder) = (report.lock(), folder.to_string_lossy());
        match result {
            Ok(()) => {
                tracing::info!(folder = &*folder, "this node's part of a backup is complete");
                report.iter_mut().for_each(|progress| progress.is_done = true);
            }
            Err(error) => {
                tracing::warn!(folder = &*folder, error, "this node's part of a backup has failed");
                *report = Err(error);
            }
        }
    }

    fn manifest(&self, store: &Store, backup: u64) -> Result<Manifest, String> {
        let (map, position) = self.map.as_ref().zip(self.position).ok_or("the journal was not paused")?;
        let (node, name) = (store.node().and_then(|node| Some((node, map.members().get(&node)?))))
            .ok_or("it is not a member of the cluster")?;
        Ok(Manifest {
            backup,
            node,
            name: name.to_string(),
            position: position.0,
            absent: self.absent.clone(),
            metadata: map.snapshot(),
        })
    }

    fn copy(&self, store: &Store, backup: u64, report: &Report) -> Result<(), String> {
        let manifest = self.manifest(store, backup)?;
        let folder = self.folder.as_ref().ok_or("the backup has no directory")?;
        let folder = folder.join(format!("{COPY_PREFIX}{}", manifest.name));
        let progress = |copied_bytes, total_bytes| {
            *report.lock() = Ok(BackupProgress { copied_bytes, total_bytes, is_done: false });
        };
        store
            .copy_until(&folder, Position(manifest.position), &progress)
            .map_err(|error| error.to_string())?;
        manifest
            .write(&folder)
            .map_err(|error| format!("writing the manifest in {}: {error}", folder.display()))
    }
}
