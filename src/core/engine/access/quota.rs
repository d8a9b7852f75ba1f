//! Enforces the limits of a user and a virtual host on one connection. A batch of publishes is counted as a
//! whole, so the driver keeps batches small under a rate limit.

use crate::access::AccessControl;
use crate::metadata::Metadata;
use crate::model::{Holder, Limit, NO_LIMIT};
use crate::runtime::{Delayed, Runtime};
use crate::topology::{Usage, VirtualHost};
use fairlead_kernel::{ConnectionId, Time};
use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The usage of each user. An entry outlives the user's connections while sessions or a rate limit need it.
#[derive(Debug, Default)]
pub(super) struct UserUsage(HashMap<Arc<str>, Arc<Usage>>);

impl UserUsage {
    fn of(&mut self, user: &Arc<str>, now: Time) -> Arc<Usage> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, usage| Arc::strong_count(usage) > 1 || usage.has_recent_publishes(now));
            self.0.reserve(self.0.len());
        }
        Arc::clone(self.0.entry(Arc::clone(user)).or_default())
    }
}

/// The cached limits of a user or a virtual host, with the usage that counts against them.
#[derive(Clone, Debug)]
struct Account {
    usage: Arc<Usage>,
    channels: u64,
    rate: u64,
    bytes: u64,
}

impl Account {
    fn new(metadata: &Metadata, holder: &Holder, usage: Arc<Usage>) -> Account {
        let [channels, rate] = [Limit::Channels, Limit::PublishRate].map(|it| metadata.limit(holder, it));
        usage.set_rate(rate);
        Account { usage, channels, rate, bytes: metadata.byte_limit(holder) }
    }
}

/// The limits that apply to a connection, and its share of the usage.
#[derive(Debug)]
pub(crate) struct Quota {
    connection: ConnectionId,
    /// The accounts of the user and of the virtual host, once that is open.
    accounts: Option<[Account; 2]>,
    /// The number of sessions that the accounts include.
    sessions: u64,
    /// The connection is not read until then, because it has exceeded a rate limit.
    paused_until: Option<Time>,
}

impl Quota {
    pub(crate) fn new(connection: ConnectionId) -> Quota {
        Quota { connection, accounts: None, sessions: 0, paused_until: None }
    }

    /// The same limits for another connection.
    pub(crate) fn share_with(&self, connection: ConnectionId) -> Quota {
        Quota { accounts: self.accounts.clone(), ..Quota::new(connection) }
    }

    /// Looks up the limits again.
    pub(crate) fn renew(&mut self, access: &AccessControl, user: &Arc<str>, host: &VirtualHost, now: Time) {
        let usage = access.user_usage.lock().of(user, now);
        self.accounts = Some([
            Account::new(&access.metadata, &Holder::User(Arc::clone(user)), usage),
            Account::new(&access.metadata, &host.holder(), Arc::clone(host.usage())),
        ]);
        if let Some(before) = self.paused_until {
            // The rate may have changed.
            self.set_pause(&access.runtime, self.add_to_rates(0, now).map(|until| until.min(before)));
        }
    }

    /// Records the number of open sessions. The error is the reason to close the connection, as RabbitMQ
    /// does.
    pub(crate) fn count_sessions(&mut self, open: u64) -> Result<(), String> {
        let before = std::mem::replace(&mut self.sessions, open);
        let mut result = Ok(());
        for (account, whose) in self.accounts.iter().flatten().zip(["user", "virtual host"]) {
            if account.usage.change_channels(before, open) >= account.channels && open > before {
                result = Err(format!("the {whose}'s limit of {} channels is reached", account.channels));
            }
        }
        result
    }

    /// Releases the connection's share. `is_counted` says whether the virtual host counts it as a connection.
    pub(crate) fn close(&mut self, runtime: &Runtime, is_counted: bool) {
        // Only a growing number can exceed a limit.
        let _ = self.count_sessions(0);
        self.set_pause(runtime, None);
        if let (Some([_, host]), true) = (self.accounts.take(), is_counted) {
            host.usage.remove_connection();
        }
    }

    /// The lower of the virtual host's `max-bytes` and `max-stored-bytes`, if it has one.
    #[inline]
    pub(crate) fn byte_limit(&self) -> Option<u64> {
        self.accounts.as_ref().map(|[_, host]| host.bytes).filter(|limit| *limit != NO_LIMIT)
    }

    /// The lower of the user's and the virtual host's `max-publish-rate`, if there is one.
    #[inline]
    pub(crate) fn rate_limit(&self) -> Option<u64> {
        self.accounts.as_ref().map(|[user, host]| user.rate.min(host.rate)).filter(|rate| *rate != NO_LIMIT)
    }

    /// Counts publishes, and pauses the connection if they exceed a rate limit.
    #[inline]
    pub(crate) fn count_publishes(&mut self, runtime: &Runtime, messages: u64, now: Time) {
        if let Some(until) = self.add_to_rates(messages, now) {
            self.set_pause(runtime, Some(until));
        }
    }

    /// Returns until when a rate limit is exceeded, if one is.
    #[inline]
    fn add_to_rates(&self, messages: u64, now: Time) -> Option<Time> {
        let limited = self.accounts.iter().flatten().filter(|account| account.rate != NO_LIMIT);
        limited
            .map(|account| account.usage.add_publishes(messages, account.rate, now))
            .max()
            .filter(|until| *until > now)
    }

    pub(crate) fn paused_until(&self) -> Option<Time> {
        self.paused_until
    }

    fn set_pause(&mut self, runtime: &Runtime, until: Option<Time>) {
        if let Some(before) = std::mem::replace(&mut self.paused_until, until) {
            runtime.delays().cancel(self.connection, before);
        }
    }

    /// Ready when the connection is within its rate limits.
    #[inline]
    pub(crate) fn poll_rate(&mut self, runtime: &Runtime, context: &mut Context<'_>) -> Poll<()> {
        let Some(until) = self.paused_until else { return Poll::Ready(()) };
        if runtime.clock().now() < until {
            runtime.delay(self.connection, until, Delayed::Read(context.waker().clone()));
            return Poll::Pending;
        }
        self.set_pause(runtime, None);
        Poll::Ready(())
    }
}
