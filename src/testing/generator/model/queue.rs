//! A queue, with all settings that it may have had. The model does not decide which of them applied to a message.

use crate::client::SessionState;
use crate::plan::{Queue, Settings};
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certainty {
    No,
    Maybe,
    Yes,
}

/// The most messages that a confirmed change of settings may remove, by its preview.
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    pub losses: u64,
    /// The number of messages that had been published before the change.
    pub messages: usize,
    pub at: u64,
}

/// A purge or a deletion, which may have removed the messages that the queue had.
#[derive(Clone, Copy, Debug)]
pub struct Removal {
    pub began: u64,
    /// Later messages are safe. It is `u64::MAX` while the broker may still carry the removal out.
    pub until: u64,
    /// The only key that it removes.
    pub key: Option<u64>,
    /// If the queue itself was missing until the end: since when. A purge spares what consumers hold.
    pub deleted_at: Option<u64>,
}

#[derive(Debug)]
pub struct QueueState {
    pub queue: Queue,
    pub is_declared: bool,
    /// Whether it may have been deleted, or has been unused for long enough to expire.
    pub may_be_gone: bool,
    /// When an operator's deletion was answered, unless the queue has been declared again.
    pub deleted_at: Option<u64>,
    pub removals: Vec<Removal>,
    /// If an operator has deleted it on the condition that it has no messages: when that began, and whether any message
    /// would have prevented it, or only a dead letter for certain.
    pub empty_at: Option<(u64, bool)>,
    /// Whether an operator waits for the answer to an action on it.
    pub is_changing: bool,
    pub is_bound: Certainty,
    /// The first message whose dead letter certainly has a route.
    pub routed_since: Option<usize>,
    /// The first message that was published after the queue was paused.
    pub paused_since: Option<usize>,
    /// Whether an operator may have paused it at any time.
    pub was_paused: bool,
    /// How often its dead letters were sent back.
    pub retries: usize,
    /// Whether an operator may have moved messages into it.
    pub was_moved: bool,
    /// Whether it may move into a group or to another node at any time, which closes the connections of its consumers.
    pub is_moving: bool,
    /// How often an operator has got messages and requeued them.
    pub gets: u64,
    /// Whether an operator may have rejected messages that the model has not seen.
    pub has_unseen_rejections: bool,
    /// Whether a user other than the contractor may have created its bridge.
    pub has_other_bridge: bool,
    /// Whether a bridge may have moved its messages to the queue for its dead letters.
    pub is_bridged: bool,
    /// Since when its bridge has certainly been paused.
    pub buffered_since: Option<u64>,
    /// The messages of a stream by their offsets.
    pub offsets: BTreeMap<u64, usize>,
    /// The highest offset that a stream may have stored for its named readers.
    pub stored_offset: u64,
    /// When they have acknowledged messages, each time with the connection and the next offset.
    pub acknowledged: Vec<(u64, usize, u64)>,
    /// What the client of an MQTT session keeps between its connections.
    pub client_state: Rc<RefCell<SessionState>>,
    pub promise: Option<Promise>,
    /// Whether its arguments and its policy certainly name a dead-letter exchange.
    pub(super) routes: [bool; 2],
    /// Whether a second policy may apply instead of the first.
    pub(super) is_overruled: bool,
    /// Whether the exchange for its dead letters may have been deleted.
    pub has_lost_exchange: bool,
    pub(super) last_used: u64,
    history: Vec<(String, Value)>,
}

impl QueueState {
    pub fn new(queue: Queue, now: u64) -> QueueState {
        let has_route = queue.arguments.contains_key("x-dead-letter-exchange");
        QueueState {
            is_declared: false,
            may_be_gone: false,
            deleted_at: None,
            removals: Vec::new(),
            empty_at: None,
            is_changing: false,
            is_bound: Certainty::No,
            routed_since: has_route.then_some(0),
            paused_since: None,
            was_paused: false,
            retries: 0,
            was_moved: false,
            is_moving: false,
            gets: 0,
            has_unseen_rejections: false,
            has_other_bridge: false,
            is_bridged: false,
            buffered_since: None,
            offsets: BTreeMap::new(),
            stored_offset: 0,
            acknowledged: Vec::new(),
            client_state: Rc::default(),
            promise: None,
            routes: [has_route, false],
            is_overruled: false,
            has_lost_exchange: false,
            last_used: now,
            history: queue.arguments.clone().into_iter().collect(),
            queue,
        }
    }

    pub(super) fn add_settings(&mut self, settings: &Settings) {
        self.history.extend(settings.clone());
    }

    fn values(&self, name: &'static str) -> impl Iterator<Item = &Value> {
        self.history.iter().filter(move |(key, _)| key == name).map(|(_, value)| value)
    }

    pub fn has(&self, name: &'static str) -> bool {
        self.values(name).any(|value| !value.is_null())
    }

    pub fn had(&self, name: &'static str, word: &str) -> bool {
        self.values(name).any(|value| value == word)
    }

    /// The lowest value of a setting. A negative one is no limit.
    pub fn least(&self, name: &'static str) -> Option<u64> {
        self.values(name).filter_map(Value::as_u64).min()
    }

    /// The value of an argument that nothing has changed.
    pub fn fixed(&self, name: &'static str) -> Option<u64> {
        self.queue.arguments.get(name).filter(|_| self.values(name).count() == 1)?.as_u64()
    }

    pub fn is_stream(&self) -> bool {
        self.queue.is_stream()
    }

    /// Whether it may be missing now, or may have been missing earlier.
    pub fn may_have_gone(&self) -> bool {
        self.may_be_gone || self.removals.iter().any(|it| it.deleted_at.is_some())
    }

    /// Whether nothing that the plan does to it ends its consumers.
    pub fn keeps_consumers(&self) -> bool {
        !self.may_have_gone() && !self.may_time_out() && !self.is_moving && !self.is_changing
    }

    /// Whether it delivers each ready message to any consumer that has credit.
    pub fn delivers_freely(&self) -> bool {
        const GATES: [&str; 5] = [
            "x-max-delivery-rate",
            "x-max-unacked",
            "x-max-unacked-per-key",
            "x-group-key",
            "x-single-active-consumer",
        ];
        self.keeps_consumers()
            && !self.was_paused
            && !self.is_stream()
            && !GATES.iter().any(|name| self.has(name))
    }

    pub fn may_drop_head(&self) -> bool {
        !self.queue.arguments.contains_key("x-overflow")
            || self.values("x-overflow").any(|value| value.is_null() || value == "drop-head")
    }

    pub fn may_reject(&self) -> bool {
        self.had("x-overflow", "reject-publish") || self.dead_letters_refusals()
    }

    /// Whether it may refuse a message even while it is empty.
    pub fn may_never_accept(&self) -> bool {
        self.may_reject() && (self.least("x-max-length") == Some(0) || self.has("x-max-length-bytes"))
    }

    /// Whether its dead letters certainly wait until their target takes them.
    pub fn keeps_dead_letters(&self) -> bool {
        let name = "x-dead-letter-strategy";
        self.queue.arguments.contains_key(name) && self.values(name).all(|value| value == "at-least-once")
    }

    pub fn dead_letters_refusals(&self) -> bool {
        self.had("x-overflow", "reject-publish-dlx")
    }

    pub fn may_time_out(&self) -> bool {
        self.values("x-consumer-timeout").any(|value| value.as_u64() > Some(0))
    }

    /// Whether its pattern matches a routing key.
    pub fn matches(&self, key: &str) -> bool {
        let words = |text| str::split(text, '.').collect::<Vec<_>>();
        self.queue.pattern.as_deref().is_some_and(|pattern| matches(&words(pattern), &words(key)))
    }
}

fn matches(pattern: &[&str], key: &[&str]) -> bool {
    match (pattern, key) {
        ([], _) => key.is_empty(),
        (["#", rest @ ..], _) => (0..=key.len()).any(|skipped| matches(rest, &key[skipped..])),
        ([word, pattern @ ..], [first, key @ ..]) => (*word == "*" || word == first) && matches(pattern, key),
        (_, []) => false,
    }
}
