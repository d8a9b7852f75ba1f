//! Traffic counters of exchanges. They are updated once per batch and route, so a message costs two
//! additions.
//!
//! A cached route counts its messages in the current batch, and adds the sum to its exchange's counters when
//! the batch ends. The counters are dropped with their exchange.

use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::queue::Volume;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Messages that came to an exchange since it was declared, or since this process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExchangeTraffic {
    /// Messages that reached a queue.
    pub routed: Volume,
    /// Messages that reached none.
    pub dropped: Volume,
}

/// Traffic counters of one exchange.
#[derive(Debug, Default)]
pub(crate) struct ExchangeCounters {
    routed: TrafficCounter,
    dropped: TrafficCounter,
}

#[derive(Debug, Default)]
struct TrafficCounter {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl TrafficCounter {
    fn read(&self) -> Volume {
        let (messages, bytes) = (self.messages.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed));
        Volume { messages, bytes }
    }
}

impl ExchangeCounters {
    /// Count messages that reached a queue, or none.
    pub(crate) fn count(&self, volume: Volume, reached: bool) {
        let figure = if reached { &self.routed } else { &self.dropped };
        figure.messages.fetch_add(volume.messages, Ordering::Relaxed);
        figure.bytes.fetch_add(volume.bytes, Ordering::Relaxed);
    }
}

/// Counters of those exchanges of a virtual host that have had traffic. Rank: leaf.
#[derive(Debug, Default)]
pub(crate) struct TrafficByExchange(RwLock<HashMap<Arc<str>, Arc<ExchangeCounters>>>);

impl VirtualHost {
    /// The counters of an existing exchange.
    pub(crate) fn exchange_counters(&self, exchange: &str) -> Arc<ExchangeCounters> {
        if let Some(figures) = self.traffic.0.read().get(exchange) {
            return Arc::clone(figures);
        }
        Arc::clone(self.traffic.0.write().entry(exchange.into()).or_default())
    }

    /// Drop the counters of an exchange that has gone.
    pub(crate) fn forget_exchange_counters(&self, exchange: &str) {
        self.traffic.0.write().remove(exchange);
    }

    /// The traffic of an exchange so far.
    pub(crate) fn exchange_traffic(&self, exchange: &str) -> ExchangeTraffic {
        let figures = self.traffic.0.read().get(exchange).cloned().unwrap_or_default();
        ExchangeTraffic { routed: figures.routed.read(), dropped: figures.dropped.read() }
    }
}
