//! What every node has of a group, with or without a replica: the link to it, and its declared queues.

use super::route::Route;
use super::signal::Signal;
use super::source::Source;
use crate::cluster::link::LinkScope;
use crate::cluster::link::peer::Peer;
use crate::cluster::settings::REQUEST_TIMEOUT;
use crate::cluster::wire::Reader;
use crate::cluster::wire::group::ToSource;
use crate::model::Place;
use crate::runtime::Memory;
use crate::store::group::{Conversation, QueueHead};
use fairlead_cluster_api::Unreadable;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::{QueueId, Time};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;
use std::time::Duration;

pub(crate) struct Group {
    id: GroupId,
    /// Takes the records of this node's clients.
    peer: Arc<Peer>,
    /// Rank: below a replica, above the locks of the other components.
    pub(crate) source: Mutex<Source>,
    /// Rank: leaf.
    declared: Mutex<Declared>,
    signal: Arc<Signal>,
    /// Wakes the group's task through `signal`.
    waker: Waker,
    is_tick_due: AtomicBool,
}

/// The group's queues according to the cluster metadata.
#[derive(Default)]
pub(crate) struct Declared {
    pub(crate) queues: BTreeMap<QueueId, QueueHead>,
    /// Those of them that are copies of queues that have not moved yet.
    pub(crate) incoming: BTreeSet<QueueId>,
    /// The queues that have come or gone since the leader last looked. `None` unless this node leads.
    pub(crate) changed: Option<BTreeSet<QueueId>>,
}

impl Group {
    pub(super) fn new(id: GroupId, timeout: Option<Duration>, memory: &Memory, now: Time) -> Group {
        let (peer, signal) =
            (Arc::new(Peer::new(Place::Group(id), Arc::default(), memory)), Arc::<Signal>::default());
        Group {
            id,
            source: Mutex::new(Source::new(Arc::clone(&peer), timeout, now)),
            peer,
            declared: Mutex::default(),
            waker: Arc::clone(&signal).into(),
            signal,
            is_tick_due: AtomicBool::new(true),
        }
    }

    /// Does the work of the group's task after each wake-up, and never returns. `step` is told whether a tick is due.
    pub(crate) async fn run_steps(&self, step: impl Fn(bool)) {
        self.signal.run(|| step(self.is_tick_due.swap(false, Ordering::AcqRel))).await;
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    pub(crate) fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    pub(crate) fn declared(&self) -> MutexGuard<'_, Declared> {
        self.declared.lock()
    }

    pub(crate) fn queue_count(&self) -> usize {
        self.declared().queues.len()
    }

    pub(crate) fn set_declared(&self, queue: QueueId, head: Option<QueueHead>) {
        self.declare(&mut self.declared(), queue, head);
    }

    pub(crate) fn set_incoming(&self, queue: QueueId, head: Option<QueueHead>, is_incoming: bool) {
        let mut declared = self.declared();
        if is_incoming {
            declared.incoming.insert(queue)
        } else {
            declared.incoming.remove(&queue)
        };
        self.declare(&mut declared, queue, head);
    }

    fn declare(&self, declared: &mut Declared, queue: QueueId, head: Option<QueueHead>) {
        match head {
            Some(head) => drop(declared.queues.insert(queue, head)),
            None => drop(declared.queues.remove(&queue)),
        }
        if declared.changed.as_mut().is_some_and(|changed| changed.insert(queue)) {
            self.waker.wake_by_ref();
        }
    }

    pub(crate) fn request_tick(&self) {
        self.is_tick_due.store(true, Ordering::Release);
        self.waker.wake_by_ref();
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.source.lock().is_committing()
    }

    /// Whether the group has had no leader for longer than a request would wait.
    pub(crate) fn is_down(&self, now: Time) -> bool {
        self.source.lock().detached_since().is_some_and(|since| now.since(since) >= REQUEST_TIMEOUT)
    }

    /// The way to the leader that serves this node's clients.
    pub(crate) fn leader(&self) -> Option<Route> {
        self.source.lock().leader().cloned()
    }

    pub(crate) fn tell_source(
        &self,
        node: LinkScope<'_>,
        from: (Conversation, Route),
        message: ToSource,
        records: Reader<'_>,
    ) -> Result<(), Unreadable> {
        if self.source.lock().receive(node, from, message, records)? {
            self.waker.wake_by_ref();
        }
        Ok(())
    }
}
