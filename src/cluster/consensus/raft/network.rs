//! openraft's network: requests and responses as bytes that the host carries.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{EmptyNode, LogIdOptionExt, OptionalSend, RaftNetworkFactory, RaftNetworkV2};

use super::types::{Snapshot, SnapshotMeta, Types, Vote};
use super::wire::{Appended, Candidacy};
use crate::codec::Codec;
use crate::{Error, Host, Scope, codec, unless};

pub enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(Candidacy),
    PreVote(Candidacy),
    Snapshot(Vote, SnapshotMeta, Bytes),
}

codec!(enum Request { 0 => Append(request), 1 => Vote(request), 2 => PreVote(request), 3 => Snapshot(vote, meta, data) });

impl Request {
    /// Refuse what openraft takes for granted, and would panic over.
    pub fn check(&self) -> Result<(), Error> {
        let sound = match self {
            Self::Append(request) => is_consistent(request),
            Self::Vote(request) | Self::PreVote(request) => !request.vote.committed,
            Self::Snapshot(vote, meta, _) => vote.committed && meta.last_log_id.is_some(),
        };
        sound
            .then_some(())
            .ok_or_else(|| Error::Malformed("the vote and the entries of a request are inconsistent".into()))
    }
}

/// Whether the request comes from a leader, and its entries follow each other within that leader's term.
pub fn is_consistent(request: &AppendEntriesRequest<Types>) -> bool {
    let AppendEntriesRequest { vote, prev_log_id, entries, .. } = request;
    let ids = || entries.iter().map(|entry| entry.log_id);
    let all = || prev_log_id.iter().copied().chain(ids());
    vote.committed
        && all().all(|id| id.index < 1 << 62 && id.leader_id.term <= vote.leader_id.term)
        && all().is_sorted()
        && ids().zip(prev_log_id.next_index()..).all(|(id, index)| id.index == index)
}

pub struct Network(pub Arc<dyn Host>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        Client { host: Arc::clone(&self.0), target, sends_heartbeats: false }
    }

    async fn new_heartbeat_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        Client { host: Arc::clone(&self.0), target, sends_heartbeats: true }
    }
}

pub struct Client {
    host: Arc<dyn Host>,
    target: u64,
    sends_heartbeats: bool,
}

pub fn no_answer() -> Unreachable<Types> {
    Unreachable::new(&Error::Refused("no response".into()))
}

impl Client {
    async fn call<T: Codec>(&self, request: Request) -> Result<T, Unreachable<Types>> {
        let answer = self.host.call(self.target, request.encode()).await.ok_or_else(no_answer)?;
        T::decode(answer).map_err(|error| Unreachable::new(&error))
    }
}

pub type Answer<T> = Result<T, RPCError<Types>>;

/// Gives a call up after openraft's timeout, which openraft itself does not enforce. Unanswered votes would otherwise
/// accumulate, and one unanswered heartbeat would hold back all later ones.
pub async fn with_timeout<T>(option: &RPCOption, call: impl Future<Output = Answer<T>>) -> Answer<T> {
    let timeout = Scope::current().runtime.sleep(option.hard_ttl());
    unless(call, timeout).await.ok_or_else(no_answer)?
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let call = async {
            let reply: Appended = self.call(Request::Append(request)).await?;
            Ok(reply.into_result(previous, last).ok_or_else(no_answer)?)
        };
        if self.sends_heartbeats { with_timeout(&option, call).await } else { call.await }
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Answer<VoteResponse<Types>> {
        Ok(self.call(Request::Vote(request.into())).await?)
    }

    async fn pre_vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> Answer<VoteResponse<Types>> {
        Ok(self.call(Request::PreVote(request.into())).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if !self.host.reaches(self.target) {
            return Err(no_answer().into());
        }
        let answer =
            unless(self.call(Request::Snapshot(vote, snapshot.meta, snapshot.snapshot)), cancel).await;
        Ok(SnapshotResponse::new(answer.ok_or_else(|| ReplicationClosed::new("cancelled"))??))
    }
}
