//! Sends operators' requests to other nodes and to groups.

use super::handle::NodeHandle;
use crate::cluster::context::Node;
use crate::cluster::format::THIRTEENTH_FORMAT;
use crate::cluster::format::{ELEVENTH_FORMAT, NINTH_FORMAT, TENTH_FORMAT};
use crate::cluster::transaction::branches::{end_prepared, prepared_branches};
use crate::cluster::wire::calls::{Call, Returned};
use crate::management::clients::{ClientQuery, Clients};
use crate::management::details::GroupDetails;
use crate::management::fair_keys::KeyReports;
use crate::management::operations::{Operation, RemoteOperations};
use crate::management::search::{Discard, Discarded, Found, Search};
use crate::management::streams::StreamRequest;
use crate::queue::{Owner, QueueCell};
use crate::runtime::BoxFuture;
use crate::store::group::{BranchRecord, Verdict};
use crate::transaction::{Asker, BranchReport};
use fairlead_kernel::branch::{BranchFault, Xid};
use fairlead_kernel::queue::StreamReport;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal};
use std::sync::Arc;
use std::time::Duration;

async fn call_owner(node: &Node, owner: Owner, call: Call) -> Result<Returned, Refusal> {
    let peer = node.cluster.nodes().peer(owner.place)?;
    peer.call(call).await
}

impl RemoteOperations for NodeHandle {
    fn operate<'a>(
        &'a self,
        owner: Owner,
        queue: &'a QueueCell,
        operation: &'a Operation,
    ) -> BoxFuture<'a, Result<u64, Refusal>> {
        let call = Call::Operate(queue.host.name().to_string(), queue.name.to_string(), operation.clone());
        Box::pin(async move { Ok(call_owner(&self.node, owner, call).await?.messages) })
    }

    fn groups<'a>(&'a self, owner: Owner, queue: &'a QueueCell) -> BoxFuture<'a, Option<GroupDetails>> {
        let call = Call::Groups(queue.host.name().to_string(), queue.name.to_string());
        Box::pin(async move { call_owner(&self.node, owner, call).await.ok()?.groups })
    }

    fn fair_keys<'a>(
        &'a self,
        owner: Owner,
        queue: &'a QueueCell,
        count: usize,
    ) -> BoxFuture<'a, Result<KeyReports, Refusal>> {
        let call = Call::FairKeys(queue.host.name().to_string(), queue.name.to_string(), count);
        Box::pin(async move {
            self.node.cluster.format().require(THIRTEENTH_FORMAT, "a fair queue")?;
            Ok(*call_owner(&self.node, owner, call).await?.keys.ok_or(Unavailable::Leader)?)
        })
    }

    fn discard_key<'a>(
        &'a self,
        owner: Owner,
        queue: &'a QueueCell,
        key: &'a str,
    ) -> BoxFuture<'a, Result<u64, Refusal>> {
        let call = Call::DiscardKey(queue.host.name().to_string(), queue.name.to_string(), key.to_owned());
        Box::pin(async move {
            self.node.cluster.format().require(THIRTEENTH_FORMAT, "a fair queue")?;
            Ok(call_owner(&self.node, owner, call).await?.messages)
        })
    }

    fn stream_report(&self, owner: Owner, queue: QueueId) -> BoxFuture<'_, Result<StreamReport, Refusal>> {
        Box::pin(async move {
            Ok(*call_owner(&self.node, owner, Call::StreamReport(queue))
                .await?
                .stream
                .ok_or(Unavailable::Leader)?)
        })
    }

    fn ask_stream(
        &self,
        owner: Owner,
        queue: QueueId,
        request: StreamRequest,
    ) -> BoxFuture<'_, Result<u64, Refusal>> {
        Box::pin(
            async move { Ok(call_owner(&self.node, owner, Call::Stream(queue, request)).await?.messages) },
        )
    }

    fn search(&self, owner: Owner, search: Search) -> BoxFuture<'_, Result<Found, Refusal>> {
        Box::pin(async move {
            self.node.cluster.format().require(NINTH_FORMAT, "this request about messages")?;
            if search.filter.state == fairlead_kernel::queue::EntryState::Delayed {
                self.node.cluster.format().require(ELEVENTH_FORMAT, "the state 'delayed'")?;
            }
            Ok(*call_owner(&self.node, owner, Call::Search(search.into()))
                .await?
                .found
                .ok_or(Unavailable::Leader)?)
        })
    }

    fn discard(&self, owner: Owner, discard: Discard) -> BoxFuture<'_, Result<u64, Refusal>> {
        Box::pin(async move {
            self.node.cluster.format().require(NINTH_FORMAT, "this request about messages")?;
            match discard.messages {
                Discarded::Listed(_) | Discarded::Below(_) => {}
                Discarded::Waiting { .. } | Discarded::Queue { .. } => {
                    self.node.cluster.format().require(TENTH_FORMAT, "confirm")?
                }
                Discarded::Delayed(..) => {
                    self.node.cluster.format().require(ELEVENTH_FORMAT, "the state 'delayed'")?
                }
            }
            Ok(call_owner(&self.node, owner, Call::Discard(discard.into())).await?.messages)
        })
    }

    fn ask_other_nodes<'a>(
        &'a self,
        query: &'a ClientQuery,
        within: Duration,
    ) -> BoxFuture<'a, Vec<(Arc<str>, Option<Clients>)>> {
        let nodes = self.node.cluster.nodes().clone();
        Box::pin(async move {
            let until = tokio::time::Instant::now() + within;

            let peers =
                nodes.node_peers().filter(|peer| nodes.format >= NINTH_FORMAT && query.is_for(&peer.name()));
            let calls: Vec<_> =
                peers.map(|peer| (peer.name(), peer.call(Call::Clients(query.clone())))).collect();
            let mut answers = Vec::new();
            for (name, call) in calls {
                let returned = tokio::time::timeout_at(until, call).await.ok().and_then(Result::ok);
                answers.push((name, returned.and_then(|returned| Some(*returned.clients?))));
            }
            answers
        })
    }

    fn prepared_branches(&self) -> BoxFuture<'_, Result<Vec<BranchReport>, Refusal>> {
        Box::pin(async {
            let report = |BranchRecord { host, xid, queues, bytes, .. }| BranchReport {
                vhost: host,
                xid,
                queues,
                bytes,
            };
            Ok(prepared_branches(&self.node.cluster, None).await?.into_iter().map(report).collect())
        })
    }

    fn end_branch<'a>(
        &'a self,
        (host, xid): (&'a str, &'a Xid),
        commit: bool,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(async move {
            if !self.node.cluster.groups.exist() {
                return Err(BranchFault::Unknown.into());
            }
            end_prepared(
                &self.node,
                &self.parts.server.clients.transactions,
                (host.into(), xid.clone()),
                Asker::Privileged,
                Some(if commit { Verdict::Commit } else { Verdict::Return }),
            )
            .await
        })
    }
}
