//! The one decision whether a subject may do something, for all protocols, HTTP, QMF, wills and bridges.

use super::{AccessControl, Admission, Login, Subject, reserved};
use crate::model::ADMINISTRATOR;
use crate::topology::VirtualHost;
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::rights::Rights;
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::{ConnectionId, Refusal};
use std::sync::Arc;

const POLICYMAKER: &str = "policymaker";
const MONITORING: &str = "monitoring";
const MANAGEMENT: &str = "management";

/// What a subject wants to do.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// Use the HTTP API, and see its own virtual hosts and connections there.
    Read,
    /// See all virtual hosts and connections, and what belongs to no virtual host.
    Monitor,
    /// Close any connection, end transaction branches, and take snapshots.
    Maintain,
    /// Close the connections of this user.
    Close(&'a str),
    /// Change policies and bridges, in the virtual hosts that it may [enter](Action::Enter).
    SetPolicies,
    /// Change users, virtual hosts and the cluster.
    Administer,
    /// Change the whole broker through QMF, on a connection with these rights.
    Operate(&'a Rights),
    /// Publish with the `user-id` of another user.
    Impersonate,
    /// Use this virtual host at all.
    Enter(&'a str),
    /// Use queues and exchanges of this virtual host over HTTP.
    Manage(&'a str, &'a [Need<'a>], Purpose),
    /// Purge a queue of this virtual host over HTTP.
    Purge(&'a str, &'a str),
    /// Use queues and exchanges of this virtual host, on a connection with these rights.
    Use(&'a str, &'a Rights, &'a [Need<'a>], Purpose),
}

impl<'a> Action<'a> {
    /// The virtual host that it is about, if any.
    #[must_use]
    pub fn vhost(self) -> Option<&'a str> {
        match self {
            Action::Enter(vhost)
            | Action::Manage(vhost, ..)
            | Action::Purge(vhost, _)
            | Action::Use(vhost, ..) => Some(vhost),
            _ => None,
        }
    }
}

/// Why a subject needs permissions. This decides what applies to reserved and exclusive queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To look at an object or its messages.
    Inspect,
    /// To change them.
    Change,
    /// For a request of the protocol that the reserved objects belong to.
    OwnProtocol,
}

/// Why a subject may not do something.
#[derive(Clone, Debug, PartialEq)]
pub enum Denial {
    /// It has to log in.
    Login,
    /// It needs one of these tags.
    Tag(&'static [&'static str]),
    /// It lacks a permission, or the object belongs to somebody else.
    Object(Refusal),
}

impl Denial {
    /// The refusal for a client's connection that has tried `what`.
    pub(crate) fn into_refusal(self, what: &str) -> Refusal {
        match self {
            Denial::Login => Refusal::Forbidden(format!("{what}, which requires a login,")),
            Denial::Tag(tags) => {
                Refusal::Forbidden(format!("{what}, which requires the user tag '{}',", tags.join("' or '")))
            }
            Denial::Object(refusal) => refusal,
        }
    }
}

impl AccessControl {
    /// Decides by the current users and permissions. Only [`Action::Use`] and [`Action::Operate`] bring cached rights.
    pub(crate) fn authorize(&self, subject: &Subject, action: Action<'_>) -> Result<(), Denial> {
        let is_allowed = match (subject, action) {
            (_, Action::Use(vhost, rights, needs, purpose)) => {
                return self.authorize_use(subject, (vhost, rights), needs, purpose).map_err(Denial::Object);
            }
            (Subject::User(login), _) => return self.authorize_user(subject, login, action),
            (Subject::Nobody, _) | (_, Action::Impersonate) => false,
            (Subject::Broker | Subject::Socket, _) => true,
            (Subject::Anonymous(Admission::Open), _) => self.runtime.settings().authentication.disabled,
            (Subject::Anonymous(_), Action::Read | Action::Monitor) => true,
            // Any local client could log in as the default guest anyway.
            (
                Subject::Anonymous(Admission::Local),
                Action::Maintain | Action::Close(_) | Action::Purge(..),
            ) => !self.has_own_users(),
            (Subject::Anonymous(_), _) => false,
        };
        if is_allowed { Ok(()) } else { Err(Denial::Login) }
    }

    fn authorize_user(&self, subject: &Subject, login: &Login, action: Action<'_>) -> Result<(), Denial> {
        let tags = self.logins.tags_of(login);
        let tagged = |wanted: &'static [&'static str]| {
            tags.iter().any(|tag| wanted.contains(&tag.as_str())).then_some(()).ok_or(Denial::Tag(wanted))
        };
        let rights_in = |vhost: &str| {
            let rights = self.rights(subject, &vhost.into());
            rights.ok_or_else(|| Denial::Object(Refusal::ForbiddenHost(vhost.to_owned())))
        };
        match action {
            Action::Read => tagged(&[ADMINISTRATOR, POLICYMAKER, MONITORING, MANAGEMENT]),
            Action::Monitor => tagged(&[ADMINISTRATOR, MONITORING]),
            Action::SetPolicies => tagged(&[POLICYMAKER, ADMINISTRATOR]),
            Action::Impersonate => tagged(&["impersonator"]),
            // The subject of a token or a backend is not the broker's user of the same name.
            Action::Close(user)
                if *user == *login.name && (login.id.is_none() || login.has_internal_permissions()) =>
            {
                Ok(())
            }
            Action::Operate(rights) if rights.allow_everything() && self.is_unrestricted(login) => Ok(()),
            Action::Maintain | Action::Close(_) | Action::Administer | Action::Operate(_) => {
                tagged(&[ADMINISTRATOR])
            }
            Action::Enter(vhost) => rights_in(vhost).map(drop),
            Action::Purge(vhost, queue) => {
                self.authorize(subject, Action::Manage(vhost, &[Right::Read.queue(queue)], Purpose::Change))
            }
            Action::Manage(..) if tagged(&[ADMINISTRATOR]).is_ok() => Ok(()),
            Action::Manage(vhost, needs, purpose) => {
                let rights = rights_in(vhost);
                // The other tags include `management` only with an entry. An unrestricted user may be meant to only read here.
                if rights.is_err() || self.has_only_implicit_rights(login, &vhost.into()) {
                    tagged(&[MANAGEMENT, ADMINISTRATOR])?;
                }
                self.authorize(subject, Action::Use(vhost, &*rights?, needs, purpose))?;
                let host = self.hosts.host(vhost).filter(|_| purpose == Purpose::Change);
                let locked =
                    host.and_then(|host| needs.iter().find(|need| takes_from_exclusive(&host, need)));
                locked.map_or(Ok(()), |need| Err(Denial::Object(Refusal::Locked(need.name.to_owned()))))
            }
            Action::Use(..) => self.authorize(subject, action),
        }
    }

    fn authorize_use(
        &self,
        subject: &Subject,
        (vhost, rights): (&str, &Rights),
        needs: &[Need<'_>],
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        let hosts = self.hosts.load();
        let host = hosts.get(vhost).map(Arc::as_ref);
        if !rights.allow_everything() {
            check(rights, host, needs)?;
        }
        let Some(topology) = host.filter(|_| purpose != Purpose::OwnProtocol).map(VirtualHost::topology)
        else {
            return Ok(());
        };
        // Topic permissions are all that separates the clients of reserved objects.
        let is_withheld = |need: &&Need<'_>| {
            reserved::is_reserved(&topology, need)
                && !(purpose == Purpose::Inspect && rights.read_any_topic(need))
        };
        match needs.iter().find(is_withheld) {
            Some(need) if self.authorize(subject, Action::Administer).is_err() => {
                Err(reserved::refusal(need))
            }
            _ => Ok(()),
        }
    }

    /// Whether anybody can log in besides the built-in guest with its default password.
    pub(super) fn has_own_users(&self) -> bool {
        self.logins.has_outside_users() || !self.metadata.directory(|users| users.has_only_default_guest())
    }

    fn is_unrestricted(&self, login: &Login) -> bool {
        login.has_internal_permissions()
            && self.metadata.directory(|users| users.member_of(login).is_some_and(|it| it.is_unrestricted))
    }

    /// Whether a user may do everything in a virtual host because no entry restricts it.
    pub(super) fn has_only_implicit_rights(&self, login: &Login, vhost: &Arc<str>) -> bool {
        self.is_unrestricted(login)
            && self.metadata.directory(|users| users.entry(&login.name, vhost).is_none())
    }
}

/// Whether a need is to take messages from a queue that belongs to a connection.
fn takes_from_exclusive(host: &VirtualHost, need: &Need<'_>) -> bool {
    *need == Right::Read.queue(need.name)
        && host.topology().queue(need.name).is_some_and(|it| it.is_locked_for(ConnectionId(0)))
}

/// Matches needs against patterns. Keys count only at topic exchanges, and at those that do not exist yet.
pub(super) fn check(rights: &Rights, host: Option<&VirtualHost>, needs: &[Need<'_>]) -> Result<(), Refusal> {
    let has_topics = |need: &Need<'_>| {
        let kind = host.and_then(|host| Some(host.topology().exchange(need.name)?.settings().kind));
        kind.is_none_or(|kind| kind == ExchangeKind::Topic)
    };
    // A backend is not asked about a key that cannot count.
    let asked = needs
        .iter()
        .map(|need| Need { key: need.key.filter(|_| !rights.are_asked() || has_topics(need)), ..*need });
    for need in asked.filter(|need| !rights.allows(need)) {
        let whole = Need { key: None, ..need };
        if !rights.allows(&whole) {
            return Err(Refusal::Forbidden(whole.to_string()));
        }
        if has_topics(&need) {
            return Err(Refusal::Forbidden(need.to_string()));
        }
    }
    Ok(())
}
