//! The roles that an engine connection can have.

use crate::runtime::events::Actor;
use fairlead_cluster_api::replication::GroupId;

/// The purpose of a [`Connection`](crate::Connection). It decides who counts the connection and whose rights apply.
#[derive(Debug)]
pub(crate) enum Role {
    /// A client's socket. The broker counts and lists it.
    Client,
    /// A resumable session, or an HTTP request about messages. It has a user's rights, and is not counted or listed.
    Unlisted,
    /// The broker works for this client, or for itself, with rights that were checked beforehand.
    Internal(Option<Actor>),
    /// Like `Internal`, for one administrative command. Replies do not wait for the disk, because the administrator
    /// waits once for many commands.
    Command(Option<Actor>),
    /// Another node forwards the requests of a client, and counts its sessions, deliveries and confirms.
    Forwarded {
        actor: Option<Actor>,
        /// Whether the client lacks some rights.
        is_restricted: bool,
        /// The group whose queues the client uses. `None` means this node's own queues.
        group: Option<GroupId>,
    },
}

impl Role {
    pub(crate) fn is_client(&self) -> bool {
        matches!(self, Role::Client)
    }

    pub(crate) fn is_unlisted(&self) -> bool {
        matches!(self, Role::Unlisted)
    }

    #[inline]
    pub(crate) fn is_forwarded(&self) -> bool {
        matches!(self, Role::Forwarded { .. })
    }

    /// Whether the connection has a logged-in user of its own, whose rights can change.
    pub(crate) fn has_login(&self) -> bool {
        matches!(self, Role::Client | Role::Unlisted)
    }

    /// Whether requests are refused while memory is nearly full. Another node has checked its own memory for a forwarded
    /// request, and the broker must be able to start.
    pub(crate) fn is_refused_for_memory(&self) -> bool {
        !self.is_forwarded() && (self.has_login() || self.actor().is_some())
    }

    /// The group that a forwarded connection works in.
    #[inline]
    pub(crate) fn group(&self) -> Option<GroupId> {
        if let Role::Forwarded { group, .. } = self { *group } else { None }
    }

    /// Whether replies and confirms wait for this node's disk. In a group, they wait for a commit instead.
    pub(crate) fn waits_for_disk(&self) -> bool {
        !self.is_command() && self.group().is_none()
    }

    pub(crate) fn is_command(&self) -> bool {
        matches!(self, Role::Command(_))
    }

    /// The client for which a connection without its own login works.
    pub(crate) fn actor(&self) -> Option<&Actor> {
        match self {
            Role::Internal(actor) | Role::Command(actor) | Role::Forwarded { actor, .. } => actor.as_ref(),
            Role::Client | Role::Unlisted => None,
        }
    }
}
