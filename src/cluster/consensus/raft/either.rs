//! Lets the metadata group and the queue groups share one instantiation of openraft, which is slow to compile.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use bytes::Bytes;
use futures::Stream;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    EmptyNode, LogState, OptionalSend, RaftLogReader, RaftNetworkFactory, RaftNetworkV2, RaftSnapshotBuilder,
};

use super::network::{self, Answer, with_timeout};
use super::storage;
use super::types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, Types, Vote};
use crate::replica;

pub enum Either<M, Q> {
    Metadata(M),
    Queues(Q),
}

pub type Raft = openraft::Raft<Types, Machine>;
pub type Log = Either<storage::Log, replica::Storage>;
pub type Machine = Either<storage::Machine, replica::Storage>;
pub type Network = Either<network::Network, replica::Network>;
type Builder = Either<storage::Builder, replica::Storage>;
type Client = Either<network::Client, replica::Client>;

/// Evaluates an expression for whichever side is present.
macro_rules! delegate {
    ($either:expr, $inner:ident => $body:expr) => {
        match $either {
            Either::Metadata($inner) => $body,
            Either::Queues($inner) => $body,
        }
    };
}

/// Like `delegate`, and wraps the result in the same side.
macro_rules! map {
    ($either:expr, $inner:ident => $body:expr) => {
        match $either {
            Either::Metadata($inner) => Either::Metadata($body),
            Either::Queues($inner) => Either::Queues($body),
        }
    };
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        delegate!(self, log => log.try_get_log_entries(range).await)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        delegate!(self, log => log.limited_get_log_entries(start, end).await)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        delegate!(self, log => log.read_vote().await)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        delegate!(self, log => log.get_log_state().await)
    }

    async fn get_log_reader(&mut self) -> Self {
        map!(self, log => log.get_log_reader().await)
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        delegate!(self, log => log.save_vote(vote).await)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        delegate!(self, log => log.save_committed(committed).await)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        delegate!(self, log => log.read_committed().await)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        delegate!(self, log => log.append(entries, callback).await)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        delegate!(self, log => log.truncate_after(last).await)
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        delegate!(self, log => log.purge(last).await)
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        delegate!(self, machine => machine.applied_state().await)
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        delegate!(self, machine => machine.apply(entries).await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        map!(self, machine => machine.get_snapshot_builder().await)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Bytes) -> io::Result<()> {
        delegate!(self, machine => machine.install_snapshot(meta, data).await)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        delegate!(self, machine => machine.get_current_snapshot().await)
    }
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        delegate!(self, builder => builder.build_snapshot().await)
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &EmptyNode) -> Client {
        map!(self, network => network.new_client(target, node).await)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &EmptyNode) -> Client {
        map!(self, network => network.new_heartbeat_client(target, node).await)
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        delegate!(self, client => client.append_entries(request, option).await)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Answer<BoxStream<'s, Answer<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        delegate!(self, client => client.stream_append(requests, option))
    }

    async fn vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> Answer<VoteResponse<Types>> {
        delegate!(self, client => with_timeout(&option, client.vote(request, option.clone())).await)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Answer<VoteResponse<Types>> {
        delegate!(self, client => with_timeout(&option, client.pre_vote(request, option.clone())).await)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        delegate!(self, client => client.full_snapshot(vote, snapshot, cancel, option).await)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Answer<TransferLeaderResponse<Types>> {
        delegate!(self, client => with_timeout(&option, client.transfer_leader(request, option.clone())).await)
    }

    fn backoff(&self) -> Option<Backoff> {
        delegate!(self, client => client.backoff())
    }
}
