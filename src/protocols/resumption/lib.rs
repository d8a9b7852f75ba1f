//! The sessions of one AMQP 0-10 connection, between its adapter, the registry of sessions and the engine.
//!
//! A session that may be resumed has its own handle to the engine, which carries its requests, publishes and
//! deliveries. When the connection ends or releases the session, session and handle go to the registry
//! together. All other sessions share the connection's handle and end with it.
//!
//! Most handles are usually idle, and an iteration polls only the active handles. When work arrives for an
//! idle handle, a notice in the mailbox activates it.

use super::Sessions;
use super::registry::{
    AttachResult, Mailbox, ONLY_SESSION, SessionName, SessionNotice, SessionRegistry, StoredSession,
};
use crate::Driver;
use crate::driver::encode_deliveries;
use fairlead_adapter::Adapter as _;
use fairlead_amqp_0_10::connection::{Connection as Adapter, DetachedSession, SessionEvent};
use fairlead_engine::{Connection, Description};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Event, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll};

/// The most handles that stay awake while their connection is busy. If there are more, the idle ones go to
/// sleep at once.
const MAX_AWAKE: usize = 16;

type Amqp010 = Driver<Adapter, ResumableSessions>;

/// The sessions of one AMQP 0-10 connection.
#[derive(Debug)]
pub struct ResumableSessions {
    registry: Arc<SessionRegistry>,
    mailbox: Arc<Mailbox>,
    /// The names of this connection's sessions, by channel.
    names: BTreeMap<u16, Arc<SessionName>>,
    /// The handles of sessions that may be resumed, by channel.
    own: BTreeMap<u16, Connection>,
    /// Channels whose handles have something to do, or were used since they were last found idle.
    awake: BTreeSet<u16>,
    /// The attach request that waits for its answer.
    attaching: Option<(u16, Arc<SessionName>)>,
    /// Sessions that another connection wants, and that can only be given up after their next answer.
    to_give_up: Vec<Arc<SessionName>>,
}

impl ResumableSessions {
    /// Creates this without any session.
    pub fn new(registry: Arc<SessionRegistry>) -> ResumableSessions {
        ResumableSessions {
            registry,
            mailbox: Arc::default(),
            names: BTreeMap::new(),
            own: BTreeMap::new(),
            awake: BTreeSet::new(),
            attaching: None,
            to_give_up: Vec::new(),
        }
    }

    /// Returns the handle of a channel, and the session's id there.
    #[inline]
    fn handle_of<'a>(
        &'a mut self,
        session: SessionId,
        shared: &'a mut Connection,
    ) -> (&'a mut Connection, SessionId) {
        if self.own.is_empty() {
            return (shared, session);
        }
        match self.own.get_mut(&session.0) {
            Some(own) => {
                self.awake.insert(session.0);
                (own, ONLY_SESSION)
            }
            None => (shared, session),
        }
    }

    /// Wakes a channel's handle because a frame has come: what its session holds may have changed.
    #[inline]
    fn wake(&mut self, channel: u16) {
        if !self.own.is_empty() && self.own.contains_key(&channel) {
            self.awake.insert(channel);
        }
    }

    /// Gives a channel its own handle.
    fn insert(&mut self, channel: u16, own: Connection) {
        self.own.insert(channel, own);
        self.awake.insert(channel);
    }

    /// Puts idle handles to sleep; a notice wakes them again. Returns true if any handle has something.
    fn suspend_idle_handles(&mut self) -> bool {
        let ResumableSessions { awake, own, mailbox, .. } = self;
        let mut filled = false;
        awake.retain(|channel| {
            let Some(own) = own.get(channel) else { return false };
            let waker = mailbox.waker_of(*channel);
            let has_something = own.poll_filled(&mut Context::from_waker(&waker)).is_ready();
            filled |= has_something;
            // Its journal records and its rate decide whether the peer may be read, so it stays awake.
            has_something || own.has_recorded() || own.is_paused()
        });
        filled
    }
}

impl Sessions<Adapter> for ResumableSessions {
    #[inline]
    fn note_frame(&mut self, session: SessionId) {
        self.wake(session.0);
    }

    #[inline]
    fn execute(
        &mut self,
        shared: &mut Connection,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        let (engine, id) = self.handle_of(session, shared);
        let event = engine.execute(id, request, now);
        event.map(|event| with_session(event, session))
    }

    /// Publishes messages in order, each through its session's handle.
    #[inline]
    fn publish(
        &mut self,
        shared: &mut Connection,
        publishes: &mut [Publish<'_>],
        now: Time,
        events: &mut Vec<Event>,
    ) -> usize {
        if self.own.is_empty() {
            return shared.publish_batch(publishes, now, events);
        }
        let mut enqueued = 0;
        for of_session in publishes.chunk_by_mut(|left, right| left.session == right.session) {
            let session = of_session[0].session;
            let before = events.len();
            let (engine, id) = self.handle_of(session, shared);
            of_session.iter_mut().for_each(|publish| publish.session = id);
            enqueued += engine.publish_batch(of_session, now, events);
            if id != session {
                let told: Vec<Event> = events.drain(before..).collect();
                events.extend(told.into_iter().map(|event| with_session(event, session)));
            }
        }
        enqueued
    }

    /// Collects the confirms that were held back until all requests were carried out.
    #[inline]
    fn take_confirms(&mut self, shared: &mut Connection, events: &mut Vec<Event>) {
        shared.tell_confirms(events);
        // A handle that has published since is awake.
        for channel in &self.awake {
            let Some(own) = self.own.get_mut(channel) else { continue };
            let mut told = Vec::new();
            own.tell_confirms(&mut told);
            events.extend(told.into_iter().map(|event| with_session(event, SessionId(*channel))));
        }
    }

    fn describe(&self, description: &mut Description) {
        description.consumers =
            self.own.iter().flat_map(|(channel, own)| own.describe_consumers(Some(*channel))).collect();
        for session in &mut description.sessions {
            session.transactions = self
                .own
                .get(&session.number)
                .and_then(|own| own.transactions(ONLY_SESSION))
                .unwrap_or_default();
        }
    }

    /// Frees memory that only busy sessions need.
    fn release_idle_memory(&mut self) {
        self.own.values_mut().for_each(Connection::rest);
    }

    /// Ready when the peer may be read, as far as the sessions' own handles decide that.
    fn poll_caught_up(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let ResumableSessions { awake, own, .. } = self;
        let behind = awake
            .iter()
            .any(|channel| own.get_mut(channel).is_some_and(|own| own.poll_caught_up(context).is_pending()));
        if behind { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Ready when there is a notice or, if there is room for them, deliveries.
    fn poll_filled(&mut self, context: &mut Context<'_>, has_room: bool) -> Poll<()> {
        let filled = has_room && self.suspend_idle_handles();
        // This comes last, because a handle that has just gone to sleep gets a notice.
        let has_letters = self.mailbox.poll_filled(context).is_ready();
        if filled || has_letters { Poll::Ready(()) } else { Poll::Pending }
    }

    fn handle_attachments(driver: &mut Amqp010, shared: &mut Connection, now: Time) -> bool {
        driver.carry_out_sessions(shared, now)
    }

    fn deliver(
        driver: &mut Amqp010,
        shared: &mut Connection,
        now: Time,
        output: &mut Output,
        limit: usize,
    ) -> bool {
        driver.deliver_own(shared, now, output, limit)
    }

    fn end(driver: &mut Amqp010, shared: &mut Connection, now: Time) -> Vec<Unsettled> {
        let mut unsettled = BTreeMap::new();
        driver.end_sessions(shared, &mut unsettled, now);
        unsettled.into_values().flatten().collect()
    }

    fn release_names(&mut self) {
        for name in std::mem::take(&mut self.names).into_values() {
            self.registry.release(&name, &self.mailbox, None);
        }
    }
}

impl Drop for ResumableSessions {
    fn drop(&mut self) {
        // Something is left here only after an error in the broker itself. Other connections must not wait
        // for these sessions for ever.
        for notice in self.mailbox.close() {
            if let SessionNotice::Attached(name, AttachResult::Fresh | AttachResult::Resumed(_)) = notice {
                self.registry.release(&name, &self.mailbox, None);
            }
        }
        self.release_names();
    }
}

impl Amqp010 {
    /// Carries out what the adapter wants done with its sessions. Returns true if there was anything.
    fn carry_out_sessions(&mut self, engine: &mut Connection, now: Time) -> bool {
        let mut any = false;
        while let Some(event) = self.adapter.poll_session() {
            any = true;
            match event {
                SessionEvent::Attach { channel, name, force } => {
                    let user = self.adapter.user_name().unwrap_or_default().into();
                    let name = Arc::new(SessionName { user, name });
                    let ResumableSessions { registry, mailbox, .. } = &self.sessions;
                    let result = registry.attach(&name, force, mailbox);
                    self.sessions.attaching = Some((channel, name));
                    self.finish_attach(result, engine, now);
                }
                SessionEvent::Kept { channel, window } => {
                    let id = SessionId(channel);
                    // So far the session has only its window there.
                    let ended = Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() };
                    drop(engine.execute(id, ended, now));
                    let mut own = engine.session_handle(now);
                    drop(own.execute(ONLY_SESSION, Request::OpenSession, now));
                    let window = Request::SetSessionWindow { window: Some(window) };
                    drop(own.execute(ONLY_SESSION, window, now));
                    self.adapter.keeps_apart(channel, own.id());
                    self.sessions.insert(channel, own);
                }
                SessionEvent::Detached { channel, session } => {
                    self.store_session(channel, session, SessionEnd::InOrder)
                }
                SessionEvent::Ended { channel } => self.end_session(channel, &[], now),
            }
        }
        any
    }

    /// Answers the attach request that waits.
    fn finish_attach(&mut self, result: AttachResult, engine: &Connection, now: Time) {
        let Some((attachment, own)) = result.split() else { return };
        let Some((channel, name)) = self.sessions.attaching.take() else { return };
        if !matches!(attachment, fairlead_amqp_0_10::connection::Attachment::Busy) {
            self.sessions.names.insert(channel, name);
        }
        if let Some(mut own) = own {
            own.resume_on(engine, now);
            let Some(name) = self.sessions.names.get(&channel) else { return };
            if let Some(withheld) = self.sessions.registry.may_log() {
                let (connection, session) = (self.status.name(), name.for_log());
                tracing::info!(connection, channel, %session, withheld, "session resumed");
            }
            self.sessions.insert(channel, own);
        }
        self.status.changed();
        let Err(back) = self.adapter.attached(attachment) else { return };
        // The connection began to close meanwhile.
        match back {
            fairlead_amqp_0_10::connection::Attachment::Resumed(session) => {
                self.store_session(channel, session, self.adapter.session_end());
            }
            _ => self.end_session(channel, &[], now),
        }
    }

    /// Hands a session to the registry. `end` is how the session ends if nobody attaches it.
    fn store_session(&mut self, channel: u16, session: Box<DetachedSession>, end: SessionEnd) {
        if let Some(traces) = &mut self.traces {
            traces.end_session(SessionId(channel));
        }
        let ResumableSessions { registry, mailbox, names, own, .. } = &mut self.sessions;
        let (Some(name), Some(mut engine)) = (names.remove(&channel), own.remove(&channel)) else { return };
        engine.rest();
        registry.release(&name, mailbox, Some(Box::new(StoredSession { session, engine, end })));
    }

    /// Ends a session.
    fn end_session(&mut self, channel: u16, unsettled: &[Unsettled], now: Time) {
        if let Some(traces) = &mut self.traces {
            traces.end_session(SessionId(channel));
        }
        let ResumableSessions { registry, mailbox, names, own, .. } = &mut self.sessions;
        if let Some(mut own) = own.remove(&channel) {
            own.end(unsettled, self.adapter.session_end(), now);
        }
        if let Some(name) = names.remove(&channel) {
            registry.release(&name, mailbox, None);
        }
    }

    /// Handles all notices; true if there was one.
    fn read_notices(&mut self, engine: &mut Connection, now: Time) -> bool {
        let notices = self.sessions.mailbox.take();
        if notices.is_empty() && self.sessions.to_give_up.is_empty() {
            return false;
        }
        let any = !notices.is_empty();
        for notice in notices {
            match notice {
                SessionNotice::Attached(name, result) => {
                    self.handle_attach_result(&name, result, engine, now)
                }
                SessionNotice::GiveUp(name) => self.sessions.to_give_up.push(name),
                SessionNotice::Filled(channel) => self.sessions.wake(channel),
            }
        }
        for name in std::mem::take(&mut self.sessions.to_give_up) {
            self.give_up(name);
        }
        self.execute_requests(engine, now);
        any
    }

    fn handle_attach_result(
        &mut self,
        name: &Arc<SessionName>,
        result: AttachResult,
        engine: &Connection,
        now: Time,
    ) {
        if self.sessions.attaching.as_ref().is_some_and(|(_, waits)| waits == name) {
            return self.finish_attach(result, engine, now);
        }
        let ResumableSessions { registry, mailbox, .. } = &self.sessions;
        match result {
            AttachResult::Fresh => registry.release(name, mailbox, None),
            AttachResult::Resumed(kept) => registry.release(name, mailbox, Some(kept)),
            AttachResult::Busy | AttachResult::Pending => {}
        }
    }

    fn give_up(&mut self, name: Arc<SessionName>) {
        let Some(channel) = self.sessions.names.iter().find(|(_, of)| **of == name).map(|(at, _)| *at) else {
            return;
        };
        let what = match self.adapter.take_away(channel) {
            Ok(session) => {
                self.store_session(channel, session, SessionEnd::Broken);
                "session taken over by another connection"
            }
            Err(true) => "session ended: another connection is attaching it",
            // The session can be given up after its next answer, or when the connection ends.
            Err(false) => return self.sessions.to_give_up.push(name),
        };
        if let Some(withheld) = self.sessions.registry.may_log() {
            tracing::info!(connection = self.status.name(), channel, withheld, "{what}");
        }
        self.status.changed();
    }

    /// Encodes what has arrived for sessions with their own handles; true if anything had.
    fn deliver_own(&mut self, engine: &mut Connection, now: Time, output: &mut Output, bound: usize) -> bool {
        let mut moved = self.read_notices(engine, now);
        if self.sessions.awake.is_empty() {
            return moved;
        }
        let channels: Vec<u16> = self.sessions.awake.iter().copied().collect();
        for channel in channels {
            moved |= self.deliver_one(channel, engine, now, output, bound);
        }
        if self.sessions.awake.len() > MAX_AWAKE {
            self.sessions.suspend_idle_handles();
        }
        moved
    }

    fn deliver_one(
        &mut self,
        channel: u16,
        engine: &mut Connection,
        now: Time,
        output: &mut Output,
        bound: usize,
    ) -> bool {
        let session = SessionId(channel);
        let mut moved = false;
        while output.pending() < bound {
            let Amqp010 { adapter, sessions, traces, .. } = self;
            let Some(own) = sessions.own.get_mut(&channel).filter(|own| own.is_filled()) else { break };
            if let Some(event) = own.next_event() {
                self.handle_event(with_session(event, session), now);
                self.execute_requests(engine, now);
                moved = true;
                continue;
            }
            let any = match traces {
                None => encode_deliveries(own, output, bound, &mut 0, |it, following, output| {
                    adapter.deliver_batch(&Delivery { session, ..*it }, following, now, output, bound);
                }),
                Some(traces) => encode_deliveries(own, output, bound, &mut 0, |it, _, output| {
                    traces.deliver(adapter, &Delivery { session, ..*it }, now, output);
                }),
            };
            if self.adapter.has_request() {
                self.execute_requests(engine, now);
            }
            if !any {
                break;
            }
            moved = true;
        }
        if let Some(own) = self.sessions.own.get_mut(&channel) {
            own.holds_incomplete(self.adapter.replay_bytes(channel));
            if self.adapter.may_deliver(channel) {
                own.delivered(now);
            }
        }
        moved
    }

    /// Ends the sessions with their connection. Those that may be resumed go to the registry.
    fn end_sessions(
        &mut self,
        engine: &mut Connection,
        unsettled: &mut BTreeMap<u16, Vec<Unsettled>>,
        now: Time,
    ) {
        if !self.sessions.own.is_empty() {
            // Requests of these sessions have to go through their own handles, not through the connection's.
            self.execute_requests(engine, now);
        }
        for notice in self.sessions.mailbox.close() {
            match notice {
                SessionNotice::Attached(name, result) => {
                    self.sessions.attaching = None;
                    self.handle_attach_result(&name, result, engine, now);
                }
                SessionNotice::GiveUp(_) | SessionNotice::Filled(_) => {}
            }
        }
        for (channel, session) in self.adapter.detach_all() {
            self.store_session(channel, session, self.adapter.session_end());
        }
        for (session, request) in self.adapter.take_scoped() {
            // A failure is harmless: the queue or exchange is gone already.
            drop(self.sessions.execute(engine, session, request, now));
        }
        for (session, of_session) in self.adapter.take_unsettled() {
            unsettled.insert(session.0, of_session);
        }
        // Messages that the first session returns must not be delivered to the next one.
        engine.begin_leaving();
        self.sessions.own.values_mut().for_each(Connection::begin_leaving);
        let own: Vec<u16> = self.sessions.own.keys().copied().collect();
        for channel in own {
            let of_session = unsettled.remove(&channel).unwrap_or_default();
            self.end_session(channel, &of_session, now);
        }
    }
}

/// Gives an event from a session's own handle the id of its channel.
fn with_session(event: Event, channel: SessionId) -> Event {
    let session = channel;
    match event {
        Event::Reply { result, .. } => Event::Reply { session, result },
        Event::Confirmed { from, to, accepted, .. } => Event::Confirmed { session, from, to, accepted },
        Event::Returned { message, .. } => Event::Returned { session, message },
        Event::PublishRefused { refusal, .. } => Event::PublishRefused { session, refusal },
        Event::ConsumerCancelled { consumer, .. } => Event::ConsumerCancelled { session, consumer },
        Event::SettlementTimeout { milliseconds, .. } => Event::SettlementTimeout { session, milliseconds },
        Event::Verdict { number, verdict, .. } => Event::Verdict { session, number, verdict },
        Event::Drained { consumer, .. } => Event::Drained { session, consumer },
        other @ (Event::Blocked { .. } | Event::NameLost { .. } | Event::Unblocked | Event::Close { .. }) => {
            other
        }
    }
}
