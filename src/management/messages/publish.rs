//! Publishes one message, or lists the queues that it would reach.

use super::session::{SESSION, Session};
use super::{Failure, Slots, check_names, properties};
use crate::AppState;
use crate::access::Manager;
use crate::answers::Fault;
use crate::api::exchanges::name_of;
use crate::api::{BODY_BYTES, Fields};
use crate::port::request_body::RequestBody;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_engine::auth::needs::Right;
use fairlead_kernel::MessageView;
use fairlead_kernel::message::Body;
use fairlead_kernel::session::Publish;
use serde_json::{Value, json};

/// The largest request to publish, in bytes. It holds the largest payload that `get` shows, in base64.
const REQUEST_BYTES: usize = 12 << 20;

fn payload(fields: &Fields, most: u64) -> Result<Vec<u8>, Fault> {
    let mut body = fields.needed_text("payload")?.into_bytes();
    if fields.choice("payload_encoding", &[("string", false), ("base64", true)])? == Some(true) {
        body.retain(|byte| !byte.is_ascii_whitespace());
        body = BASE64.decode(body).map_err(|error| Fault::Body(format!("payload is no base64: {error}")))?;
    }
    if body.len() as u64 > most {
        let why = format!("payload has {} bytes, expected {most} at most (limits.message_size)", body.len());
        return Err(Fault::Body(why));
    }
    Ok(body)
}

fn checked<'a>(
    exchange: &'a str,
    routing_key: &'a str,
    head: &'a [u8],
    body: &'a [u8],
) -> Result<Publish<'a>, Fault> {
    properties::check_short("routing_key", routing_key)?;
    let message = MessageView { exchange, routing_key, head, body: Body::Slice(body), ..MessageView::EMPTY };
    checked_publish(SESSION, message).map_err(Fault::Body)
}

/// Publishes a message, and answers when it is confirmed.
pub(crate) async fn publish(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    Extension(slots): Extension<Slots>,
    body: RequestBody,
) -> Result<Json<Value>, Failure> {
    let is_large = body.announced_bytes() > BODY_BYTES;
    let (_slot, most) =
        if is_large { (Some(slots.take().await?), REQUEST_BYTES) } else { (None, BODY_BYTES) };
    let fields = Fields::read(&body, most).await?;
    let (exchange, key) = (name_of(name), fields.needed_text("routing_key")?);
    let head = properties::encode(&fields.object("properties")?)?;
    let body = payload(&fields, state.options.configuration.message_size())?;
    // Parsed JSON can be much larger than its text, and the wait can be long.
    drop(fields);
    let publish = checked(&exchange, &key, &head, &body)?;
    let mut session = Session::open(&state, &manager, vhost.clone())?;
    session.connection.permit(&[Right::Write.topic(&exchange, &key)])?;
    // This comes first, so that a client cannot escape the audit trail by going away.
    session.audit("sent", &exchange, Some(&key), 1);
    let published = session.publish(&mut [publish]).await?;
    if published.accepted != [true] {
        // A nack does not say why.
        let reached = session.connection.queues_reached(&checked(&exchange, &key, &head, &body)?);
        crate::cluster::check_homes(&state, &vhost, &reached.unwrap_or_default())?;
        return Err(Fault::Body("a queue is full, and has refused the message".to_owned()).into());
    }
    Ok(Json(json!({ "routed": !published.returned })))
}

/// Lists the queues that a message with this key and these headers would reach.
pub(crate) async fn route(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    fields: Fields,
) -> Result<Json<Value>, Failure> {
    check_names(&fields, &["routing_key", "headers"])?;
    let (exchange, key) = (name_of(name), fields.text("routing_key")?.unwrap_or_default());
    let head = properties::encode(&fields)?;
    let session = Session::open(&state, &manager, vhost)?;
    let queues = session.connection.queues_reached(&checked(&exchange, &key, &head, &[])?)?;
    Ok(Json(json!({ "queues": queues })))
}
