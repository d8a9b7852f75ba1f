//! Authenticates requests and checks their authorisation.
//!
//! [`identify`] authenticates a request to the API, rejects clients that may not read, and attaches a [`Caller`] to the
//! request. A handler that needs more rights takes an [`Administrator`], a [`PolicyAdministrator`] or an [`Operator`] as a
//! parameter. Extracting one of these fails unless the client has the corresponding right.
//!
//! - `browser`: detects cross-site requests from browsers.
//! - `explain`: tells an administrator which rule allows or denies an action.
//! - `logins`: verifies passwords and tokens.
//! - `permissions`: restricts users to their virtual hosts and their permissions.
//! - `rights`: describes what a caller may do.
//! - `staleness`: delays changes while the users of a cluster node may be outdated.

pub(crate) mod browser;
pub(crate) mod explain;
mod logins;
mod permissions;
pub(crate) mod rights;
mod staleness;

pub(crate) use logins::Logins;
pub(crate) use permissions::{Manager, Monitor, Party, Visible, check_virtual_host};

use crate::answers::{Fault, ToAudit};
use crate::port::names::SentUri;
use crate::port::socket::FromSocket;
use crate::{AppState, Trust, sessions};
use axum::extract::{ConnectInfo, FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use fairlead_bridge::service::Owner;
use fairlead_engine::access::Principal;
use fairlead_engine::administration::Identity;
use fairlead_engine::auth::{LoginFault, is_local_connection};
use fairlead_engine::events::Actor;
use fairlead_kernel::session::Transport;
use logins::Credentials;
use std::net::SocketAddr;

const ADMINISTRATOR: &str = "administrator";
const POLICYMAKER: &str = "policymaker";
const MONITORING: &str = "monitoring";
const MANAGEMENT: &str = "management";
/// The name in the audit log of a client of the Unix socket.
const SOCKET_USER: &str = "(socket)";
/// Users with any of these tags may read.
const READERS: [&str; 4] = [ADMINISTRATOR, POLICYMAKER, MONITORING, MANAGEMENT];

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

/// Who sent a request.
#[derive(Clone, Debug)]
enum Requester {
    /// A user who has logged in.
    User(Identity, Principal),
    /// A client on this machine, without a login.
    LocalMachine,
    /// A client that may read without a login, and why it is not trusted any further.
    AnonymousReader(UntrustedReason),
}

/// Who sent a request, and over which connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    requester: Requester,
    peer: SocketAddr,
    local: SocketAddr,
}

/// A user who may change everything.
pub(crate) struct Administrator(pub Actor);

/// A user who may change policies.
pub(crate) struct PolicyAdministrator(pub Actor);

/// A user who may create bridges, and the owner that those get.
pub(crate) struct BridgeOwner(pub Actor, pub Owner);

/// A client that may do an operator's work on the machine itself: close connections, end branches,
/// make snapshots.
pub(crate) struct Operator(pub Actor);

impl Caller {
    /// Takes the caller that [`identify`] has stored. Every route of the API is behind that.
    fn of(parts: &Parts) -> Result<Caller, Fault> {
        parts.extensions.get().cloned().ok_or(Fault::LoginRefused)
    }

    /// The user, if somebody has logged in.
    pub(crate) fn identity(&self) -> Result<&Identity, Fault> {
        match &self.requester {
            Requester::User(identity, _) => Ok(identity),
            Requester::LocalMachine => Err(Fault::LoginNeededHere),
            Requester::AnonymousReader(why) => Err(Fault::LoginNeeded(why.clone())),
        }
    }

    fn tagged(&self, tags: &'static [&'static str]) -> Result<Actor, Fault> {
        let identity = self.identity()?;
        check_tags(identity, tags)?;
        Ok(self.actor(&identity.name))
    }

    pub(crate) fn as_administrator(&self) -> Result<Administrator, Fault> {
        self.tagged(&[ADMINISTRATOR]).map(Administrator)
    }

    pub(crate) fn as_policy_administrator(&self) -> Result<PolicyAdministrator, Fault> {
        self.tagged(&[POLICYMAKER, ADMINISTRATOR]).map(PolicyAdministrator)
    }

    pub(crate) fn as_bridge_owner(&self) -> Result<BridgeOwner, Fault> {
        let PolicyAdministrator(by) = self.as_policy_administrator()?;

        Ok(BridgeOwner(by, Owner::of(self.identity()?, !self.is_internal_user()).map_err(Fault::Address)?))
    }

    /// Whether the caller has logged in as one of the broker's own users. Only a client of the socket has no port.
    pub(crate) fn is_internal_user(&self) -> bool {
        matches!(&self.requester, Requester::User(_, principal) if !principal.is_from_outside())
            && self.peer.port() != 0
    }

    fn as_operator(&self) -> Result<Actor, Fault> {
        match self.requester {
            Requester::LocalMachine => Ok(self.actor("")),
            Requester::User(..) | Requester::AnonymousReader(_) => self.tagged(&[ADMINISTRATOR]),
        }
    }

    /// Checks that the caller may close connections of this user: an operator, or the user.
    pub(crate) fn permit_closing(&self, user: Option<&str>) -> Result<Actor, Fault> {
        match &self.requester {
            Requester::User(identity, _) if Some(&*identity.name) == user => Ok(self.actor(&identity.name)),
            _ => self.as_operator(),
        }
    }

    fn actor(&self, user: &str) -> Actor {
        Actor { peer: self.peer, local: self.local, user: user.into() }
    }
}

fn check_tags(identity: &Identity, wanted: &'static [&'static str]) -> Result<(), Fault> {
    let has_one = identity.tags.iter().any(|tag| wanted.contains(&tag.as_str()));
    if has_one { Ok(()) } else { Err(Fault::TagNeeded { user: identity.name.to_string(), tags: wanted }) }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Caller, Fault> {
        Caller::of(parts)
    }
}

impl<S: Sync> FromRequestParts<S> for Administrator {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Administrator, Fault> {
        Caller::of(parts)?.as_administrator()
    }
}

impl<S: Sync> FromRequestParts<S> for PolicyAdministrator {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<PolicyAdministrator, Fault> {
        Caller::of(parts)?.as_policy_administrator()
    }
}

impl<S: Sync> FromRequestParts<S> for BridgeOwner {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<BridgeOwner, Fault> {
        Caller::of(parts)?.as_bridge_owner()
    }
}

impl<S: Sync> FromRequestParts<S> for Operator {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Operator, Fault> {
        Caller::of(parts)?.as_operator().map(Operator)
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
    ) -> Result<Principal, Fault> {
        let given = Credentials { name: name.to_owned(), password: password.into() };
        let (identity, principal) =
            state.logins.check(&state.administration, given, (self.peer, &self.transport)).await?;
        if principal.token.is_some() {
            return Err(Fault::Body(
                "password is a token: send it as a Bearer token with each request".to_owned(),
            ));
        }
        check_tags(&identity, &READERS).map(|()| principal)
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
    let requester = authenticate(&state, &mut parts, &client).await;
    let (user, may_read) = match &requester {
        Ok(Some(Requester::User(identity, _))) => (identity.name.to_string(), check_tags(identity, &READERS)),
        _ => (String::new(), Ok(())),
    };
    let answer = match may_read.and(requester) {
        Ok(requester) => {
            if let Some(requester) = requester {
                parts.extensions.insert(Caller { requester, peer, local });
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

/// Checks the credentials of a request. Returns `None` only for the paths that need no login.
async fn authenticate(
    state: &AppState,
    parts: &mut Parts,
    client: &Client,
) -> Result<Option<Requester>, Fault> {
    let reads = matches!(parts.method, Method::GET | Method::HEAD);
    let is_public = sessions::is_public(parts.uri.path());
    if !reads && browser::is_cross_site(&parts.headers) {
        return Err(Fault::OtherSite);
    }
    // Outdated credentials must not prevent a login or a logout.
    if is_public && !reads {
        return Ok(None);
    }
    staleness::await_current_users(state, parts).await?;
    // A session takes precedence, because the header `Authorization` may be meant for a proxy.
    let (identity, principal) = if let Some(login) = sessions::verify(state, &parts.headers).await? {
        let resumed = state.administration.resume_login(login.user(), (client.peer.ip(), &client.transport));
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
        (
            Identity { name: SOCKET_USER.into(), tags: [ADMINISTRATOR.to_owned()].into() },
            Principal::named(SOCKET_USER),
        )
    } else {
        let trust = *state.options.trust.borrow();
        return match untrusted_reason(state, trust, &parts.headers, &client.transport) {
            None => Ok(Some(Requester::LocalMachine)),
            Some(why) if reads && trust.anonymous_reads => Ok(Some(Requester::AnonymousReader(why))),
            Some(_) if is_public => Ok(None),
            Some(why) => Err(Fault::LoginNeeded(why)),
        };
    };
    Ok(Some(Requester::User(identity, principal)))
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
