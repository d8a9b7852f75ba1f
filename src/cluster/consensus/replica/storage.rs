//! openraft's log and state machine, on the engine's host.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fairlead_cluster_api::replication as api;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{LogIdOptionExt, LogState, OptionalSend, RaftLogReader, RaftSnapshotBuilder};
use tokio::sync::oneshot;

use super::convert::{ToHost, ToRaft};
use super::election::ELECTION_TIME;
use super::instance::Local;
use crate::raft::types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, Types, Vote};

/// A request to a follower takes no further entry once it has this many bytes.
const REQUEST_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct Storage(Arc<Local>);

/// Stores a vote and waits for the disk.
pub async fn save_vote(local: &Local, vote: api::Vote) {
    let (sender, on_disk) = oneshot::channel();
    local.host.save_vote(vote, Box::new(move || sender.send(()).unwrap_or_default()));
    if on_disk.await.is_err() {
        // The host's journal has failed or is closing. The host reports that, and the vote must not count.
        std::future::pending::<()>().await;
    }
}

impl Storage {
    pub fn new(local: Arc<Local>) -> Self {
        let purged = local.host.stored().purged;
        local.state.lock().snapshot = purged.map(ToRaft::to_raft);
        Self(local)
    }

    /// Stops the node with the host's own words, before openraft wraps them.
    fn fail(&self, operation: &str, reason: &str) -> io::Error {
        let text = format!("cannot {operation}: {reason}");
        self.0.fail(&text);
        io::Error::other(text)
    }

    /// openraft needs only the last entry of a snapshot. The contents are captured when a follower needs them.
    fn snapshot(&self) -> Snapshot {
        let last_log_id = self.0.state.lock().snapshot;
        Snapshot { meta: SnapshotMeta { last_log_id, ..SnapshotMeta::default() }, snapshot: Bytes::new() }
    }
}

impl RaftLogReader<Types> for Storage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(first) => *first,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => self.0.host.stored().last.map_or(0, |last| last.index + 1),
        };
        Ok(self.0.host.entries(start..end.max(start), usize::MAX).into_iter().map(ToRaft::to_raft).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.0.host.entries(start..end, REQUEST_BYTES).into_iter().zip(start..);
        // The pipeline of a former leader may ask for entries that have been purged since.
        Ok(entries.map_while(|(entry, index)| (entry.id.index == index).then(|| entry.to_raft())).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.host.stored().vote.map(ToRaft::to_raft))
    }
}

impl RaftLogStorage<Types> for Storage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let api::StoredLog { purged, last, .. } = self.0.host.stored();
        Ok(LogState {
            last_purged_log_id: purged.map(ToRaft::to_raft),
            last_log_id: last.map(ToRaft::to_raft),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (local, began) = (&self.0, self.0.runtime().now());
        local.state.lock().election_until = Duration::MAX;
        save_vote(local, vote.to_host()).await;
        // An election takes several syncs in a row, so slow disks get more time.
        let now = local.runtime().now();
        let time = if vote.committed { Duration::ZERO } else { ELECTION_TIME.max((now - began) * 4) };
        local.state.lock().election_until = now + time;
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().map(ToHost::to_host).collect();
        let appended = self.0.host.append(entries, Box::new(move || callback.io_completed(Ok(()))));
        appended.map_err(|reason| self.fail("append to the log", &reason))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.0.host.truncate(last.next_index());
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.0.host.purge(last.to_host());
        Ok(())
    }
}

impl RaftStateMachine<Types> for Storage {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let meta = self.0.host.stored().applied.to_raft();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let (mut last, mut responders) = (None, Vec::new());
        while let Some((entry, responder)) = entries.try_next().await? {
            last = Some(entry.log_id.index);
            responders.extend(responder);
        }
        if let Some(last) = last {
            let applied = self.0.host.apply(last);
            applied.map_err(|reason| self.fail(&format!("apply the log up to entry {last}"), &reason))?;
        }
        responders.into_iter().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, _: Bytes) -> io::Result<()> {
        let sink = self.0.received_snapshot.lock().take();
        let installed = match sink {
            Some(sink) => sink.install(meta.to_host()).await,
            None => Err("no snapshot has been received".into()),
        };
        installed.map_err(|reason| self.fail("install a snapshot", &reason))?;
        self.0.change(|state| state.snapshot = state.snapshot.max(meta.last_log_id));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(Some(self.snapshot()).filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}

impl RaftSnapshotBuilder<Types> for Storage {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.snapshot())
    }
}
