//! Operator requests for queues on another node, and the statistics of those queues.

use crate::cluster::backup::participant::{BackupProgress, BackupStep};
use crate::cluster::link::peer::Peer;
use crate::cluster::moving::copy::CopyStep;
use crate::cluster::wire::Record;
use crate::cluster::wire::statistics::Statistics;
use crate::cluster::wire::step::{Step, StepAnswer};
use crate::management::LocalOperations;
use crate::management::clients::{ClientQuery, Clients};
use crate::management::details::GroupDetails;
use crate::management::operations::{Operated, Operation};
use crate::management::search::{Discard, Found, Search};
use crate::runtime::BoxFuture;
use crate::services::Services;
use fairlead_kernel::{QueueId, Refusal, Time};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Milliseconds after which figures that have changed are sent unasked.
const FIGURES_EVERY: u64 = 2000;
/// Milliseconds after which all statistics are sent again. The receiver may have had no proxy for them yet, or may
/// have replaced them with a former leader's.
const ALL_STATISTICS_EVERY: u64 = 20_000;

/// A request, with the virtual host and the name of its queue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Figures,
    Groups(String, String),
    Operate(String, String, Operation),
    /// Cluster format 9.
    Transaction(Step),
    /// Does nothing, so a group answers when the earlier records are committed. Cluster format 9.
    Barrier,
    /// Cluster format 9.
    Clients(ClientQuery),
    /// A step of the backup with this number. Cluster format 9.
    Backup(u64, BackupStep),
    /// Commands for the copy of a queue that moves into a group. Cluster format 9.
    Copy(Box<CopyStep>),
    /// Succeeds if the receiver has sent all its work for this closing queue. Cluster format 9.
    Flush(QueueId),
    /// Cluster format 9.
    Search(Box<Search>),
    /// Cluster format 9.
    Discard(Box<Discard>),
}

/// The result of a call.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Returned {
    pub(crate) messages: u64,
    pub(crate) groups: Option<GroupDetails>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) transaction: Option<StepAnswer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) clients: Option<Box<Clients>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<Box<Result<BackupProgress, String>>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) found: Option<Box<Found>>,
}

impl Returned {
    pub(crate) fn of_step(transaction: Option<StepAnswer>) -> Returned {
        Returned { transaction, ..Returned::default() }
    }
}

/// Operations whose results wait for the disk, with the numbers of their calls.
#[derive(Default)]
pub(crate) struct PendingReturns {
    operations: Vec<(u64, Operated)>,
    searches: Vec<(u64, BoxFuture<'static, Result<Found, Refusal>>)>,
}

impl PendingReturns {
    pub(crate) fn call(&mut self, services: &Arc<Services>, peer: &Peer, number: u64, call: Call) {
        let result = match call {
            Call::Figures => {
                peer.send_figures(services);
                Ok(Returned::default())
            }
            Call::Groups(host, queue) => Ok(Returned {
                groups: LocalOperations(services).groups(&host, &queue),
                ..Returned::default()
            }),
            Call::Operate(host, queue, operation) => {
                match LocalOperations(services).operate(&host, &queue, &operation) {
                    Ok(operated) => return self.add(peer, number, operated),
                    Err(refusal) => Err(refusal),
                }
            }
            Call::Search(search) => {
                self.searches.push((number, Box::pin(search.run(Arc::clone(services)))));
                peer.wake_with(|_| ());
                return;
            }
            Call::Discard(discard) => match discard.run(services) {
                Ok(operated) => return self.add(peer, number, operated),
                Err(refusal) => Err(refusal),
            },
            Call::Barrier => Ok(Returned::default()),
            Call::Clients(query) => {
                Ok(Returned { clients: Some(Box::new(query.answer(services))), ..Returned::default() })
            }
            // `Serving` executes these.
            Call::Transaction(_) | Call::Backup(..) | Call::Copy(_) | Call::Flush(_) => return,
        };
        peer.send(Record::Return(number, result));
    }

    pub(crate) fn add(&mut self, peer: &Peer, number: u64, result: Operated) {
        self.operations.push((number, result));
        peer.wake_with(|_| ());
    }

    pub(crate) fn poll(&mut self, peer: &Peer, context: &mut Context<'_>) {
        self.searches.retain_mut(|(number, search)| {
            let Poll::Ready(result) = search.as_mut().poll(context) else { return true };
            let result = result.map(|found| Returned { found: Some(Box::new(found)), ..Returned::default() });
            peer.send(Record::Return(*number, result));
            false
        });
        self.operations.retain_mut(|(number, operated)| {
            let Poll::Ready(result) = operated.poll_on_disk(context) else { return true };
            let result = result.map(|messages| Returned { messages, ..Returned::default() });
            peer.send(Record::Return(*number, result.map_err(|_| Refusal::ShuttingDown)));
            false
        });
    }
}

/// What a peer knows of this node's queues.
#[derive(Debug, Default)]
pub(crate) struct SentFigures {
    /// The version of each queue's figures.
    versions: HashMap<QueueId, u64>,
    next: Time,
    /// When the versions are forgotten.
    next_of_all: Time,
    /// When the queues were last examined.
    examined: Time,
}

impl Peer {
    pub(crate) fn run_due(&self, services: &Services, now: Time) {
        // The link's task gives credit that it has kept during an alarm.
        self.wake_with(|_| ());
        let mut sent = self.figures.lock();
        if sent.next <= now {
            sent.next = now.after_milliseconds(FIGURES_EVERY);
            let sends_all = sent.next_of_all <= now;
            if sends_all {
                sent.next_of_all = now.after_milliseconds(ALL_STATISTICS_EVERY);
                sent.versions.clear();
            }
            let may_have_changed = sends_all || services.queues().may_have_changed_since(sent.examined);
            drop(sent);
            self.with(|state| state.frames.rest());
            if may_have_changed {
                self.send_figures(services);
            }
        }
    }

    fn send_figures(&self, services: &Services) {
        let mut sent = self.figures.lock();
        sent.examined = services.clock().now();
        sent.next = sent.examined.after_milliseconds(FIGURES_EVERY);
        let queues = services.queues().load();
        // Only present queues are kept, because a queue that this node leads again has a new cell with new versions.
        let (before, mut changed) = (std::mem::take(&mut sent.versions), Vec::new());
        let led = services.queues().led().load();
        for cell in queues.values().filter(|cell| cell.is_local()).chain(led.values()) {
            let version = cell.figures.version();
            sent.versions.insert(cell.id(), version);
            if before.get(&cell.id()) != Some(&version) {
                changed.push((cell.id(), Statistics::of(&cell.figures)));
            }
        }

        changed.sort_unstable_by_key(|(id, _)| *id);
        self.send(Record::Figures(
            changed,
            Box::new(services.queues().deleted_queue_traffic().deleted_traffic()),
        ));
    }
}

pub(crate) fn take_figures(services: &Services, figures: &[(QueueId, Statistics)]) {
    let queues = services.queues().load();
    for (id, values) in figures {
        queues.get(id).filter(|cell| !cell.is_local()).inspect(|cell| values.store_in(&cell.figures));
    }
}

/// Copies the statistics of the queues that this node leads to their proxies on this node.
pub(crate) fn copy_led_figures(services: &Services) {
    let proxies = services.queues().load();
    for cell in services.queues().led().load().values() {
        proxies.get(&cell.id()).inspect(|proxy| Statistics::of(&cell.figures).store_in(&proxy.figures));
    }
}
