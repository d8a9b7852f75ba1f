//! `/api/session`: logs in, logs out, and describes the caller.

use super::secrets::{Secrets, set_cookie};
use super::{Login, sign_on};
use crate::AppState;
use crate::access::Guard;
use crate::access::rights::{EffectivePermission, Rights};
use crate::access::{Caller, Client};
use crate::answers::{Answer, Fault};
use crate::api::fields::{Fields, FromFields, LargeBody};
use crate::events::unix_milliseconds;
use crate::openapi::{Input, Operation, Output, Routes};
use crate::parameters::global::cluster_name;
use crate::peers::{self, PeerRequest};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, NoContent, Response};
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

const PATH: &str = "/api/session";
const LIFETIME: Duration = Duration::from_hours(8);
/// The client is not authenticated yet, so its body must fit into the request memory that every request has for free.
pub(super) const MAX_LOGIN_BYTES: usize = 16 << 10;

pub(crate) fn add(routes: &mut Routes) {
    routes.get(Guard::Public, &[PATH], show, "Show the caller's rights, with or without a login");
    routes.post(Guard::Public, &[PATH], log_in, "Start a session, and set its cookie");
    routes.delete(Guard::Public, &[PATH], log_out, "End the caller's session");
    sign_on::add(routes);
}

/// Whether every client may use a path of the API.
pub(crate) fn is_public(path: &str) -> bool {
    [PATH, sign_on::BEGIN, sign_on::FINISH].contains(&path)
}

/// How the logins of a broker that stands in for RabbitMQ are less strict than Fairlead's defaults.
pub fn relaxed_logins(broker: &fairlead_engine::Broker) -> Vec<&'static str> {
    let authentication = &broker.settings().authentication;
    let has_guest =
        || broker.administration().users().iter().any(|user| &*user.name == fairlead_engine::auth::GUEST);
    let notices = [
        (authentication.plain_without_tls, "As in RabbitMQ's image, passwords are accepted without TLS."),
        (
            authentication.guest_from_anywhere && has_guest(),
            "As in RabbitMQ's image, guest may log in from other machines.",
        ),
    ];
    notices.into_iter().filter_map(|(applies, notice)| applies.then_some(notice)).collect()
}

/// The credentials that start a session.
#[derive(JsonSchema)]
struct SessionLogin {
    username: String,
    password: String,
}

impl FromFields for SessionLogin {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let username = fields.needed_text("username")?;
        if username.is_empty() {
            return Err(Fault::Body("username is empty, expected the name of a user".to_owned()));
        }
        let password =
            fields.secret("password").transpose().unwrap_or_else(|| fields.needed_text("password"))?;
        Ok(SessionLogin { username, password })
    }
}

impl Input for LargeBody<SessionLogin> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<SessionLogin>();
    }
}

/// A session that has been started.
#[derive(Serialize, JsonSchema)]
struct NewSession {
    /// The value of the header `X-Fairlead-Session`. It is only valid together with the cookie.
    secret: String,
    /// In milliseconds since 1970.
    expires_at: u64,
}

/// The caller, and what the caller may do.
#[derive(Default, Serialize, JsonSchema)]
struct Session {
    /// Null without a login.
    user: Option<Arc<str>>,
    tags: Arc<[String]>,
    /// Null if the caller may not read.
    cluster_name: Option<String>,
    /// Whether the broker is a node of a cluster. False if the caller may not read.
    clustered: bool,
    /// When the session ends, in milliseconds since 1970. Null for other kinds of login.
    expires_at: Option<u64>,
    rights: Rights,
    /// One entry per virtual host that the caller may use, or null if permissions do not apply to the caller.
    permissions: Option<Vec<EffectivePermission>>,
    /// Whether the console can sign on through an OpenID provider.
    sign_on: bool,
    /// Sentences about settings that weaken logins. Empty unless the broker runs as `rabbitmq-server` and the caller may read.
    notices: Vec<&'static str>,
}

/// A response with an optional `Set-Cookie` header.
struct WithCookie<T>(Option<String>, T);

impl<T: IntoResponse> IntoResponse for WithCookie<T> {
    fn into_response(self) -> Response {
        (self.0.map(|cookie| [(header::SET_COOKIE, cookie)]), self.1).into_response()
    }
}

impl<T: Output> Output for WithCookie<T> {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
    }
}

async fn show(
    State(state): State<AppState>,
    caller: Option<Extension<Caller>>,
    login: Option<Extension<Login>>,
) -> Json<Session> {
    let sign_on = state.options.sign_on.as_ref().is_some_and(|provider| provider.is_configured());
    let Some(Extension(caller)) = caller else {
        return Json(Session { sign_on, permissions: Some(Vec::new()), ..Session::default() });
    };
    let identity = state.administration.identity(&caller.subject);
    let identity = identity.as_ref();
    Json(Session {
        user: identity.map(|identity| Arc::clone(&identity.name)),
        tags: identity.map(|identity| Arc::clone(&identity.tags)).unwrap_or_default(),
        cluster_name: Some(cluster_name(&state)),
        clustered: state.options.cluster.is_some(),
        expires_at: login.map(|login| login.expires_at),
        rights: caller.rights(&state),
        permissions: caller.permissions(&state),
        sign_on,
        notices: if state.options.is_drop_in { relaxed_logins(&state.broker) } else { Vec::new() },
    })
}

async fn log_in(
    State(state): State<AppState>,
    Extension(client): Extension<Client>,
    headers: HeaderMap,
    LargeBody(body, _): LargeBody<SessionLogin>,
) -> Answer<WithCookie<Json<NewSession>>> {
    let json = body.read(MAX_LOGIN_BYTES, 1).await?;
    let SessionLogin { username: user, password } = SessionLogin::read(&Fields::parse(&json)?)?;
    let subject = client.check_password(&state, &user, &password).await?;
    let (login, users) =
        (subject.login().cloned().ok_or(Fault::LoginRefused)?, Arc::clone(&state.administration));
    let grant =
        login.account.as_ref().map(|account| account.grant().ok_or(Fault::LoginRefused)).transpose()?;
    let (id, grant) = (login.id.unwrap_or_default(), grant.map(Arc::unwrap_or_clone));
    let started = tokio::task::spawn_blocking(move || users.start_session(&login, password.as_bytes())).await;
    let subject = started.map_err(|_| Fault::Ending)?.ok_or(Fault::LoginRefused)?;
    let secrets = Secrets::generate(&state.options.node)?;
    let (expires_at, tls) = (unix_milliseconds() + LIFETIME.as_secs() * 1000, client.transport.encrypted);
    tracing::info!(target: "audit", audit = "login", peer = %client.peer, user, tls, "HTTP session started");
    state.sessions.issued().add(secrets.id(), Login::new((user, id), grant, expires_at), subject);
    let cookie = set_cookie(&headers, tls, &secrets.cookie, LIFETIME);
    Ok(WithCookie(Some(cookie), Json(NewSession { secret: secrets.header, expires_at })))
}

async fn log_out(
    State(state): State<AppState>,
    Extension(client): Extension<Client>,
    headers: HeaderMap,
) -> Answer<WithCookie<NoContent>> {
    // A cookie that does not belong to the header may be that of a newer login in another tab.
    let Some(secrets) = Secrets::read(&headers) else { return Ok(WithCookie(None, NoContent)) };
    if let Some(login) = super::find(&state, &secrets).await? {
        let (user, ..) = login.user();
        state.sessions.end(&secrets.id());
        let missing = peers::ask_all::<()>(&state, &PeerRequest::EndSession(secrets.id())).await.missing;
        if secrets.issuer().is_some_and(|issuer| missing.contains(&issuer)) {
            return Err(Fault::SessionUnverified);
        }
        tracing::info!(target: "audit", audit = "login", peer = %client.peer, user, "HTTP session ended");
    }
    Ok(WithCookie(Some(set_cookie(&headers, client.transport.encrypted, "", Duration::ZERO)), NoContent))
}
