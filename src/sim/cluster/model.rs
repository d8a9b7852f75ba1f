//! The model of a cluster: the clients' requests and replies, and the losses that faults may have caused.
//!
//! Queues and messages are identified by their indexes in the model's lists. A message's number also serves
//! as a timestamp.

pub(crate) use super::watch::Loss;
use crate::message::Message;
use fairlead_kernel::Sequence;
use std::collections::{BTreeMap, BTreeSet};

/// An exchange that numbers its messages, so that one node routes for it.
pub(crate) const NUMBERING: &str = "numbering";

pub(crate) fn queue_name(queue: usize) -> String {
    format!("q{queue}")
}

pub(crate) fn queue_named(name: &str) -> Option<usize> {
    name.strip_prefix('q')?.parse().ok()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Existence {
    /// No declaration was answered yet.
    #[default]
    Asked,
    There,
    /// It may have been deleted, and may have been declared again.
    Unknown,
    /// It has to be gone when the cluster is at peace.
    Gone,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    pub existence: Existence,
    pub durable: bool,
    /// The client that has it for itself.
    pub owner: Option<u64>,
    pub dead_letters_to: Option<usize>,
    /// It refuses messages when it has a few.
    pub limited: bool,
    /// It stores transient messages too.
    pub quorum: bool,
    /// Its dead letters stay until their target takes them, so the target may be limited.
    pub at_least_once: bool,
    /// Clients take from it without acknowledgements, so messages get lost with those clients.
    pub lossy: bool,
    /// The nodes where it may live.
    pub homes: BTreeSet<usize>,
    pub declarations: u32,
}

impl Queue {
    pub fn is_there(&self) -> bool {
        self.existence == Existence::There
    }

    pub fn outlives_its_run(&self) -> bool {
        self.durable && self.owner.is_none()
    }
}

/// Each binding is made once, and removed at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    Perhaps,
    Yes,
    /// Not for messages from this one on.
    Until(u64),
}

#[derive(Debug)]
pub(crate) struct Published {
    pub message: Message,
    /// The queues that it has to reach if it is confirmed.
    pub targets: Vec<usize>,
    pub confirmed: bool,
    /// The publisher was told that no queue has taken it.
    pub refused: bool,
    /// The messages of its transaction.
    pub transaction: std::ops::Range<u64>,
}

/// A message in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CopyId {
    pub queue: usize,
    pub message: u64,
    /// The queue that a dead letter comes from.
    pub died_in: Option<usize>,
}

/// What clients have seen of a message in a queue.
#[derive(Debug, Default)]
pub(crate) struct Copy {
    pub sequence: Option<Sequence>,
    pub seen_unflagged: bool,
    pub holder: Option<u64>,
    /// The number of commits that accept it and were not refused.
    pub in_commits: u32,
    pub accepted: bool,
    pub rejected: bool,
    /// It was rejected while there was no queue for its dead letter.
    pub dropped: bool,
    /// The last request before a commit that accepts it was answered.
    pub committed: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub queues: Vec<Queue>,
    pub bindings: BTreeMap<(usize, String), Bound>,
    /// The keys of bindings that were answered just now.
    pub new_bindings: Vec<String>,
    pub messages: Vec<Published>,
    pub copies: BTreeMap<CopyId, Copy>,
    /// The number of requests so far.
    pub requests: u64,
    /// No fault is in force, and none will come.
    pub at_peace: bool,
    /// Node, loss, and the next message at that time.
    losses: Vec<(usize, Loss, u64)>,
}

impl Model {
    pub fn next_message(&self) -> u64 {
        self.messages.len() as u64
    }

    pub fn published(&self, message: u64) -> &Published {
        &self.messages[message as usize]
    }

    /// The queues that a message has to reach if it is published now.
    pub fn targets(&self, message: &Message) -> Vec<usize> {
        let bound =
            self.bindings.iter().filter(|((_, key), bound)| *key == message.key && **bound == Bound::Yes);
        let queues = bound.map(|((queue, _), _)| *queue).chain(queue_named(&message.key));
        queues.filter(|queue| self.queues[*queue].is_there()).collect()
    }

    /// The targets of a message that nobody has begun to unbind or delete since.
    pub fn lasting_targets(&self, message: u64) -> Vec<usize> {
        let published = self.published(message);
        let mut targets = self.targets(&published.message);
        targets.retain(|queue| published.targets.contains(queue));
        targets
    }

    pub fn confirm(&mut self, message: u64) {
        let targets = self.lasting_targets(message);
        let published = &mut self.messages[message as usize];
        if !published.confirmed {
            (published.targets, published.confirmed) = (targets, true);
        }
    }

    pub fn lose(&mut self, node: usize, loss: Loss) {
        self.losses.push((node, loss, self.next_message()));
        let ends = |queue: &&mut Queue| {
            loss != Loss::Link && queue.homes.contains(&node) && !queue.outlives_its_run()
        };
        for queue in self.queues.iter_mut().filter(ends) {
            queue.existence = match queue.existence {
                Existence::There if queue.declarations == 1 => Existence::Gone,
                Existence::Gone => Existence::Gone,
                Existence::Asked | Existence::There | Existence::Unknown => Existence::Unknown,
            };
        }
    }

    pub fn has_losses(&self) -> bool {
        !self.losses.is_empty()
    }

    /// Whether a run has ended since a message was published.
    pub fn run_ended_since(&self, message: u64) -> bool {
        self.losses.iter().any(|(_, loss, next)| *loss == Loss::Run && message < *next)
    }

    /// What the node of a queue has lost since a message was published.
    pub fn losses_since(&self, queue: usize, message: u64) -> impl Iterator<Item = Loss> {
        let homes = &self.queues[queue].homes;
        self.losses
            .iter()
            .filter(move |(node, _, next)| homes.contains(node) && message < *next)
            .map(|it| it.1)
    }

    /// Whether a dead letter may have been sent twice, so that its copies cannot be told apart.
    pub fn may_be_doubled(&self, id: CopyId) -> bool {
        id.died_in.is_some_and(|source| self.losses_since(source, id.message).next().is_some())
    }

    /// Note that a client has gone.
    pub fn leave(&mut self, client: u64) {
        for queue in self.queues.iter_mut().filter(|queue| queue.owner == Some(client)) {
            queue.existence = Existence::Gone;
        }
        self.copies
            .values_mut()
            .filter(|copy| copy.holder == Some(client))
            .for_each(|copy| copy.holder = None);
    }
}
