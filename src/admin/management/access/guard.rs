//! The action that each route names. A handler can only ask for more, once it knows its objects.

use super::Caller;
use crate::answers::Fault;
use crate::{AppState, sessions};
use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use fairlead_engine::access::{Action, Purpose};

/// An [`Action`] whose objects come from the request, or none.
#[derive(Clone, Copy)]
pub(crate) enum Guard {
    /// Every client may use the route.
    Public,
    Read,
    Monitor,
    /// For the path's virtual host.
    Manage,
    /// For the path's queue.
    Purge,
    /// For the caller's own connections.
    Close,
    Maintain,
    SetPolicies,
    Administer,
}

impl Guard {
    pub(crate) async fn check(self, state: &AppState, parts: &mut Parts) -> Result<(), Fault> {
        let (vhost, name, user);
        let action = match self {
            Guard::Public => return Ok(()),
            Guard::Read => Action::Read,
            Guard::Monitor => Action::Monitor,
            Guard::Manage => {
                vhost = segment(parts, "vhost").await?.unwrap_or_default();
                Action::Manage(&vhost, &[], Purpose::Inspect)
            }
            Guard::Purge => {
                (vhost, name) =
                    segment(parts, "vhost").await?.zip(segment(parts, "name").await?).unwrap_or_default();
                Action::Purge(&vhost, &name)
            }
            Guard::Close => {
                user = Caller::of(parts)?.subject.name();
                Action::Close(&user)
            }
            Guard::Maintain => Action::Maintain,
            Guard::SetPolicies => Action::SetPolicies,
            Guard::Administer => Action::Administer,
        };
        Caller::of(parts)?.permit(state, action).map(drop)
    }
}

/// The value of a parameter in the request's path.
pub(super) async fn segment(parts: &mut Parts, wanted: &str) -> Result<Option<String>, Fault> {
    let segments = RawPathParams::from_request_parts(parts, &()).await;
    let segments = segments.map_err(|error| Fault::Address(error.body_text()))?;
    Ok(segments.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.to_owned()))
}

/// Refuses a user every path with a virtual host that it may not use. Those who may monitor can read all of them.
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
    if caller.subject.login().is_some()
        && !(parts.method.is_safe() && caller.may(&state, Action::Monitor))
        && let Some(vhost) = segment(&mut parts, "vhost").await?
    {
        caller.permit(&state, Action::Enter(&vhost))?;
    }
    Ok(next.run(Request::from_parts(parts, body)).await)
}
