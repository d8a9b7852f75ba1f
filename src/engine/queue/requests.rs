//! Requests about queues: declare, delete, and get one message.

use crate::queue::cell::LockedQueue;
use crate::queue::deletion::DeleteIf;
use crate::runtime::counters::Counter;
use crate::runtime::events::Disposition;
use crate::session::Connection;
use crate::session::requests::Answer;
use crate::store::paging::ReadRequest;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::queue::Got;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::Reply;
use fairlead_kernel::settings::{QueueKind, QueueSettings};
use fairlead_kernel::topology::{QueueDecision, Topology};
use fairlead_kernel::{ConnectionId, QueueId, Refusal, SessionId, Time};
use std::sync::{Arc, Once};

/// How often a declaration is tried again because its queue is being deleted. Each time, that is another
/// deletion.
const DECLARE_ATTEMPTS: usize = 16;

/// A queue that somebody wants to declare.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueRequest<'a> {
    /// The settings for a new queue.
    pub(crate) settings: &'a QueueSettings,
    /// Whether an existing queue will do, whatever its flags and arguments are.
    pub(crate) lenient: bool,
}

impl QueueRequest<'_> {
    pub(crate) fn decide(
        this: Option<Self>,
        topology: &Topology,
        name: &str,
        (connection, id): (ConnectionId, QueueId),
    ) -> Result<QueueDecision, Refusal> {
        match this {
            Some(QueueRequest { settings, lenient: true }) => {
                topology.decide_ensure_queue(name, settings, connection, id)
            }
            Some(QueueRequest { settings, lenient: false }) => {
                topology.decide_declare_queue(name, Some(settings), connection, id)
            }
            None => topology.decide_declare_queue(name, None, connection, id),
        }
    }
}

impl Connection {
    /// Declare a queue, or find one that is the same, unless another session owns it. Without settings, only
    /// look whether it exists.
    pub(crate) fn declare_for_session(
        &mut self,
        session: SessionId,
        name: &str,
        settings: Option<&QueueSettings>,
        now: Time,
    ) -> Answer {
        let request = settings.map(|settings| QueueRequest { settings, lenient: false });
        let (reply, disposition) = self.declare_queue(name, request, now)?;
        if let Err(refusal @ Refusal::Locked(_)) = self.queue_for_session(session, name) {
            return Err(refusal);
        }
        if let Some(settings) = settings {
            self.emit_queue_declared(name, settings.exclusive.is_some(), disposition);
        }
        Ok(reply)
    }

    pub(crate) fn declare_queue(
        &mut self,
        name: &str,
        request: Option<QueueRequest<'_>>,
        now: Time,
    ) -> Result<(Reply, Disposition), Refusal> {
        for _ in 0..DECLARE_ATTEMPTS {
            if let Some(declared) = self.try_declare_queue(name, request, now)? {
                return Ok(declared);
            }
            // The queue is being deleted. Whoever does it holds the right to change the topology until it is done.
            drop(self.opened_host()?.change());
            if let Some(client) = &self.client {
                return Err(client.overtaken());
            }
        }
        Err(Refusal::NotFound(Resource::Queue, name.to_owned()))
    }

    /// Try to declare a queue. Returns `None` if it exists and is being deleted.
    pub(crate) fn try_declare_queue(
        &mut self,
        name: &str,
        request: Option<QueueRequest<'_>>,
        now: Time,
    ) -> Result<Option<(Reply, Disposition)>, Refusal> {
        let host = Arc::clone(self.opened_host()?);
        let typed = request.and_then(|it| {
            self.broker.metadata().with_default_type(host.name(), &host.topology(), name, it.settings)
        });
        let request =
            request.map(|it| QueueRequest { settings: typed.as_ref().unwrap_or(it.settings), ..it });
        let Some(id) = self.find_or_create_queue(&host, name, request, now)? else {
            request.inspect(|it| {
                self.broker.setting_warnings().of_queue((host.name(), name), it.settings, it.lenient, now)
            });
            if request.is_some_and(|request| request.settings.kind == QueueKind::Quorum) {
                warn_of_single_replica(name);
            }
            let reply = Reply::Queue { name: name.to_owned(), messages: 0, consumers: 0 };
            return Ok(Some((reply, Disposition::Created)));
        };
        let Some(cell) = self.broker.queues().get(id) else { return Ok(None) };
        let found = self.enter(&cell, now, |q| {
            let counts = (q.queue.ready().messages, q.queue.consumers() as u32);
            q.queue.touch(now).map(|()| counts)
        });
        let reply = |(messages, consumers)| {
            (Reply::Queue { name: name.to_owned(), messages, consumers }, Disposition::Existing)
        };
        Ok(found.ok().map(reply))
    }

    /// The id of the queue if it exists; `None` if it was created now.
    fn find_or_create_queue(
        &mut self,
        host: &Arc<VirtualHost>,
        name: &str,
        request: Option<QueueRequest<'_>>,
        now: Time,
    ) -> Result<Option<QueueId>, Refusal> {
        let (broker, mut found) = (&self.broker, None);
        let mut decide = |topology: &Topology, id| {
            let decision = QueueRequest::decide(request, topology, name, (self.id, id))?;
            if let QueueDecision::Existing(id) = decision {
                found = Some(id);
            }
            broker.metadata().commands_within_limit(host, topology, decision)
        };
        if let Some(client) = &self.client {
            client.decide(host, |topology| decide(topology, broker.queues().registry().next_id()))?;
            return Ok(found);
        }
        // Most declarations find their queue, and need no lock.
        if decide(&host.topology(), QueueId(0))?.is_empty() {
            return Ok(found);
        }
        let mut change = host.change_unless_deleted()?;
        let commands = decide(&change.current, broker.queues().registry().next_id())?;
        if commands.is_empty() {
            return Ok(found);
        }
        change.prepare(commands);
        let cell = broker.queues().create_cell(host, &change.current, name, now);
        change.publish();
        drop(change);
        if request.is_some_and(|request| request.settings.exclusive.is_some()) {
            if self.exclusive.len() == self.exclusive.capacity() {
                // Drop queues that were deleted without this connection before the list grows.
                self.exclusive.retain(|cell| broker.queues().get(cell.id()).is_some());
            }
            self.exclusive.extend(cell);
        }
        Ok(None)
    }

    pub(crate) fn delete_queue(
        &mut self,
        session: SessionId,
        name: &str,
        conditions: DeleteIf,
        now: Time,
    ) -> Answer {
        let topology = arc_swap::Guard::into_inner(self.opened_host()?.topology());
        if topology.decide_delete_queue(name, self.id)?.is_none() {
            return Ok(Reply::Removed { messages: 0 });
        }
        let cell = self.queue_for_session(session, name)?;
        let messages = self.broker.queues().delete_cell(&cell, conditions, self.actor(), now)?;
        self.exclusive.retain(|other| other.id() != cell.id());
        Ok(Reply::Removed { messages })
    }

    /// Get one message. Returns true if it is in the outbox, and false if the queue is empty.
    pub(crate) fn get(
        &mut self,
        session: SessionId,
        name: &str,
        acknowledge: bool,
        now: Time,
    ) -> Result<bool, Refusal> {
        let cell = self.queue_for_session(session, name)?;
        loop {
            let mut read_request = None;
            let got = self.enter(&cell, now, |q| {
                let got = q.queue.get(session, acknowledge, &mut q.turn);
                match got {
                    // Nobody need be woken: the outbox belongs to the task that runs this.
                    Ok(Got::Found) => drop(self.outbox().deliver(&mut q.turn.effects.got)),
                    Ok(Got::Waiting) => read_request = next_read_request(q),
                    Ok(Got::Empty) | Err(_) => {}
                }
                got
            });
            match got {
                Ok(Got::Found) => {
                    self.broker.counters().add(Counter::Got, 1);
                    return Ok(true);
                }
                Ok(Got::Empty) => {
                    self.broker.counters().add(Counter::GotEmpty, 1);
                    return Ok(false);
                }
                // Expired messages are in the way, of which each step removes some. Or the message is on disk
                // only: the client waits for it in any case, so it is read here.
                Ok(Got::Waiting) => {
                    if let (Some(store), Some(read_request)) = (self.broker.store(), read_request) {
                        self.broker.pager().read_for_queue(store, &cell, &read_request, now);
                    }
                }
                Err(_gone) => return Err(Refusal::NotFound(Resource::Queue, name.to_owned())),
            }
        }
    }
}

/// What has to be read from disk for the next Get, whether it has been asked for already or not.
fn next_read_request(q: &mut LockedQueue<'_>) -> Option<ReadRequest> {
    let mut fetches = std::mem::take(&mut q.turn.effects.fetches);
    if fetches.is_empty() {
        fetches.extend(q.queue.next_fetch());
    }
    match fetches.is_empty() {
        false => Some(ReadRequest::Messages(fetches)),
        true => q.queue.next_page().map(ReadRequest::Page),
    }
}

/// Warn once a process that a quorum queue has one replica: whoever declares one may count on more.
fn warn_of_single_replica(queue: &str) {
    static TOLD: Once = Once::new();
    TOLD.call_once(|| {
        tracing::warn!(
            queue,
            "a quorum queue has one replica, on this broker: replication is not supported yet"
        );
    });
}
