//! Access to messages over HTTP. Each request is an ordinary client of the engine, with its user's permissions and limits.
//!
//! - `session`: the request's connection to the engine.
//! - `publish`: publishes a message, or sets a retained one.
//! - `route`: reports which queues a message would reach.
//! - `read`: gets and browses messages.
//! - `inspect`: downloads bodies, and counts dead letters.
//! - `transfer`: moves and discards messages, and retries dead letters.
//! - `address`: chooses the queue and the routing key of a transferred message.
//! - `deliver`: makes delayed messages ready now.
//! - `edit`: replaces a message by an edited copy.
//! - `filters`, `finder`: select messages in a queue of any node.
//! - `properties`, `typed`: convert message properties to and from JSON.

mod address;
mod deliver;
mod edit;
pub(crate) mod filters;
mod finder;
mod inspect;
mod properties;
pub(crate) mod publish;
pub(crate) mod read;
mod route;
pub(crate) mod routes;
mod session;
pub(crate) mod transfer;
mod typed;

use crate::AppState;
use crate::access::Caller;
use crate::answers::Fault;
use crate::api::fields::{Body, Fields, FromFields};
use crate::openapi::{Input, Operation};
use axum::Json;
use axum::extract::{FromRequestParts, Path};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use fairlead_api::ErrorBody;
use fairlead_engine::administration::{self, Thing};
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::selector::Selector;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long a request waits for one of the [`Slots`].
const WAIT: Duration = Duration::from_secs(5);
/// The memory of a request that reads messages: they are copied, encoded and serialised.
const READING_BYTES: u64 = 40 << 20;

/// Why a request about messages failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The request is at fault.
    #[error(transparent)]
    Request(#[from] Fault),
    /// The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// An id does not name a message in the required state.
    #[error("the message is no longer available: it was delivered, removed or has expired")]
    NoMessage,
    /// The value of a topic is not the expected one.
    #[error("a client has set the retained message of this key; nothing was changed")]
    Superseded,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        let missing = |what, name| administration::Fault::NotFound { what, name }.into();
        Failure::Request(match refusal {
            Refusal::NotFound(Resource::Queue, name) => missing(Thing::Queue, name),
            Refusal::NotFound(Resource::Exchange, name) => missing(Thing::Exchange, name),
            Refusal::NoVirtualHost(name) => Fault::NoVirtualHost(name),
            Refusal::ShuttingDown => Fault::Ending,
            Refusal::TooMany { .. } => Fault::Body(fairlead_engine::explain(&refusal)),
            other => Fault::Refused(other),
        })
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Failure::Request(fault) => fault.into_response(),
            Failure::NoMessage => {
                let body = ErrorBody { error: "not_found".into(), reason: self.to_string() };
                (StatusCode::NOT_FOUND, Json(body)).into_response()
            }
            Failure::Superseded => {
                let body = ErrorBody { error: "conflict".into(), reason: self.to_string() };
                (StatusCode::CONFLICT, Json(body)).into_response()
            }
            Failure::Unavailable(reason) => {
                let body = ErrorBody { error: "unavailable".into(), reason };
                (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
            }
        }
    }
}

/// The places of requests that may hold megabytes each.
#[derive(Clone)]
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    count: usize,
    doing: &'static str,
}

impl Slots {
    fn new(count: usize, doing: &'static str) -> Slots {
        Slots { free: Arc::new(Semaphore::new(count)), count, doing }
    }

    /// `memory` is what all requests together may use.
    pub(crate) fn for_reading(memory: u64) -> Slots {
        Slots::new((memory / READING_BYTES).clamp(2, 8) as usize, "reading messages")
    }

    pub(crate) fn for_large_publishes(memory: u64) -> Slots {
        Slots::new((memory / (2 * READING_BYTES)).clamp(1, 2) as usize, "publishing large messages")
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        run_in(self.take().await?, work).await
    }

    async fn take(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let Slots { free, count, doing } = self.clone();
        let slot = tokio::time::timeout(WAIT, free.acquire_owned()).await.ok().and_then(Result::ok);
        slot.ok_or_else(|| Failure::Unavailable(format!("{count} requests are already {doing}: try again")))
    }
}

/// A slot for a request whose answer has messages. The requests before it may have used up the room for such answers.
async fn slot_for_answer(state: &AppState, caller: &Caller) -> Result<OwnedSemaphorePermit, Failure> {
    let slot = state.reading_slots.take().await?;
    crate::port::unread::check_room(state, caller)?;
    Ok(slot)
}

/// Does work in a slot. The work continues if the client disconnects, because a search would otherwise outlive its slot,
/// and a transfer that ends between a publish and its confirm would duplicate messages.
async fn run_in<T: Send + 'static>(
    slot: OwnedSemaphorePermit,
    work: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    let task = tokio::spawn(async move {
        let _slot = slot;
        work.await
    });
    task.await.map_err(|_| Fault::Ending)?
}

/// How `payload` represents the body of a message.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum PayloadEncoding {
    String,
    Base64,
}

/// A request to read or move the messages of a queue.
pub(crate) struct QueueRequest<T> {
    state: AppState,
    caller: Caller,
    vhost: String,
    queue: String,
    body: T,
}

impl<T: FromFields> FromRequestParts<AppState> for QueueRequest<T> {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Response> {
        let (caller, Path((vhost, queue)), body) =
            <(Caller, Path<(String, String)>, Body<T>)>::from_request_parts(parts, state).await?;
        let body = body.parse().map_err(IntoResponse::into_response)?;
        Ok(QueueRequest { state: state.clone(), caller, vhost, queue, body })
    }
}

impl<T: FromFields> Input for QueueRequest<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<T>();
    }
}

/// Refuses unknown fields. A misspelt `selector` must not select everything.
fn check_names(fields: &Fields, known: &[&str]) -> Result<(), Fault> {
    match fields.names().find(|name| !known.contains(name)) {
        Some(name) => {
            Err(Fault::Body(format!("unknown field '{name:.100}', expected one of {}", known.join(", "))))
        }
        None => Ok(()),
    }
}

fn selector(fields: &Fields) -> Result<Option<Selector>, Fault> {
    let selector = Selector::parse(&fields.text("selector")?.unwrap_or_default())
        .map_err(|error| Fault::Body(error.to_string()))?;
    selector.as_ref().and_then(Selector::hint).map_or(Ok(selector), |hint| Err(Fault::Body(hint)))
}
