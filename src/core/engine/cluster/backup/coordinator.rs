//! Takes all nodes through the steps of a backup.

use super::absence;
use super::participant::{PAUSE, Participant};
use crate::cluster::context::Node;
use crate::cluster::link::peer::Peer;
use crate::cluster::map::Map;
use crate::cluster::settings::REQUEST_TIMEOUT;
use crate::cluster::wire::calls::{BackupProgress, BackupStep, Call};
use crate::model::Place;
use crate::runtime::counters::Counter;
use fairlead_cluster_api::NodeId;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How often the nodes try to pause at the same time.
const ATTEMPTS: u32 = 5;
const REPORT_EVERY: Duration = Duration::from_millis(100);

/// Why a cluster was not backed up.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// This broker is not a node that has joined its cluster.
    #[error("this node has not joined the cluster")]
    NotJoined,
    /// A member does not take part.
    #[error("node {0} is unavailable")]
    Unavailable(Arc<str>),
    /// The backup would be incomplete without a member, for this reason.
    #[error("node {0} is unavailable, and the backup needs it: {1}")]
    Needed(Arc<str>, String),
    /// The intact replicas of this group may lack confirmed messages.
    #[error("group {0} has too few intact replicas; repeat the backup when the damaged ones are replaced")]
    Damaged(u8),
    /// A node could not do a step, for this reason.
    #[error("node {0}: {1}")]
    Node(Arc<str>, String),
    /// The broker has no journal.
    #[error("this broker has no disk storage")]
    NothingKept,
    /// This broker cannot export its data, for this reason.
    #[error("this broker cannot export its data: {0}")]
    Export(String),
    /// The nodes are too slow or too far apart.
    #[error("the nodes could not pause together within {} s in {ATTEMPTS} attempts", PAUSE.as_secs())]
    TooSlow,
}

struct Backup<'a> {
    node: &'a Node,
    own: &'a Participant,
    number: u64,
    own_name: Arc<str>,
    others: Vec<Arc<Peer>>,
    absent: Vec<NodeId>,
}

/// See `NodeHandle::back_up`.
pub(crate) async fn back_up(
    node: &Node,
    own: &Participant,
    folder: &str,
    report: impl FnMut(BackupProgress),
) -> Result<(), BackupError> {
    let result = async { Backup::new(node, own).await?.run(folder, report).await }.await;
    let counter = if result.is_ok() { Counter::SnapshotsMade } else { Counter::SnapshotsFailed };
    node.services.counters().add(counter, 1);
    result
}

/// See `NodeHandle::cut_export`.
pub(crate) async fn cut_export(node: &Node, own: &Participant, number: u64) -> Result<(), BackupError> {
    Backup { number, ..Backup::new(node, own).await? }.cut().await
}

fn has_unlinked_incarnation(node: &Node) -> bool {
    let nodes = node.cluster.nodes();
    node.cluster
        .map
        .lock()
        .living_nodes()
        .any(|it| Some(it) != nodes.own && nodes.peer(Place::Node(it)).is_err())
}

impl<'a> Backup<'a> {
    async fn new(node: &'a Node, own: &'a Participant) -> Result<Backup<'a>, BackupError> {
        // The status shows a member as down before that is committed, which may need an election.
        let until = Instant::now() + REQUEST_TIMEOUT / 2;
        while has_unlinked_incarnation(node) && Instant::now() < until {
            sleep(REPORT_EVERY).await;
        }
        let nodes = node.cluster.nodes();
        let own_name = nodes.own.and_then(|own| nodes.names.get(&own)).ok_or(BackupError::NotJoined)?;
        let (mut others, mut absent) = (Vec::new(), Vec::new());
        for id in nodes.names.keys().filter(|id| Some(**id) != nodes.own) {
            match nodes.peer(Place::Node(*id)) {
                Ok(peer) => others.push(peer),
                Err(_) => absent.push(*id),
            }
        }
        let backup = Backup {
            node,
            own,
            number: node.services.clock().seed(),
            own_name: Arc::clone(own_name),
            others,
            absent,
        };
        let map = node.cluster.map.lock().clone();
        backup.check_absent(&map).map(|()| backup)
    }

    fn check_absent(&self, map: &Map) -> Result<(), BackupError> {
        let nodes = self.node.cluster.nodes();
        // Only a node with a majority knows every queue that was declared.
        if let Some(name) = self.absent.first().and_then(|node| nodes.names.get(node))
            && (nodes.is_cut_off() || !nodes.has_majority())
        {
            return Err(BackupError::Needed(
                Arc::clone(name),
                "the other nodes are not a majority".to_owned(),
            ));
        }
        absence::check(map, &self.absent)
    }

    async fn run(&self, folder: &str, mut report: impl FnMut(BackupProgress)) -> Result<(), BackupError> {
        self.step(BackupStep::Prepare(folder.to_owned())).await?;
        self.cut().await?;
        let mut progress = self.step(BackupStep::Copy).await?;
        while !progress.is_done {
            sleep(REPORT_EVERY).await;
            progress = self.step(BackupStep::Report).await?;
            report(progress);
        }
        Ok(())
    }

    /// Has every node take the metadata while all journals are paused.
    async fn cut(&self) -> Result<(), BackupError> {
        for _ in 0..ATTEMPTS {
            self.step(BackupStep::Pause).await?;
            self.step(BackupStep::Capture).await?;
            if self.step(BackupStep::Resume).await?.is_done {
                // An absent member may have returned since the first check.
                let map = self.own.note_absent(self.number, &self.absent);
                return self
                    .check_absent(&map.map_err(|it| BackupError::Node(Arc::clone(&self.own_name), it))?);
            }
            // The nodes write what has waited before they are paused again.
            sleep(PAUSE).await;
        }
        Err(BackupError::TooSlow)
    }

    /// Has all nodes do a step, and adds up their progress.
    async fn step(&self, step: BackupStep) -> Result<BackupProgress, BackupError> {
        let Node { services, cluster } = self.node;
        let call = |peer: &Arc<Peer>| peer.call(Call::Backup(self.number, step.clone()));
        let (calls, until) = (Vec::from_iter(self.others.iter().map(call)), Instant::now() + REQUEST_TIMEOUT);
        let own = self.own.take((services, cluster), self.number, step);
        let mut sum = own.map_err(|reason| BackupError::Node(Arc::clone(&self.own_name), reason))?;
        for (peer, call) in self.others.iter().zip(calls) {
            let answer = timeout_at(until, call).await.ok().and_then(|returned| returned.ok()?.backup);
            let answer = answer.ok_or_else(|| BackupError::Unavailable(peer.name()))?;
            let progress = (*answer).map_err(|reason| BackupError::Node(peer.name(), reason))?;
            sum.copied_bytes = sum.copied_bytes.saturating_add(progress.copied_bytes);
            sum.total_bytes = sum.total_bytes.saturating_add(progress.total_bytes);
            sum.is_done &= progress.is_done;
        }
        Ok(sum)
    }
}
