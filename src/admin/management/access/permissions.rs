//! Restricts users to their virtual hosts, and to their permissions in them. Administrators are exempt, because they could
//! grant themselves any permission.

use super::{ADMINISTRATOR, Caller, MANAGEMENT, MONITORING, Requester, check_tags};
use crate::answers::Fault;
use crate::api::check_vhost;
use crate::{AppState, sessions};
use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::http::Method;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use fairlead_engine::access::{Principal, Purpose};
use fairlead_engine::administration::Command;
use fairlead_engine::auth::needs::{Need, Right};
use fairlead_engine::events::Actor;
use std::collections::HashSet;
use std::sync::Arc;

/// Users with one of these tags see all virtual hosts.
const SEE_ALL: &[&str] = &[ADMINISTRATOR, MONITORING];
/// Users with one of these tags may change queues, exchanges and bindings.
pub(super) const MANAGERS: &[&str] = &[MANAGEMENT, ADMINISTRATOR];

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
        match (&self.requester, self.restricted(SEE_ALL)) {
            (Requester::AnonymousReader(_), _) => Party::Anonymous,
            (_, None) => Party::Unrestricted,
            (_, Some(principal)) => {
                let vhosts = state.source.vhosts().into_iter();
                let own = vhosts.filter(|vhost| state.administration.may_use(principal, vhost));
                own.min().map_or(Party::Anonymous, Party::Vhost)
            }
        }
    }

    /// The user, unless one of these tags frees them from permissions.
    pub(super) fn restricted(&self, free: &'static [&'static str]) -> Option<&Principal> {
        match &self.requester {
            Requester::User(identity, principal) => check_tags(identity, free).is_err().then_some(principal),
            Requester::LocalMachine | Requester::AnonymousReader(_) => None,
        }
    }

    /// The tags `policymaker` and `monitoring` include `management`, but only where the user has an explicit permission. An
    /// unrestricted user, such as `guest`, may do everything over AMQP, and may be meant as a read-only login here.
    pub(super) fn as_manager(&self, state: &AppState, vhost: &str) -> Result<Actor, Fault> {
        self.tagged(MANAGERS).or_else(|fault| match &self.requester {
            Requester::User(identity, principal)
                if state.administration.has_explicit_permission(principal, &vhost.into()) =>
            {
                Ok(self.actor(&identity.name))
            }
            _ => Err(fault),
        })
    }

    fn permit(&self, state: &AppState, vhost: &str, needs: (&[Need<'_>], Purpose)) -> Result<Actor, Fault> {
        let by = self.as_manager(state, vhost)?;
        if let Some(principal) = self.restricted(&[ADMINISTRATOR]) {
            state.administration.permit(principal, &by, vhost, needs)?;
        }
        Ok(by)
    }

    /// Checks that the caller may see what belongs to no virtual host.
    pub(crate) fn check_sees_all(&self) -> Result<(), Fault> {
        self.restricted(SEE_ALL).map_or(Ok(()), |_| self.tagged(SEE_ALL).map(drop))
    }

    /// Checks that the caller may see the contents of this queue's messages, which always needs a login.
    pub(crate) fn permit_reading(&self, state: &AppState, vhost: &str, queue: &str) -> Result<Actor, Fault> {
        self.permit(state, vhost, (&[Right::Read.queue(queue)], Purpose::Inspect))
    }

    /// Like [`Caller::permit_reading`], for contents that the caller has not asked for, so a refusal is not audited.
    pub(crate) fn may_read(&self, state: &AppState, vhost: &str, queue: &str) -> bool {
        let is_allowed =
            |principal| state.administration.allows(principal, vhost, &[Right::Read.queue(queue)]);
        self.as_manager(state, vhost).is_ok() && self.restricted(&[ADMINISTRATOR]).is_none_or(is_allowed)
    }

    /// Checks that the caller may purge this queue.
    pub(crate) fn permit_purge(&self, state: &AppState, vhost: &str, queue: &str) -> Result<Actor, Fault> {
        match self.requester {
            Requester::LocalMachine => Ok(self.actor("")),
            Requester::User(..) | Requester::AnonymousReader(_) => {
                self.permit(state, vhost, (&[Right::Read.queue(queue)], Purpose::Change))
            }
        }
    }
}

/// A user who may use queues, exchanges, bindings and messages as far as their permissions go.
pub(crate) struct Manager(Caller, Actor);

impl FromRequestParts<AppState> for Manager {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Manager, Fault> {
        let caller = Caller::of(parts)?;
        let by = caller.as_manager(state, &named_host(parts).await?.unwrap_or_default())?;
        Ok(Manager(caller, by))
    }
}

/// A client that may see what belongs to no virtual host, such as nodes and paths on the machine.
pub(crate) struct Monitor;

impl<S: Sync> FromRequestParts<S> for Monitor {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Monitor, Fault> {
        Caller::of(parts)?.check_sees_all().map(|()| Monitor)
    }
}

impl Manager {
    /// The user, and whose permissions they are held to, if any.
    pub(crate) fn user(&self) -> (Actor, Option<Principal>) {
        (self.1.clone(), self.0.restricted(&[ADMINISTRATOR]).cloned())
    }

    /// Checks that the user may give this command.
    pub(crate) fn permit(&self, state: &AppState, command: &Command) -> Result<Actor, Fault> {
        match command.needs() {
            Some((vhost, needs)) => self.0.permit(state, vhost, (&needs, Purpose::Change)),
            None => self.0.tagged(&[ADMINISTRATOR]),
        }
    }
}

/// The virtual host that a request's address names.
async fn named_host(parts: &mut Parts) -> Result<Option<String>, Fault> {
    let segments = RawPathParams::from_request_parts(parts, &()).await;
    let segments = segments.map_err(|error| Fault::Address(error.body_text()))?;
    Ok(segments.iter().find(|(name, _)| *name == "vhost").map(|(_, vhost)| vhost.to_owned()))
}

/// Refuses every address that names a virtual host which the caller may not use.
pub(crate) async fn check_virtual_host(
    State(state): State<AppState>,
    request: Request,
    next: Next,
) -> Result<Response, Fault> {
    if sessions::is_public(request.uri().path()) {
        return Ok(next.run(request).await);
    }
    let (mut parts, body) = request.into_parts();
    let caller = Caller::of(&parts)?;
    let free = if matches!(parts.method, Method::GET | Method::HEAD) { SEE_ALL } else { &[ADMINISTRATOR] };
    if let Some(principal) = caller.restricted(free)
        && let Some(vhost) = named_host(&mut parts).await?
    {
        state.administration.permit(
            principal,
            &caller.actor(&principal.name),
            &vhost,
            (&[], Purpose::Inspect),
        )?;
    }
    Ok(next.run(Request::from_parts(parts, body)).await)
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
        let restricted = caller.restricted(SEE_ALL);
        let vhosts = match named_host(parts).await? {
            Some(vhost) => {
                check_vhost(state, &vhost)?;
                Some([vhost.into()].into())
            }
            None => restricted.map(|principal| {
                state
                    .source
                    .vhosts()
                    .into_iter()
                    .filter(|vhost| state.administration.may_use(principal, vhost))
                    .collect()
            }),
        };
        Ok(Visible { vhosts, user: restricted.map(|principal| Arc::clone(&principal.name)) })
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
