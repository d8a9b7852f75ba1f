//! Tracks which connection each AMQP 0-10 session is attached to. A session's name belongs to one connection
//! of its user at a time, or the session is detached: it waits without a connection.
//!
//! ```text
//! attach --> Fresh | Resumed -----------------------------> the connection's --release--> gone, or kept until its time
//!        `-> Busy                                                ^
//!        `-> Pending, with force: the holder must release it, --'
//!            and the waiting connection gets it
//! ```
//!
//! Connections learn about changes through their [`Mailbox`]es. Lock order: first the registry, then a
//! mailbox. Neither is held when a session ends, because that locks queues.

use fairlead_amqp_0_10::connection::{Attachment, DetachedSession};
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Connection, LogLimit};
use fairlead_kernel::SessionId;
use fairlead_kernel::session::SessionEnd;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::task::AbortHandle;

/// The id of a session in its own handle to the engine, where it is the only one.
pub const ONLY_SESSION: SessionId = SessionId(0);

/// How often a detached session is checked for withdrawn access.
const ACCESS_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The name of a session, unique for its user and virtual host.
///
/// Spec: AMQP 0-10, class `session`, field `name` of `attach`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SessionName {
    /// The user.
    pub user: Box<str>,
    /// The virtual host.
    pub virtual_host: Box<str>,
    /// The name that the client chose.
    pub name: Box<[u8]>,
}

/// At most this many bytes of a session's name are logged.
const LOGGED_NAME_BYTES: usize = 255;

impl SessionName {
    /// The client's name for a log line. Long names are cut, because clients could fill the disk with them.
    pub fn for_log(&self) -> String {
        let (told, dots) = self
            .name
            .split_at_checked(LOGGED_NAME_BYTES)
            .map_or((&*self.name, ""), |(told, rest)| (told, if rest.is_empty() { "" } else { "..." }));
        format!("{}{dots}", told.escape_ascii())
    }
}

/// A detached session, with what the engine holds for it.
#[derive(Debug)]
pub struct StoredSession {
    /// The adapter's part.
    pub session: Box<DetachedSession>,
    /// The engine's part.
    pub engine: Connection,
    /// How the session ends if no client attaches it.
    pub end: SessionEnd,
}

/// A notice from the registry or an engine handle to a connection.
#[derive(Debug)]
pub enum SessionNotice {
    /// The result of an attach request that had to wait.
    Attached(Arc<SessionName>, AttachResult),
    /// Another connection wants this session.
    GiveUp(Arc<SessionName>),
    /// There is something for the engine handle of this channel.
    Filled(u16),
}

/// The result of an attach request.
#[derive(Debug)]
pub enum AttachResult {
    /// The session is new.
    Fresh,
    /// Another connection has the session.
    Busy,
    /// The session was detached, and is resumed.
    Resumed(Box<StoredSession>),
    /// Another connection holds the session and must release it first. The result comes later, as a notice.
    Pending,
}

/// The notices for one connection.
#[derive(Debug, Default)]
pub struct Mailbox {
    filled: AtomicBool,
    inner: Mutex<Notices>,
}

#[derive(Debug, Default)]
struct Notices {
    closed: bool,
    notices: Vec<SessionNotice>,
    waker: Option<Waker>,
}

impl Mailbox {
    /// Adds a notice. Returns it as an error if the connection does not read any more.
    fn post(&self, notice: SessionNotice) -> Result<(), SessionNotice> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(notice);
        }
        inner.notices.push(notice);
        self.filled.store(true, Ordering::Release);
        let waker = inner.waker.take();
        drop(inner);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Takes all notices.
    pub fn take(&self) -> Vec<SessionNotice> {
        if !self.filled.swap(false, Ordering::AcqRel) {
            return Vec::new();
        }
        std::mem::take(&mut self.inner.lock().notices)
    }

    /// Takes all notices, and accepts no more.
    pub fn close(&self) -> Vec<SessionNotice> {
        let mut inner = self.inner.lock();
        inner.closed = true;
        // Engine handles that outlive the connection keep this mailbox, and must not keep the connection's
        // task with it.
        inner.waker = None;
        std::mem::take(&mut inner.notices)
    }

    /// Returns a waker that adds a notice for this channel.
    pub fn waker_of(self: &Arc<Self>, channel: u16) -> Waker {
        Waker::from(Arc::new(ChannelWaker { mailbox: Arc::clone(self), channel }))
    }

    /// Ready when there is a notice. Otherwise the task is woken when one comes.
    pub fn poll_filled(&self, context: &mut Context<'_>) -> Poll<()> {
        let filled = || self.filled.load(Ordering::Acquire);
        if filled() {
            return Poll::Ready(());
        }
        let mut inner = self.inner.lock();
        if filled() {
            return Poll::Ready(());
        }
        match &mut inner.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

/// Wakes a connection because of one of its channels.
struct ChannelWaker {
    mailbox: Arc<Mailbox>,
    channel: u16,
}

impl Wake for ChannelWaker {
    fn wake(self: Arc<Self>) {
        // A failure is harmless: the next connection that gets the session looks at it first.
        let _ = self.mailbox.post(SessionNotice::Filled(self.channel));
    }
}

/// The registry of all AMQP 0-10 sessions.
#[derive(Debug)]
pub struct SessionRegistry {
    broker: Arc<Broker>,
    inner: Mutex<Inner>,
    /// Limits the log lines about sessions, since clients could cause any number of them.
    lines: LogLimit,
}

/// The limits for detached sessions.
#[derive(Clone, Copy, Debug, Default)]
pub struct DetachedLimits {
    /// The limit for all users together.
    pub all: u64,
    /// The limit for one user.
    pub per_user: u64,
}

/// The number of detached sessions.
#[derive(Debug, Default)]
struct DetachedCount {
    all: u64,
    of_users: HashMap<Box<str>, u64>,
}

impl DetachedCount {
    /// The configuration key whose limit forbids another detached session of this user, if there is one.
    fn refuses(&self, user: &str, limits: DetachedLimits) -> Option<&'static str> {
        let per_user = self.of_users.get(user).copied().unwrap_or(0);
        if self.all >= limits.all {
            Some("limits.detached_sessions")
        } else {
            (per_user >= limits.per_user).then_some("limits.detached_sessions_per_user")
        }
    }

    fn add(&mut self, user: &str) {
        self.all += 1;
        *self.of_users.entry(user.into()).or_default() += 1;
    }

    fn remove(&mut self, user: &str) {
        self.all -= 1;
        if let Some(count) = self.of_users.get_mut(user) {
            *count -= 1;
            if *count == 0 {
                self.of_users.remove(user);
            }
        }
    }
}

#[derive(Debug, Default)]
struct Inner {
    closed: bool,
    names: HashMap<Arc<SessionName>, Holder>,
    kept: DetachedCount,
    limits: DetachedLimits,
    /// Counts detached sessions, so that a late timer does not end another session with the same name.
    last: u64,
}

#[derive(Debug)]
enum Holder {
    Attached { mailbox: Arc<Mailbox>, waiting: Option<Arc<Mailbox>> },
    Detached { kept: Box<StoredSession>, number: u64, timer: AbortHandle },
}

impl SessionRegistry {
    /// Creates a registry without sessions.
    pub fn new(broker: Arc<Broker>, limits: DetachedLimits) -> SessionRegistry {
        SessionRegistry {
            broker,
            inner: Mutex::new(Inner { limits, ..Inner::default() }),
            lines: LogLimit::default(),
        }
    }

    /// Changes the limits for detached sessions.
    pub fn set_detached_limits(&self, limits: DetachedLimits) {
        self.inner.lock().limits = limits;
    }

    /// Whether a log line about a session may be written. If so, returns how many were left out since the
    /// last one.
    pub(crate) fn may_log(&self) -> Option<Option<u64>> {
        self.lines.pass(self.broker.clock().now())
    }

    /// Gives a session to a connection, if possible. With `force`, a connection that has the session must
    /// give it up.
    pub(crate) fn attach(&self, name: &Arc<SessionName>, force: bool, me: &Arc<Mailbox>) -> AttachResult {
        let mut inner = self.inner.lock();
        let Inner { names, kept: count, .. } = &mut *inner;
        let mine = || Holder::Attached { mailbox: Arc::clone(me), waiting: None };
        let mut entry = match names.entry(Arc::clone(name)) {
            Entry::Vacant(entry) => {
                entry.insert(mine());
                return AttachResult::Fresh;
            }
            Entry::Occupied(entry) => entry,
        };
        match entry.get_mut() {
            Holder::Attached { .. } if !force => AttachResult::Busy,
            Holder::Attached { mailbox, waiting } => {
                if let Some(earlier) = waiting.replace(Arc::clone(me)) {
                    // A failure is harmless: that connection is gone.
                    let _ = earlier.post(SessionNotice::Attached(Arc::clone(name), AttachResult::Busy));
                }
                // A connection that reads no more notices is about to release the session anyway.
                let _ = mailbox.post(SessionNotice::GiveUp(Arc::clone(name)));
                AttachResult::Pending
            }
            nobody @ Holder::Detached { .. } => {
                let Holder::Detached { kept, timer, .. } = std::mem::replace(nobody, mine()) else {
                    return AttachResult::Busy;
                };
                timer.abort();
                count.remove(&name.user);
                self.broker.counters().add(Counter::SessionsResumed, 1);
                AttachResult::Resumed(kept)
            }
        }
    }

    /// Takes a session back from its connection. With `kept`, the session is detached and waits for the next
    /// attach. Without, it has ended.
    pub(crate) fn release(
        self: &Arc<Self>,
        name: &Arc<SessionName>,
        me: &Arc<Mailbox>,
        kept: Option<Box<StoredSession>>,
    ) {
        if let Some(kept) = self.try_release(name, me, kept) {
            self.end_session(*kept);
        }
    }

    /// Releases the session's name, or detaches the session. Returns the session if it cannot be kept.
    fn try_release(
        self: &Arc<Self>,
        name: &Arc<SessionName>,
        me: &Arc<Mailbox>,
        kept: Option<Box<StoredSession>>,
    ) -> Option<Box<StoredSession>> {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let Some(Holder::Attached { mailbox, waiting }) = inner.names.get_mut(name) else { return kept };
        if !Arc::ptr_eq(mailbox, me) {
            return kept;
        }
        let mut result = kept.map_or(AttachResult::Fresh, AttachResult::Resumed);
        if let Some(next) = waiting.take() {
            let resumed = matches!(result, AttachResult::Resumed(_));
            match next.post(SessionNotice::Attached(Arc::clone(name), result)) {
                Ok(()) => {
                    self.broker.counters().add(Counter::SessionsResumed, u64::from(resumed));
                    self.broker.counters().add(Counter::SessionsDetached, u64::from(resumed));
                    *mailbox = next;
                    return None;
                }
                Err(SessionNotice::Attached(_, back)) => result = back,
                Err(SessionNotice::GiveUp(_) | SessionNotice::Filled(_)) => return None,
            }
        }
        let kept = match result {
            AttachResult::Resumed(kept) => kept,
            _ => {
                inner.names.remove(name);
                return None;
            }
        };
        if inner.closed {
            inner.names.remove(name);
            return Some(kept);
        }
        let lacks_memory = || (!kept.engine.can_be_kept()).then_some("memory.limit");
        if let Some(key) = inner.kept.refuses(&name.user, inner.limits).or_else(lacks_memory) {
            inner.names.remove(name);
            if let Some(withheld) = self.may_log() {
                let (user, name) = (&*name.user, name.for_log());
                tracing::info!(
                    user,
                    %name,
                    key,
                    withheld,
                    "session ended: the limit of detached sessions is reached"
                );
            }
            return Some(kept);
        }
        inner.last += 1;
        inner.kept.add(&name.user);
        let timeout = kept.session.timeout();
        self.broker.counters().add(Counter::SessionsDetached, 1);
        let (number, timer) = (inner.last, self.start_timer(name, inner.last, &kept));
        let holder = Holder::Detached { kept, number, timer };
        inner.names.insert(Arc::clone(name), holder);
        if let Some(withheld) = self.may_log() {
            let (user, name, seconds) = (&*name.user, name.for_log(), timeout.as_secs());
            tracing::info!(user, %name, seconds, withheld, "session detached; keeping it for resumption");
        }
        None
    }

    /// Starts the task that ends a detached session at its timeout, or when its user loses access.
    fn start_timer(
        self: &Arc<Self>,
        name: &Arc<SessionName>,
        number: u64,
        kept: &StoredSession,
    ) -> AbortHandle {
        let (this, of, timeout) = (Arc::downgrade(self), Arc::clone(name), kept.session.timeout());
        let (mut access, broker) = (kept.engine.watch_access(), Arc::clone(&self.broker));
        let timer = tokio::spawn(async move {
            let withdrawal = async {
                while !access.is_withdrawn(broker.clock().now()) {
                    tokio::time::sleep(ACCESS_CHECK_INTERVAL).await;
                }
            };
            let reason = match tokio::time::timeout(timeout, withdrawal).await {
                Ok(()) => "its user has lost access",
                Err(_) => "not resumed before its timeout",
            };
            if let Some(this) = this.upgrade() {
                this.expire(&of, number, reason);
            }
        });
        timer.abort_handle()
    }

    /// Ends a detached session after its time or its access, unless a connection has it by now.
    fn expire(&self, name: &Arc<SessionName>, number: u64, reason: &str) {
        let mut inner = self.inner.lock();
        let is_it = |holder: &Holder| matches!(holder, Holder::Detached { number: of, .. } if *of == number);
        if !inner.names.get(name).is_some_and(is_it) {
            return;
        }
        let Some(Holder::Detached { kept, .. }) = inner.names.remove(name) else { return };
        inner.kept.remove(&name.user);
        drop(inner);
        self.broker.counters().add(Counter::SessionsExpired, 1);
        if let Some(withheld) = self.may_log() {
            let (user, name) = (&*name.user, name.for_log());
            tracing::info!(user, %name, withheld, "session ended: {reason}");
        }
        self.end_session(*kept);
    }

    fn end_session(&self, kept: StoredSession) {
        let StoredSession { mut session, mut engine, end } = kept;
        let now = self.broker.clock().now();
        session.take_scoped().for_each(|request| drop(engine.execute(ONLY_SESSION, request, now)));
        engine.end(&session.take_unsettled(), end, now);
    }

    /// Ends all detached sessions because the broker stops, and keeps no more.
    pub fn close(&self) {
        let mut inner = self.inner.lock();
        inner.closed = true;
        inner.kept = DetachedCount::default();
        let (detached, others) =
            std::mem::take(&mut inner.names).into_iter().partition(|(_, holder)| is_detached(holder));
        inner.names = others;
        drop(inner);
        let detached: HashMap<Arc<SessionName>, Holder> = detached;
        for holder in detached.into_values() {
            if let Holder::Detached { kept, timer, .. } = holder {
                timer.abort();
                self.end_session(*kept);
            }
        }
    }
}

fn is_detached(holder: &Holder) -> bool {
    matches!(holder, Holder::Detached { .. })
}

impl AttachResult {
    /// Splits the result into the part for the adapter and the engine's handle. `None` if the result is not
    /// known yet.
    pub fn split(self) -> Option<(Attachment, Option<Connection>)> {
        match self {
            AttachResult::Fresh => Some((Attachment::Fresh, None)),
            AttachResult::Busy => Some((Attachment::Busy, None)),
            AttachResult::Resumed(kept) => {
                let StoredSession { session, engine, .. } = *kept;
                Some((Attachment::Resumed(session), Some(engine)))
            }
            AttachResult::Pending => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_shows_the_beginning_of_a_long_name() {
        let name = |length| SessionName {
            user: "guest".into(),
            virtual_host: "/".into(),
            name: vec![b'n'; length].into(),
        };
        assert_eq!(name(LOGGED_NAME_BYTES).for_log(), "n".repeat(LOGGED_NAME_BYTES));
        assert_eq!(name(65_000).for_log(), format!("{}...", "n".repeat(LOGGED_NAME_BYTES)));
    }
}
