//! Broker events, delivered as they happen to the sink that management has installed.
//!
//! The thread that performed an operation calls `Runtime::emit` with no lock held, before the
//! client receives its response. Without an [`EventSink`], the call costs one pointer check, and the event is
//! not built.
//!
//! A sink may publish messages, which may raise further events, such as a threshold event of the receiving
//! queue. These nested events wait until the sink has returned. They are rate-limited, because queues could
//! otherwise trigger each other's events indefinitely.

use crate::runtime::blocking::run_blocking;
use crate::runtime::clock::Clock;
use fairlead_kernel::Time;
use fairlead_kernel::session::Properties;
use fairlead_kernel::settings::{Binding, ConsumerSettings, ExchangeSettings, QueueSettings};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// Most events in a second that are raised by what a sink publishes.
const CAUSED_MOST: u32 = 256;
/// Nanoseconds in a second.
const SECOND: u64 = 1_000_000_000;

/// The client that has done something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// The client's address.
    pub peer: SocketAddr,
    /// The broker's address.
    pub local: SocketAddr,
    /// The user's name; empty before the login.
    pub user: Arc<str>,
    /// Whether it is a client of the local socket. Only its own node needs to know that.
    #[serde(skip)]
    pub is_socket: bool,
}

/// Whether a declaration has created something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// It was created.
    Created,
    /// It existed already.
    Existing,
}

/// The direction in which a queue's depth has crossed a threshold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crossing {
    /// The depth has reached the upper threshold.
    Upward,
    /// The depth has fallen to the lower threshold.
    Downward,
}

/// Something that has happened.
#[derive(Clone, Debug, PartialEq)]
pub enum BrokerEvent {
    /// A client has logged in and opened its virtual host.
    ClientConnected {
        /// The client.
        actor: Actor,
        /// The virtual host.
        vhost: Arc<str>,
        /// The properties that the client has sent.
        properties: Properties,
    },
    /// A client was refused.
    ClientRefused {
        /// The client, as far as it is known.
        actor: Actor,
        /// The reason, in words for people.
        reason: String,
    },
    /// A client that had connected has gone.
    ClientDisconnected {
        /// The client.
        actor: Actor,
        /// The virtual host.
        vhost: Arc<str>,
        /// The properties that the client has sent.
        properties: Properties,
    },
    /// A queue was declared.
    QueueDeclared {
        /// The client that declared it; `None` for management.
        actor: Option<Actor>,
        /// The virtual host.
        vhost: Arc<str>,
        /// The queue's name.
        name: Arc<str>,
        /// The queue's settings.
        settings: Arc<QueueSettings>,
        /// Whether the queue belongs to its session or connection alone.
        exclusive: bool,
        /// Whether the queue is new.
        disposition: Disposition,
    },
    /// A queue was deleted.
    QueueDeleted {
        /// The client that deleted it; `None` if the queue went by itself, or for management.
        actor: Option<Actor>,
        /// The virtual host.
        vhost: Arc<str>,
        /// The queue's name.
        name: Arc<str>,
    },
    /// An exchange was declared.
    ExchangeDeclared {
        /// The client that declared it; `None` for management.
        actor: Option<Actor>,
        /// The virtual host.
        vhost: Arc<str>,
        /// The exchange's name.
        name: Arc<str>,
        /// The exchange's settings.
        settings: Arc<ExchangeSettings>,
        /// Whether the exchange is new.
        disposition: Disposition,
    },
    /// An exchange was deleted.
    ExchangeDeleted {
        /// The client that deleted it; `None` if the exchange went by itself, or for management.
        actor: Option<Actor>,
        /// The virtual host.
        vhost: Arc<str>,
        /// The exchange's name.
        name: Arc<str>,
    },
    /// A binding was created.
    Bound {
        /// The client that created it; `None` for management.
        actor: Option<Actor>,
        /// The virtual host.
        vhost: Arc<str>,
        /// The binding.
        binding: Binding,
    },
    /// A binding was deleted. There is no event for one that goes with its queue or its exchange.
    Unbound {
        /// The client that deleted it; `None` for management.
        actor: Option<Actor>,
        /// The virtual host.
        vhost: Arc<str>,
        /// The binding.
        binding: Binding,
    },
    /// A consumer was started.
    Subscribed {
        /// The consumer's client.
        actor: Actor,
        /// The virtual host.
        vhost: Arc<str>,
        /// The queue's name.
        queue: Arc<str>,
        /// The settings that the client asked for, including the tag.
        settings: Arc<ConsumerSettings>,
    },
    /// A consumer was stopped.
    Unsubscribed {
        /// The consumer's client.
        actor: Actor,
        /// The virtual host.
        vhost: Arc<str>,
        /// The queue's name.
        queue: Arc<str>,
        /// The settings that the client asked for, including the tag.
        settings: Arc<ConsumerSettings>,
    },
    /// A queue's depth has crossed a threshold from its arguments.
    ThresholdCrossed {
        /// The virtual host.
        vhost: Arc<str>,
        /// The queue's name.
        queue: Arc<str>,
        /// The direction.
        crossing: Crossing,
        /// Whether to publish the event in the older form as well, `queueThresholdExceeded`.
        exceeded: bool,
        /// Messages in the queue, including acquired ones.
        messages: u64,
        /// Bytes of these messages, as the queue's limits count them.
        bytes: u64,
    },
}

impl BrokerEvent {
    /// The event's virtual host; `None` if the client had not opened one.
    #[must_use]
    pub fn vhost(&self) -> Option<&Arc<str>> {
        match self {
            BrokerEvent::ClientRefused { .. } => None,
            BrokerEvent::ClientConnected { vhost, .. }
            | BrokerEvent::ClientDisconnected { vhost, .. }
            | BrokerEvent::QueueDeclared { vhost, .. }
            | BrokerEvent::QueueDeleted { vhost, .. }
            | BrokerEvent::ExchangeDeclared { vhost, .. }
            | BrokerEvent::ExchangeDeleted { vhost, .. }
            | BrokerEvent::Bound { vhost, .. }
            | BrokerEvent::Unbound { vhost, .. }
            | BrokerEvent::Subscribed { vhost, .. }
            | BrokerEvent::Unsubscribed { vhost, .. }
            | BrokerEvent::ThresholdCrossed { vhost, .. } => Some(vhost),
        }
    }
}

/// A receiver of events.
pub trait EventSink: Send + Sync {
    /// Take an event. This is called on the thread that has done something, with no lock held and before its
    /// client is told that it is done. A sink may publish, and must not wait.
    fn on_event(&self, event: &BrokerEvent);
}

/// The sink, and a limit for events that it causes.
#[derive(Default)]
pub(crate) struct Events {
    sink: OnceLock<Arc<dyn EventSink>>,
    /// Counts the events that the sink has caused. Rank: leaf.
    caused: Mutex<SecondCount>,
}

/// A number of events in one second.
#[derive(Default)]
struct SecondCount {
    second: u64,
    count: u32,
}

impl SecondCount {
    /// Count one more. Returns the number in this second.
    fn count(&mut self, now: Time) -> u32 {
        let second = now.0 / SECOND;
        if self.second != second {
            *self = SecondCount { second, count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count
    }
}

thread_local! {
    /// Whether the sink is at work on this thread.
    static RAISING: Cell<bool> = const { Cell::new(false) };
    /// Events that were raised meanwhile.
    static CAUSED: RefCell<VecDeque<BrokerEvent>> = const { RefCell::new(VecDeque::new()) };
}

impl Events {
    /// Set the sink. Returns false if there is one already.
    pub(crate) fn set(&self, sink: Arc<dyn EventSink>) -> bool {
        self.sink.set(sink).is_ok()
    }

    /// Whether there is a sink.
    #[inline]
    pub(crate) fn has_sink(&self) -> bool {
        self.sink.get().is_some()
    }

    /// Raise an event, as `Runtime::emit` says.
    #[inline]
    pub(crate) fn emit(&self, clock: &Clock, event: impl FnOnce() -> BrokerEvent) {
        if let Some(sink) = self.sink.get() {
            self.tell(&**sink, clock, event());
        }
    }

    #[cold]
    fn tell(&self, sink: &dyn EventSink, clock: &Clock, event: BrokerEvent) {
        if RAISING.replace(true) {
            CAUSED.with_borrow_mut(|caused| caused.push_back(event));
            return;
        }
        let _raised = RaisingGuard;
        // One turn may raise hundreds of these events, and each may go to hundreds of queues.
        if matches!(event, BrokerEvent::ThresholdCrossed { .. }) {
            run_blocking(|| sink.on_event(&event));
        } else {
            sink.on_event(&event);
        }
        if CAUSED.with_borrow(|caused| !caused.is_empty()) {
            run_blocking(|| self.tell_caused(sink, clock));
        }
    }

    fn tell_caused(&self, sink: &dyn EventSink, clock: &Clock) {
        while let Some(event) = CAUSED.with_borrow_mut(VecDeque::pop_front) {
            let told = self.caused.lock().count(clock.now());
            if told > CAUSED_MOST {
                // The log has one line a second.
                if told == CAUSED_MOST + 1 {
                    tracing::warn!(
                        "too many events caused by other events; dropping the rest for this second"
                    );
                }
                break;
            }
            sink.on_event(&event);
        }
    }
}

/// Ends a sink's work when it is dropped, also after a panic.
struct RaisingGuard;

impl Drop for RaisingGuard {
    fn drop(&mut self) {
        CAUSED.with_borrow_mut(VecDeque::clear);
        RAISING.set(false);
    }
}
