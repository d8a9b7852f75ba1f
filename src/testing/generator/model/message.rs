//! A message, and its entry in each queue.

/// The header that every message has, for the settings that name one.
pub const KEY_HEADER: &str = "key";
pub const PADDING_HEADER: &str = "padding";
const ID_HEADER: &str = "x-deduplication-header";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Queue(usize),
    /// A routing key of `amq.topic`.
    Topic(String),
    /// The same, after a delayed exchange.
    Delayed(String),
    MissingExchange,
}

/// What a publisher knows about its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Unknown,
    /// It was published without a confirm, and a later request on its channel has succeeded.
    Unopposed,
    Confirmed,
    /// It must not be delivered, for this reason.
    Void(&'static str),
}

#[derive(Debug)]
pub struct Message {
    /// The connection of its publisher.
    pub connection: usize,
    pub address: Address,
    pub size: u64,
    pub padding: u64,
    pub odd_header: Option<(String, String)>,
    pub priority: u8,
    pub user_id: Option<String>,
    pub key: u64,
    pub is_persistent: bool,
    pub sent_at: u64,
    pub delay: u64,
    pub time_to_live: Option<u64>,
    pub is_retained: bool,
    pub status: Status,
    pub confirmed_at: Option<u64>,
    /// When its status has last changed.
    pub answered_at: u64,
    /// The message for which a worker has published this one.
    pub job: Option<usize>,
    pub entries: Vec<Entry>,
}

impl Status {
    pub const FORBIDDEN: Status = Status::Void("its publisher had no permission");
    pub const NACKED: Status = Status::Void("it was nacked");
    pub const RETURNED: Status = Status::Void("it was returned");

    pub fn is_accepted(self) -> bool {
        matches!(self, Status::Confirmed | Status::Unopposed)
    }
}

impl Address {
    pub fn topic(&self) -> Option<&str> {
        match self {
            Address::Queue(_) | Address::MissingExchange => None,
            Address::Topic(key) | Address::Delayed(key) => Some(key),
        }
    }
}

impl Message {
    /// The bytes that its publisher has chosen.
    pub fn bytes(&self) -> u64 {
        self.size + self.padding
    }

    /// Its headers, except for its delay.
    pub fn headers(&self) -> Vec<(&str, String)> {
        let padding = (self.padding > 0).then(|| (PADDING_HEADER, "p".repeat(self.padding as usize)));
        let odd = self.odd_header.iter().map(|(name, value)| (&**name, value.clone()));
        [KEY_HEADER, ID_HEADER]
            .map(|name| (name, self.key.to_string()))
            .into_iter()
            .chain(padding)
            .chain(odd)
            .collect()
    }

    /// Whether it is routed only when it is due.
    pub fn is_held(&self) -> bool {
        matches!(self.address, Address::Delayed(_)) || (self.is_retained && self.delay > 0)
    }

    /// Whether the broker had confirmed it before this time.
    pub fn is_confirmed_before(&self, time: u64) -> bool {
        self.status == Status::Confirmed && self.confirmed_at.is_some_and(|at| at < time)
    }

    pub fn delay_header(&self) -> &'static str {
        if matches!(self.address, Address::Delayed(_)) { "x-delay" } else { "x-opt-delivery-delay" }
    }

    /// A message that is void stays so: a confirm follows the return of an unroutable message.
    pub fn accept(&mut self, status: Status) {
        if !matches!(self.status, Status::Void(_)) {
            self.status = status;
        }
    }

    pub fn entry(&self, queue: usize) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.queue == queue)
    }

    pub fn entry_mut(&mut self, queue: usize) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.queue == queue)
    }
}

/// A message in one queue. Its dead letter belongs to the same entry.
#[derive(Debug)]
pub struct Entry {
    pub queue: usize,
    /// An event that may have removed it, or kept it out.
    pub excuse: Option<&'static str>,
    /// Whether a purge has certainly removed it.
    pub is_purged: bool,
    pub deliveries: Vec<Delivery>,
}

impl Entry {
    pub const LOST_EXCHANGE: &str = "deleted with the delayed exchange";
    pub const REBOUND: &str = "published while a binding changed";

    pub fn new(queue: usize, excuse: Option<&'static str>) -> Entry {
        Entry { queue, excuse, is_purged: false, deliveries: Vec::new() }
    }

    pub fn is_consumed(&self) -> bool {
        self.deliveries.iter().any(|it| it.outcome == Outcome::Consumed)
    }

    pub fn deliveries_from(&self, queue: usize) -> impl Iterator<Item = &Delivery> {
        self.deliveries.iter().filter(move |it| it.queue == queue)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub connection: usize,
    pub at: u64,
    /// When its client has decided the outcome.
    pub settled_at: u64,
    pub is_flagged: bool,
    /// The entry's queue, or one for its dead letters.
    pub queue: usize,
    pub outcome: Outcome,
}

/// A delivery that its client settles later.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    pub message: usize,
    /// The queue of its entry, and its position among the deliveries of that.
    pub queue: usize,
    pub delivery: usize,
    /// The message that a worker has published for it.
    pub result: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Held,
    Consumed,
    Requeued,
    Rejected,
}
