//! Reports the publishes without confirms that were on their way to a node when its link ended.
//!
//! The node answers a ping only after the records before it, so one ping at a time reveals which publishes have arrived.
//! A confirm would reveal that too, but would make the node sync its journal.

use crate::runtime::DiscardSite;
use crate::runtime::outbox::Outbox;
use crate::services::Services;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::session::Event;
use fairlead_kernel::{ConnectionId, Refusal, SessionId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Some publishes without confirms.
#[derive(Debug, Default)]
pub(crate) struct SilentPublishes {
    /// Their numbers, by virtual host and exchange.
    pub(crate) counts: BTreeMap<(Arc<str>, String), u64>,
    /// The sessions that must end if the publishes are lost, each with its outbox and whether it has ended already.
    pub(crate) sessions: BTreeMap<(ConnectionId, SessionId), (Arc<Outbox>, Arc<AtomicBool>)>,
}

impl SilentPublishes {
    fn add(&mut self, later: SilentPublishes) {
        later.counts.into_iter().for_each(|(key, count)| *self.counts.entry(key).or_default() += count);
        self.sessions.extend(later.sessions);
    }

    /// Counts the publishes as discarded, and ends their sessions.
    pub(crate) fn report_loss(self, services: &Services, refusal: &Refusal) {
        for ((vhost, exchange), messages) in self.counts {
            let (vhost, site) = (&*vhost, (DiscardSite::Exchange, &*exchange));
            if let Some(host) = services.hosts().host(vhost) {
                host.count_discarded(services.runtime(), site, DiscardReason::Unavailable, messages);
            }
            let reason = refusal.to_string();
            tracing::warn!(vhost, exchange, messages, reason, "publishes without confirms may be lost");
        }
        for ((_, session), (outbox, ended)) in self.sessions {
            if !ended.load(Ordering::Acquire) {
                outbox.send_and_wake(Event::PublishRefused { session, refusal: refusal.clone() });
            }
        }
    }
}

/// The publishes that one node may not have received yet.
#[derive(Debug, Default)]
pub(crate) struct SilentWindow {
    before_ping: SilentPublishes,
    after_ping: SilentPublishes,
}

impl SilentWindow {
    /// Adds publishes that were just sent. Returns whether a ping must follow them.
    pub(super) fn add(&mut self, sent: SilentPublishes) -> bool {
        self.after_ping.add(sent);
        self.before_ping.counts.is_empty() && self.advance()
    }

    /// Forgets the publishes before the ping that was answered. Returns whether the others need a new ping.
    pub(super) fn advance(&mut self) -> bool {
        self.before_ping = std::mem::take(&mut self.after_ping);
        !self.before_ping.counts.is_empty()
    }

    pub(crate) fn into_publishes(mut self) -> SilentPublishes {
        self.before_ping.add(self.after_ping);
        self.before_ping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_covers_only_the_publishes_before_its_ping() {
        let key = (Arc::from("/"), "orders".to_owned());
        let sent = |count| SilentPublishes { counts: [(key.clone(), count)].into(), ..Default::default() };
        let mut window = SilentWindow::default();
        assert_eq!([window.add(sent(1)), window.advance()], [true, false]);
        assert_eq!([2, 4, 8].map(|count| window.add(sent(count))), [true, false, false]);
        assert_eq!([window.advance(), window.add(sent(16))], [true, false]);
        assert_eq!(window.into_publishes().counts[&key], 4 + 8 + 16);
    }
}
