//! The sessions of one AMQP 0-10 connection, between its adapter, the registry of sessions and the engine.
//!
//! A session that may be resumed has its own handle to the engine, which carries its requests, publishes and
//! deliveries. When the connection ends or releases the session, session and handle go to the registry
//! together. All other sessions share the connection's handle and end with it.
//!
//! Most handles are usually idle, and an iteration polls only the active handles. When work arrives for an
//! idle handle, a notice in the mailbox activates it.

mod registry;

pub use registry::{DetachedLimits, SessionRegistry};

use fairlead_adapter::Adapter as _;
use fairlead_amqp_0_10::connection::{Attachment, Connection as Adapter, DetachedSession, SessionEvent};
use fairlead_driver::sessions::Sessions;
use fairlead_driver::{Driver, encode_deliveries};
use fairlead_engine::{Connection, Description};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Event, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{SessionId, Time};
use registry::{AttachResult, Mailbox, ONLY_SESSION, SessionName, SessionNotice, StoredSession};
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
        if driver.adapter.is_closing() {
            shared.begin_leaving();
        }
        let mut any = false;
        while let Some(event) = driver.adapter.poll_session() {
            any = true;
            match event {
                SessionEvent::Attach { channel, name, force } => {
                    let user = driver.adapter.user_name().unwrap_or_default().into();
                    let virtual_host = driver.adapter.virtual_host().unwrap_or_default().into();
                    let name = Arc::new(SessionName { user, virtual_host, name });
                    let ResumableSessions { registry, mailbox, .. } = &driver.sessions;
                    let result = registry.attach(&name, force, mailbox);
                    driver.sessions.attaching = Some((channel, name));
                    finish_attach(driver, result, shared, now);
                }
                SessionEvent::Kept { channel, window } => {
                    let id = SessionId(channel);
                    // So far the session has only its window there.
                    let ended = Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() };
                    drop(shared.execute(id, ended, now));
                    let mut own = shared.session_handle(now);
                    drop(own.execute(ONLY_SESSION, Request::OpenSession, now));
                    let window = Request::SetSessionWindow { window: Some(window) };
                    drop(own.execute(ONLY_SESSION, window, now));
                    driver.adapter.keeps_apart(channel, own.id());
                    driver.sessions.insert(channel, own);
                }
                SessionEvent::Detached { channel, session } => {
                    store_session(driver, channel, session, SessionEnd::InOrder)
                }
                SessionEvent::Ended { channel } => end_session(driver, channel, &[], now),
            }
        }
        any
    }

    fn deliver(
        driver: &mut Amqp010,
        shared: &mut Connection,
        now: Time,
        output: &mut Output,
        limit: usize,
    ) -> bool {
        let mut moved = read_notices(driver, shared, now);
        if driver.sessions.awake.is_empty() {
            return moved;
        }
        let channels: Vec<u16> = driver.sessions.awake.iter().copied().collect();
        for channel in channels {
            moved |= deliver_one(driver, channel, shared, now, output, limit);
        }
        if driver.sessions.awake.len() > MAX_AWAKE {
            driver.sessions.suspend_idle_handles();
        }
        moved
    }

    /// Ends the sessions with their connection. Those that may be resumed go to the registry.
    fn end(driver: &mut Amqp010, shared: &mut Connection, now: Time) -> Vec<Unsettled> {
        if !driver.sessions.own.is_empty() {
            // Requests of these sessions have to go through their own handles, not through the connection's.
            driver.execute_requests(shared, now);
        }
        for notice in driver.sessions.mailbox.close() {
            match notice {
                SessionNotice::Attached(name, result) => {
                    driver.sessions.attaching = None;
                    handle_attach_result(driver, &name, result, shared, now);
                }
                SessionNotice::GiveUp(_) | SessionNotice::Filled(_) => {}
            }
        }
        for (channel, session) in driver.adapter.detach_all() {
            store_session(driver, channel, session, driver.adapter.session_end());
        }
        for (session, request) in driver.adapter.take_scoped() {
            // A failure is harmless: the queue or exchange is gone already.
            drop(driver.sessions.execute(shared, session, request, now));
        }
        let mut unsettled = BTreeMap::from_iter(driver.adapter.take_unsettled());
        // Messages that the first session returns must not be delivered to the next one.
        shared.begin_leaving();
        driver.sessions.own.values_mut().for_each(Connection::begin_leaving);
        let own: Vec<u16> = driver.sessions.own.keys().copied().collect();
        for channel in own {
            let of_session = unsettled.remove(&SessionId(channel)).unwrap_or_default();
            end_session(driver, channel, &of_session, now);
        }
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

/// Answers the attach request that waits.
fn finish_attach(driver: &mut Amqp010, result: AttachResult, engine: &Connection, now: Time) {
    let Some((attachment, own)) = result.split() else { return };
    let Some((channel, name)) = driver.sessions.attaching.take() else { return };
    if !matches!(attachment, Attachment::Busy) {
        driver.sessions.names.insert(channel, name);
    }
    if let Some(mut own) = own {
        own.resume_on(engine, now);
        let Some(name) = driver.sessions.names.get(&channel) else { return };
        if let Some(withheld) = driver.sessions.registry.may_log() {
            let (connection, session) = (driver.status.name(), name.for_log());
            tracing::info!(connection, channel, %session, withheld, "session resumed");
        }
        driver.sessions.insert(channel, own);
    }
    driver.status.changed();
    let Err(back) = driver.adapter.attached(attachment) else { return };
    // The connection began to close meanwhile.
    match back {
        Attachment::Resumed(session) => {
            store_session(driver, channel, session, driver.adapter.session_end());
        }
        _ => end_session(driver, channel, &[], now),
    }
}

/// Hands a session to the registry. `end` is how the session ends if no client attaches it.
fn store_session(driver: &mut Amqp010, channel: u16, session: Box<DetachedSession>, end: SessionEnd) {
    if let Some(traces) = &mut driver.traces {
        traces.end_session(SessionId(channel));
    }
    let ResumableSessions { registry, mailbox, names, own, .. } = &mut driver.sessions;
    let (Some(name), Some(mut engine)) = (names.remove(&channel), own.remove(&channel)) else { return };
    engine.rest();
    registry.release(&name, mailbox, Some(Box::new(StoredSession { session, engine, end })));
}

/// Ends a session.
fn end_session(driver: &mut Amqp010, channel: u16, unsettled: &[Unsettled], now: Time) {
    if let Some(traces) = &mut driver.traces {
        traces.end_session(SessionId(channel));
    }
    let ResumableSessions { registry, mailbox, names, own, .. } = &mut driver.sessions;
    if let Some(mut own) = own.remove(&channel) {
        own.end(unsettled, driver.adapter.session_end(), now);
    }
    if let Some(name) = names.remove(&channel) {
        registry.release(&name, mailbox, None);
    }
}

/// Handles all notices; true if there was one.
fn read_notices(driver: &mut Amqp010, engine: &mut Connection, now: Time) -> bool {
    let notices = driver.sessions.mailbox.take();
    if notices.is_empty() && driver.sessions.to_give_up.is_empty() {
        return false;
    }
    let any = !notices.is_empty();
    for notice in notices {
        match notice {
            SessionNotice::Attached(name, result) => handle_attach_result(driver, &name, result, engine, now),
            SessionNotice::GiveUp(name) => driver.sessions.to_give_up.push(name),
            SessionNotice::Filled(channel) => driver.sessions.wake(channel),
        }
    }
    for name in std::mem::take(&mut driver.sessions.to_give_up) {
        give_up(driver, name);
    }
    driver.execute_requests(engine, now);
    any
}

fn handle_attach_result(
    driver: &mut Amqp010,
    name: &Arc<SessionName>,
    result: AttachResult,
    engine: &Connection,
    now: Time,
) {
    if driver.sessions.attaching.as_ref().is_some_and(|(_, waits)| waits == name) {
        return finish_attach(driver, result, engine, now);
    }
    let ResumableSessions { registry, mailbox, .. } = &driver.sessions;
    match result {
        AttachResult::Fresh => registry.release(name, mailbox, None),
        AttachResult::Resumed(kept) => registry.release(name, mailbox, Some(kept)),
        AttachResult::Busy | AttachResult::Pending => {}
    }
}

fn give_up(driver: &mut Amqp010, name: Arc<SessionName>) {
    let Some(channel) = driver.sessions.names.iter().find(|(_, of)| **of == name).map(|(at, _)| *at) else {
        return;
    };
    let what = match driver.adapter.take_away(channel) {
        Ok(session) => {
            store_session(driver, channel, session, SessionEnd::Broken);
            "session taken over by another connection"
        }
        Err(true) => "session ended: another connection is attaching it",
        // The session can be given up after its next answer, or when the connection ends.
        Err(false) => return driver.sessions.to_give_up.push(name),
    };
    if let Some(withheld) = driver.sessions.registry.may_log() {
        tracing::info!(connection = driver.status.name(), channel, withheld, "{what}");
    }
    driver.status.changed();
}

fn deliver_one(
    driver: &mut Amqp010,
    channel: u16,
    engine: &mut Connection,
    now: Time,
    output: &mut Output,
    bound: usize,
) -> bool {
    let session = SessionId(channel);
    let mut moved = false;
    while output.pending() < bound {
        let Amqp010 { adapter, sessions, traces, .. } = driver;
        let Some(own) = sessions.own.get_mut(&channel).filter(|own| own.is_filled()) else { break };
        if let Some(event) = own.next_event() {
            driver.handle_event(with_session(event, session), now);
            driver.execute_requests(engine, now);
            moved = true;
            continue;
        }
        let any = encode_deliveries(own, output, bound, &mut 0, |it, output| {
            let delivery = Delivery { session, ..*it };
            match traces {
                None => adapter.deliver(&delivery, now, output),
                Some(traces) => traces.deliver(adapter, &delivery, now, output),
            }
        });
        if driver.adapter.has_request() {
            driver.execute_requests(engine, now);
        }
        if !any {
            break;
        }
        moved = true;
    }
    if let Some(own) = driver.sessions.own.get_mut(&channel) {
        own.holds_incomplete(driver.adapter.replay_bytes(channel));
        if driver.adapter.may_deliver(channel) {
            own.delivered(now);
        } else {
            // The credit is returned later, when an idle handle may have freed its record of the deliveries.
            own.count_encoded();
        }
    }
    moved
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
