//! Publishes one message.

use super::properties::{self, Properties};
use super::session::{ENGINE_TIMEOUT, SESSION, Session};
use super::{Failure, PayloadEncoding};
use crate::AppState;
use crate::access::Caller;
use crate::answers::Fault;
use crate::api::exchanges::name_of;
use crate::api::fields::{FromFields, LargeBody};
use crate::api::{BODY_BYTES, Fields};
use crate::openapi::{Input, Operation};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::NoContent;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_engine::auth::needs::Right;
use fairlead_kernel::message;
use fairlead_kernel::session::Publish;
use fairlead_kernel::{ConnectionId, MessageView, Time};
use fairlead_mqtt::owner::{Action, Content, Outcome, Position, RETAINED, ensure_queues};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

/// The largest request to publish, in bytes. It holds the largest payload that `get` shows, in base64.
const REQUEST_BYTES: usize = 12 << 20;

pub(super) const PAYLOAD_ENCODINGS: [(&str, PayloadEncoding); 2] =
    [("string", PayloadEncoding::String), ("base64", PayloadEncoding::Base64)];

/// A message to publish.
#[derive(JsonSchema)]
#[schemars(rename = "Publish")]
pub(crate) struct NewMessage {
    routing_key: String,
    #[schemars(rename = "properties", with = "Option<Properties>")]
    head: Vec<u8>,
    payload: String,
    payload_encoding: Option<PayloadEncoding>,
    /// The values of the headers are typed values.
    #[serde(default, rename = "typed")]
    _typed: bool,
}

impl FromFields for NewMessage {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let is_typed = fields.flag("typed")?;
        Ok(NewMessage {
            routing_key: fields.needed_text("routing_key")?,
            head: Properties::read(&fields.object("properties")?)?.encode(is_typed)?,
            _typed: is_typed,
            payload: fields.needed_text("payload")?,
            payload_encoding: fields.choice("payload_encoding", &PAYLOAD_ENCODINGS)?,
        })
    }
}

impl Input for LargeBody<NewMessage> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<NewMessage>();
    }
}

/// The result of a publish.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Published {
    /// Whether the message reached at least one queue.
    routed: bool,
    /// True if a queue has dropped the message as a duplicate, and otherwise absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    duplicate: bool,
}

/// Reads a request with a payload. A large request also gets a slot.
pub(super) async fn read_large<T: FromFields>(
    state: &AppState,
    body: LargeBody<T>,
) -> Result<(T, Option<OwnedSemaphorePermit>), Failure> {
    let (slot, most) = if body.0.announced_bytes() > BODY_BYTES {
        (Some(state.large_publish_slots.take().await?), REQUEST_BYTES)
    } else {
        (None, BODY_BYTES)
    };
    // The parsed JSON is dropped here. It can be much larger than its text, and the wait for the confirm can be long.
    Ok((T::read(&Fields::read(&body.0, most).await?)?, slot))
}

pub(super) fn decode_payload(
    payload: String,
    encoding: Option<PayloadEncoding>,
    most: u64,
) -> Result<Vec<u8>, Fault> {
    let mut body = payload.into_bytes();
    if encoding == Some(PayloadEncoding::Base64) {
        body.retain(|byte| !byte.is_ascii_whitespace());
        body = BASE64
            .decode(body)
            .map_err(|error| Fault::Body(format!("payload is not valid base64: {error}")))?;
    }
    if body.len() as u64 > most {
        let why = format!("payload has {} bytes, expected at most {most} (limits.message_size)", body.len());
        return Err(Fault::Body(why));
    }
    Ok(body)
}

pub(super) fn checked<'a>(
    exchange: &'a str,
    routing_key: &'a str,
    head: &'a [u8],
    body: &'a [u8],
    now: Time,
) -> Result<Publish<'a>, Fault> {
    properties::check_short("routing_key", routing_key)?;
    let message =
        MessageView { exchange, routing_key, head, body: message::Body::Slice(body), ..MessageView::EMPTY };
    checked_publish(SESSION, message, now).map_err(Fault::Body)
}

/// Publishes a message, and answers when it is confirmed.
pub(crate) async fn publish(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    body: LargeBody<NewMessage>,
) -> Result<Json<Published>, Failure> {
    let (message, _slot) = read_large(&state, body).await?;
    let (exchange, NewMessage { routing_key: key, head, payload, payload_encoding, .. }) =
        (name_of(name), message);
    let body = decode_payload(payload, payload_encoding, state.options.configuration.message_size())?;
    let now = state.broker.clock().now();
    let publish = checked(&exchange, &key, &head, &body, now)?;
    let mut session = Session::open(&state, &caller, vhost.clone())?;
    session.connection.caller().permit(&[Right::Write.topic(&exchange, &key)])?;
    // This comes first, so that a client cannot escape the audit trail by going away.
    session.audit("sent", &exchange, Some(&key), 1);
    let published = session.publish(&mut [publish]).await?;
    if published.accepted != [true] {
        // A nack does not say why.
        let reached =
            session.connection.queries().queues_reached(&checked(&exchange, &key, &head, &body, now)?);
        crate::cluster::check_homes(&state, &vhost, &reached.unwrap_or_default())?;
        return Err(Fault::Body("the message was rejected because a queue is full".to_owned()).into());
    }
    Ok(Json(Published { routed: !published.returned, duplicate: published.has_duplicate }))
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Replaced {
    /// The header `x-mqtt-position`, in base64, of a client's value that may be replaced.
    replaces: Option<String>,
}

/// Waits until the owner of the retained messages has executed a command.
async fn ask_owner(
    state: &AppState,
    vhost: &str,
    sender: (ConnectionId, u64),
    action: Action,
) -> Result<(), Failure> {
    let unavailable = || Failure::Unavailable("the queues amq.mqtt.* are unavailable".to_owned());
    let answer = state.options.mqtt_owner.as_ref().ok_or_else(unavailable)?.ask(vhost, sender, action);
    match tokio::time::timeout(ENGINE_TIMEOUT, answer).await {
        Ok(Outcome::Done) => Ok(()),
        Ok(Outcome::Superseded) => Err(Failure::Superseded),
        Ok(Outcome::Full) => {
            Err(Fault::Body("the retained messages have reached mqtt.retained_bytes".to_owned()).into())
        }
        _ => Err(unavailable()),
    }
}

/// Sets the retained MQTT message of a routing key, without sending it to subscribers. An empty payload removes it.
pub(crate) async fn retain(
    State(state): State<AppState>,
    caller: Caller,
    Path(vhost): Path<String>,
    Query(Replaced { replaces }): Query<Replaced>,
    body: LargeBody<NewMessage>,
) -> Result<NoContent, Failure> {
    let (NewMessage { routing_key: key, head, payload, payload_encoding, .. }, _slot) =
        read_large(&state, body).await?;
    if key.is_empty() {
        return Err(Fault::Body("routing_key is empty, expected the key of a topic".to_owned()).into());
    }
    let body = decode_payload(payload, payload_encoding, state.options.configuration.message_size())?;
    let content =
        Content::new(&checked("", &key, &head, &body, state.broker.clock().now())?.message.to_shared(), true);
    let mut session = Session::open(&state, &caller, vhost.clone())?;
    let (bytes, messages) = state.options.configuration.retained_limits();
    for request in ensure_queues(bytes, messages) {
        session.ask(request).await?;
    }
    // The owner does not know the stored values. It refuses the copy if a value follows the one that is read here.
    let connection = session.connection.id();
    ask_owner(&state, &vhost, (connection, 1), Action::Watch { key: key.clone() }).await?;
    let current =
        session.last_value(RETAINED, &key).await?.and_then(|it| Position::of_value(&it.message.head));
    let encode = |it: Position| BASE64.encode([it.series, it.sequence].map(u64::to_be_bytes).as_flattened());
    if current.map(encode) != replaces {
        return Err(Failure::Superseded);
    }
    session.audit("retained", RETAINED, Some(&key), 1);
    ask_owner(&state, &vhost, (connection, 2), Action::Copy { content }).await?;
    Ok(NoContent)
}
