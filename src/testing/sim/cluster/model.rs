//! The model of a cluster: the clients' requests and replies, and the losses that faults may have caused.
//!
//! Queues and messages are identified by their indexes in the model's lists. A message's number also serves
//! as a timestamp.

pub(crate) use super::watch::Loss;
use crate::message::Message;
use fairlead_kernel::Sequence;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// An exchange that numbers its messages, so that one node routes for it.
pub(crate) const NUMBERING: &str = "numbering";

/// Milliseconds within which a queue learns that a client has left, unless the faults are harsh.
const LEAVES_WITHIN: u64 = 2_000;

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
    /// It is in a group. Otherwise it is local, and asks for a single replica if it has to.
    pub replicated: bool,
    /// The time to live of its messages, in milliseconds.
    pub time_to_live: Option<u64>,
    /// The true time until which its messages may have been sent to clients that had left.
    pub abandoned_until: u64,
    /// For each get that found it empty: the client, the next message, and the last request at that time.
    pub found_empty: Vec<(u64, u64, u64)>,
    /// The nodes where it may live, if it is local.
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
    /// The true time at which it was published.
    pub time: u64,
    /// The queues that it has to reach if it is confirmed.
    pub targets: Vec<usize>,
    pub confirmed: bool,
    /// The publisher was told that no queue has taken it.
    pub refused: bool,
    /// The messages of its transaction.
    pub transaction: Range<u64>,
    /// The deliveries that its transaction accepts.
    pub accepted: Vec<CopyId>,
    /// It counts as confirmed only because another part of its transaction has taken effect.
    pub is_inferred: bool,
}

/// How far a branch has come, as its transaction manager knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Open,
    Preparing,
    Prepared,
    Committing,
    CommittingUnprepared,
    RollingBack,
    Committed,
    RolledBack,
    /// It may have been lost with the disk of the only node that had it.
    Lost,
}

/// A branch of a distributed transaction.
#[derive(Clone, Debug)]
pub(crate) struct Branch {
    pub phase: Phase,
    pub messages: Range<u64>,
    pub accepted: Vec<CopyId>,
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
    /// The nodes of the clients that have received it.
    pub receivers: BTreeSet<usize>,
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
    pub branches: Vec<Branch>,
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
        let ends = |queue: &&mut Queue| match loss {
            Loss::Run | Loss::Process => queue.homes.contains(&node) && !queue.outlives_its_run(),
            Loss::Disk => queue.homes.contains(&node),
            Loss::Link | Loss::Reads | Loss::Leader | Loss::Claims => false,
        };
        for queue in self.queues.iter_mut().filter(ends) {
            queue.existence = match queue.existence {
                Existence::There if queue.declarations == 1 => Existence::Gone,
                Existence::Gone => Existence::Gone,
                Existence::Asked | Existence::There | Existence::Unknown => Existence::Unknown,
            };
        }
    }

    /// Whether a link, an incarnation or a process has ended.
    pub fn has_losses(&self) -> bool {
        self.losses.iter().any(|(_, loss, _)| loss.disconnects())
    }

    pub fn has_lost(&self, kind: Loss) -> bool {
        self.losses.iter().any(|(_, loss, _)| *loss == kind)
    }

    /// The losses since a message was published, with their nodes.
    pub fn all_losses_since(&self, message: u64) -> impl Iterator<Item = (usize, Loss)> {
        self.losses.iter().filter(move |(_, _, next)| message < *next).map(|(node, loss, _)| (*node, *loss))
    }

    /// Whether a node has learned of the end of a run since a message was published. It then closes its link
    /// to that run.
    pub fn run_ended_since(&self, message: u64) -> bool {
        self.all_losses_since(message).any(|(_, loss)| matches!(loss, Loss::Run | Loss::Link))
    }

    /// What the node of a local queue has lost since a message was published.
    pub fn losses_since(&self, queue: usize, message: u64) -> impl Iterator<Item = Loss> {
        let homes = &self.queues[queue].homes;
        self.all_losses_since(message).filter(|(node, _)| homes.contains(node)).map(|(_, loss)| loss)
    }

    /// Whether a dead letter may have been sent twice, so that its copies cannot be told apart.
    pub fn may_be_doubled(&self, id: CopyId) -> bool {
        let Some(source) = id.died_in else { return false };
        if self.queues[source].replicated || self.queues[id.queue].replicated {
            return self
                .all_losses_since(id.message)
                .any(|(_, loss)| loss.disconnects() || loss == Loss::Leader);
        }
        self.losses_since(source, id.message).any(Loss::disconnects)
    }

    /// Whether a message may have been sent to a client that left before it read the delivery.
    pub fn may_be_abandoned(&self, id: CopyId) -> bool {
        self.published(id.message).time < self.queues[id.queue].abandoned_until
    }

    /// Note that a client has gone at that time, while it was receiving from some queues.
    pub fn leave(&mut self, client: u64, in_use: impl Iterator<Item = usize>, time: u64) {
        in_use.for_each(|queue| self.queues[queue].abandoned_until = time + LEAVES_WITHIN);
        for queue in self.queues.iter_mut().filter(|queue| queue.owner == Some(client)) {
            queue.existence = Existence::Gone;
        }
        self.copies
            .values_mut()
            .filter(|copy| copy.holder == Some(client))
            .for_each(|copy| copy.holder = None);
    }
}
