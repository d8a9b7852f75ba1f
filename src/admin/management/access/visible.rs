//! Restricts lists to the virtual hosts and the connections that their caller may see.

use super::Caller;
use super::guard::segment;
use crate::AppState;
use crate::answers::Fault;
use crate::api::check_vhost;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use fairlead_engine::access::{Action, Admission, Subject};
use std::collections::HashSet;
use std::sync::Arc;

/// The clients that share a limit. Users are not parties, because a tenant can create any number of them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Party {
    /// The clients without a login or without a virtual host.
    Anonymous,
    /// The clients that are trusted to see all virtual hosts.
    Unrestricted,
    /// The users whose first virtual host is this one.
    Vhost(Arc<str>),
}

impl Caller {
    pub(crate) fn party(&self, state: &AppState) -> Party {
        match &self.subject {
            Subject::Anonymous(Admission::Reader) => Party::Anonymous,
            _ if self.may(state, Action::Monitor) => Party::Unrestricted,
            _ => self.own_hosts(state).min().map_or(Party::Anonymous, Party::Vhost),
        }
    }

    fn own_hosts(&self, state: &AppState) -> impl Iterator<Item = Arc<str>> {
        state.source.vhosts().into_iter().filter(|vhost| self.may(state, Action::Enter(vhost)))
    }
}

/// What a list may show.
pub(crate) struct Visible {
    /// The virtual host that the address names, or those that the caller may see. `None` is all.
    vhosts: Option<HashSet<Arc<str>>>,
    /// The user, if only their own connections and channels are shown.
    user: Option<Arc<str>>,
}

impl FromRequestParts<AppState> for Visible {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Visible, Fault> {
        let caller = Caller::of(parts)?;
        let is_restricted = !caller.may(state, Action::Monitor);
        let vhosts = match segment(parts, "vhost").await? {
            Some(vhost) => {
                check_vhost(state, &vhost)?;
                Some([vhost.into()].into())
            }
            None => is_restricted.then(|| caller.own_hosts(state).collect()),
        };
        Ok(Visible { vhosts, user: is_restricted.then(|| caller.subject.name()) })
    }
}

impl Visible {
    /// Whether neither the path nor the permissions exclude any virtual host, even a deleted one.
    pub(crate) fn is_everything(&self) -> bool {
        self.vhosts.is_none()
    }

    pub(crate) fn includes(&self, vhost: &str) -> bool {
        self.vhosts.as_ref().is_none_or(|vhosts| vhosts.contains(vhost))
    }

    /// Keeps what is in the visible virtual hosts.
    pub(crate) fn of<T>(&self, mut all: Vec<T>, vhost_of: impl Fn(&T) -> &str) -> Vec<T> {
        all.retain(|one| self.includes(vhost_of(one)));
        all
    }

    /// Keeps the visible connections or channels. `owner` gives the virtual host and the user of one.
    pub(crate) fn of_user<T>(&self, mut all: Vec<T>, owner: impl Fn(&T) -> (&str, &str)) -> Vec<T> {
        all.retain(|one| {
            let (vhost, user) = owner(one);
            self.includes(vhost) && self.user.as_deref().is_none_or(|own| own == user)
        });
        all
    }
}
