//! Request errors, and their responses in the JSON format of RabbitMQ: `{"error": CATEGORY, "reason": MESSAGE}`.

use crate::access::UntrustedReason;
use axum::Json;
use axum::body::to_bytes;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use fairlead_api::ErrorBody;
use fairlead_bridge::service;
use fairlead_engine::administration;
use fairlead_engine::auth::LoginFault;
use fairlead_engine::cluster::{BackupError, DutyError, MoveError};
use fairlead_engine::report::NotOnDisk;
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::Xid;
use std::path::PathBuf;

/// The content type of plain text.
const TEXT: &str = "text/plain; charset=utf-8";
/// At most this many bytes are read of an error in plain text. It may repeat the request's parameters.
const REASON_BYTES: usize = 64 << 10;

/// The response to a request, or why there is none.
pub(crate) type Answer<T = Response> = Result<T, Fault>;

/// Why a request failed. The text of the error is the reason that the client reads.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// There is no route with this path.
    #[error("no route for path '{0}'")]
    NoAddress(String),
    /// A single broker was asked about its cluster.
    #[error("clustering is not enabled: the configuration has no cluster.name")]
    NoCluster,
    /// The cluster did not do what it was asked.
    #[error(transparent)]
    Cluster(#[from] fairlead_cluster::Error),
    /// A node cannot be drained, resumed or removed.
    #[error(transparent)]
    Duty(#[from] DutyError),
    /// Queues cannot be moved into groups.
    #[error(transparent)]
    Move(#[from] MoveError),
    /// Removing a node would delete queues or messages without consent.
    #[error("{0}")]
    WouldLoseQueues(String),
    /// No token issuer has a client for the console.
    #[error("single sign-on is not enabled: no token issuer has a console_client_id")]
    NoSignOn,
    /// A single sign-on has failed, for this reason.
    #[error("the sign-on failed: {0}")]
    SignOn(String),
    /// A login backend cannot be asked.
    #[error("the service that checks logins is unavailable; the broker's log has the cause")]
    BackendUnavailable,
    /// No such node.
    #[error("no node '{0}'")]
    NoNode(String),
    /// No such virtual host.
    #[error("no virtual host '{0}'")]
    NoVirtualHost(String),
    /// No such queue.
    #[error("no queue '{name}' in virtual host '{vhost}'")]
    NoQueue {
        /// The virtual host that was searched.
        vhost: String,
        /// The queue's name.
        name: String,
    },
    /// No such exchange.
    #[error("no exchange '{name}' in virtual host '{vhost}'")]
    NoExchange {
        /// The virtual host that was searched.
        vhost: String,
        /// The exchange's name.
        name: String,
    },
    /// No such binding.
    #[error("no binding '{key}' from exchange '{source_name}' to '{destination}' in virtual host '{vhost}'")]
    NoBinding {
        /// The virtual host that was searched.
        vhost: String,
        /// The exchange that the binding would come from.
        source_name: String,
        /// The queue or exchange that it would lead to.
        destination: String,
        /// The `properties_key` of the binding.
        key: String,
    },
    /// No such policy.
    #[error("no policy '{name}' in virtual host '{vhost}'")]
    NoPolicy {
        /// The virtual host that was searched.
        vhost: String,
        /// The policy's name.
        name: String,
    },
    /// No such bridge or bridge definition. The text names it.
    #[error("no {0}")]
    NoBridge(String),
    /// No such user.
    #[error("no user '{0}'")]
    NoUser(String),
    /// The user has no permissions in this virtual host.
    #[error("user '{user}' has no permissions in virtual host '{vhost}'")]
    NoPermission {
        /// The virtual host that was searched.
        vhost: String,
        /// The user's name.
        user: String,
    },
    /// No such connection.
    #[error("no connection '{0}'")]
    NoConnection(String),
    /// No such channel.
    #[error("no channel '{0}'")]
    NoChannel(String),
    /// No such branch of a distributed transaction.
    #[error("no branch '{xid}' in virtual host '{vhost}'")]
    NoBranch {
        /// The virtual host that was searched.
        vhost: String,
        /// The branch's identifier.
        xid: Xid,
    },
    /// This client gets no answer from the API without a login.
    #[error("authentication is required {0}; set management.anonymous_reads to allow reads without it")]
    LoginNeeded(UntrustedReason),
    /// The token for scrapes is not known.
    #[error("metrics.token_file cannot be read: {0}")]
    MetricsToken(std::io::Error),
    /// This node of a cluster cannot know whether the user still has its access.
    #[error(
        "this node cannot reach a majority of its cluster, so it cannot confirm the user's access; use another node, a \
         user of the configuration file, or this node's local socket"
    )]
    UserUnverified,
    /// A client without a login may read, but not do this.
    #[error("authentication is required for this operation, even for local clients")]
    LoginNeededHere,
    /// The header `Authorization` cannot be used. The text says what was expected.
    #[error("invalid Authorization header: {0}")]
    LoginMalformed(&'static str),
    /// There is no user with this name and this password.
    #[error("wrong user name or password")]
    LoginRefused,
    /// The session has ended, or one of its two secrets is missing or wrong.
    #[error("the session has ended or its cookie is missing: log in again")]
    SessionRefused,
    /// The node that holds the session has not responded.
    #[error("the node that holds this session is not responding: try again")]
    SessionUnverified,
    /// The OS has not supplied random bytes.
    #[error("failed to generate a session secret: {0}")]
    Randomness(getrandom::Error),
    /// The Bearer token is not valid. The log says why.
    #[error("the token is not valid")]
    TokenRefused,
    /// This user may not log in from there, or nobody may.
    #[error(transparent)]
    LoginNotFromThere(LoginFault),
    /// There were too many wrong passwords in the last seconds.
    #[error("too many failed logins for this user from this address: retry in one second")]
    TooManyFailedLogins,
    /// The user lacks the tag that this needs.
    #[error("user '{user}' needs one of these tags for this operation: {}", .tags.join(", "))]
    TagNeeded {
        /// The user's name.
        user: String,
        /// Any one of these tags is enough.
        tags: &'static [&'static str],
    },
    /// A web page of another site made a browser send this request.
    #[error(
        "cross-site requests are not allowed to make changes; a proxy must pass on Host or set X-Forwarded-Host"
    )]
    OtherSite,
    /// The path exists, but not for this method.
    #[error("method {0} is not allowed for this path")]
    NoMethod(Method),
    /// The client asked for a page after the last one.
    #[error("page {page} is out of range: there are {pages} pages of {size} items")]
    NoPage {
        /// The number of pages.
        pages: usize,
        /// Objects on a page.
        size: usize,
        /// The page that was asked for.
        page: usize,
    },
    /// A paging parameter is wrong. The text says which, and what was expected.
    #[error("{0}")]
    Paging(String),
    /// Another snapshot is being written to this folder.
    #[error("a snapshot to {} is already in progress", .0.display())]
    SnapshotRunning(PathBuf),
    /// Another client is reading an export.
    #[error("another backup of this broker is in progress")]
    ExportRunning,
    /// There is no export with this number.
    #[error("no export {id}: {reason}")]
    NoExport {
        /// The number that the client chose.
        id: u64,
        /// Why the export does not exist.
        reason: &'static str,
    },
    /// The broker or its cluster cannot begin an export.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The journal cannot be read for an export, for this reason.
    #[error("cannot read the journal: {0}")]
    ExportUnreadable(String),
    /// The path or its parameters cannot be read, for this reason.
    #[error("{0}")]
    Address(String),
    /// The body of the request is wrong, for this reason.
    #[error("{0}")]
    Body(String),
    /// The broker stopped before the change was on disk.
    #[error(transparent)]
    NotOnDisk(#[from] NotOnDisk),
    /// The broker stopped before it even tried.
    #[error("the broker is shutting down")]
    Ending,
    /// Clients have not read their earlier answers yet.
    #[error("too much memory is held by responses that clients have not read: try again")]
    TooMuchUnread,
    /// Other requests hold the memory that this one needs.
    #[error("not enough request memory is available: try again")]
    NoRequestMemory,
    /// The request needs more than all requests together may have.
    #[error(
        "the request exceeds the request memory limit of {0} bytes: split it, or give the broker more memory"
    )]
    TooLargeForMemory(usize),
    /// A cursor is not one of this queue since the broker started.
    #[error(
        "an id, 'after' or 'until' is invalid for this queue, or predates a restart or failover: browse the queue again"
    )]
    StaleCursor,
    /// A confirmed action would do more than its preview has shown. The text says what differs.
    #[error("nothing was changed, because the preview is outdated: {0}")]
    PreviewOutdated(String),
    /// A confirmed purge has stopped after it removed this many messages.
    #[error("the purge stopped after {0} messages: {1}")]
    PurgeStopped(u64, Box<Fault>),
    /// A response type has a form that JSON cannot represent. This is a bug.
    #[error("failed to serialise the response: {0}")]
    Serialise(serde_json::Error),
    /// The engine refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The change cannot be made.
    #[error(transparent)]
    Command(#[from] administration::Fault),
}

impl From<service::Error> for Fault {
    fn from(error: service::Error) -> Fault {
        match error {
            service::Error::Invalid(reason) => Fault::Body(reason),
            service::Error::NotFound(what) => Fault::NoBridge(what),
            service::Error::Store(service::StoreError::Refused(fault)) => fault.into(),
            service::Error::Store(service::StoreError::NotOnDisk(error)) => error.into(),
        }
    }
}

impl Fault {
    /// The HTTP status, and RabbitMQ's word for the error.
    fn code(&self) -> (StatusCode, &'static str) {
        const UNAVAILABLE: StatusCode = StatusCode::SERVICE_UNAVAILABLE;
        match self {
            Fault::NoAddress(_)
            | Fault::NoCluster
            | Fault::Duty(DutyError::UnknownNode(..))
            | Fault::Move(MoveError::UnknownHost(_) | MoveError::UnknownQueue(..))
            | Fault::NoNode(_)
            | Fault::NoVirtualHost(_)
            | Fault::NoQueue { .. }
            | Fault::NoExchange { .. }
            | Fault::NoBinding { .. }
            | Fault::NoPolicy { .. }
            | Fault::NoBridge(_)
            | Fault::NoUser(_)
            | Fault::NoPermission { .. }
            | Fault::NoConnection(_)
            | Fault::NoChannel(_)
            | Fault::NoExport { .. }
            | Fault::NoSignOn
            | Fault::NoBranch { .. } => (StatusCode::NOT_FOUND, "Object Not Found"),
            Fault::Command(fault) if fault.is_not_found() => (StatusCode::NOT_FOUND, "Object Not Found"),
            Fault::LoginNeeded(_)
            | Fault::LoginNeededHere
            | Fault::LoginMalformed(_)
            | Fault::LoginRefused
            | Fault::TokenRefused
            | Fault::SessionRefused
            | Fault::LoginNotFromThere(_) => (StatusCode::UNAUTHORIZED, "not_authorised"),
            Fault::TagNeeded { .. }
            | Fault::OtherSite
            | Fault::Refused(Refusal::Forbidden(_) | Refusal::ForbiddenHost(_) | Refusal::NoPermissions(_)) => {
                (StatusCode::FORBIDDEN, "not_authorised")
            }
            Fault::Refused(Refusal::Unavailable(_))
            | Fault::Duty(DutyError::Unavailable(_))
            | Fault::BackendUnavailable
            | Fault::PurgeStopped(..)
            | Fault::SessionUnverified
            | Fault::Move(MoveError::Unavailable(_))
            | Fault::Command(administration::Fault::Unavailable(_)) => (UNAVAILABLE, "unavailable"),
            Fault::NoRequestMemory | Fault::TooLargeForMemory(_) => (UNAVAILABLE, "not_enough_memory"),
            Fault::Command(administration::Fault::Protected(_) | administration::Fault::PolicyChanged(_)) => {
                (StatusCode::PRECONDITION_FAILED, "precondition_failed")
            }
            Fault::TooManyFailedLogins => (StatusCode::TOO_MANY_REQUESTS, "too_many_requests"),
            Fault::Cluster(error) => crate::cluster::code(error),
            Fault::NoMethod(_) => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
            Fault::NoPage { .. } => (StatusCode::BAD_REQUEST, "page_out_of_range"),
            Fault::Paging(_) => (StatusCode::BAD_REQUEST, "invalid_pagination_parameters"),
            Fault::PreviewOutdated(_) => (StatusCode::CONFLICT, "preview_outdated"),

            Fault::WouldLoseQueues(_) => (StatusCode::CONFLICT, "would_lose_queues"),
            Fault::Backup(BackupError::NothingKept) => {
                (StatusCode::PRECONDITION_FAILED, "precondition_failed")
            }
            Fault::Backup(_) | Fault::UserUnverified => (UNAVAILABLE, "unavailable"),
            Fault::ExportRunning
            | Fault::SnapshotRunning(_)
            | Fault::StaleCursor
            | Fault::Duty(_)
            | Fault::Move(_) => (StatusCode::CONFLICT, "conflict"),
            Fault::NotOnDisk(_) | Fault::Ending => (UNAVAILABLE, "not_on_disk"),
            Fault::Serialise(_)
            | Fault::Randomness(_)
            | Fault::ExportUnreadable(_)
            | Fault::MetricsToken(_) => (StatusCode::INTERNAL_SERVER_ERROR, "internal_error"),
            Fault::TooMuchUnread => (UNAVAILABLE, "too_much_unread"),
            Fault::SignOn(_) | Fault::Address(_) | Fault::Body(_) | Fault::Refused(_) | Fault::Command(_) => {
                (StatusCode::BAD_REQUEST, "bad_request")
            }
        }
    }
}

/// Marks an answer as a refusal that the audit trail does not have yet, with its reason.
#[derive(Clone)]
pub(crate) struct ToAudit(pub(crate) String);

impl IntoResponse for Fault {
    fn into_response(self) -> Response {
        let (code, word) = self.code();
        let mut answer =
            (code, Json(ErrorBody { error: word.into(), reason: self.to_string() })).into_response();
        if matches!(
            self,
            Fault::TagNeeded { .. }
                | Fault::OtherSite
                | Fault::LoginNeeded(_)
                | Fault::LoginNeededHere
                | Fault::SignOn(_)
                | Fault::SessionRefused
        ) {
            answer.extensions_mut().insert(ToAudit(self.to_string()));
        }
        let more = match code {
            // Spec: RFC 6750, clause 3.
            _ if matches!(self, Fault::TokenRefused) => {
                Some((header::WWW_AUTHENTICATE, r#"Bearer realm="Fairlead", error="invalid_token""#))
            }
            _ if matches!(self, Fault::NoRequestMemory | Fault::SessionUnverified) => {
                Some((header::RETRY_AFTER, "1"))
            }
            _ if matches!(self, Fault::SessionRefused) => None,
            StatusCode::UNAUTHORIZED => Some((header::WWW_AUTHENTICATE, "Basic realm=\"Fairlead\"")),
            StatusCode::TOO_MANY_REQUESTS => Some((header::RETRY_AFTER, "1")),
            _ => None,
        };
        if let Some((name, value)) = more {
            answer.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        answer
    }
}

/// Gives errors in plain text the JSON form of all others. The web framework answers so when it cannot read a
/// path segment or a parameter, before any route of ours is called.
pub(crate) async fn refusal_to_json(answer: Response) -> Response {
    let is_text = answer.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == TEXT);
    if !answer.status().is_client_error() || !is_text {
        return answer;
    }
    let reason = to_bytes(answer.into_body(), REASON_BYTES).await.unwrap_or_default();
    Fault::Address(String::from_utf8_lossy(&reason).into_owned()).into_response()
}
