//! Compares the data ids of backups, so that an empty successor is never mistaken for the broker that it replaced.
//! docs/decisions/0034-data-identity.md explains the rules.

use super::manifest::Summary;
use super::outcome::{Failure, Reason};
use serde::{Deserialize, Serialize};

/// The default source of a cluster is this prefix and the cluster's id.
pub(super) const CLUSTER_SOURCE: &str = "cluster ";

impl Summary {
    /// The part of the data id that restores preserve.
    fn origin(&self) -> Option<&str> {
        self.data_id.as_deref()?.split('-').next()
    }

    /// Whether both backups have the same source and data, so that the newer one may replace the older one.
    pub(super) fn is_same_series(&self, other: &Summary) -> bool {
        self.source == other.source && (self.data_id == other.data_id || self.lacks_id_in_one_cluster(other))
    }

    /// The default source of a cluster identifies the data even of a backup without an id.
    fn lacks_id_in_one_cluster(&self, other: &Summary) -> bool {
        let cluster = self.source.strip_prefix(CLUSTER_SOURCE);
        (self.data_id.is_none() || other.data_id.is_none())
            && cluster.is_some_and(|id| id.len() == 16 && id.bytes().all(|it| it.is_ascii_hexdigit()))
    }

    /// Whether the backups are known to be of brokers that each started empty.
    fn is_unrelated(&self, other: &Summary) -> bool {
        self.origin().zip(other.origin()).is_some_and(|(own, other)| own != other)
    }

    fn describe(&self) -> String {
        let data = self.data_id.as_deref().unwrap_or("unknown");
        format!("{} ({} bytes, {}, data id {data})", self.name, self.bytes, self.started_at)
    }
}

/// The complete backups that have the source of a new backup, but not its data id. Retention leaves them alone.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OtherData {
    backups: usize,
    /// Whether one is of unrelated data. The others are from before a restore, or have no id.
    unrelated: bool,
    /// The name of the newest one, among the unrelated ones if there are any.
    newest: String,
}

impl OtherData {
    /// `all` is ordered from oldest to newest.
    pub(super) fn find(own: &Summary, all: &[Summary]) -> Option<OtherData> {
        let others =
            Vec::from_iter(all.iter().filter(|it| it.source == own.source && !own.is_same_series(it)));
        let unrelated = others.iter().rfind(|it| own.is_unrelated(it));
        let newest = unrelated.or(others.last())?.name.clone();
        Some(OtherData { backups: others.len(), unrelated: unrelated.is_some(), newest })
    }

    pub(super) fn warning(&self) -> String {
        let OtherData { backups, unrelated, newest } = self;
        let cause = if *unrelated {
            "is of other data, so the broker may have lost its messages"
        } else {
            "is from before a restore, or has no data id"
        };
        format!("the backup {newest} of this source {cause}; backups that --keep never deletes: {backups}")
    }
}

/// Checks that `newest` is a safe default among the backups in `all`. Returns a warning if some have other data.
pub(super) fn check_default(newest: &Summary, all: &[&Summary]) -> Result<Option<String>, Failure> {
    if let Some(rival) = all.iter().rfind(|it| it.source == newest.source && newest.is_unrelated(it)) {
        return Err(Reason::BackupAmbiguous.because(format!(
            "one source has backups with several data identities, so the newest may be that of an empty successor; \
             choose one with --name (spec.restore.backup on Kubernetes), such as {} or {}",
            rival.describe(),
            newest.describe()
        )));
    }
    let is_same =
        |it: &Summary| newest.is_same_series(it) || (it.data_id.is_some() && it.data_id == newest.data_id);
    Ok(all.iter().rfind(|it| !is_same(it)).map(|other| {
        format!(
            "the location has backups with several data identities; the newest, {}, was chosen instead of {}",
            newest.describe(),
            other.describe()
        )
    }))
}
