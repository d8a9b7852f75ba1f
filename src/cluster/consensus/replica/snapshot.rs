//! Both ends of a snapshot transfer: an offer, the chunks, and the request to install them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fairlead_cluster_api::replication::SnapshotSink;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::{mpsc, oneshot};

use super::answer;
use super::commands::Command;
use super::convert::ToRaft;
use super::instance::{Instance, Local};
use super::messages::{Address, Reply, Request, is_valid_snapshot};
use crate::raft::divergence::share_a_log;
use crate::raft::types::{LogId, Snapshot, SnapshotMeta, Types, Vote};
use crate::{Error, unless};

/// The maximum number of unacknowledged chunks.
const WINDOW_CHUNKS: usize = 4;
/// No further chunk is read while this many bytes are unacknowledged. A chunk has at least one whole message.
const WINDOW_BYTES: usize = 6 << 20;
/// A transfer is dropped if one step takes this long, plus one second for each MiB that the step sends. This catches a
/// hanging disk. A silent network is detected sooner, by the connection.
const STEP_WITHIN: Duration = Duration::from_secs(30);

/// Brings a replica up to at least the entry `purged`. Returns its last reply, or `None` if the transfer has failed.
pub async fn send(local: &Local, target: u64, vote: Vote, purged: LogId) -> Option<Reply> {
    let _permit = local.node.outgoing_snapshots.acquire().await.ok()?;
    let (node, address) = local.locate(target)?;
    let connection = local.node.peers.snapshot_connection(node)?;
    let call = |request: Request| {
        let parts = request.encode_parts(address);
        let limit =
            STEP_WITHIN + Duration::from_secs(parts.iter().map(Bytes::len).sum::<usize>() as u64 >> 20);
        let reply = connection.call(parts);
        async move { Reply::read(local.runtime().within(limit, reply).await.flatten(), local.id()) }
    };
    let inventory = match call(Request::Offer { vote, purged }).await {
        Reply::Inventory(inventory) => inventory,
        reply => return Some(reply),
    };
    let (applied, mut source) = local.host.send_snapshot(inventory).ok()?;
    let meta = applied.to_raft();
    // A leader that has been deposed meanwhile may have applied entries of a later term.
    if meta.last_log_id < Some(purged) || !is_valid_snapshot(&vote, &meta) {
        return None;
    }
    let (mut unacknowledged, mut bytes, mut is_complete) = (VecDeque::new(), 0, false);
    loop {
        while !is_complete && unacknowledged.len() < WINDOW_CHUNKS && bytes < WINDOW_BYTES {
            match local.runtime().within(STEP_WITHIN, source.next_chunk()).await?.ok()? {
                Some(chunk) => {
                    bytes += chunk.len();
                    unacknowledged.push_back((chunk.len(), call(Request::Chunk(chunk))));
                }
                None => is_complete = true,
            }
        }
        let Some((length, oldest)) = unacknowledged.pop_front() else { break };
        bytes -= length;
        matches!(oldest.await, Reply::Done).then_some(())?;
    }
    let reply = call(Request::Install(vote, meta)).await;
    // The pipeline may still back off from the time when the replica was absent.
    drop(local.commands.send(Command::Reached(node)));
    Some(reply)
}

type Step = (Request, oneshot::Sender<Reply>);

/// The receiving end of a transfer. Dropping it cancels the transfer, unless the installation has begun.
pub struct Transfer {
    address: Address,
    steps: mpsc::Sender<Step>,
}

impl Transfer {
    pub fn begin(instance: Arc<Instance>) -> Self {
        let (address, (steps, receiver)) = (instance.local.address, mpsc::channel(WINDOW_CHUNKS));
        Arc::clone(&instance.local.scope).spawn(async move {
            receive(&instance, receiver).await;
        });
        Self { address, steps }
    }

    pub fn push(&self, to: Address, request: Request, reply_to: oneshot::Sender<Reply>) -> Result<(), Error> {
        if to != self.address {
            return Err(Error::Malformed("a snapshot transfer names two replicas".into()));
        }
        match self.steps.try_send((request, reply_to)) {
            Err(mpsc::error::TrySendError::Full(_)) => {
                Err(Error::Malformed(format!("more than {WINDOW_CHUNKS} snapshot chunks are in flight")))
            }
            Err(mpsc::error::TrySendError::Closed(_)) | Ok(()) => Ok(()),
        }
    }
}

pub fn empty_append(vote: Vote, prev_log_id: Option<LogId>) -> AppendEntriesRequest<Types> {
    AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: None }
}

/// Returning early refuses the current step and all later ones.
async fn receive(instance: &Arc<Instance>, mut steps: mpsc::Receiver<Step>) -> Option<()> {
    let local = &instance.local;
    let (Request::Offer { vote, purged }, reply_to) = steps.recv().await? else { return None };
    let _only_transfer = instance.receiving.try_lock().ok()?;
    // An earlier snapshot may have been newer than the leader's openraft knows. Then no other one is needed.
    match answer::submit(instance, empty_append(vote, Some(purged)))?.await {
        Reply::Conflict => {}
        reply => return reply_to.send(reply).ok(),
    }
    let _permit = local.node.incoming_snapshots.try_acquire().ok()?;
    let mut sink = local.host.receive_snapshot();
    reply_to.send(Reply::Inventory(sink.inventory())).ok()?;
    loop {
        match steps.recv().await? {
            (Request::Chunk(chunk), mut reply_to) => {
                unless(sink.receive(chunk), reply_to.closed()).await?.ok()?;
                reply_to.send(Reply::Done).ok()?;
            }
            (Request::Install(vote, meta), reply_to) => {
                instance.intake.lock().is_installing = true;
                let reply = install(instance, vote, meta, sink).await;
                instance.intake.lock().is_installing = false;
                return reply_to.send(reply?).ok();
            }
            _ => return None,
        }
    }
}

async fn install(
    instance: &Instance,
    vote: Vote,
    meta: SnapshotMeta,
    sink: Box<dyn SnapshotSink>,
) -> Option<Reply> {
    let Instance { local, raft, .. } = instance;
    // A sender that has been deposed during the transfer learns that here, before its snapshot is compared with the log.
    match answer::append(instance, empty_append(vote, None)).await {
        Reply::Done => {}
        reply => return Some(reply),
    }
    let committed = raft.with_raft_state(|state| state.local_committed().copied()).await.ok()?;
    if committed.zip(meta.last_log_id).is_some_and(|(committed, last)| !share_a_log(&committed, &last)) {
        return None;
    }
    *local.received_snapshot.lock() = Some(sink);
    let response = raft.install_full_snapshot(vote, Snapshot { meta, snapshot: Bytes::new() }).await;
    // openraft ignores a snapshot that is not newer than its state.
    let unused = local.received_snapshot.lock().take();
    drop(unused);
    let current = response.ok()?.vote;
    Some(if current == vote { Reply::Done } else { Reply::HigherVote(current) })
}
