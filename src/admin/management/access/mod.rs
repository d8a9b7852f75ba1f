//! Authenticates requests and checks their authorisation.
//!
//! [`identify`] authenticates a request to the API, rejects clients that may not read, and attaches a [`Caller`] to the
//! request. The engine then decides on the action of the route's [`Guard`].
//!
//! - `browser`: detects cross-site requests from browsers.
//! - `explain`: tells an administrator which rule allows or denies an action.
//! - `guard`: the action of each route.
//! - `logins`: verifies passwords and tokens.
//! - `rights`: describes what a caller may do.
//! - `visible`: restricts lists.

pub(crate) mod browser;
pub(crate) mod explain;
mod guard;
mod logins;
pub(crate) mod rights;
mod visible;

pub(crate) use guard::{Guard, check_virtual_host};
pub(crate) use logins::Logins;
pub(crate) use visible::{Party, Visible};

use crate::answers::{Fault, ToAudit};
use crate::port::names::SentUri;
use crate::port::socket::FromSocket;
use crate::{AppState, Trust, sessions};
use axum::extract::{ConnectInfo, FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use fairlead_engine::access::{Action, Admission, Denial, Owner, Purpose, Subject};
use fairlead_engine::administration::Command;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::auth::{LoginFault, is_local_connection};
use fairlead_engine::cluster::REQUEST_TIMEOUT;
use fairlead_engine::events::Actor;
use fairlead_kernel::session::Transport;
use logins::Credentials;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A lease ends by the clock and has no event, so it is checked at this interval.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The local address of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalAddress(pub SocketAddr);

/// Why a request without a login is not trusted as one from this machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UntrustedReason {
    /// The request came from another machine.
    #[error("for requests from another machine")]
    Elsewhere,
    /// The configuration says that this machine is not trusted either.
    #[error("because management.trust_loopback is false")]
    SwitchedOff,
    /// The request came through a proxy, so its client may be anywhere.
    #[error("for requests through a proxy")]
    Proxy,
    /// The request names this host, so a web page may have led a browser here.
    #[error("for the host {0:?}: local requests must use localhost, this machine's name or an IP address")]
    Host(String),
}

/// Who sent a request, and over which connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) subject: Subject,
    peer: SocketAddr,
    local: SocketAddr,
}

/// The caller, as the audit trail names it.
pub(crate) struct By(pub Actor);

/// A caller that may create bridges, and the owner that those get.
pub(crate) struct BridgeOwner(pub Actor, pub Owner);

fn fault_of(subject: &Subject, denial: Denial) -> Fault {
    match denial {
        Denial::Login => Fault::LoginNeededHere,
        Denial::Tag(tags) => Fault::TagNeeded { user: subject.name().to_string(), tags },
        Denial::Object(refusal) => refusal.into(),
    }
}

fn check_reader(state: &AppState, subject: &Subject) -> Result<(), Fault> {
    state.administration.authorize(subject, Action::Read).map_err(|denial| fault_of(subject, denial))
}

impl Caller {
    /// Takes the caller that [`identify`] has stored. Every route of the API is behind that.
    fn of(parts: &Parts) -> Result<Caller, Fault> {
        parts.extensions.get().cloned().ok_or(Fault::LoginRefused)
    }

    pub(crate) fn actor(&self) -> Actor {
        let is_socket = matches!(self.subject, Subject::Socket);
        Actor { peer: self.peer, local: self.local, user: self.subject.name(), is_socket }
    }

    /// Checks what the caller has asked for. A refusal is audited.
    pub(crate) fn permit(&self, state: &AppState, action: Action<'_>) -> Result<Actor, Fault> {
        let by = self.actor();
        let permitted = state.administration.permit(&self.subject, &by, action);
        permitted.map(|()| by).map_err(|denial| fault_of(&self.subject, denial))
    }

    /// Whether a response may include something that the caller has not asked for. Nothing is audited.
    pub(crate) fn may(&self, state: &AppState, action: Action<'_>) -> bool {
        state.administration.authorize(&self.subject, action).is_ok()
    }

    pub(crate) fn permit_command(&self, state: &AppState, command: &Command) -> Result<Actor, Fault> {
        match command.needs() {
            Some((vhost, needs)) => self.permit(state, Action::Manage(vhost, &needs, Purpose::Change)),
            None => self.permit(state, Action::Administer),
        }
    }

    /// Checks that the caller may see the contents of this queue's messages.
    pub(crate) fn permit_reading(&self, state: &AppState, vhost: &str, queue: &str) -> Result<Actor, Fault> {
        self.permit(state, Action::Manage(vhost, &[Right::Read.queue(queue)], Purpose::Inspect))
    }

    /// Like [`Caller::permit_reading`], without an audit line.
    pub(crate) fn may_read(&self, state: &AppState, vhost: &str, queue: &str) -> bool {
        self.may(state, Action::Manage(vhost, &[Right::Read.queue(queue)], Purpose::Inspect))
    }

    pub(crate) fn as_bridge_owner(&self, state: &AppState) -> Result<BridgeOwner, Fault> {
        let by = self.permit(state, Action::SetPolicies)?;
        match self.subject.owner() {
            Some(Owner::Outside(_)) if !self.may(state, Action::Administer) => Err(Fault::Address(
                "a bridge would outlive the permissions of a token or a login backend; expected a user of the broker"
                    .to_owned(),
            )),
            owner => Ok(BridgeOwner(by, owner.ok_or(Fault::LoginNeededHere)?)),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Caller, Fault> {
        Caller::of(parts)
    }
}

impl<S: Sync> FromRequestParts<S> for By {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<By, Fault> {
        Ok(By(Caller::of(parts)?.actor()))
    }
}

impl FromRequestParts<AppState> for BridgeOwner {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<BridgeOwner, Fault> {
        Caller::of(parts)?.as_bridge_owner(state)
    }
}

/// The address of a client, and the properties of its connection.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) peer: SocketAddr,
    pub(crate) transport: Transport,
}

impl Client {
    /// Checks a password by the rules of a Basic login, and that its user may use the API.
    pub(crate) async fn check_password(
        &self,
        state: &AppState,
        name: &str,
        password: &str,
    ) -> Result<Subject, Fault> {
        let given = Credentials { name: name.to_owned(), password: password.into() };
        let subject = state.logins.check(&state.administration, given, (self.peer, &self.transport)).await?;
        if subject.login().is_some_and(|login| login.token.is_some()) {
            return Err(Fault::Body(
                "password is a token: send it as a Bearer token with each request".to_owned(),
            ));
        }
        check_reader(state, &subject).map(|()| subject)
    }
}

/// Finds out who sent a request, and refuses clients that may not read.
pub(crate) async fn identify(
    State(state): State<AppState>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let method = parts.method.clone();
    let uri = parts.extensions.get().map_or(&parts.uri, |SentUri(uri)| uri).clone();
    let local = parts.extensions.get().map_or(peer, |LocalAddress(address)| *address);
    let transport =
        parts.extensions.get().cloned().unwrap_or_else(|| Transport::plain(is_local_connection(peer, local)));
    let client = Client { peer, transport };
    let subject = authenticate_currently(&state, &mut parts, &client).await;
    let known = subject.as_ref().ok().and_then(Option::as_ref);
    let (user, may_read) = known.map_or((Arc::default(), Ok(())), |it| (it.name(), check_reader(&state, it)));
    let answer = match may_read.and(subject) {
        Ok(subject) => {
            if let Some(subject) = subject {
                parts.extensions.insert(Caller { subject, peer, local });
            }
            parts.extensions.insert(client);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(fault) => fault.into_response(),
    };
    if let Some(ToAudit(reason)) = answer.extensions().get() {
        state.logins.log_refusal(&user, peer, &format!("{method} {:.600}", uri.path()), reason);
    }
    answer
}

/// Like [`authenticate`], but waits while this node of a cluster may have missed that the user has lost its access.
async fn authenticate_currently(
    state: &AppState,
    parts: &mut Parts,
    client: &Client,
) -> Result<Option<Subject>, Fault> {
    // The lease comes first, because it vouches only for what is read after it.
    let was_cut_off = state.broker.hosting().is_cut_off();
    let subject = authenticate(state, parts, client).await?;
    if !(was_cut_off && subject.as_ref().is_some_and(|it| state.administration.needs_lease(it))) {
        return Ok(subject);
    }
    let caught_up = async {
        while state.broker.hosting().is_cut_off() {
            sleep(LEASE_CHECK_INTERVAL).await;
        }
    };
    timeout(REQUEST_TIMEOUT, caught_up).await.map_err(|_| Fault::UserUnverified)?;
    authenticate(state, parts, client).await
}

/// Checks the credentials of a request. Returns `None` only for the paths that need no login.
async fn authenticate(
    state: &AppState,
    parts: &mut Parts,
    client: &Client,
) -> Result<Option<Subject>, Fault> {
    let reads = matches!(parts.method, Method::GET | Method::HEAD);
    let is_public = sessions::is_public(parts.uri.path());
    if !reads && browser::is_cross_site(&parts.headers) {
        return Err(Fault::OtherSite);
    }
    // Outdated credentials must not prevent a login or a logout.
    if is_public && !reads {
        return Ok(None);
    }
    // A session takes precedence, because the header `Authorization` may be meant for a proxy.
    let subject = if let Some(login) = sessions::verify(state, &parts.headers).await? {
        let resumed =
            state.administration.resume_session(login.user(), (client.peer.ip(), &client.transport));
        parts.extensions.insert(login);
        resumed.map_err(|fault| match fault {
            LoginFault::UnknownUser => Fault::SessionRefused,
            fault => Fault::LoginNotFromThere(fault),
        })?
    } else if let Some(given) = parts.headers.get(header::AUTHORIZATION) {
        state
            .logins
            .check(&state.administration, Credentials::read(given)?, (client.peer, &client.transport))
            .await?
    } else if parts.extensions.get::<FromSocket>().is_some() {
        Subject::Socket
    } else {
        let trust = *state.options.trust.borrow();
        return match untrusted_reason(state, trust, &parts.headers, &client.transport) {
            None => Ok(Some(Subject::Anonymous(Admission::Local))),
            Some(_) if reads && trust.anonymous_reads => Ok(Some(Subject::Anonymous(Admission::Reader))),
            Some(_) if is_public => Ok(None),
            Some(why) => Err(Fault::LoginNeeded(why)),
        };
    };
    Ok(Some(subject))
}

/// Why this request does not count as one from this machine. `None` if it does.
fn untrusted_reason(
    state: &AppState,
    trust: Trust,
    headers: &HeaderMap,
    transport: &Transport,
) -> Option<UntrustedReason> {
    let own_name = state.options.node.split_once('@').map_or("", |(_, host)| host);
    if !transport.loopback {
        Some(UntrustedReason::Elsewhere)
    } else if !trust.loopback {
        Some(UntrustedReason::SwitchedOff)
    } else if browser::is_from_proxy(headers) {
        Some(UntrustedReason::Proxy)
    } else {
        browser::foreign_host(headers, own_name).map(|host| UntrustedReason::Host(host.to_owned()))
    }
}
