//! Subscriptions: adding and cancelling consumers, direct reply-to addresses, and the window that a session's
//! consumers share.

use crate::queue::cell::QueueCell;
use crate::queue::consumers::reply_to::REPLY_BYTES;
use crate::queue::consumers::session_window::SessionWindow;
use crate::session::requests::Answer;
use crate::session::{Connection, Consumer};
use crate::store::queue_log::Log;
use fairlead_arguments::compatibility::Place;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::queue::{Attachment, Queue, QueueError};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::Reply;
use fairlead_kernel::settings::{ConsumerSettings, Limits, QueueSettings};
use fairlead_kernel::{ConsumerId, Refusal, SessionId, Time};
use std::sync::Arc;

/// Bytes that one connection's deliveries may take in its outbox, divided among its consumers.
const TRANSFER_BYTES: usize = 4 << 20;
/// The least and the most that one consumer gets. The upper bound holds what a read of 256 KiB brings, and is
/// granted again in halves: with 256 KiB, each read's messages went out in two writes and waited in the queue
/// between them.
const TRANSFER_LEAST: usize = 16 << 10;
const TRANSFER_MOST: usize = 384 << 10;

impl Connection {
    pub(crate) fn subscribe(
        &mut self,
        session: SessionId,
        consumer: ConsumerId,
        queue: &str,
        settings: ConsumerSettings,
        now: Time,
    ) -> Answer {
        let cell = if settings.browse { self.queue(queue)? } else { self.queue_for_session(session, queue)? };
        let names = settings.arguments.iter().map(|(name, _)| name);
        self.broker.setting_warnings().check((cell.host.name(), queue), Place::ConsumerArgument, names, now);
        if let Some(hint) = settings.selector.as_ref().and_then(fairlead_kernel::selector::Selector::hint) {
            self.broker.setting_warnings().log((cell.host.name(), queue), &hint, now);
        }
        self.attach(session, consumer, cell, settings, now)?;
        if let Some(consumer) = self.consumer(consumer) {
            self.emit_subscribed(consumer);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn attach(
        &mut self,
        session: SessionId,
        id: ConsumerId,
        cell: Arc<QueueCell>,
        settings: ConsumerSettings,
        now: Time,
    ) -> Result<(), Refusal> {
        let window = self.session(session).window.as_ref().map(|(window, _)| Arc::clone(window));
        let settings = Arc::new(settings);
        let mut attachment = Attachment {
            connection: self.id,
            session,
            consumer: id,
            settings: &settings,
            transfer_window: self.next_transfer_window(),
            shared_window: window.is_some(),
        };
        let slot = self.enter(&cell, now, |q| {
            // A stop has closed the queue's consumers already, or is about to: it waits for this lock.
            if self.broker.is_draining() {
                attachment.transfer_window = 0;
            }
            if let Some(window) = window {
                q.turn.windows.set(attachment.connection, session, Some(window));
            }
            let slot = q.queue.attach(&attachment, &mut q.turn)?;
            q.link(slot, &self.entry.outbox);
            Ok::<_, QueueError>(slot)
        });
        let slot = slot.map_err(|denial| match denial {
            QueueError::Refused(refusal) => refusal,
            QueueError::QueueGone(_) => Refusal::NotFound(Resource::Queue, cell.name.to_string()),
        })?;
        self.add_consumer((session, id), cell, slot, settings);
        Ok(())
    }

    fn next_transfer_window(&self) -> u32 {
        (TRANSFER_BYTES / (self.consumers.len() + 1)).clamp(TRANSFER_LEAST, TRANSFER_MOST) as u32
    }

    pub(crate) fn add_consumer(
        &mut self,
        (session, id): (SessionId, ConsumerId),
        cell: Arc<QueueCell>,
        slot: Slot,
        settings: Arc<ConsumerSettings>,
    ) {
        let consumer = Consumer {
            id,
            session,
            cell,
            slot,
            settings,
            transfer_window: self.next_transfer_window(),
            owed: 0,
            cancelled: false,
            delivered: Arc::default(),
        };
        let at = self.consumers.partition_point(|other| other.id < id);
        self.consumers.insert(at, consumer);
    }

    pub(crate) fn subscribe_replies(
        &mut self,
        session: SessionId,
        consumer: ConsumerId,
        token: &str,
        tag: String,
        now: Time,
    ) -> Answer {
        let host = Arc::clone(self.opened_host()?);
        let limits = Limits { max_bytes: Some(REPLY_BYTES), ..Limits::default() };
        let name: Arc<str> = format!("{}{token}", crate::queue::consumers::reply_to::REPLY_PREFIX).into();
        let (id, settings) = (self.broker.queues().registry().next_id(), QueueSettings::default());
        let queue = Queue::new(id, name, &settings, &limits, *self.broker.readers(), now);
        let cell = Arc::new(QueueCell::new(queue, Log::Memory, host));
        let settings = ConsumerSettings { tag, ..ConsumerSettings::default() };
        self.attach(session, consumer, Arc::clone(&cell), settings, now)?;
        self.broker.replies().insert(token, cell);
        self.broker.cluster().into_iter().for_each(|cluster| cluster.propose_reply_address(token, Some(id)));
        self.session(session).reply_token = Some(token.into());
        Ok(Reply::Done)
    }

    pub(crate) fn unsubscribe(&mut self, id: ConsumerId, now: Time) {
        let Ok(at) = self.consumers.binary_search_by_key(&id, |consumer| consumer.id) else { return };
        self.detach(&self.consumers[at], now);
        self.emit_unsubscribed(&self.consumers[at]);
        self.mark_cancelled(id);
        let consumer = &self.consumers[at];
        let (session, cell) = (consumer.session, consumer.cell.id());
        self.drop_reply_address(session, now, |address| address.id() == cell);
    }

    /// Have a consumer forgotten with its session's next reply.
    pub(crate) fn mark_cancelled(&mut self, id: ConsumerId) {
        if let Ok(at) = self.consumers.binary_search_by_key(&id, |consumer| consumer.id) {
            self.consumers[at].cancelled = true;
            self.some_cancelled = true;
        }
    }

    /// Remove the session's reply address, if `is` says that it is the one.
    fn drop_reply_address(&mut self, session: SessionId, now: Time, is: impl Fn(&QueueCell) -> bool) {
        let Ok(at) = self.sessions.binary_search_by_key(&session, |session| session.id) else { return };
        let session = &mut self.sessions[at];
        if let Some(token) = &session.reply_token
            && self.broker.replies().get(token).is_some_and(|cell| is(&cell))
        {
            let token = session.reply_token.take();
            self.remove_reply_address(token.as_deref(), now);
        }
    }

    /// Remove a reply address and its queue. Replies that still wait are dropped, and later ones find no
    /// queue.
    pub(crate) fn remove_reply_address(&self, token: Option<&str>, now: Time) {
        if let Some(token) = token
            && let Some(cell) = self.broker.replies().remove(token)
        {
            self.broker.cluster().into_iter().for_each(|cluster| cluster.propose_reply_address(token, None));
            self.enter(&cell, now, |q| {
                // This cannot fail: there are no conditions, and it happens only once.
                let _ = q.queue.delete(false, false, &mut q.turn);
            });
            self.broker.runtime().janitor().remove(cell.id(), &cell.deadline);
        }
    }

    pub(crate) fn set_session_window(&mut self, id: SessionId, size: Option<u32>, now: Time) {
        let session = self.session(id);
        let before = session.window.take();
        session.window = size.map(|size| match &before {
            Some((window, old)) => {
                window.grow(i64::from(size) - i64::from(*old));
                (Arc::clone(window), size)
            }
            // The window has no places until every delivery counts against it. Then those under way can be
            // counted.
            None => (Arc::new(SessionWindow::new(0)), size),
        });
        let window = session.window.clone();
        let connection = self.id;
        for consumer in self.consumers.iter().filter(|consumer| consumer.session == id) {
            self.enter(&consumer.cell, now, |q| {
                q.turn.windows.set(connection, id, window.as_ref().map(|(window, _)| Arc::clone(window)));
                // If the queue is gone, the consumer has no window any more.
                let _ = q.queue.set_shared_window(consumer.slot, window.is_some(), &mut q.turn);
            });
        }
        if let (None, Some((window, size))) = (before, window) {
            let held = self.held_by_consumers(id);
            window.grow(i64::from(size) - i64::try_from(held).unwrap_or(i64::MAX));
            self.window_opened(id, now);
        }
    }

    /// The number of unsettled deliveries of a session's consumers, including those that its adapter has not
    /// seen yet.
    fn held_by_consumers(&mut self, id: SessionId) -> u64 {
        self.count_all_walked();
        let under_way = self.waiting(|session| session == id);
        let of_consumers = under_way.iter().filter(|delivery| delivery.consumer.is_some()).count() as u64;
        self.session(id).unsettled + of_consumers
    }
}
