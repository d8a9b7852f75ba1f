//! Operator requests for queues on another node, and the statistics of those queues.

use super::wire::Record;
use crate::broker::Broker;
use crate::cluster::link::peer::Peer;
use crate::management::details::GroupDetails;
use crate::management::operations::Operation;
use crate::queue::cell::QueueCell;
use crate::runtime::blocking::block_on;
use fairlead_kernel::{QueueId, Refusal, Time};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::oneshot;

/// Milliseconds after which figures that have changed are sent unasked.
const FIGURES_EVERY: u64 = 2000;
/// How long a reader waits for fresh figures before it takes the last ones.
const FIGURES_PATIENCE: Duration = Duration::from_millis(500);

/// A request, with the virtual host and the name of its queue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Figures,
    Groups(String, String),
    Operate(String, String, Operation),
}

/// The result of a call.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Returned {
    pub(crate) messages: u64,
    pub(crate) groups: Option<GroupDetails>,
}

/// Operations whose results wait for the disk: the call's number, and how many messages it took.
#[derive(Default)]
pub(super) struct PendingReturns(Vec<(u64, u64, oneshot::Receiver<()>)>);

impl PendingReturns {
    pub(super) fn call(&mut self, broker: &Broker, peer: &Peer, number: u64, call: Call) {
        let result = match call {
            Call::Figures => {
                peer.send_figures(broker);
                Ok(Returned::default())
            }
            Call::Groups(host, queue) => {
                Ok(Returned { messages: 0, groups: broker.groups_here(&host, &queue) })
            }
            Call::Operate(host, queue, operation) => {
                let operated = broker.operate_here(&host, &queue, &operation);
                if let (Ok(operated), Some(store)) = (&operated, broker.store())
                    && let Some(position) = operated.recorded
                {
                    self.0.push((number, operated.messages, store.when_durable(position)));
                    peer.wake_with(|_| ());
                    return;
                }
                operated.map(|operated| Returned { messages: operated.messages, groups: None })
            }
        };
        peer.send(Record::Return(number, result));
    }

    pub(super) fn poll(&mut self, peer: &Peer, context: &mut Context<'_>) {
        self.0.retain_mut(|(number, messages, on_disk)| {
            let Poll::Ready(result) = Pin::new(on_disk).poll(context) else { return true };
            let result = result.map(|()| Returned { messages: *messages, groups: None });
            peer.send(Record::Return(*number, result.map_err(|_| Refusal::ShuttingDown)));
            false
        });
    }
}

/// What a peer knows of this node's queues.
#[derive(Debug, Default)]
pub(super) struct SentFigures {
    /// The version of each queue's figures.
    versions: HashMap<QueueId, u64>,
    next: Time,
}

impl Peer {
    pub(crate) fn run_due(&self, broker: &Broker, now: Time) {
        // The link's task gives credit that it has kept during an alarm.
        self.wake_with(|_| ());
        if self.figures.lock().next <= now {
            self.with(|state| state.frames.rest());
            self.send_figures(broker);
        }
    }

    fn send_figures(&self, broker: &Broker) {
        let mut sent = self.figures.lock();
        sent.next = broker.clock().now().after_milliseconds(FIGURES_EVERY);
        let queues = broker.queues().load();
        let mut changed = Vec::new();
        for cell in queues.values().filter(|cell| cell.home.is_none()) {
            let version = cell.figures.version();
            if sent.versions.insert(cell.id(), version) != Some(version) {
                changed.push((cell.id(), cell.figures.values()));
            }
        }
        if sent.versions.len() > 2 * queues.size() {
            sent.versions.retain(|id, _| queues.contains_key(id));
        }
        changed.sort_unstable();
        self.send(Record::Figures(
            changed,
            Box::new(broker.queues().deleted_queue_traffic().deleted_traffic()),
        ));
    }
}

pub(super) fn take_figures(broker: &Broker, figures: &[(QueueId, Vec<u64>)]) {
    let queues = broker.queues().load();
    for (id, values) in figures {
        queues.get(id).filter(|cell| cell.home.is_some()).inspect(|cell| cell.figures.set_values(values));
    }
}

impl Broker {
    /// Wait briefly for the present figures of queues on other nodes.
    pub async fn figures_caught_up(&self) {
        let Some(nodes) = self.cluster().map(|cluster| cluster.nodes.load_full()) else { return };
        let calls: Vec<_> = nodes.peers.values().map(|peer| peer.call(Call::Figures)).collect();
        let until = tokio::time::Instant::now() + FIGURES_PATIENCE;
        for call in calls {
            // The last figures of a node that does not answer have to do.
            let _ = tokio::time::timeout_at(until, call).await;
        }
    }

    /// Make a call to a queue's home, and block until it returns. `None` means that the queue lives here.
    pub(crate) fn call_home(
        &self,
        cell: &QueueCell,
        call: impl FnOnce(String, String) -> Call,
    ) -> Option<Result<Returned, Refusal>> {
        let peer = self.cluster()?.nodes.load().peer(cell.home?.node);
        Some(
            peer.and_then(|peer| {
                block_on(peer.call(call(cell.host.name().to_string(), cell.name.to_string())))
            }),
        )
    }
}
