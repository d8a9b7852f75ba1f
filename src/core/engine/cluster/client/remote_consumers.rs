//! Consumers of queues on other nodes, which are suspended while their node is unavailable.
//!
//! A suspended consumer stays subscribed as far as its client knows. The connection's task subscribes it again when
//! the node has a link. Consumers that cannot continue in this way have their connection closed instead, so that the
//! client's library reconnects and declares again.

use super::Asked;
use super::context::ClientContext;
use super::visits::Visits;
use crate::cluster::link::handle::{ClientHandle, Recipient};
use crate::cluster::link::mailbox::{Mailbox, Outcome};
use crate::cluster::link::nodes::owner_of;
use crate::model::Place;
use crate::queue::QueueCell;
use crate::runtime::outbox::Outbox;
use crate::session::Connection;
use crate::store::outlives_restart;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::session::{Event, Reply, Request};
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal, SessionId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Milliseconds between two attempts to resume suspended consumers.
const RETRY_INTERVAL: u64 = 250;

/// A connection's consumers on other nodes.
pub(super) struct RemoteConsumers {
    context: Arc<ClientContext>,
    handle: Arc<ClientHandle>,
    state: Mutex<Table>,
    /// Whether the client sets credit as a delivery count, and its adapter can take credit from publishers.
    has_absolute_credit: AtomicBool,
}

#[derive(Default)]
struct Table {
    by_id: BTreeMap<ConsumerId, RemoteConsumer>,
    /// The number of consumers at which those that their queues have cancelled are removed.
    prune_at: usize,
    /// Whether a consumer may be suspended or resuming.
    has_detached: bool,
}

struct RemoteConsumer {
    session: SessionId,
    queue: Arc<QueueCell>,
    owner: Place,
    settings: Box<ConsumerSettings>,
    /// Whether the consumer can be suspended once it was attached.
    can_suspend: bool,
    phase: Phase,
    /// The credit in messages and bytes that the client has granted while the consumer was not attached.
    credit: Option<(Option<u32>, Option<u64>)>,
    /// The delivery count up to which the client has given credit. A drain removes it.
    limit: Option<u32>,
    /// The deliveries before the present subscription, which the owner node does not count.
    earlier_deliveries: u32,
}

enum Phase {
    Attached,
    Suspended {
        retry_at: Time,
    },
    /// The owner node's answer to the new subscription arrives in this mailbox.
    Resuming(Arc<Mailbox>),
}

/// The connections with suspended consumers, and when they are woken next. Rank: leaf.
#[derive(Default)]
pub(crate) struct SuspendedClients(Mutex<(BTreeMap<ConnectionId, Arc<Outbox>>, Time)>);

impl SuspendedClients {
    /// Wakes the connections if that is due. A connection registers again if its consumers stay suspended.
    pub(crate) fn wake_due(&self, now: Time) {
        let mut state = self.0.lock();
        if state.1 <= now {
            let (outboxes, _) =
                std::mem::replace(&mut *state, (BTreeMap::new(), now.after_milliseconds(RETRY_INTERVAL)));
            drop(state);
            outboxes.values().for_each(|outbox| outbox.nudge());
        }
    }
}

impl RemoteConsumers {
    pub(super) fn new(context: &Arc<ClientContext>, handle: &Arc<ClientHandle>) -> RemoteConsumers {
        let (context, handle) = (Arc::clone(context), Arc::clone(handle));
        RemoteConsumers {
            context,
            handle,
            state: Mutex::default(),
            has_absolute_credit: AtomicBool::new(false),
        }
    }

    pub(super) fn set_absolute_credit(&self, is_absolute: bool) {
        self.has_absolute_credit.store(is_absolute, Ordering::Relaxed);
    }

    pub(super) fn has_absolute_credit(&self) -> bool {
        self.has_absolute_credit.load(Ordering::Relaxed)
    }

    pub(super) fn remove(&self, consumer: ConsumerId) {
        self.state.lock().by_id.remove(&consumer);
    }

    pub(super) fn remove_session(&self, session: SessionId) {
        self.state.lock().by_id.retain(|_, consumer| consumer.session != session);
        self.handle.forget_drains(session);
    }

    pub(super) fn clear(&self) {
        *self.state.lock() = Table::default();
    }

    /// Records the consumer of a `Subscribe` request.
    pub(super) fn add(
        &self,
        connection: &mut Connection,
        asked: &Asked,
        (queue, owner): (Arc<QueueCell>, Place),
        is_suspended: bool,
    ) {
        let (session, Request::Subscribe { consumer, settings, .. }) = (asked.session, &asked.request) else {
            return;
        };
        let services = connection.caller().shared_services();
        let transfer_window = connection.next_transfer_window(*consumer);
        connection.subscriptions().add(
            services.queues(),
            (session, *consumer),
            Arc::clone(&queue),
            (Slot::REMOTE, transfer_window),
            settings.clone().into(),
        );
        if !super::outlasts_link(connection.caller(), owner) {
            return;
        }
        let topology = queue.host.topology();
        let stays = topology
            .queue(&queue.name)
            .is_some_and(|it| outlives_restart(it.settings()) && !it.settings().auto_delete);
        // Only the owner node knows how much of the granted credit is left, unless that is a delivery count.
        // It also is the only one that knows the position of a reader in a stream.
        let can_suspend = stays && !queue.is_stream() && (!settings.granted || self.has_absolute_credit());
        let phase = if is_suspended { Phase::Suspended { retry_at: Time(0) } } else { Phase::Attached };
        let consumers = &mut *self.state.lock();
        if consumers.by_id.len() >= consumers.prune_at {
            consumers.by_id.retain(|id, _| connection.subscriptions().get(*id).is_some());
            consumers.prune_at = 2 * consumers.by_id.len() + 1;
        }
        let settings = settings.clone();
        consumers.by_id.insert(
            *consumer,
            RemoteConsumer {
                session,
                queue,
                owner,
                settings,
                can_suspend,
                phase,
                credit: None,
                limit: None,
                earlier_deliveries: 0,
            },
        );
        if is_suspended {
            consumers.has_detached = true;
            connection.caller().outbox().nudge();
        }
    }

    /// Suspends the consumers of a node whose link is lost. Returns false if one of them cannot continue later.
    pub(super) fn suspend(&self, connection: &mut Connection, owner: Place) -> bool {
        let consumers = &mut *self.state.lock();
        consumers.by_id.retain(|id, _| connection.subscriptions().get(*id).is_some());
        let mut can_continue = true;
        for (id, consumer) in consumers.by_id.iter_mut().filter(|(_, consumer)| consumer.owner == owner) {
            self.handle.end_drain(consumer.session, *id);
            can_continue &= consumer.can_suspend || !matches!(consumer.phase, Phase::Attached);
            consumer.phase = Phase::Suspended { retry_at: Time(0) };
            consumers.has_detached = true;
        }
        can_continue
    }

    /// Passes a credit limit to the node of the consumer's queue, or keeps it until that node is back.
    pub(super) fn set_credit(
        &self,
        visits: &Visits,
        connection: &mut Connection,
        (session, id): (SessionId, ConsumerId),
        mut limit: u32,
        drain: bool,
        now: Time,
    ) {
        let Some(owner) = connection.subscriptions().get(id).and_then(|it| owner_of(it.cell())) else {
            return connection.consuming().set_credit((session, id), limit, drain, now);
        };
        if drain {
            self.handle.begin_drain(session, id);
        }
        if let Some(consumer) = self.state.lock().by_id.get_mut(&id) {
            consumer.limit = (!drain).then_some(limit);
            if !matches!(consumer.phase, Phase::Attached) {
                return self.handle.end_drain(session, id);
            }
            limit = limit.wrapping_sub(consumer.earlier_deliveries);
        }
        visits.tell_request(
            connection,
            owner.place,
            session,
            Request::SetCredit { consumer: id, limit, drain },
        );
    }

    /// Executes a request for a consumer that is not attached. Returns false if the request is for the owner node.
    pub(super) fn control_detached(
        &self,
        connection: &mut Connection,
        id: ConsumerId,
        asked: &Asked,
    ) -> bool {
        let consumers = &mut *self.state.lock();
        let Some(consumer) = consumers.by_id.get_mut(&id) else { return false };
        match (&asked.request, &consumer.phase) {
            (Request::Unsubscribe { .. }, phase) => {
                let is_suspended = matches!(phase, Phase::Suspended { .. });
                consumers.by_id.remove(&id);
                if !is_suspended {
                    return false;
                }
                connection.subscriptions().mark_cancelled(id);
            }
            (_, Phase::Attached) => return false,
            (Request::Grant { messages, bytes, .. }, _) => {
                // `None` is unlimited credit.
                let (had_messages, had_bytes) = consumer.credit.unwrap_or((Some(0), Some(0)));
                consumer.credit = Some((
                    had_messages.zip(*messages).map(|(had, more)| had.saturating_add(more)),
                    had_bytes.zip(*bytes).map(|(had, more)| had.saturating_add(more)),
                ));
                return true;
            }
            _ => consumer.credit = None,
        }
        connection.caller().send_later(Event::Reply { session: asked.session, result: Ok(Reply::Done) });
        true
    }

    /// Subscribes suspended consumers again if their node is back, and handles the node's answers.
    pub(super) fn resume(
        &self,
        visits: &Visits,
        is_waiting: &dyn Fn(SessionId) -> bool,
        connection: &mut Connection,
        now: Time,
    ) {
        if !self.state.lock().has_detached || self.handle.is_disconnected() {
            return;
        }
        let mut consumers = std::mem::take(&mut *self.state.lock());
        consumers
            .by_id
            .retain(|id, consumer| self.resume_consumer(visits, is_waiting, connection, *id, consumer, now));
        consumers.has_detached =
            consumers.by_id.values().any(|consumer| !matches!(consumer.phase, Phase::Attached));
        if consumers.has_detached {
            self.context
                .suspended
                .0
                .lock()
                .0
                .insert(connection.id(), Arc::clone(connection.caller().outbox()));
        }
        *self.state.lock() = consumers;
    }

    /// Returns false if the consumer has ended.
    fn resume_consumer(
        &self,
        visits: &Visits,
        is_waiting: &dyn Fn(SessionId) -> bool,
        connection: &mut Connection,
        id: ConsumerId,
        consumer: &mut RemoteConsumer,
        now: Time,
    ) -> bool {
        let (session, owner) = (consumer.session, consumer.owner);
        match &consumer.phase {
            Phase::Attached => {}
            // The session may be waiting for the lost answer to this very subscription.
            Phase::Suspended { retry_at } if now < *retry_at || is_waiting(session) => {}
            Phase::Suspended { .. }
                if connection.caller().services().queues().get(consumer.queue.id()).is_none() =>
            {
                connection.caller().send_later(Event::ConsumerCancelled { session, consumer: id });
                return false;
            }
            Phase::Suspended { .. } if !self.context.cluster.nodes().peers.contains_key(&owner) => {}
            Phase::Suspended { .. } => {
                let (queue, settings) = (consumer.queue.name.to_string(), consumer.settings.clone());
                let mailbox = self.handle.new_mailbox();
                consumer.phase = Phase::Resuming(Arc::clone(&mailbox));
                let request = Request::Subscribe { consumer: id, queue, settings };
                visits.send_request(
                    connection,
                    (owner, session),
                    request,
                    false,
                    Recipient { mailbox, is_direct: false },
                );
            }
            Phase::Resuming(mailbox) => match mailbox.take() {
                None => {}
                Some(Outcome::Answered(Ok(_))) => {
                    if let Some(subscription) = connection.subscriptions().get_mut(id) {
                        subscription.set_slot(mailbox.slot.lock().take().unwrap_or(Slot::REMOTE));
                    }
                    consumer.phase = Phase::Attached;
                    if consumer.settings.granted {
                        consumer.earlier_deliveries = connection.delivery_count(id);
                    }
                    if let Some(limit) = consumer.limit.map(|it| it.wrapping_sub(consumer.earlier_deliveries))
                    {
                        let request = Request::SetCredit { consumer: id, limit, drain: false };
                        visits.tell_request(connection, owner, session, request);
                    }
                    if let Some((messages, bytes)) = consumer.credit.take() {
                        visits.tell_request(
                            connection,
                            owner,
                            session,
                            Request::Grant { consumer: id, messages, bytes },
                        );
                    }
                }
                // Another consumer may have become exclusive. The client gets that refusal when it has reconnected.
                Some(Outcome::Answered(Err(refusal)))
                    if !refusal.is_outage() && !matches!(refusal, Refusal::NotFound(..)) =>
                {
                    self.handle.disconnect(&refusal);
                }
                // The node is lost again, or the queue is about to leave the cluster metadata.
                Some(_) => {
                    consumer.phase = Phase::Suspended { retry_at: now.after_milliseconds(RETRY_INTERVAL) }
                }
            },
        }
        true
    }
}
