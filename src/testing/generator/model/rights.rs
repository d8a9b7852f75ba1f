//! What each user may do, by docs/operating/permissions.md.

use super::{Address, Model};
use crate::plan::{Profile, Protocol, Revocation, Role, User};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    Read,
    Write,
    /// To publish and to subscribe with the keys of `amq.topic`.
    Topics,
}

/// A request that takes rights from [`User::Contractor`].
#[derive(Clone, Copy, Debug)]
pub struct Revoked {
    pub kind: Revocation,
    /// Whether the cluster has committed it. A node that is cut off may not know it yet.
    pub is_committed: bool,
    /// If every node knows it: the number of messages that were sent before, and the time.
    pub known_since: Option<(usize, u64)>,
}

impl Revocation {
    pub fn takes(self, right: Right) -> bool {
        match self {
            Revocation::EmptyReadPattern => right == Right::Read,
            Revocation::EmptyTopicPatterns => right == Right::Topics,
            _ => true,
        }
    }
}

impl Model {
    /// If the user certainly lacks a right: the first message and the time from which that holds.
    pub fn denied_since(&self, user: User, right: Right) -> Option<(usize, u64)> {
        match (user, right) {
            (User::Neighbour | User::Stranger | User::Remote, _)
            | (User::Reader, Right::Write)
            | (User::Writer, Right::Read) => Some((0, 0)),
            (User::Contractor, _) => self.revoked.filter(|it| it.kind.takes(right))?.known_since,
            _ => None,
        }
    }

    /// Whether no node may admit a new connection of this user, even one that is cut off.
    pub fn bars(&self, user: User) -> bool {
        use Revocation::{DeletePermissions, DeleteUser, ReplaceUser};
        user == User::Contractor
            && self.revoked.is_some_and(|it| {
                it.is_committed && matches!(it.kind, DeletePermissions | DeleteUser | ReplaceUser)
            })
    }

    pub fn denies(&self, user: User, right: Right) -> bool {
        self.denied_since(user, right).is_some()
    }

    pub fn forbids_publish(&self, user: User, address: &Address) -> bool {
        self.denies(user, Right::Write)
            || matches!(address, Address::Queue(queue) if self.is_reserved(user, *queue))
            || (matches!(address, Address::Topic(_)) && self.denies(user, Right::Topics))
    }

    /// The first message that the consumers of a client must not get.
    pub fn first_forbidden(&self, Profile { user, protocol, .. }: Profile) -> Option<usize> {
        let by_topics = self.denied_since(user, Right::Topics).filter(|_| protocol == Protocol::Mqtt);
        self.denied_since(user, Right::Read).or(by_topics).map(|(first, _)| first)
    }

    /// Only its MQTT client and an administrator may use the queue of a session or of a shared subscription.
    pub fn is_reserved(&self, user: User, queue: usize) -> bool {
        let queue = &self.queues[queue].queue;
        (queue.role == Role::Session || queue.is_shared_by_mqtt()) && user != User::Administrator
    }

    pub fn forbids_taking(&self, user: User, queue: usize) -> bool {
        self.denies(user, Right::Read) || self.is_reserved(user, queue)
    }
}
