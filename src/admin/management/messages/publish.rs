//! Publishes one message.

use super::properties::{self, Properties};
use super::session::{SESSION, Session};
use super::{Failure, PayloadEncoding};
use crate::AppState;
use crate::access::{Administrator, Manager};
use crate::answers::Fault;
use crate::api::exchanges::name_of;
use crate::api::fields::{FromFields, LargeBody};
use crate::api::{BODY_BYTES, Fields};
use crate::openapi::{Input, Operation};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_engine::auth::needs::Right;
use fairlead_kernel::MessageView;
use fairlead_kernel::Time;
use fairlead_kernel::message;
use fairlead_kernel::session::{Publish, Request};
use fairlead_mqtt::owner::RETAINED;
use schemars::JsonSchema;
use serde::Serialize;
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
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    body: LargeBody<NewMessage>,
) -> Result<Json<Published>, Failure> {
    let (message, _slot) = read_large(&state, body).await?;
    let (exchange, NewMessage { routing_key: key, head, payload, payload_encoding, .. }) =
        (name_of(name), message);
    let body = decode_payload(payload, payload_encoding, state.options.configuration.message_size())?;
    let now = state.broker.clock().now();
    let publish = checked(&exchange, &key, &head, &body, now)?;
    let mut session = Session::open(&state, &manager, vhost.clone())?;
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

/// Sets the retained MQTT message of a routing key, without sending it to subscribers. An empty payload removes it.
pub(crate) async fn retain(
    State(state): State<AppState>,
    _: Administrator,
    manager: Manager,
    Path(vhost): Path<String>,
    body: LargeBody<NewMessage>,
) -> Result<NoContent, Failure> {
    let (NewMessage { routing_key: key, head, payload, payload_encoding, .. }, _slot) =
        read_large(&state, body).await?;
    if key.is_empty() {
        return Err(Fault::Body("routing_key is empty, expected the key of a topic".to_owned()).into());
    }
    let body = decode_payload(payload, payload_encoding, state.options.configuration.message_size())?;
    let mut publish = checked("", &key, &head, &body, state.broker.clock().now())?;
    (publish.message.persistent, publish.extra_keys, publish.due) = (true, false, None);
    let mut session = Session::open(&state, &manager, vhost)?;
    session.audit("retained", RETAINED, Some(&key), 1);
    let (bytes, messages) = state.options.configuration.retained_limits();
    let settings = Box::new(fairlead_mqtt::for_retained(bytes, messages));
    session.ask(Request::EnsureQueue { name: RETAINED.to_owned(), settings }).await?;
    session.connection.set_target_queue(RETAINED);
    let published = session.publish(&mut [publish]).await?;
    if published.returned || published.accepted != [true] {
        let reason = "the retained messages have reached mqtt.retained_bytes, or are unavailable";
        return Err(Fault::Body(reason.to_owned()).into());
    }
    Ok(NoContent)
}
