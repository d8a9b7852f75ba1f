//! Limits of users and virtual hosts, and the combined usage of their connections. A batch of publishes is
//! counted as a whole, so it may exceed a limit.

use super::AccessControl;
use crate::queue::Queues;
use crate::runtime::delays::Delayed;
use crate::session::Connection;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::{Refusal, Time};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

/// Nanoseconds in a second. Publishers may send a second's messages at once.
const SECOND: u64 = 1_000_000_000;
/// Nanoseconds for each queue that the sum of a virtual host's bytes is good for. So adding them up takes the same
/// small share of the time, however many queues there are.
const SUM_LASTS_A_QUEUE: u64 = 20_000;
/// The value of a limit that is not set.
pub(crate) const NO_LIMIT: u64 = u64::MAX;

/// Who has a limit. This is part of the journal's format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Holder {
    /// A user, over all virtual hosts.
    User(Arc<str>),
    /// A virtual host, over all users.
    VirtualHost(Arc<str>),
}

/// A kind of limit. This is part of the journal's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// Open connections.
    Connections,
    /// Open channels and sessions.
    Channels,
    /// Published messages in a second.
    PublishRate,
    /// Queues.
    Queues,
    /// Bytes of message bodies in all queues.
    Bytes,
}

impl Holder {
    /// The name of the user or the virtual host.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        let (Holder::User(name) | Holder::VirtualHost(name)) = self;
        name
    }

    /// The limits that can be set. Queues and their messages belong to a virtual host, and to no user.
    #[must_use]
    pub fn limits(&self) -> &'static [Limit] {
        use Limit::{Bytes, Channels, Connections, PublishRate, Queues};
        match self {
            Holder::User(_) => &[Connections, Channels, PublishRate],
            Holder::VirtualHost(_) => &[Connections, Channels, PublishRate, Queues, Bytes],
        }
    }
}

impl Limit {
    /// The name in the configuration and the HTTP API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Limit::Connections => "max-connections",
            Limit::Channels => "max-channels",
            Limit::PublishRate => "max-publish-rate",
            Limit::Queues => "max-queues",
            Limit::Bytes => "max-bytes",
        }
    }

    /// The lowest value. With a rate of 0, a publisher would wait for ever.
    #[must_use]
    pub fn least(self) -> u64 {
        u64::from(self == Limit::PublishRate)
    }
}

/// What the connections of a user or a virtual host take together.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Connections of a virtual host. The registry counts those of users.
    connections: AtomicU64,
    channels: AtomicU64,
    /// When the messages so far would have been sent at the allowed rate.
    sent_until: AtomicU64,
    /// The rate that `sent_until` was counted with.
    rate: AtomicU64,
    /// The bytes in a virtual host's queues, and until when that sum is used.
    bytes: AtomicU64,
    bytes_until: AtomicU64,
}

/// The usage of each user. It outlives connections while sessions or a rate need it.
#[derive(Debug, Default)]
pub(crate) struct UserUsage(HashMap<Arc<str>, Arc<Usage>>);

impl UserUsage {
    fn of(&mut self, user: &Arc<str>, now: Time) -> Arc<Usage> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, usage| {
                Arc::strong_count(usage) > 1 || usage.sent_until.load(Relaxed) + SECOND > now.0
            });
            self.0.reserve(self.0.len());
        }
        Arc::clone(self.0.entry(Arc::clone(user)).or_default())
    }
}

/// A connection's copy of the limits of its user or its virtual host, with what counts against them.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    usage: Arc<Usage>,
    channels: u64,
    rate: u64,
    bytes: u64,
}

impl AccessControl {
    fn account(&self, holder: &Holder, usage: Arc<Usage>) -> Account {
        let [channels, rate, bytes] = [Limit::Channels, Limit::PublishRate, Limit::Bytes]
            .map(|limit| self.metadata.limit(holder, limit));
        if usage.rate.swap(rate, Relaxed) != rate {
            usage.sent_until.store(0, Relaxed);
        }
        Account { usage, channels, rate, bytes }
    }
}

fn bytes_in(queues: &Queues, host: &VirtualHost, now: Time) -> u64 {
    let usage = &host.usage;
    if now.0 >= usage.bytes_until.load(Relaxed) {
        let (topology, queues) = (host.topology(), queues.load());
        usage.bytes_until.store(now.0 + SUM_LASTS_A_QUEUE * topology.queue_count() as u64, Relaxed);
        let figures = topology.queues().filter_map(|queue| Some(&queues.get(&queue.id())?.figures));
        let bytes = figures.map(|it| it.ready_bytes.load(Relaxed) + it.unsettled_bytes.load(Relaxed));
        usage.bytes.store(bytes.sum(), Relaxed);
    }
    usage.bytes.load(Relaxed)
}

impl Connection {
    /// Count this connection in a virtual host, if there is room.
    pub(super) fn count_in(&self, host: &VirtualHost) -> Result<(), Refusal> {
        let limit = self.broker.metadata().limit(&host.holder(), Limit::Connections);
        let counted =
            host.usage.connections.fetch_update(Relaxed, Relaxed, |open| (open < limit).then_some(open + 1));
        counted.map(drop).map_err(|_| Refusal::TooMany { bound: Bound::HostConnections, limit })
    }

    /// Look the limits up again.
    pub(super) fn renew_accounts(&mut self, now: Time) {
        let (Some(user), Some(host)) = (&self.user, &self.host) else { return };
        let usage = self.broker.access().user_usage.lock().of(user, now);
        self.access.accounts = Some([
            self.broker.access().account(&Holder::User(Arc::clone(user)), usage),
            self.broker.access().account(&host.holder(), Arc::clone(&host.usage)),
        ]);
        if let Some(before) = self.access.paused_until {
            // The rate may be another one now.
            self.set_pause(self.add_to_rates(0, now).map(|until| until.min(before)));
        }
    }

    /// Count the sessions that were opened or closed. One too many closes the connection, as in RabbitMQ.
    pub(crate) fn count_sessions(&mut self, now: Time) {
        let open = self.sessions.len() as u64;
        let before = std::mem::replace(&mut self.access.sessions, open);
        let mut reached = None;
        for (account, whose) in self.access.accounts.iter().flatten().zip(["user", "virtual host"]) {
            let all_before = account.usage.channels.fetch_add(open.wrapping_sub(before), Relaxed);
            if open > before && all_before >= account.channels {
                reached = Some(format!("the {whose}'s limit of {} channels is reached", account.channels));
            }
        }
        if let Some(reason) = reached {
            self.shut_out(reason, now);
        }
    }

    /// Give back all that this connection counts for. Its sessions have ended.
    pub(crate) fn close_accounts(&mut self, now: Time) {
        self.count_sessions(now);
        self.set_pause(None);
        if let (Some([_, host]), false) = (self.access.accounts.take(), self.role.is_unlisted()) {
            host.usage.connections.fetch_sub(1, Relaxed);
        }
    }

    /// Check that the virtual host has room for more messages.
    #[inline]
    pub(crate) fn check_room(&self, now: Time) -> Result<(), Refusal> {
        match (&self.access.accounts, &self.host) {
            (Some([_, Account { bytes: limit, .. }]), Some(host))
                if *limit != NO_LIMIT && bytes_in(self.broker.queues(), host, now) >= *limit =>
            {
                Err(self.refused(Refusal::TooMany { bound: Bound::HostBytes, limit: *limit }))
            }
            _ => Ok(()),
        }
    }

    /// Count publishes against the rates. Above one of them, the connection is not read for a while.
    #[inline]
    pub(crate) fn count_rate(&mut self, messages: u64, now: Time) {
        if let Some(until) = self.add_to_rates(messages, now) {
            self.set_pause(Some(until));
        }
    }

    /// Returns until when publishers are above a rate, if they are.
    #[inline]
    fn add_to_rates(&self, messages: u64, now: Time) -> Option<Time> {
        let limited = self.access.accounts.iter().flatten().filter(|account| account.rate != NO_LIMIT);
        let until = limited.map(|account| {
            let later = |until: u64| {
                until.max(now.0.saturating_sub(SECOND)) + messages * SECOND / account.rate.max(1)
            };
            let (Ok(before) | Err(before)) =
                account.usage.sent_until.fetch_update(Relaxed, Relaxed, |until| Some(later(until)));
            Time(later(before))
        });
        until.max().filter(|until| *until > now)
    }

    /// Whether the connection is not to be read, because it is above a rate.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.access.paused_until.is_some()
    }

    fn set_pause(&mut self, until: Option<Time>) {
        if let Some(before) = std::mem::replace(&mut self.access.paused_until, until) {
            self.broker.delays().cancel(self.id, before);
        }
    }

    /// Ready when the connection is within its rates. Otherwise the task is woken then.
    #[inline]
    pub(crate) fn poll_rate(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(until) = self.access.paused_until else { return Poll::Ready(()) };
        if self.broker.clock().now() < until {
            self.broker.delays().delay(self.id, until, Delayed::Read(context.waker().clone()));
            return Poll::Pending;
        }
        self.set_pause(None);
        Poll::Ready(())
    }
}
