//! openraft's log and state machine, on the store and the host.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{LogIdOptionExt, LogState, OptionalSend, RaftLogReader, RaftSnapshotBuilder};

use super::types::{
    Entry, LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, Types, Vote, data_length, members_of,
};
use crate::store::Update;
use crate::{Host, Scope, Store};

/// A request to a follower takes no further entry when it has so many bytes.
const REQUEST_BYTES: usize = 1 << 20;

pub struct Log(pub Arc<Store>);

impl Log {
    fn write(&self, update: Update) -> io::Result<()> {
        self.0.write(vec![update]).map(drop).map_err(io::Error::other)
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.0.contents.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let contents = self.0.contents.lock();
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let before = bytes;
            bytes += data_length(entry);
            before < REQUEST_BYTES
        };
        Ok((start..end).map_while(|index| contents.entries.get(&index)).take_while(fits).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.contents.lock().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let contents = self.0.contents.lock();
        Ok(LogState { last_purged_log_id: contents.purged, last_log_id: contents.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self(Arc::clone(&self.0))
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.0.save(vec![Update::Vote(*vote)]).await.map_err(io::Error::other)?;
        self.0.contents.lock().durable_vote = Some(*vote);
        Ok(())
    }

    /// This is written with the next entries, which saves a sync. But a change of members is written at once: after
    /// a start the host has to know whom to call.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut contents = self.0.contents.lock();
        let before = std::mem::replace(&mut contents.committed, committed);
        let members_changed = (contents.entries.range(before.next_index()..))
            .take_while(|(index, _)| **index < committed.next_index())
            .any(|(_, entry)| matches!(entry.payload, Payload::Membership(_)));
        drop(contents);
        if members_changed { self.write(Update::Committed(committed)) } else { Ok(()) }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.0.contents.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let committed = Update::Committed(self.0.contents.lock().committed);
        let updates = entries.into_iter().map(Update::Entry).chain([committed]).collect();
        let position = self.0.write(updates).map_err(io::Error::other)?;
        self.0.when_durable(position, Box::new(move || callback.io_completed(Ok(()))));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.write(Update::Truncate(last.next_index()))
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.write(Update::Purge(last))
    }
}

pub struct Machine {
    pub host: Arc<dyn Host>,
    pub store: Arc<Store>,
    pub applied: SnapshotMeta,
}

/// Stop with the host's own words, before openraft wraps them in its own.
fn stop(what: &str, index: u64, reason: &str) -> io::Error {
    let text = format!("cannot apply {what} {index} of the Raft log: {reason}");
    Scope::current().fail(&text);
    io::Error::other(text)
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some((Entry { log_id, payload }, responder)) = entries.try_next().await? {
            let data = match payload {
                Payload::Blank => None,
                Payload::Normal(data) => Some(data.bytes),
                Payload::Membership(membership) => {
                    self.applied.last_membership = StoredMembership::new(Some(log_id), membership);
                    self.host.set_members(members_of(&self.applied.last_membership));
                    None
                }
            };
            self.host.apply(log_id.index, data).map_err(|reason| stop("entry", log_id.index, &reason))?;
            self.applied.last_log_id = Some(log_id);
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { store: Arc::clone(&self.store), meta: self.applied.clone(), data: self.host.snapshot() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Bytes) -> io::Result<()> {
        let index = meta.last_log_id.map_or(0, |id| id.index);
        self.host.set_members(members_of(&meta.last_membership));
        self.host.restore(index, data.clone()).map_err(|reason| stop("snapshot", index, &reason))?;
        self.applied = meta.clone();
        self.store.save_snapshot(meta.clone(), data).await.map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.store.contents.lock().snapshot.clone().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

pub struct Builder {
    store: Arc<Store>,
    meta: SnapshotMeta,
    data: Bytes,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.store.save_snapshot(self.meta.clone(), self.data.clone()).await.map_err(io::Error::other)?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: self.data.clone() })
    }
}
