//! Sends operators' requests to other nodes and to groups.

use super::handle::NodeHandle;
use crate::cluster::transaction::branches::{end_prepared, prepared_branches};
use crate::cluster::wire::actions::WireAction;
use crate::cluster::wire::calls::Call;
use crate::management::action::Forward;
use crate::management::clients::{ClientQuery, Clients};
use crate::management::operations::RemoteOperations;
use crate::queue::Owner;
use crate::runtime::BoxFuture;
use crate::store::group::{BranchRecord, Verdict};
use crate::transaction::{Asker, BranchReport};
use fairlead_kernel::branch::{BranchFault, Xid};
use fairlead_kernel::refusal::{Refusal, Unavailable};
use std::sync::Arc;
use std::time::Duration;

impl<A: WireAction> Forward<A> for NodeHandle {
    fn forward(&self, owner: Owner, action: A) -> BoxFuture<'_, Result<A::Output, Refusal>> {
        Box::pin(async move {
            let call = action.into_call();
            let peer = self.node.cluster.nodes().peer(owner.place)?;
            Ok(A::output(peer.call(call).await?).ok_or(Unavailable::Leader)?)
        })
    }
}

impl RemoteOperations for NodeHandle {
    fn ask_other_nodes<'a>(
        &'a self,
        query: &'a ClientQuery,
        within: Duration,
    ) -> BoxFuture<'a, Vec<(Arc<str>, Option<Clients>)>> {
        let nodes = self.node.cluster.nodes().clone();
        Box::pin(async move {
            let until = tokio::time::Instant::now() + within;

            let peers = nodes.node_peers().filter(|peer| query.is_for(&peer.name()));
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
