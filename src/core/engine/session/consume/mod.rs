//! Consuming: subscriptions, credit, settlements and single gets.

pub(crate) mod get;
pub(crate) mod held_requeues;
pub(crate) mod leaving;
pub(crate) mod settle;
pub(crate) mod subscriptions;

use crate::queue::{LockedQueue, QueueCell, REPLY_BYTES, REPLY_PREFIX, SessionWindow};
use crate::runtime::events::BrokerEvent;
use crate::session::caller::Caller;
use crate::session::consume::subscriptions::Subscriptions;
use crate::session::requests::Answer;
use crate::session::table::SessionTable;
use fairlead_arguments::compatibility::Place;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::queue::{Attachment, QueueError};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::selector::Selector;
use fairlead_kernel::session::{Event, Reply, Unsettled};
use fairlead_kernel::settings::{ConsumerSettings, Limits};
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{ConsumerId, Refusal, Sequence, SessionId, Time};
use std::sync::Arc;
use subscriptions::Consumer;

/// Executes the requests that add, cancel and control the consumers of one connection.
pub(crate) struct Consuming<'a> {
    pub(super) caller: &'a Caller,
    pub(super) sessions: &'a mut SessionTable,
    pub(super) subscriptions: &'a mut Subscriptions,
}

impl Consuming<'_> {
    pub(super) fn subscribe(
        &mut self,
        (session, id): (SessionId, ConsumerId),
        queue: &str,
        settings: ConsumerSettings,
        now: Time,
    ) -> Answer {
        let caller = self.caller;
        let cell =
            if settings.browse { caller.queue(queue)? } else { caller.queue_for_session(session, queue)? };
        cell.check_use(QueueUse::Ordinary)?;
        let (warnings, vhost) = (caller.services.hosts().setting_warnings(), cell.host.name());
        warnings.check(
            (vhost, queue),
            Place::ConsumerArgument,
            settings
                .arguments
                .iter()
                .map(|(name, _)| name)
                .filter(|name| *name != fairlead_kernel::settings::KEY_RANGE),
            now,
        );
        if let Some(hint) = settings.selector.as_ref().and_then(Selector::hint) {
            warnings.log((vhost, queue), &hint, now);
        }
        let settings = self.attach((session, id), Arc::clone(&cell), settings, now)?;
        let (vhost, queue) = (Arc::clone(vhost), Arc::clone(&cell.name));
        caller.services.runtime().emit(|| BrokerEvent::Subscribed {
            actor: caller.own_actor(),
            vhost,
            queue,
            settings,
        });
        // The client's node has to tell a new leader where a reader of a stream has started.
        let reader = self.subscriptions.get(id).filter(|_| caller.role.group().is_some());
        let start = reader.and_then(|reader| cell.with_log(|queue, _| queue.reader_start(reader.slot)));
        Ok(start.map_or(Reply::Done, Reply::Reading))
    }

    /// Attaches a consumer to a local queue, and returns its shared settings.
    pub(crate) fn attach(
        &mut self,
        (session, id): (SessionId, ConsumerId),
        cell: Arc<QueueCell>,
        settings: ConsumerSettings,
        now: Time,
    ) -> Result<Arc<ConsumerSettings>, Refusal> {
        let (caller, settings) = (self.caller, Arc::new(settings));
        let window = self.sessions.open(session).window.as_ref().map(|(window, _)| Arc::clone(window));
        let transfer_window = self.subscriptions.next_transfer_window(caller, id);
        let mut attachment = Attachment {
            connection: caller.id,
            session,
            consumer: id,
            settings: &settings,
            transfer_window,
            shared_window: window.is_some(),
            owns_queue: cell.is_owned(),
            needs_receipts: caller.role.is_forwarded() && caller.services.runtime().has_format_17(),
        };
        let attached = caller.services.queues().step(&cell, now, |q| {
            // A shutdown has stopped the queue's consumers, or is waiting for this lock to do so.
            if caller.services.connections().is_draining() {
                attachment.transfer_window = 0;
            }
            if window.is_some() {
                q.turn.windows.set(caller.id, session, window);
            }
            if settings.origin_ids {
                q.queue.name_generation(caller.services.clock().new_generation(), &mut q.turn)?;
            }
            q.queue.attach(&attachment, &mut q.turn).inspect(|slot| q.link(*slot, caller.outbox()))
        });
        let slot = attached.map_err(|error| match error {
            QueueError::Refused(refusal) => refusal,
            QueueError::QueueGone(_) => Refusal::NotFound(Resource::Queue, cell.name.to_string()),
        })?;
        self.subscriptions.add(
            caller.services.queues(),
            (session, id),
            cell,
            (slot, transfer_window),
            Arc::clone(&settings),
        );
        Ok(settings)
    }

    /// Creates a direct reply-to address with its consumer.
    pub(super) fn subscribe_replies(
        &mut self,
        (session, id): (SessionId, ConsumerId),
        token: &str,
        tag: String,
        now: Time,
    ) -> Answer {
        let (queues, host) = (self.caller.services.queues(), Arc::clone(self.caller.opened_host()?));
        let limits = Limits { max_bytes: Some(REPLY_BYTES), ..Limits::default() };
        let cell = queues.create_private(host, format!("{REPLY_PREFIX}{token}").into(), &limits, now);
        self.attach(
            (session, id),
            Arc::clone(&cell),
            ConsumerSettings { tag, ..ConsumerSettings::default() },
            now,
        )?;
        queues.add_reply_address(token, cell);
        self.sessions.open(session).reply_tokens.insert(id, token.into());
        Ok(Reply::Done)
    }

    /// Detaches a consumer from its queue. It stays in the list until its last delivery is sent.
    pub(crate) fn unsubscribe(&mut self, id: ConsumerId, now: Time) {
        let Some(consumer) = self.subscriptions.get(id) else { return };
        let (caller, queues) = (self.caller, self.caller.services.queues());
        let session = consumer.session;
        let has_window = self.sessions.get(session).is_some_and(|session| session.window.is_some());
        let is_last = !has_window
            || self
                .subscriptions
                .of_session(session)
                .all(|other| other.id == id || !Arc::ptr_eq(&other.cell, &consumer.cell));
        queues.step(&consumer.cell, now, |q| {
            // A deleted queue has already detached the consumer.
            let _ = q.queue.detach(consumer.slot, &mut q.turn);
            q.unlink(consumer.slot);
            if is_last {
                q.turn.windows.set(caller.id, session, None);
            }
        });
        consumer.emit_unsubscribed(caller);
        self.subscriptions.mark_cancelled(id);
        if let Some(token) =
            self.sessions.get_mut(session).and_then(|session| session.reply_tokens.remove(&id))
        {
            queues.remove_reply_address(&token, now);
        }
    }

    /// Sets the window that a session's consumers share. A new window is returned without capacity: every
    /// delivery must count against it before the caller can add the capacity that is left.
    pub(super) fn set_window(
        &mut self,
        id: SessionId,
        size: Option<u32>,
        now: Time,
    ) -> Option<(Arc<SessionWindow>, u32)> {
        let session = self.sessions.open(id);
        let before = session.window.take();
        session.window = size.map(|size| match &before {
            Some((window, old)) => {
                window.grow(i64::from(size) - i64::from(*old));
                (Arc::clone(window), size)
            }
            None => (Arc::new(SessionWindow::new(0)), size),
        });
        let window = session.window.clone();
        for consumer in self.subscriptions.of_session(id) {
            self.caller.services.queues().step(&consumer.cell, now, |q| {
                q.turn.windows.set(self.caller.id, id, window.as_ref().map(|(window, _)| Arc::clone(window)));
                // A deleted queue has no consumers.
                let _ = q.queue.set_shared_window(consumer.slot, window.is_some(), &mut q.turn);
            });
        }
        window.filter(|_| before.is_none())
    }

    /// Runs a step on the queue of a consumer. Returns `None` if the consumer or the queue no longer exists.
    fn step<R, E>(
        &self,
        id: ConsumerId,
        now: Time,
        step: impl FnOnce(&mut LockedQueue<'_>, Slot) -> Result<R, E>,
    ) -> Option<R> {
        let consumer = self.subscriptions.get(id)?;
        self.caller.services.queues().step(&consumer.cell, now, |q| step(q, consumer.slot)).ok()
    }

    pub(crate) fn grant(&self, id: ConsumerId, credit: (Option<u32>, Option<u64>), now: Time) {
        if self.subscriptions.get(id).is_some_and(|consumer| !consumer.cancelled) {
            self.step(id, now, |q, slot| q.queue.give_credit(slot, credit, &mut q.turn));
        }
    }

    /// Sets the delivery count at which a consumer stops. The queue reports the end of a drain.
    pub(crate) fn set_credit(
        &self,
        (session, id): (SessionId, ConsumerId),
        limit: u32,
        drain: bool,
        now: Time,
    ) {
        let is_attached = self.subscriptions.get(id).is_some_and(|consumer| !consumer.cancelled)
            && self.step(id, now, |q, slot| q.queue.set_credit(slot, limit, drain, &mut q.turn)).is_some();
        if drain && !is_attached {
            self.caller.send_later(Event::Drained { session, consumer: id });
        }
    }

    pub(super) fn take_credit(&self, id: ConsumerId, now: Time) {
        self.step(id, now, |q, slot| q.queue.take_credit(slot));
    }

    /// Removes a consumer's credit after it has received the available messages. Returns false if the queue
    /// sends the reply later.
    pub(super) fn flush(&self, id: ConsumerId, now: Time) -> bool {
        self.step(id, now, |q, slot| q.queue.flush(slot, &mut q.turn)).unwrap_or(true)
    }

    /// Takes over deliveries that an earlier leader of their queue has made to one consumer, or to gets.
    /// Returns those that somebody else holds.
    pub(crate) fn reclaim(
        &mut self,
        (session, id): (SessionId, Option<ConsumerId>),
        cell: &Arc<QueueCell>,
        deliveries: &[Sequence],
        now: Time,
    ) -> Vec<Sequence> {
        let (queues, slot) =
            (self.caller.services.queues(), id.and_then(|id| self.subscriptions.get(id)).map(Consumer::slot));
        let refused = match queues.pager() {
            Some(pager) => pager.reclaim(cell, slot, deliveries, now),
            None => queues.step(cell, now, |q| q.queue.reclaim(slot, deliveries)),
        };
        if id.is_some() {
            let (session, held) = (self.sessions.open(session), deliveries.len() - refused.len());
            session.unsettled += held as u64;
            session
                .window
                .iter()
                .for_each(|(window, _)| window.grow(-i64::try_from(held).unwrap_or(i64::MAX)));
        }
        refused
    }

    /// Acquires the browsed messages that are still available.
    pub(crate) fn acquire(&self, deliveries: &[Unsettled], now: Time) -> Reply {
        let queues = self.caller.services.queues();
        let mut sequences = Vec::with_capacity(deliveries.len());
        for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
            let asked: Vec<Sequence> = of_queue.iter().map(|delivery| delivery.sequence).collect();
            let cell = self.subscriptions.queue_of(self.caller.registry(), &of_queue[0]);
            let acquired = cell.and_then(|cell| match queues.pager() {
                // A search, unlike a browsing consumer, leaves the messages that it finds on disk.
                Some(pager) if of_queue[0].consumer.is_none() => {
                    pager.with_loaded(&cell, &asked, now, |q| q.queue.acquire(&asked)).ok()
                }
                _ => queues.step(&cell, now, |q| q.queue.acquire(&asked)).ok(),
            });
            let mut acquired = acquired.unwrap_or_default().into_iter().peekable();
            // The reply keeps the order of the request. The highest bit marks a browser's sequence.
            sequences
                .extend(asked.iter().map(|asked| acquired.next_if(|given| asked.0 << 1 == given.0 << 1)));
        }
        Reply::Acquired { sequences }
    }
}
