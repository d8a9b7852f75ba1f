//! openraft's network for a queue group. It chooses the lane for each kind of request.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use super::instance::Local;
use super::messages::{Reply, Request};
use super::pipeline::Pipeline;
use super::snapshot;
use crate::codec::Codec;
use crate::raft::network::{Answer, no_answer, with_timeout};
use crate::raft::types::{Snapshot, Types, Vote};
use crate::unless;

const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// How long the target of a leadership transfer may take to show that it is running.
const RESPOND_WITHIN: Duration = Duration::from_millis(500);

pub struct Network(pub Arc<Local>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        Client { local: Arc::clone(&self.0), target, sends_heartbeats: false }
    }

    async fn new_heartbeat_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        Client { local: Arc::clone(&self.0), target, sends_heartbeats: true }
    }
}

pub struct Client {
    local: Arc<Local>,
    target: u64,
    sends_heartbeats: bool,
}

/// Sends a request on the control lane.
async fn call(local: &Local, target: u64, request: Request) -> Reply {
    let Some((node, address)) = local.locate(target) else { return Reply::Refused };
    Reply::read(local.node.peers.call(node, (address, request).encode()).await, local.id())
}

/// Whether a replica is running and follows this leader now.
pub async fn responds(local: &Local, target: u64, vote: Vote) -> bool {
    let request = snapshot::empty_append(vote, None);
    let reply =
        local.runtime().within(RESPOND_WITHIN, call(local, target, Request::Heartbeat(request))).await;
    matches!(reply, Some(Reply::Done))
}

impl Client {
    async fn ask_for_vote(&self, request: Request) -> Answer<VoteResponse<Types>> {
        match call(&self.local, self.target, request).await {
            Reply::Voted(response) => Ok(response),
            _ => Err(no_answer().into()),
        }
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Bytes;

    /// Only heartbeats take this path.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        let previous = request.prev_log_id;
        let reply = call(&self.local, self.target, Request::Heartbeat(request));
        with_timeout(&option, async { reply.await.into_result(previous, previous) }).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Answer<BoxStream<'s, Answer<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.sends_heartbeats {
            return stream_append_sequential(self, requests, option);
        }
        let pipeline = Pipeline::new(Arc::clone(&self.local), self.target, Box::pin(requests));
        Box::pin(async move { Ok(Box::pin(pipeline) as BoxStream<'s, _>) })
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Answer<VoteResponse<Types>> {
        self.ask_for_vote(Request::Vote(request.into())).await
    }

    async fn pre_vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Answer<VoteResponse<Types>> {
        self.ask_for_vote(Request::PreVote(request.into())).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let purged = snapshot.meta.last_log_id.ok_or_else(no_answer)?;
        match unless(snapshot::send(&self.local, self.target, vote, purged), cancel).await {
            Some(Some(Reply::Done)) => Ok(SnapshotResponse::new(vote)),
            Some(Some(Reply::HigherVote(higher))) if higher > vote => Ok(SnapshotResponse::new(higher)),
            Some(_) => Err(no_answer().into()),
            None => Err(ReplicationClosed::new("cancelled").into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Answer<TransferLeaderResponse<Types>> {
        let (vote, to, last) =
            (*request.from_leader(), *request.to_node_id(), request.last_log_id().copied());
        match call(&self.local, self.target, Request::Transfer { vote, to, last }).await {
            Reply::Done => Ok(Ok(())),
            _ => Err(no_answer().into()),
        }
    }

    /// The first retries are quick, because a new replica starts at about the time of the leader's first request.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::successors(Some(MIN_BACKOFF), |last| {
            Some((*last * 2).min(MAX_BACKOFF))
        })))
    }
}
