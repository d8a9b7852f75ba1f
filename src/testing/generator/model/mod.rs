//! What the clients have done and seen. The oracles judge these facts by the manual, and share no logic with the product.
//!
//! - `message`: a message, and its entry in each queue.
//! - `queue`: a queue, with all settings that it may have had.
//! - `connection`: a connection and its consumers.
//! - `rights`: what each user may do.
//! - `faults`: what faults allow.
//! - `changes`: the effects of an operator's actions.

mod changes;
mod connection;
mod faults;
mod message;
mod queue;
mod rights;

pub use changes::{Answer, LIMITS, Preview};
pub use connection::{Connection, Consumer, Reader};
pub use message::{Address, Delivery, Entry, Job, KEY_HEADER, Message, Outcome, PADDING_HEADER, Status};
pub use queue::{Certainty, QueueState, Removal};
pub use rights::{Revoked, Right};

use crate::os;
use crate::plan::{Batch, DELAYED_EXCHANGE, Profile, Protocol, Publishing, Role, User};
use std::ops::Range;

/// What the model allows for delays in the network and in timers, in milliseconds.
pub const TOLERANCE: u64 = 1_000;

/// The routing key of the retained status of an MQTT session.
pub fn status_topic(session: usize) -> String {
    format!("status.{session}")
}

#[derive(Debug, Default)]
pub struct Model {
    pub is_cluster: bool,
    pub queues: Vec<QueueState>,
    /// The number of a message is its position.
    pub messages: Vec<Message>,
    pub connections: Vec<Connection>,
    pub revoked: Option<Revoked>,
    /// The node whose connections may end, until its fault does.
    pub doubted_node: Option<usize>,
    /// Whether a single broker has crashed.
    pub has_crashed: bool,
    /// Whether a node of the cluster has had a fault.
    pub has_failed_over: bool,
    /// Whether a fault may have left a group without a leader for long.
    pub has_stopped_groups: bool,
    pub has_lost_delayed_exchange: bool,
    /// Whether the virtual host may have a limit on bytes.
    pub has_quota: bool,
    /// Whether clients have left requests of the HTTP API unfinished.
    pub has_neglected_requests: bool,
    /// Whether a request of an operator has had no clear answer, so that it may take effect at any time.
    pub has_unknown_change: bool,
    /// Whether the last queue has been drained.
    pub is_drained: bool,
    /// The times of the faults.
    pub faults: Vec<Range<u64>>,
    /// The messages of each commit that was sent.
    pub commits: Vec<Vec<usize>>,
    /// The messages of the distributed transactions that are prepared, and wait for an operator.
    pub prepared: Vec<usize>,
    /// The deliveries for which workers have published a result, and then an acknowledgement.
    pub jobs: Vec<Job>,
    /// Whether a backup has replaced the disk.
    pub is_restored: bool,
}

impl Model {
    pub fn new(is_cluster: bool) -> Model {
        Model { is_cluster, ..Model::default() }
    }

    pub fn connect(&mut self, profile: Profile) -> usize {
        self.connections.push(Connection::new(profile, self.doubted_node == Some(profile.node)));
        self.connections.len() - 1
    }

    /// The queue to which the messages of this one were published.
    pub fn source(&self, queue: usize) -> usize {
        if let Role::DeadLetters { source } = self.queues[queue].queue.role {
            self.source(source)
        } else {
            queue
        }
    }

    pub fn dead_letter_queue(&self, source: usize) -> Option<usize> {
        self.queues.iter().position(|it| it.queue.role == Role::DeadLetters { source })
    }

    /// Whether the dead letters of a queue may return to it by themselves.
    pub fn has_retry_loop(&self, queue: usize) -> bool {
        self.chain(queue).any(|it| self.queues[it].queue.is_retry_queue)
    }

    /// A queue, and those that take its dead letters one after the other.
    pub fn chain(&self, queue: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(queue), |it| self.dead_letter_queue(*it))
    }

    /// The most queues that store a message at one time.
    pub fn copies(&self, entry: &Entry) -> u64 {
        1 + self.chain(entry.queue).map(|it| self.queues[it].queue.copies).sum::<u64>()
    }

    /// The exchange and the routing key of an address.
    pub fn route<'a>(&'a self, address: &'a Address) -> (&'static str, &'a str) {
        match address {
            Address::Queue(queue) => ("", &self.queues[*queue].queue.name),
            Address::Topic(key) => ("amq.topic", key),
            Address::Delayed(key) => (DELAYED_EXCHANGE, key),
            Address::MissingExchange => ("missing", "key"),
        }
    }

    /// Adds the next message of a batch, and returns its number.
    pub fn publish(&mut self, connection: usize, batch: &Batch, address: Address, now: u64) -> usize {
        let (number, Profile { user, protocol, publishing, is_mqtt_3, .. }) =
            (self.messages.len(), self.connections[connection].profile);
        let status = if self.forbids_publish(user, &address) {
            Status::FORBIDDEN
        } else if batch.is_forged {
            Status::Void("it had the id of another user")
        } else if address == Address::MissingExchange {
            Status::Void("its exchange does not exist")
        } else {
            Status::Unknown
        };
        let entries = self.queues.iter().enumerate().filter_map(|(queue, state)| {
            let is_routed = match &address {
                Address::Queue(target) if *target == queue => Certainty::Yes,
                Address::Topic(key) | Address::Delayed(key) if state.matches(key) => state.is_bound,
                _ => Certainty::No,
            };
            let excuse = (is_routed == Certainty::Maybe).then_some(Entry::REBOUND);
            let is_lost = self.has_lost_delayed_exchange && matches!(address, Address::Delayed(_));
            let excuse = excuse.or(is_lost.then_some(Entry::LOST_EXCHANGE));
            (is_routed != Certainty::No).then(|| Entry::new(queue, excuse))
        });
        let entries = entries.collect();
        let batch = if is_mqtt_3 {
            &Batch { padding: 0, odd_header: None, delay: 0, time_to_live: 0, keys: 0, ..batch.clone() }
        } else {
            batch
        };
        self.connections[connection].has_published = true;
        self.messages.push(Message {
            connection,
            address,
            size: batch.size,
            padding: batch.padding,
            odd_header: batch.odd_header.clone(),
            user_id: batch.is_forged.then(|| format!("{}@example.com", user.name())),
            priority: if batch.has_priorities && protocol != Protocol::Mqtt {
                (number % 10) as u8
            } else {
                0
            },
            key: if batch.keys == 0 { 1_000 + number as u64 } else { number as u64 % batch.keys },
            is_persistent: if protocol == Protocol::Mqtt {
                publishing != Publishing::Plain
            } else {
                batch.is_persistent
            },
            sent_at: now,
            delay: batch.delay,
            time_to_live: (batch.time_to_live > 0).then_some(batch.time_to_live),
            is_retained: batch.is_retained,
            confirmed_at: None,
            answered_at: now,
            status,
            job: None,
            entries,
        });
        number
    }

    pub fn set_status(&mut self, numbers: &[usize], status: Status) {
        for number in numbers {
            self.messages[*number].accept(status);
            self.messages[*number].answered_at = os::now();
            self.messages[*number].confirmed_at = (status == Status::Confirmed).then(os::now);
        }
    }

    /// Changes the outcome of a delivery.
    pub fn settle(&mut self, job: Job, outcome: Outcome) {
        let entry = self.messages[job.message].entry_mut(job.queue);
        if let Some(delivery) = entry.map(|it| &mut it.deliveries[job.delivery]) {
            (delivery.outcome, delivery.settled_at) = (outcome, os::now());
        }
    }

    /// Adds a delivery from a queue, unless the message was not routed to it.
    pub fn deliver(&mut self, number: usize, delivery: Delivery) -> Option<Job> {
        let queue = self.source(delivery.queue);
        let deliveries = &mut self.messages[number].entry_mut(queue)?.deliveries;
        deliveries.push(delivery);
        Some(Job { message: number, queue, delivery: deliveries.len() - 1, result: number })
    }

    /// Adds the connection of a request over HTTP. Its answer leaves no doubt.
    pub fn connect_briefly(&mut self, user: User, node: usize) -> usize {
        let connection = self.connect(Profile { user, ..Profile::administrator(node) });
        self.connections[connection].has_ended = true;
        connection
    }

    /// The messages that were routed to a queue, with their numbers.
    pub fn entries(&self, queue: usize) -> impl Iterator<Item = (usize, &Message, &Entry)> {
        let all = self.messages.iter().enumerate();
        all.filter_map(move |(number, message)| Some((number, message, message.entry(queue)?)))
    }

    /// Notes that the entries for which `applies` holds may be gone. It gets a message with its number, and a queue.
    fn excuse(&mut self, reason: &'static str, applies: impl Fn(usize, &Message, usize) -> bool) {
        for (number, message) in self.messages.iter_mut().enumerate() {
            for at in 0..message.entries.len() {
                if applies(number, message, message.entries[at].queue) {
                    message.entries[at].excuse.get_or_insert(reason);
                }
            }
        }
    }

    /// Notes that a purge may remove any message of the queue, until [`Model::end_purge`]. Returns its position.
    pub fn begin_purge(&mut self, queue: usize, key: Option<u64>, began: u64) -> usize {
        let removals = &mut self.queues[queue].removals;
        removals.push(Removal { began, until: u64::MAX, key, deleted_at: None });
        removals.len() - 1
    }

    /// `ready` is what [`Model::ready`] has returned before the purge, if it removes all of these.
    pub fn end_purge(&mut self, (queue, position): (usize, usize), until: u64, ready: &[usize]) {
        self.queues[queue].removals[position].until = until;
        self.note_purged(queue, ready);
    }

    /// The messages that a purge removes, if the queue has no consumers and no dead letters.
    pub fn ready(&self, queue: usize) -> Vec<usize> {
        let is_ready = |it: &Message| it.status == Status::Confirmed && it.delay == 0;
        self.entries(queue).filter(|(_, message, _)| is_ready(message)).map(|(number, ..)| number).collect()
    }

    fn note_purged(&mut self, queue: usize, ready: &[usize]) {
        if self.all_consumers(queue).next().is_none()
            && !self.queues[queue].is_stream()
            && !self.queues[queue].is_bridged
            && self.dead_letter_queue(queue).is_none()
        {
            for number in ready {
                self.messages[*number].entry_mut(queue).into_iter().for_each(|it| it.is_purged = true);
            }
        }
    }

    pub fn end_connection(&mut self, number: usize) {
        let connection = &mut self.connections[number];
        connection.doubt();
        (connection.has_ended, connection.is_blocked) = (true, false);
        for message in std::mem::take(&mut connection.uncommitted) {
            self.messages[message].status = Status::Void("its transaction was never committed");
        }
    }

    /// Returns whether the delayed exchange has messages with more than this delay, and then excuses all of its messages.
    pub fn purge_delayed_exchange(&mut self, longest: u64) -> bool {
        let is_held = |message: &Message| matches!(message.address, Address::Delayed(_));
        let is_needed = self.messages.iter().any(|message| is_held(message) && message.delay > longest);
        self.excuse("purged from the delayed exchange", |_, message, _| is_needed && is_held(message));
        is_needed
    }

    /// A stream must deliver its messages to the last reader too.
    pub fn forget_reads(&mut self, queue: usize) {
        let entries = self.messages.iter_mut().filter_map(|message| message.entry_mut(queue));
        for entry in entries.filter(|_| self.queues[queue].is_stream()) {
            let reads = entry.deliveries.iter_mut().filter(|it| it.queue == queue);
            reads.for_each(|delivery| delivery.outcome = Outcome::Held);
        }
    }

    /// A commit without an answer counts as confirmed if one of its messages was delivered.
    pub fn end_run(&mut self) {
        self.is_drained = true;
        for commit in std::mem::take(&mut self.commits) {
            // A single broker delivers a commit's messages while it syncs them.
            let is_synced = |it: &Delivery| {
                !self.has_crashed
                    || self.faults.iter().all(|fault| fault.start > it.at + TOLERANCE || fault.end <= it.at)
            };
            // A queue may dead-letter a message that it refuses.
            let is_stored = |entry: &Entry| {
                entry.deliveries.iter().any(is_synced) && !self.queues[entry.queue].dead_letters_refusals()
            };
            if commit.iter().any(|number| self.messages[*number].entries.iter().any(is_stored)) {
                commit.iter().for_each(|number| self.messages[*number].accept(Status::Confirmed));
            }
        }
    }

    /// The consumers that a queue may ever have had, with their connections.
    pub fn all_consumers(&self, queue: usize) -> impl Iterator<Item = (usize, &Consumer)> {
        let all = self.connections.iter().enumerate();
        let all =
            all.flat_map(|(number, connection)| connection.consumers.iter().map(move |it| (number, it)));
        all.filter(move |(_, consumer)| consumer.queue == queue && !consumer.is_forbidden)
    }

    /// The consumers of a queue that are certainly there, with their connections.
    pub fn consumers(&self, queue: usize) -> impl Iterator<Item = (usize, &Consumer)> {
        self.all_consumers(queue)
            .filter(|(number, it)| it.is_active() && !self.connections[*number].is_doubtful())
    }

    /// Whether a queue has a consumer that will stay, unless a step or a fault ends it.
    pub fn has_steady_consumer(&self, queue: usize) -> bool {
        let is_steady = |it: &Connection| {
            it.profile.user == User::Administrator
                && !it.has_published
                && it
                    .consumers
                    .iter()
                    .all(|it| self.queues[it.queue].keeps_consumers() && !it.settling.is_worker())
        };
        self.doubted_node.is_none() && self.consumers(queue).any(|(it, _)| is_steady(&self.connections[it]))
    }

    /// Lets unused queues end.
    pub fn pass_time(&mut self, now: u64) {
        for number in 0..self.queues.len() {
            let state = &self.queues[number];
            let (expires, is_auto_delete) = (state.least("x-expires"), state.queue.is_auto_delete);
            if expires.is_none() && !is_auto_delete {
                continue;
            }
            // The broker ends a consumer for a timeout before its client knows.
            let is_used = self.consumers(number).next().is_some() && !state.may_time_out();
            let has_begun = |(connection, it): (usize, &Consumer)| {
                !it.active.is_empty() || self.connections[connection].is_doubtful()
            };
            let is_left = is_auto_delete
                && (!is_used || state.is_moving)
                && (state.is_bridged || self.all_consumers(number).any(has_begun));
            let state = &mut self.queues[number];
            if is_used {
                state.last_used = now;
            }
            state.may_be_gone |= is_left || expires.is_some_and(|it| now - state.last_used + TOLERANCE >= it);
        }
    }
}
